//! Snapshot of the known commits.
//!
//! Nothing here waits for the store. Lookups report coverage that is not loaded, and the caller loads it.

use crate::committed::closed_tables::ClosedTables;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_history::catalog::replacement::DayCoverage;
use tidemark_history::catalog::{BucketHistory, DayReplacement, History};
use tidemark_history::day::DayStart;
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::BucketStart;

/// Days with loaded coverage, apart from those with blocks in the journal. Beyond this number the days that were loaded first are dropped.
const MAX_SPARE_DAYS: usize = 64;

/// Coverage of the replaced commits of a day.
#[derive(Clone, Debug)]
struct LoadedDay {
    /// Number of the replacement.
    replacement: u64,
    coverage: Arc<DayCoverage>,
    /// Version of the snapshot before it was loaded.
    loaded_at: u64,
}

/// Compacted day whose coverage is not loaded. It may cover any block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnloadedDay(pub DayStart);

/// Snapshot of the known commits.
#[derive(Clone, Debug, Default)]
pub struct CommitSnapshot {
    history: Option<Arc<History>>,
    days: BTreeMap<DayStart, LoadedDay>,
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
        for (&day, loaded) in &self.days {
            if before.days.get(&day).is_none_or(|earlier| earlier.replacement != loaded.replacement) {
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
        let days = self.days.iter().filter(|(day, loaded)| holds(day, loaded.replacement));
        let days = days.map(|(day, entry)| (*day, entry.clone())).collect();
        Self { history: Some(history), days, ..self.next_version() }
    }

    /// Returns a copy that is marked as completely loaded.
    #[must_use]
    pub fn loaded(&self) -> Self {
        Self { is_loaded: true, ..self.next_version() }
    }

    /// Returns a copy with the coverage of a day, as of this replacement; `None` if the day has another replacement. `journaled` returns the
    /// days with blocks in the journal: flushes and queries need all of them at once, so they are never dropped.
    #[must_use]
    pub fn with_day(
        &self,
        day: DayStart,
        replacement: u64,
        coverage: Arc<DayCoverage>,
        journaled: impl FnOnce() -> BTreeSet<DayStart>,
    ) -> Option<Self> {
        if self.replacement(day)?.number != replacement {
            return None;
        }
        let mut days = self.days.clone();
        days.insert(day, LoadedDay { replacement, coverage, loaded_at: self.version });
        if days.len() > MAX_SPARE_DAYS {
            let journaled = journaled();
            let spare = days.iter().filter(|(day, _)| !journaled.contains(day));
            let mut spare: Vec<(u64, DayStart)> =
                spare.map(|(&day, loaded)| (loaded.loaded_at, day)).collect();
            spare.sort_unstable();
            for (_, day) in spare.into_iter().rev().skip(MAX_SPARE_DAYS) {
                days.remove(&day);
            }
        }
        Some(Self { days, ..self.next_version() })
    }

    /// Returns a copy with the coverage of these days only; `None` if it has no others. The coverage can be loaded again.
    #[must_use]
    pub fn with_only_days(&self, kept: &BTreeSet<DayStart>) -> Option<Self> {
        let mut days = self.days.clone();
        days.retain(|day, _| kept.contains(day));
        (days.len() < self.days.len()).then(|| Self { days, ..self.next_version() })
    }

    fn replacement(&self, day: DayStart) -> Option<&Arc<DayReplacement>> {
        self.history.as_ref()?.day(day)?.replacement()
    }

    /// Returns the number of the day's replacement if its coverage must be loaded.
    pub(crate) fn unloaded_replacement(&self, day: DayStart) -> Option<u64> {
        self.history.as_ref()?.coverage_segment(day)?;
        let replacement = self.replacement(day)?;
        (!self.days.contains_key(&day)).then_some(replacement.number)
    }

    /// Returns the coverage of a shard's bucket.
    ///
    /// # Errors
    /// The day, if its coverage must be loaded first.
    pub fn coverage(&self, bucket: BucketStart, shard: ShardId) -> Result<Coverage, UnloadedDay> {
        let Some(history) = &self.history else { return Ok(Coverage::default()) };
        let mut covered = history.coverage_of(bucket, shard);
        if let Some(replaced) = self.replaced(history, bucket)? {
            covered.merge(&replaced.of(bucket, shard));
        }
        Ok(covered)
    }

    /// Returns the coverage of a day's replaced commits, if this bucket has any.
    fn replaced(&self, history: &History, bucket: BucketStart) -> Result<Option<&DayCoverage>, UnloadedDay> {
        let day = DayStart::of(bucket);
        if history.bucket(bucket).through == 0 || history.coverage_segment(day).is_none() {
            return Ok(None);
        }
        Ok(Some(&self.days.get(&day).ok_or(UnloadedDay(day))?.coverage))
    }

    /// Returns true if commits cover a block in this bucket.
    ///
    /// # Errors
    /// The day, if its coverage must be loaded first.
    pub fn covers(&self, bucket: BucketStart, id: BlockId) -> Result<bool, UnloadedDay> {
        let Some(history) = &self.history else { return Ok(false) };
        let was_covered = self.replaced(history, bucket)?.is_some_and(|replaced| replaced.covers(bucket, id));
        Ok(was_covered || history.bucket(bucket).commits.iter().any(|commit| commit.covers(id)))
    }

    /// Returns true if it is known that no commit covers a block in any of these buckets.
    pub(crate) fn covers_in_none(&self, buckets: &[BucketStart], id: BlockId) -> bool {
        buckets.iter().all(|&bucket| self.covers(bucket, id) == Ok(false))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_history::catalog::replacement::ReplacementRecord;
    use tidemark_history::store::paths::ObjectPath;
    use tidemark_model::data::blocks::block::ProducerId;
    use tidemark_model::data::blocks::sharding::ShardCount;
    use tidemark_model::data::time::EventTime;
    use tidemark_proto::v1;

    const SHARDS: u32 = 4;

    fn producer(day: DayStart) -> ProducerId {
        ProducerId::from_u128(day.as_unix_seconds().into())
    }

    /// Adds a compacted day with one block, from a producer of its own.
    fn with_compacted(
        committed: &CommitSnapshot,
        number: u64,
        day: DayStart,
        journaled: &[DayStart],
    ) -> CommitSnapshot {
        let mut block = Coverage::default();
        block.insert(producer(day), 1);
        let shards = vec![v1::ShardCoverage { shard: 0, coverage: Some(block.to_wire()) }];
        let bucket_start_s = day.as_unix_seconds();
        let message = v1::DayCoverage { buckets: vec![v1::BucketCoverage { bucket_start_s, shards }] };
        let (bytes, segment) = DayCoverage::encode(&ObjectPath::Coverage { day, attempt: number }, &message);
        let replaced = v1::ReplacedDay {
            day_start_s: day.as_unix_seconds(),
            buckets: vec![v1::ReplacedBucket {
                bucket_start_s,
                through: 1,
                raw: Vec::new(),
                committed_at_ms: 0,
            }],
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
        assert_eq!(committed.unloaded_replacement(day), Some(number));
        let coverage = Arc::new(DayCoverage::decode(SHARDS, &segment, &bytes).unwrap());
        committed.with_day(day, number, coverage, || journaled.iter().copied().collect()).unwrap()
    }

    /// Returns days from the newest to the oldest.
    fn days(count: usize) -> Vec<DayStart> {
        let newest = DayStart::containing(EventTime::from_unix_ms(1_773_144_000_000));
        std::iter::successors(Some(newest), |day| day.previous()).take(count).collect()
    }

    fn loaded(days: &[DayStart], journaled: &[DayStart]) -> CommitSnapshot {
        let mut committed = CommitSnapshot::default();
        for (number, &day) in (1..).zip(days) {
            committed = with_compacted(&committed, number, day, journaled);
        }
        committed
    }

    fn covers_own_block(committed: &CommitSnapshot, day: DayStart) -> Result<bool, UnloadedDay> {
        let shard = ShardCount::new(SHARDS).unwrap().shard(0).unwrap();
        committed
            .covers(BucketStart::containing(day.time()), BlockId { producer: producer(day), shard, seq: 1 })
    }

    #[test]
    fn one_day_past_the_limit_drops_the_day_that_was_loaded_first() {
        let days = days(MAX_SPARE_DAYS + 1);
        let committed = loaded(&days, &[]);
        assert_eq!(covers_own_block(&committed, days[0]), Err(UnloadedDay(days[0])));
        assert!(days[1..].iter().all(|&day| covers_own_block(&committed, day) == Ok(true)));
    }

    #[test]
    fn days_with_blocks_in_the_journal_stay_loaded_beyond_the_limit() {
        let days = days(2 * MAX_SPARE_DAYS + 1);
        let committed = loaded(&days, &days);
        assert!(days.iter().all(|&day| covers_own_block(&committed, day) == Ok(true)));
        assert!(committed.with_only_days(&days.iter().copied().collect()).is_none());

        let less = committed.with_only_days(&[days[0]].into()).unwrap();
        assert!(less.version() > committed.version());
        assert_eq!(covers_own_block(&less, days[0]), Ok(true));
        assert_eq!(covers_own_block(&less, days[1]), Err(UnloadedDay(days[1])));
    }
}
