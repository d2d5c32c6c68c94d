//! Chooses the parts that become a month. Pure.
//!
//! A visitor of a month is a number within a local day, so all slices of a site and local day must meet in one merge. A local day can lie in two
//! UTC days. Its first half then waits in a part of its own, until the second one is due.

use super::parts::{MonthMove, PartMerge};
use super::schedule::{Schedule, Step, count_events, replaced_at};
use crate::catalog::part::Lanes;
use crate::catalog::{DayForm, History};
use crate::day::DayStart;
use crate::jobs::files::cold_files::ColdKind;
use crate::jobs::files::cold_output::{Division, PartLimit};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;

/// Merges after which the small parts of a month are joined, although the month is not over. More would rewrite each event less often, and
/// give a query more parts to read.
const MAX_MERGES: usize = 6;
/// Distance of the later days in which returning visitors are looked for.
const LOOK_AHEAD: Duration = Duration::from_secs(7 * 86_400);
/// Distance of the months whose choice to keep hashes is followed.
const LOOK_AROUND: Duration = Duration::from_secs(31 * 86_400);

/// Cold table with the days that name it.
struct NamedCold<'a> {
    segment: &'a v1::Segment,
    kind: ColdKind,
    days: Vec<DayStart>,
    /// None of these days is damaged, awaits its conversion, or has its raw events.
    can_merge: bool,
}

/// Returns this node's step for the first month that has due days. The next month waits, because a local day may reach into it.
pub(super) fn month_step(history: &History, schedule: &Schedule) -> Option<Step> {
    let (first, through) = due_days(history, schedule)?;
    let schedule = &schedule.for_expired(waits_since(history, schedule, first));
    let tables = named_cold_tables(history, first, through);
    let is_due = |table: &&NamedCold<'_>| {
        table.can_merge
            && matches!(table.kind, ColdKind::Day { expires_with, .. } if (first..=through).contains(&expires_with))
    };
    let due: Vec<&NamedCold<'_>> = tables.iter().filter(is_due).collect();
    let events = count_events(due.iter().map(|table| table.segment));
    let mut by_lane: BTreeMap<Option<u32>, Vec<&NamedCold<'_>>> = BTreeMap::new();
    for &table in &due {
        by_lane.entry(Lanes::used_by([table.segment]).only()).or_default().push(table);
    }
    let merge = |days: &[&NamedCold<'_>]| month_merge(days, &tables, through, schedule);
    let merges: Vec<PartMerge> = match by_lane.get(&None) {
        None => by_lane
            .iter()
            .filter(|(lane, _)| schedule.owns(through, **lane, events))
            .map(|(_, days)| merge(days))
            .collect(),
        Some(_) if !schedule.owns(through, None, events) => Vec::new(),
        Some(_) if events <= schedule.step_events() => vec![merge(&due)],
        Some(mixed) => mixed
            .iter()
            .map(|table| PartMerge::new(vec![table.segment.clone()], table.kind, Division::ByLane))
            .collect(),
    };
    schedule.step(through, merges)
}

/// Returns the time since which the next move waits without progress.
pub(super) fn month_due_since(history: &History, schedule: &Schedule) -> Option<EventTime> {
    due_days(history, schedule).map(|(first, _)| waits_since(history, schedule, first))
}

fn waits_since(history: &History, schedule: &Schedule, first: DayStart) -> EventTime {
    // The day before names the first half of a local day.
    let days = [first.previous(), Some(first)].into_iter().filter_map(|day| history.day(day?));
    days.map(|day| replaced_at(day)).fold(schedule.expiry(first), EventTime::max)
}

/// Returns the first and the last day of the next move.
fn due_days(history: &History, schedule: &Schedule) -> Option<(DayStart, DayStart)> {
    let expired = DayStart::containing(schedule.now.minus(schedule.keep_raw)).previous()?;
    let is_converted = |day: DayStart| history.day(day).is_none_or(|day| day.is_converted());
    let is_sound = |day: DayStart| history.damage_of(day).is_empty();
    let is_ready = |&day: &DayStart| {
        // The converter begins with the newest day, and the second half of a local day must not move before the first.
        let waits = day.previous().is_some_and(|before| !is_converted(before) && is_sound(before));
        day <= expired && !will_become_cold(history, day) && is_converted(day) && is_sound(day) && !waits
    };
    let mut firsts = BTreeSet::new();
    for day in history.all_days() {
        let DayForm::Cold { cold } = day.form() else { continue };
        let waiting: BTreeSet<u32> =
            cold.iter().map(|part| part.expires_with_day_s).filter(|&start| start != 0).collect();
        if !waiting.is_empty() && is_sound(day.start()) {
            firsts.extend(waiting.into_iter().filter_map(DayStart::from_unix_seconds));
        }
    }
    firsts.into_iter().find_map(|first| {
        let days = std::iter::successors(Some(first), |day| day.next());
        let through = days.take_while(|day| is_ready(day) && *day <= first.last_of_month()).last()?;
        (!schedule.skipped.contains(&through)).then_some((first, through))
    })
}

fn will_become_cold(history: &History, day: DayStart) -> bool {
    history.day(day).is_some_and(|day| matches!(day.form(), DayForm::Commits | DayForm::Compacted { .. }))
}

/// Returns the merge of these parts of days, and perhaps of the small parts that their month has already.
fn month_merge(
    days: &[&NamedCold<'_>],
    tables: &[NamedCold<'_>],
    through: DayStart,
    schedule: &Schedule,
) -> PartMerge {
    let lanes = Lanes::used_by(days.iter().map(|table| table.segment));
    let mut month = Vec::new();
    let mut nearby = Vec::new();
    for table in tables.iter().filter(|table| lanes.meet(table.segment)) {
        match table.kind {
            ColdKind::Day { day, .. } if day <= through || through.time().plus(LOOK_AHEAD) < day.time() => {
                continue;
            }
            ColdKind::Month { last_day }
                if table.can_merge && last_day.last_of_month() == through.last_of_month() =>
            {
                month.push(table)
            }
            _ => {}
        }
        nearby.push(table.segment.clone());
    }
    month.retain(|table| !PartLimit::new(table.kind, schedule.merged_events).is_half_reached(table.segment));
    let merges: BTreeSet<DayStart> = month.iter().map(|table| table.kind.day()).collect();
    if merges.len() < MAX_MERGES && through != through.last_of_month() {
        month.clear();
    }
    let inputs = || month.iter().chain(days);
    let live: BTreeSet<DayStart> = inputs().flat_map(|table| table.days.iter().copied()).collect();
    let kind = ColdKind::Month { last_day: live.last().copied().unwrap_or(through) };
    let merge =
        PartMerge::new(inputs().map(|table| table.segment.clone()).collect(), kind, Division::ForQueries);
    PartMerge { month: Some(MonthMove { through, live, nearby }), ..merge }
}

/// Returns the cold tables around these days, by path. So those of one kind ascend by day.
fn named_cold_tables(history: &History, first: DayStart, through: DayStart) -> Vec<NamedCold<'_>> {
    let around = first.time().minus(LOOK_AROUND)..=through.time().plus(LOOK_AROUND);
    // A table is named by days of up to a month before its own.
    let naming = around.start().minus(LOOK_AROUND)..=around.end().plus(LOOK_AHEAD);
    let mut tables: BTreeMap<&str, NamedCold<'_>> = BTreeMap::new();
    for day in history.all_days().filter(|day| naming.contains(&day.start().time())) {
        let can_merge = matches!(day.form(), DayForm::Cold { .. })
            && day.is_converted()
            && history.damage_of(day.start()).is_empty();
        for segment in day.form().cold_tables() {
            let Some(kind) = ColdKind::of(segment).filter(|kind| around.contains(&kind.day().time())) else {
                continue;
            };
            let table = tables.entry(&segment.path).or_insert(NamedCold {
                segment,
                kind,
                days: Vec::new(),
                can_merge,
            });
            table.days.push(day.start());
            table.can_merge &= can_merge;
        }
    }
    tables.into_values().collect()
}
