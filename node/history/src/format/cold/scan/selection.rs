//! Selected events of a slice.

use super::filters::Passing;
use crate::format::SegmentError;
use crate::format::cold::bitmap::Bitmap;
use crate::format::cold::column::Column;
use crate::format::cold::footer::{EventColumn, EventsPlace, IndexedSlice};
use crate::format::cold::numbers::{are_below, gather};
use crate::format::cold::section::{NO_BUCKET, NO_KEY, NO_VALUE, NO_VISITOR, SectionReader, visitor_number};
use crate::format::cold::slice::{URL, Visitors};
use std::cell::OnceCell;

/// Entries of a list for each event, from which a lookup for each event is faster than a pass over the list.
const SPARSE: usize = 16;
/// Runs are worth finding if they have this many events on average, or if each URL has at most this many of them.
const EVENTS_PER_RUN: usize = 4;
const RUNS_PER_URL: usize = 3;

pub(super) struct Selection<'a> {
    pub(super) slice: &'a IndexedSlice,
    pub(super) len: usize,
    place: &'a EventsPlace,
    shared: &'a SelectedEvents,
}

/// Events, and all that requests with the same selection compute only once.
pub(super) struct SelectedEvents {
    len: usize,
    events: Bitmap,
    pub(super) passing: Passing,
    /// Counts of all events, and counts by URL, need no positions.
    positions: OnceCell<Vec<u32>>,
    urls: OnceCell<KeyCounts>,
    visitors: OnceCell<Vec<u64>>,
}

impl SelectedEvents {
    pub(super) fn new(events: Bitmap, passing: Passing) -> Self {
        Self {
            len: events.count(),
            events,
            passing,
            positions: OnceCell::new(),
            urls: OnceCell::new(),
            visitors: OnceCell::new(),
        }
    }

    /// Returns the size of the bitmap and of the lists that are computed so far.
    pub(super) fn heap_bytes(&self) -> usize {
        self.events.heap_bytes()
            + self.positions.get().map_or(0, |positions| size_of_val(positions.as_slice()))
            + self.urls.get().map_or(0, |urls| 2 * size_of_val(urls.keys.as_slice()))
            + self.visitors.get().map_or(0, |visitors| size_of_val(visitors.as_slice()))
    }
}

/// The keys that some events have, ascending, and the number of events of each.
#[derive(Clone, Default)]
pub(super) struct KeyCounts {
    pub(super) keys: Vec<u32>,
    pub(super) counts: Vec<u32>,
}

impl KeyCounts {
    fn without_zeros(by_key: &[u32]) -> Self {
        let keys = Bitmap::from_values(by_key, |count| count > 0).positions();
        Self { counts: gather(by_key, &keys), keys }
    }

    /// Counts ascending events, which are before the last one of the ends of all keys.
    fn search_runs(ends: &[u32], mut events: &[u32]) -> Self {
        let mut runs = Self::default();
        while let Some(&first) = events.first() {
            let key = ends.partition_point(|&end| end <= first);
            let most = events.len().min((ends[key] - first) as usize);
            let count = events[..most].partition_point(|&event| event < ends[key]);
            runs.keys.push(key as u32);
            runs.counts.push(count as u32);
            events = &events[count..];
        }
        runs
    }
}

/// Keys and buckets of the selected events, or of runs of adjacent events that agree in them.
pub(super) struct KeyRuns {
    /// By field and run.
    pub(super) keys: Vec<Vec<u32>>,
    /// By run, if they were asked for.
    pub(super) buckets: Option<Vec<u32>>,
    /// Not set if each event is a run.
    pub(super) counts: Option<Vec<u32>>,
}

impl<'a> Selection<'a> {
    pub(super) fn new(slice: &'a IndexedSlice, place: &'a EventsPlace, shared: &'a SelectedEvents) -> Self {
        Self { slice, len: shared.len, place, shared }
    }

    /// Returns true if the events of each key are adjacent, in the order of the keys.
    pub(super) fn are_sorted_by(&self, field: usize) -> bool {
        self.place.has_runs(field) || self.slice.keys[field].range.len() == 1
    }

    /// Returns the position of each event's key.
    pub(super) fn keys(&self, section: &mut SectionReader, field: usize) -> Result<Vec<u32>, SegmentError> {
        if !self.place.has_runs(field) {
            return if self.has_all_events() {
                section.event_keys(self.slice, self.place, field)
            } else {
                self.keys_at(self.positions(), section, field)
            };
        }
        let KeyCounts { keys, counts } = self.count_by_url(section)?;
        let mut urls = Vec::with_capacity(self.len);
        for (&url, &count) in keys.iter().zip(counts) {
            urls.resize(urls.len() + count as usize, url);
        }
        Ok(urls)
    }

    pub(super) fn count_by_key(
        &self,
        section: &mut SectionReader,
        field: usize,
    ) -> Result<KeyCounts, SegmentError> {
        let key_count = self.slice.keys[field].range.len();
        if key_count == 1 {
            return Ok(KeyCounts { keys: vec![0], counts: vec![self.len as u32] });
        }
        if self.place.has_runs(field) {
            return self.count_by_url(section).cloned();
        }
        if self.is_sparse(key_count) {
            let mut keys = self.keys(section, field)?;
            keys.sort_unstable();
            let (keys, counts) = keys.chunk_by(|a, b| a == b).map(|run| (run[0], run.len() as u32)).unzip();
            return Ok(KeyCounts { keys, counts });
        }
        if let Column::Packed(keys) = section.column(self.place, EventColumn::Key(field as u8))? {
            let counts = keys.count(&self.shared.events, key_count).ok_or_else(|| section.invalid(NO_KEY))?;
            return Ok(KeyCounts::without_zeros(&counts));
        }
        // Neighbours often have the same key. With one counter each would wait for the one before.
        const LANES: usize = 4;
        let mut lanes = vec![[0_u32; LANES]; key_count];
        for (at, key) in self.keys(section, field)?.into_iter().enumerate() {
            lanes[key as usize][at % LANES] += 1;
        }
        let counts: Vec<u32> = lanes.iter().map(|lanes| lanes.iter().sum()).collect();
        Ok(KeyCounts::without_zeros(&counts))
    }

    /// Reads some fields. A page has one headline, and a busy one has hundreds of views in each bucket, so these are read once for each run.
    pub(super) fn runs(
        &self,
        section: &mut SectionReader,
        fields: &[usize],
        with_buckets: bool,
    ) -> Result<KeyRuns, SegmentError> {
        let Some(starts) = self.run_starts(section, fields, with_buckets)? else {
            return Ok(KeyRuns {
                keys: fields.iter().map(|&field| self.keys(section, field)).collect::<Result<_, _>>()?,
                buckets: with_buckets.then(|| self.buckets_at(self.positions(), section)).transpose()?,
                counts: None,
            });
        };
        let ends =
            Vec::from_iter(starts.iter().copied().chain([self.place.events.range.len() as u32]).skip(1));
        let KeyCounts { keys: runs, counts } = self.count_runs(&ends);
        let first_events = gather(&starts, &runs);
        let mut keys = Vec::new();
        for &field in fields {
            keys.push(if self.place.has_runs(field) {
                find_urls(&section.url_ends(self.place)?, &first_events)
            } else {
                self.keys_at(&first_events, section, field)?
            });
        }
        let buckets = with_buckets.then(|| self.buckets_at(&first_events, section)).transpose()?;
        Ok(KeyRuns { keys, buckets, counts: Some(counts) })
    }

    /// Returns the starts of the runs near the selected events; `None` if they are many. Events that a filter has removed do not end a run.
    fn run_starts(
        &self,
        section: &mut SectionReader,
        fields: &[usize],
        with_buckets: bool,
    ) -> Result<Option<Vec<u32>>, SegmentError> {
        let near = self.shared.events.widened(self.place.events.range.len());
        let near_count = near.count();
        // This also keeps the starts within the memory that a scan reserves for its selected events.
        if self.place.is_rare() || self.len * 2 * EVENTS_PER_RUN < near_count {
            return Ok(None);
        }
        let mut most = near_count / EVENTS_PER_RUN;
        let mut starts = near.firsts();
        let firsts = starts.positions();
        for &field in fields {
            if self.place.has_runs(field) {
                most = most.max(RUNS_PER_URL * self.slice.keys[URL].range.len());
                let ends = section.url_ends(self.place)?;
                let mut url = 0;
                for &first in &firsts {
                    url = url_from(&ends, url, first);
                    while let Some(&end) = ends.get(url).filter(|&&end| near.contains(end as usize)) {
                        starts.set(end as usize);
                        url += 1;
                    }
                }
            } else if self.slice.keys[field].range.len() > 1 {
                let mut changes = near.clone();
                let keys = section.column(self.place, EventColumn::Key(field as u8))?;
                keys.retain_changes(&mut changes).ok_or_else(|| section.invalid(NO_KEY))?;
                starts.unite(&changes);
            }
        }
        if with_buckets {
            let count = self.slice.head.bucket_count();
            let mut changes = near.clone();
            let column = section.column(self.place, EventColumn::Bucket)?;
            let retained = if self.place.has_plain_buckets {
                column.retain_changes(&mut changes)
            } else {
                column.retain(&mut changes, &Vec::from_iter(1..count), count as usize)
            };
            retained.ok_or_else(|| section.invalid(NO_BUCKET))?;
            starts.unite(&changes);
        }
        starts.intersect(&near);
        Ok((starts.count() <= most).then(|| starts.positions()))
    }

    /// Returns the position of each event's bucket.
    fn buckets_at(&self, events: &[u32], section: &mut SectionReader) -> Result<Vec<u32>, SegmentError> {
        let count = self.slice.head.bucket_count();
        let buckets = match section.column(self.place, EventColumn::Bucket)? {
            column if self.place.has_plain_buckets => {
                column.gather_narrow(events).filter(|buckets| are_below(buckets, count as usize))
            }
            Column::Packed(distances) if events.len() <= self.place.events.range.len() / 2 => {
                distances.sums_modulo(events, count)
            }
            _ => Some(gather(&section.buckets(self.slice, self.place)?, events)),
        };
        buckets.ok_or_else(|| section.invalid(NO_BUCKET))
    }

    /// Returns a value of each event plus one, or 0; nothing if no event of the slice has the value.
    pub(super) fn values(&self, section: &mut SectionReader, value: usize) -> Result<Vec<u64>, SegmentError> {
        let values = section.column(self.place, EventColumn::Value(value as u8))?;
        if values.are_zeros() {
            return Ok(Vec::new());
        }
        values.gather(self.positions()).ok_or_else(|| section.invalid(NO_VALUE))
    }

    /// Returns the hash that stands for each event's visitor, or 0.
    pub(super) fn visitors(&self, section: &mut SectionReader) -> Result<&[u64], SegmentError> {
        if let Some(visitors) = self.shared.visitors.get() {
            return Ok(visitors);
        }
        let visitors = self.read_visitors(section)?;
        Ok(self.shared.visitors.get_or_init(|| visitors).as_slice())
    }

    fn read_visitors(&self, section: &mut SectionReader) -> Result<Vec<u64>, SegmentError> {
        let form = self.slice.head.visitors;
        if self.place.is_rare() {
            let stored = section.column(self.place, EventColumn::Visitor)?.gather(self.positions());
            let stored = stored.ok_or_else(|| section.invalid(NO_VISITOR))?;
            return Ok(match form {
                Visitors::Numbers(_) => {
                    stored.into_iter().map(|number| form.hash(number as u32, &[])).collect()
                }
                Visitors::Hashes(_) | Visitors::Pseudonyms(_) => stored,
            });
        }
        let numbers = self.visitor_numbers(section)?;
        Ok(match form {
            Visitors::Numbers(_) => numbers.into_iter().map(|number| form.hash(number, &[])).collect(),
            Visitors::Hashes(_) | Visitors::Pseudonyms(_) => section.list(self.place)?.hashes(&numbers),
        })
    }

    fn visitor_numbers(&self, section: &mut SectionReader) -> Result<Vec<u32>, SegmentError> {
        if self.has_most_events() {
            let numbers = section.visitors(self.slice, self.place)?;
            return Ok(if self.has_all_events() { numbers } else { gather(&numbers, self.positions()) });
        }
        // The highest number so far is the count of first events so far.
        let codes = section.column(self.place, EventColumn::Visitor)?;
        let read = codes.gather_narrow(self.positions()).zip(codes.count_ones(self.positions()));
        let (mut numbers, highest) = read.ok_or_else(|| section.invalid(NO_VISITOR))?;
        let mut is_valid = self.slice.head.visitors.includes(highest.iter().copied().fold(0, u32::max));
        for (code, highest) in numbers.iter_mut().zip(highest) {
            *code = visitor_number(*code, highest, &mut is_valid);
        }
        if is_valid { Ok(numbers) } else { Err(section.invalid(NO_VISITOR)) }
    }

    fn count_by_url(&self, section: &mut SectionReader) -> Result<&KeyCounts, SegmentError> {
        let ends = section.url_ends(self.place)?;
        // The events of a few pages are adjacent, and need few searches.
        let are_few = self.len.min(self.shared.passing.most_urls) * SPARSE < ends.len();
        Ok(self.shared.urls.get_or_init(|| {
            if are_few { KeyCounts::search_runs(&ends, self.positions()) } else { self.count_runs(&ends) }
        }))
    }

    /// Counts the selected events of each run. The last run ends with the slice.
    fn count_runs(&self, ends: &[u32]) -> KeyCounts {
        let mut before = 0;
        let ranks = ends.iter().copied().map(self.shared.events.ranks());
        let counts: Vec<u32> = ranks.map(|rank| rank - std::mem::replace(&mut before, rank)).collect();
        KeyCounts::without_zeros(&counts)
    }

    fn keys_at(
        &self,
        events: &[u32],
        section: &mut SectionReader,
        field: usize,
    ) -> Result<Vec<u32>, SegmentError> {
        let keys = section.column(self.place, EventColumn::Key(field as u8))?.gather_narrow(events);
        keys.filter(|keys| are_below(keys, self.slice.keys[field].range.len()))
            .ok_or_else(|| section.invalid(NO_KEY))
    }

    fn has_all_events(&self) -> bool {
        self.len == self.place.events.range.len()
    }

    fn has_most_events(&self) -> bool {
        self.len > self.place.events.range.len() / 2
    }

    const fn is_sparse(&self, entries: usize) -> bool {
        self.len * SPARSE < entries
    }

    fn positions(&self) -> &[u32] {
        self.shared.positions.get_or_init(|| self.shared.events.positions())
    }
}

/// Returns the URL of each of these ascending events, given the end of each URL's events.
fn find_urls(ends: &[u32], events: &[u32]) -> Vec<u32> {
    let mut urls = Vec::with_capacity(events.len());
    let mut url = 0;
    for &event in events {
        url = url_from(ends, url, event);
        urls.push(url as u32);
    }
    urls
}

/// Returns the first URL from `url` on that ends after an event. It is either one of the next, or far away.
fn url_from(ends: &[u32], url: usize, event: u32) -> usize {
    let rest = &ends[url..];
    url + rest
        .iter()
        .take(SPARSE)
        .position(|&end| event < end)
        .unwrap_or_else(|| rest.partition_point(|&end| end <= event))
}
