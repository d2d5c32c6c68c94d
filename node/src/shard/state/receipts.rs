//! Receipts of a shard's uncommitted blocks.

use super::ShardState;
use crate::committed::commit_snapshot::{CommitSnapshot, UnloadedDay};
use crate::shard::rebuild::rebuild_bucket;
use crate::shard::{ShardError, ShardResources};
use std::collections::BTreeMap;
use tidemark_history::day::DayStart;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::time::BucketStart;

type BySite = BTreeMap<(BucketStart, String), SiteFacts>;

/// Receipts that memory can give.
pub(crate) struct ReceiptsInMemory {
    shard: ShardId,
    /// The shard has dropped its uncommitted events, which other nodes own now.
    pub(crate) is_released: bool,
    receipts: BySite,
    duplicates: Vec<(BucketStart, String, u64)>,
    /// Buckets whose receipts have to be read from the journal, with the coverage of their commits.
    journal_only: Vec<(BucketStart, Coverage)>,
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
        Ok(ReceiptsInMemory {
            shard: self.shard.id(),
            is_released: self.is_released,
            receipts,
            duplicates,
            journal_only,
        })
    }
}

impl ReceiptsInMemory {
    /// Returns true if [`complete`](Self::complete) reads the disk.
    pub(crate) fn needs_journal(&self) -> bool {
        !self.journal_only.is_empty()
    }

    /// Adds the receipts of the buckets that only the journal has. Returns all by bucket and site.
    pub(crate) fn complete(
        self,
        resources: &ShardResources,
        allowance: &Allowance,
    ) -> Result<Vec<(BucketStart, String, SiteFacts)>, ShardError> {
        let Self { shard, mut receipts, duplicates, journal_only, .. } = self;
        for (start, covered) in journal_only {
            let rebuilt = rebuild_bucket(resources, shard, start, &covered, allowance);
            if !rebuilt.unreadable.is_empty() {
                return Err(ShardError::Unreadable);
            }
            let Some(bucket) = &rebuilt.frame else { continue };
            for site in bucket.sites() {
                receipts.insert((start, site.to_owned()), bucket.facts(site).cloned().unwrap_or_default());
            }
        }
        for (start, site, events) in duplicates {
            receipts.entry((start, site)).or_default().duplicate += events;
        }
        Ok(receipts.into_iter().map(|((start, site), facts)| (start, site, facts)).collect())
    }
}
