//! The converter: brings the days of an older store, or of a restored backup, to the [current format](STORE_FORMAT).
//!
//! Each record states its format, so the catalog tells which days are left. Nodes keep no state of this, and share the days as they share the
//! merge. A step writes new files, checks them, and names them in one replacement. An interrupted step leaves only unreferenced objects.
//!
//! | a day has | written by | it gets |
//! | --- | --- | --- |
//! | rows beside raw segments (`raw_v1`, `raw_v2`) | 0.1.0, and rebuilds of 0.3.0 | tables and parts (`events`) |
//! | rows whose raw events have expired, or lack a forgotten visitor | the same | no other rows: it is [frozen](DayForm::Rows) |
//! | tables with blocks that were committed twice | 0.3.0 | tables with each block once |
//! | files that had room for only 32 dimensions | 0.4.0, 0.5.0 | tables and parts with all of them (`schema`) |
//! | cold tables beside its tables | up to 0.5.0, which limited values | parts with all values |
//! | only cold tables | the same | parts with the same content (`cold`) |
//! | parts | 0.6.0 | the number of the format |
//!
//! Queries read the sums and cold tables of an unconverted day, so their answers stay complete. Only searches for single events report a gap.
//! The merge and the expiry of raw events wait for the converter.
//!
//! Invariant: no count changes, except that a block which was committed twice counts once.

mod cold;
mod events;
mod markers;
mod raw_v1;
mod raw_v2;
mod rules;
mod schema;

pub use events::read_raw_segment;
pub(crate) use rules::UndatedRules;
pub use rules::with_stored_forms;

use crate::catalog::part::is_part;
use crate::catalog::{
    DayForm, DayHistory, DayRecord, FORMAT_WITHOUT_LIMIT, History, HistoryFault, LAST_UNNUMBERED_FORMAT,
    RefreshScope,
};
use crate::day::DayStart;
use crate::format::STORE_FORMAT;
use crate::format::table::is_table;
use crate::jobs::files::inputs::by_schema;
use crate::jobs::files::row_files::{DaySegments, make_rows};
use crate::jobs::frozen::compacted_rows;
use crate::jobs::merge::{Schedule, compacted};
use crate::jobs::rebuild::with_earlier_rebuilds;
use crate::jobs::steps::day::{check_damage_except, with_coverage};
use crate::jobs::steps::repeated_blocks::without_repeated_blocks;
use crate::jobs::steps::replace::{ReplaceAttempt, is_outdated, replace};
use crate::jobs::steps::tables::with_tables;
use crate::jobs::verify::compare_parts;
use crate::jobs::{JobContext, JobError};
use events::{Recounted, recount, with_table_commits};
use futures::future::BoxFuture;
use schema::{joined, stored_schemas, widened};
use std::sync::Arc;
use tidemark_model::data::schema::Schema;

const REASON: &str = "conversion";

/// Days that are converted together.
#[derive(Clone, Debug)]
pub struct Step {
    /// One day, or the days of a month that have only cold tables. Never empty.
    pub days: Vec<DayStart>,
    /// Most events that it reads.
    pub events: u64,
}

/// Returns the number of days that are not converted yet.
pub fn days_left(history: &History) -> usize {
    history.all_days().filter(|day| !day.is_converted()).count()
}

/// Returns this node's next step. The newest day comes first, because the merge waits for it.
pub fn plan(history: &History, schedule: &Schedule) -> Option<Step> {
    let is_due = |day: &&Arc<DayHistory>| {
        !day.is_converted() && !schedule.skipped.contains(&day.start()) && check_records(history, day).is_ok()
    };
    let due: Vec<&DayHistory> = history.all_days().rev().filter(is_due).map(Arc::as_ref).collect();
    let share_files = |a: &&DayHistory, b: &&DayHistory| {
        is_in_month(a) && is_in_month(b) && a.start().last_of_month() == b.start().last_of_month()
    };
    let mut steps = due.chunk_by(share_files).map(|days| Step {
        days: days.iter().map(|day| day.start()).collect(),
        events: days.iter().flat_map(|day| day.segments()).map(|segment| segment.rows).sum(),
    });
    steps.find(|step| schedule.owns(step.days[0], None, step.events))
}

fn is_in_month(day: &DayHistory) -> bool {
    matches!(day.form(), DayForm::Cold { .. } | DayForm::Expired) && !day.has_old_files()
}

/// A commit that repeats another is no obstacle: its merge drops the repeated blocks.
fn check_records(history: &History, day: &DayHistory) -> Result<(), JobError> {
    check_damage_except(history, day.start(), |fault| matches!(fault, HistoryFault::Overlaps { .. }))
}

/// Takes a step. Returns false if another writer has replaced one of its days meanwhile. `schema` is that of the nodes.
///
/// A day with a record and with commits of rows takes further steps.
///
/// # Errors
/// See [`JobError`]. The days keep their old files then.
pub fn run<'a>(
    context: &'a JobContext,
    step: &'a Step,
    schema: &'a Schema,
) -> BoxFuture<'a, Result<bool, JobError>> {
    Box::pin(async move {
        context.catalog.refresh(RefreshScope::Days(&step.days)).await?;
        if !cold::make_parts(context, &step.days).await? {
            return Ok(false);
        }
        let history = context.catalog.current();
        let mut records = Vec::new();
        for day in step.days.iter().filter_map(|&day| history.day(day)).filter(|day| !day.is_converted()) {
            check_records(&history, day)?;
            match checked_record(context, day, schema).await {
                Ok(record) => records.push(record),
                // Garbage collection may have deleted the inputs.
                Err(_) if is_outdated(context, &history, day.start()).await => return Ok(false),
                Err(error) => return Err(error),
            }
        }
        if records.is_empty() {
            return Ok(false);
        }
        Ok(matches!(replace(context, &history, REASON, &records).await?, ReplaceAttempt::Done(_)))
    })
}

/// Returns the next record of a day, after a comparison of its new parts with its tables.
async fn checked_record(
    context: &JobContext,
    day: &DayHistory,
    schema: &Schema,
) -> Result<DayRecord, JobError> {
    let record = match day.record().filter(|record| record.format < STORE_FORMAT) {
        Some(old) => {
            let mut record = converted(context, old, schema).await?;
            record.format = STORE_FORMAT;
            record
        }
        None => from_commits(context, day).await?,
    };
    if matches!(record.form, DayForm::Compacted { .. }) && record.form != *day.form() {
        let report = compare_parts(context.segments(), &record, None).await?;
        if let Some(difference) = report.differences.first() {
            return Err(JobError::Miscounted { day: day.start(), site: difference.site.clone() });
        }
    }
    // Destinations wait for such a day, so none of them writes a marker meanwhile.
    if day.has_old_files() {
        markers::adapt(context, day, &record).await?;
    }
    Ok(record)
}

/// Merges commits of rows as tables. If a raw segment lacks events of its rows, the day is frozen instead.
async fn from_commits(context: &JobContext, day: &DayHistory) -> Result<DayRecord, JobError> {
    let day = with_table_commits(context, day).await?;
    if day.commits().filter_map(|commit| commit.queried()).all(is_table) {
        return compacted(context, &day).await;
    }
    if !matches!(day.form(), DayForm::Commits | DayForm::Rows { .. }) {
        return Err(JobError::Miscounted { day: day.start(), site: "*".to_owned() });
    }
    let day = without_repeated_blocks(context, &day).await?;
    with_coverage(context, &day, compacted_rows(context, &day).await?).await
}

/// Returns a record with current files in place of the old ones.
async fn converted(context: &JobContext, old: &DayRecord, schema: &Schema) -> Result<DayRecord, JobError> {
    match &old.form {
        DayForm::Rows { .. } => from_rows(context, old).await,
        DayForm::Compacted { .. } => from_tables(context, old, schema).await,
        // Late events can have raw segments beside the cold tables.
        _ if old.raw_files().iter().all(is_table) => Ok(old.clone()),
        _ => Ok(recount(context, old, &Arc::new(schema.clone())).await?.record),
    }
}

/// Makes tables of the raw events. They replace the rows if they give the same receipts.
async fn from_rows(context: &JobContext, old: &DayRecord) -> Result<DayRecord, JobError> {
    let schemas = stored_schemas(context, old).await?;
    let common = joined(&schemas);
    let schema = common.clone().or_else(|| schemas.first().cloned()).unwrap_or_default();
    let Recounted { mut record, tables, is_whole } = recount(context, old, &schema).await?;
    if is_whole && common.is_some() {
        return with_tables(context, record, tables).await;
    }
    // A frozen day has no tables among its rows.
    if old.form.five_minutes().iter().any(is_table) {
        let groups = by_schema(context.loader.open(old.form.five_minutes()).await?);
        let DaySegments { five_minutes, days } = make_rows(context, &old.division(), &groups, true).await?;
        record.form = DayForm::Rows { five_minutes, days };
    }
    Ok(record)
}

/// Makes as little of a compacted day again as its format needs: nothing, its parts, or also its tables.
async fn from_tables(context: &JobContext, old: &DayRecord, schema: &Schema) -> Result<DayRecord, JobError> {
    let schemas = stored_schemas(context, old).await?;
    let wider = widened(&schemas, schema);
    let may_repeat_blocks =
        old.format == FORMAT_WITHOUT_LIMIT && events::has_surplus_blocks(context, old).await?;
    if old.has_all_raw_events()
        && let Some(schema) = wider.or_else(|| joined(&schemas).filter(|_| may_repeat_blocks))
    {
        let Recounted { record, tables, is_whole } = recount(context, old, &schema).await?;
        if is_whole {
            return with_tables(context, record, tables).await;
        }
    }
    if old.format >= LAST_UNNUMBERED_FORMAT && old.form.cold_tables().iter().all(is_part) {
        return Ok(old.clone());
    }
    let record = with_tables(context, old.clone(), old.form.five_minutes().to_vec()).await?;
    with_earlier_rebuilds(context, record, old.form.cold_tables()).await
}
