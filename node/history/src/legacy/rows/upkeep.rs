//! Compaction, retention and forgetting in a day of rows.

use crate::catalog::{DayDivision, DayForm, DayHistory, DayRecord};
use crate::jobs::compact::merge_tables::ReplacedTables;
use crate::jobs::compact::{CompactError, Compactor, collect_sites};
use crate::jobs::files::inputs::{InputGroup, by_schema};
use crate::jobs::files::row_files::DaySegments;
use crate::jobs::retention::Expiry;

impl Compactor {
    /// Returns the record of a day with its commits added to its rows.
    pub(crate) async fn compacted_rows(
        &self,
        day: &DayHistory,
        groups: &[InputGroup],
    ) -> Result<DayRecord, CompactError> {
        self.with_rows(day, &self.next_division(day, groups), groups).await
    }

    /// Returns the local midnights of the next day rows. If only day rows are left, their sums cannot be divided at another midnight. Then only
    /// sites without rows get their present time zone.
    pub(super) fn next_division(&self, day: &DayHistory, groups: &[InputGroup]) -> DayDivision {
        let present = DayDivision::new(day.start(), &self.settings.calendars);
        let DayForm::DayRows { .. } = day.form() else { return present };
        let stored = collect_sites(groups, |input| input.footer.has_day_rows());
        let all = collect_sites(groups, |_| true);
        all.difference(&stored).fold(day.division(), |division, site| division.with_site_of(site, &present))
    }

    /// Returns the next record of a day, with rows that are made from these inputs.
    pub(super) async fn with_rows(
        &self,
        day: &DayHistory,
        division: &DayDivision,
        groups: &[InputGroup],
    ) -> Result<DayRecord, CompactError> {
        let keeps_five_minutes = !matches!(day.form(), DayForm::DayRows { .. });
        let DaySegments { five_minutes, days } = self.make_rows(division, groups, keeps_five_minutes).await?;
        let mut record = day.next_record();
        record.form =
            if keeps_five_minutes { DayForm::Rows { five_minutes, days } } else { DayForm::DayRows { days } };
        record.value_limit = Some(self.loader.limit);
        record.set_division(division);
        record.set_sites(collect_sites(groups, |_| true));
        Ok(record)
    }

    /// Drops expired five-minute rows. If they outlive the raw events, the tables among them become rows.
    pub(crate) async fn expire_rows(
        &self,
        record: &mut DayRecord,
        expiry: &Expiry,
    ) -> Result<(), CompactError> {
        let DayForm::Rows { five_minutes, days } = &mut record.form else { return Ok(()) };
        if expiry.five_minutes {
            record.form = DayForm::DayRows { days: std::mem::take(days) };
        } else if expiry.raw {
            for segment in std::mem::take(five_minutes) {
                five_minutes.extend(self.five_minute_rows(expiry.day, &segment).await?);
            }
        }
        Ok(())
    }

    /// Makes the day rows again if a table among their inputs has lost a visitor, so that their sketches lack the visitor as well.
    pub(crate) async fn forget_in_rows(
        &self,
        record: &mut DayRecord,
        rewritten: &ReplacedTables,
    ) -> Result<(), CompactError> {
        let division = record.division();
        let DayForm::Rows { five_minutes, days } = &mut record.form else { return Ok(()) };
        if rewritten.values().any(|table| five_minutes.contains(table)) {
            let groups = by_schema(self.loader.open(five_minutes).await?);
            *days = self.make_rows(&division, &groups, false).await?.days;
            record.value_limit = Some(self.loader.limit);
        }
        Ok(())
    }
}
