//! Progress of a node with the events of another region. Pure: times are arguments.
//!
//! **A shard has all events that the other region acknowledged before a moment, if its journal was listed and pulled at that moment, and no commit that was
//! listed afterwards has a block that the shard lacks.**
//!
//! An acknowledged block is in the journal of every owner until a commit covers it. A node lists its journal first and its commits second,
//! so one of both lists has the block.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tidemark_history::day::DayStart;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;
use tokio::time::Instant;

/// Shortest and longest pause between two comparisons of a bucket that differs. Only a new own commit ends the shorter one.
const MIN_RECHECK: Duration = Duration::from_secs(1);
const MAX_RECHECK: Duration = Duration::from_secs(300);
/// Pause after the other region could not deliver the blocks of a bucket.
const UNAVAILABLE_PAUSE: Duration = Duration::from_secs(60);

/// Reason for which an answer may lack events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Gap {
    /// The region's journals were not read recently.
    Unheard,
    /// Its commits have blocks that this node lacks, or were not compared yet.
    Lacking,
}

/// Result of comparing a bucket with the commits of the other region.
#[derive(Clone, Debug)]
pub(super) struct Comparison {
    /// Numbers of the newest compared commits, there and here.
    pub(super) theirs: u64,
    pub(super) ours: u64,
    /// Shards with blocks that no commit here covers. Without any, the bucket is done.
    pub(super) uncommitted: BTreeSet<ShardId>,
    /// Shards of these with blocks that the journal lacks as well.
    pub(super) wanted: BTreeSet<ShardId>,
    /// Shards of these whose answers lack events. The others only lack blocks whose events are bound to the other region.
    pub(super) lacking: BTreeSet<ShardId>,
}

/// Bucket whose commits in the other region are not known to be covered here.
#[derive(Debug)]
struct OpenBucket {
    /// Missing blocks were acknowledged after this moment. `None`: at any time.
    since: Option<Instant>,
    /// `None` until the newest listed commit was compared.
    compared: Option<(Instant, Comparison)>,
    import_after: Option<Instant>,
}

impl OpenBucket {
    fn may_lack(&self, shards: &[ShardId]) -> bool {
        self.compared
            .as_ref()
            .is_none_or(|(_, compared)| shards.iter().any(|shard| compared.lacking.contains(shard)))
    }
}

/// Day of the other region.
#[derive(Debug, Default)]
struct Day {
    /// Last listing.
    listed: v1::ListedDay,
    /// By bucket: the highest commit that any node has listed.
    newest: Vec<u64>,
    /// True if this region has any record of the day, or does not keep it.
    is_present: bool,
    open: BTreeMap<BucketStart, OpenBucket>,
}

impl Day {
    /// Returns true if the day comes as files, and not by its blocks.
    fn is_awaited(&self) -> bool {
        self.listed.is_old && !self.is_present
    }
}

/// State of a day in this region.
#[derive(Clone, Copy, Debug)]
pub(super) enum OwnDay {
    /// Nothing is committed.
    Absent,
    /// It has records. The checksum is that of the coverage of its replaced commits, or 0.
    Present { coverage_checksum: u64 },
    /// It is older than the retention.
    Expired,
}

#[derive(Debug)]
pub(super) struct Progress {
    allowed_lag: Duration,
    started: Instant,
    /// Followed shards, each with the start of the last round that left it complete.
    journals: BTreeMap<ShardId, Option<Instant>>,
    /// Start of the last such round of any shard.
    heard_at: Option<Instant>,
    timeline: String,
    days: BTreeMap<DayStart, Day>,
    is_given_up: bool,
}

impl Progress {
    pub(super) fn new(allowed_lag: Duration, now: Instant) -> Self {
        Self {
            allowed_lag,
            started: now,
            journals: BTreeMap::new(),
            heard_at: None,
            timeline: String::new(),
            days: BTreeMap::new(),
            is_given_up: false,
        }
    }

    /// Sets the shards that this node owns.
    pub(super) fn follow(&mut self, shards: &[ShardId]) {
        self.journals = shards.iter().map(|&shard| (shard, self.synced_at(shard))).collect();
    }

    fn synced_at(&self, shard: ShardId) -> Option<Instant> {
        self.journals.get(&shard).copied().flatten()
    }

    /// Notes that these shards have all blocks that were in the other region's journals at `began`. Its commits must have been listed since.
    pub(super) fn note_round(&mut self, shards: impl Iterator<Item = ShardId>, began: Instant) {
        self.is_given_up = false;
        for shard in shards {
            if let Some(synced_at) = self.journals.get_mut(&shard) {
                *synced_at = Some(began).max(*synced_at);
                self.heard_at = Some(began).max(self.heard_at);
            }
        }
    }

    pub(super) fn give_up(&mut self) {
        self.is_given_up = true;
    }

    pub(super) fn is_given_up(&self) -> bool {
        self.is_given_up
    }

    pub(super) fn timeline(&self) -> &str {
        &self.timeline
    }

    /// Returns the tags of the listed days.
    pub(super) fn tags(&self) -> Vec<u64> {
        self.days.values().map(|day| day.listed.tag).collect()
    }

    /// Adds the days that have changed. Nodes learn of commits at different times, so a listing may be older than the one before.
    pub(super) fn note_listing(&mut self, listing: v1::ListCommitsReply) {
        if self.timeline != listing.timeline {
            self.timeline = listing.timeline;
            self.days.clear();
        }
        let since = self.journals.values().copied().min().flatten();
        for listed in listing.days {
            let Some(start) = DayStart::from_unix_seconds(listed.day_start_s) else { continue };
            let day = self.days.entry(start).or_default();
            day.newest.resize(day.newest.len().max(listed.newest.len()), 0);
            for ((bucket, &number), newest) in start.buckets().zip(&listed.newest).zip(&mut day.newest) {
                if number > *newest {
                    *newest = number;
                    day.open
                        .entry(bucket)
                        .or_insert(OpenBucket { since, compared: None, import_after: None })
                        .compared = None;
                }
            }
            day.listed = listed;
        }
    }

    /// Closes the buckets that need no comparison, because both regions have replaced commits with the same coverage.
    pub(super) fn note_own_days(&mut self, own_day: impl Fn(DayStart) -> OwnDay) {
        for (&start, day) in self.days.iter_mut().filter(|(_, day)| !day.is_present || !day.open.is_empty()) {
            let own = own_day(start);
            day.is_present = !matches!(own, OwnDay::Absent);
            match own {
                OwnDay::Expired => day.open.clear(),
                OwnDay::Present { coverage_checksum }
                    if coverage_checksum != 0 && coverage_checksum == day.listed.coverage_checksum =>
                {
                    for ((bucket, replaced), newest) in
                        start.buckets().zip(&day.listed.replaced).zip(&day.newest)
                    {
                        if replaced == newest {
                            day.open.remove(&bucket);
                        }
                    }
                }
                OwnDay::Present { .. } | OwnDay::Absent => {}
            }
        }
    }

    /// Returns true if the other region has old days of which this one has nothing.
    pub(super) fn awaits_old_days(&self) -> bool {
        self.days.values().any(Day::is_awaited)
    }

    /// Returns the open buckets that `is_due` selects, by day and with the numbers of their newest commits. The newest day comes first.
    fn select(&self, is_due: impl Fn(BucketStart, &OpenBucket) -> bool) -> Vec<Vec<(BucketStart, u64)>> {
        let days = self.days.iter().rev().filter(|(_, day)| !day.open.is_empty() && !day.is_awaited());
        let of_days = days.map(|(start, day)| {
            let numbered = start.buckets().zip(day.newest.iter().copied());
            numbered
                .filter(|(bucket, _)| day.open.get(bucket).is_some_and(|open| is_due(*bucket, open)))
                .collect::<Vec<_>>()
        });
        of_days.filter(|buckets| !buckets.is_empty()).collect()
    }

    /// Returns the buckets of one day that have to be compared. `ours` returns the number of a bucket's newest commit here.
    pub(super) fn to_compare(
        &self,
        ours: impl Fn(BucketStart) -> u64,
        now: Instant,
    ) -> Vec<(BucketStart, u64)> {
        let is_outdated = |bucket, open: &OpenBucket| {
            open.compared.as_ref().is_some_and(|(at, compared)| {
                now >= *at + if compared.ours == ours(bucket) { MAX_RECHECK } else { MIN_RECHECK }
            })
        };
        let new = self.select(|_, open| open.compared.is_none()).into_iter().next();
        new.or_else(|| self.select(is_outdated).into_iter().next()).unwrap_or_default()
    }

    /// Returns the buckets with wanted blocks of these shards, by day. The two newest days come first, because most queries read them. The
    /// oldest ones follow, because they expire first.
    pub(super) fn to_import(&self, shards: &[ShardId], now: Instant) -> Vec<Vec<(BucketStart, u64)>> {
        let mut days = self.select(|_, open| {
            let wants =
                |(_, compared): &(_, Comparison)| shards.iter().any(|shard| compared.wanted.contains(shard));
            open.compared.as_ref().is_some_and(wants) && open.import_after.is_none_or(|after| now >= after)
        });
        if let Some(older) = days.get_mut(2..) {
            older.reverse();
        }
        days
    }

    pub(super) fn note_comparison(&mut self, bucket: BucketStart, compared: Comparison, now: Instant) {
        let start = DayStart::of(bucket);
        let Some(day) = self.days.get_mut(&start) else { return };
        let newest = start.buckets().zip(&day.newest).find(|(other, _)| *other == bucket);
        if newest.is_none_or(|(_, &newest)| compared.theirs < newest) {
            return;
        }
        if compared.uncommitted.is_empty() {
            day.open.remove(&bucket);
        } else if let Some(open) = day.open.get_mut(&bucket) {
            open.compared = Some((now, compared));
        }
    }

    /// Postpones the import of a bucket whose blocks the other region does not deliver.
    pub(super) fn note_unavailable(&mut self, bucket: BucketStart, now: Instant) {
        if let Some(open) = self.days.get_mut(&DayStart::of(bucket)).and_then(|day| day.open.get_mut(&bucket))
        {
            open.import_after = Some(now + UNAVAILABLE_PAUSE);
        }
    }

    /// Returns the reason for which an answer of these shards and times may lack events that were acknowledged longer ago than the allowed
    /// lag. `oldest_accepted` is the oldest time of an event that a node accepts now.
    pub(super) fn gap(
        &self,
        shards: &[ShardId],
        ranges: &[(EventTime, EventTime)],
        oldest_accepted: EventTime,
        now: Instant,
    ) -> Option<Gap> {
        if self.is_given_up || shards.is_empty() {
            return None;
        }
        let is_overdue = |since: Option<Instant>| since.is_none_or(|since| now > since + self.allowed_lag);
        let is_asked =
            |from: EventTime, to: EventTime| ranges.iter().any(|range| range.0 < to && from < range.1);
        let synced_at = shards.iter().map(|&shard| self.synced_at(shard)).min().flatten();
        let unheard_from =
            synced_at.or(self.heard_at).map_or(EventTime::EPOCH, |at| oldest_accepted.minus(now - at));
        if is_overdue(synced_at) && is_asked(unheard_from, EventTime::MAX) {
            return Some(Gap::Unheard);
        }
        let lacks = |(start, day): (&DayStart, &Day)| {
            day.is_awaited() && is_asked(start.time(), start.end())
                || day.open.iter().any(|(bucket, open)| {
                    is_asked(bucket.time(), bucket.end()) && is_overdue(open.since) && open.may_lack(shards)
                })
        };
        self.days.iter().any(lacks).then_some(Gap::Lacking)
    }

    fn lacking<'a>(&'a self, shards: &'a [ShardId]) -> impl Iterator<Item = &'a OpenBucket> {
        self.days.values().flat_map(|day| day.open.values()).filter(|open| open.may_lack(shards))
    }

    pub(super) fn lacking_buckets(&self, shards: &[ShardId]) -> u64 {
        self.lacking(shards).count() as u64
    }

    /// Returns the age of the oldest acknowledgement whose block these shards may lack, but at most the time since the start.
    pub(super) fn lag(&self, shards: &[ShardId], now: Instant) -> Duration {
        let journals = shards.iter().map(|&shard| self.synced_at(shard).or(self.heard_at));
        let old_days = self.awaits_old_days().then_some(None);
        let oldest = journals.chain(self.lacking(shards).map(|open| open.since)).chain(old_days).min();
        oldest.map_or(Duration::ZERO, |since| now - since.unwrap_or(self.started))
    }
}
