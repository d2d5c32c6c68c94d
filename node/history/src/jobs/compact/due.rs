//! Chooses the days to compact.
//!
//! Owns: the wait for further commits, and the shorter one after an import.

use crate::catalog::{DayForm, DayHistory, History};
use crate::day::DayStart;
use std::time::Duration;
use tidemark_model::data::time::EventTime;

/// Fewest commits that make an import. Queries read fewer ones fast enough.
const IMPORT_COMMITS: usize = 12;
/// Time without a commit after which the import of a day has ended.
const IMPORT_PAUSE: Duration = Duration::from_secs(10);
/// Most compacted events that are written again for each imported one. This keeps an import with many pauses linear.
const REWRITTEN_PER_IMPORTED: u64 = 4;

/// Returns finished days with unreplaced commits, oldest first. The end and the newest commit of such a day are at least
/// `compact_after` old. If `compact_after` is not set, returns all days with unreplaced commits. Leaves out damaged days.
pub fn plan(history: &History, now: EventTime, compact_after: Option<Duration>) -> Vec<DayStart> {
    select_days(history, |day, newest| {
        compact_after.is_none_or(|after| day.start().end().max(newest).plus(after) <= now)
    })
}

/// Like [`plan`], but an imported day waits only for seconds after its newest commit.
///
/// A day whose raw events expire meanwhile waits as usual: in its month, the visitors of a second import would count again.
pub fn plan_with_imports(
    history: &History,
    now: EventTime,
    compact_after: Duration,
    keep_raw: Duration,
) -> Vec<DayStart> {
    select_days(history, |day, newest| {
        let end = day.start().end();
        let is_early = is_imported(day) && newest.plus(compact_after) < end.plus(keep_raw);
        let pause = if is_early { IMPORT_PAUSE.min(compact_after) } else { compact_after };
        end.plus(compact_after).max(newest.plus(pause)) <= now
    })
}

/// Returns true if many commits have come after the end of a day, with a large part of its events.
fn is_imported(day: &DayHistory) -> bool {
    let compacted: u64 = match day.form() {
        DayForm::Commits => 0,
        DayForm::Compacted { tables, .. } => tables.iter().map(|table| table.rows).sum(),
        DayForm::Cold { .. } | DayForm::Rows { .. } | DayForm::DayRows { .. } | DayForm::Expired => {
            return false;
        }
    };
    let late =
        day.commits().filter(|commit| commit.message().committed_at_ms >= day.start().end().as_unix_ms());
    let events: Vec<u64> = late.filter_map(|commit| Some(commit.queried()?.rows)).collect();
    events.len() >= IMPORT_COMMITS && events.iter().sum::<u64>() >= compacted.div_ceil(REWRITTEN_PER_IMPORTED)
}

/// Returns the undamaged days with unreplaced commits that are due, given the time of their newest commit.
fn select_days(history: &History, is_due: impl Fn(&DayHistory, EventTime) -> bool) -> Vec<DayStart> {
    let due = history.all_days().filter(|day| {
        let newest = day.commits().map(|commit| commit.message().committed_at_ms).max();
        newest.is_some_and(|newest| is_due(day, EventTime::from_unix_ms(newest)))
    });
    let is_whole = |&day: &DayStart| {
        let damage = history.damage_of(day);
        if let Some(damage) = damage.first() {
            tracing::warn!(%day, %damage, "skipped the compaction of a damaged day");
        }
        damage.is_empty()
    };
    due.map(|day| day.start()).filter(is_whole).collect()
}
