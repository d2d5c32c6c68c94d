//! Sketches of the visitors of each author, country or other value in a slice.
//!
//! Totals have only the number of these visitors. Numbers add up over anonymous days, but a reader of the morning may come back in the evening.
//! Sketches merge. They follow from the events, so a reader may ignore them.

use super::buckets::{add_up, is_worth_sketches};
use crate::format::SegmentError;
use crate::format::cold::footer::{Chunk, IndexedSlice};
use crate::format::cold::section::SectionReader;
use crate::format::cold::slice::{DIMENSIONS, Slice, more_field};
use std::sync::Arc;
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::measure::unique::EXACT_MAX;
use tidemark_model::data::schema::{Aggregate, Schema};

/// Most bytes of all sketches for each event, before compression.
const MAX_BYTES_PER_EVENT: usize = 6;

/// A field with more keys, such as the headline, has few visitors for each. Their sketches would be a copy of the events.
const MAX_KEYS: usize = 4_096;

/// Returns the fields that get sketches, the smallest first.
pub(in crate::format::cold) fn sketched_fields(slice: &Slice, schema: &Schema) -> Vec<u32> {
    let Some(totals) =
        slice.totals.as_ref().filter(|_| slice.events.is_some() && is_worth_sketches(&slice.head))
    else {
        return Vec::new();
    };
    let bytes = |field: usize| -> usize {
        let visitors = unique_measures(schema).flat_map(|measure| &totals.0[measure].by_key[field]);
        visitors.map(|&count| (count as usize).min(EXACT_MAX) * size_of::<u64>()).sum()
    };
    let mut fields = Vec::from_iter(
        (DIMENSIONS..more_field(schema)).filter(|&field| (2..=MAX_KEYS).contains(&slice.keys[field].len())),
    );
    fields.sort_by_cached_key(|&field| bytes(field));
    let mut room = MAX_BYTES_PER_EVENT * slice.head.events;
    let fitting = fields.into_iter().map_while(|field| {
        room = room.checked_sub(bytes(field))?;
        Some(field as u32)
    });
    fitting.collect()
}

/// Returns the position of each measure of visitors, and its sketch for each key of a field.
pub(in crate::format::cold) fn sketches(
    slice: &Slice,
    schema: &Schema,
    field: usize,
) -> Vec<(usize, MeasureColumn)> {
    let Some(events) = &slice.events else { return Vec::new() };
    let by_key = |at: usize| {
        add_up(slice, events, schema, &schema.measures()[at], (&events.keys[field], slice.keys[field].len()))
    };
    unique_measures(schema).map(|at| (at, by_key(at))).collect()
}

fn unique_measures(schema: &Schema) -> impl Iterator<Item = usize> {
    (0..schema.measures().len()).filter(|&at| schema.measures()[at].aggregate == Aggregate::Unique)
}

impl IndexedSlice {
    pub(in crate::format::cold) fn has_sketches(&self, field: usize) -> bool {
        self.totals.as_ref().is_some_and(|place| place.sketched_fields.contains(&(field as u32)))
            && self.keys[field].range.len() <= MAX_KEYS
    }

    /// Returns the chunk with the sketches of a field's keys for a measure of the schema, if there is one.
    pub(in crate::format::cold) fn sketches(
        &self,
        schema: &Schema,
        field: usize,
        measure: usize,
    ) -> Option<Chunk> {
        let nth = self.totals.as_ref()?.site.range.start as u32;
        (schema.measures()[measure].aggregate == Aggregate::Unique && self.has_sketches(field))
            .then_some(Chunk::KeySketches(field as u8, measure as u8, nth))
    }
}

impl SectionReader {
    /// Returns a description if the sketches of the slice at a position do not follow from its events.
    pub(crate) fn sketch_inconsistency(
        &mut self,
        position: usize,
        slice: &Slice,
    ) -> Result<Option<&'static str>, SegmentError> {
        let index = Arc::clone(&self.index);
        let schema = Arc::clone(self.footer.schema());
        let stored = &index.slices[position];
        for field in (0..slice.keys.len()).filter(|&field| stored.has_sketches(field)) {
            for (measure, expected) in sketches(slice, &schema, field) {
                if let Some(chunk) = stored.sketches(&schema, field, measure)
                    && self.measure_column(chunk, measure, slice.keys[field].len())?.to_wire()
                        != expected.to_wire()
                {
                    return Ok(Some("other visitors by a dimension"));
                }
            }
        }
        Ok(None)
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
            Schema::new(vec!["author".to_owned()], vec!["visitors=unique(visitor)".parse().unwrap()])
                .unwrap(),
        )
    }

    /// Returns two buckets in which each visitor reads one author.
    fn slice(authors: usize, visitors: usize) -> Slice {
        let numbers = (0..EVENTS).map(|at| at % visitors);
        let events = EventTable {
            texts: (0..=authors).map(|number| number.to_string()).collect(),
            url: vec![1; EVENTS],
            kind: vec![1; EVENTS],
            salt: vec![0; EVENTS],
            time_ms: (0..EVENTS as i64).map(|at| at % 2 * 300_000).collect(),
            visitor: numbers.clone().map(|number| mix(number as u64 + 1)).collect(),
            dimensions: vec![numbers.map(|number| (number % authors) as u32 + 1).collect()],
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
        for (authors, visitors, fields) in
            [(MAX_KEYS, most, 1), (MAX_KEYS + 1, most, 0), (MAX_KEYS, most + 1, 0), (1, most, 0)]
        {
            assert_eq!(
                sketched_fields(&slice(authors, visitors), &schema()).len(),
                fields,
                "{authors} {visitors}"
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
            assert_eq!(section.sketch_inconsistency(0, &slice(3, visitors)).unwrap().is_some(), differs);
            assert_eq!(section.bucket_inconsistency(0, &slice(3, visitors)).unwrap().is_some(), differs);
        }
    }
}
