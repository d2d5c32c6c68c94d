//! A shard as queries reach it. No method changes what the shard has accepted.

use super::error::ShardError;
use super::mailbox::Mailbox;
use super::message::{Receipts, ShardFrames, ShardMsg, ShardView};
use super::resources::ShardResources;
use crate::committed::commit_snapshot::CommitSnapshot;
use crate::query::cursor::watermark::ShardMark;
use crate::query::query_context::QueryContext;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::{BucketStart, EventTime};
use tokio::sync::oneshot;

/// Read access to a shard. Cheap to clone. Its `async` methods fail if the actor does not answer.
#[derive(Clone, Debug)]
pub(crate) struct ShardReader {
    pub(super) id: ShardId,
    pub(super) mailbox: Mailbox,
}

impl ShardReader {
    pub(crate) fn id(&self) -> ShardId {
        self.id
    }

    /// Wakes the actor if blocks wait in its backlog. The channel closes when these are counted.
    pub(crate) fn count_backlog(&self, resources: &ShardResources) -> Option<oneshot::Receiver<()>> {
        let counted = resources.backlog(self.id).watch()?;
        self.mailbox.cast(ShardMsg::CountBacklog);
        Some(counted)
    }

    /// Scans a view on this thread: all blocks that were acknowledged before [`count_backlog`](Self::count_backlog), and maybe later ones.
    /// Returns `None` if the actor must do work first. Like the other `try_` methods it may block, which panics in a task.
    pub(crate) fn try_view<T>(&self, ctx: &QueryContext, scan: impl FnOnce(ShardView) -> T) -> Option<T> {
        self.mailbox.state()?.scan(|state| state.try_view(ctx), scan)
    }

    /// Asks the actor for the view that [`try_view`](Self::try_view) could not give.
    pub(crate) async fn view(
        &self,
        ctx: Arc<QueryContext>,
        timeout: Duration,
    ) -> Result<ShardView, ShardError> {
        self.mailbox.call(timeout, |reply| ShardMsg::View { ctx, reply }).await?
    }

    /// Returns the positions of the buckets that end after `from`; `None` if the shard is released, or its actor must do work first.
    pub(crate) fn try_mark(
        &self,
        site: Option<&str>,
        from: EventTime,
        earlier: Option<&ShardMark>,
    ) -> Option<ShardMark> {
        self.mailbox.state()?.scan(|state| state.mark(site, from, earlier), |mark| mark)
    }

    /// Like [`try_view`](Self::try_view), for all buckets. They agree with this version of the commits.
    pub(crate) fn try_frames<T>(&self, version: u64, scan: impl FnOnce(ShardFrames) -> T) -> Option<T> {
        self.mailbox.state()?.scan(|state| state.frames(version), scan)
    }

    /// Returns the receipts of blocks that these commits do not cover, by bucket and site.
    pub(crate) async fn receipts(
        &self,
        from: BucketStart,
        to: BucketStart,
        committed: Arc<CommitSnapshot>,
        timeout: Duration,
    ) -> Result<Receipts, ShardError> {
        self.mailbox.call(timeout, |reply| ShardMsg::Receipts { from, to, committed, reply }).await
    }

    /// Returns the sites that have events.
    pub(crate) async fn sites(&self, timeout: Duration) -> Result<Vec<String>, ShardError> {
        self.mailbox.call(timeout, |reply| ShardMsg::Sites { reply }).await
    }
}
