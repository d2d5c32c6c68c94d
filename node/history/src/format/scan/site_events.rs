//! Reads the single events of one site from a table, for `verify`, `rebuild` and `forget`.
//!
//! A table is sorted by site, so this needs only a few of its row groups. The caller chooses the columns: names that the table's schema lacks
//! come from the column `more`.

use super::plan::{GroupPlan, ReadPlan};
use super::read::TextRows;
use super::table::TableReader;
use super::verified_columns::VerifiedColumns;
use crate::format::fetched_ranges::merge_ranges;
use crate::format::table::columns::TableColumn;
use crate::format::{FetchedRanges, SegmentError};
use bytes::Bytes;
use std::iter::repeat_n;
use std::ops::Range;
use tidemark_model::data::blocks::event_table::EventTable;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, EventTime};

/// Dimensions and values of some events, in the order of their columns.
#[derive(Clone, Debug, Default)]
pub(crate) struct ColumnNames {
    pub(crate) dimensions: Vec<String>,
    pub(crate) values: Vec<String>,
}

impl ColumnNames {
    /// Appends the names of a schema that are new.
    pub(crate) fn with(mut self, schema: &Schema) -> Self {
        for (names, more) in
            [(&mut self.dimensions, schema.dimensions()), (&mut self.values, schema.values())]
        {
            for name in more {
                if !names.contains(name) {
                    names.push(name.clone());
                }
            }
        }
        self
    }
}

impl ReadPlan {
    /// Returns the bytes that [`read_events`](Self::read_events) needs.
    pub(crate) fn event_ranges(&self) -> Vec<Range<u64>> {
        let columns = self.groups.iter().flat_map(|plan| &self.segment.groups[plan.group].columns);
        merge_ranges(columns.map(|column| column.bytes.clone()).collect())
    }

    /// Returns the events of the selected sites and buckets by row group, without blocks and properties.
    pub(crate) fn read_events(
        &self,
        names: &ColumnNames,
        parts: Vec<Bytes>,
    ) -> Result<Vec<EventTable>, SegmentError> {
        let fetched = FetchedRanges::new(&self.segment.path, &self.event_ranges(), parts)?;
        let columns = &VerifiedColumns::new(self, &fetched)?;
        let index =
            self.segment.table().ok_or_else(|| columns.unreadable("it has no single events".into()))?;
        let reader = TableReader { columns, index, shared: None };
        self.groups.iter().map(|plan| reader.events(plan, names)).collect()
    }
}

impl TableReader<'_> {
    fn events(&self, plan: &GroupPlan, names: &ColumnNames) -> Result<EventTable, SegmentError> {
        let ReadPlan { segment, selection, .. } = self.columns.plan;
        let group = plan.group;
        let spans = &plan.rows;
        let mut texts = vec![String::new()];
        let mut events = EventTable {
            time_ms: self
                .integers(group, TableColumn::Time, spans)?
                .into_iter()
                .map(|time| time as i64)
                .collect(),
            url: append(&mut texts, self.texts(group, TableColumn::Url, spans)?),
            salt: self.integers(group, TableColumn::Salt, spans)?,
            kind: append(&mut texts, self.texts(group, TableColumn::Kind, spans)?),
            visitor: self.integers(group, TableColumn::Visitor, spans)?,
            more: unless_zeros(append(&mut texts, self.texts(group, TableColumn::More, spans)?)),
            ..EventTable::default()
        };
        for span in spans {
            events.site.extend(repeat_n(texts.len() as u32, span.rows.len()));
            texts.push(segment.groups[group].sites[span.site].site.clone());
        }
        for name in &names.dimensions {
            events.dimensions.push(unless_zeros(append(&mut texts, self.dimension(group, name, spans)?)));
        }
        for name in &names.values {
            events.values.push(unless_zeros(self.value(group, name, spans)?));
        }
        let buckets =
            events.time_ms.iter().map(|&time| BucketStart::containing(EventTime::from_unix_ms(time)));
        let selected: Vec<u32> = (0..)
            .zip(buckets)
            .filter_map(|(at, bucket)| selection.includes_time(bucket).then_some(at))
            .collect();
        events.select(&selected);
        Ok(EventTable { texts, ..events })
    }
}

/// Adds the texts of a column to those of its table. Returns the id of each row.
fn append(texts: &mut Vec<String>, column: TextRows) -> Vec<u32> {
    let first = texts.len() as u32;
    texts.extend(column.texts.iter().map(str::to_owned));
    column.rows.into_iter().map(|id| if id == 0 { 0 } else { first + id }).collect()
}

fn unless_zeros<T: Default + PartialEq>(column: Vec<T>) -> Vec<T> {
    if column.iter().all(|cell| *cell == T::default()) { Vec::new() } else { column }
}
