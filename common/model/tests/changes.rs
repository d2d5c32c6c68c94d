//! The answer at a position, merged with the events after it, equals the current answer.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::common;

use common::{TestEvent, any_event, batches, now, parse, rows};
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::split::{SplitRules, split};
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::frames::frame::{Frame, FramePosition, NewEvents};
use tidemark_model::data::frames::shard::{Shard, ShardRules};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_model::query::Query;
use tidemark_model::query::answer::answer;
use tidemark_model::query::partial::{FollowedRows, Growth, KeptPartial, Partial};
use tidemark_model::query::scan::{ScanResult, scan_all, scan_changes, scan_without_active};
use tidemark_proto::v1;

fn shard() -> Shard {
    let shards = ShardCount::new(1).unwrap();
    let rules = ShardRules { schema: Arc::new(Schema::default()), shards, times: TimeRules::default() };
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
    scan_without_active(&refs, &parse(&query(site)))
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
            Some(position) => scan_changes(bucket, position, &parse(&query(site))).unwrap(),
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
                    kept.merge_all(&scan_changes(&rewound, &position, &query).unwrap());
                    prop_assert_eq!(&visible(kept, None).0, &expected.0);
                }
                reader = Some((whole, rewound.position(None)));
            }
        }
    }
}

/// A shard with a kept query, and the receiver of its increments.
struct Followed {
    shard: Shard,
    query: Query,
    kept: KeptPartial,
    received: Partial,
    rows: FollowedRows,
}

impl Followed {
    fn new(wire: &v1::Query) -> Self {
        let query = parse(wire);
        let received = Partial::new(&query);
        Self {
            shard: shard(),
            query,
            kept: KeptPartial::new(received.clone()),
            received,
            rows: FollowedRows::default(),
        }
    }

    fn count(&mut self, block: &v1::Block) -> Growth {
        let Self { shard, query, kept, .. } = self;
        let site = query.site.only();
        let before = positions(shard, site);
        shard.apply(block).unwrap();
        let mut new = NewEvents::new(
            &Schema::default(),
            query.dimension_names(),
            query.definitions(),
            &Allowance::default(),
        );
        for bucket in shard.buckets() {
            let from = before.get(&bucket.start());
            new.add(bucket, from, &bucket.position_after(from, site)).unwrap();
        }
        let frames = new.take_frames();
        kept.scan(&frames.iter().collect::<Vec<_>>(), query, &Allowance::default())
    }

    /// Sends the growth, and compares the receiver's answer with a fresh one. Returns the increment.
    fn check(&mut self, growth: &Growth) -> Option<Vec<u8>> {
        let query = &self.query;
        let increment = self.kept.increment(growth, query);
        if let Some(increment) = &increment {
            self.received.add_increments(query, [(&mut self.rows, increment.as_slice())]).unwrap();
        } else {
            self.received = Partial::new(query);
            self.rows = self.received.merge_followed(&self.kept.whole(query, &Allowance::default()).unwrap());
        }
        let frames: Vec<&Frame> = self.shard.buckets().map(Arc::as_ref).collect();
        let [live, fresh] = [self.received.clone(), scan_all(&frames, query).partial].map(|partial| {
            (partial.facts.late, partial.facts.newest_event_ms, rows(&answer(partial, query, now())))
        });
        assert_eq!(live, fresh);
        increment
    }
}

#[test]
fn one_row_past_the_surplus_of_a_cut_list_starts_the_receiver_again() {
    const MOST_ROWS: usize = 4 * (1 + 8);
    // Each page wins the tie with all earlier ones, and fills a block.
    let event = |number: usize| TestEvent {
        site: "site0.com".to_owned(),
        url: format!("/{}", 999 - number / 5),
        time_ms: now().as_unix_ms() - 1,
        kind: "view".to_owned(),
        visitor: None,
        dimensions: BTreeMap::new(),
        values: BTreeMap::new(),
    };
    let events: Vec<TestEvent> = (0..5 * (MOST_ROWS + 2)).map(event).collect();
    let mut followed = Followed::new(&v1::Query { limit: 1, ..query(site(1)) });
    let mut received = Vec::new();
    for block in blocks(&events) {
        let growth = followed.count(&block);
        followed.check(&growth);
        received.push(followed.received.len());
    }
    assert_eq!(received, Vec::from_iter((1..=MOST_ROWS).chain([1, 2])));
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
        let wire = v1::Query { order_by: order_by.into(), granularity: granularity.into(), limit, ..query(site(of)) };
        let mut followed = Followed::new(&wire);
        let mut wholes = 0;
        for block in blocks(&events) {
            let growth = followed.count(&block);
            wholes += usize::from(followed.check(&growth).is_none());
        }
        // At first, with the site's first event, and seldom because of surplus rows.
        prop_assert!(wholes <= 4);
    }

    #[test]
    fn a_receiver_follows_the_window_and_survives_damaged_increments(
        mut events in prop::collection::vec(any_event(), 1..100),
        measures in prop::sample::select(vec!["active", "active reading", "views active load_ms.p50"]),
        group in prop::sample::select(vec!["url", "country", "author"]),
        damage in any::<(prop::sample::Index, u8)>(),
    ) {
        for event in &mut events {
            event.time_ms = now().as_unix_ms() - event.time_ms % 330_000;
            event.dimensions.insert("author", ["Ann", "Ann\u{1f}Bo", "Bo\u{1f}Cy"][event.time_ms as usize % 3].to_owned());
        }
        let measures = measures.split(' ').map(str::to_owned).collect();
        let wire = v1::Query { measures, group_by: vec![group.into()], granularity: "all".into(), limit: 3, ..query(site(1)) };
        let mut followed = Followed::new(&wire);
        for (at, block) in blocks(&events).iter().enumerate() {
            let moves = at % 2 == 1;
            followed.query.as_of = followed.query.as_of.plus(Duration::from_secs(if moves { 30 } else { 0 }));
            let mut growth = followed.count(block);
            let Followed { shard, query, kept, .. } = &mut followed;
            if moves && kept.lacks_visitors(query) {
                for bucket in shard.buckets() {
                    kept.recall_visitors(bucket, query, &Allowance::default());
                }
            }
            if moves {
                kept.move_window(query, &mut growth);
            }
            if let Some(mut increment) = followed.check(&growth) {
                let mut rows = followed.rows.clone();
                let mut silent = FollowedRows::default();
                let nodes = [(&mut rows, increment.as_slice()), (&mut silent, [].as_slice())];
                prop_assert_eq!(followed.received.clone().add_increments(&followed.query, nodes).is_none(), moves);
                *damage.0.get_mut(&mut increment) = damage.1;
                followed.received.clone().add_increments(&followed.query, [(&mut followed.rows.clone(), increment.as_slice())]);
            }
        }
    }
}
