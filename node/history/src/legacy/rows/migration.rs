//! Migration: a day of rows gets cold tables when its raw events expire.
//!
//! Owns: the days that can be migrated, and their replacement.
//! Does not own: the cold tables (`steps::cold_day`), their way into a month (`months`).
//!
//! If the raw events of a day do not have exactly what its receipts have counted, or a site has rows with
//! two schemas, the day keeps its rows, so that its numbers stay.
//!
//! Invariant: each day is a replacement of its own. An interrupted migration goes on with the next day.

use super::recount::raw_inputs;
use crate::catalog::{DayDivision, DayForm, DayRecord, History, RefreshScope};
use crate::day::DayStart;
use crate::jobs::files::cold_output::Division;
use crate::jobs::files::inputs::{InputGroup, by_schema};
use crate::jobs::retention::{Retention, plan};
use crate::jobs::steps::cold_day::{ColdSource, make_cold_day};
use crate::jobs::steps::replace::{ReplaceAttempt, is_outdated, replace};
use crate::jobs::{JobContext, JobError};
use tidemark_proto::v1;

/// Gives cold tables to the days of rows whose raw events expire. Version 0.1.0 cannot read them, so a store gets them only after its first table.
pub(crate) async fn migrate_expired(context: &JobContext, retention: &Retention) -> Result<(), JobError> {
    context.catalog.refresh(RefreshScope::All).await?;
    let history = context.catalog.current();
    if !history.has_tables() {
        return Ok(());
    }
    for expiry in
        plan(&history, context.clock.now(), retention).iter().filter(|expiry| expiry.raw && !expiry.all)
    {
        if !migrate(context, &history, expiry.day).await? {
            return Err(JobError::Busy);
        }
    }
    Ok(())
}

/// Replaces the rows and raw events of a day by cold tables. Returns false if another writer has replaced the day meanwhile.
async fn migrate(context: &JobContext, history: &History, day: DayStart) -> Result<bool, JobError> {
    let Some(record) = history.day(day).and_then(|day| day.record()) else { return Ok(true) };
    if !matches!(record.form, DayForm::Rows { .. } | DayForm::DayRows { .. }) || !record.has_all_raw_events()
    {
        return Ok(true);
    }
    let cold = match cold_from_rows(context, record).await {
        Ok(cold) => cold,
        Err(_) if is_outdated(context, history, day).await => return Ok(false),
        Err(error) if error.is_damage() => {
            tracing::warn!(%error, %day, "a day keeps its rows");
            return Ok(true);
        }
        Err(error) => return Err(error),
    };
    let mut migrated = record.clone();
    migrated.drop_raw_events();
    migrated.form = DayForm::Cold { cold };
    migrated.value_limit = DayRecord::ALL_VALUES;
    migrated.set_division(&DayDivision::new(day, &context.settings.calendars));
    let attempt = replace(context, history, "migration", &[migrated]).await?;
    let ReplaceAttempt::Done(record) = attempt else { return Ok(false) };
    tracing::info!(%day, number = record.number(), "migrated a day of rows");
    Ok(true)
}

async fn cold_from_rows(context: &JobContext, record: &DayRecord) -> Result<Vec<v1::Segment>, JobError> {
    let inputs = context.loader.open(record.form.finest_segments()).await?;
    let source = |queried: InputGroup| ColdSource {
        queried: InputGroup { raw: raw_inputs(record), ..queried },
        raw: record.raw_files(),
    };
    let sources: Vec<ColdSource> = by_schema(inputs).into_iter().map(source).collect();
    make_cold_day(context, record.start(), &sources, Division::ForMerge).await
}
