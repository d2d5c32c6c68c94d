//! Chooses this node's next steps of the merge, from the catalog and its [`Schedule`]. Pure.

use super::months::{month_due_since, month_step};
use super::parts::PartMerge;
use super::schedule::{MANY_EVENTS, Schedule, Step, Work, count_events, replaced_at};
use crate::catalog::commit::CommitRecord;
use crate::catalog::part::Lanes;
use crate::catalog::{DayForm, DayHistory, History};
use crate::day::DayStart;
use crate::jobs::files::cold_files::ColdKind;
use crate::jobs::files::cold_output::{Division, PartLimit};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;

const HOUR_SECONDS: u32 = 3_600;
/// Runs that are joined at once. Each has some bytes in memory.
const MAX_JOINED_RUNS: usize = 256;
/// Most merged events that are written again for each new one. This keeps the work for late events and for long imports linear.
const REWRITTEN_PER_NEW: u64 = 4;
/// Events from which an hour has a node of its own.
const LARGE_HOUR_EVENTS: u64 = 1 << 20;
/// Fewest commits that make an import. Queries read fewer ones fast enough.
const IMPORT_COMMITS: usize = 12;
/// Time without a commit after which the import of a day has ended.
const IMPORT_PAUSE: Duration = Duration::from_secs(10);
/// Time between the merges of two imports into a day that has not ended.
const IMPORT_REST: Duration = Duration::from_mins(10);

type Commits<'a> = Vec<&'a Arc<CommitRecord>>;

/// Returns the next step of each day, the oldest first, and then that of a month. A day waits for its conversion.
pub fn plan(history: &History, schedule: &Schedule) -> Vec<Step> {
    let days = || history.all_days().filter(|day| !schedule.skipped.contains(&day.start()));
    let is_whole = |day: DayStart| history.damage_of(day).is_empty();
    let mut steps: Vec<Step> = days()
        .filter(|day| day.is_converted())
        .filter_map(|day| day_step(day, schedule))
        .filter(|step| is_whole(step.day))
        .collect();
    // A visitor would count twice if the events of a day went into its month one after the other.
    let mut expired = days().filter(|day| day.is_converted() && schedule.has_expired(day.start()));
    if expired.all(|day| due_commits(day, schedule).is_empty() || !is_whole(day.start())) {
        steps.extend(month_step(history, schedule));
    }
    steps
}

/// Returns the time since which a step is due; `None` if none is. Runs count only on their own node, because its budget decides which are
/// joined. Parts have no time, so their wait begins with the last change of their day.
pub fn due_since(history: &History, schedule: &Schedule) -> Option<EventTime> {
    days_due_since(history, schedule).into_iter().chain(month_due_since(history, schedule)).min()
}

fn days_due_since(history: &History, schedule: &Schedule) -> Option<EventTime> {
    let is_due = |day: &DayHistory, now| {
        let schedule = Schedule { now, ..schedule.clone() };
        !due_commits(day, &schedule).is_empty()
            || replaced_at(day) <= now && runs_step(day, &schedule).is_some()
    };
    let days: Vec<_> =
        history.all_days().filter(|day| day.is_converted() && is_due(day, schedule.now)).collect();
    let mut before = days.first()?.start().time();
    let mut since = schedule.now;
    // A step stays due until it is taken, so a bisection finds the moment.
    while since.since(before) > Duration::from_millis(1) {
        let middle = before.plus(since.since(before) / 2);
        if days.iter().any(|day| is_due(day, middle)) {
            since = middle;
        } else {
            before = middle;
        }
    }
    Some(since)
}

pub(super) fn day_step(day: &DayHistory, schedule: &Schedule) -> Option<Step> {
    let due = due_commits(day, schedule);
    let Some(newest) = due.iter().map(|commit| committed_at(commit)).max() else {
        return runs_step(day, schedule);
    };
    if !schedule.has_expired(day.start()) {
        return commits_step(day.start(), &due, count_committed(&due), schedule);
    }
    let since = newest.max(replaced_at(day)).max(schedule.expiry(day.start()));
    // The node that expires days also merges the expired ones, so that the days of an import reach their month together.
    commits_step(day.start(), &due, 0, &schedule.for_expired(since))
}

/// Returns true if a day has ended, and needs no further step for what was committed before this time.
pub(super) fn is_merged(day: &DayHistory, schedule: &Schedule, before: EventTime) -> bool {
    day.start().end() <= schedule.now
        && day.commits().all(|commit| committed_at(commit) > before)
        && runs_step(day, schedule).is_none()
}

/// Returns the commits that any node should merge now, by bucket.
fn due_commits<'a>(day: &'a DayHistory, schedule: &Schedule) -> Commits<'a> {
    let mut commits: Commits<'a> = day.commits().collect();
    if commits.is_empty() || schedule.has_waited(day.start().end()) {
        return if have_settled(day, &commits, schedule) { commits } else { Vec::new() };
    }
    commits.retain(|commit| schedule.has_waited(hour_end(commit.bucket())));
    // Late events have a run of their own. Otherwise the parts of each hour would span the whole day.
    let merged: BTreeSet<EventTime> =
        day.record().into_iter().flat_map(|record| record.buckets()).map(hour_end).collect();
    let (late, fresh): (Commits<'a>, _) =
        commits.into_iter().partition(|commit| merged.contains(&hour_end(commit.bucket())));
    let fresh = Some(fresh).filter(|fresh| count_committed(fresh) >= schedule.many_events());
    fresh.into_iter().chain([late]).find(|commits| have_settled(day, commits, schedule)).unwrap_or_default()
}

/// Returns true if these commits need not wait for further ones. The oldest one decides, so that a trickle of late events delays nothing.
fn have_settled(day: &DayHistory, commits: &Commits<'_>, schedule: &Schedule) -> bool {
    let times = || commits.iter().map(|commit| committed_at(commit));
    let Some((oldest, newest)) = times().min().zip(times().max()) else { return false };
    // In a month, the visitors of a second import would count again.
    if schedule.expiry(day.start()) <= newest.plus(schedule.compact_after.unwrap_or_default()) {
        return schedule.has_waited(newest);
    }
    // A sender that lags by hours would otherwise cause a step with each batch.
    let has_rested = day.start().end() <= schedule.now
        || oldest <= replaced_at(day)
        || replaced_at(day).plus(IMPORT_REST) <= schedule.now;
    schedule.has_waited(oldest)
        || has_rested && newest.plus(IMPORT_PAUSE) <= schedule.now && is_import(day, commits)
}

/// Returns true if many commits have come after the end of their hours, with many events or a large part of all.
fn is_import(day: &DayHistory, commits: &Commits<'_>) -> bool {
    let late: Commits<'_> =
        commits.iter().copied().filter(|commit| committed_at(commit) >= hour_end(commit.bucket())).collect();
    let merged = count_events(day.form().five_minutes());
    matches!(day.form(), DayForm::Commits | DayForm::Compacted { .. })
        && late.len() >= IMPORT_COMMITS
        && count_committed(&late) >= merged.div_ceil(REWRITTEN_PER_NEW).min(MANY_EVENTS)
}

/// Returns a step for the first hours of this node, as far as they follow each other.
fn commits_step(day: DayStart, due: &Commits<'_>, shared_events: u64, schedule: &Schedule) -> Option<Step> {
    let is_own = |hour: &&[&Arc<CommitRecord>]| {
        let number = hour[0].bucket().as_unix_seconds() / HOUR_SECONDS;
        schedule.owns(day, (count_committed(hour) >= LARGE_HOUR_EVENTS).then_some(number), shared_events)
    };
    let hours = due.chunk_by(|a, b| hour_end(a.bucket()) == hour_end(b.bucket()));
    let mut buckets = BTreeSet::new();
    let mut events = 0;
    let mut left = count_committed(due);
    for commit in hours.skip_while(|hour| !is_own(hour)).take_while(is_own).flatten() {
        // A short rest would not look like an import, and wait.
        if events >= schedule.step_events()
            && left >= schedule.step_events() / 2
            && !buckets.contains(&commit.bucket())
        {
            break;
        }
        buckets.insert(commit.bucket());
        events += commit.rows();
        left -= commit.rows();
    }
    (!buckets.is_empty()).then_some(Step {
        day,
        events,
        planned_at: schedule.now,
        work: Work::Commits(buckets),
    })
}

/// Returns a step that joins the runs of each lane: those of an hour, or all once the day is over.
fn runs_step(day: &DayHistory, schedule: &Schedule) -> Option<Step> {
    let DayForm::Compacted { cold, .. } = day.form() else { return None };
    let start = day.start();
    let kind = ColdKind::Day { day: start, expires_with: start };
    let limit = PartLimit::new(kind, schedule.merged_events);
    let is_over = schedule.has_waited(start.end());
    let mut groups: BTreeMap<(Option<u32>, u32), Vec<&v1::Segment>> = BTreeMap::new();
    for part in cold {
        if part.site_hashes.len() > 1 || !limit.is_half_reached(part) {
            let hour = if is_over { 0 } else { part.last_bucket_s / HOUR_SECONDS };
            groups.entry((Lanes::used_by([part]).only(), hour)).or_default().push(part);
        }
    }
    let mut due: Vec<_> =
        groups.into_iter().filter_map(|((lane, _), parts)| Some((lane, similar_runs(parts)?))).collect();
    // Parts of several lanes come first, because their merge may divide them.
    if due.iter().any(|(lane, _)| lane.is_none()) {
        due.retain(|(lane, _)| lane.is_none());
    }
    due.retain(|&(lane, _)| schedule.owns(start, lane, count_events(cold)));
    schedule
        .step(start, due.into_iter().map(|(_, inputs)| PartMerge::new(inputs, kind, Division::ForQueries)))
}

/// Returns the parts of the runs that are worth joining: all but those that are far larger than the smaller ones together.
fn similar_runs(parts: Vec<&v1::Segment>) -> Option<Vec<v1::Segment>> {
    let mut by_name: BTreeMap<&str, Vec<&v1::Segment>> = BTreeMap::new();
    for part in parts {
        // The paths of a run differ only in their last number.
        by_name.entry(part.path.trim_end_matches(|letter| letter != '-')).or_default().push(part);
    }
    let mut runs: Vec<(u64, _)> =
        by_name.into_values().map(|run| (count_events(run.iter().copied()), run)).collect();
    runs.sort_by_key(|(events, _)| *events);
    let mut all: u64 = runs.iter().map(|(events, _)| events).sum();
    while let Some((events, _)) = runs.pop_if(|(events, _)| *events > REWRITTEN_PER_NEW * (all - *events)) {
        all -= events;
    }
    runs.truncate(MAX_JOINED_RUNS);
    (runs.len() > 1).then(|| runs.into_iter().flat_map(|(_, run)| run).cloned().collect())
}

fn count_committed(commits: &[&Arc<CommitRecord>]) -> u64 {
    commits.iter().map(|commit| commit.rows()).sum()
}

fn committed_at(commit: &CommitRecord) -> EventTime {
    EventTime::from_unix_ms(commit.message().committed_at_ms)
}

fn hour_end(bucket: BucketStart) -> EventTime {
    bucket.time().plus(Duration::from_secs((HOUR_SECONDS - bucket.as_unix_seconds() % HOUR_SECONDS).into()))
}
