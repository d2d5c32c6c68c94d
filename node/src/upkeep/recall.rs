//! Reads the commits of the last minutes back into memory after a start, because only memory answers for `active` and `reading`.

use super::context::TaskContext;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_history::catalog::commit::CommitRecord;
use tidemark_history::format::SegmentError;
use tidemark_history::jobs::merge::BYTES_PER_EVENT;
use tidemark_history::reader::archive::ArchiveReader;
use tidemark_history::store::StoreError;
use tidemark_model::cluster::member::MemberState;
use tidemark_model::data::blocks::block::{BlockError, BlockId};
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::active;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::frames::shard::{Shard, ShardRules};
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::work;

#[derive(Debug, thiserror::Error)]
enum RecallError {
    #[error("the memory budget has no room")]
    NoRoom,
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Segment(#[from] SegmentError),
    #[error(transparent)]
    Block(#[from] BlockError),
}

/// Waits until the node knows its shards and the commits. It tries once, because the gap ends by itself within minutes.
pub(crate) async fn recall_last_minutes(context: TaskContext) {
    _ = context.resources.routing.clone().wait_for(|routing| routing.state() != MemberState::Joining).await;
    _ = context.history.watch().wait_for(|committed| committed.history().is_some()).await;
    let Some(history) = context.history.committed().history().cloned() else { return };
    for commit in history.all_days().flat_map(|day| day.commits()) {
        let now = context.clock.now();
        if (active::first_kept(now)..=BucketStart::containing(now)).contains(&commit.bucket())
            && let Err(error) = recall(&context, commit).await
        {
            tracing::warn!(%error, "cannot load the last minutes, so active visitors are partial for up to five minutes");
        }
    }
}

async fn recall(context: &TaskContext, commit: &Arc<CommitRecord>) -> Result<(), RecallError> {
    let TaskContext { history, admission, resources, .. } = context;
    let (node, record) = (context.clone(), Arc::clone(commit));
    let wanted = work::run(move || lacking_blocks(&node, &record)).await;
    let Some(raw) = commit.raw().filter(|_| !wanted.is_empty()) else { return Ok(()) };
    // Beyond this, the node would evict.
    let room_bytes = (admission.memory_budget_bytes() / 5 * 4).saturating_sub(admission.memory_used_bytes());
    if commit.rows().saturating_mul(BYTES_PER_EVENT) > room_bytes {
        return Err(RecallError::NoRoom);
    }
    let fetch = async { history.store().get(&raw.path).await.map_err(RecallError::Store) };
    let blocks = ArchiveReader::default().read(raw, fetch).await?.blocks;
    let start = commit.bucket();
    let rules = resources.rules.clone();
    let frames = work::run_on_own_thread(move || count(&blocks, start, &wanted, &rules)).await?;
    history.hand_over.add_tables(start, frames).await;
    Ok(())
}

/// Returns the blocks of a commit that belong to this node's shards, and that memory lacks. Blocks the thread while a shard changes.
fn lacking_blocks(context: &TaskContext, commit: &CommitRecord) -> BTreeMap<ShardId, Coverage> {
    let committed = context.history.committed();
    let routing = Arc::clone(&context.resources.routing.borrow());
    let mut lacking = BTreeMap::new();
    for shard in commit.shards().filter(|&shard| routing.rank(shard).is_some()) {
        let reader = context.shards[shard.index()].reader();
        if reader.try_frames(committed.version(), |own| own.complete.contains(&commit.bucket())) == Some(true)
        {
            continue;
        }
        let mut blocks = commit.coverage(shard);
        if let Some(in_tables) = committed.tables().blocks_of(commit.bucket(), shard) {
            blocks.subtract(in_tables);
        }
        lacking.extend((!blocks.is_empty()).then_some((shard, blocks)));
    }
    lacking
}

fn count(
    blocks: &[v1::Block],
    start: BucketStart,
    wanted: &BTreeMap<ShardId, Coverage>,
    rules: &ShardRules,
) -> Result<Vec<(ShardId, Arc<Frame>)>, BlockError> {
    let mut shards = BTreeMap::new();
    for block in blocks {
        let id = BlockId::of(block, rules.shards)?;
        if wanted.get(&id.shard).is_some_and(|wanted| wanted.contains(id.producer, id.seq)) {
            let shard = shards.entry(id.shard).or_insert_with(|| Shard::new(id.shard, rules.clone()));
            shard.restore(block, &|bucket| bucket == start)?;
        }
    }
    Ok(shards.into_iter().filter_map(|(id, mut shard)| Some((id, shard.forget(start)?))).collect())
}
