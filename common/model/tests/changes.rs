//! The answer at a position, merged with the events after it, equals the current answer.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::common;

use common::{TestEvent, any_event, batches, now, parse, rows};
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::canonical::KeepParams;
use tidemark_model::data::event::TimeRules;
use tidemark_model::data::frame::{Frame, FramePosition, NewEvents};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::shard::{Shard, ShardRules};
use tidemark_model::data::sharding::ShardCount;
use tidemark_model::data::split::{SplitRules, split};
use tidemark_model::data::time::BucketStart;
use tidemark_model::query::answer::answer;
use tidemark_model::query::partial::{KeptPartial, Partial};
use tidemark_model::query::scan::{ScanContext, ScanResult, scan_all, scan_changes, scan_without_active};
use tidemark_proto::v1;

fn shard() -> Shard {
    let shards = ShardCount::new(1).unwrap();
    let rules = ShardRules {
        schema: Arc::new(Schema::default()),
        shards,
        times: TimeRules::default(),
        dimension_values: 1_000,
    };
    Shard::new(shards.shards().next().unwrap(), rules)
}

fn blocks(events: &[TestEvent]) -> Vec<v1::Block> {
    let schema = Schema::default();
    let keep_params = KeepParams::default();
    let rules = SplitRules {
        schema: Some(&schema),
        keep_params: &keep_params,
        times: TimeRules::default(),
        shards: ShardCount::new(1).unwrap(),
    };
    let batches = batches(events, 5);
    batches.iter().flat_map(|batch| split(batch, &rules, now()).unwrap().blocks).collect()
}

fn query(site: Option<&str>) -> v1::Query {
    let texts = |list: &[&str]| list.iter().map(|&text| text.to_owned()).collect::<Vec<String>>();
    v1::Query {
        site: site.unwrap_or("*").into(),
        from: "-3d".into(),
        granularity: "5m".into(),
        measures: texts(&["views", "visitors", "load_ms.p95", "bytes"]),
        group_by: texts(&["url", "country"]),
        ..v1::Query::default()
    }
}

fn scanned(buckets: &[Arc<Frame>], site: Option<&str>) -> ScanResult {
    let refs: Vec<&Frame> = buckets.iter().map(Arc::as_ref).collect();
    scan_without_active(&refs, &parse(&query(site)), &context())
}

/// Most sites pass this share while they are read.
fn context() -> ScanContext {
    ScanContext { share: 1, ..ScanContext::default() }
}

/// Rows and facts of an answer, without the number of frames.
fn visible(scanned: ScanResult, site: Option<&str>) -> (Vec<Vec<String>>, v1::Facts) {
    let answer = answer(scanned.partial, &parse(&query(site)), now());
    (rows(&answer), v1::Facts { from_memory: 0, ..answer.facts.unwrap() })
}

fn all(shard: &Shard, site: Option<&str>) -> ScanResult {
    let buckets: Vec<Arc<Frame>> = shard.buckets().cloned().collect();
    scanned(&buckets, site)
}

fn site(at: u8) -> Option<&'static str> {
    [None, Some("site0.com"), Some("site1.com")][usize::from(at % 3)]
}

/// Answer of a reader, and how far it has read each bucket.
type Reader = (ScanResult, BTreeMap<BucketStart, FramePosition>);

fn positions(shard: &Shard, site: Option<&str>) -> BTreeMap<BucketStart, FramePosition> {
    shard.buckets().map(|bucket| (bucket.start(), bucket.position(site))).collect()
}

/// Adds the events after the reader's positions.
fn go_on(reader: &mut Reader, shard: &Shard, site: Option<&str>) {
    for bucket in shard.buckets() {
        reader.0.merge_all(&match reader.1.get(&bucket.start()) {
            Some(position) => scan_changes(bucket, position, &parse(&query(site)), &context()).unwrap(),
            None => vec![scanned(std::slice::from_ref(bucket), site)],
        });
    }
    reader.1 = positions(shard, site);
}

proptest! {
    #[test]
    fn the_answer_at_a_position_plus_later_events_is_the_current_answer(
        events in prop::collection::vec(any_event(), 1..200),
        reads in prop::collection::vec(any::<bool>(), 40),
        repeats in prop::collection::vec(any::<prop::sample::Index>(), 0..9),
        of in any::<u8>(),
    ) {
        let (mut shard, site) = (shard(), site(of));
        let mut blocks = blocks(&events);
        let repeated: Vec<v1::Block> = repeats.iter().map(|at| blocks[at.index(blocks.len())].clone()).collect();
        blocks.extend(repeated);
        let mut reader: Reader = (all(&shard, site), BTreeMap::new());
        for (block, reads) in blocks.iter().zip(reads.iter().cycle()) {
            shard.apply(block).unwrap();
            if *reads {
                go_on(&mut reader, &shard, site);
                prop_assert_eq!(visible(reader.0.clone(), site), visible(all(&shard, site), site));
                prop_assert_eq!(&reader.0.distinct, &all(&shard, site).distinct);
            }
        }
    }
}

#[test]
fn a_position_does_not_fit_a_bucket_that_was_rebuilt() {
    let mut shard = shard();
    let sample = any_event().new_tree(&mut TestRunner::deterministic()).unwrap().current();
    let blocks = blocks(&[sample]);
    shard.apply(&blocks[0]).unwrap();
    let position = shard.buckets().next().unwrap().position(None);
    let start = shard.buckets().next().unwrap().start();
    shard.forget(start);
    shard.restore(&blocks[0], &|_| true).unwrap();
    let bucket = shard.bucket(start).unwrap();
    assert!(bucket.changes_since(&position, None).is_none());
    assert!(bucket.changes_since(&bucket.position(None), None).is_some());
}

#[test]
fn the_first_value_past_the_limit_needs_a_scan_of_everything() {
    let event = |country: u32| TestEvent {
        site: "site0.com".to_owned(),
        url: "/".to_owned(),
        time_ms: now().as_unix_ms() - 1,
        kind: "view".to_owned(),
        visitor: None,
        dimensions: [("country", country.to_string())].into(),
        values: BTreeMap::new(),
    };
    let blocks = blocks(&(0..=1_000).map(event).collect::<Vec<_>>());
    let mut shard = shard();
    shard.apply(&blocks[0]).unwrap();
    for block in &blocks[1..] {
        let position = shard.buckets().next().unwrap().position(None);
        shard.apply(block).unwrap();
        let bucket = shard.buckets().next().unwrap();
        let changes = scan_changes(bucket, &position, &parse(&query(None)), &context());
        assert_eq!(changes.is_some(), bucket.row_count() <= 1_000);
    }
}

#[test]
fn a_rollup_can_be_divided_between_its_sites() {
    let event = |site: &str, url: &str| TestEvent {
        site: site.to_owned(),
        url: url.to_owned(),
        time_ms: now().as_unix_ms(),
        kind: "view".to_owned(),
        visitor: None,
        dimensions: BTreeMap::new(),
        values: BTreeMap::new(),
    };
    let mut shard = shard();
    for block in blocks(&[event("a.com", "/1"), event("b.com", "/2"), event("a.com", "/3")]) {
        shard.apply(&block).unwrap();
    }
    let bucket = shard.buckets().next().unwrap();
    let first = bucket.start();
    let next = bucket.start().next();
    let parts = bucket.with_starts(|site| if site == "a.com" { next } else { first });
    let counted =
        |part: &Frame| ["a.com", "b.com"].map(|site| part.facts(site).map_or(0, |facts| facts.counted));
    let found: Vec<_> = parts.iter().map(|part| (part.start(), part.row_count(), counted(part))).collect();
    assert_eq!(found, [(first, 1, [0, 1]), (next, 2, [2, 0])]);
    let moved = bucket.with_starts(|_| next);
    assert_eq!((moved.len(), moved[0].start(), moved[0].row_count()), (1, next, 3));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn a_rewound_bucket_answers_as_it_did_then(events in prop::collection::vec(any_event(), 1..80)) {
        let query = parse(&query(None));
        let mut shard = shard();
        let mut copies: Vec<Arc<Frame>> = Vec::new();
        for block in blocks(&events) {
            shard.apply(&block).unwrap();
            copies.extend(shard.buckets().cloned());
        }
        for bucket in shard.buckets() {
            let mut reader: Option<(ScanResult, FramePosition)> = None;
            for then in copies.iter().filter(|copy| copy.start() == bucket.start()) {
                let expected = visible(scanned(std::slice::from_ref(then), None), None);
                let rewound = bucket.rewind(&then.position(None), None);
                let whole = scanned(std::slice::from_ref(&rewound), None);
                prop_assert_eq!(&visible(whole.clone(), None).0, &expected.0);
                if let Some((mut kept, position)) = reader {
                    kept.merge_all(&scan_changes(&rewound, &position, &query, &context()).unwrap());
                    prop_assert_eq!(&visible(kept, None).0, &expected.0);
                }
                reader = Some((whole, rewound.position(None)));
            }
        }
    }
}

proptest! {
    #[test]
    fn a_receiver_of_increments_has_the_first_rows_in_any_order(
        events in prop::collection::vec(any_event(), 1..150),
        // A percentile can fall.
        order_by in prop::sample::select(vec!["views", "visitors", "load_ms.p95", "bytes"]),
        granularity in prop::sample::select(vec!["all", "1h"]),
        limit in 1_u32..6,
        of in any::<u8>(),
    ) {
        let (mut shard, site) = (shard(), site(of));
        let wire = v1::Query { order_by: order_by.into(), granularity: granularity.into(), limit, ..query(site) };
        let query = parse(&wire);
        let scan = |frames: Vec<&Frame>| scan_all(&frames, &query, &context()).partial;
        let unlimited = Allowance::default();
        let mut kept = KeptPartial::new(Partial::new(&query));
        let mut received = kept.whole(&query, &unlimited).unwrap();
        for block in blocks(&events) {
            let before = positions(&shard, site);
            shard.apply(&block).unwrap();
            let mut new = NewEvents::new(&Schema::default(), query.all_dimensions().into_iter(), &unlimited);
            for bucket in shard.buckets() {
                new.add(bucket, before.get(&bucket.start()), &bucket.position(site)).unwrap();
            }
            match kept.add(scan(new.frames().collect()), &query) {
                Some(increment) => _ = received.add_increment(&increment),
                None => received = kept.whole(&query, &unlimited).unwrap(),
            }
            let fresh = scan(shard.buckets().map(Arc::as_ref).collect());
            prop_assert_eq!(received.facts.late, fresh.facts.late);
            prop_assert_eq!(rows(&answer(received.clone(), &query, now())), rows(&answer(fresh, &query, now())));
        }
    }
}
