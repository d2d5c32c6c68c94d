//! Days from before a visit had a channel. Without a gap, a filter on it would show them as days without readers.

use super::SelectedSegments;
use futures::future::join_all;
use std::collections::BTreeSet;
use tidemark_history::day::DayStart;
use tidemark_history::reader::Reader;
use tidemark_model::data::schema::{DEPTH_MARKS, LATEST_DIMENSIONS, Schema};
use tidemark_proto::v1::Cause;

/// The [latest dimensions](LATEST_DIMENSIONS) in a query, and the days whose files lack them.
pub(crate) struct UnrecordedDays<'a> {
    defaults: Vec<&'a str>,
    own: Vec<&'a str>,
    days: BTreeSet<DayStart>,
}

impl<'a> UnrecordedDays<'a> {
    pub(crate) fn new(dimensions: &BTreeSet<&'a str>, schema: &Schema) -> Self {
        let latest = dimensions.iter().copied().filter(|name| LATEST_DIMENSIONS.contains(name));
        let (own, mut defaults): (Vec<_>, Vec<_>) = latest.partition(|name| schema.is_own_default(name));
        // Its counts are only compared with each other.
        defaults.retain(|name| *name != DEPTH_MARKS);
        Self { defaults, own, days: BTreeSet::new() }
    }

    /// Notes a file with events of the site. Returns false if it lacks a name of the user, which raw events may have.
    pub(crate) fn check(&mut self, stored: &Schema, days: &[DayStart]) -> bool {
        if self.defaults.iter().any(|name| stored.dimension_index(name).is_none()) {
            self.days.extend(days);
        }
        self.own.iter().all(|name| stored.dimension_index(name).is_some())
    }

    /// Notes the days of the other files, and names all days in a gap.
    pub(crate) async fn add_gap(mut self, files: &mut SelectedSegments, reader: &Reader) {
        if self.defaults.is_empty() {
            return;
        }
        // The first file of a day is its oldest, so it lacks whatever a later one lacks.
        let oldest = Vec::from_iter(files.segments.chunk_by(|a, b| a.day == b.day).map(|day| &day[0]));
        let schemas = join_all(oldest.iter().map(|file| reader.schema(&file.segment))).await;
        for (file, schema) in oldest.into_iter().zip(schemas) {
            // The scan reports a file that cannot be read.
            if let Ok(stored) = schema {
                self.check(&stored, &[file.day]);
            }
        }
        if let Some((first, last)) = self.days.first().zip(self.days.last()) {
            let names = self.defaults.join(" or ");
            let text = format!(
                "{first} to {last} (UTC) did not record {names}: ask for later days, or by visit_source"
            );
            files.gaps.note(Cause::NotKept, text);
        }
    }
}
