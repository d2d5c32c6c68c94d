//! New events of many shards, copied into one small frame for each bucket.
//!
//! Owns: the copy, with only the dimensions that its readers need.
//! Does not own: positions (`changes`), the choice of shards and buckets (`tidemark-node`).
//!
//! A scan of a frame costs about as much as that of a hundred events, and a shard gains only a few events of a site in a second.

use super::{Cells, EventColumns, Frame, FrameOrigin, FramePosition, SiteRows};
use crate::data::allowance::{Allowance, MemoryMeter};
use crate::data::frames::cardinality::OTHER_ID;
use crate::data::frames::column::{Column, RowSet};
use crate::data::frames::dictionary::Dictionary;
use crate::data::schema::{DimensionSource, Schema};
use crate::data::time::BucketStart;
use std::collections::{BTreeMap, BTreeSet};
use std::hint::black_box;
use std::sync::Arc;

/// Reserved for a frame without events, and for each event with its texts.
const FRAME_BYTES: usize = 4 << 10;
const EVENT_BYTES: usize = 256;

/// Events between two positions of each of some frames.
#[derive(Debug)]
pub struct NewEvents {
    /// Positions in the schema. The other dimensions are not set in the copies.
    dimensions: BTreeSet<usize>,
    frames: BTreeMap<BucketStart, Frame>,
    /// Dimensions in which a new value may have displaced an earlier one.
    folded: BTreeSet<(BucketStart, usize)>,
    memory: MemoryMeter,
}

impl NewEvents {
    /// Starts a copy for queries of these dimensions.
    pub fn new<'a>(
        schema: &Schema,
        dimensions: impl Iterator<Item = &'a str>,
        allowance: &Allowance,
    ) -> Self {
        Self {
            dimensions: dimensions.filter_map(|name| find_column(schema, name)).collect(),
            frames: BTreeMap::new(),
            folded: BTreeSet::new(),
            memory: allowance.meter(),
        }
    }

    /// Adds the events between two positions of a shard's frame, or from its start. Returns `None` if the bucket must be read again: the positions
    /// are in the wrong order, or there is no memory.
    pub fn add(&mut self, frame: &Frame, from: Option<&FramePosition>, to: &FramePosition) -> Option<()> {
        for (id, facts, rows) in frame.between(from, to)? {
            let frame_bytes = if self.frames.contains_key(&frame.start) { 0 } else { FRAME_BYTES };
            self.memory.add(frame_bytes + rows.len() * EVENT_BYTES).ok()?;
            // Like a closed table, it has several shards, and a scan reports the number of its values.
            let empty = || Frame::with_origin(frame.start, Arc::clone(&frame.schema), FrameOrigin::Closed);
            let copy = self.frames.entry(frame.start).or_insert_with(empty);
            let site = SiteRows::new(frame, id, RowSet::default());
            copy.add_facts(site.name, &facts);
            for name in site.missed_names() {
                copy.miss_name(site.name, name);
            }
            copy.append_rows(&site, &rows.positions().collect::<Vec<u32>>(), &self.dimensions);
            let folded = self.dimensions.iter().filter(|&&at| site.max_kept_hash(at).is_some());
            self.folded.extend(folded.map(|&at| (frame.start, at)));
        }
        Some(())
    }

    /// Returns a frame for each bucket that has new events.
    pub fn frames(&self) -> impl Iterator<Item = &Frame> {
        self.frames.values()
    }

    /// Returns true if one of these frames may have moved earlier events of a dimension to `(other)`.
    pub fn has_folded(&self, frame: &Frame, dimension: &str) -> bool {
        !self.folded.is_empty()
            && find_column(&frame.schema, dimension)
                .is_some_and(|at| self.folded.contains(&(frame.start, at)))
    }
}

fn find_column(schema: &Schema, dimension: &str) -> Option<usize> {
    match schema.dimension_source(dimension) {
        DimensionSource::Column(at) => Some(at),
        _ => None,
    }
}

impl Frame {
    /// Returns the hashes of the values of a site's dimension; `None` if they exceed the limit.
    pub fn value_hashes(&self, site: &str, dimension: &str) -> Option<Vec<u64>> {
        let at = self.schema.dimension_index(dimension)?;
        let Some(site) = self.rows_of(site) else { return Some(Vec::new()) };
        let texts = &self.dictionaries[at];
        let mut is_seen = vec![false; texts.len()];
        let mut hashes = Vec::new();
        for &id in &*site.dimension_ids(at) {
            if id > OTHER_ID && !std::mem::replace(&mut is_seen[id as usize], true) {
                hashes.push(texts.hash_of(id));
            }
        }
        site.max_kept_hash(at).is_none().then_some(hashes)
    }

    fn append_rows(&mut self, site: &SiteRows<'_>, rows: &[u32], dimensions: &BTreeSet<usize>) {
        let source = site.frame;
        prefetch_texts(source, rows, dimensions);
        let id = self.site(site.name);
        let mut rows = CopiedRows { rows, numbers: Vec::with_capacity(rows.len()) };
        let columns = Arc::make_mut(&mut self.columns);
        let pages = Arc::make_mut(&mut self.pages);
        let urls = site.urls();
        columns.site.extend(std::iter::repeat_n(u64::from(id), rows.rows.len()));
        rows.copy(&source.columns.url, &mut columns.url, |url| {
            pages.intern(id, urls.get(url as u32), urls.hash_of(url as u32)).into()
        });
        for (at, column) in columns.dimensions.iter_mut().enumerate() {
            if dimensions.contains(&at) {
                let new_id = translate(&source.dictionaries[at], &mut self.dictionaries[at]);
                rows.copy(&source.columns.dimensions[at], column, new_id);
            } else {
                column.extend_zeros(rows.rows.len());
            }
        }

        let (Cells::Events(from), Cells::Events(to)) = (&source.columns.cells, &mut columns.cells) else {
            unreachable!("the frames of shards have events")
        };
        let EventColumns { kind, interval, millis, lateness, visitor, values, more } = to;
        rows.copy(&from.kind, kind, translate(&source.kinds, &mut self.kinds));
        let numbers = [
            (&from.interval, interval),
            (&from.millis, millis),
            (&from.lateness, lateness),
            (&from.visitor, visitor),
        ];
        for (from, to) in numbers.into_iter().chain(from.values.iter().zip(values)) {
            if from.is_zero() {
                to.extend_zeros(rows.rows.len());
            } else {
                rows.copy(from, to, std::convert::identity);
            }
        }
        rows.copy(&from.more, more, |record| match &source.more {
            Some(records) if record > 0 => {
                Arc::make_mut(self.more.get_or_insert_default()).copy(records, record as u32)
            }
            _ => 0,
        });
    }
}

/// Loads the ids and texts of some rows into the CPU caches. Without lookups between them, the loads wait for memory together.
fn prefetch_texts(frame: &Frame, rows: &[u32], dimensions: &BTreeSet<usize>) {
    let mut ids = Vec::with_capacity(rows.len() * dimensions.len());
    for &at in dimensions {
        let column = &frame.columns.dimensions[at];
        ids.extend(rows.iter().map(|&row| (&*frame.dictionaries[at], column.get(row as usize) as u32)));
    }
    black_box(ids.iter().fold(0, |sum, &(texts, id)| sum ^ texts.hash_of(id)));
    black_box(ids.iter().fold(0, |sum, &(texts, id)| sum ^ texts.get(id).bytes().next().unwrap_or(0)));
}

struct CopiedRows<'a> {
    rows: &'a [u32],
    numbers: Vec<u64>,
}

impl CopiedRows<'_> {
    fn copy(&mut self, from: &Column, to: &mut Column, convert: impl FnMut(u64) -> u64) {
        self.numbers.clear();
        self.numbers.extend(self.rows.iter().map(|&row| from.get(row as usize)).map(convert));
        to.extend(self.numbers.iter().copied());
    }
}

/// Returns the function from the ids of one dictionary to those of another, which gains the texts.
fn translate(from: &Dictionary, to: &mut Arc<Dictionary>) -> impl FnMut(u64) -> u64 {
    let to = Arc::make_mut(to);
    move |id| to.intern_hashed(from.get(id as u32), from.hash_of(id as u32)).into()
}
