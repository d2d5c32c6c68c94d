//! Blocks that are counted as a group give the same numbers as one by one.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::common::{Cluster, NOW_MS, TestEvent, any_event, batches, parse};
use proptest::prelude::*;
use prost::Message as _;
use std::sync::Arc;
use tidemark_model::data::blocks::block::{
    BlockGroup, BlockHead, BlockId, DecodedBlock, JoinedBlocks, MAX_BLOCK_COLUMNS, MAX_NAME_BYTES,
};
use tidemark_model::data::blocks::checksum::EventsChecksum;
use tidemark_model::data::blocks::event_table::EventTableBuilder;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::slice::BlockPart;
use tidemark_model::data::events::event::{MAX_VALUE, TimeRules};
use tidemark_model::data::frames::shard::{Shard, ShardRules};
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;

/// Returns blocks in which half of the events are recent.
fn varied_blocks(cluster: &Cluster, mut events: Vec<TestEvent>) -> Vec<v1::Block> {
    for event in events.iter_mut().step_by(2) {
        event.time_ms = NOW_MS - 1 - event.time_ms % 400_000;
    }
    blocks_with_extras(cluster, events)
}

/// Returns blocks of three events. Some are sealed late, and some have properties, or names that the schema lacks.
fn blocks_with_extras(cluster: &Cluster, mut events: Vec<TestEvent>) -> Vec<v1::Block> {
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
    for block in blocks {
        group.add(BlockId::of(block, shards).unwrap(), block);
    }
}

fn rules() -> ShardRules {
    let shards = ShardCount::new(1).unwrap();
    ShardRules { schema: Arc::default(), shards, times: TimeRules::default() }
}

/// Checks that small blocks have their predicted outcomes, and give the same buckets as a group.
fn assert_same_buckets(blocks: &[v1::Block]) {
    let rules = rules();
    let [mut single, mut grouped] = [(); 2].map(|()| Shard::new(rules.shards.shard_of(0), rules.clone()));
    let mut group = BlockGroup::default();
    for block in blocks {
        assert_eq!(BlockHead::default().predict(block, &rules), Some(single.apply(block).unwrap()));
        group.add(BlockId::of(block, rules.shards).unwrap(), block);
    }
    assert!(grouped.apply_group(&mut group).values().map(Vec::len).sum::<usize>() >= blocks.len());
    let [grouped, single] = [grouped, single].map(|shard| {
        shard.buckets().map(|bucket| (bucket.coverage().clone(), bucket.checksum())).collect::<Vec<_>>()
    });
    assert_eq!(grouped, single);
}

/// Returns the block of one event. Its texts are "", "a.com", "view", "" and the URL.
fn one_event(seq: u64, dimensions: Vec<v1::Column>, values: Vec<v1::Column>) -> v1::Block {
    let columns = v1::Columns {
        dictionary: format!("a.comview/{seq:0>199}").into(),
        dictionary_lengths: vec![1, 0, 5, 4, 0, 200].into(),
        page_site: vec![1, 1].into(),
        page_url: vec![1, 4].into(),
        kind: vec![2].into(),
        base_time_ms: NOW_MS,
        dimensions,
        values,
        ..v1::Columns::default()
    };
    let columns = columns.encode_to_vec().into();
    v1::Block { producer: vec![1; 16].into(), shard: 0, seq, sealed_at_ms: NOW_MS, event_count: 1, columns }
}

fn column(name: &str, cell: u64) -> v1::Column {
    v1::Column { name: name.to_owned(), data: cell.to_le_bytes().to_vec().into() }
}

#[test]
fn a_group_with_many_events_texts_or_names_is_counted_in_parts() {
    let many_texts: Vec<v1::Block> = (0..1_100).map(|seq| one_event(seq, vec![], vec![])).collect();
    let many_events = (0..1_100).map(|seq| v1::Block { seq, ..many_texts[0].clone() }).collect();
    let many_names =
        (0..200).map(|seq| one_event(seq, vec![column(&format!("d{seq}"), 4)], vec![])).collect();
    for blocks in [many_texts, many_events, many_names] {
        assert_same_buckets(&blocks);
    }
}

#[test]
fn the_first_column_of_a_name_holds() {
    let twice = |seq: u64| {
        let columns = |name: &str| [column(name, seq), column(name, 1)];
        one_event(
            seq,
            [columns("title"), columns("plan")].concat(),
            [columns("bytes"), columns("seats")].concat(),
        )
    };
    assert_same_buckets(&[0, 2, 3].map(twice));
}

#[test]
fn a_block_past_a_limit_is_not_predicted() {
    for past in [0_usize, 1] {
        let blocks = [
            one_event(1, vec![column("title", 4 + past as u64)], vec![]),
            one_event(1, vec![column(&"n".repeat(MAX_NAME_BYTES + past), 1)], vec![]),
            one_event(1, vec![column("title", 1); MAX_BLOCK_COLUMNS + past], vec![]),
            one_event(1, vec![], vec![column("bytes", MAX_VALUE as u64 + 1 + past as u64)]),
        ];
        assert_eq!(
            blocks.map(|block| BlockHead::default().predict(&block, &rules()).is_some()),
            [past == 0; 4]
        );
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
    fn damaged_blocks_that_pass_the_check_count_as_predicted(
        events in prop::collection::vec(any_event(), 60),
        damage in prop::collection::vec((any::<prop::sample::Index>(), 0..8_u32), 20),
    ) {
        let mut blocks = varied_blocks(&Cluster::new(1, 1), events);
        for (block, (at, bit)) in blocks.iter_mut().zip(damage) {
            let mut columns = block.columns.to_vec();
            *at.get_mut(&mut columns) ^= 1_u8 << bit;
            block.columns = columns.into();
        }
        let rules = rules();
        let mut head = BlockHead::default();
        blocks.retain(|block| head.predict(block, &rules).is_some());
        assert_same_buckets(&blocks);
    }

    #[test]
    fn joined_blocks_give_the_table_of_single_ones(mut events in prop::collection::vec(any_event(), 1..120)) {
        for event in &mut events {
            event.time_ms = NOW_MS - 1;
        }
        let bucket = BucketStart::containing(EventTime::from_unix_ms(NOW_MS - 1));
        let ShardRules { schema, shards, .. } = rules();
        let [mut single, mut together] = [(); 2].map(|()| EventTableBuilder::new(Arc::clone(&schema)));
        let mut joined = JoinedBlocks::default();
        let mut decoded = DecodedBlock::default();
        let mut checksum = EventsChecksum::default();
        for block in blocks_with_extras(&Cluster::new(1, 1), events) {
            let id = BlockId::of(&block, shards).unwrap();
            prop_assert!(!joined.add(id, &block, shards, bucket.next()) && joined.add(id, &block, shards, bucket));
            decoded.read(&block, shards).unwrap();
            checksum += EventsChecksum::of(&decoded, 0..block.event_count);
            single.push_part(id, &decoded, BlockPart::in_bucket(&decoded, bucket));
        }
        prop_assert_eq!(together.push_joined(&mut joined), checksum);
        prop_assert_eq!(format!("{:?}", together.take()), format!("{:?}", single.take()));
    }

    #[test]
    fn a_group_counts_like_its_blocks(
        events in prop::collection::vec(any_event(), 1..120),
        repeats in prop::collection::vec(any::<prop::sample::Index>(), 0..5),
        group_size in 1..30_usize,
    ) {
        let [mut single, mut grouped] = [(); 2].map(|()| Cluster::new(1, 1));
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
