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
//! | late commits with tables beside its month | any | nothing for these: the merge takes them at its usual time |
//! | parts | 0.6.0 | the number of the format |
//!
//! Queries read the sums and cold tables of an unconverted day, so their answers stay complete. Only searches for single events report a gap.
//! The merge and the expiry of raw events wait for the converter. Raw events that it cannot read go when they expire.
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
use crate::jobs::coverage::mend_coverage;
use crate::jobs::files::inputs::by_schema;
use crate::jobs::files::row_files::{DaySegments, make_rows};
use crate::jobs::frozen::compacted_rows;
use crate::jobs::merge::{Schedule, compacted};
use crate::jobs::rebuild::with_earlier_rebuilds;
use crate::jobs::steps::day::{check_damage_except, check_hidden_events, with_coverage};
use crate::jobs::steps::repeated_blocks::without_repeated_blocks;
use crate::jobs::steps::replace::{ReplaceAttempt, is_outdated, replace};
use crate::jobs::steps::tables::with_tables;
use crate::jobs::verify::compare_parts;
use crate::jobs::{JobContext, JobError};
use crate::rules::StoreRules;
use events::{Recounted, recount, with_table_commits};
use futures::future::BoxFuture;
use schema::{joined, stored_schemas, widened};
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::EventTime;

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
        !day.is_converted()
            && !schedule.skipped.contains(&day.start())
            && check_records(history, day.start()).is_ok()
    };
    let due: Vec<&DayHistory> = history.all_days().rev().filter(is_due).map(Arc::as_ref).collect();
    let share_files = |a: &&DayHistory, b: &&DayHistory| {
        has_only_cold_tables(a)
            && has_only_cold_tables(b)
            && a.start().last_of_month() == b.start().last_of_month()
    };
    let mut steps = due.chunk_by(share_files).map(|days| Step {
        days: days.iter().map(|day| day.start()).collect(),
        events: days.iter().flat_map(|day| day.segments()).map(|segment| segment.rows).sum(),
    });
    steps.find(|step| schedule.owns(step.days[0], None, step.events))
}

fn has_only_cold_tables(day: &DayHistory) -> bool {
    matches!(day.form(), DayForm::Cold { .. } | DayForm::Expired) && !day.has_old_files()
}

/// A commit that repeats another is no obstacle: its merge drops the repeated blocks.
fn check_records(history: &History, day: DayStart) -> Result<(), JobError> {
    check_damage_except(history, day, |fault| matches!(fault, HistoryFault::Overlaps { .. }))
}

/// Takes a step under the agreed rules of the nodes. Returns false if another writer has replaced one of its days meanwhile.
///
/// A day with commits takes further steps.
///
/// # Errors
/// See [`JobError`]. The days keep their old files then.
pub fn run<'a>(
    context: &'a JobContext,
    step: &'a Step,
    rules: &'a StoreRules,
) -> BoxFuture<'a, Result<bool, JobError>> {
    Box::pin(take_step(context, &step.days, rules, check_records))
}

/// Converts the days with old files that touch a range, for a command that cannot read such files. Leaves out damaged days, which the command
/// then reports.
///
/// Nodes leave a day with a lost commit alone, because its events would go without a trace. It is converted here if the command `repairs` it.
///
/// # Errors
/// If the store does not answer.
pub fn for_command<'a>(
    context: &'a JobContext,
    range: Range<EventTime>,
    rules: &'a StoreRules,
    repairs: bool,
) -> BoxFuture<'a, Result<(), JobError>> {
    Box::pin(async move {
        context.catalog.refresh(RefreshScope::All).await?;
        let history = context.catalog.current();
        let days = history.all_days().map(|day| day.start());
        for day in days.filter(|day| range.start < day.end() && day.time() < range.end) {
            let is_repaired = repairs && range.start <= day.time() && day.end() <= range.end;
            let check_damage = if is_repaired { check_hidden_events } else { check_records };
            while context.catalog.current().day(day).is_some_and(|day| day.has_old_files()) {
                match take_step(context, &[day], rules, check_damage).await {
                    Err(error) if error.is_damage() => {
                        tracing::warn!(%error, %day, "cannot convert a day");
                        break;
                    }
                    other => _ = other?,
                }
            }
        }
        Ok(())
    })
}

async fn take_step(
    context: &JobContext,
    days: &[DayStart],
    rules: &StoreRules,
    check_damage: fn(&History, DayStart) -> Result<(), JobError>,
) -> Result<bool, JobError> {
    context.catalog.refresh(RefreshScope::Days(days)).await?;
    if !cold::make_parts(context, days).await? {
        return Ok(false);
    }
    let history = context.catalog.current();
    let mut records = Vec::new();
    for day in days.iter().filter_map(|&day| history.day(day)).filter(|day| !day.is_converted()) {
        check_damage(&history, day.start())?;
        // A bucket that has lost all of its commits stays damaged.
        let day = &day.with_commits(|_| true);
        let has_expired = day.start().end().plus(rules.retention.raw) <= context.clock.now();
        records.push(match checked_record(context, day, &rules.schema).await {
            Ok(record) => record,
            // Garbage collection may have deleted the inputs.
            Err(_) if is_outdated(context, &history, day.start()).await => return Ok(false),
            Err(error) if error.is_damage() && has_expired => {
                tracing::warn!(%error, day = %day.start(), "converting a day without its expired raw events");
                without_raw_events(context, day).await?.ok_or(error)?
            }
            Err(error) => return Err(error),
        });
    }
    Ok(!records.is_empty()
        && matches!(replace(context, &history, REASON, &records).await?, ReplaceAttempt::Done(_)))
}

/// Returns an unconverted record without raw events, after a check of the files that stay; `None` if the day has none.
async fn without_raw_events(context: &JobContext, day: &DayHistory) -> Result<Option<DayRecord>, JobError> {
    let mut record = match old_record(day) {
        Some(old) if old.raw_files().is_empty() => return Ok(None),
        Some(old) => old.clone(),
        None => frozen(context, &day.with_segments(|queried| Some(queried.clone()), |_| None)).await?,
    };
    record.drop_raw_events();
    context.segments().check_all(record.segments().cloned().collect()).await?;
    Ok(Some(record))
}

fn old_record(day: &DayHistory) -> Option<&DayRecord> {
    day.record().filter(|record| record.format < STORE_FORMAT)
}

/// Returns the next record of a day, after a comparison of its new parts with its tables.
async fn checked_record(
    context: &JobContext,
    day: &DayHistory,
    schema: &Schema,
) -> Result<DayRecord, JobError> {
    let record = match old_record(day) {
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
    // Destinations wait at a raw segment, so none of them writes its marker meanwhile.
    if day.has_old_files() {
        markers::adapt(context, day, &record).await?;
    }
    Ok(record)
}

/// Merges the commits of a day, as tables. If a raw segment lacks events of its rows, the day is frozen instead.
async fn from_commits(context: &JobContext, day: &DayHistory) -> Result<DayRecord, JobError> {
    if let Some(record) = day.record() {
        mend_coverage(context, record).await?;
    }
    let day = with_table_commits(context, day).await?;
    if day.commits().filter_map(|commit| commit.queried()).all(is_table) {
        return compacted(context, &day).await;
    }
    frozen(context, &day).await
}

/// Adds the commits of a day to its rows.
async fn frozen(context: &JobContext, day: &DayHistory) -> Result<DayRecord, JobError> {
    if !matches!(day.form(), DayForm::Commits | DayForm::Rows { .. }) {
        return Err(JobError::Miscounted { day: day.start(), site: "some site".to_owned() });
    }
    let day = without_repeated_blocks(context, day).await?;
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
