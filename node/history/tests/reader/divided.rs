//! Any shards of a table have the late and rejected events that they had in memory.

use super::segments::{all, config};
use crate::world::{World, bucket, day, events};
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_history::export::stored_flushes;
use tidemark_history::jobs;
use tidemark_history::reader::{Reader, ScanRequest, ShardFilter, ShardSet};
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::frame::Frame;
use tidemark_proto::v1;

const SITE: &str = "site1.com";

fn late_and_rejected<'a>(frames: impl Iterator<Item = &'a Arc<Frame>>) -> [u64; 2] {
    let facts = frames.filter_map(|frame| frame.facts(SITE));
    facts.fold([0, 0], |[late, rejected], facts| [late + facts.late, rejected + facts.rejected_total()])
}

/// Commits a bucket whose events are partly late or rejected. Returns the frames of its shards.
async fn commit_mixed(world: &mut World, count: usize, seal_after_ms: i64) -> Vec<(ShardId, Arc<Frame>)> {
    let mut timely = events(1, count, day(), &[3]);
    for event in timely.iter_mut().step_by(7) {
        event.url = "http://".to_owned();
    }
    world.seal_after_ms = 0;
    let mut blocks = world.blocks(&timely);
    world.seal_after_ms = seal_after_ms;
    blocks.extend(world.blocks(&events(2, 200, day(), &[3])));
    let frames = world.flushes(&blocks).into_values().flat_map(|flush| flush.rollups).collect();
    world.commit_blocks(&blocks).await;
    frames
}

async fn assert_as_in_memory(world: &World, tables: &[v1::Segment], memory: &[(ShardId, Arc<Frame>)]) {
    let reader = Reader::open(world.store.clone(), config(world.shards)).await;
    let request = ScanRequest {
        site: Some(SITE.into()),
        urls: Some(["/page/1".to_owned()].into_iter().collect()),
        ..all()
    };
    let read = async |filter: ShardFilter| {
        let mut frames = Vec::new();
        for table in tables {
            frames.extend(reader.frames(table, &request, &filter).await.unwrap());
        }
        late_and_rejected(frames.iter())
    };
    let total = late_and_rejected(memory.iter().map(|(_, frame)| frame));
    assert!(total[1] > 0);
    for shard in world.shards.shards() {
        let own = late_and_rejected(memory.iter().filter(|(id, _)| *id == shard).map(|(_, frame)| frame));
        let alone = ShardFilter { shards: ShardSet::from_iter([shard]), ..ShardFilter::default() };
        assert_eq!(read(ShardFilter { divides_flushes: true, ..alone.clone() }).await, own);
        let others = ShardFilter {
            shards: world.shards.shards().collect(),
            in_memory: BTreeMap::from([(bucket(day(), 3), alone.shards.clone())]),
            divides_flushes: true,
        };
        assert_eq!(read(others).await, [total[0] - own[0], total[1] - own[1]]);
        // Receipts rely on this.
        assert_eq!(read(alone).await, if shard.get() == 0 { total } else { [0, 0] });
    }
}

fn flushed_tables(world: &World) -> Vec<v1::Segment> {
    stored_flushes(&world.catalog.current()).map(|flush| flush.segment).collect()
}

#[tokio::test]
async fn shards_keep_their_facts_in_flushed_and_compacted_tables() {
    let mut world = World::new(4).await;
    let mut memory = commit_mixed(&mut world, 200, 0).await;
    memory.extend(commit_mixed(&mut world, 300, 600_000).await);
    assert!(late_and_rejected(memory.iter().map(|(_, frame)| frame))[0] > 0);
    assert_as_in_memory(&world, &flushed_tables(&world), &memory).await;

    jobs::compact(&world.context(1), day()).await.unwrap();
    let history = world.catalog.current();
    assert_as_in_memory(&world, history.day(day()).unwrap().form().five_minutes(), &memory).await;
}

/// The reader looks at the stored facts of such a table first.
#[tokio::test]
async fn shards_keep_their_facts_in_large_tables() {
    for seal_after_ms in [0, 600_000] {
        let mut world = World::new(4).await;
        let memory = commit_mixed(&mut world, 8_000, seal_after_ms).await;
        let tables = flushed_tables(&world);
        assert!(tables[0].size_bytes > 256 << 10);
        assert_as_in_memory(&world, &tables, &memory).await;
    }
}
