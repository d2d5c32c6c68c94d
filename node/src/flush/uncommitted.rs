//! Collects a bucket's uncommitted blocks from the journal.

use super::write::Duplicates;
use super::{Flusher, HAND_OUT_WITHIN};
use crate::committed::commit_snapshot::{CommitSnapshot, UnloadedDay};
use futures::StreamExt as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_journal::Entry;
use tidemark_model::data::coverage::Coverage;
use tidemark_model::data::frame::Frame;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::time::BucketStart;

/// Size limit of one commit, in bytes of blocks. The rest goes into the next one.
pub(crate) const COMMIT_BYTES: u64 = 64 << 20;

/// Uncommitted blocks of a bucket in one shard.
pub(super) struct UncommittedShard {
    pub(super) shard: ShardId,
    pub(super) entries: Vec<Entry>,
    /// The blocks of `entries`.
    pub(super) coverage: Coverage,
    /// The shard's bucket, if it has exactly these blocks.
    pub(super) bucket: Option<Arc<Frame>>,
    /// Repeated events by site.
    pub(super) duplicates: BTreeMap<String, u64>,
}

impl Flusher {
    /// Returns the journal's uncommitted blocks of a bucket. Removes committed ones from the journal.
    pub(super) async fn collect_uncommitted(
        &self,
        bucket: BucketStart,
        shards: &[ShardId],
        committed: &CommitSnapshot,
    ) -> Result<Vec<UncommittedShard>, UnloadedDay> {
        let mut uncommitted = Vec::new();
        let mut bytes = 0;
        for &shard in shards {
            let covered = committed.coverage(bucket, shard)?;
            if !covered.is_empty() {
                self.resources.journal.trim(shard, bucket, &covered);
            }
            if bytes >= COMMIT_BYTES {
                continue;
            }
            let mut part = UncommittedShard {
                shard,
                entries: Vec::new(),
                coverage: Coverage::default(),
                bucket: None,
                duplicates: BTreeMap::new(),
            };
            for entry in self.resources.journal.blocks_of(shard, bucket) {
                if bytes >= COMMIT_BYTES {
                    break;
                }
                if !covered.contains(entry.id.producer, entry.id.seq) {
                    bytes += u64::from(entry.record_bytes());
                    part.coverage.insert(entry.id.producer, entry.id.seq);
                    part.entries.push(entry);
                }
            }
            if !part.entries.is_empty() {
                uncommitted.push(part);
            }
        }
        let asked = futures::stream::iter(uncommitted).map(|mut part| async move {
            let handle = self.shards.get(part.shard.index());
            if let Some(Ok(flushing)) = futures::future::OptionFuture::from(
                handle.map(|handle| handle.begin_flush(bucket, HAND_OUT_WITHIN)),
            )
            .await
            {
                part.bucket = flushing.bucket.filter(|bucket| *bucket.coverage() == part.coverage);
                part.duplicates = flushing.duplicates;
            }
            part
        });
        Ok(asked.buffered(8).collect().await)
    }

    /// Records duplicates again after a failed commit.
    pub(super) fn return_duplicates(&self, bucket: BucketStart, duplicates: Duplicates) {
        for (shard, by_site) in duplicates {
            if let Some(handle) = self.shards.get(shard.index()) {
                handle.return_duplicates(bucket, by_site);
            }
        }
    }
}
