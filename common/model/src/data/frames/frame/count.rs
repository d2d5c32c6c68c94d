//! Appends the events of a block to a bucket.
//!
//! Between two blocks of a shard come those of all other shards. Few of its tables are then left in the CPU caches, and counting would mostly wait
//! for memory. So all lookups of a step are prefetched first ([`prefetch`](crate::data::frames::dictionary::prefetch)).

use super::events::ACTIVE_FLAG;
use super::more::MoreRecords;
use super::{Cells, Frame};
use crate::data::blocks::block::{DecodedBlock, DimensionColumn};
use crate::data::blocks::checksum::EventsChecksum;
use crate::data::events::event::{MAX_DIMENSION_BYTES, is_sealed_late};
use crate::data::frames::active::{INTERVAL_MS, MAX_DELAY, interval_of};
use crate::data::frames::cardinality::UNSET_ID;
use crate::data::frames::dictionary::id_index::NO_ID;
use crate::data::frames::dictionary::{PREFETCHED, list_unknown, prefetch};
use crate::data::schema::is_of_person;
use crate::data::time::BucketStart;
use std::sync::Arc;

/// Number of events from which a bucket groups its rows by site while it counts. The rows of smaller buckets are grouped when the next bucket begins.
const GROUP_FROM: usize = 4_096;

/// Buffers for intermediate results. They are reused from block to block, so counting itself rarely allocates.
#[derive(Debug, Default)]
pub(crate) struct CountScratch {
    /// Distinct pages, and later distinct texts, to look up.
    distinct: Vec<u32>,
    /// Entries that the lookups of a step compare first.
    candidates: Vec<u32>,
    /// By page of the block: its site, and its URL in the site.
    pages: Vec<(u32, u32)>,
    /// By text of the block: the id in the current dictionary.
    id_of_text: Vec<u32>,
    /// Per event: id of its kind.
    kinds: Vec<u32>,
    /// For each dimension of the schema, per event: id of its value. Empty if the block lacks the dimension.
    dimensions: Vec<Vec<u32>>,
}

/// Effect of the time of sealing on events of a bucket. The time of counting has no part, so that the result is a function of the blocks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeliness {
    is_late: bool,
    /// Earlier events do not make their visitor active.
    active_from_ms: i64,
}

impl Timeliness {
    pub(crate) fn new(bucket: BucketStart, sealed_at_ms: i64) -> Self {
        Self {
            is_late: is_sealed_late(bucket, sealed_at_ms),
            active_from_ms: sealed_at_ms.saturating_sub(MAX_DELAY.as_millis() as i64),
        }
    }

    fn is_active(self, time_ms: i64) -> bool {
        time_ms >= self.active_from_ms
    }
}

/// Values of a dimension for the counted events of a block.
struct BlockDimension<'a> {
    block: &'a DecodedBlock,
    dimension: &'a DimensionColumn,
    events: &'a [u32],
}

impl Frame {
    /// Counts these events of `block`. Those of joined blocks differ in their timeliness.
    pub(crate) fn count(
        &mut self,
        block: &DecodedBlock,
        events: &[u32],
        timeliness: impl Fn(u32) -> Timeliness + Copy,
        scratch: &mut CountScratch,
    ) {
        self.resolve_pages(block, events, scratch);
        self.add_event_facts(block, events, |event| timeliness(event).is_late, scratch);
        self.resolve_kinds(block, events, scratch);
        scratch.dimensions.resize_with(self.dictionaries.len(), Vec::new);
        for ids in &mut scratch.dimensions {
            ids.clear();
        }
        scratch.distinct.clear();
        scratch.id_of_text.clear();
        scratch.id_of_text.resize(block.text_count(), NO_ID);
        for dimension in &block.dimensions {
            if let Some(index) = self.schema.dimension_index(&dimension.name) {
                self.resolve_dimension(index, &BlockDimension { block, dimension, events }, scratch);
            }
        }
        self.append(block, events, timeliness, scratch);
        self.checksum += EventsChecksum::for_events(block, events);
        Arc::make_mut(&mut self.columns).group_if_many(self.sites.len(), GROUP_FROM);
    }

    fn resolve_pages(&mut self, block: &DecodedBlock, events: &[u32], scratch: &mut CountScratch) {
        let CountScratch { distinct, pages, candidates, .. } = scratch;
        pages.clear();
        pages.resize(block.pages.len(), (NO_ID, NO_ID));
        distinct.clear();
        for &event in events {
            let page = block.page[event as usize];
            // Marks the page as seen until it is looked up.
            if std::mem::replace(&mut pages[page as usize].0, 0) == NO_ID {
                distinct.push(page);
            }
        }
        for step in distinct.chunks(PREFETCHED) {
            self.pages.prefetch(step.iter().map(|&page| block.pages[page as usize].hash), candidates);
            for &at in step {
                let page = block.pages[at as usize];
                let site = block.text(page.site);
                let url = block.text(page.url);
                let existing =
                    self.pages.find(url, page.hash, |site_id| self.site_names.get(site_id) == site);
                pages[at as usize] = existing.unwrap_or_else(|| {
                    let site = self.site_hashed(site, block.text_hashes[page.site as usize]);
                    (site, Arc::make_mut(&mut self.pages).add(site, url, page.hash))
                });
            }
        }
    }

    fn resolve_kinds(&mut self, block: &DecodedBlock, events: &[u32], scratch: &mut CountScratch) {
        let CountScratch { kinds, .. } = scratch;
        kinds.clear();
        let kind_of = |event: &u32| block.kind[*event as usize];
        for run in events.chunk_by(|a, b| kind_of(a) == kind_of(b)) {
            let kind = kind_of(&run[0]);
            let hash = block.text_hashes[kind_of(&run[0]) as usize];
            let existing = self.kinds.find_hashed(block.text(kind), hash);
            let id = existing
                .unwrap_or_else(|| Arc::make_mut(&mut self.kinds).intern_hashed(block.text(kind), hash));
            kinds.resize(kinds.len() + run.len(), id);
        }
    }

    fn resolve_dimension(&mut self, index: usize, source: &BlockDimension<'_>, scratch: &mut CountScratch) {
        let &BlockDimension { block, dimension, events } = source;
        let CountScratch { distinct, candidates, id_of_text, dimensions, .. } = scratch;
        // A dimension has few of the block's texts, so only the entries of the previous one are reset.
        for text in distinct.drain(..) {
            id_of_text[text as usize] = NO_ID;
        }
        list_unknown(&dimension.ids, events, id_of_text, distinct);
        let dictionary = &mut self.dictionaries[index];
        let hash_of = |text: u32| block.text_hashes[text as usize];
        let mut new = 0;
        for texts in distinct.chunks(PREFETCHED) {
            prefetch(texts.iter().map(|&text| (&**dictionary, hash_of(text))), candidates);
            for &text in texts {
                let existing = dictionary.find_hashed(block.text(text), hash_of(text));
                new += usize::from(existing.is_none());
                id_of_text[text as usize] = existing.unwrap_or(NO_ID);
            }
        }
        if new > 0 {
            let dictionary = Arc::make_mut(dictionary);
            for &text in &*distinct {
                let id = &mut id_of_text[text as usize];
                let value = block.text(text);
                if *id == NO_ID {
                    let fits = value.len() <= MAX_DIMENSION_BYTES;
                    *id = if fits { dictionary.intern_hashed(value, hash_of(text)) } else { UNSET_ID };
                }
            }
        }
        translate(&dimension.ids, events, id_of_text, &mut dimensions[index]);
    }

    fn append(
        &mut self,
        block: &DecodedBlock,
        events: &[u32],
        timeliness: impl Fn(u32) -> Timeliness + Copy,
        scratch: &CountScratch,
    ) {
        let page_of = |&event: &u32| scratch.pages[block.page[event as usize] as usize];
        let rows = Arc::make_mut(&mut self.columns);
        rows.site.extend(events.iter().map(|event| u64::from(page_of(event).0)));
        rows.url.extend(events.iter().map(|event| u64::from(page_of(event).1)));
        for (column, ids) in rows.dimensions.iter_mut().zip(&scratch.dimensions) {
            if ids.is_empty() {
                column.extend_zeros(events.len())
            } else {
                column.extend(ids.iter().map(|&id| u64::from(id)))
            }
        }
        let Cells::Events(columns) = &mut rows.cells else { return };
        columns.kind.extend(scratch.kinds.iter().map(|&kind| u64::from(kind)));
        columns.visitor.extend(events.iter().map(|&event| block.visitor[event as usize]));
        // Events of one kind are mostly adjacent.
        let mut last_kind = NO_ID;
        let mut is_person = false;
        let kinds = &self.kinds;
        let start = self.start;
        columns.interval.extend(events.iter().zip(&scratch.kinds).map(move |(&event, &kind)| {
            let time_ms = block.time_ms[event as usize];
            let visitor = block.visitor[event as usize];
            if kind != last_kind {
                last_kind = kind;
                is_person = is_of_person(kinds.get(kind));
            }
            let is_active = visitor != 0 && is_person && timeliness(event).is_active(time_ms);
            u64::from(interval_of(start, time_ms)) + u64::from(if is_active { ACTIVE_FLAG } else { 0 })
        }));
        columns.millis.extend(events.iter().map(|&event| {
            let time_ms = block.time_ms[event as usize];
            let has_reader = block.visitor[event as usize] != 0;
            if has_reader { time_ms.rem_euclid(INTERVAL_MS) as u64 } else { 0 }
        }));
        let mut used_values = 0;
        for (column, name) in columns.values.iter_mut().zip(self.schema.values()) {
            let value = block.values.iter().find(|value| value.name == *name);
            used_values += usize::from(value.is_some());
            match value {
                Some(value) => column.extend(events.iter().map(|&event| value.plus_one[event as usize])),
                None => column.extend_zeros(events.len()),
            }
        }
        // Most blocks have only columns of the schema, which shows without comparing all names again.
        let used_columns = used_values + scratch.dimensions.iter().filter(|ids| !ids.is_empty()).count();
        if used_columns < block.dimensions.len() + block.values.len()
            && MoreRecords::are_in(block, &self.schema)
        {
            let records = Arc::make_mut(self.more.get_or_insert_default()).add(block, events, &self.schema);
            columns.more.extend(records.iter().copied());
        } else {
            columns.more.extend_zeros(events.len());
        }
    }

    fn add_event_facts(
        &mut self,
        block: &DecodedBlock,
        events: &[u32],
        is_late: impl Fn(u32) -> bool,
        scratch: &CountScratch,
    ) {
        let sites = Arc::make_mut(&mut self.sites);
        for &event in events {
            let (site, _) = scratch.pages[block.page[event as usize] as usize];
            let facts = &mut sites[site as usize].facts;
            facts.counted += 1;
            facts.late += u64::from(is_late(event));
            facts.newest_event_ms = facts.newest_event_ms.max(Some(block.time_ms[event as usize]));
        }
    }
}

/// Appends the ids for the texts of these events.
fn translate(texts: &[u32], events: &[u32], id_of_text: &[u32], ids: &mut Vec<u32>) {
    ids.extend(events.iter().map(|&event| id_of_text[texts[event as usize] as usize]));
}
