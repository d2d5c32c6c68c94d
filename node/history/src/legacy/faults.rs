//! Last repair of a day: its cold tables are about to become the only copy of its events.
//!
//! Owns: the faults of cold tables that call for a repair before raw events expire.
//! Does not own: the repair (`compact`).

use crate::catalog::DayHistory;
use crate::jobs::compact::{CompactError, Compactor};
use crate::jobs::files::cold_files::ColdFile;
use crate::jobs::retention::{Retention, plan};
use tidemark_model::data::schema::PREVIOUS_URL;
use tidemark_proto::v1;

impl Compactor {
    /// Makes the faulty cold tables of days whose raw events expire again, from these events.
    pub(crate) async fn repair_expiring(&self, retention: &Retention) -> Result<(), CompactError> {
        let history = self.catalog.current();
        for expiry in plan(&history, self.clock.now(), retention) {
            let Some(day) = history.day(expiry.day).filter(|_| expiry.raw && !expiry.all) else { continue };
            match self.check_cold_tables(day).await {
                Ok(true) => continue,
                Ok(false) => {}
                Err(error) if error.is_damage() => {
                    tracing::warn!(%error, day = %expiry.day, "repairing a damaged day before it expires");
                }
                Err(error) => return Err(error),
            }
            match self.repair(expiry.day).await {
                Err(error) if error.is_damage() => {
                    tracing::warn!(%error, day = %expiry.day, "cannot repair a day")
                }
                other => _ = other?,
            }
        }
        Ok(())
    }

    /// Reads the cold tables of a day. Returns false if they are intact, but may have the wrong numbers of version 0.3.0.
    async fn check_cold_tables(&self, day: &DayHistory) -> Result<bool, CompactError> {
        let Some(record) = day.replacement().map(|replacement| &replacement.day) else { return Ok(true) };
        self.loader.segment_store.check_all(record.cold.clone()).await?;
        // Later versions record their limit on values.
        if record.cold.is_empty() || record.dimension_values != 0 {
            return Ok(true);
        }
        Ok(!self.has_repeated_blocks(day).await? && !self.has_folded_previous_urls(&record.cold).await?)
    }

    /// Returns true if previous pages were beyond the limit on values. Version 0.3.0 has folded the wrong ones.
    async fn has_folded_previous_urls(&self, tables: &[v1::Segment]) -> Result<bool, CompactError> {
        for segment in tables {
            let mut file = ColdFile::open(&self.loader.segment_store, segment).await?;
            let footer = file.footer.clone();
            let Some(dimension) = footer.schema().dimension_index(PREVIOUS_URL) else { continue };
            for site in footer.sites() {
                if file.heads(site).await?.iter().any(|head| head.is_capped(dimension)) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
