//! Parts of history: slices of blocks, and conversion between frames and rows.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a panic fails the test")]

use super::common;

use common::{Cluster, TestEvent, any_event, batches};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::blocks::block::{BlockId, DecodedBlock};
use tidemark_model::data::blocks::event_table::EventTableBuilder;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::slice::BlockPart;
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::rows::{FramePart, SegmentRows};
use tidemark_model::data::frames::shard::{BlockOrigin, Shard, ShardRules};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

fn rules(shards: u32) -> ShardRules {
    ShardRules {
        schema: Arc::new(Schema::default()),
        shards: ShardCount::new(shards).unwrap(),
        times: TimeRules::default(),
    }
}

fn blocks_of(events: &[TestEvent], size: usize, shards: u32) -> (Cluster, Vec<v1::Block>) {
    let mut cluster = Cluster::new(1, shards);
    let mut blocks = Vec::new();
    for batch in batches(events, size) {
        blocks.extend(cluster.split(&batch).blocks);
    }
    for block in &blocks {
        cluster.apply(block);
    }
    (cluster, blocks)
}

/// Rows of all buckets of all shards. Equal frames have equal rows.
fn rows_of<'a>(buckets: impl Iterator<Item = &'a Frame>, schema: &Arc<Schema>) -> SegmentRows {
    let shard = ShardCount::DEFAULT.shard(0).unwrap();
    let parts: Vec<FramePart<'_>> =
        buckets.map(|bucket| FramePart { shard, bucket, start: bucket.start() }).collect();
    SegmentRows::of(schema, &parts)
}

fn text_of(rows: &SegmentRows) -> String {
    let mut text = String::new();
    for row in 0..rows.len() {
        let dimensions: Vec<&str> = rows
            .dimensions
            .iter()
            .zip(&rows.values)
            .map(|(ids, values)| values[ids[row] as usize].as_str())
            .collect();
        let measures: Vec<String> = rows
            .measures
            .iter()
            .map(|column| match column {
                MeasureColumn::Integers(values) => values[row].to_string(),
                MeasureColumn::Uniques(values) => format!("{:?}", values[row]),
                MeasureColumn::Moments(..) => unreachable!("no file stores moments"),
                MeasureColumn::Distributions(values) => {
                    let mut bytes = Vec::new();
                    values[row].encode(&mut bytes);
                    format!("{bytes:?}")
                }
            })
            .collect();
        text += &format!(
            "{:?} {} {} {dimensions:?} {measures:?}\n",
            rows.bucket[row], rows.sites[rows.site[row] as usize], rows.urls[rows.url[row] as usize],
        );
    }
    for facts in &rows.facts {
        text += &format!("{:?} {} {:?}\n", facts.bucket, rows.sites[facts.site as usize], facts.facts);
    }
    text
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_block_counts_once_and_only_in_buckets_without_a_commit(
        events in prop::collection::vec(any_event(), 1..60),
        size in 1_usize..20,
        committed in any::<u64>(),
    ) {
        let (_, blocks) = blocks_of(&events, size, 1);
        let rules = rules(1);
        let id = rules.shards.shard(0).unwrap();
        let is_committed = |start: BucketStart| committed >> (start.as_unix_seconds() / 300 % 64) & 1 == 1;
        let (mut whole, mut beside) = (Shard::new(id, rules.clone()), Shard::new(id, rules.clone()));
        for block in &blocks {
            let all = whole.apply(block).unwrap();
            let part = beside.apply_uncommitted(block, BlockOrigin::Producer, &is_committed).unwrap();
            prop_assert_eq!(part.counted + part.duplicate, all.counted);
            let again = beside.apply_uncommitted(block, BlockOrigin::Producer, &is_committed).unwrap();
            prop_assert_eq!((again.counted, again.duplicate), (0, all.counted));
        }
        let expected = rows_of(whole.buckets().map(Arc::as_ref).filter(|of| !is_committed(of.start())), &rules.schema);
        let found = rows_of(beside.buckets().map(Arc::as_ref), &rules.schema);
        prop_assert_eq!(text_of(&found), text_of(&expected));
    }

    #[test]
    fn slices_of_blocks_count_like_the_blocks(
        events in prop::collection::vec(any_event(), 1..60),
        size in 1_usize..30,
        shards in prop::sample::select(vec![1_u32, 4]),
    ) {
        let rules = rules(shards);
        let (cluster, blocks) = blocks_of(&events, size, shards);
        let mut sliced: Vec<Shard> = rules.shards.shards().map(|id| Shard::new(id, rules.clone())).collect();
        // Times are not checked again when blocks are read back.
        let lenient = ShardRules { times: TimeRules { accept_late: std::time::Duration::MAX, ..TimeRules::default() }, ..rules.clone() };
        let mut reader: Vec<Shard> = rules.shards.shards().map(|id| Shard::new(id, lenient.clone())).collect();
        for block in &blocks {
            let applied = sliced[block.shard as usize].apply(block).unwrap();
            for &bucket in &applied.buckets {
                let part = archived(block, bucket, &rules);
                reader[block.shard as usize].restore(&part, &|start| start == bucket).unwrap();
            }
        }
        let schema = &rules.schema;
        let all = |shards: &[Shard]| {
            text_of(&rows_of(shards.iter().flat_map(Shard::buckets).map(Arc::as_ref), schema))
        };
        prop_assert_eq!(all(&reader), all(&cluster.shards));
    }

    #[test]
    fn rollups_survive_a_round_trip_through_rows(
        events in prop::collection::vec(any_event(), 1..80),
        shards in prop::sample::select(vec![1_u32, 4]),
    ) {
        let rules = rules(shards);
        let (cluster, _) = blocks_of(&events, 7, shards);
        let buckets: Vec<&Frame> = cluster.shards.iter().flat_map(Shard::buckets).map(Arc::as_ref).collect();
        let rows = rows_of(buckets.iter().copied(), &rules.schema);
        let reversed = rows_of(buckets.iter().rev().copied(), &rules.schema);
        prop_assert_eq!(text_of(&rows), text_of(&reversed));
        let keys: Vec<_> = (0..rows.len())
            .map(|row| (rows.site[row], rows.url[row], rows.bucket[row], rows.dimensions.iter().map(|ids| ids[row]).collect::<Vec<_>>()))
            .collect();
        prop_assert!(keys.is_sorted_by(|a, b| a < b));
        let read = rows.to_buckets(rules.shards, None);
        prop_assert_eq!(text_of(&rows_of(read.iter(), &rules.schema)), text_of(&rows));

        // Reading some shards returns no rows of others.
        let first = rules.shards.shard(0).unwrap();
        let some = rows.to_buckets(rules.shards, Some(&|_, shard| shard == first));
        let mine = rows_of(cluster.shards[0].buckets().map(Arc::as_ref), &rules.schema);
        let mut some = rows_of(some.iter(), &rules.schema);
        some.facts.clear();
        prop_assert_eq!(text_of(&some), text_of(&SegmentRows { facts: Vec::new(), ..mine }));
    }
}

#[test]
fn a_block_that_is_known_from_a_commit_is_a_duplicate() {
    let event = TestEvent {
        site: "site0.com".into(),
        url: "/".into(),
        time_ms: common::NOW_MS - 1000,
        kind: "view".into(),
        visitor: Some(1),
        dimensions: BTreeMap::new(),
        values: BTreeMap::new(),
    };
    let events = vec![event; 4];
    let (mut cluster, blocks) = blocks_of(&events, 1, 1);
    let shard = &mut cluster.shards[0];
    let start = shard.buckets().next().unwrap().start();
    let coverage = |blocks: &[v1::Block]| {
        let mut part = Shard::new(shard.id(), rules(1));
        for block in blocks {
            assert_eq!(part.restore(block, &|of| of == start).unwrap().counted, 1);
        }
        part.bucket(start).unwrap().coverage().clone()
    };
    let two = coverage(&blocks[..2]);
    let mut late = Shard::new(shard.id(), rules(1));
    for block in &blocks[2..] {
        assert_eq!(late.apply(block).unwrap().counted, 1);
    }
    // The block is known from a commit, so it does not count, and its receipt says so.
    late.add_known(&two);
    let again = late.apply(&blocks[0]).unwrap();
    assert_eq!((again.repeated, again.counted, again.duplicate), (true, 0, 1));
    let receipts = late.receipts(start, BucketStart::containing(start.end()));
    assert_eq!((receipts[0].2.counted, receipts[0].2.duplicate), (2, 1));
    // A copy from another member is not a duplicate event.
    let copied = late.apply_uncommitted(&blocks[0], BlockOrigin::Replica, &|_| false).unwrap();
    assert_eq!((copied.repeated, copied.duplicate), (true, 1));
    let receipts = late.receipts(start, BucketStart::containing(start.end()));
    assert_eq!((receipts[0].2.counted, receipts[0].2.duplicate), (2, 1));
    assert!(late.forget(start).is_some());

    assert!(late.apply(&blocks[3]).unwrap().repeated, "a forgotten bucket's blocks stay known");
}

/// Returns the part of a block that a bucket's archive has.
fn archived(block: &v1::Block, bucket: BucketStart, rules: &ShardRules) -> v1::Block {
    let mut decoded = DecodedBlock::default();
    let mut table = EventTableBuilder::new(Arc::clone(&rules.schema));
    decoded.read(block, rules.shards).unwrap();
    let id = BlockId::of(block, rules.shards).unwrap();
    table.push_part(id, &decoded, BlockPart::in_bucket(&decoded, bucket));
    table.take().to_blocks(&rules.schema).unwrap().remove(0)
}
