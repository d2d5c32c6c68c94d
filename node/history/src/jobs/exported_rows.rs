//! Five-minute rows and rows of days, made from tables for other programs.
//!
//! Invariant: an export writes no record, so it changes no answer.

use super::files::inputs::{SegmentInput, by_schema};
use super::files::row_files::{make_five_minutes, make_rows};
use super::{JobContext, JobError};
use crate::catalog::{DayForm, DayHistory};
use crate::day::DayStart;
use crate::format::table::is_table;
use crate::store::paths::{DaySegment, ObjectPath};
use futures::future::BoxFuture;
use tidemark_model::cluster::member::NodeId;
use tidemark_proto::v1;

/// Returns segments with the rows of a compacted day. For cold tables it writes them, and garbage collection deletes them a day later.
///
/// # Errors
/// See [`JobError`].
pub fn rows_of_day<'a>(
    context: &'a JobContext,
    day: &'a DayHistory,
) -> BoxFuture<'a, Result<Vec<v1::Segment>, JobError>> {
    Box::pin(async move {
        match day.form() {
            DayForm::Commits | DayForm::Expired => Ok(Vec::new()),
            DayForm::Compacted { .. } | DayForm::Cold { .. } => {
                let groups = context.loader.cold_groups(day).await?;
                Ok(make_rows(context, &day.division(), &groups, false).await?.days)
            }
            DayForm::Rows { days, .. } => Ok(days.clone()),
        }
    })
}

/// Returns segments with the five-minute rows of a day's segment. For a table it writes them. Garbage collection deletes them a day later.
///
/// # Errors
/// See [`JobError`]. Retries are idempotent.
pub fn five_minute_rows<'a>(
    context: &'a JobContext,
    day: DayStart,
    segment: &'a v1::Segment,
) -> BoxFuture<'a, Result<Vec<v1::Segment>, JobError>> {
    Box::pin(async move {
        if !is_table(segment) {
            return Ok(vec![segment.clone()]);
        }
        let footer = context.segments().footer(segment).await?;
        let groups = by_schema(vec![SegmentInput::whole(footer, segment)]);
        // The rows are a function of the table and the name, so repeated calls write the same objects.
        let writer: &NodeId = &context.settings.writer;
        let path = |n| {
            ObjectPath::DayFiveMinutes(DaySegment {
                day,
                writer: writer.clone(),
                attempt: segment.checksum,
                n,
            })
        };
        make_five_minutes(context, &groups, path).await
    })
}
