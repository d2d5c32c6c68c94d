//! Recognizes the cold tables that version 0.3.0 may have made wrong. Retention repairs them before their raw events expire.

use crate::catalog::DayHistory;
use crate::jobs::compact::{CompactError, Compactor};
use crate::jobs::files::cold_files::ColdFile;
use tidemark_model::data::schema::PREVIOUS_URL;
use tidemark_proto::v1;

impl Compactor {
    /// Returns true if the cold tables of a day may have wrong numbers, although their bytes are intact.
    pub(crate) async fn has_known_faults(&self, day: &DayHistory) -> Result<bool, CompactError> {
        // Later versions record their limit on values.
        if day.record().is_none_or(|record| record.value_limit.is_some()) {
            return Ok(false);
        }
        Ok(self.has_repeated_blocks(day).await?
            || self.has_folded_previous_urls(day.form().cold_tables()).await?)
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
