//! Writes the tables of a day again, under the schema of a rebuild.

use super::RebuildRequest;
use crate::catalog::part::{flush_id, has_buckets};
use crate::catalog::{DayHistory, DayRecord};
use crate::format::SegmentError;
use crate::format::scan::Footer;
use crate::format::table::{TableWriter, VerifiedFlushes};
use crate::jobs::files::ObjectError;
use crate::jobs::steps::day::queried_segments;
use crate::jobs::steps::tables::{moved_flush, put_table, with_tables};
use crate::jobs::{JobContext, JobError};
use std::sync::Arc;
use tidemark_model::data::blocks::block::BlockError;
use tidemark_model::data::schema::Schema;
use tidemark_proto::v1;
use tidemark_server::work;

/// Rebuilds a whole day. Reads only its raw files, so any other segment may be damaged.
pub(super) async fn rebuilt_from_raw(
    context: &JobContext,
    mut record: DayRecord,
    schema: &Arc<Schema>,
) -> Result<DayRecord, JobError> {
    let mut tables = Vec::new();
    for segment in record.raw_files() {
        let schema = Arc::clone(schema);
        let copies = copy_table(context, &segment, move |flushes| Ok(vec![flushes.copy(&schema, |_| true)?]));
        tables.extend(put_copies(context, &mut record, &segment, copies.await?).await?);
    }
    with_tables(context, record, tables).await
}

/// Rebuilds one site or some buckets, from the tables that queries read.
pub(super) async fn rebuilt_in_part(
    context: &JobContext,
    day: &DayHistory,
    request: &RebuildRequest,
) -> Result<DayRecord, JobError> {
    let mut record = day.next_record();
    let tables = divide_tables(context, &mut record, queried_segments(day), request).await?;
    with_tables(context, record, tables).await
}

/// Returns tables with the same events, in which the requested ones have the new schema.
pub(super) async fn divide_tables(
    context: &JobContext,
    record: &mut DayRecord,
    inputs: Vec<v1::Segment>,
    request: &RebuildRequest,
) -> Result<Vec<v1::Segment>, JobError> {
    let mut tables = Vec::new();
    for segment in inputs {
        if !has_buckets(&segment, &(request.from..request.to)) {
            tables.push(segment);
            continue;
        }
        let footer = context.segments().footer(&segment).await?;
        let request = request.clone();
        let unique = [context.attempt(), context.attempt()];
        let copies =
            copy_table(context, &segment, move |flushes| divide(flushes, &footer, &request, unique)).await?;
        if copies.is_empty() {
            tables.push(segment);
        } else {
            let events: usize = copies.iter().map(TableWriter::event_count).sum();
            assert_eq!(events as u64, segment.rows, "each event is in one copy");
            tables.extend(put_copies(context, record, &segment, copies).await?);
        }
    }
    Ok(tables)
}

/// Reads and verifies a table, and makes its copies on another thread.
async fn copy_table(
    context: &JobContext,
    segment: &v1::Segment,
    copy: impl FnOnce(&VerifiedFlushes) -> Result<Vec<TableWriter>, BlockError> + Send + 'static,
) -> Result<Vec<TableWriter>, ObjectError> {
    let table = context.segments().table(segment).await?;
    let path = segment.path.clone();
    let copies = work::run_on_own_thread(move || {
        copy(&VerifiedFlushes::new(table, &path)?)
            .map_err(|error| SegmentError::Unreadable { path, what: error.to_string() })
    });
    Ok(copies.await?)
}

/// Stores the copies of a table that are not empty. Notes in the record which flushes have moved into them.
async fn put_copies(
    context: &JobContext,
    record: &mut DayRecord,
    original: &v1::Segment,
    copies: Vec<TableWriter>,
) -> Result<Vec<v1::Segment>, JobError> {
    let mut tables = Vec::new();
    for copy in copies {
        let flushes = copy.flushes();
        if flushes.is_empty() {
            continue;
        }
        let table = put_table(context, record.start(), copy).await?;
        record.map_raw_events(|raw| {
            let has_moved =
                raw.path == original.path && flush_id(raw).is_some_and(|flush| flushes.contains(&flush));
            Some(if has_moved { moved_flush(raw, &table) } else { raw.clone() })
        });
        tables.push(table);
    }
    Ok(tables)
}

/// Divides a table into the requested events under the new schema, and the others under its own. Returns nothing if the table can stay.
fn divide(
    flushes: &VerifiedFlushes,
    footer: &Footer,
    request: &RebuildRequest,
    unique: [u64; 2],
) -> Result<Vec<TableWriter>, BlockError> {
    if *footer.schema() == request.schema {
        return Ok(Vec::new());
    }
    let (requested, others) = if footer.sites().all(|site| request.includes_site(site)) {
        (
            flushes.copy(&request.schema, |(bucket, _)| request.includes(bucket))?,
            flushes.copy(footer.schema(), |(bucket, _)| !request.includes(bucket))?,
        )
    } else {
        let is_requested = |bucket, site: &str| request.includes(bucket) && request.includes_site(site);
        (
            flushes.excerpt(&request.schema, unique[0], is_requested)?,
            flushes.excerpt(footer.schema(), unique[1], |bucket, site| !is_requested(bucket, site))?,
        )
    };
    Ok(if requested.event_count() == 0 { Vec::new() } else { vec![others, requested] })
}
