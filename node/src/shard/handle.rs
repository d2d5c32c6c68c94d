//! The only way to talk to a shard.
//!
//! A handle outlives the actor: after a restart by the supervisor it talks to the new actor.

use super::ack_collector::ApplyReply;
use super::error::ShardError;
use super::message::{BucketToFlush, Eviction, Receipts, ShardMsg, ShardUsage, ShardView};
use super::shared::SharedShard;
use super::state::ShardState;
use super::state::commits::CommitChange;
use super::write_targets::WriteTargets;
use crate::committed::closed_tables::ClosedTables;
use crate::committed::commit_snapshot::CommitSnapshot;
use crate::ingest::admission::Permit;
use crate::query::plan::ReadPass;
use crate::query::query_context::QueryContext;
use ractor::rpc::CallResult;
use ractor::{ActorRef, RpcReplyPort};
use std::collections::BTreeMap;

use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::NodeId;

use tidemark_model::data::cardinality::BottomKSketch;
use tidemark_model::data::coverage::Coverage;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::time::BucketStart;
use tidemark_model::query::scan::DimensionOfBucket;
use tidemark_proto::v1;
use tokio::sync::watch;

#[derive(Clone, Debug)]
pub(super) enum ActorState {
    Up { actor: ActorRef<ShardMsg>, shard: SharedShard },
    Down,
}

/// Handle of a shard. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ShardHandle {
    id: ShardId,
    actor: watch::Receiver<ActorState>,
}

impl ShardHandle {
    pub(super) fn new(id: ShardId, actor: watch::Receiver<ActorState>) -> Self {
        Self { id, actor }
    }

    /// Number of the shard.
    pub fn id(&self) -> ShardId {
        self.id
    }

    /// Returns whether the shard has an actor. It has none after too many failures.
    pub fn is_up(&self) -> bool {
        matches!(*self.actor.borrow(), ActorState::Up { .. })
    }

    /// Counts a block. Replies once the journal has it. `targets` is `None` for a block that was pulled from another owner.
    pub(crate) fn apply(
        &self,
        block: v1::Block,
        targets: Option<WriteTargets>,
        permit: Permit,
        reply: ApplyReply,
    ) {
        if self.is_up() {
            // If the actor stops, it drops the message with the reply.
            self.cast(ShardMsg::Apply { block, targets, permit, reply })
        } else {
            reply.send(Err(ShardError::Down.into()))
        }
    }

    /// Returns the blocks in the journal, once it has all that were accepted before; `None` if this node does not see `asker` as an owner.
    /// Blocks that arrive later are accepted only if the sender writes them to the asker as well.
    ///
    /// # Errors
    /// If the shard does not answer.
    pub async fn journaled_blocks(
        &self,
        asker: Option<NodeId>,
        timeout: Duration,
    ) -> Result<Option<Coverage>, ShardError> {
        self.call(timeout, |reply| ShardMsg::Run(Box::new(|state| state.journaled_blocks(asker, reply))))
            .await
    }

    /// Returns those of these blocks that the shard does not know.
    ///
    /// # Errors
    /// If the shard does not answer.
    pub async fn unknown_blocks(&self, blocks: Coverage, timeout: Duration) -> Result<Coverage, ShardError> {
        self.ask(timeout, move |state| state.unknown_blocks(&blocks)).await
    }

    /// Makes the shard rebuild itself, because the journal has dropped a block that it has counted.
    pub(crate) fn note_dropped_block(&self) {
        if let Some(shard) = self.shared() {
            shard.note_dropped_block();
        }
    }

    /// Drops the shard from memory: other nodes own it.
    pub(crate) fn release(&self) {
        self.tell(ShardState::release);
    }

    /// Loads the shard into memory: this node owns it again.
    pub(crate) fn restore(&self) {
        self.cast(ShardMsg::Restore);
    }

    /// Returns the shard as a query sees it: all blocks that were acknowledged before the call, and maybe later ones.
    ///
    /// # Errors
    /// If the shard does not answer.
    pub async fn view(
        &self,
        ctx: Arc<QueryContext>,
        pass: ReadPass,
        timeout: Duration,
    ) -> Result<ShardView, ShardError> {
        self.call(timeout, |reply| ShardMsg::View { ctx, pass, reply }).await?
    }

    /// Like [`view`](Self::view), but on this thread; `None` if the actor must do work first.
    pub fn try_view(&self, ctx: &QueryContext, pass: &ReadPass) -> Option<ShardView> {
        self.shared()?.try_view(ctx, pass)
    }

    /// Takes over new commits, and moves the buckets that they cover to the tables. Runs on this thread.
    pub(crate) fn hand_over(&self, change: CommitChange<'_>, tables: &mut ClosedTables) {
        if let Some(shard) = self.shared() {
            shard.hand_over(change, tables);
        }
    }

    fn shared(&self) -> Option<SharedShard> {
        match &*self.actor.borrow() {
            ActorState::Up { shard, .. } => Some(shard.clone()),
            ActorState::Down => None,
        }
    }

    /// Returns the distinct values of these dimensions.
    ///
    /// # Errors
    /// If the shard does not answer.
    pub async fn take_census(
        &self,
        dimensions: Arc<Vec<DimensionOfBucket>>,
        timeout: Duration,
    ) -> Result<Vec<BottomKSketch>, ShardError> {
        self.ask(timeout, move |state| state.take_census(&dimensions)).await
    }

    /// Returns the sites that have events.
    ///
    /// # Errors
    /// If the shard does not answer.
    pub async fn sites(&self, timeout: Duration) -> Result<Vec<String>, ShardError> {
        self.ask(timeout, move |state| state.sites()).await
    }

    /// Returns the memory use of the shard, and that of each site in buckets from `by_site_from` on.
    ///
    /// # Errors
    /// If the shard does not answer.
    pub async fn usage(
        &self,
        by_site_from: Option<BucketStart>,
        timeout: Duration,
    ) -> Result<ShardUsage, ShardError> {
        self.ask(timeout, move |state| state.usage(by_site_from)).await
    }

    /// Returns a bucket for its flush, and takes the duplicates that were recorded since the last flush.
    ///
    /// # Errors
    /// If the shard does not answer.
    pub async fn bucket_to_flush(
        &self,
        bucket: BucketStart,
        timeout: Duration,
    ) -> Result<BucketToFlush, ShardError> {
        self.ask(timeout, move |state| state.bucket_to_flush(bucket)).await
    }

    /// Records duplicates again after a failed flush.
    pub fn return_duplicates(&self, bucket: BucketStart, by_site: BTreeMap<String, u64>) {
        // A restart of the shard loses them, like all duplicates that are not flushed.
        self.tell(move |state| state.return_duplicates(bucket, by_site));
    }

    /// Drops buckets from memory, and expired state of repeated queries.
    ///
    /// # Errors
    /// If the shard does not answer.
    pub async fn evict(&self, eviction: Eviction, timeout: Duration) -> Result<(), ShardError> {
        self.ask(timeout, move |state| state.evict(eviction)).await
    }

    /// Returns the receipts of blocks that these commits do not cover, by bucket and site.
    ///
    /// # Errors
    /// If the shard does not answer.
    pub async fn receipts(
        &self,
        from: BucketStart,
        to: BucketStart,
        committed: Arc<CommitSnapshot>,
        timeout: Duration,
    ) -> Result<Receipts, ShardError> {
        self.call(timeout, |reply| ShardMsg::Receipts { from, to, committed, reply }).await?
    }

    /// Makes the shard fail, as a defect would.
    #[cfg(test)]
    pub(crate) fn panic(&self) {
        self.tell(|_| panic!("asked to"));
    }

    /// Runs an operation in the actor, without waiting for it.
    fn tell(&self, operation: impl FnOnce(&mut ShardState) + Send + 'static) {
        self.cast(ShardMsg::Run(Box::new(operation)));
    }

    /// Runs an operation in the actor, and returns its result.
    async fn ask<T: Send + 'static>(
        &self,
        timeout: Duration,
        operation: impl FnOnce(&mut ShardState) -> T + Send + 'static,
    ) -> Result<T, ShardError> {
        // If the reply cannot be sent, the caller has stopped waiting.
        self.call(timeout, |reply| ShardMsg::Run(Box::new(|state| _ = reply.send(operation(state))))).await
    }

    fn cast(&self, message: ShardMsg) {
        if let ActorState::Up { actor, .. } = &*self.actor.borrow() {
            let _ = actor.cast(message);
        }
    }

    async fn call<T: Send + 'static>(
        &self,
        timeout: Duration,
        message: impl FnOnce(RpcReplyPort<T>) -> ShardMsg,
    ) -> Result<T, ShardError> {
        let actor = match &*self.actor.borrow() {
            ActorState::Up { actor, .. } => actor.clone(),
            ActorState::Down => return Err(ShardError::Down),
        };
        match actor.call(message, Some(timeout)).await {
            Ok(CallResult::Success(reply)) => Ok(reply),
            Ok(CallResult::Timeout) => Err(ShardError::NoReply { waited: timeout }),
            Ok(CallResult::SenderError) | Err(_) => Err(ShardError::Stopped),
        }
    }
}
