//! Chooses the schema of a day's new files. It has every name of the old ones.

use crate::catalog::DayRecord;
use crate::jobs::{JobContext, JobError};
use std::sync::Arc;
use tidemark_model::data::schema::{LATEST_DIMENSIONS, Schema};

/// Most dimensions of a file that 0.4.0 could read. Tables keep the values of further ones in `more`, but cold tables lose them.
const NARROW_DIMENSIONS: usize = 32;

/// Returns the distinct schemas of the files that queries read. Leaves out damaged cold tables, which the tables can replace.
pub(super) async fn stored_schemas(
    context: &JobContext,
    record: &DayRecord,
) -> Result<Vec<Arc<Schema>>, JobError> {
    let mut schemas = Vec::new();
    for table in record.form.cold_tables() {
        match context.segments().cold_footer(table).await {
            Ok(footer) => schemas.push(Arc::clone(footer.schema())),
            Err(error) if error.is_damage() => {}
            Err(error) => return Err(error.into()),
        }
    }
    // Parts have the names of their tables, and a busy day has thousands of these.
    if schemas.is_empty() || schemas.len() < record.form.cold_tables().len() {
        let inputs = context.loader.open(record.form.finest_segments()).await?;
        schemas.extend(inputs.iter().map(|input| Arc::clone(input.footer.schema())));
    }
    schemas.dedup();
    Ok(schemas)
}

/// Returns a schema with the names of all; `None` if they are too many, or if a name has two meanings.
pub(super) fn joined(schemas: &[Arc<Schema>]) -> Option<Arc<Schema>> {
    with_dimensions(schemas, &[])
}

/// Returns the joined schema with the dimensions of `current` for which a file had no room; `None` if all had room.
pub(super) fn widened(schemas: &[Arc<Schema>], current: &Schema) -> Option<Arc<Schema>> {
    let mut lacking = Vec::new();
    for stored in schemas.iter().filter(|stored| stored.dimensions().len() == NARROW_DIMENSIONS) {
        // No event of such a file has the latest dimensions. An empty column would hide that from answers.
        let beyond = current.dimensions().iter().filter(|name| !LATEST_DIMENSIONS.contains(&name.as_str()));
        lacking.extend(beyond.filter(|name| stored.dimension_index(name).is_none()).cloned());
    }
    if lacking.is_empty() { None } else { with_dimensions(schemas, &lacking) }
}

fn with_dimensions(schemas: &[Arc<Schema>], more: &[String]) -> Option<Arc<Schema>> {
    let dimensions = distinct(schemas.iter().flat_map(|schema| schema.dimensions()).chain(more));
    let measures = distinct(schemas.iter().flat_map(|schema| schema.measures()));
    Schema::new(dimensions, measures).ok().map(Arc::new)
}

fn distinct<'a, T: Clone + PartialEq + 'a>(all: impl Iterator<Item = &'a T>) -> Vec<T> {
    let mut kept = Vec::new();
    for item in all {
        if !kept.contains(item) {
            kept.push(item.clone());
        }
    }
    kept
}
