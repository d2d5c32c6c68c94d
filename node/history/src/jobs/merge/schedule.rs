//! The inputs and the steps of a plan, and the node that takes each step. Pure.
//!
//! Large pieces of work get a shard, and the first owner of that shard does them. The shard follows from the catalog alone, so nodes need not
//! talk. If two nodes take the same step while owners change, the work of one is wasted, without further harm.

use super::parts::PartMerge;
use crate::catalog::DayHistory;
use crate::day::DayStart;
use crate::jobs::JobContext;
use crate::reader::ShardSet;
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Runs after which a step is committed. Each replacement repeats the record of its day, and makes live queries read that day again.
const RUNS_PER_STEP: u64 = 32;
/// Events from which work is worth a step before the end of its day, and a node of its own.
pub(super) const MANY_EVENTS: u64 = 1 << 16;
/// Time without progress, beyond the usual wait, after which all nodes try the work on expired days.
const STALLED_AFTER: Duration = Duration::from_hours(6);

/// Inputs of a plan, beside the catalog.
#[derive(Clone, Debug)]
pub struct Schedule {
    /// Current time.
    pub now: EventTime,
    /// Wait after the end of an hour or a day, and after a late commit. If it is not set, all commits are due.
    pub compact_after: Option<Duration>,
    /// Age from which a day moves into its month.
    pub keep_raw: Duration,
    /// Shards whose work this node does.
    pub own: ShardSet,
    /// Days whose steps have met a damaged file.
    pub skipped: BTreeSet<DayStart>,
    /// Shard count of the cluster.
    pub shards: ShardCount,
    /// See [`JobSettings`](crate::jobs::JobSettings).
    pub merged_events: u64,
}

/// Work that ends with one replacement.
#[derive(Clone, Debug)]
pub struct Step {
    /// Its day, or the last one that moves into a month.
    pub day: DayStart,
    /// Number of events that it reads.
    pub events: u64,
    pub(super) planned_at: EventTime,
    pub(super) work: Work,
}

#[derive(Clone, Debug)]
pub(super) enum Work {
    /// The commits of these buckets become runs.
    Commits(BTreeSet<BucketStart>),
    Parts(Vec<PartMerge>),
}

impl Schedule {
    /// Returns a schedule for the work of all nodes, without a wait, and without months.
    pub fn new(context: &JobContext) -> Self {
        let settings = &context.settings;
        Self {
            now: context.clock.now(),
            compact_after: None,
            keep_raw: Duration::MAX,
            own: settings.shards.shards().collect(),
            skipped: BTreeSet::new(),
            shards: settings.shards,
            merged_events: settings.merged_events,
        }
    }

    /// Returns true if this node does a piece of a day's work. Small work stays with the first shard, so that it takes one step.
    pub(crate) fn owns(&self, day: DayStart, piece: Option<u32>, events: u64) -> bool {
        let hash = xxh3_64_with_seed(&piece.unwrap_or(u32::MAX).to_le_bytes(), day.as_unix_seconds().into());
        let is_shared = events >= self.many_events();
        self.own.contains(self.shards.shard_of(if is_shared { hash } else { 0 }))
    }

    /// Returns the schedule for work on expired days that has waited since this time. Later months wait for it on all nodes, and a node can
    /// skip a damaged day only after it has met the damage itself.
    pub(super) fn for_expired(&self, since: EventTime) -> Self {
        let is_stalled = self.has_waited(since.plus(STALLED_AFTER));
        Self {
            own: if is_stalled { self.shards.shards().collect() } else { self.own.clone() },
            ..self.clone()
        }
    }

    pub(super) const fn step_events(&self) -> u64 {
        RUNS_PER_STEP * self.merged_events
    }

    /// Returns a step with the first of these merges.
    pub(super) fn step(&self, day: DayStart, merges: impl IntoIterator<Item = PartMerge>) -> Option<Step> {
        let mut taken: Vec<PartMerge> = Vec::new();
        let mut events = 0;
        for merge in merges {
            if events < self.step_events() && !taken.iter().any(|other| other.shares_input(&merge)) {
                events += count_events(&merge.inputs);
                taken.push(merge);
            }
        }
        (!taken.is_empty()).then_some(Step { day, events, planned_at: self.now, work: Work::Parts(taken) })
    }

    pub(super) fn many_events(&self) -> u64 {
        MANY_EVENTS.min(self.merged_events)
    }

    pub(super) fn has_waited(&self, since: EventTime) -> bool {
        self.compact_after.is_none_or(|after| since.plus(after) <= self.now)
    }

    pub(super) fn expiry(&self, day: DayStart) -> EventTime {
        day.end().plus(self.keep_raw)
    }

    pub(super) fn has_expired(&self, day: DayStart) -> bool {
        self.expiry(day) <= self.now
    }
}

pub(super) fn count_events<'a>(tables: impl IntoIterator<Item = &'a v1::Segment>) -> u64 {
    tables.into_iter().map(|table| table.rows).sum()
}

pub(super) fn replaced_at(day: &DayHistory) -> EventTime {
    EventTime::from_unix_ms(day.replacement().map_or(0, |replacement| replacement.committed_at_ms))
}
