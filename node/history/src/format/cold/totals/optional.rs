//! Totals that a slice gets if they are worth their bytes: those by bucket, and sketches of the visitors of each key.
//!
//! A chart by the hour, the last 24 hours, and a day of another time zone all divide a slice, and a reader of the morning may come back in the
//! evening. These totals merge into any such span. They follow from the events, so a reader may ignore them.

use super::BATCH_EVENTS;
use super::grouping::{Grouping, MAX_BUCKET_KEYS, MAX_SKETCHED_KEYS};
use crate::format::SegmentError;
use crate::format::cold::footer::IndexedSlice;
use crate::format::cold::section::SectionReader;
use crate::format::cold::slice::{DIMENSIONS, Events, Slice, SliceHead, Visitors, more_field};
use std::borrow::Cow;
use std::sync::Arc;
use tidemark_model::data::frames::measure::unique::{EXACT_MAX, PendingHashes};
use tidemark_model::data::frames::measure::{MeasureColumn, add_by_key};
use tidemark_model::data::schema::{Aggregate, Measure, Schema};

/// Average events of a bucket from which a slice is busy. The set of a smaller bucket would be a large share of its bytes.
const BUSY_BUCKET_EVENTS: usize = 2_048;

/// Most bytes of the sketches of all keys for each event.
const MAX_BYTES_PER_EVENT: usize = 6;

/// Dimensions that divide readers into a few groups. A filter on one of them keeps much of a slice, so a scan of its events costs most.
const READER_GROUPS: [&str; 3] = ["reader", "loyalty", "device"];

/// Totals in one grouping.
pub(in crate::format::cold) struct OptionalTotals {
    pub(in crate::format::cold) grouping: Grouping,
    /// By row, if the rows are buckets.
    pub(in crate::format::cold) events: Vec<u64>,
    /// Each with its position in the schema.
    pub(in crate::format::cold) measures: Vec<(usize, MeasureColumn)>,
}

impl OptionalTotals {
    /// Adds up the events of a slice, if it is large enough for totals.
    pub(in crate::format::cold) fn choose(slice: &Slice, schema: &Schema) -> Vec<Self> {
        let is_busy = is_busy(&slice.head);
        let mut groupings = Vec::new();
        if slice.totals.is_some() && slice.head.bucket_count() > 1 {
            groupings.push(Grouping::by_bucket(None));
            for (field, name) in (DIMENSIONS..).zip(schema.dimensions()) {
                let has_few_keys = (2..=MAX_BUCKET_KEYS).contains(&slice.keys[field].len());
                if is_busy && has_few_keys && READER_GROUPS.contains(&name.as_str()) {
                    groupings.push(Grouping::by_bucket(Some(field)));
                }
            }
        }
        groupings.extend(sketched_fields(slice, schema).into_iter().map(Grouping::by_key));
        Self::new(slice, schema, &groupings, is_busy)
    }

    fn new(slice: &Slice, schema: &Schema, groupings: &[Grouping], has_bucket_sketches: bool) -> Vec<Self> {
        let Some(events) = &slice.events else { return Vec::new() };
        let rows = Vec::from_iter(groupings.iter().map(|&grouping| EventRows::new(slice, events, grouping)));
        let mut all = Vec::new();
        for (&grouping, rows) in groupings.iter().zip(&rows) {
            let events = if grouping.by_bucket { rows.count_events() } else { Vec::new() };
            all.push(Self { grouping, events, measures: Vec::new() });
        }
        for (at, measure) in schema.measures().iter().enumerate() {
            let has_measure = |grouping: Grouping| match measure.aggregate {
                Aggregate::Count | Aggregate::Sum(_) => grouping.by_bucket,
                Aggregate::Distribution(_) => grouping == Grouping::by_bucket(None) && has_bucket_sketches,
                _ if grouping.by_bucket => has_bucket_sketches,
                _ => measure.aggregate == Aggregate::Unique,
            };
            let (totals, rows): (Vec<&mut Self>, Vec<&EventRows<'_>>) =
                all.iter_mut().zip(&rows).filter(|(totals, _)| has_measure(totals.grouping)).unzip();
            for (totals, column) in totals.into_iter().zip(add_up(slice, events, schema, measure, &rows)) {
                totals.measures.push((at, column));
            }
        }
        all
    }
}

/// Visitors who are only numbers within their slice get no sketches, which would take more bytes than these.
pub(in crate::format::cold) fn is_busy(head: &SliceHead) -> bool {
    head.events >= BUSY_BUCKET_EVENTS * head.bucket_count() as usize
        && !matches!(head.visitors, Visitors::Numbers(_))
}

/// Returns the fields whose keys get sketches, the smallest first.
fn sketched_fields(slice: &Slice, schema: &Schema) -> Vec<usize> {
    let Some(totals) = slice.totals.as_ref().filter(|_| is_busy(&slice.head)) else { return Vec::new() };
    let bytes = |field: usize| -> usize {
        let uniques = schema
            .measures()
            .iter()
            .zip(&totals.0)
            .filter(|(measure, _)| measure.aggregate == Aggregate::Unique);
        let visitors = uniques.flat_map(|(_, totals)| &totals.by_key[field]);
        visitors.map(|&count| (count as usize).min(EXACT_MAX) * size_of::<u64>()).sum()
    };
    let mut fields = Vec::from_iter(
        (DIMENSIONS..more_field(schema))
            .filter(|&field| (2..=MAX_SKETCHED_KEYS).contains(&slice.keys[field].len())),
    );
    fields.sort_by_cached_key(|&field| bytes(field));
    let mut room = MAX_BYTES_PER_EVENT * slice.head.events;
    let fitting = fields.into_iter().map_while(|field| {
        room = room.checked_sub(bytes(field))?;
        Some(field)
    });
    fitting.collect()
}

/// Rows of a grouping.
struct EventRows<'a> {
    by_event: Cow<'a, [u32]>,
    len: usize,
}

impl<'a> EventRows<'a> {
    fn new(slice: &Slice, events: &'a Events, grouping: Grouping) -> Self {
        let keys = grouping.field.map_or(1, |field| slice.keys[field].len());
        let buckets = if grouping.by_bucket { slice.head.bucket_count() } else { 1 };
        let by_event = match grouping.field {
            None => Cow::Borrowed(&events.bucket[..]),
            Some(field) if keys > 1 && !grouping.by_bucket => Cow::Borrowed(&events.keys[field][..]),
            Some(field) => {
                let rows = events.bucket.iter().enumerate();
                rows.map(|(event, &bucket)| events.key(field, event) as u32 * buckets + bucket % buckets)
                    .collect()
            }
        };
        Self { by_event, len: keys * buckets as usize }
    }

    fn count_events(&self) -> Vec<u64> {
        let mut counts = vec![0; self.len];
        for &row in &*self.by_event {
            counts[row as usize] += 1;
        }
        counts
    }
}

/// Returns a measure in each of these groupings.
fn add_up(
    slice: &Slice,
    events: &Events,
    schema: &Schema,
    measure: &Measure,
    groupings: &[&EventRows<'_>],
) -> Vec<MeasureColumn> {
    let mut columns = Vec::new();
    for rows in groupings {
        let mut column = MeasureColumn::new(&measure.aggregate);
        column.resize(rows.len);
        columns.push((column, PendingHashes::default()));
    }
    let inputs = super::Inputs::new(slice, events, schema, measure, Measure::counts);
    let mut batch = Vec::new();
    for first in (0..if groupings.is_empty() { 0 } else { inputs.len }).step_by(BATCH_EVENTS) {
        inputs.read(first..inputs.len.min(first + BATCH_EVENTS), &mut batch);
        for ((column, pending), rows) in columns.iter_mut().zip(groupings) {
            match column {
                MeasureColumn::Integers(sums) => add_by_key(&batch, &rows.by_event, sums),
                MeasureColumn::Uniques(sets) => {
                    for &(event, hash) in &batch {
                        pending.insert(sets, rows.by_event[event], hash);
                    }
                }
                MeasureColumn::Distributions(distributions) => {
                    for &(event, value) in &batch {
                        distributions[rows.by_event[event] as usize].record(value);
                    }
                }
                MeasureColumn::Moments(..) => unreachable!("no file stores moments"),
            }
        }
    }
    let finished = columns.into_iter().map(|(mut column, mut pending)| {
        column.finish(&mut pending);
        column
    });
    finished.collect()
}

impl SectionReader {
    /// Returns a description if the optional totals of the slice at a position do not follow from its events.
    pub(crate) fn totals_inconsistency(
        &mut self,
        position: usize,
        slice: &Slice,
    ) -> Result<Option<&'static str>, SegmentError> {
        let index = Arc::clone(&self.index);
        let stored = &index.slices[position];
        let Some(place) = &stored.totals else { return Ok(None) };
        let sketched =
            (0..slice.keys.len()).filter(|&field| stored.has_sketches(field)).map(Grouping::by_key);
        let groupings = Vec::from_iter(
            place.by_bucket.iter().map(|buckets| Grouping::by_bucket(buckets.field)).chain(sketched),
        );
        let has_sketches = place.by_bucket.iter().any(|buckets| buckets.has_sketches);
        for expected in OptionalTotals::new(slice, self.footer.schema(), &groupings, has_sketches) {
            if !self.has_totals(stored, &expected)? {
                let by_bucket = expected.grouping.by_bucket;
                return Ok(Some(if by_bucket {
                    "other totals of five minutes"
                } else {
                    "other visitors by a dimension"
                }));
            }
        }
        Ok(None)
    }

    fn has_totals(&mut self, slice: &IndexedSlice, expected: &OptionalTotals) -> Result<bool, SegmentError> {
        let OptionalTotals { grouping, events, measures } = expected;
        if let Some(place) = slice.buckets(grouping.field).filter(|_| grouping.by_bucket)
            && self.numbers(place.events_chunk(), &place.entries)?.to_wide() != *events
        {
            return Ok(false);
        }
        for (measure, expected) in measures {
            let Some(column) = slice.totals_column(self.footer.schema(), *grouping, *measure) else {
                continue;
            };
            let all = Vec::from_iter(0..column.rows.range.len() as u32);
            if self.totals_at(column, &all)?.to_wire() != expected.to_wire() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Totals;
    use super::*;
    use crate::format::cold::fuzzing::seal;
    use crate::format::cold::{ColdFooter, ColdWriter, Layout, LocalDay, SliceBuilder, TextIds};
    use tidemark_model::data::blocks::event_table::EventTable;
    use tidemark_model::data::blocks::sharding::ShardCount;
    use tidemark_model::data::calendar::Calendar;
    use tidemark_model::data::frames::dictionary::mix;
    use tidemark_model::data::time::{BucketStart, EventTime};

    const EVENTS: usize = 8_000;

    fn schema() -> Arc<Schema> {
        Arc::new(
            Schema::new(vec!["device".to_owned()], vec!["visitors=unique(visitor)".parse().unwrap()])
                .unwrap(),
        )
    }

    /// Returns two buckets in which each visitor has one device.
    fn slice(devices: usize, visitors: usize) -> Slice {
        let numbers = (0..EVENTS).map(|at| at % visitors);
        let events = EventTable {
            texts: (0..=devices).map(|number| number.to_string()).collect(),
            url: vec![1; EVENTS],
            kind: vec![1; EVENTS],
            salt: vec![0; EVENTS],
            time_ms: (0..EVENTS as i64).map(|at| at % 2 * 300_000).collect(),
            visitor: numbers.clone().map(|number| mix(number as u64 + 1)).collect(),
            dimensions: vec![numbers.map(|number| (number % devices) as u32 + 1).collect()],
            ..EventTable::default()
        };
        let mut builder = SliceBuilder::new(
            &schema(),
            LocalDay::of(BucketStart::containing(EventTime::EPOCH), &Calendar::default()),
        );
        builder.push_events(&events, &Vec::from_iter(0..EVENTS as u32), &mut TextIds::default());
        let slice = builder.finish().unwrap();
        Slice { totals: Totals::of(&slice, &schema()), ..slice }
    }

    #[test]
    fn keys_and_bytes_are_limited() {
        let most = EVENTS * MAX_BYTES_PER_EVENT / size_of::<u64>();
        for (devices, visitors, fields) in [
            (MAX_SKETCHED_KEYS, most, 1),
            (MAX_SKETCHED_KEYS + 1, most, 0),
            (MAX_SKETCHED_KEYS, most + 1, 0),
            (1, most, 0),
        ] {
            assert_eq!(
                sketched_fields(&slice(devices, visitors), &schema()).len(),
                fields,
                "{devices} {visitors}"
            );
        }
    }

    #[test]
    fn only_groups_of_readers_with_few_keys_get_buckets() {
        for (devices, fields) in
            [(1, vec![]), (MAX_BUCKET_KEYS, vec![DIMENSIONS]), (MAX_BUCKET_KEYS + 1, vec![])]
        {
            let all = OptionalTotals::choose(&slice(devices, 100), &schema());
            let by_bucket = all.iter().filter(|totals| totals.grouping.by_bucket);
            assert_eq!(
                Vec::from_iter(by_bucket.filter_map(|totals| totals.grouping.field)),
                fields,
                "{devices}"
            );
        }
    }

    #[test]
    fn sketches_of_keys_and_buckets_that_lack_a_visitor_are_noticed() {
        let mut writer = ColdWriter::new(&schema(), ShardCount::DEFAULT, Layout::PACKED).unwrap();
        writer.push("a.example", slice(3, 100)).unwrap();
        let (segment, file) = seal(&writer.finish().unwrap().0.bytes).unwrap();
        let footer = ColdFooter::parse(
            &segment,
            &file.slice(file.len() - segment.footer_bytes as usize..),
            ShardCount::DEFAULT,
        )
        .unwrap();
        let mut section = SectionReader::of_bytes(&footer, 0, file).unwrap();
        for (visitors, differs) in [(100, false), (101, true)] {
            let slice = slice(3, visitors);
            assert_eq!(section.totals_inconsistency(0, &slice).unwrap().is_some(), differs);
            let stored = Arc::clone(&section.index);
            for grouping in [
                Grouping::by_key(DIMENSIONS),
                Grouping::by_bucket(None),
                Grouping::by_bucket(Some(DIMENSIONS)),
            ] {
                let expected = OptionalTotals::new(&slice, &schema(), &[grouping], true).remove(0);
                assert_eq!(
                    section.has_totals(&stored.slices[0], &expected).unwrap(),
                    !differs,
                    "{grouping:?}"
                );
            }
        }
    }
}
