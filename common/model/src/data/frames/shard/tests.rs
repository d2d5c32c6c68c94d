use super::*;
use crate::data::blocks::split::{SplitRules, split};
use crate::data::frames::frame::MAX_MISSED_NAMES;
use crate::data::web::canonical::KeepParams;

const START_MS: i64 = 1_700_000_400_000;
const BUCKET_MS: i64 = 300_000;

#[test]
fn rows_are_grouped_by_site_when_the_next_bucket_begins() {
    let shards = ShardCount::new(1).unwrap();
    let times = TimeRules::default();
    let rules = ShardRules { schema: Arc::default(), shards, times };
    let mut shard = Shard::new(shards.shards().next().unwrap(), rules);
    for bucket in 0..3 {
        let time_ms = START_MS + bucket * BUCKET_MS;
        let event = |site: &'static str| v1::Event {
            site: site.into(),
            url: "/".into(),
            time_ms,
            ..v1::Event::default()
        };
        let batch = v1::EventBatch {
            producer: vec![1; 16].into(),
            seq: bucket as u64 + 1,
            sealed_at_ms: time_ms,
            events: ["a.example", "b.example", "a.example"].map(event).to_vec(),
        };
        let rules = SplitRules { schema: None, keep_params: &KeepParams::default(), times, shards };
        for block in &split(&batch, &rules, EventTime::from_unix_ms(time_ms)).unwrap().blocks {
            shard.apply(block).unwrap();
        }
    }
    let ungrouped: Vec<usize> = shard.buckets().map(|bucket| bucket.columns.site.len()).collect();
    assert_eq!(ungrouped, [0, 0, 3]);
    // Earlier buckets are not looked at again.
    assert_eq!(shard.ungrouped.len(), 1);
}

#[test]
fn names_that_the_schema_lacks_are_reported_and_remembered_by_site() {
    let shards = ShardCount::new(1).unwrap();
    let times = TimeRules::default();
    let rules = ShardRules { schema: Arc::default(), shards, times };
    let mut shard = Shard::new(shards.shards().next().unwrap(), rules);
    let event = |(site, name): (&'static str, String)| v1::Event {
        site: site.into(),
        url: "/".into(),
        dimensions: vec![v1::event::DimensionsEntry { key: name.into(), value: "x".into() }],
        values: vec![v1::event::ValuesEntry { key: "load_ms".into(), value: 5 }],
        ..v1::Event::default()
    };
    let names = (10..40).map(|number| ("b.example", format!("n{number}")));
    let first_names = [("a.example", "desk".to_owned()), ("a.example", "device".to_owned())];
    let batch = v1::EventBatch {
        producer: vec![1; 16].into(),
        seq: 1,
        sealed_at_ms: START_MS,
        events: first_names.into_iter().chain(names).map(event).collect(),
    };
    let rules = SplitRules { schema: None, keep_params: &KeepParams::default(), times, shards };
    let blocks = split(&batch, &rules, EventTime::from_unix_ms(START_MS)).unwrap().blocks;
    let applied = shard.apply(&blocks[0]).unwrap();
    assert!(applied.ignored.is_empty(), "own dimensions count");
    let bucket = shard.buckets().next().unwrap();
    let missed =
        |site: &str| bucket.rows_by_spelling(site)[0].missed_names().iter().cloned().collect::<Vec<_>>();
    assert_eq!(missed("a.example"), ["desk"]);
    assert_eq!((missed("b.example").len(), missed("b.example")[15].as_str()), (MAX_MISSED_NAMES, "n25"));
}

proptest::proptest! {
    #[test]
    fn a_predicted_outcome_is_that_of_counting(
        events in proptest::collection::vec((-3..3_i64, "device|desk", "load_ms|price"), 1..6),
        sealed_earlier in 0..2_i64,
    ) {
        let shards = ShardCount::new(1).unwrap();
        let times = TimeRules::default();
        let events = events.into_iter().map(|(minutes, dimension, value)| v1::Event {
            site: "a.example".into(),
            url: "/".into(),
            time_ms: START_MS + minutes * 60_000,
            dimensions: vec![v1::event::DimensionsEntry { key: dimension.into(), value: "x".into() }],
            values: vec![v1::event::ValuesEntry { key: value.into(), value: 5 }],
            ..v1::Event::default()
        });
        let sealed_at_ms = START_MS + BUCKET_MS;
        let batch = v1::EventBatch { producer: vec![1; 16].into(), seq: 1, sealed_at_ms, events: events.collect() };
        let rules = SplitRules { schema: None, keep_params: &KeepParams::default(), times, shards };
        let mut block = split(&batch, &rules, EventTime::from_unix_ms(sealed_at_ms)).unwrap().blocks.remove(0);
        // This puts events into the future.
        block.sealed_at_ms -= sealed_earlier * 1_000 * BUCKET_MS;
        let mut decoded = DecodedBlock::default();
        decoded.read(&block, shards).unwrap();

        let rules = ShardRules { schema: Arc::default(), shards, times };
        let predicted = ApplyOutcome::predict(&decoded, &rules.schema);
        proptest::prop_assert_eq!(&crate::data::blocks::block::BlockHead::default().predict(&block, &rules), &predicted);
        let applied = Shard::new(shards.shards().next().unwrap(), rules).apply(&block).unwrap();
        proptest::prop_assert_eq!(predicted, applied.rejected.is_empty().then_some(applied));
    }
}
