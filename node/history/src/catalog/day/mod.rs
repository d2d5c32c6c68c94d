//! Committed state of one day.
//!
//! Invariants:
//! * The state is a function of the set of records, in any order.
//! * It contains no replaced commit.

mod division;
mod form;
mod record;

pub use division::{DayDivision, ZoneDivision};
pub use form::DayForm;
pub use record::DayRecord;
pub(crate) use record::{FORMAT_WITHOUT_LIMIT, LAST_UNNUMBERED_FORMAT};

use super::damage::{Damage, DamageScope, HistoryFault};
use crate::catalog::commit::CommitRecord;
use crate::catalog::part::is_part;
use crate::catalog::replacement::ReplacementRecord;
use crate::day::DayStart;
use crate::format::STORE_FORMAT;
use crate::format::table::is_table;
use crate::store::paths::ObjectPath;
use record::distinct_files;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;

/// Part of a replacement that concerns one day.
#[derive(Clone, Debug, PartialEq)]
pub struct DayReplacement {
    /// Number of the replacement.
    pub number: u64,
    /// Shard count of the cluster that wrote the replacement.
    pub shard_count: u32,
    /// Reason: "compaction", "rebuild", "retention", "conversion", "month", "forget", "region", "import" or "repair".
    pub reason: String,
    /// Member that wrote the replacement.
    pub writer: String,
    /// Time of the replacement, in milliseconds since the Unix epoch.
    pub committed_at_ms: i64,
    record: DayRecord,
}

impl DayReplacement {
    /// Splits a replacement into its days.
    pub(super) fn all_of(record: &ReplacementRecord) -> impl Iterator<Item = (DayStart, Self)> + '_ {
        let message = record.message();
        message.days.iter().cloned().filter_map(DayRecord::decode).map(|day| {
            let start = day.start();
            let part = Self {
                number: record.number(),
                shard_count: message.shard_count,
                reason: message.reason.clone(),
                writer: message.writer.clone(),
                committed_at_ms: message.committed_at_ms,
                record: day,
            };
            (start, part)
        })
    }

    /// Returns the path of the replacement.
    pub fn path(&self) -> ObjectPath {
        ObjectPath::Replacement { number: self.number }
    }

    /// Returns the highest replaced commit of the bucket; 0 if none is replaced.
    pub fn through(&self, bucket: BucketStart) -> u64 {
        self.record.through(bucket)
    }

    fn throughs(&self) -> impl Iterator<Item = (BucketStart, u64)> + '_ {
        self.record.buckets().map(|bucket| (bucket, self.through(bucket)))
    }
}

/// Commits of a bucket that are not replaced.
#[derive(Clone, Debug, Default, PartialEq)]
struct BucketCommits {
    /// By number.
    held: Vec<Arc<CommitRecord>>,
    /// Damage by commit number.
    faults: BTreeMap<u64, HistoryFault>,
    /// Pairs of commits that cover the same block, the lower number first.
    overlaps: BTreeMap<(u64, u64), ShardId>,
}

impl BucketCommits {
    fn insert(&mut self, record: Arc<CommitRecord>) {
        let number = record.number();
        match self.held.binary_search_by_key(&number, |held| held.number()) {
            Ok(at) if *self.held[at] == *record => {
                self.faults.remove(&number);
            }
            Ok(_) => {
                tracing::error!(path = %record.path(), "commit was changed in the store");
                self.faults.insert(number, HistoryFault::Changed);
            }
            Err(at) => {
                self.faults.remove(&number);
                for other in &self.held {
                    let Some(shard) = other.overlap(&record) else { continue };
                    let pair = (number.min(other.number()), number.max(other.number()));
                    tracing::error!(path = %record.path(), other = other.number(), %shard, "two commits cover the same block");
                    self.overlaps.insert(pair, shard);
                }
                self.held.insert(at, record);
            }
        }
    }

    fn forget_through(&mut self, through: u64) {
        self.held.retain(|held| held.number() > through);
        self.faults.retain(|&number, _| number > through);
        self.overlaps.retain(|&(lower, _), _| lower > through);
    }

    fn is_empty(&self) -> bool {
        self.held.is_empty() && self.faults.is_empty()
    }

    fn numbers(&self) -> BTreeSet<u64> {
        self.held.iter().map(|held| held.number()).chain(self.faults.keys().copied()).collect()
    }

    fn damage(&self, bucket: BucketStart, through: u64, out: &mut Vec<Damage>) {
        let mut push = |number, fault| {
            let path = ObjectPath::Commit { bucket, number }.to_string();
            out.push(Damage { path, scope: DamageScope::Bucket(bucket), fault });
        };
        for (&number, fault) in &self.faults {
            push(number, fault.clone());
        }
        for (&(other, number), &shard) in &self.overlaps {
            push(number, HistoryFault::Overlaps { other, shard });
        }
        // Commit numbers have no gaps: a commit takes the number after the highest. One entry stands for a whole gap.
        let mut previous = through;
        for number in self.numbers() {
            if number > previous.saturating_add(1) {
                push(previous + 1, HistoryFault::Missing);
            }
            previous = number;
        }
    }
}

/// Committed state of a bucket.
#[derive(Clone, Copy, Debug)]
pub struct BucketHistory<'a> {
    /// Commits that are not replaced, by number.
    pub commits: &'a [Arc<CommitRecord>],
    /// Highest replaced commit; 0 if none is replaced.
    pub through: u64,
    /// Replacement of the commits up to `through`.
    pub replaced_by: Option<&'a Arc<DayReplacement>>,
}

/// Committed state of a day.
#[derive(Clone, Debug, PartialEq)]
pub struct DayHistory {
    start: DayStart,
    replacement: Option<Arc<DayReplacement>>,
    buckets: BTreeMap<BucketStart, Arc<BucketCommits>>,
    /// Highest commit that was ever replaced, of buckets whose replacement in effect replaces fewer. Empty unless a writer
    /// broke the rules.
    reopened: BTreeMap<BucketStart, u64>,
    /// Newest replacement, if the store no longer has it.
    missing_replacement: Option<u64>,
    /// True if there is [damage](Self::damage). Computing it reads all buckets, and each new commit is followed by a check of all days.
    is_damaged: bool,
}

impl DayHistory {
    pub(super) fn new(start: DayStart) -> Self {
        let buckets = BTreeMap::new();
        let reopened = BTreeMap::new();
        Self { start, replacement: None, buckets, reopened, missing_replacement: None, is_damaged: false }
    }

    /// Returns the day.
    pub const fn start(&self) -> DayStart {
        self.start
    }

    /// Returns the replacement in effect: of those that name the day, the one with the highest number.
    pub const fn replacement(&self) -> Option<&Arc<DayReplacement>> {
        self.replacement.as_ref()
    }

    /// Returns the content of that replacement.
    pub fn record(&self) -> Option<&DayRecord> {
        self.replacement.as_ref().map(|replacement| &replacement.record)
    }

    /// Returns the end of the time that the replacement concerns. Only days with parts are merged hour by hour.
    pub fn replaced_until(&self) -> EventTime {
        let Some(record) = self.record() else { return self.start.time() };
        let has_parts =
            matches!(&record.form, DayForm::Compacted { cold, .. } if cold.first().is_some_and(is_part));
        record.buckets().next_back().filter(|_| has_parts).map_or(self.start.end(), BucketStart::end)
    }

    /// Returns the form of the day.
    pub fn form(&self) -> &DayForm {
        self.record().map_or(&DayForm::Commits, |record| &record.form)
    }

    /// Returns the local midnights by which the day's cold tables or day rows are divided.
    pub fn division(&self) -> DayDivision {
        self.record().map_or_else(|| DayDivision::decode(self.start, &[]), DayRecord::division)
    }

    /// Returns false if the [converter](crate::convert) has work with the day.
    pub fn is_converted(&self) -> bool {
        // Late events lose their raw form when they join a month. Only the merge decides when, and it reads the tables of any format.
        let is_in_month = matches!(self.form(), DayForm::Cold { .. });
        self.record().is_none_or(|record| record.format >= STORE_FORMAT)
            && self.commits().all(|commit| {
                commit.format() >= STORE_FORMAT || is_in_month && commit.segments().all(is_table)
            })
    }

    /// Returns true if the day has files that only the converter can change. Queries still read its sums.
    pub fn has_old_files(&self) -> bool {
        !self.is_converted()
            && (matches!(self.form(), DayForm::Rows { .. })
                || !self.next_record().raw_files().iter().all(is_table)
                || !self.commits().flat_map(|commit| commit.segments()).all(is_table))
    }

    /// Returns the buckets whose events have expired, ascending. Late events do not make such a bucket complete again.
    pub fn expired_buckets(&self) -> impl Iterator<Item = BucketStart> + '_ {
        self.record().into_iter().flat_map(DayRecord::expired_buckets).copied()
    }

    /// Returns all segments with single events, each once.
    pub(crate) fn event_files(&self) -> Vec<v1::Segment> {
        let replaced = self.next_record().event_files();
        let tables = self.commits().filter_map(|commit| commit.queried());
        distinct_files(replaced.iter().chain(tables))
    }

    /// Begins the next record of the day, which replaces all of its commits. The caller adds their events to the form, and their coverage.
    pub(crate) fn next_record(&self) -> DayRecord {
        let mut record = self.record().cloned().unwrap_or_else(|| DayRecord::new(self.start));
        record.format = self.commits().map(|commit| commit.format()).fold(record.format, u32::min);
        // A rebuild replaces lost commits, too.
        let committed = self.newest_commits().map(|(bucket, _)| bucket);
        for bucket in record.buckets().chain(committed).collect::<BTreeSet<_>>() {
            // A commit that only repeated blocks has lost both of its segments.
            let commits =
                self.bucket(bucket).commits.iter().filter(|commit| commit.segments().next().is_some());
            let later: Option<Vec<v1::Segment>> = commits.map(|commit| commit.raw().cloned()).collect();
            let raw = record.raw_events(bucket).zip(later).map(|(earlier, later)| [earlier, &later].concat());
            let newest =
                self.bucket(bucket).commits.iter().map(|commit| commit.message().committed_at_ms).max();
            record.replace_commits(bucket, self.next_number(bucket).saturating_sub(1), raw, newest);
        }
        record
    }

    /// Returns the day with only some of its commits, which must be the first ones of their buckets.
    pub(crate) fn with_commits(&self, is_kept: impl Fn(&CommitRecord) -> bool) -> Self {
        let mut day = self.clone();
        day.buckets.retain(|_, commits| {
            Arc::make_mut(commits).held.retain(|commit| is_kept(commit));
            !commits.held.is_empty()
        });
        day
    }

    /// Returns the day with other segments, as the input of its next replacement. `queried` maps the segments that queries read, and `raw`
    /// maps the raw events of a flush. `None` drops a segment.
    pub(crate) fn with_segments(
        &self,
        queried: impl Fn(&v1::Segment) -> Option<v1::Segment>,
        raw: impl Fn(&v1::Segment) -> Option<v1::Segment>,
    ) -> Self {
        let mut day = self.clone();
        if let Some(replacement) = &mut day.replacement {
            let record = &mut Arc::make_mut(replacement).record;
            record.form.map_segments(&queried);
            record.map_raw_events(&raw);
        }
        for commit in day.buckets.values_mut().flat_map(|commits| &mut Arc::make_mut(commits).held) {
            let new_queried = commit.queried().and_then(&queried);
            let new_raw = commit.raw().and_then(&raw);
            Arc::make_mut(commit).set_segments(new_queried, new_raw);
        }
        day
    }

    /// Returns the committed state of a bucket of this day.
    pub fn bucket(&self, bucket: BucketStart) -> BucketHistory<'_> {
        BucketHistory {
            commits: self.buckets.get(&bucket).map_or(&[], |commits| &commits.held),
            through: self.through(bucket),
            replaced_by: self.replacement.as_ref().filter(|replacement| replacement.through(bucket) > 0),
        }
    }

    /// Returns the buckets with commits that are not replaced, ascending.
    pub fn open_buckets(&self) -> impl Iterator<Item = BucketStart> + '_ {
        self.buckets.iter().filter(|(_, commits)| !commits.held.is_empty()).map(|(&bucket, _)| bucket)
    }

    /// Returns all commits that are not replaced, by bucket and number.
    pub fn commits(&self) -> impl Iterator<Item = &Arc<CommitRecord>> {
        self.buckets.values().flat_map(|commits| &commits.held)
    }

    /// Returns the segments that the day's records name. A segment may occur several times, and in other days.
    pub fn segments(&self) -> impl Iterator<Item = &v1::Segment> {
        let committed = self.commits().flat_map(|commit| commit.segments());
        self.record().into_iter().flat_map(DayRecord::segments).chain(committed)
    }

    /// Returns the paths of commits that are unreadable, missing or changed.
    pub(super) fn faulty_paths(&self) -> impl Iterator<Item = String> + '_ {
        self.buckets.iter().flat_map(|(&bucket, commits)| {
            commits.faults.keys().map(move |&number| ObjectPath::Commit { bucket, number }.to_string())
        })
    }

    /// Returns the newest commit of each bucket with commits that are not replaced, including lost ones.
    pub(crate) fn newest_commits(&self) -> impl Iterator<Item = (BucketStart, u64)> + '_ {
        self.buckets.iter().filter_map(|(&bucket, commits)| Some((bucket, *commits.numbers().last()?)))
    }

    /// Returns the number of the newest replacement, including a lost one.
    pub(crate) fn newest_replacement(&self) -> Option<u64> {
        self.replacement.as_ref().map(|replacement| replacement.number).max(self.missing_replacement)
    }

    /// Returns the bucket and number of all commits that are not replaced, including unreadable ones.
    pub(super) fn commit_keys(&self) -> BTreeSet<(BucketStart, u64)> {
        let keys_of = |(&bucket, commits): (&BucketStart, &Arc<BucketCommits>)| {
            commits.numbers().into_iter().map(move |number| (bucket, number)).collect::<Vec<_>>()
        };
        self.buckets.iter().flat_map(keys_of).collect()
    }

    /// Returns the damage that reading the day's records revealed.
    pub fn damage(&self) -> Vec<Damage> {
        let mut damage = Vec::new();
        for (&bucket, commits) in &self.buckets {
            commits.damage(bucket, self.through(bucket), &mut damage);
        }
        if let Some(number) = self.missing_replacement {
            let path = ObjectPath::Replacement { number }.to_string();
            let scope = DamageScope::Day(self.start);
            damage.push(Damage { path, scope, fault: HistoryFault::Missing });
        }
        let Some(replacement) = &self.replacement else { return damage };
        for (&bucket, &through) in &self.reopened {
            let fault = HistoryFault::Reopens { replaces: replacement.through(bucket), through };
            damage.push(Damage {
                path: replacement.path().to_string(),
                scope: DamageScope::Bucket(bucket),
                fault,
            });
        }
        damage
    }

    /// Returns whether there was damage at the last [update](Self::update_damage).
    pub(super) const fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    /// Must be called after each change.
    pub(super) fn update_damage(&mut self) {
        self.is_damaged = !self.damage().is_empty();
    }

    /// Returns the number for the next commit of the bucket.
    pub fn next_number(&self, bucket: BucketStart) -> u64 {
        let highest =
            self.buckets.get(&bucket).map_or(0, |commits| commits.numbers().last().copied().unwrap_or(0));
        highest.max(self.through(bucket)).saturating_add(1)
    }

    /// Returns the highest replaced commit of the bucket.
    pub(super) fn through(&self, bucket: BucketStart) -> u64 {
        let replacement = self.replacement.as_ref().map_or(0, |replacement| replacement.through(bucket));
        replacement.max(self.reopened.get(&bucket).copied().unwrap_or(0))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.newest_replacement().is_none() && self.buckets.is_empty()
    }

    pub(super) fn has_commit(&self, bucket: BucketStart, number: u64) -> bool {
        self.buckets
            .get(&bucket)
            .is_some_and(|commits| commits.held.binary_search_by_key(&number, |held| held.number()).is_ok())
    }

    pub(super) fn has_fault(&self, bucket: BucketStart, number: u64) -> bool {
        self.buckets.get(&bucket).is_some_and(|commits| commits.faults.contains_key(&number))
    }

    pub(super) fn add_commit(&mut self, record: Arc<CommitRecord>) {
        let bucket = record.bucket();
        if record.number() > self.through(bucket) {
            Arc::make_mut(self.buckets.entry(bucket).or_default()).insert(record);
        }
    }

    pub(super) fn add_fault(&mut self, bucket: BucketStart, number: u64, fault: HistoryFault) {
        if number > self.through(bucket) {
            Arc::make_mut(self.buckets.entry(bucket).or_default()).faults.insert(number, fault);
        }
    }

    pub(super) const fn missing_replacement(&self) -> Option<u64> {
        self.missing_replacement
    }

    pub(super) fn set_missing_replacement(&mut self, missing: Option<u64>) {
        self.missing_replacement = missing;
    }

    pub(super) fn add_replacement(&mut self, part: Arc<DayReplacement>) {
        if self.replacement.as_ref().is_some_and(|replacement| replacement.number == part.number) {
            return;
        }
        let before = self.replacement.take();
        let all = before.iter().chain([&part]).flat_map(|each| each.throughs());
        let mut replaced: BTreeMap<BucketStart, u64> = BTreeMap::new();
        for (bucket, through) in all.chain(std::mem::take(&mut self.reopened)) {
            let highest = replaced.entry(bucket).or_default();
            *highest = through.max(*highest);
        }
        let part_is_newer = before.as_ref().is_none_or(|before| before.number < part.number);
        let replacement = match before {
            Some(before) if !part_is_newer => before,
            _ => part,
        };
        if part_is_newer {
            self.missing_replacement =
                self.missing_replacement.filter(|&missing| missing > replacement.number);
        }
        for (&bucket, commits) in &mut self.buckets {
            if let Some(&through) = replaced.get(&bucket) {
                Arc::make_mut(commits).forget_through(through);
            }
        }
        self.buckets.retain(|_, commits| !commits.is_empty());
        replaced.retain(|&bucket, through| *through > replacement.through(bucket));
        if !replaced.is_empty() {
            tracing::error!(path = %replacement.path(), day = %self.start, "replacement replaces fewer commits than an earlier one");
        }
        self.reopened = replaced;
        self.replacement = Some(replacement);
        debug_assert!(
            self.commits().all(|commit| commit.number() > self.through(commit.bucket())),
            "a day contains no replaced commit"
        );
    }
}
