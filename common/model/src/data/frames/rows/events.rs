//! Stored events as the input of measures.

use crate::data::frames::active::INTERVAL_MS;
use crate::data::frames::column::{Column, RowSet};
use crate::data::frames::dictionary::Dictionary;
use crate::data::frames::frame::{EventColumns, EventNames};
use crate::data::frames::measure::unique::PendingHashes;
use crate::data::frames::measure::{MeasureColumn, TargetRows};
use crate::data::schema::{Measure, Schema};
use crate::data::time::BUCKET_SECONDS;
use std::sync::Arc;

/// Kind, visitor and values of events.
#[derive(Debug)]
pub struct MeasuredEvents {
    schema: Arc<Schema>,
    kinds: Dictionary,
    columns: EventColumns,
}

impl MeasuredEvents {
    /// Makes events of these kinds, without visitors and values. `ids` has the id of each event's kind in `kinds`.
    pub fn new(schema: Arc<Schema>, kinds: Dictionary, ids: &[u32]) -> Self {
        let unset = Column::Zeros(ids.len());
        let mut kind = Column::default();
        kind.extend(ids.iter().map(|&id| u64::from(id)));
        let values = vec![unset.clone(); schema.values().len()];
        Self {
            schema,
            kinds,
            columns: EventColumns {
                kind,
                interval: unset.clone(),
                millis: unset.clone(),
                visitor: unset.clone(),
                values,
                more: unset,
            },
        }
    }

    /// Sets the hash of each event's visitor, or 0.
    pub fn set_visitors(&mut self, hashes: Vec<u64>) {
        assert_eq!(hashes.len(), self.columns.kind.len(), "each event has an entry");
        self.columns.visitor = Column::U64(hashes);
    }

    /// Sets the time of each event, in milliseconds since the Unix epoch.
    pub fn set_times(&mut self, times_ms: &[u64]) {
        assert_eq!(times_ms.len(), self.columns.kind.len(), "each event has an entry");
        let offsets = times_ms.iter().map(|time_ms| (time_ms % (u64::from(BUCKET_SECONDS) * 1_000)) as u32);
        self.columns.interval =
            Column::U32(offsets.clone().map(|offset| offset / INTERVAL_MS as u32).collect());
        self.columns.millis = Column::U32(offsets.map(|offset| offset % INTERVAL_MS as u32).collect());
    }

    /// Sets a value of the schema by its position: for each event the number plus one, or 0.
    pub fn set_value(&mut self, at: usize, plus_one: Vec<u64>) {
        assert_eq!(plus_one.len(), self.columns.kind.len(), "each event has an entry");
        if plus_one.iter().any(|&value| value != 0) {
            self.columns.values[at] = Column::U64(plus_one);
        }
    }

    /// Returns `len` rows of a measure. Each event is added to its row in `to`.
    pub fn column(&self, measure: &Measure, to: &[u32], len: usize) -> MeasureColumn {
        let mut column = MeasureColumn::new(&measure.aggregate);
        column.resize(len);
        self.add_to(&mut column, measure, &self.columns.kind.all(), to);
        column
    }

    /// Adds events to a measure: event `i` of `from` to row `to[i]`.
    pub(super) fn add_to(&self, column: &mut MeasureColumn, measure: &Measure, from: &RowSet, to: &[u32]) {
        let mut pending = PendingHashes::default();
        let rows = match to {
            [first, rest @ ..] if rest.iter().all(|row| row == first) => TargetRows::All(*first),
            _ => TargetRows::Each(to),
        };
        let names = EventNames { schema: &self.schema, kinds: &self.kinds, more: None };
        self.columns.merge_into(from, names, measure, rows, (column, &mut pending));
        column.finish(&mut pending);
    }
}
