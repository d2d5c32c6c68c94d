//! Gives a day the default dimensions for which its files had no room, while releases up to 0.4.0 had to read them.
//!
//! Only the raw events have the values of these dimensions, so they would expire with them.
//!
//! Invariant: a day that would lose a dimension or a value stays as it is.

use super::{RebuildError, Rebuilt, rebuild};
use crate::catalog::{DayForm, DayHistory};
use crate::jobs::files::row_files::first_bucket;
use crate::jobs::{JobContext, JobError};
use std::sync::Arc;
use tidemark_model::data::schema::{DEFAULT_DIMENSIONS, LATEST_DIMENSIONS, NARROW_DIMENSIONS, Schema};
use tidemark_model::data::time::BucketStart;

/// Rebuilds a compacted day if it has such files. Returns `None` if it has none, or with a warning if it is damaged or would lose names.
///
/// # Errors
/// See [`RebuildError`]. Retries are idempotent.
pub async fn widen(
    context: &JobContext,
    day: &DayHistory,
    schema: &Arc<Schema>,
) -> Result<Option<Rebuilt>, RebuildError> {
    let DayForm::Compacted { cold, .. } = day.form() else { return Ok(None) };
    let mut has_narrow_files = false;
    let mut would_lose = false;
    for segment in cold {
        let footer = context.segments().cold_footer(segment).await.map_err(JobError::from)?;
        let stored = footer.schema();
        would_lose |= !is_part_of(stored, schema);
        has_narrow_files |= lacked_room(stored, schema);
    }
    if !has_narrow_files {
        return Ok(None);
    }
    // Losing names or repairing damage is the operator's decision.
    if would_lose || !day.damage().is_empty() {
        let remedy = "run tidemark rebuild before its raw events expire: docs/older-releases.md";
        tracing::warn!(day = %day.start(), remedy, "a day lacks columns for some dimensions");
        return Ok(None);
    }
    rebuild(context, None, first_bucket(day.start()), BucketStart::containing(day.start().end()), schema)
        .await
}

fn is_part_of(stored: &Schema, schema: &Schema) -> bool {
    stored.dimensions_beyond(schema).is_empty()
        && stored.values().iter().all(|value| schema.reads_value(value))
}

fn lacked_room(stored: &Schema, schema: &Schema) -> bool {
    stored.dimensions().len() == NARROW_DIMENSIONS
        && (*stored == schema.narrow()
            || schema
                .dimensions_beyond(stored)
                .iter()
                .any(|name| DEFAULT_DIMENSIONS.contains(name) && !LATEST_DIMENSIONS.contains(name)))
}
