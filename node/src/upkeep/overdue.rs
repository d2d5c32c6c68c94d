//! Tells how far the merges are behind. It asks the catalog and not the jobs, so a job that hangs or never starts shows as well.

use std::time::Duration;
use tidemark_history::catalog::History;
use tidemark_model::data::time::EventTime;

/// Returns the time at which the oldest unmerged commit became due; `None` if no commit is due.
pub(super) fn merge_due_since(
    history: &History,
    compact_after: Duration,
    now: EventTime,
) -> Option<EventTime> {
    let ready = history.all_days().filter_map(|day| {
        let oldest_ms = day.commits().map(|commit| commit.message().committed_at_ms).min()?;
        // A late event or an import has not waited since the end of its day.
        Some(day.start().end().max(EventTime::from_unix_ms(oldest_ms)))
    });
    Some(ready.min()?.plus(compact_after)).filter(|&due| due <= now)
}
