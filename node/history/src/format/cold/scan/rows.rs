//! Rows of one site while its slices are scanned.

mod packing;

use super::texts::KnownTexts;
use crate::format::cold::bitmap::Bitmap;
use crate::format::cold::numbers::gather;
use crate::format::cold::plan::ColdPlan;
use foldhash::fast::RandomState;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use tidemark_model::data::allowance::{MemoryMeter, Stopped};
use tidemark_model::data::blocks::hot_keys::unsalted_url;
use tidemark_model::data::frames::measure::unique::PendingHashes;
use tidemark_model::data::frames::measure::{MeasureColumn, NO_ROW};
use tidemark_model::data::frames::rows::builder::{
    FrameBuilder, RowColumns, RowMeasures, TextColumn, TextList as _,
};
use tidemark_model::data::time::BucketStart;

/// Estimated bytes of a key in a map, or with its texts in a frame.
const KEY_BYTES: usize = 64;

/// Rows of a site. A key has the position of a text for each field that the request groups by.
pub(super) struct SiteRows<'a> {
    plan: &'a ColdPlan,
    /// By row: the first bucket of its span.
    starts: Vec<BucketStart>,
    /// By grouped field and row.
    keys: Vec<Vec<u32>>,
    measures: Vec<MeasureColumn>,
    pending: Vec<PendingHashes>,
    /// The rows, without the contents of their sketches.
    memory: MemoryMeter,
    /// By the first text of a key: its first row in its newest span. Slices ascend by time, so an older row is rarely needed again.
    newest: Vec<u32>,
    /// Further rows of the span `indexed_span`. Most pages have none: they have one title and one author.
    by_key: HashMap<Vec<u32>, u32, RandomState>,
    indexed_span: usize,
    /// A text has returned to an earlier span, in which it may now have two rows.
    has_split_rows: bool,
}

impl<'a> SiteRows<'a> {
    pub(super) fn new(plan: &'a ColdPlan) -> Self {
        Self {
            plan,
            starts: Vec::new(),
            keys: plan.fields.iter().filter(|named| named.is_grouped).map(|_| Vec::new()).collect(),
            measures: plan.definitions().map(|measure| MeasureColumn::new(&measure.aggregate)).collect(),
            pending: plan.definitions().map(|_| PendingHashes::within(&plan.allowance)).collect(),
            memory: plan.allowance.meter(),
            newest: Vec::new(),
            by_key: HashMap::default(),
            indexed_span: 0,
            has_split_rows: false,
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.starts.is_empty()
    }

    /// Returns true if the request has no groups, and its last rows are those of these spans.
    pub(super) fn ends_with_only_rows(&self, spans: Range<usize>) -> bool {
        let last = BTreeSet::from_iter(self.starts.iter().rev().take(spans.len()));
        self.keys.is_empty() && self.plan.request.spans[spans].iter().all(|span| last.contains(&span.first))
    }

    /// Returns a row for a key in a span.
    pub(super) fn row(&mut self, span: usize, key: &[u32]) -> u32 {
        let start = self.plan.request.spans[span].first;
        let text = key.first().map_or(0, |&text| text as usize);
        if self.newest.len() <= text {
            self.newest.resize(text + 1, NO_ROW);
        }
        let first = self.newest[text];
        let new = self.starts.len() as u32;
        if self.starts.get(first as usize) != Some(&start) {
            self.has_split_rows |= self.starts.get(first as usize) > Some(&start);
            self.newest[text] = new;
        } else if self.keys.iter().zip(key).all(|(column, &text)| column[first as usize] == text) {
            return first;
        } else {
            if std::mem::replace(&mut self.indexed_span, span) != span {
                self.by_key = HashMap::default();
            }
            if let Some(&row) = self.by_key.get(key) {
                return row;
            }
            self.by_key.insert(key.to_vec(), new);
        }
        self.starts.push(start);
        for (column, &text) in self.keys.iter_mut().zip(key) {
            column.push(text);
        }
        new
    }

    /// Returns a row for each of these texts of the request's first field. Only an export groups by further fields: they are not set.
    pub(super) fn rows_by_first_field(&mut self, span: usize, texts: &[u32]) -> Vec<u32> {
        if self.keys.len() == 1 {
            return self.first_rows(span, texts);
        }
        let mut key = vec![0; self.keys.len()];
        let rows = texts.iter().map(|&text| {
            if let Some(first) = key.first_mut() {
                *first = text;
            }
            self.row(span, &key)
        });
        rows.collect()
    }

    /// Returns a row for each key, given their texts by field. It works column by column, so that cache misses overlap.
    pub(super) fn rows_by_columns(&mut self, span: usize, columns: &[Vec<u32>]) -> Vec<u32> {
        let known = self.starts.len();
        let mut rows = self.first_rows(span, &columns[0]);
        let new = Bitmap::from_values(&rows, |row| row as usize >= known).positions();
        let mut others = Vec::new();
        for (keys, texts) in self.keys.iter_mut().zip(columns).skip(1) {
            keys.resize(self.starts.len(), 0);
            for &at in &new {
                keys[rows[at as usize] as usize] = texts[at as usize];
            }
            let first = gather(keys, &rows);
            if first != *texts {
                others.extend((0..rows.len()).filter(|&at| first[at] != texts[at]));
            }
        }
        let mut key = Vec::new();
        for at in others {
            key.clear();
            key.extend(columns.iter().map(|texts| texts[at]));
            rows[at] = self.row(span, &key);
        }
        rows
    }

    /// Returns the first row of each of these texts of the first field. New rows lack the further fields.
    fn first_rows(&mut self, span: usize, texts: &[u32]) -> Vec<u32> {
        let keys = &mut self.keys[0];
        let start = self.plan.request.spans[span].first;
        self.newest
            .resize(self.newest.len().max(texts.iter().copied().fold(0, u32::max) as usize + 1), NO_ROW);
        let rows = texts.iter().map(|&text| {
            let row = &mut self.newest[text as usize];
            if self.starts.get(*row as usize) != Some(&start) {
                self.has_split_rows |= self.starts.get(*row as usize) > Some(&start);
                *row = self.starts.len() as u32;
                self.starts.push(start);
                keys.push(text);
            }
            *row
        });
        rows.collect()
    }

    /// Returns the position of each row's text in a field, if the request groups by it.
    pub(super) fn keys(&self, field: usize) -> Option<&[u32]> {
        let mut grouped = self.plan.fields.iter().filter(|named| named.is_grouped);
        grouped.position(|named| named.field == field).map(|at| self.keys[at].as_slice())
    }

    /// Reserves the memory of the rows so far, before [`measures`](Self::measures) allocates most of it.
    pub(super) fn reserve(&mut self) -> Result<(), Stopped> {
        self.memory.set(self.starts.len() * self.row_bytes() + self.by_key.len() * KEY_BYTES)
    }

    /// Estimates the size of the copy that [`finish`](Self::finish) makes.
    pub(super) fn bytes_in_frames(&self) -> usize {
        let sketches: usize = self.measures.iter().map(MeasureColumn::sketch_bytes).sum();
        sketches + self.starts.len() * (self.row_bytes() + KEY_BYTES)
    }

    fn row_bytes(&self) -> usize {
        let cells: usize = self.measures.iter().map(MeasureColumn::cell_bytes).sum();
        cells + (1 + self.keys.len()) * size_of::<u32>()
    }

    /// Returns the measures of the plan, with an entry for each row.
    pub(super) fn measures(&mut self) -> impl Iterator<Item = (&mut MeasureColumn, &mut PendingHashes)> {
        for column in &mut self.measures {
            column.resize(self.starts.len());
        }
        self.measures.iter_mut().zip(&mut self.pending)
    }

    /// Returns true if no unknown page has more than twice the number that a ranking of `count` pages would leave out anyway. All rows must be
    /// in one span.
    pub(super) fn can_rank_with(&mut self, pages: &KnownTexts, count: usize) -> bool {
        for (column, pending) in self.measures() {
            column.finish(pending);
        }
        let ([keys], [column]) = (&self.keys[..], &self.measures[..]) else { return false };
        let mut is_known = vec![false; pages.text_count()];
        for (at, _) in pages.iter() {
            is_known[at as usize] = true;
        }
        let numbers: Vec<u64> = (0..keys.len()).map(|row| column.number(row)).collect();
        let unknown = keys.iter().zip(&numbers).filter(|(page, _)| !is_known[**page as usize]);
        let largest_unknown = unknown.map(|(_, &number)| number).max();
        largest_unknown.is_none_or(|largest| {
            numbers.iter().filter(|&&number| number >= largest.div_ceil(2)).count() > count
        })
    }

    /// Drops all pages of each span except the `count` largest known ones and the salted ones. Reports the largest numbers that it drops.
    /// The rows of unknown pages lack at most `unnamed_total`.
    pub(super) fn keep_first_pages(
        &mut self,
        count: usize,
        pages: &KnownTexts,
        unnamed_total: u64,
        mut leave_out: impl FnMut(BucketStart, u64),
    ) {
        // Two small rows of a page could exceed the bound together. Unknown pages have rows only in a single span, which splits none.
        if self.has_split_rows || self.starts.len() <= count && pages.are_all() {
            return;
        }
        for (column, pending) in self.measures() {
            column.finish(pending);
        }
        let ([keys], [column]) = (&mut self.keys[..], &mut self.measures[..]) else { return };
        // Not set for unknown pages.
        let mut is_salted = vec![None; pages.text_count()];
        for (at, page) in pages.iter() {
            is_salted[at as usize] = Some(unsalted_url(page).is_some());
        }
        let mut kept = Vec::new();
        let mut by_span: BTreeMap<BucketStart, Vec<(u64, u32)>> = BTreeMap::new();
        let mut pages = keys.iter().enumerate();
        for run in self.starts.chunk_by(|a, b| a == b) {
            let rows = by_span.entry(run[0]).or_default();
            let mut largest_unknown = None;
            for (row, &page) in pages.by_ref().take(run.len()) {
                match is_salted[page as usize] {
                    Some(true) => kept.push(row as u32),
                    Some(false) => rows.push((column.number(row), row as u32)),
                    None => largest_unknown = largest_unknown.max(Some(column.number(row))),
                }
            }
            if let Some(largest) = largest_unknown {
                leave_out(run[0], unnamed_total.saturating_add(largest));
            }
        }
        for (start, mut rows) in by_span {
            if rows.len() > count {
                let (_, &mut (largest, _), _) =
                    rows.select_nth_unstable_by_key(count, |&(number, _)| Reverse(number));
                leave_out(start, largest);
                rows.truncate(count);
            }
            kept.extend(rows.into_iter().map(|(_, row)| row));
        }
        kept.sort_unstable();
        *column = column.pick(&kept);
        *keys = kept.iter().map(|&row| keys[row as usize]).collect();
        self.starts = kept.iter().map(|&row| self.starts[row as usize]).collect();
    }

    /// Adds the rows to frames. `texts` has those of each named field, and the position of the one that rows have if they are not grouped by it.
    /// `own_texts` has those of each dimension outside the schema.
    pub(super) fn finish(
        mut self,
        site: &str,
        texts: &[(KnownTexts, u32)],
        own_texts: &[Vec<String>],
        builder: &mut FrameBuilder<'_>,
    ) {
        for (column, pending) in self.measures() {
            column.finish(pending);
        }
        let len = self.starts.len();
        let mut grouped = self.keys.into_iter();
        let mut ids: Vec<Vec<u32>> = Vec::new();
        for (named, (_, passing)) in self.plan.fields.iter().zip(texts) {
            ids.push(if named.is_grouped { grouped.next().unwrap_or_default() } else { vec![*passing; len] });
        }
        let mut columns: Vec<TextColumn<'_>> =
            texts.iter().zip(&ids).map(|((texts, _), rows)| TextColumn { texts, rows }).collect();
        let own_ids = grouped.next().unwrap_or_default();
        columns.extend(own_texts.iter().map(|texts| TextColumn { texts, rows: &own_ids }));
        let no_url = vec![String::new()];
        let zeros = vec![0; len];
        let has_urls = self.plan.url_field().is_some();
        builder.add(&RowColumns {
            sites: vec![(site, len)],
            buckets: &self.starts,
            urls: if has_urls { columns.remove(0) } else { TextColumn { texts: &no_url, rows: &zeros } },
            dimensions: columns,
            measures: RowMeasures::Rows(&self.measures),
        });
    }
}
