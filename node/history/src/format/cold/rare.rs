//! Copies of the events of rare kinds: they spare a question about conversions the columns of all views.
//!
//! Each column has a plain number for each event: the position of its key or bucket, its value, and its visitor's number or entry in the list.
//! The copies follow from the events, so a reader may ignore them.

use super::footer::EventColumn;
use super::section::SectionReader;
use super::slice::{Events, KIND, Slice, Visitors};
use crate::format::SegmentError;
use std::sync::Arc;

/// At most one in this many events is copied, the rarest kinds first.
const EVENTS_PER_COPY: usize = 50;
/// The index names the other kinds. A slice with more of them has no copies.
const MAX_COMMON_KINDS: usize = 32;

/// Events of a slice that are of none of its common kinds.
pub(super) struct RareEvents {
    pub(super) common_kinds: Vec<String>,
    pub(super) len: usize,
    pub(super) columns: Vec<(EventColumn, Vec<u64>)>,
}

impl RareEvents {
    /// Copies the rare events of a slice, if it is large enough for totals.
    pub(super) fn choose(slice: &Slice) -> Option<Self> {
        let events = slice.events.as_ref().filter(|_| slice.totals.is_some())?;
        let mut kinds: Vec<(usize, &String)> = slice.keys[KIND].iter().map(|kind| (0, kind)).collect();
        for event in 0..slice.head.events {
            kinds[events.key(KIND, event)].0 += 1;
        }
        kinds.sort_unstable();
        let mut common_kinds = Vec::new();
        let mut copies = 0;
        for (count, kind) in kinds {
            copies += count;
            if copies > slice.head.events / EVENTS_PER_COPY {
                common_kinds.push(kind.clone());
            }
        }
        (common_kinds.len() <= MAX_COMMON_KINDS).then(|| Self::copy(slice, events, common_kinds))
    }

    fn copy(slice: &Slice, events: &Events, common_kinds: Vec<String>) -> Self {
        let is_rare: Vec<bool> = slice.keys[KIND].iter().map(|kind| !common_kinds.contains(kind)).collect();
        let rare: Vec<usize> =
            (0..slice.head.events).filter(|&event| is_rare[events.key(KIND, event)]).collect();
        let mut columns = Vec::new();
        let mut add = |column: EventColumn, number: &dyn Fn(usize) -> u64| {
            columns.push((column, rare.iter().map(|&event| number(event)).collect()));
        };
        add(EventColumn::Bucket, &|event| events.bucket[event].into());
        add(EventColumn::Visitor, &|event| match slice.head.visitors {
            Visitors::Numbers(_) => events.visitor[event].into(),
            Visitors::Hashes(_) | Visitors::Pseudonyms(_) => events.listed_visitor(event),
        });
        for field in 0..events.keys.len() {
            add(EventColumn::Key(field as u8), &|event| events.key(field, event) as u64);
        }
        for value in 0..events.values.len() {
            add(EventColumn::Value(value as u8), &|event| events.value(value, event));
        }
        Self { common_kinds, len: rare.len(), columns }
    }
}

impl SectionReader {
    /// Returns a description if the copies of the slice at a position do not follow from its events.
    pub(crate) fn rare_inconsistency(
        &mut self,
        position: usize,
        slice: &Slice,
    ) -> Result<Option<&'static str>, SegmentError> {
        let index = Arc::clone(&self.index);
        let (Some(stored), Some(events)) = (&index.slices[position].rare, &slice.events) else {
            return Ok(None);
        };
        for (column, expected) in RareEvents::copy(slice, events, stored.common_kinds.clone()).columns {
            if self.column(&stored.place, column)?.to_wide() != Some(expected) {
                return Ok(Some("other copies of rare events"));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::super::fuzzing::{is_small, read_slices, seal};
    use super::super::totals::Totals;
    use super::super::{ColdFooter, ColdRequest, ColdWriter, Layout, LocalDay, SliceBuilder, Span, TextIds};
    use super::*;
    use tidemark_model::data::blocks::event_table::EventTable;
    use tidemark_model::data::blocks::sharding::ShardCount;
    use tidemark_model::data::calendar::Calendar;
    use tidemark_model::data::schema::{KIND_FIELD, Schema};
    use tidemark_model::data::time::{BucketStart, EventTime};
    use tidemark_model::query::{Field, Filter, Predicate};

    fn schema() -> Arc<Schema> {
        Arc::new(Schema::new(Vec::new(), vec!["visitors=unique(visitor)".parse().unwrap()]).unwrap())
    }

    /// Returns a slice with totals, and these numbers of events of the kinds `k1`, `k2` and so on.
    fn slice(counts: &[usize]) -> Slice {
        let kind: Vec<u32> = (1..).zip(counts).flat_map(|(kind, &count)| vec![kind; count]).collect();
        let len = kind.len();
        let events = EventTable {
            texts: (0..=counts.len()).map(|kind| format!("k{kind}")).collect(),
            url: kind.clone(),
            salt: vec![0; len],
            time_ms: (0..len as i64).map(|at| at % 2 * 300_000).collect(),
            visitor: kind.iter().map(|&kind| u64::from(kind)).collect(),
            kind,
            ..EventTable::default()
        };
        let day = LocalDay::of(BucketStart::containing(EventTime::EPOCH), &Calendar::default());
        let mut builder = SliceBuilder::new(&schema(), day);
        builder.push_events(&events, &Vec::from_iter(0..len as u32), &mut TextIds::default());
        let slice = builder.finish().unwrap();
        Slice { totals: Totals::of(&slice, &schema()), ..slice }
    }

    #[test]
    fn copies_and_common_kinds_are_limited() {
        let copies = |counts: &[usize]| RareEvents::choose(&slice(counts)).map(|rare| rare.len);
        assert_eq!(copies(&[147, 2, 1]), Some(3));
        assert_eq!(copies(&[146, 2, 1]), Some(1));
        assert_eq!(copies(&[1; MAX_COMMON_KINDS]), Some(0));
        assert_eq!(copies(&[1; MAX_COMMON_KINDS + 1]), None);
    }

    #[test]
    fn a_forged_copy_is_noticed_and_no_forged_byte_causes_a_panic() {
        let slice = slice(&[98, 2]);
        let spans = vec![Span { first: slice.head.first, last: slice.head.first }];
        let mut request = ColdRequest::of_export(&schema(), spans);
        let predicate = Predicate::In(["k2".to_owned()].into());
        request.filters.push(Filter { field: Field::Dimension(KIND_FIELD.to_owned()), predicate });
        let mut writer = ColdWriter::new(&schema(), ShardCount::DEFAULT, Layout::PACKED).unwrap();
        writer.push("a.example", slice).unwrap();
        let file = writer.finish().unwrap().0.bytes;
        // Returns the footer of a valid table, and the events that the request has read.
        let read = |file: &[u8]| {
            let (segment, file) = seal(file)?;
            let tail = file.slice(file.len() - segment.footer_bytes as usize..);
            let footer = ColdFooter::parse(&segment, &tail, ShardCount::DEFAULT)
                .ok()
                .filter(|footer| is_small(footer, &file))?;
            let rows = footer.plan(Arc::new(request.clone())).read([(0, file.clone())]);
            read_slices(&footer, &file)?;
            Some((footer, rows.ok()?.facts.rows_scanned))
        };
        let (footer, events) = read(&file).unwrap();
        assert_eq!(events, 2);
        // The copies end the section: four columns, each with its size and two bytes.
        let end = (footer.section(0).end - footer.site(0).index_bytes) as usize;
        for at in 0..file.len() {
            let mut forged = file.to_vec();
            forged[at] ^= 1;
            assert!(read(&forged).is_none() || !(end - 12..end).contains(&at), "{at}");
        }
    }
}
