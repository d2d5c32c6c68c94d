//! Chooses the cold tables that become a month. Pure.

use crate::catalog::{DayForm, History};
use crate::day::DayStart;
use crate::jobs::files::cold_files::ColdKind;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;

/// Merges after which the tables of a month become one, although the month is not over. More would rewrite each event less often, and
/// give a query more tables to read.
const MAX_MERGES: usize = 6;

/// Distance of the later days in which returning visitors are looked for.
const LOOK_AHEAD: Duration = Duration::from_secs(7 * 86_400);

/// Distance of the months whose choice to keep hashes is followed.
const LOOK_AROUND: Duration = Duration::from_secs(31 * 86_400);

/// Tables of one month that are merged together.
#[derive(Debug)]
pub(super) struct MonthBatch {
    /// Last UTC day of the month whose raw events have expired.
    pub(super) through: DayStart,
    /// Tables of single days that are due.
    pub(super) days: Vec<v1::Segment>,
    /// Tables of the month that are written again with them.
    pub(super) month: Vec<v1::Segment>,
    /// Days that name any of these.
    pub(super) live: BTreeSet<DayStart>,
    /// Tables that show whether a site has returning visitors.
    pub(super) nearby: Vec<v1::Segment>,
}

/// Cold table with the days that name it.
struct NamedCold<'a> {
    segment: &'a v1::Segment,
    kind: ColdKind,
    days: Vec<DayStart>,
    /// None of these days is damaged, or has its raw events.
    can_merge: bool,
}

impl MonthBatch {
    /// Returns the first batch that is due after the day `after`. Raw events of days that end until `expired_until` have expired.
    pub(super) fn next(history: &History, expired_until: EventTime, after: Option<DayStart>) -> Option<Self> {
        let expired = DayStart::containing(expired_until).previous()?;
        let tables = named_cold_tables(history);
        let due_with = |table: &NamedCold<'_>| match table.kind {
            ColdKind::Day { expires_with, .. } if table.can_merge && after < Some(expires_with) => {
                Some(expires_with)
            }
            _ => None,
        };
        let first = tables.iter().filter_map(due_with).min().filter(|&first| first <= expired)?;
        let through = expired.min(first.last_of_month());
        let days: Vec<&NamedCold<'_>> =
            tables.iter().filter(|table| due_with(table).is_some_and(|day| day <= through)).collect();

        let last_day = |table: &NamedCold<'_>| match table.kind {
            ColdKind::Month { last_day } => Some(last_day),
            ColdKind::Day { .. } => None,
        };
        let is_of_month = |table: &&NamedCold<'_>| {
            table.can_merge && last_day(table).is_some_and(|day| day.last_of_month() == first.last_of_month())
        };
        let mut month: Vec<&NamedCold<'_>> = tables.iter().filter(is_of_month).collect();
        let merges: BTreeSet<DayStart> = month.iter().filter_map(|table| last_day(table)).collect();
        if merges.len() < MAX_MERGES && through != first.last_of_month() {
            month.clear();
        }

        let is_nearby = |table: &&NamedCold<'_>| match table.kind {
            ColdKind::Day { day, .. } => through < day && day.time() <= through.time().plus(LOOK_AHEAD),
            ColdKind::Month { last_day } => (first.time().minus(LOOK_AROUND)
                ..=through.time().plus(LOOK_AROUND))
                .contains(&last_day.time()),
        };
        let segments = |tables: &[&NamedCold<'_>]| tables.iter().map(|table| table.segment.clone()).collect();
        Some(Self {
            through,
            live: days.iter().chain(&month).flat_map(|table| table.days.iter().copied()).collect(),
            nearby: tables.iter().filter(is_nearby).map(|table| table.segment.clone()).collect(),
            days: segments(&days),
            month: segments(&month),
        })
    }
}

/// Returns all cold tables, by path. So those of one kind ascend by day.
fn named_cold_tables(history: &History) -> Vec<NamedCold<'_>> {
    let mut tables: BTreeMap<&str, NamedCold<'_>> = BTreeMap::new();
    for day in history.all_days() {
        let can_merge =
            matches!(day.form(), DayForm::Cold { .. }) && history.damage_of(day.start()).is_empty();
        for segment in day.form().cold_tables() {
            let Some(kind) = ColdKind::of(segment) else { continue };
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
