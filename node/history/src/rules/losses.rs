//! Stored data that a change of rules deletes or hides. Pure.

use super::StoreRules;
use crate::catalog::usage::{StoredSize, sizes_by_day};
use crate::catalog::{DayForm, DayHistory, History};
use crate::format::cold::OldEvents;
use crate::retention::Retention;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tidemark_model::data::time::EventTime;

/// Age beyond its retention up to which data is taken to be due anyway, if the earlier retention is unknown.
const USUAL_DELAY: Duration = Duration::from_hours(24);

/// Effect of a setting on stored data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossKind {
    /// The data is gone for good.
    Deleted,
    /// Answers lack the data until the setting is taken back.
    Hidden,
}

/// Stored data that one setting deletes or hides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// Effect of the setting.
    pub kind: LossKind,
    /// Flag of the setting.
    pub setting: &'static str,
    /// Part of the data that is affected.
    pub what: String,
    /// Number of affected days.
    pub days: u64,
    /// Events of all sites in these days. The days of a month have equal shares of its events, and days of rows have none.
    pub events: u64,
    /// Size of these days in the store.
    pub bytes: u64,
}

/// Stored days with their sizes, and the losses that were found so far.
struct LossFinder<'a> {
    days: Vec<(&'a DayHistory, StoredSize)>,
    losses: Vec<Loss>,
}

impl LossFinder<'_> {
    fn add(
        &mut self,
        kind: LossKind,
        setting: &'static str,
        what: String,
        is_affected: impl Fn(&DayHistory, &StoredSize) -> bool,
    ) {
        let mut loss = Loss { kind, setting, what, days: 0, events: 0, bytes: 0 };
        for (_, size) in self.days.iter().filter(|(day, size)| is_affected(day, size)) {
            loss.days += 1;
            loss.events = loss.events.saturating_add(size.events);
            loss.bytes = loss.bytes.saturating_add(size.bytes());
        }
        if loss.days > 0 {
            self.losses.push(loss);
        }
    }
}

/// Returns the stored data that the rules `after` delete or hide, and that the rules `before` keep.
pub fn losses(before: &StoreRules, after: &StoreRules, history: &History, now: EventTime) -> Vec<Loss> {
    let days = history.all_days().map(|day| &**day).zip(sizes_by_day(history).into_values());
    let days = days.filter(|(day, _)| *day.form() != DayForm::Expired || day.commits().next().is_some());
    let mut finder = LossFinder { days: days.collect(), losses: Vec::new() };

    let old = before.retention;
    let new = after.retention;
    finder.add(LossKind::Deleted, "--keep-days", "whole days".to_owned(), |day, _| {
        expires_sooner(day, old.days, new.days, now)
    });
    finder.add(LossKind::Deleted, "--keep-raw", "raw events".to_owned(), |day, size| {
        size.raw_bytes > 0 && expires_sooner(day, old.raw, new.raw, now)
    });
    finder.add(LossKind::Deleted, "--keep-five-minutes", "five-minute rows".to_owned(), |day, _| {
        let has_rows = matches!(day.form(), DayForm::Rows { .. }) && !day.form().has_only_day_rows();
        has_rows && expires_sooner(day, old.five_minutes, new.five_minutes, now)
    });

    // These two settings reach the days that still have raw events. Months keep their form, and their values unless late events arrive.
    let sites: BTreeSet<&String> = before.old_events.keys().chain(after.old_events.keys()).collect();
    for site in sites {
        let form = OldEvents::for_site(&after.old_events, site);
        if form.keeps_less_than(OldEvents::for_site(&before.old_events, site)) {
            let part = if form == OldEvents::Totals { "all but the totals" } else { "hashes of visitors" };
            let what = format!("{part} of {site}, with the raw events");
            finder.add(LossKind::Deleted, "--site-old-events", what, |_, size| size.raw_bytes > 0);
        }
    }

    for name in before.schema.dimensions().iter().filter(|name| after.schema.dimension_index(name).is_none())
    {
        finder.add(LossKind::Hidden, "--dimensions", format!("dimension {name}"), |_, _| true);
    }
    for measure in
        before.schema.measures().iter().filter(|measure| !after.schema.measures().contains(measure))
    {
        finder.add(LossKind::Hidden, "--measures", format!("measure {measure}"), |_, _| true);
    }
    finder.losses
}

/// Returns the [`losses`] in a store without recorded rules. `stored` has the schema of its data.
pub fn losses_without_record(
    stored: StoreRules,
    after: &StoreRules,
    history: &History,
    now: EventTime,
) -> Vec<Loss> {
    let before = StoreRules { retention: Retention::FOREVER, old_events: BTreeMap::new(), ..stored };
    losses(&before, after, history, now.minus(USUAL_DELAY))
}

/// Returns true if a day has outlived the retention `after`, but not the retention `before`.
fn expires_sooner(day: &DayHistory, before: Duration, after: Duration, now: EventTime) -> bool {
    let end = day.start().end();
    end.plus(after) <= now && now < end.plus(before)
}
