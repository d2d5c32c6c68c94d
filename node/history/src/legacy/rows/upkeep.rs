//! Compaction, retention and forgetting in a day of rows.

use crate::catalog::{DayDivision, DayForm, DayHistory, DayRecord};
use crate::jobs::exported_rows::five_minute_rows;
use crate::jobs::files::inputs::{InputGroup, by_schema};
use crate::jobs::files::row_files::{DaySegments, make_rows};
use crate::jobs::retention::Expiry;
use crate::jobs::steps::day::collect_sites;
use crate::jobs::steps::tables::ReplacedTables;
use crate::jobs::{JobContext, JobError};

/// Returns the record of a day with its commits added to its rows.
pub(crate) async fn compacted_rows(
    context: &JobContext,
    day: &DayHistory,
    groups: &[InputGroup],
) -> Result<DayRecord, JobError> {
    with_rows(context, day, &next_division(context, day, groups), groups).await
}

/// Returns the local midnights of the next day rows. If only day rows are left, their sums cannot be divided at another midnight. Then only
/// sites without rows get their present time zone.
pub(super) fn next_division(context: &JobContext, day: &DayHistory, groups: &[InputGroup]) -> DayDivision {
    let present = DayDivision::new(day.start(), &context.settings.calendars);
    let DayForm::DayRows { .. } = day.form() else { return present };
    let stored = collect_sites(groups, |input| input.footer.has_day_rows());
    let all = collect_sites(groups, |_| true);
    all.difference(&stored).fold(day.division(), |division, site| division.with_site_of(site, &present))
}

/// Returns the next record of a day, with rows that are made from these inputs.
pub(super) async fn with_rows(
    context: &JobContext,
    day: &DayHistory,
    division: &DayDivision,
    groups: &[InputGroup],
) -> Result<DayRecord, JobError> {
    let keeps_five_minutes = !matches!(day.form(), DayForm::DayRows { .. });
    let DaySegments { five_minutes, days } = make_rows(context, division, groups, keeps_five_minutes).await?;
    let mut record = day.next_record();
    record.form =
        if keeps_five_minutes { DayForm::Rows { five_minutes, days } } else { DayForm::DayRows { days } };
    record.value_limit = DayRecord::ALL_VALUES;
    record.set_division(division);
    record.set_sites(collect_sites(groups, |_| true));
    Ok(record)
}

/// Drops expired five-minute rows. If they outlive the raw events, the tables among them become rows.
pub(crate) async fn expire_rows(
    context: &JobContext,
    record: &mut DayRecord,
    expiry: &Expiry,
) -> Result<(), JobError> {
    let DayForm::Rows { five_minutes, days } = &mut record.form else { return Ok(()) };
    if expiry.five_minutes {
        record.form = DayForm::DayRows { days: std::mem::take(days) };
    } else if expiry.raw {
        for segment in std::mem::take(five_minutes) {
            five_minutes.extend(five_minute_rows(context, expiry.day, &segment).await?);
        }
    }
    Ok(())
}

/// Makes the day rows again if a table among their inputs has lost a visitor, so that their sketches lack the visitor as well.
pub(crate) async fn forget_in_rows(
    context: &JobContext,
    record: &mut DayRecord,
    rewritten: &ReplacedTables,
) -> Result<(), JobError> {
    let division = record.division();
    let DayForm::Rows { five_minutes, days } = &mut record.form else { return Ok(()) };
    if rewritten.values().any(|table| five_minutes.contains(table)) {
        let groups = by_schema(context.loader.open(five_minutes).await?);
        *days = make_rows(context, &division, &groups, false).await?.days;
        record.value_limit = DayRecord::ALL_VALUES;
    }
    Ok(())
}
