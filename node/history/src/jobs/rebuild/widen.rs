//! Gives a day the default dimensions for which its files had no room, while releases up to 0.4.0 had to read them.
//!
//! Only the raw events have the values of these dimensions, so they would expire with them.

use super::{RebuildError, Rebuilt};
use crate::catalog::{DayForm, DayHistory};
use crate::jobs::compact::{CompactError, Compactor};
use crate::jobs::files::row_files::first_bucket;
use std::sync::Arc;
use tidemark_model::data::schema::{DEFAULT_DIMENSIONS, NARROW_DIMENSIONS, Schema};
use tidemark_model::data::time::BucketStart;

impl Compactor {
    /// Rebuilds a compacted day if it has such files. Returns `None` if it has none, or if it would lose a name that `schema` lacks.
    ///
    /// # Errors
    /// See [`RebuildError`]. Retries are idempotent.
    pub async fn widen(
        &self,
        day: &DayHistory,
        schema: &Arc<Schema>,
    ) -> Result<Option<Rebuilt>, RebuildError> {
        let DayForm::Compacted { cold, .. } = day.form() else { return Ok(None) };
        let mut has_narrow_files = false;
        for segment in cold {
            let footer = self.loader.segment_store.cold_footer(segment).await.map_err(CompactError::from)?;
            let stored = footer.schema();
            if !is_part_of(stored, schema) {
                return Ok(None);
            }
            has_narrow_files |= lacked_room(stored, schema);
        }
        // Repairing damage is the operator's decision.
        if !has_narrow_files || !day.damage().is_empty() {
            return Ok(None);
        }
        self.rebuild(None, first_bucket(day.start()), BucketStart::containing(day.start().end()), schema)
            .await
    }
}

fn is_part_of(stored: &Schema, schema: &Schema) -> bool {
    stored.dimensions_beyond(schema).is_empty()
        && stored.values().iter().all(|value| schema.reads_value(value))
}

fn lacked_room(stored: &Schema, schema: &Schema) -> bool {
    stored.dimensions().len() == NARROW_DIMENSIONS
        && (*stored == schema.narrow()
            || schema.dimensions_beyond(stored).iter().any(|name| DEFAULT_DIMENSIONS.contains(name)))
}
