//! Receipts of a shard's uncommitted blocks.
//!
//! Owns: collecting receipts from memory, and from the journal for partly committed buckets.
//! Does not own: receipts of commits (`crate::query`), reading the journal without the shard's lock (`journal_read`).

use super::ShardState;
use crate::committed::commit_snapshot::{CommitSnapshot, UnloadedDay};
use crate::shard::message::Receipts;
use crate::shard::rebuild::UncommittedBlocks;
use std::collections::BTreeMap;
use tidemark_history::day::DayStart;
use tidemark_model::data::coverage::Coverage;
use tidemark_model::data::frame::SiteFacts;
use tidemark_model::data::shard::Shard;
use tidemark_model::data::time::BucketStart;

type BySite = BTreeMap<(BucketStart, String), SiteFacts>;

/// Receipts that memory can give.
pub(in crate::shard) struct ReceiptsInMemory {
    receipts: BySite,
    duplicates: Vec<(BucketStart, String, u64)>,
    range: (BucketStart, BucketStart),
    /// Buckets whose receipts have to be read from the journal, with the coverage of their commits.
    pub(in crate::shard) journal_only: Vec<(BucketStart, Coverage)>,
}

impl ShardState {
    /// Returns the receipts of these buckets. The caller must pause hand-overs.
    ///
    /// # Errors
    /// The days whose coverage must be loaded first.
    pub(in crate::shard) fn receipts(
        &self,
        from: BucketStart,
        to: BucketStart,
        committed: &CommitSnapshot,
    ) -> Result<ReceiptsInMemory, Vec<DayStart>> {
        let mut receipts = BySite::new();
        let mut journal_only = Vec::new();
        let mut unknown = Vec::new();
        let starts =
            self.shard.buckets().map(|bucket| bucket.start()).chain(self.journal_only.iter().copied());
        for start in starts.filter(|start| (from..to).contains(start)) {
            let coverage = match committed.coverage(start, self.shard.id()) {
                Ok(coverage) => coverage,
                Err(UnloadedDay(day)) => {
                    unknown.push(day);
                    continue;
                }
            };
            let is_uncommitted = !self.partly_committed_buckets.contains_key(&start);
            match self.shard.bucket(start).filter(|_| is_uncommitted) {
                Some(bucket) => {
                    for site in bucket.sites() {
                        let facts = bucket.facts(site).cloned().unwrap_or_default();
                        receipts.insert((start, site.to_owned()), facts);
                    }
                }
                None => journal_only.push((start, coverage)),
            }
        }
        if !unknown.is_empty() {
            return Err(unknown);
        }
        let duplicates = self.shard.duplicates(from, to);
        let duplicates = duplicates.map(|(start, site, events)| (start, site.to_owned(), events));
        let duplicates = duplicates.collect();
        Ok(ReceiptsInMemory { receipts, duplicates, range: (from, to), journal_only })
    }
}

impl ReceiptsInMemory {
    /// Adds the journal's blocks of the `journal_only` buckets, in the same order. `scratch` is an empty shard to count in.
    pub(in crate::shard) fn with(self, of_journal: &[UncommittedBlocks], mut parted: Shard) -> Receipts {
        let Self { mut receipts, duplicates, range: (from, to), journal_only } = self;
        for ((start, _), uncovered) in journal_only.iter().zip(of_journal) {
            for block in &uncovered.blocks {
                // An unreadable block is reported where it is first read.
                let _ = parted.restore(block, &|bucket_start| bucket_start == *start);
            }
        }
        for (start, site, facts) in parted.receipts(from, to) {
            receipts.insert((start, site), facts);
        }
        for (start, site, events) in duplicates {
            receipts.entry((start, site)).or_default().duplicate += events;
        }
        Ok(receipts.into_iter().map(|((start, site), facts)| (start, site, facts)).collect())
    }
}
