//! Size of history, and its growth under a retention.
//!
//! The size leaves out tables for other engines, and replaced objects that wait for garbage collection. The functions are pure.

use super::DayForm;
use crate::catalog::{DayHistory, History};
use crate::day::{DAY_SECONDS, DayStart};
use crate::format::table::is_table;
use crate::retention::Retention;
use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;

/// Days of the average. A week has each weekday once.
const AVERAGED_DAYS: usize = 7;
/// Horizon of the forecast.
const MAX_DAYS: u64 = 36_500;

/// Events and their bytes in the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoredSize {
    /// Events in tables and cold tables.
    pub events: u64,
    /// Size of the segments that expire with raw events.
    pub raw_bytes: u64,
    /// Size of those that stay as long as their day.
    pub lasting_bytes: u64,
}

impl StoredSize {
    /// Returns the size of all segments.
    pub const fn bytes(self) -> u64 {
        self.raw_bytes.saturating_add(self.lasting_bytes)
    }

    fn sum<'a>(sizes: impl Iterator<Item = &'a Self>) -> Self {
        sizes.fold(Self::default(), |sum, size| Self {
            events: sum.events.saturating_add(size.events),
            raw_bytes: sum.raw_bytes.saturating_add(size.raw_bytes),
            lasting_bytes: sum.lasting_bytes.saturating_add(size.lasting_bytes),
        })
    }
}

/// Size of a history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreUsage {
    /// All days. The events are 0 if a day has only rows, because their events are not known.
    pub total: StoredSize,
    /// Average of the whole days of the last week; `None` if it has none with events.
    pub daily: Option<StoredSize>,
}

impl StoreUsage {
    /// Measures a history.
    pub fn of(history: &History, now: EventTime) -> Self {
        let sizes = sizes_by_day(history);
        Self { total: total(&sizes), daily: daily(history, &sizes, now) }
    }

    /// Returns the size at which as much expires as is added, if all days are like the last ones.
    pub fn final_bytes(&self, retention: &Retention) -> Option<u64> {
        Some(final_size(self.daily?, retention).bytes())
    }

    /// Returns the whole days for which `free_bytes` last. `None` if they last for good, or if there is no average.
    pub fn days_left(&self, free_bytes: u64, retention: &Retention) -> Option<u64> {
        let daily = self.daily?;
        let limit = final_size(daily, retention);
        let growth = |days: u64| {
            let raw = daily.raw_bytes.saturating_mul(days);
            let lasting = daily.lasting_bytes.saturating_mul(days);
            let raw = raw.min(limit.raw_bytes.saturating_sub(self.total.raw_bytes));
            raw.saturating_add(lasting.min(limit.lasting_bytes.saturating_sub(self.total.lasting_bytes)))
        };
        (0..MAX_DAYS).find(|&days| growth(days + 1) > free_bytes)
    }
}

fn total(sizes: &BTreeMap<DayStart, StoredSize>) -> StoredSize {
    let sum = StoredSize::sum(sizes.values());
    let has_only_rows = |size: &StoredSize| size.events == 0 && size.bytes() > 0;
    if sizes.values().any(has_only_rows) { StoredSize { events: 0, ..sum } } else { sum }
}

fn final_size(daily: StoredSize, retention: &Retention) -> StoredSize {
    // Ages count from the end of a day, so the current day comes on top.
    let days = |age: Duration| age.as_secs().div_ceil(DAY_SECONDS.into()) + 1;
    StoredSize {
        events: daily.events.saturating_mul(days(retention.days)),
        raw_bytes: daily.raw_bytes.saturating_mul(days(retention.raw.min(retention.days))),
        lasting_bytes: daily.lasting_bytes.saturating_mul(days(retention.days)),
    }
}

/// Returns the size of each day. The days of a month have equal shares of its files.
pub(crate) fn sizes_by_day(history: &History) -> BTreeMap<DayStart, StoredSize> {
    let mut sharers: BTreeMap<&str, u64> = BTreeMap::new();
    for day in history.all_days() {
        for path in distinct_segments(day).into_keys() {
            *sharers.entry(path).or_default() += 1;
        }
    }
    let mut sizes = BTreeMap::new();
    for day in history.all_days() {
        let share = |segment: &v1::Segment, amount: u64| amount / sharers.get(&*segment.path).unwrap_or(&1);
        let mut size = StoredSize::default();
        for (path, segment) in distinct_segments(day) {
            let is_raw = path.starts_with("raw/") || path.starts_with("rollup/5m/");
            let bytes = if is_raw { &mut size.raw_bytes } else { &mut size.lasting_bytes };
            *bytes = bytes.saturating_add(share(segment, segment.size_bytes));
        }
        // The tables and the cold tables of a compacted day have the same events.
        let cold = day.form().cold_tables().iter().map(|segment| share(segment, segment.rows));
        let compacted = events_in(day.form().five_minutes().iter()).max(cold.fold(0, u64::saturating_add));
        let committed = events_in(day.commits().filter_map(|commit| commit.queried()));
        size.events = compacted.saturating_add(committed);
        sizes.insert(day.start(), size);
    }
    sizes
}

fn distinct_segments(day: &DayHistory) -> BTreeMap<&str, &v1::Segment> {
    day.segments().map(|segment| (segment.path.as_str(), segment)).collect()
}

fn events_in<'a>(segments: impl Iterator<Item = &'a v1::Segment>) -> u64 {
    segments.filter(|segment| is_table(segment)).map(|table| table.rows).fold(0, u64::saturating_add)
}

fn daily(history: &History, sizes: &BTreeMap<DayStart, StoredSize>, now: EventTime) -> Option<StoredSize> {
    let yesterday = DayStart::containing(now).previous()?;
    // A day has its lasting segments only after its compaction.
    let is_open = history.day(yesterday).is_some_and(|day| *day.form() == DayForm::Commits);
    let last = if is_open { yesterday.previous()? } else { yesterday };
    let recent = std::iter::successors(Some(last), |day| day.previous()).take(AVERAGED_DAYS + 1);
    let recent: Vec<StoredSize> = recent.map(|day| sizes.get(&day).copied().unwrap_or_default()).collect();
    // The first day with events may be a part of a day, so it does not count.
    let days = recent.iter().rposition(|size| size.events > 0)?;
    let sum = StoredSize::sum(recent[..days].iter());
    let days = days as u64;
    (sum.events > 0).then(|| StoredSize {
        events: sum.events.div_ceil(days),
        raw_bytes: sum.raw_bytes / days,
        lasting_bytes: sum.lasting_bytes / days,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_of_rows_makes_the_number_of_events_unknown() {
        let today = DayStart::containing(EventTime::from_unix_ms(1_700_000_000_000));
        let mut sizes = BTreeMap::from([(today, StoredSize { events: 10, raw_bytes: 70, lasting_bytes: 0 })]);
        assert_eq!(total(&sizes).events, 10);
        sizes.insert(today.previous().unwrap(), StoredSize { events: 0, raw_bytes: 0, lasting_bytes: 9_000 });
        assert_eq!(total(&sizes), StoredSize { events: 0, raw_bytes: 70, lasting_bytes: 9_000 });
    }
}
