//! New events of many shards, copied into one small frame for each bucket.
//!
//! A scan of a frame costs about as much as that of a hundred events, and a shard gains only a few events of a site in a second.

use super::{Cells, EventColumns, Frame, FrameOrigin, FramePosition, SiteRows};
use crate::data::allowance::{Allowance, MemoryMeter};
use crate::data::frames::cardinality::OTHER;
use crate::data::frames::column::{Column, RowSet};
use crate::data::frames::dictionary::Dictionary;
use crate::data::frames::pages::Pages;
use crate::data::schema::{DimensionSource, Measure, Schema};
use crate::data::time::BucketStart;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Reserved for a frame without events, and for each event with its texts.
const FRAME_BYTES: usize = 4 << 10;
const EVENT_BYTES: usize = 256;
/// Room of the first copy: events, and the texts of each column with their bytes. Growing in small steps would cost as much as copying.
const USUAL_EVENTS: usize = 256;
const USUAL_TEXTS: usize = 200;
const USUAL_TEXT_BYTES: usize = 6 << 10;

/// Events between two positions of each of some frames.
#[derive(Debug)]
pub struct NewEvents {
    /// Positions in the schema. The other dimensions are not set in the copies.
    dimensions: BTreeSet<usize>,
    /// The same for values.
    values: BTreeSet<usize>,
    copies: BTreeMap<BucketStart, Box<BucketCopy>>,
    memory: MemoryMeter,
}

impl NewEvents {
    /// Starts a copy for queries of these dimensions and measures.
    pub fn new<'a>(
        schema: &Schema,
        dimensions: impl Iterator<Item = &'a str>,
        measures: impl Iterator<Item = &'a Measure>,
        allowance: &Allowance,
    ) -> Self {
        Self {
            dimensions: dimensions.filter_map(|name| find_column(schema, name)).collect(),
            values: measures.filter_map(|measure| schema.value_index(measure.aggregate.value()?)).collect(),
            copies: BTreeMap::new(),
            memory: allowance.meter(),
        }
    }

    /// Adds the events between two positions of a shard's frame, or from its start. Returns `None` if the bucket must be read again: the positions
    /// are in the wrong order, or there is no memory.
    pub fn add(&mut self, frame: &Frame, from: Option<&FramePosition>, to: &FramePosition) -> Option<()> {
        for (id, facts, rows) in frame.between(from, to)? {
            let frame_bytes = if self.copies.contains_key(&frame.start) { 0 } else { FRAME_BYTES };
            self.memory.add(frame_bytes + rows.len() * EVENT_BYTES).ok()?;
            let room = usize::from(self.copies.is_empty());
            let empty = || Box::new(BucketCopy::new(frame, &self.dimensions, &self.values, room));
            let copy = self.copies.entry(frame.start).or_insert_with(empty);
            let site = SiteRows::new(frame, id, RowSet::default());
            let own_id = copy.frame.site(site.name);
            Arc::make_mut(&mut copy.frame.sites)[own_id as usize].facts.merge(&facts);
            for name in site.missed_names() {
                copy.frame.miss_name(site.name, name);
            }
            let rows = if rows.range.is_empty() { rows.rest } else { rows.positions().collect() };
            for rows in rows.chunks(USUAL_EVENTS) {
                copy.append(&site, own_id, rows);
            }
        }
        Some(())
    }

    /// Takes a frame for each bucket that has new events. Their memory stays reserved.
    pub fn take_frames(&mut self) -> Vec<Frame> {
        std::mem::take(&mut self.copies).into_values().map(|copy| copy.into_frame()).collect()
    }
}

fn find_column(schema: &Schema, dimension: &str) -> Option<usize> {
    match schema.dimension_source(dimension) {
        DimensionSource::Column(at) => Some(at),
        _ => None,
    }
}

/// The new events of one bucket. Its columns are wide, so that scans borrow them.
#[derive(Debug)]
struct BucketCopy {
    /// Has the sites, and the names that the schema lacks.
    frame: Frame,
    sites: Column,
    pages: Pages,
    urls: Vec<u32>,
    /// The kinds, and the copied dimensions.
    texts: Vec<TextColumn>,
    /// In the order of [`number_columns`].
    numbers: [Vec<u64>; 3],
    /// Each with its position in the schema.
    values: Vec<(usize, Vec<u64>)>,
    more: Column,
}

#[derive(Debug)]
struct TextColumn {
    /// Not set for the kinds.
    dimension: Option<usize>,
    texts: Dictionary,
    ids: Vec<u32>,
}

impl BucketCopy {
    /// `room` is the multiple of the usual sizes to allocate.
    fn new(source: &Frame, dimensions: &BTreeSet<usize>, values: &BTreeSet<usize>, room: usize) -> Self {
        let [events, count, bytes] = [USUAL_EVENTS, USUAL_TEXTS, USUAL_TEXT_BYTES].map(|size| room * size);
        let mut texts = Vec::with_capacity(1 + dimensions.len());
        texts.push(TextColumn {
            dimension: None,
            texts: Dictionary::default(),
            ids: Vec::with_capacity(events),
        });
        for &at in dimensions {
            let mut values = Dictionary::with_capacity(count, bytes);
            values.intern("");
            values.intern(OTHER);
            texts.push(TextColumn { dimension: Some(at), texts: values, ids: Vec::with_capacity(events) });
        }
        Self {
            // Like a closed table, it has several shards.
            frame: Frame::with_origin(source.start, Arc::clone(&source.schema), FrameOrigin::Closed),
            sites: Column::default(),
            pages: Pages::with_capacity(count, bytes),
            urls: Vec::with_capacity(events),
            texts,
            numbers: number_columns(events_of(source)).map(|_| Vec::with_capacity(events)),
            values: values.iter().map(|&at| (at, Vec::with_capacity(events))).collect(),
            more: Column::default(),
        }
    }

    /// Reads all rows before the first lookup, so that the loads wait for memory together.
    fn append(&mut self, site: &SiteRows<'_>, own_id: u32, rows: &[u32]) {
        let source = site.frame;
        let events = events_of(source);
        for (to, from) in self.numbers.iter_mut().zip(number_columns(events)) {
            to.extend(read(from, rows));
        }
        for (at, to) in &mut self.values {
            to.extend(read(&events.values[*at], rows));
        }
        let urls = site.urls();
        let mut texts: Vec<(&str, u64)> = Vec::with_capacity(rows.len() * (1 + self.texts.len()));
        texts
            .extend(read(&source.columns.url, rows).map(|id| (urls.get(id as u32), urls.hash_of(id as u32))));
        for column in &self.texts {
            let (ids, values) = match column.dimension {
                Some(at) => (&source.columns.dimensions[at], &source.dictionaries[at]),
                None => (&events.kind, &source.kinds),
            };
            texts.extend(read(ids, rows).map(|id| (values.get(id as u32), values.hash_of(id as u32))));
        }

        let (urls, values) = texts.split_at(rows.len());
        self.urls.extend(urls.iter().map(|&(url, hash)| self.pages.intern(own_id, url, hash)));
        for (TextColumn { texts, ids, .. }, values) in self.texts.iter_mut().zip(values.chunks(rows.len())) {
            ids.extend(values.iter().map(|&(text, hash)| texts.intern_hashed(text, hash)));
        }
        self.sites.extend(std::iter::repeat_n(u64::from(own_id), rows.len()));
        let Some(records) = &source.more else { return self.more.extend_zeros(rows.len()) };
        let copy = |record: u64| match record {
            0 => 0,
            _ => Arc::make_mut(self.frame.more.get_or_insert_default()).copy(records, record as u32),
        };
        let copies: Vec<u64> = read(&events.more, rows).map(copy).collect();
        self.more.extend(copies.iter().copied());
    }

    fn into_frame(self) -> Frame {
        let mut frame = self.frame;
        frame.pages = Arc::new(self.pages);
        let zeros = Column::Zeros(self.urls.len());
        let [interval, millis, visitor] = self.numbers.map(Column::U64);
        let mut values = vec![zeros.clone(); frame.schema.values().len()];
        for (at, copied) in self.values {
            values[at] = Column::U64(copied);
        }
        let mut events =
            EventColumns { kind: Column::default(), interval, millis, visitor, values, more: self.more };
        let columns = Arc::make_mut(&mut frame.columns);
        columns.dimensions.fill(zeros);
        for TextColumn { dimension, texts, ids } in self.texts {
            let (column, dictionary) = match dimension {
                Some(at) => (&mut columns.dimensions[at], &mut frame.dictionaries[at]),
                None => (&mut events.kind, &mut frame.kinds),
            };
            *column = Column::U32(ids);
            *dictionary = Arc::new(texts);
        }
        columns.site = self.sites;
        columns.url = Column::U32(self.urls);
        columns.cells = Cells::Events(events);
        frame
    }
}

fn events_of(frame: &Frame) -> &EventColumns {
    let Cells::Events(events) = &frame.columns.cells else {
        unreachable!("the frames of shards have events")
    };
    events
}

fn number_columns(events: &EventColumns) -> [&Column; 3] {
    [&events.interval, &events.millis, &events.visitor]
}

fn read(column: &Column, rows: &[u32]) -> impl Iterator<Item = u64> {
    rows.iter().map(move |&row| column.get(row as usize))
}
