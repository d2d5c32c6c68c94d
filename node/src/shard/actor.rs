//! Actor of one shard: the only writer of its state.
//!
//! The actor never scans, and waits only briefly for queries (`lock`).
//! If it needs the disk, another task reads the journal and sends [`ShardMsg::ReadFinished`]. Until then the actor
//! defers its messages, with three exceptions. The commits of the whole node wait for a hand-over. All blocks that are dropped meanwhile
//! need only one rebuild. And blocks never wait for a bucket that is rebuilt for a query.

use super::error::ShardError;
use super::journal_read::{JournalRead, ReadOutcome, RebuildCause};
use super::lock::StateWriter;
use super::message::{ShardMsg, ShardView};
use super::resources::ShardResources;
use super::state::ShardState;
use super::state::view::ViewError;
use crate::query::query_context::QueryContext;
use futures::FutureExt as _;
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use tidemark_model::data::blocks::sharding::ShardId;
use tokio_util::task::AbortOnDropHandle;

pub(super) struct ShardActor;

pub(super) struct RunningShard {
    id: ShardId,
    me: ActorRef<ShardMsg>,
    state: StateWriter,
    resources: Arc<ShardResources>,
    /// The task that reads the journal, if there is one.
    reading: Option<AbortOnDropHandle<()>>,
    /// Messages that wait for that task, oldest first. Permits bound the blocks among them.
    deferred: VecDeque<ShardMsg>,
}

impl Actor for ShardActor {
    type Msg = ShardMsg;
    type State = RunningShard;
    type Arguments = StateWriter;

    async fn pre_start(
        &self,
        me: ActorRef<ShardMsg>,
        state: StateWriter,
    ) -> Result<RunningShard, ActorProcessingErr> {
        let (id, resources) = state.read(ShardState::resources);
        let mut shard = RunningShard { id, me, state, resources, reading: None, deferred: VecDeque::new() };
        shard.rebuild(RebuildCause::Empty).await;
        Ok(shard)
    }

    async fn handle(
        &self,
        _: ActorRef<ShardMsg>,
        message: ShardMsg,
        shard: &mut RunningShard,
    ) -> Result<(), ActorProcessingErr> {
        shard.close_backlog().await;
        match message {
            ShardMsg::HandOver { .. } | ShardMsg::BlockDropped | ShardMsg::ReadFinished(_) => {
                shard.handle(message).await
            }
            _ => shard.deferred.push_back(message),
        }
        while let Some(message) = shard.next_message().await {
            shard.handle(message).await;
            // Many messages may have gathered, and other tasks need this thread, too.
            tokio::task::coop::consume_budget().await;
        }
        // The other blocks of its batch must not wait for this shard.
        if let Some(ShardMsg::Apply(incoming)) = shard.deferred.back_mut() {
            incoming.plug = shard.resources.journal.plug();
        }
        if shard.reading.is_none() {
            shard.state.read(ShardState::open_backlog);
        }
        Ok(())
    }

    async fn post_stop(
        &self,
        _: ActorRef<ShardMsg>,
        shard: &mut RunningShard,
    ) -> Result<(), ActorProcessingErr> {
        shard.close_backlog().await;
        Ok(())
    }
}

impl RunningShard {
    // A reply that cannot be sent means that the caller has stopped waiting.
    async fn handle(&mut self, message: ShardMsg) {
        let state = &mut self.state;
        match message {
            ShardMsg::Apply(incoming) => state.write(|state| state.apply(incoming)).await,
            ShardMsg::CountBacklog => {}
            ShardMsg::BeginFlush { bucket, reply } => {
                _ = reply.send(state.write(|state| state.begin_flush(bucket)).await);
            }
            ShardMsg::ReturnDuplicates { bucket, by_site } => {
                state.write(|state| state.return_duplicates(bucket, by_site)).await;
            }
            ShardMsg::BlockDropped => state.write(ShardState::note_dropped_block).await,
            ShardMsg::HandOver { change, reply } => {
                _ = reply.send(state.write(|state| state.hand_over(&change)).await);
            }
            ShardMsg::Evict { eviction, reply } => {
                state.write(|state| state.evict(eviction)).await;
                _ = reply.send(());
            }
            ShardMsg::Release => state.write(ShardState::release).await,
            ShardMsg::Restore => self.restore().await,
            ShardMsg::JournaledBlocks { asker, reply } => {
                state.read(|state| state.journaled_blocks(asker, reply));
            }
            ShardMsg::UnknownBlocks { blocks, reply } => {
                _ = reply.send(state.read(|state| state.unknown_blocks(&blocks)));
            }
            ShardMsg::View { ctx, reply } => self.view(ctx, reply).await,
            ShardMsg::Receipts { from, to, committed, reply } => {
                state.write(ShardState::catch_up).await;
                _ = reply.send(state.read(|state| state.receipts(from, to, &committed)));
            }
            ShardMsg::Sites { reply } => _ = reply.send(state.read(ShardState::sites)),
            ShardMsg::Usage { by_site_from, reply } => {
                _ = reply.send(state.write(|state| state.usage(by_site_from)).await);
            }
            ShardMsg::ReadFinished(Ok(outcome)) => self.finish_read(outcome).await,
            // The actor fails as well, and its successor quarantines the block.
            ShardMsg::ReadFinished(Err(panic)) => resume_unwind(panic),
            #[cfg(test)]
            ShardMsg::Panic => state.write(|_| panic!("asked to")).await,
        }
    }

    async fn close_backlog(&mut self) {
        if self.resources.backlog(self.id).close() {
            self.state.write(ShardState::count_backlog).await;
        }
    }

    /// Returns the oldest deferred message, unless the shard needs the journal first.
    async fn next_message(&mut self) -> Option<ShardMsg> {
        if self.reading.is_some() && self.state.read(ShardState::is_rebuilding_bucket) {
            let block = self.deferred.iter().position(|message| matches!(message, ShardMsg::Apply(_)))?;
            return self.deferred.remove(block);
        }
        if self.reading.is_some() || self.deferred.is_empty() {
            return None;
        }
        if self.state.read(ShardState::must_drop_lost_blocks) {
            if let Some(left_out) = self.resources.rebuild_log.due() {
                tracing::warn!(shard = %self.id, left_out, "rebuilding the shard without lost journal blocks");
            }
            self.rebuild(RebuildCause::LostBlocks).await;
            return None;
        }
        self.deferred.pop_front()
    }

    async fn restore(&mut self) {
        if self.state.write(ShardState::reclaim).await {
            self.rebuild(RebuildCause::Empty).await;
        }
    }

    async fn view(&mut self, ctx: Arc<QueryContext>, reply: RpcReplyPort<Result<ShardView, ShardError>>) {
        if reply.is_closed() {
            return;
        }
        self.state.write(ShardState::catch_up).await;
        match self.state.read(|state| state.view(&ctx)) {
            Ok(view) => _ = reply.send(Ok(view)),
            Err(ViewError::NotOwned) => _ = reply.send(Err(ShardError::NotOwned)),
            Err(ViewError::PartlyCommitted(start)) => {
                let covered = self.state.write(|state| state.begin_bucket_rebuild(start)).await;
                self.start_read(JournalRead::Bucket { start, covered });
                self.deferred.push_front(ShardMsg::View { ctx, reply });
            }
        }
    }

    async fn rebuild(&mut self, cause: RebuildCause) {
        self.state.write(ShardState::begin_rebuild).await;
        self.start_read(JournalRead::Shard(cause));
    }

    fn start_read(&mut self, read: JournalRead) {
        assert!(self.reading.is_none(), "a message that reads the journal is deferred during another read");
        let me = self.me.clone();
        let outcome = AssertUnwindSafe(read.run(self.id, Arc::clone(&self.resources))).catch_unwind();
        let task = tokio::spawn(async move { _ = me.cast(ShardMsg::ReadFinished(outcome.await)) });
        self.reading = Some(AbortOnDropHandle::new(task));
    }

    async fn finish_read(&mut self, outcome: ReadOutcome) {
        self.reading = None;
        let change = self.state.write(|state| match outcome {
            // Memory still has the blocks that the journal cannot read.
            ReadOutcome::Shard { rebuilt, cause: RebuildCause::LostBlocks }
                if !rebuilt.unreadable.is_empty() =>
            {
                state.abort_rebuild();
            }
            ReadOutcome::Shard { rebuilt, .. } => state.finish_rebuild(*rebuilt),
            ReadOutcome::Bucket(rebuilt) => state.drop_committed(*rebuilt),
        });
        change.await;
    }
}
