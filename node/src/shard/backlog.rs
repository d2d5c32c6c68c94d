//! Small blocks that are journaled at once, and counted later in one turn of their shard.
//!
//! Between two batches a shard leaves the CPU caches. Waking its actor and loading its dictionaries costs many times as much as counting a
//! few events. So the caller checks such a block itself, and the shard pays once for many.
//!
//! Invariants:
//! * The backlog is open only between two messages of the actor, which counts it before the next one. So the result is the same as if the
//!   actor had handled each block when it arrived.
//! * A reader waits until the backlog is counted. So an acknowledged event is in the next answer.
//! * The journal has all blocks of the backlog, or is writing them. A shard that fails gets them back from there.

use super::incoming::{AcceptedBlock, IncomingBlock, JournalOutcomes};
use super::resources::ShardResources;
use parking_lot::Mutex;
use std::sync::Arc;
use tidemark_model::data::blocks::block::{BlockGroup, BlockHead, BlockId};
use tidemark_model::data::frames::shard::ApplyOutcome;
use tidemark_proto::v1;
use tokio::sync::oneshot;

/// Size from which a backlog is full: some hundreds of events, which a query may have to wait for. The next block goes to the actor.
pub(super) const BACKLOG_BYTES: usize = 256 << 10;

/// Backlog of one shard. It outlives the shard's actor.
#[derive(Default)]
pub(crate) struct Backlog(Mutex<BacklogState>);

#[derive(Default)]
struct BacklogState {
    /// `None` while the backlog is closed.
    outcomes: Option<Arc<JournalOutcomes>>,
    waiting: WaitingBlocks,
}

/// Contents of a backlog. Dropping them wakes the readers.
#[derive(Default)]
pub(super) struct WaitingBlocks {
    pub(super) blocks: BlockGroup,
    readers: Vec<oneshot::Sender<()>>,
}

impl Backlog {
    pub(super) fn open(&self, outcomes: Arc<JournalOutcomes>) {
        self.0.lock().outcomes = Some(outcomes);
    }

    /// Accepts no more blocks. Returns true if some are waiting.
    pub(super) fn close(&self) -> bool {
        let mut backlog = self.0.lock();
        backlog.outcomes = None;
        !backlog.waiting.blocks.is_empty()
    }

    /// Takes the blocks. The caller must keep readers out of the shard until it has counted them.
    pub(super) fn take(&self) -> WaitingBlocks {
        std::mem::take(&mut self.0.lock().waiting)
    }

    /// Takes back the buffers of counted blocks, and wakes their readers.
    pub(super) fn recycle(&self, counted: WaitingBlocks) {
        let blocks = &mut self.0.lock().waiting.blocks;
        assert!(blocks.is_empty() && counted.blocks.is_empty(), "a backlog is closed while it is counted");
        *blocks = counted.blocks;
    }

    /// Returns a channel that closes once the blocks that wait now are counted; `None` if there are none.
    pub(super) fn watch(&self) -> Option<oneshot::Receiver<()>> {
        let waiting = &mut self.0.lock().waiting;
        if waiting.blocks.is_empty() {
            return None;
        }
        let (reader, counted) = oneshot::channel();
        waiting.readers.retain(|reader| !reader.is_closed());
        waiting.readers.push(reader);
        Some(counted)
    }
}

/// Journals a small and certainly new block, and adds it to the backlog of its shard. Returns any other block: the actor decides about
/// those, and makes all refusals.
pub(crate) fn offer(
    incoming: IncomingBlock,
    resources: &ShardResources,
    head: &mut BlockHead,
) -> Option<IncomingBlock> {
    if incoming.permit.is_near_limit {
        return Some(incoming);
    }
    let Some((id, applied)) = predict(&incoming.block, resources, head) else { return Some(incoming) };
    let mut backlog = resources.backlog(id.shard).0.lock();
    let BacklogState { outcomes: Some(outcomes), waiting } = &mut *backlog else { return Some(incoming) };
    if waiting.blocks.bytes() >= BACKLOG_BYTES || !incoming.reaches_all_owners(id.shard, resources) {
        return Some(incoming);
    }
    let Ok(space) = resources.journal.reserve(&incoming.plug, id, &incoming.block) else {
        return Some(incoming);
    };
    // In this order: a block is among the committed ones before it leaves the journal.
    if !space.is_for_new_block() || resources.committed_blocks.contains(id) {
        return Some(incoming);
    }
    waiting.blocks.add(id, &incoming.block);
    if resources.changes.has_subscribers() {
        resources.changes.mark(head.sites(), &applied.buckets);
    }
    incoming.journal(AcceptedBlock { id, applied, space }, &resources.journal, outcomes);
    None
}

/// Returns the outcome that a small block has if it is new.
fn predict(
    block: &v1::Block,
    resources: &ShardResources,
    head: &mut BlockHead,
) -> Option<(BlockId, ApplyOutcome)> {
    let id = BlockId::of(block, resources.rules.shards).ok()?;
    // Repetitions of keys and event ids may have other times. Only the shard recognises all of them.
    if id.producer.has_derived_ids() {
        return None;
    }
    let outcome = head.predict(block, &resources.rules)?;
    // Only commits could tell that such a block is new.
    if head.is_timed_by_receiver() && !resources.committed.borrow().is_loaded() {
        return None;
    }
    Some((id, outcome))
}
