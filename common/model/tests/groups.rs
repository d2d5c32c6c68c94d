//! Blocks that are counted as a group give the same numbers as one by one.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::common::{Cluster, NOW_MS, TestEvent, any_event, batches, parse};
use proptest::prelude::*;
use tidemark_model::data::block::{BlockGroup, BlockId, DecodedBlock};
use tidemark_model::data::sharding::ShardCount;
use tidemark_proto::v1;

/// Returns blocks of three events. Some are sealed late, and some have properties, or names that the schema lacks.
fn varied_blocks(cluster: &Cluster, mut events: Vec<TestEvent>) -> Vec<v1::Block> {
    for event in events.iter_mut().step_by(2) {
        event.time_ms = NOW_MS - 1 - event.time_ms % 400_000;
    }
    for event in events.iter_mut().skip(4).step_by(7) {
        event.dimensions.insert("plan", event.url.clone());
        event.values.insert("seats", 3);
    }
    let mut batches = batches(&events, 3);
    for batch in batches.iter_mut().skip(1).step_by(4) {
        batch.events[0].properties = batch.seq.to_string().into();
    }
    let blocks = batches.iter().flat_map(|batch| cluster.split(batch).blocks);
    blocks.map(|block| v1::Block { sealed_at_ms: NOW_MS + block.seq as i64 % 3 * 150_000, ..block }).collect()
}

fn push_all(group: &mut BlockGroup, blocks: &[v1::Block]) {
    let shards = ShardCount::new(1).unwrap();
    let mut decoded = DecodedBlock::default();
    for block in blocks {
        decoded.read(block, shards).unwrap();
        group.push(BlockId::of(block, shards).unwrap(), &decoded);
    }
}

fn answer(cluster: &Cluster, measures: &str, groups: &str) -> v1::Answer {
    let [measures, group_by] = [measures, groups].map(|list| list.split(' ').map(str::to_owned).collect());
    let query =
        v1::Query { site: "*".into(), from: "-3d".into(), measures, group_by, ..v1::Query::default() };
    cluster.answer(&parse(&query), false)
}

proptest! {
    #[test]
    fn a_group_counts_like_its_blocks(
        events in prop::collection::vec(any_event(), 1..120),
        repeats in prop::collection::vec(any::<prop::sample::Index>(), 0..5),
        group_size in 1..30_usize,
        limit in prop_oneof![Just(2), Just(1_000)],
    ) {
        let [mut single, mut grouped] = [(); 2].map(|()| Cluster::new(1, 1, limit));
        let mut blocks = varied_blocks(&single, events);
        for block in &blocks {
            single.apply(block);
        }
        for at in repeats {
            blocks.push(at.get(&blocks).clone());
        }
        let mut group = BlockGroup::default();
        for blocks in blocks.chunks(group_size) {
            push_all(&mut group, blocks);
            grouped.shards[0].apply_group(&mut group);
        }
        for (measures, groups) in [("views visitors bytes", "url country"), ("active", "site"), ("views", "more.plan kind")] {
            prop_assert_eq!(answer(&grouped, measures, groups), answer(&single, measures, groups));
        }
        prop_assert_eq!(grouped.shards[0].buckets().count(), single.shards[0].buckets().count());
        for (bucket, expected) in grouped.shards[0].buckets().zip(single.shards[0].buckets()) {
            prop_assert_eq!((bucket.coverage(), bucket.checksum()), (expected.coverage(), expected.checksum()));
            prop_assert!(expected.sites().all(|site| bucket.facts(site) == expected.facts(site)));
        }
    }
}
