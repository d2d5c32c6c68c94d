//! Recognizes the cold tables that version 0.3.0 may have made wrong. Retention repairs them before their raw events expire.

use super::repeated_blocks::has_repeated_blocks;
use crate::catalog::DayHistory;
use crate::jobs::files::cold_files::ColdFile;
use crate::jobs::{JobContext, JobError};
use tidemark_model::data::schema::PREVIOUS_URL;
use tidemark_proto::v1;

/// Returns true if the cold tables of a day may have wrong numbers, although their bytes are intact.
pub(crate) async fn has_known_faults(context: &JobContext, day: &DayHistory) -> Result<bool, JobError> {
    // Later versions record their limit on values.
    if day.record().is_none_or(|record| record.value_limit.is_some()) {
        return Ok(false);
    }
    Ok(has_repeated_blocks(context, day).await?
        || has_folded_previous_urls(context, day.form().cold_tables()).await?)
}

/// Returns true if previous pages were beyond the limit on values. Version 0.3.0 has folded the wrong ones.
async fn has_folded_previous_urls(context: &JobContext, tables: &[v1::Segment]) -> Result<bool, JobError> {
    for segment in tables {
        let mut file = ColdFile::open(context.segments(), segment).await?;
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
