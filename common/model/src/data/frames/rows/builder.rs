//! Builds frames from rows in columns.
//!
//! Columns can be added in pieces, such as the row groups of a segment. Only one piece is needed at a time.

use super::MeasuredEvents;
use crate::data::blocks::sharding::{ShardCount, ShardId, page_hash};
use crate::data::frames::column::RowSet;
use crate::data::frames::dictionary::mix;
use crate::data::frames::frame::{Cells, Frame, FrameOrigin, SiteFacts};
use crate::data::frames::measure::MeasureColumn;
use crate::data::schema::Schema;
use crate::data::time::BucketStart;
use hashbrown::HashTable;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

const RECENT_ROWS: usize = 256;

/// List of texts by position.
pub trait TextList {
    /// Returns the text at a position.
    fn text(&self, at: u32) -> &str;

    /// Returns the number of texts.
    fn text_count(&self) -> usize;
}

impl TextList for Vec<String> {
    fn text(&self, at: u32) -> &str {
        &self[at as usize]
    }

    fn text_count(&self) -> usize {
        self.len()
    }
}

/// List of texts in a single string. Unlike a [`Dictionary`](crate::data::frames::dictionary::Dictionary), it does not deduplicate texts and computes no
/// hashes.
#[derive(Clone, Debug, Default)]
pub struct PackedTexts {
    text: String,
    /// End of each text in `text`.
    ends: Vec<usize>,
}

impl PackedTexts {
    /// Divides a string at these positions; `None` unless they ascend, and each is between two characters.
    pub fn from_ends(mut text: String, ends: Vec<usize>) -> Option<Self> {
        if !ends.is_sorted() || !ends.iter().all(|&end| text.is_char_boundary(end)) {
            return None;
        }
        text.truncate(ends.last().copied().unwrap_or(0));
        Some(Self { text, ends })
    }

    /// Returns the position of a text. All texts must ascend.
    pub fn binary_search(&self, text: &str) -> Option<u32> {
        let mut candidates = 0..self.ends.len() as u32;
        while !candidates.is_empty() {
            let middle = candidates.start.midpoint(candidates.end);
            match self.text(middle).cmp(text) {
                Ordering::Less => candidates.start = middle + 1,
                Ordering::Greater => candidates.end = middle,
                Ordering::Equal => return Some(middle),
            }
        }
        None
    }

    /// Appends a text, and returns its position.
    pub fn push(&mut self, text: &str) -> u32 {
        self.text.push_str(text);
        self.ends.push(self.text.len());
        self.ends.len() as u32 - 1
    }

    /// Returns all texts in the order of their positions.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        (0..self.ends.len() as u32).map(|at| self.text(at))
    }
}

impl TextList for PackedTexts {
    #[inline]
    fn text(&self, at: u32) -> &str {
        let at = at as usize;
        let start = if at == 0 { 0 } else { self.ends[at - 1] };
        &self.text[start..self.ends[at]]
    }

    fn text_count(&self) -> usize {
        self.ends.len()
    }
}

/// Column of texts: distinct texts, and the position of each row's text.
#[derive(Clone, Copy)]
pub struct TextColumn<'a> {
    /// Texts.
    pub texts: &'a dyn TextList,
    /// Per row: position in `texts`.
    pub rows: &'a [u32],
}

/// Rows in columns.
pub struct RowColumns<'a> {
    /// Sites in the order of the rows, each with its number of rows.
    pub sites: Vec<(&'a str, usize)>,
    /// Per row: the bucket, or the first bucket of the day.
    pub buckets: &'a [BucketStart],
    /// URLs. Adding is fastest if rows of the same URL are adjacent.
    pub urls: TextColumn<'a>,
    /// One column per dimension of the schema. The text at position 0 is empty, which means "not set".
    pub dimensions: Vec<TextColumn<'a>>,
    /// Measures of the rows.
    pub measures: RowMeasures<'a>,
}

/// Measures of rows, or their input.
#[derive(Clone, Copy)]
pub enum RowMeasures<'a> {
    /// One column per measure of the schema. Rows beyond the end of a column are empty.
    Rows(&'a [MeasureColumn]),
    /// Each row is an event.
    Events(&'a MeasuredEvents),
}

/// Predicate on the bucket and shard of a row.
pub type RowFilter<'a> = &'a dyn Fn(BucketStart, ShardId) -> bool;

/// Builder for the frames of one segment.
pub struct FrameBuilder<'a> {
    schema: Arc<Schema>,
    shards: ShardCount,
    keep: Option<RowFilter<'a>>,
    origin: FrameOrigin,
    buckets: BTreeMap<BucketStart, Frame>,
}

impl<'a> FrameBuilder<'a> {
    /// Makes a builder for rows of this schema. If `keep` is given, only rows and facts for which it returns true are included.
    pub fn new(schema: Arc<Schema>, shards: ShardCount, keep: Option<RowFilter<'a>>) -> Self {
        Self { schema, shards, keep, origin: FrameOrigin::Segment, buckets: BTreeMap::new() }
    }

    /// Marks the frames as those of a file of rows. A dimension with `(other)` in such a frame counts as capped.
    #[must_use]
    pub fn for_row_file(self) -> Self {
        Self { origin: FrameOrigin::RowFile, ..self }
    }

    /// Adds rows.
    pub fn add(&mut self, rows: &RowColumns<'_>) {
        let hashes = page_hashes(rows);
        let by_bucket = self.by_bucket(rows.buckets, |row| self.shards.shard_of(hashes[row as usize]));
        self.load(rows, &hashes, by_bucket);
    }

    /// Adds rows without URLs, for which the filter gets these shards.
    pub fn add_totals(&mut self, rows: &RowColumns<'_>, shards: &[ShardId]) {
        let by_bucket = self.by_bucket(rows.buckets, |row| shards[row as usize]);
        self.load(rows, &page_hashes(rows), by_bucket);
    }

    fn load(&mut self, rows: &RowColumns<'_>, hashes: &[u64], by_bucket: BTreeMap<BucketStart, Vec<u32>>) {
        let mut value_ids: Vec<ValueIds> =
            rows.dimensions.iter().map(|column| ValueIds::new(column.rows)).collect();
        for (start, positions) in by_bucket {
            for ids in &mut value_ids {
                ids.clear();
            }
            let value_ids = &mut value_ids;
            FrameLoader { rows, hashes, value_ids, bucket: self.frame(start) }.add(&positions);
        }
    }

    /// Adds the facts of a site.
    pub fn add_facts(&mut self, site: &str, start: BucketStart, shard: ShardId, facts: &SiteFacts) {
        if self.keep.is_none_or(|keep| keep(start, shard)) {
            self.frame(start).add_facts(site, facts);
        }
    }

    /// Returns the approximate size of the frames so far in bytes. This reads all sketches.
    pub fn heap_bytes(&self) -> usize {
        self.buckets.values().map(|frame| frame.heap_bytes() + size_of::<Frame>()).sum()
    }

    /// Returns the frames, ascending by bucket.
    pub fn finish(self) -> Vec<Frame> {
        let mut buckets: Vec<Frame> = self.buckets.into_values().collect();
        for bucket in &mut buckets {
            bucket.group_all_rows();
        }
        buckets
    }

    fn frame(&mut self, start: BucketStart) -> &mut Frame {
        self.buckets
            .entry(start)
            .or_insert_with(|| Frame::with_origin(start, Arc::clone(&self.schema), self.origin))
    }

    /// Returns the positions of the included rows by bucket, ascending.
    fn by_bucket(
        &self,
        buckets: &[BucketStart],
        shard_of: impl Fn(u32) -> ShardId,
    ) -> BTreeMap<BucketStart, Vec<u32>> {
        let mut by_bucket: BTreeMap<BucketStart, Vec<u32>> = BTreeMap::new();
        let mut row = 0;
        for run in buckets.chunk_by(|a, b| a == b) {
            let rows = row..row + run.len() as u32;
            row = rows.end;
            let counts = |&row: &u32| match self.keep {
                Some(keep) => keep(run[0], shard_of(row)),
                None => true,
            };
            let mut rows = rows.filter(counts).peekable();
            if rows.peek().is_some() {
                by_bucket.entry(run[0]).or_default().extend(rows);
            }
        }
        by_bucket
    }
}

/// Returns the page hash of each row.
fn page_hashes(rows: &RowColumns<'_>) -> Vec<u64> {
    let mut hashes = Vec::with_capacity(rows.buckets.len());
    let mut urls = rows.urls.rows;
    for &(site, len) in &rows.sites {
        let (of_site, others) = urls.split_at(len);
        urls = others;
        for run in of_site.chunk_by(|a, b| a == b) {
            let hash = page_hash(site, rows.urls.texts.text(run[0]));
            hashes.resize(hashes.len() + run.len(), hash);
        }
    }
    hashes
}

/// Ids of a dimension's values in the current frame, by their position in the texts of the rows. Each entry has the stamp of its frame, so that a
/// single increment clears all entries.
struct ValueIds {
    ids: Vec<(u32, u32)>,
    /// Position of the first entry. Rows that a filter has left often have one text among very many.
    first: u32,
    stamp: u32,
}

impl ValueIds {
    fn new(positions: &[u32]) -> Self {
        let (first, last) =
            positions.iter().fold((u32::MAX, 0), |(first, last), &at| (first.min(at), last.max(at)));
        Self { ids: vec![(0, 0); last.saturating_sub(first) as usize + 1], first, stamp: 0 }
    }

    fn clear(&mut self) {
        self.stamp += 1;
    }

    fn get_or_insert(&mut self, position: u32, make: impl FnOnce() -> u32) -> u32 {
        let slot = &mut self.ids[(position - self.first) as usize];
        if slot.0 != self.stamp {
            *slot = (self.stamp, make());
        }
        slot.1
    }
}

/// Rows that are being added to one frame.
struct FrameLoader<'a, 'b> {
    rows: &'a RowColumns<'b>,
    hashes: &'a [u64],
    value_ids: &'a mut [ValueIds],
    bucket: &'a mut Frame,
}

impl FrameLoader<'_, '_> {
    /// Adds the rows at these positions, which are ascending.
    fn add(mut self, positions: &[u32]) {
        let mut end = 0;
        let mut rest = positions;
        for &(site, len) in &self.rows.sites {
            end += len as u32;
            let (of_site, others) = rest.split_at(rest.partition_point(|&row| row < end));
            rest = others;
            if !of_site.is_empty() {
                self.add_site(site, of_site);
            }
        }
    }

    /// Adds rows of a site. Rows that differ only in dimensions that were not loaded become one.
    fn add_site(&mut self, name: &str, from: &[u32]) {
        let Self { rows, hashes, bucket, .. } = self;
        let site = bucket.site(name);
        let Frame { schema, dictionaries, pages, columns, .. } = &mut **bucket;
        let pages = Arc::make_mut(pages);
        let columns = Arc::make_mut(columns);
        // Keys of the new rows: the URL, and the values of the dimensions that some row has.
        let used =
            |(_, column): &(usize, &TextColumn<'_>)| from.iter().any(|&row| column.rows[row as usize] != 0);
        let used: Vec<(usize, &TextColumn<'_>)> = rows.dimensions.iter().enumerate().filter(used).collect();
        let width = used.len() + 1;
        let mut keys: Vec<u32> = Vec::new();
        let mut index: HashTable<u32> = HashTable::new();
        let mut to: Vec<u32> = Vec::with_capacity(from.len());
        let mut last: Option<(u32, u32)> = None;
        // By some bits of its values: the last row that had them, and its new row. Most events equal such a row, and need no hash.
        let mut recent: [Option<(u32, u32)>; RECENT_ROWS] = [None; RECENT_ROWS];
        for &row in from {
            let row = row as usize;
            let position = rows.urls.rows[row];
            let slot = &mut recent[used
                .iter()
                .fold(position, |bits, (_, column)| bits.wrapping_mul(67).wrapping_add(column.rows[row]))
                as usize
                % RECENT_ROWS];
            if let Some((other, target)) = *slot
                && rows.urls.rows[other as usize] == position
                && used.iter().all(|(_, column)| column.rows[other as usize] == column.rows[row])
            {
                to.push(target);
                continue;
            }
            let url = match last {
                Some((last_position, url)) if last_position == position => url,
                _ => pages.intern(site, rows.urls.texts.text(position), hashes[row]),
            };
            last = Some((position, url));
            let start = keys.len();
            keys.push(url);
            for &(dimension, column) in &used {
                let value = column.rows[row];
                let dictionary = &mut dictionaries[dimension];
                keys.push(self.value_ids[dimension].get_or_insert(value, || {
                    let text = column.texts.text(value);
                    dictionary.find(text).unwrap_or_else(|| Arc::make_mut(dictionary).intern(text))
                }));
            }
            let key_of = |&row: &u32| &keys[row as usize * width..][..width];
            let hash_of = |key: &[u32]| key.iter().fold(0, |hash, &id| mix(hash ^ u64::from(id)));
            let key = &keys[start..];
            let new = (start / width) as u32;
            let target = *index
                .entry(hash_of(key), |row| key_of(row) == key, |row| hash_of(key_of(row)))
                .or_insert(new)
                .get();
            if target != new {
                keys.truncate(start);
            }
            to.push(target);
            *slot = Some((row as u32, target));
        }
        let before = columns.len();
        let column = |at: usize| keys[at..].iter().step_by(width).map(|&id| u64::from(id));
        if !keys.is_empty() {
            columns.site.extend(std::iter::repeat_n(u64::from(site), keys.len() / width));
            columns.url.extend(column(0));
            for (at, (dimension, _)) in (1..).zip(&used) {
                columns.dimensions[*dimension].extend(column(at));
            }
        }
        let len = columns.len();
        for column in columns.dimensions.iter_mut().filter(|column| column.len() < len) {
            column.extend_zeros(len - before);
        }
        for row in &mut to {
            *row += before as u32;
        }
        let Cells::Measures(measures) = &mut columns.cells else { return };
        for column in measures.iter_mut() {
            column.resize(len);
        }
        match rows.measures {
            RowMeasures::Rows(theirs) => {
                for (mine, theirs) in measures.iter_mut().zip(theirs) {
                    mine.merge_entries(theirs, from, &to);
                }
            }
            RowMeasures::Events(events) => {
                let from = RowSet { range: 0..0, rest: from.to_vec() };
                for (column, measure) in measures.iter_mut().zip(schema.measures()) {
                    events.add_to(column, measure, &from, &to);
                }
            }
        }
    }
}
