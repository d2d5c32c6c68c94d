//! Turns the slices of a cold table into single events, for other programs.

use super::footer::IndexedSlice;
use super::plan::ColdPlan;
use super::section::SectionReader;
use super::slice::{DIMENSIONS, Events, KIND, URL, more_field};
use crate::format::{FetchedRanges, SegmentError};
use bytes::Bytes;
use std::sync::Arc;
use tidemark_model::data::blocks::event_table::EventTable;
use tidemark_model::data::blocks::hot_keys::url_of;
use tidemark_model::data::frames::rows::builder::TextList as _;
use tidemark_model::data::schema::Schema;

/// Most events in one table. A slice can have millions.
const EVENTS_AT_ONCE: usize = 1 << 17;

/// Events of a cold table that are fetched, but not decoded yet.
///
/// An event has the start of its bucket as its time. An anonymous visitor has a made-up hash, which is the same within a local day.
/// Sites that keep totals only have no events.
pub struct ColdEvents {
    plan: ColdPlan,
    parts: FetchedRanges,
}

impl ColdEvents {
    /// Takes the bytes of the ranges of a plan for [`Purpose::Events`](super::Purpose::Events), each with its start.
    pub(crate) fn new(plan: ColdPlan, parts: impl IntoIterator<Item = (u64, Bytes)>) -> Self {
        Self { parts: FetchedRanges::of_parts(plan.footer.path(), parts), plan }
    }

    /// Calls `add` with all events, part by part, in the columns of `schema`. The tables have no blocks, and their texts may repeat.
    ///
    /// # Errors
    /// If the bytes differ from the committed ones or are invalid, or if `add` fails.
    pub fn try_for_each<E: From<SegmentError>>(
        &self,
        schema: &Schema,
        mut add: impl FnMut(EventTable) -> Result<(), E>,
    ) -> Result<(), E> {
        let footer = &self.plan.footer;
        for &position in &self.plan.sites {
            let mut section = SectionReader::open(footer, position, self.parts.clone())?;
            let index = Arc::clone(&section.index);
            for slice in index.slices.iter().filter(|slice| !self.plan.spans_of(slice).is_empty()) {
                let Some(place) = slice.events.as_ref().filter(|_| slice.head.events > 0) else { continue };
                let events = section.events(slice, place)?;
                let is_included =
                    |&event: &usize| self.plan.request.includes(slice.head.bucket_at(events.bucket[event]));
                let selected: Vec<usize> = (0..events.bucket.len()).filter(is_included).collect();
                let decoded = DecodedSlice {
                    site: &footer.site(position).name,
                    stored: footer.schema(),
                    slice,
                    events,
                };
                for selected in selected.chunks(EVENTS_AT_ONCE) {
                    add(decoded.to_table(selected, &mut section, schema)?)?;
                }
            }
        }
        Ok(())
    }
}

struct DecodedSlice<'a> {
    site: &'a str,
    /// Schema of its table.
    stored: &'a Schema,
    slice: &'a IndexedSlice,
    events: Events,
}

impl DecodedSlice<'_> {
    fn to_table(
        &self,
        selected: &[usize],
        section: &mut SectionReader,
        schema: &Schema,
    ) -> Result<EventTable, SegmentError> {
        let &Self { site, stored, slice, ref events } = self;
        let bucket = |event: usize| slice.head.bucket_at(events.bucket[event]);
        let mut texts = vec![String::new(), site.to_owned()];
        let mut text_column = |field: usize| {
            let first = texts.len();
            let all = section.texts(field)?;
            let keys = section.keys(slice, field)?;
            let keys = keys.iter().map(|&key| all.text(key));
            texts.extend(keys.map(|text| if field == URL { url_of(text) } else { text }.to_owned()));
            if texts.len() == first {
                return Err(section.invalid("an event has no key"));
            }
            Ok(selected.iter().map(|&event| (first + events.key(field, event)) as u32).collect())
        };
        let url = text_column(URL)?;
        let kind = text_column(KIND)?;
        let more = text_column(more_field(stored))?;
        let dimensions = schema.dimensions().iter().map(|name| match stored.dimension_index(name) {
            Some(at) => text_column(DIMENSIONS + at),
            None => Ok(Vec::new()),
        });
        let dimensions = dimensions.collect::<Result<_, _>>()?;
        let values = schema.values().iter().map(|name| match stored.value_index(name) {
            Some(at) => selected.iter().map(|&event| events.value(at, event)).collect(),
            None => Vec::new(),
        });
        let visitor = |&event: &usize| slice.head.visitors.hash(events.visitor[event], &events.list);
        Ok(EventTable {
            texts,
            site: vec![1; selected.len()],
            url,
            kind,
            time_ms: selected.iter().map(|&event| bucket(event).time().as_unix_ms()).collect(),
            visitor: selected.iter().map(visitor).collect(),
            dimensions,
            values: values.collect(),
            more,
            ..EventTable::default()
        })
    }
}
