//! Snapshot of the known commits.
//!
//! Owns: looking up the coverage of a shard's bucket, in commits and their replacements.
//! Does not own: reading commits (`tidemark-history`), the time of doing so (`history`).
//!
//! Nothing here waits for the store. Lookups report coverage that is not loaded, and the caller loads it.

use crate::closed_tables::ClosedTables;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_history::catalog::{BucketHistory, History};
use tidemark_history::day::DayStart;
use tidemark_history::replacement::DayCoverage;
use tidemark_model::data::block::BlockId;
use tidemark_model::data::coverage::Coverage;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::time::{BucketStart, EventTime};

/// Days with loaded coverage. Beyond this number the earliest days are dropped.
const MAX_DAYS: usize = 64;

/// Snapshot of the known commits.
#[derive(Clone, Debug, Default)]
pub struct CommitSnapshot {
    history: Option<Arc<History>>,
    /// Loaded coverage of days with replaced commits, and the number of the replacement.
    days: BTreeMap<DayStart, (u64, Arc<DayCoverage>)>,
    /// Blocks of replaced commits by shard, for all days that were loaded once.
    replaced: BTreeMap<DayStart, Arc<BTreeMap<ShardId, Coverage>>>,
    /// Committed buckets in memory.
    tables: ClosedTables,
    /// True once all commits that existed at the start are loaded.
    is_loaded: bool,
    /// Incremented with each change.
    version: u64,
}

impl CommitSnapshot {
    /// Returns the commits; `None` until the node could read them.
    pub fn history(&self) -> Option<&Arc<History>> {
        self.history.as_ref()
    }

    /// Returns the version. Newer snapshots have larger ones.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns whether all commits that existed at the start are loaded. Blocks can arrive before that.
    pub fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// Returns the committed buckets in memory.
    pub(crate) fn tables(&self) -> &ClosedTables {
        &self.tables
    }

    pub(crate) fn with_tables(&self, tables: ClosedTables) -> Self {
        Self { tables, ..self.clone() }
    }

    pub(crate) fn next_version(&self) -> Self {
        Self { version: self.version + 1, ..self.clone() }
    }

    /// Returns the buckets that have other commits than in an earlier snapshot, or whose coverage was loaded since.
    pub(crate) fn changed_since(&self, before: &Self) -> BTreeSet<BucketStart> {
        let mut changed = BTreeSet::new();
        let Some(history) = &self.history else { return changed };
        // Compaction changes the form of commits, but not their blocks.
        let count =
            |commit_count: BucketHistory<'_>| commit_count.through + commit_count.commits.len() as u64;
        for day in history.all_days() {
            let earlier = before.history.as_ref().and_then(|history| history.day(day.start()));
            if !earlier.is_some_and(|earlier| Arc::ptr_eq(earlier, day)) {
                let count_before = |bucket| earlier.map_or(0, |earlier| count(earlier.bucket(bucket)));
                changed.extend(
                    day.start().buckets().filter(|&bucket| count(day.bucket(bucket)) != count_before(bucket)),
                );
            }
        }
        for (&day, (replacement, _)) in &self.days {
            if !before.has_day(day, *replacement) {
                changed.extend(day.buckets());
            }
        }
        changed
    }

    /// Returns a copy with newer commits.
    #[must_use]
    pub fn with_history(&self, history: Arc<History>) -> Self {
        let holds = |day: &DayStart, number: u64| {
            let replacement = history.day(*day).and_then(|day| day.replacement().cloned());
            replacement.is_some_and(|replacement| replacement.number == number)
        };
        let days = self.days.iter().filter(|(day, (number, _))| holds(day, *number));
        let days = days.map(|(day, entry)| (*day, entry.clone())).collect();
        Self { history: Some(history), days, ..self.next_version() }
    }

    /// Returns a copy that is marked as completely loaded.
    #[must_use]
    pub fn loaded(&self) -> Self {
        Self { is_loaded: true, ..self.next_version() }
    }

    /// Returns a copy with the coverage of a day, as of this replacement.
    #[must_use]
    pub fn with_day(&self, day: DayStart, replacement: u64, coverage: Arc<DayCoverage>) -> Self {
        let mut blocks: BTreeMap<ShardId, Coverage> = BTreeMap::new();
        for (_, packed) in coverage.buckets() {
            for shard in packed.shards() {
                blocks.entry(shard).or_default().merge(&packed.of(shard));
            }
        }
        let mut replaced = self.replaced.clone();
        replaced.insert(day, Arc::new(blocks));
        let mut days = self.days.clone();
        days.insert(day, (replacement, coverage));
        while days.len() > MAX_DAYS {
            days.pop_first();
        }
        Self { days, replaced, ..self.next_version() }
    }

    /// Returns a copy without the coverage of days that were compacted before `before`: their blocks cannot be repeated any more. Returns
    /// `None` if there are no such days. The coverage can be loaded again.
    #[must_use]
    pub fn without_old_days(&self, before: EventTime) -> Option<Self> {
        let is_young = |day: &DayStart| {
            let day = self.history.as_ref().and_then(|history| history.day(*day));
            let replacement = day.and_then(|day| day.replacement());
            replacement.is_some_and(|replacement| replacement.committed_at_ms >= before.as_unix_ms())
        };
        let mut days = self.days.clone();
        let mut replaced = self.replaced.clone();
        days.retain(|day, _| is_young(day));
        replaced.retain(|day, _| is_young(day));
        let is_less = days.len() + replaced.len() < self.days.len() + self.replaced.len();
        is_less.then(|| Self { days, replaced, ..self.next_version() })
    }

    /// Returns whether the coverage of a day is loaded, as of this replacement.
    pub(crate) fn has_day(&self, day: DayStart, replacement: u64) -> bool {
        self.days.get(&day).is_some_and(|(number, _)| *number == replacement)
    }

    /// Returns the coverage of a shard's bucket.
    ///
    /// # Errors
    /// The day, if its coverage must be loaded first.
    pub fn coverage(&self, bucket: BucketStart, shard: ShardId) -> Result<Coverage, DayStart> {
        let Some(history) = &self.history else { return Ok(Coverage::default()) };
        let mut covered = history.coverage_of(bucket, shard);
        let day = DayStart::of(bucket);
        // An expired day has no coverage. Its blocks cannot be repeated.
        if history.bucket(bucket).through > 0 && history.coverage_segment(day).is_some() {
            let (_, day_coverage) = self.days.get(&day).ok_or(day)?;
            covered.merge(&day_coverage.of(bucket, shard));
        }
        Ok(covered)
    }

    /// Returns true if commits cover a block in this bucket.
    ///
    /// # Errors
    /// The day, if its coverage must be loaded first.
    pub fn covers(&self, bucket: BucketStart, id: BlockId) -> Result<bool, DayStart> {
        Ok(self.coverage(bucket, id.shard)?.contains(id.producer, id.seq))
    }

    /// Returns all blocks of a shard that known commits cover.
    pub fn all_blocks(&self, shard: ShardId) -> Coverage {
        let mut all = Coverage::default();
        for blocks in self.replaced.values().filter_map(|of_day| of_day.get(&shard)) {
            all.merge(blocks);
        }
        let days = self.history.iter().flat_map(|history| history.all_days());
        for commit in days.flat_map(|day| day.commits()) {
            all.merge(&commit.coverage(shard));
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tidemark_history::paths::ObjectPath;
    use tidemark_history::replacement::ReplacementRecord;
    use tidemark_model::data::block::ProducerId;
    use tidemark_model::data::sharding::ShardCount;
    use tidemark_proto::v1;

    const SHARDS: u32 = 4;

    fn producer(day: DayStart) -> ProducerId {
        ProducerId::from_u128(day.as_unix_seconds().into())
    }

    /// Adds a compacted day with one block, from a producer of its own.
    fn with_compacted(committed: &CommitSnapshot, number: u64, day: DayStart) -> CommitSnapshot {
        let mut block = Coverage::default();
        block.insert(producer(day), 1);
        let shards = vec![v1::ShardCoverage { shard: 0, coverage: Some(block.to_wire()) }];
        let bucket_start_s = day.as_unix_seconds();
        let message = v1::DayCoverage { buckets: vec![v1::BucketCoverage { bucket_start_s, shards }] };
        let (bytes, segment) = DayCoverage::encode(&ObjectPath::Coverage { day, attempt: number }, &message);
        let replaced = v1::ReplacedDay {
            day_start_s: day.as_unix_seconds(),
            buckets: vec![v1::ReplacedBucket { bucket_start_s, through: 1, raw: Vec::new() }],
            coverage: Some(segment.clone()),
            ..v1::ReplacedDay::default()
        };
        let record = v1::Replacement {
            shard_count: SHARDS,
            writer: "a".into(),
            committed_at_ms: day.end().as_unix_ms(),
            days: vec![replaced],
            ..v1::Replacement::default()
        };
        let record = ReplacementRecord::new(number, record).unwrap();
        let history = committed.history().map(|history| History::clone(history)).unwrap_or_default();
        let committed = committed.with_history(Arc::new(history.with_replacement(&record)));
        committed.with_day(day, number, Arc::new(DayCoverage::decode(SHARDS, &segment, &bytes).unwrap()))
    }

    #[test]
    fn blocks_of_days_that_were_compacted_long_ago_are_dropped_and_others_stay_known() {
        let first = DayStart::containing(EventTime::from_unix_ms(1_773_144_000_000));
        let second = DayStart::containing(first.end());
        let committed = with_compacted(&with_compacted(&CommitSnapshot::default(), 1, first), 2, second);
        let shard = ShardCount::new(SHARDS).unwrap().shard(0).unwrap();
        let bucket = |day: DayStart| BucketStart::containing(day.time());
        let knows = |committed: &CommitSnapshot, day| committed.all_blocks(shard).contains(producer(day), 1);
        assert!(knows(&committed, first) && knows(&committed, second));
        assert!(committed.without_old_days(first.end()).is_none(), "nothing is old yet");

        let less = committed.without_old_days(first.end().plus(Duration::from_millis(1))).unwrap();
        assert!(!knows(&less, first) && knows(&less, second));
        assert!(less.version() > committed.version());
        // A lookup requests to load the coverage again.
        assert_eq!(less.coverage(bucket(first), shard), Err(first));
        assert!(less.coverage(bucket(second), shard).unwrap().contains(producer(second), 1));
    }
}
