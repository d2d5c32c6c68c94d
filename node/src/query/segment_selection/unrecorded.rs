//! Days from before a visit had a channel. Without a gap, a filter on it would show them as days without readers.

use super::SelectedSegments;
use std::collections::BTreeSet;
use tidemark_history::day::DayStart;
use tidemark_history::format::table::is_table;
use tidemark_model::data::schema::{DEPTH_MARKS, LATEST_DIMENSIONS, Schema};
use tidemark_proto::v1::Cause;

/// Dimensions of a query that came after 0.5.0, and the days whose files lack them.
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

    /// Notes a cold table with events of the site. Returns false if it lacks a name of the user, which raw events may have.
    pub(crate) fn check(&mut self, stored: &Schema, days: &[DayStart]) -> bool {
        if self.defaults.iter().any(|name| stored.dimension_index(name).is_none()) {
            self.days.extend(days);
        }
        self.own.iter().all(|name| stored.dimension_index(name).is_some())
    }

    pub(crate) fn add_gap(mut self, mut files: SelectedSegments) -> SelectedSegments {
        if self.defaults.is_empty() {
            return files;
        }
        self.days.extend(files.segments.iter().filter(|file| !is_table(&file.segment)).map(|file| file.day));
        if let Some((first, last)) = self.days.first().zip(self.days.last()) {
            let names = self.defaults.join(" or ");
            let text = format!(
                "{first} to {last} (UTC) did not record {names}: ask for later days, or by visit_source"
            );
            files.gaps.note(Cause::NotKept, text);
        }
        files
    }
}
