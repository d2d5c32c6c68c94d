//! Collects a bucket's uncommitted blocks from the journal.

use super::checksums::SummedBlocks;
use super::write::Duplicates;
use super::{Flusher, HAND_OUT_WITHIN};
use crate::committed::commit_snapshot::{CommitSnapshot, UnloadedDay};
use futures::StreamExt as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_journal::{Entry, Journal};
use tidemark_model::data::blocks::block::SMALL_BLOCK_BYTES;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::frame::Frame;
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
    /// Blocks and checksum of the shard's bucket, if it is in memory.
    pub(super) counted: Option<SummedBlocks>,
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
        let journal = &self.resources.journal;
        let mut covered = BTreeMap::new();
        for &shard in shards {
            let blocks = committed.coverage(bucket, shard)?;
            if !blocks.is_empty() {
                journal.trim(shard, bucket, &blocks);
            }
            covered.insert(shard, blocks);
        }
        let uncommitted = select_for_commit(in_commit_order(journal, bucket, shards), &covered);
        let asked = futures::stream::iter(uncommitted).map(|mut part| async move {
            let handle = self.shards.get(part.shard.index());
            if let Some(Ok(flushing)) = futures::future::OptionFuture::from(
                handle.map(|handle| handle.begin_flush(bucket, HAND_OUT_WITHIN)),
            )
            .await
            {
                part.counted =
                    flushing.bucket.as_ref().map(|bucket| (bucket.coverage().clone(), bucket.checksum()));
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

/// Returns the blocks of a bucket in the order in which commits take them.
///
/// Tables of few shards are smaller, because they share no pages. But the small blocks of a shard are spread over the whole journal, which may
/// exceed the page cache. They go file by file, so that a flush reads the disk once and in order.
fn in_commit_order<'a>(
    journal: &'a Journal,
    bucket: BucketStart,
    shards: &'a [ShardId],
) -> Box<dyn Iterator<Item = Entry> + 'a> {
    let mut files = journal.blocks_by_file(shards, bucket);
    let first = files.next().unwrap_or_default();
    let bytes: usize = first.iter().map(|entry| entry.record_bytes() as usize).sum();
    if bytes <= first.len() * SMALL_BLOCK_BYTES {
        Box::new(first.into_iter().chain(files.flatten()))
    } else {
        Box::new(shards.iter().flat_map(move |&shard| journal.blocks_of(shard, bucket)))
    }
}

/// Takes as many uncovered blocks as fit into one commit, and groups them by shard.
fn select_for_commit(
    entries: impl Iterator<Item = Entry>,
    covered: &BTreeMap<ShardId, Coverage>,
) -> Vec<UncommittedShard> {
    let mut parts: BTreeMap<ShardId, UncommittedShard> = BTreeMap::new();
    let mut bytes = 0;
    for entry in entries.filter(|Entry { id, .. }| !covered[&id.shard].contains(id.producer, id.seq)) {
        let shard = entry.id.shard;
        let part = parts.entry(shard).or_insert_with(|| UncommittedShard {
            shard,
            entries: Vec::new(),
            coverage: Coverage::default(),
            bucket: None,
            counted: None,
            duplicates: BTreeMap::new(),
        });
        // Between two files, a block can be trimmed and arrive again.
        if part.coverage.insert(entry.id.producer, entry.id.seq) {
            part.entries.push(entry);
        }
        bytes += u64::from(entry.record_bytes());
        if bytes >= COMMIT_BYTES {
            break;
        }
    }
    parts.into_values().collect()
}

/// Returns true if these blocks reach the size limit of a commit.
pub(super) fn fills_commit(parts: &[UncommittedShard]) -> bool {
    let entries = parts.iter().flat_map(|part| &part.entries);
    entries.map(|entry| u64::from(entry.record_bytes())).sum::<u64>() >= COMMIT_BYTES
}
