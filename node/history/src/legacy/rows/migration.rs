//! Migration: a day of rows gets cold tables when its raw events expire.
//!
//! Owns: the days that can be migrated, and their replacement.
//! Does not own: the cold tables (`compact::cold_day`), their way into a month (`months`).
//!
//! If the raw events of a day do not have exactly what its receipts have counted, or a site has rows with
//! two schemas, the day keeps its rows, so that its numbers stay.
//!
//! Invariant: each day is a replacement of its own. An interrupted migration goes on with the next day.

use super::recount::raw_inputs;
use crate::catalog::{DayDivision, DayForm, DayRecord, History, RefreshScope};
use crate::day::DayStart;
use crate::jobs::compact::cold_day::ColdSource;
use crate::jobs::compact::replace::ReplaceAttempt;
use crate::jobs::compact::{CompactError, Compactor};
use crate::jobs::files::inputs::{InputGroup, by_schema};
use crate::jobs::retention::{Retention, plan};
use tidemark_proto::v1;

impl Compactor {
    /// Gives cold tables to the days of rows whose raw events expire. Version 0.1.0 cannot read them, so a store gets them only after its first table.
    pub(crate) async fn migrate_expired(&self, retention: &Retention) -> Result<(), CompactError> {
        self.catalog.refresh(RefreshScope::All).await?;
        let history = self.catalog.current();
        if !history.has_tables() {
            return Ok(());
        }
        for expiry in
            plan(&history, self.clock.now(), retention).iter().filter(|expiry| expiry.raw && !expiry.all)
        {
            if !self.migrate(&history, expiry.day).await? {
                return Err(CompactError::Busy);
            }
        }
        Ok(())
    }

    /// Replaces the rows and raw events of a day by cold tables. Returns false if another writer has replaced the day meanwhile.
    async fn migrate(&self, history: &History, day: DayStart) -> Result<bool, CompactError> {
        let Some(record) = history.day(day).and_then(|day| day.record()) else { return Ok(true) };
        if !matches!(record.form, DayForm::Rows { .. } | DayForm::DayRows { .. })
            || !record.has_all_raw_events()
        {
            return Ok(true);
        }
        let cold = match self.cold_from_rows(record).await {
            Ok(cold) => cold,
            Err(_) if self.is_outdated(history, day).await => return Ok(false),
            Err(error) if error.is_damage() => {
                tracing::warn!(%error, %day, "a day keeps its rows");
                return Ok(true);
            }
            Err(error) => return Err(error),
        };
        let mut migrated = record.clone();
        migrated.drop_raw_events();
        migrated.form = DayForm::Cold { cold };
        migrated.value_limit = Some(self.loader.limit);
        migrated.set_division(&DayDivision::new(day, &self.settings.calendars));
        let attempt = self.replace(history, "migration", &[migrated]).await?;
        let ReplaceAttempt::Done(record) = attempt else { return Ok(false) };
        tracing::info!(%day, number = record.number(), "migrated a day of rows");
        Ok(true)
    }

    async fn cold_from_rows(&self, record: &DayRecord) -> Result<Vec<v1::Segment>, CompactError> {
        let inputs = self.loader.open(record.form.finest_segments()).await?;
        let source = |queried: InputGroup| ColdSource {
            queried: InputGroup { raw: raw_inputs(record), ..queried },
            raw: record.raw_files(),
        };
        let sources: Vec<ColdSource> = by_schema(inputs).into_iter().map(source).collect();
        self.cold_day(record.start(), &sources).await
    }
}
