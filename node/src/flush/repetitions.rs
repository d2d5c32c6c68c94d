//! Removes blocks from the journal whose committed copy has other times.
//!
//! Two owners can each accept one attempt of a post while the other one is away. If the times come from the receiver, the copies are in
//! different buckets, and no commit of one bucket conflicts with the other. The copy that is committed first counts.

use super::Flusher;
use std::sync::Arc;
use tidemark_journal::Entry;
use tidemark_model::data::blocks::block::{DecodedBlock, ProducerId};
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::blocks::time_filter::is_timed_by_receiver;
use tidemark_model::data::time::BucketStart;
use tidemark_server::work;

impl Flusher {
    /// Removes such blocks of a bucket.
    pub(super) async fn drop_repetitions(&self, bucket: BucketStart, shard: ShardId) {
        // This runs for each shard after each commit, and a bucket can have tens of thousands of entries.
        if !self.resources.journal.has_producer(shard, ProducerId::has_blocks_of_rows) {
            return;
        }
        let mut entries = self.resources.journal.blocks_of(shard, bucket);
        entries.retain(|entry| {
            entry.id.producer.has_blocks_of_rows() && self.resources.committed_blocks.contains(entry.id)
        });
        if entries.is_empty() {
            return;
        }
        let committed = self.history.committed_after_hand_over().await;
        let Ok(covered) = committed.coverage(bucket, shard) else { return };
        entries.retain(|entry| !covered.contains(entry.id.producer, entry.id.seq));
        for entry in entries {
            let Some(buckets) = self.buckets_of_repetition(entry).await else { continue };
            for bucket in buckets {
                self.resources.journal.trim(shard, bucket, &Coverage::from_iter([entry.id]));
            }
            self.shards[shard.index()].note_dropped_block();
            tracing::info!(block = %entry.id, "dropped a repetition with other times");
        }
    }

    /// Returns the buckets of a block if it repeats a committed one with other times.
    async fn buckets_of_repetition(&self, entry: Entry) -> Option<Vec<BucketStart>> {
        let resources = Arc::clone(&self.resources);
        let read = move || {
            // The flush reports a block that cannot be read.
            let block = resources.journal.read(&entry).ok().filter(is_timed_by_receiver)?;
            let mut decoded = DecodedBlock::default();
            decoded.read(&block, resources.rules.shards).ok()?;
            Some(decoded.buckets())
        };
        let buckets = work::run(read).await?;
        let _pause = self.history.hand_over.pause().await;
        let committed = self.resources.committed_blocks.find(entry.id, &self.resources.committed)?;
        committed.covers_in_none(&buckets, entry.id).then_some(buckets)
    }
}
