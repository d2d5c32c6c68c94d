//! A shard as ingest, flushing and upkeep reach it. Each method sends one message, which [`ShardMsg`] describes.

use super::error::ShardError;
use super::incoming::IncomingBlock;
use super::mailbox::Mailbox;
use super::message::{BucketToFlush, Eviction, ShardMsg, ShardUsage};
use super::reader::ShardReader;
use super::state::commits::CommitChange;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::time::BucketStart;

/// Handle of a shard. Cheap to clone. Its `async` methods fail if the actor does not answer.
#[derive(Clone, Debug)]
pub struct ShardHandle {
    pub(super) id: ShardId,
    pub(super) mailbox: Mailbox,
}

impl ShardHandle {
    /// Returns the number of the shard.
    pub fn id(&self) -> ShardId {
        self.id
    }

    /// Returns whether the shard has an actor. It has none after too many failures.
    pub fn is_up(&self) -> bool {
        self.mailbox.is_up()
    }

    pub(crate) fn reader(&self) -> ShardReader {
        ShardReader { id: self.id, mailbox: self.mailbox.clone() }
    }

    pub(crate) fn apply(&self, incoming: IncomingBlock) {
        if self.is_up() {
            self.mailbox.cast(ShardMsg::Apply(incoming));
        } else {
            incoming.reply.send(Err(ShardError::Down.into()));
        }
    }

    pub(crate) async fn begin_flush(
        &self,
        bucket: BucketStart,
        timeout: Duration,
    ) -> Result<BucketToFlush, ShardError> {
        self.mailbox.call(timeout, |reply| ShardMsg::BeginFlush { bucket, reply }).await
    }

    pub(crate) fn return_duplicates(&self, bucket: BucketStart, by_site: BTreeMap<String, u64>) {
        self.mailbox.cast(ShardMsg::ReturnDuplicates { bucket, by_site });
    }

    pub(crate) fn note_dropped_block(&self) {
        self.mailbox.cast(ShardMsg::BlockDropped);
    }

    pub(crate) async fn hand_over(
        &self,
        change: Arc<CommitChange>,
        timeout: Duration,
    ) -> Result<Vec<Arc<Frame>>, ShardError> {
        self.mailbox.call(timeout, |reply| ShardMsg::HandOver { change, reply }).await
    }

    pub(crate) async fn evict(&self, eviction: Eviction, timeout: Duration) -> Result<(), ShardError> {
        self.mailbox.call(timeout, |reply| ShardMsg::Evict { eviction, reply }).await
    }

    pub(crate) fn release(&self) {
        self.mailbox.cast(ShardMsg::Release);
    }

    pub(crate) fn restore(&self) {
        self.mailbox.cast(ShardMsg::Restore);
    }

    pub(crate) async fn journaled_blocks(
        &self,
        asker: Option<NodeId>,
        timeout: Duration,
    ) -> Result<Option<Coverage>, ShardError> {
        self.mailbox.call(timeout, |reply| ShardMsg::JournaledBlocks { asker, reply }).await
    }

    pub(crate) async fn unknown_blocks(
        &self,
        blocks: Coverage,
        timeout: Duration,
    ) -> Result<Coverage, ShardError> {
        self.mailbox.call(timeout, |reply| ShardMsg::UnknownBlocks { blocks, reply }).await
    }

    pub(crate) async fn usage(
        &self,
        by_site_from: Option<BucketStart>,
        timeout: Duration,
    ) -> Result<ShardUsage, ShardError> {
        self.mailbox.call(timeout, |reply| ShardMsg::Usage { by_site_from, reply }).await
    }

    #[cfg(test)]
    pub(crate) fn panic(&self) {
        self.mailbox.cast(ShardMsg::Panic);
    }
}
