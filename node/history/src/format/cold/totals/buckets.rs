//! Totals of a whole site for each bucket of a slice.
//!
//! A chart by the hour, the last 24 hours, and a day of another time zone all divide a slice, so that its own totals do not fit. These merge into
//! any such span. They follow from the events, so a reader may ignore them.

use super::BATCH_EVENTS;
use crate::format::SegmentError;
use crate::format::cold::footer::{BucketsPlace, Chunk};
use crate::format::cold::scan::event_rows::EventRows;
use crate::format::cold::section::SectionReader;
use crate::format::cold::slice::{Events, KIND, Slice, SliceHead, Visitors};
use std::sync::Arc;
use tidemark_model::data::frames::measure::unique::PendingHashes;
use tidemark_model::data::frames::measure::{MeasureColumn, NO_ROW};
use tidemark_model::data::schema::{Aggregate, Measure, Schema};

/// Average events of a bucket from which it gets sketches, too. The set of a smaller one would be a large share of its bytes.
const SKETCHES_FROM_EVENTS: usize = 2_048;

pub(in crate::format::cold) struct BucketTotals {
    /// By bucket. One with events has a row in an answer, even if no measure counts them.
    pub(in crate::format::cold) events: Vec<u64>,
    /// Each with its position in the schema.
    pub(in crate::format::cold) measures: Vec<(usize, MeasureColumn)>,
    pub(in crate::format::cold) has_sketches: bool,
}

impl BucketTotals {
    /// Adds up the events of a slice, if it is large enough for totals.
    pub(in crate::format::cold) fn choose(slice: &Slice, schema: &Schema) -> Option<Self> {
        let head = slice.head;
        let events = slice.events.as_ref().filter(|_| slice.totals.is_some() && head.bucket_count() > 1)?;
        Some(Self::new(slice, events, schema, is_worth_sketches(&head)))
    }

    fn new(slice: &Slice, events: &Events, schema: &Schema, has_sketches: bool) -> Self {
        let mut counts = vec![0; slice.head.bucket_count() as usize];
        for &bucket in &events.bucket {
            counts[bucket as usize] += 1;
        }
        let stored =
            schema.measures().iter().enumerate().filter(|(_, measure)| has_sketches || is_sum(measure));
        let measures = stored
            .map(|(at, measure)| (at, add_up(slice, events, schema, measure, (&events.bucket, counts.len()))))
            .collect();
        Self { events: counts, measures, has_sketches }
    }
}

/// Visitors who are only numbers within their slice get no sketches, which would take more bytes than these.
pub(super) fn is_worth_sketches(head: &SliceHead) -> bool {
    head.events >= SKETCHES_FROM_EVENTS * head.bucket_count() as usize
        && !matches!(head.visitors, Visitors::Numbers(_))
}

/// Returns a measure by group, given the group of each event and the number of groups.
pub(super) fn add_up(
    slice: &Slice,
    events: &Events,
    schema: &Schema,
    measure: &Measure,
    (groups, len): (&[u32], usize),
) -> MeasureColumn {
    let mut column = MeasureColumn::new(&measure.aggregate);
    column.resize(len);
    let counts: Vec<bool> = slice.keys[KIND].iter().map(|kind| measure.counts(kind)).collect();
    let values =
        measure.aggregate.value().and_then(|name| Some(&events.values[schema.value_index(name)?][..]));
    if !counts.contains(&true) || values.is_some_and(<[u64]>::is_empty) {
        return column;
    }
    let mut pending = PendingHashes::default();
    for (first, groups) in (0..).step_by(BATCH_EVENTS).zip(groups.chunks(BATCH_EVENTS)) {
        let batch = first..first + groups.len();
        let row = |(event, &group)| if counts[events.key(KIND, event)] { group } else { NO_ROW };
        let rows = EventRows::Single(batch.clone().zip(groups).map(row).collect());
        match (&mut column, values.map(|values| &values[batch.clone()])) {
            (MeasureColumn::Integers(sums), None) => rows.count(sums),
            (MeasureColumn::Integers(sums), Some(values)) => rows.add_values(values, sums),
            (MeasureColumn::Moments(..), _) => unreachable!("no file stores moments"),
            (MeasureColumn::Distributions(all), values) => {
                rows.record_values(values.unwrap_or_default(), all, pending.memory())
            }
            (MeasureColumn::Uniques(sets), _) => rows.add_visitors(
                &Vec::from_iter(batch.map(|event| events.listed_visitor(event))),
                sets,
                &mut pending,
            ),
        }
    }
    column.finish(&mut pending);
    column
}

const fn is_sum(measure: &Measure) -> bool {
    matches!(measure.aggregate, Aggregate::Count | Aggregate::Sum(_))
}

impl BucketsPlace {
    /// Returns the chunk for a measure of the schema, if the buckets have it.
    pub(in crate::format::cold) fn chunk(&self, schema: &Schema, measure: usize) -> Option<Chunk> {
        if is_sum(&schema.measures()[measure]) {
            return Some(Chunk::BucketSums(measure as u8));
        }
        self.has_sketches.then_some(Chunk::BucketSketches(measure as u8, self.entries.range.start as u32))
    }
}

impl SectionReader {
    /// Returns a row for each bucket.
    pub(in crate::format::cold) fn bucket_totals(
        &mut self,
        place: &BucketsPlace,
        measure: usize,
    ) -> Result<MeasureColumn, SegmentError> {
        match place.chunk(self.footer.schema(), measure) {
            Some(sums @ Chunk::BucketSums(_)) => {
                Ok(MeasureColumn::Integers(self.numbers(sums, &place.entries)?.to_wide()))
            }
            Some(sketches) => self.measure_column(sketches, measure, place.entries.range.len()),
            None => unreachable!("a plan reads only the measures that buckets have"),
        }
    }

    /// Returns a description if the totals of the buckets of the slice at a position do not follow from its events.
    pub(crate) fn bucket_inconsistency(
        &mut self,
        position: usize,
        slice: &Slice,
    ) -> Result<Option<&'static str>, SegmentError> {
        let index = Arc::clone(&self.index);
        let (Some(place), Some(events)) = (&index.slices[position].buckets, &slice.events) else {
            return Ok(None);
        };
        let expected = BucketTotals::new(slice, events, self.footer.schema(), place.has_sketches);
        let mut differs = self.numbers(Chunk::BucketEvents, &place.entries)?.to_wide() != expected.events;
        for (measure, column) in expected.measures {
            differs |= self.bucket_totals(place, measure)?.to_wire() != column.to_wire();
        }
        Ok(differs.then_some("other totals of five minutes"))
    }
}
