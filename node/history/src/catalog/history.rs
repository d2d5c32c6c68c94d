//! Snapshot of all that is committed.
//!
//! Invariants:
//! * For each day the replacement with the highest number is in effect, as a whole.
//! * A commit with a number up to the highest replaced one of its bucket does not count.
//! * The state is a function of the set of records, in any order.

use super::DayForm;
use super::damage::{Damage, DamageScope, HistoryFault};
use super::day::{BucketHistory, DayHistory, DayReplacement};
use crate::catalog::commit::CommitRecord;
use crate::catalog::known_records::KnownRecords;
use crate::catalog::replacement::ReplacementRecord;
use crate::day::DayStart;
use crate::store::paths::ObjectPath;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;

/// Immutable snapshot of all that is committed. Cheap to clone. The `with_…` methods return a new snapshot, which shares
/// all unchanged days.
///
/// # Memory
/// A commit that is not replaced takes about 1 kB, 30 bytes per shard and producer that it covers, and the names of its
/// sites. A replaced commit takes nothing. A day's replacement takes about 150 bytes per segment that it names, that is 150
/// bytes per bucket and node as long as raw events are kept, and 50 bytes per bucket.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    days: Arc<BTreeMap<DayStart, Arc<DayHistory>>>,
    replacements: Arc<Replacements>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Replacements {
    /// By number: the time and the days of the replacements that were read, in effect or not.
    known: BTreeMap<u64, (EventTime, Arc<[DayStart]>)>,
    faults: BTreeMap<u64, HistoryFault>,
}

/// A replacement in the form in which snapshots share it.
#[derive(Debug)]
pub(super) struct ReplacedDays {
    number: u64,
    committed_at: EventTime,
    days: BTreeMap<DayStart, Arc<DayReplacement>>,
}

impl ReplacedDays {
    pub(super) fn new(record: &ReplacementRecord) -> Self {
        Self {
            number: record.number(),
            committed_at: EventTime::from_unix_ms(record.message().committed_at_ms),
            days: DayReplacement::all_of(record).map(|(day, part)| (day, Arc::new(part))).collect(),
        }
    }
}

/// Sites that have rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownSites {
    /// Names that commits and replacements give.
    pub named: BTreeSet<String>,
    /// True if `named` contains all sites. Some records name none, such as those of more than a thousand sites. The indexes of their segments
    /// have the names.
    pub complete: bool,
}

impl History {
    /// Returns this history with one more commit.
    #[must_use]
    pub fn with_commit(mut self, record: Arc<CommitRecord>) -> Self {
        let day = DayStart::of(record.bucket());
        self.change(day, |day| day.add_commit(record));
        self
    }

    /// Returns this history with one more replacement.
    #[must_use]
    pub fn with_replacement(self, record: &ReplacementRecord) -> Self {
        self.with_replaced_days(&ReplacedDays::new(record))
    }

    #[must_use]
    pub(super) fn with_replaced_days(
        mut self,
        ReplacedDays { number, committed_at, days }: &ReplacedDays,
    ) -> Self {
        for (&day, part) in days {
            self.change(day, |day| day.add_replacement(Arc::clone(part)));
        }
        let replacements = Arc::make_mut(&mut self.replacements);
        replacements.known.insert(*number, (*committed_at, days.keys().copied().collect()));
        replacements.faults.remove(number);
        self
    }

    /// Returns this history with a damaged commit.
    #[must_use]
    pub fn with_faulty_commit(mut self, bucket: BucketStart, number: u64, fault: HistoryFault) -> Self {
        self.change(DayStart::of(bucket), |day| day.add_fault(bucket, number, fault));
        self
    }

    /// Returns this history with a damaged replacement.
    #[must_use]
    pub fn with_faulty_replacement(mut self, number: u64, fault: HistoryFault) -> Self {
        Arc::make_mut(&mut self.replacements).faults.insert(number, fault);
        self
    }

    /// Returns this history after a listing of replacements: the store has lost those in `lost`, and has those in `there`.
    #[must_use]
    pub(super) fn with_list(mut self, lost: &BTreeSet<u64>, there: &BTreeSet<u64>) -> Self {
        let change = |day: &DayHistory| {
            let number = day.replacement()?.number;
            match day.missing_replacement() {
                None if lost.contains(&number) => Some(Some(number)),
                Some(missing) if missing == number && there.contains(&number) => Some(None),
                _ => None,
            }
        };
        let days = self.days.iter().filter_map(|(&start, day)| Some((start, change(day)?)));
        for (start, missing) in days.collect::<Vec<_>>() {
            tracing::error!(day = %start, ?missing, "a replacement vanished from the store or returned");
            self.change(start, |day| day.set_missing_replacement(missing));
        }
        if self
            .replacements
            .known
            .keys()
            .chain(self.replacements.faults.keys())
            .any(|number| lost.contains(number))
        {
            let held: BTreeSet<u64> =
                self.days.values().filter_map(|day| Some(day.replacement()?.number)).collect();
            let replacements = Arc::make_mut(&mut self.replacements);
            replacements.known.retain(|number, _| !lost.contains(number) || held.contains(number));
            replacements.faults.retain(|number, _| !lost.contains(number));
        }
        self
    }

    /// Returns this history with damage for each known record that it lacks. The records are those of an earlier history of the
    /// same store.
    #[must_use]
    pub fn with_known(mut self, records: &KnownRecords) -> Self {
        for (&bucket, &number) in &records.commits {
            if number >= self.next_number(bucket) {
                self = self.with_faulty_commit(bucket, number, HistoryFault::Missing);
            }
        }
        for (&day, &number) in &records.replacements {
            let newest = self.day(day).and_then(|day| day.newest_replacement());
            let is_unreadable = self.replacements.faults.contains_key(&number);
            if newest < Some(number) && !is_unreadable {
                self.change(day, |day| day.set_missing_replacement(Some(number)));
            }
        }
        self
    }

    fn change(&mut self, start: DayStart, change: impl FnOnce(&mut DayHistory)) {
        let days = Arc::make_mut(&mut self.days);
        let day = days.entry(start).or_insert_with(|| Arc::new(DayHistory::new(start)));
        let changed = Arc::make_mut(day);
        change(changed);
        changed.update_damage();
        if day.is_empty() {
            days.remove(&start);
        }
    }

    /// Returns the committed state of a day; `None` if nothing is committed.
    pub fn day(&self, day: DayStart) -> Option<&Arc<DayHistory>> {
        self.days.get(&day)
    }

    /// Returns all days with records.
    pub fn all_days(&self) -> impl DoubleEndedIterator<Item = &Arc<DayHistory>> {
        self.days.values()
    }

    /// Returns the committed state of a bucket.
    pub fn bucket(&self, bucket: BucketStart) -> BucketHistory<'_> {
        match self.days.get(&DayStart::of(bucket)) {
            Some(day) => day.bucket(bucket),
            None => BucketHistory { commits: &[], through: 0, replaced_by: None },
        }
    }

    /// Returns the number for the next commit of the bucket: the one after the highest that exists or is replaced.
    pub fn next_number(&self, bucket: BucketStart) -> u64 {
        self.days.get(&DayStart::of(bucket)).map_or(1, |day| day.next_number(bucket))
    }

    /// Returns the number for the next replacement.
    pub fn next_replacement(&self) -> u64 {
        let replacements = &self.replacements;
        let faulty = replacements.faults.last_key_value().map(|(&number, _)| number);
        let missing = self.days.values().filter_map(|day| day.missing_replacement()).max();
        let highest = replacements.known.keys().next_back().copied().max(faulty).max(missing);
        highest.map_or(1, |highest| highest.saturating_add(1))
    }

    /// Returns the blocks of a shard that the bucket's unreplaced commits cover. The day's
    /// [`coverage_segment`](Self::coverage_segment) has the coverage of replaced commits.
    pub fn coverage_of(&self, bucket: BucketStart, shard: ShardId) -> Coverage {
        let mut coverage = Coverage::default();
        for commit in self.bucket(bucket).commits {
            coverage.merge(&commit.coverage(shard));
        }
        coverage
    }

    /// Returns the object with the coverage of a day's replaced commits.
    pub fn coverage_segment(&self, day: DayStart) -> Option<&v1::Segment> {
        self.day(day)?.record()?.coverage()
    }

    /// Returns the path of every object that history needs: records, and all objects that they name. Any other object may
    /// be deleted once it is older than the longest flush or compaction. Damaged days are an exception: the objects that an
    /// unreadable record names are not known here.
    pub fn referenced_paths(&self) -> BTreeSet<String> {
        let mut paths = BTreeSet::from([ObjectPath::Cluster.to_string()]);
        for day in self.days.values() {
            paths.extend(day.replacement().map(|replacement| replacement.path().to_string()));
            paths.extend(day.commits().map(|commit| commit.path().to_string()));
            paths.extend(day.faulty_paths());
            paths.extend(day.segments().map(|segment| segment.path.clone()));
        }
        // The highest replacement determines the number of the next one.
        let numbers = self.replacements.faults.keys().chain(self.replacements.known.keys().next_back());
        paths.extend(numbers.map(|&number| ObjectPath::Replacement { number }.to_string()));
        paths
    }

    /// Returns the replacements whose days all had later ones by this time.
    pub(crate) fn superseded_by(&self, time: EventTime) -> BTreeSet<u64> {
        let mut replaced_days = BTreeSet::new();
        let mut superseded = BTreeSet::new();
        for (&number, (committed_at, days)) in self.replacements.known.iter().rev() {
            if days.iter().all(|day| replaced_days.contains(day)) {
                superseded.insert(number);
            }
            if *committed_at <= time {
                replaced_days.extend(days.iter().copied());
            }
        }
        superseded
    }

    /// Returns the highest number of a replacement that concerns these ranges, or 0.
    pub fn newest_replacement(&self, ranges: &[(EventTime, EventTime)]) -> u64 {
        let is_read = |day: &DayHistory| {
            ranges.iter().any(|&(from, to)| day.start().time() < to && from < day.replaced_until())
        };
        let days = self.all_days().filter(|day| is_read(day));
        days.filter_map(|day| Some(day.replacement()?.number)).max().unwrap_or(0)
    }

    /// Returns the sites that have rows.
    pub fn sites(&self) -> KnownSites {
        let mut sites = KnownSites { named: BTreeSet::new(), complete: true };
        let mut add = |listed: &[String], has_rows: bool| {
            sites.complete &= !(listed.is_empty() && has_rows);
            for site in listed {
                if !sites.named.contains(site) {
                    sites.named.insert(site.clone());
                }
            }
        };
        for day in self.days.values() {
            if let Some(record) = day.record() {
                add(record.sites().unwrap_or_default(), record.form != DayForm::Expired);
            }
            for commit in day.commits() {
                add(&commit.message().sites, commit.rows() > 0);
            }
        }
        sites
    }

    /// Returns the damage of all days that reading the records revealed.
    pub fn damaged(&self) -> Vec<Damage> {
        let faulty = self.replacements.faults.iter().map(|(&number, fault)| Damage {
            path: ObjectPath::Replacement { number }.to_string(),
            scope: DamageScope::Everything,
            fault: fault.clone(),
        });
        let days = self.days.values().filter(|day| day.is_damaged());
        faulty.chain(days.flat_map(|day| day.damage())).collect()
    }

    /// Returns the damage that affects a day.
    pub fn damage_of(&self, day: DayStart) -> Vec<Damage> {
        let mut damage = self.damaged_replacements();
        damage.extend(self.day(day).iter().flat_map(|day| day.damage()));
        damage
    }

    fn damaged_replacements(&self) -> Vec<Damage> {
        let nothing = Self { days: Arc::default(), replacements: Arc::clone(&self.replacements) };
        nothing.damaged()
    }

    /// Returns whether both snapshots share all data, and thus are equal. Equal snapshots may share nothing.
    pub(super) fn is_shared_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.days, &other.days) && Arc::ptr_eq(&self.replacements, &other.replacements)
    }

    /// Returns whether a commit need not be read: it is known, or it is replaced.
    pub(super) fn has_commit(&self, bucket: BucketStart, number: u64) -> bool {
        self.days.get(&DayStart::of(bucket)).is_some_and(|day| {
            number <= day.through(bucket)
                || (day.has_commit(bucket, number) && !day.has_fault(bucket, number))
        })
    }

    /// Returns whether a replacement need not be read.
    pub(super) fn has_replacement(&self, number: u64) -> bool {
        self.replacements.known.contains_key(&number) && !self.replacements.faults.contains_key(&number)
    }

    /// Returns the numbers of all known replacements, including damaged ones.
    pub(super) fn replacement_numbers(&self) -> BTreeSet<u64> {
        let faulty = self.replacements.faults.keys();
        self.replacements.known.keys().chain(faulty).copied().collect()
    }
}
