//! Five-minute rows and rows of days, made from tables for other programs.
//!
//! Owns: making these rows.
//! Does not own: listing segments (`tidemark segments`), retention periods (`retention`).

use super::files::inputs::{SegmentInput, by_schema};
use crate::catalog::{DayForm, DayHistory};
use crate::day::DayStart;
use crate::format::table::is_table;
use crate::jobs::compact::{CompactError, Compactor};
use crate::store::Store;
use crate::store::paths::{DaySegment, ObjectPath};
use futures::future::BoxFuture;
use tidemark_model::cluster::member::NodeId;
use tidemark_proto::v1;

impl Compactor {
    /// Writes rows to another store, so that read access to the history is enough. Such a compactor must only export rows.
    #[must_use]
    pub fn exporting_to(mut self, output: Store) -> Self {
        self.loader.segment_store.output = output;
        self
    }

    /// Returns segments with the rows of a compacted day. For cold tables it writes them, and garbage collection deletes them a day later.
    ///
    /// # Errors
    /// See [`CompactError`].
    pub fn rows_of_day<'a>(
        &'a self,
        day: &'a DayHistory,
    ) -> BoxFuture<'a, Result<Vec<v1::Segment>, CompactError>> {
        Box::pin(async move {
            match day.form() {
                DayForm::Commits | DayForm::Expired => Ok(Vec::new()),
                DayForm::Compacted { .. } | DayForm::Cold { .. } => {
                    let groups = self.loader.cold_groups(day).await?;
                    Ok(self.make_rows(&day.division(), &groups, false).await?.days)
                }
                DayForm::Rows { days, .. } | DayForm::DayRows { days } => Ok(days.clone()),
            }
        })
    }

    /// Returns segments with the five-minute rows of a day's segment. For a table it writes them. Unless a replacement names them, garbage collection deletes
    /// them a day later.
    ///
    /// # Errors
    /// See [`CompactError`]. Retries are idempotent.
    pub fn five_minute_rows<'a>(
        &'a self,
        day: DayStart,
        segment: &'a v1::Segment,
    ) -> BoxFuture<'a, Result<Vec<v1::Segment>, CompactError>> {
        Box::pin(async move {
            if !is_table(segment) {
                return Ok(vec![segment.clone()]);
            }
            let footer = self.loader.segment_store.footer(segment).await?;
            let groups = by_schema(vec![SegmentInput::whole(footer, segment)]);
            // The rows are a function of the table and the name, so repeated calls write the same objects.
            let writer: &NodeId = &self.settings.writer;
            let path = |n| {
                ObjectPath::DayFiveMinutes(DaySegment {
                    day,
                    writer: writer.clone(),
                    attempt: segment.checksum,
                    n,
                })
            };
            self.make_five_minutes(&groups, path).await
        })
    }
}
