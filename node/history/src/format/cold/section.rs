//! Reads the section of a site.

#[cfg(test)]
mod tests;
mod texts;
mod visitors;

pub(super) use texts::{TEXTS_PER_PART, Texts};
pub(super) use visitors::VisitorList;

use super::codec::{decode_bytes, decode_numbers, plain_bytes};
use super::column::{Column, PackedColumn};
use super::footer::{
    Chunk, ColdFooter, Entries, EventColumn, EventsPlace, FieldPart, IndexedSlice, SectionIndex, SummaryPlace,
};
use super::numbers::{Numbers, are_below};
use super::slice::{Events, Slice, SliceHead, URL, field_count};
use super::totals::{MeasureTotals, Totals};
use crate::format::{FetchedRanges, FormatError, SegmentError};
use bytes::Bytes;
use foldhash::fast::RandomState;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_model::data::allowance::{Allowance, MemoryMeter, Stopped};
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::rows::builder::{PackedTexts, TextList as _};
use tidemark_model::data::time::{BUCKET_SECONDS, BucketStart};
use tidemark_proto::v1;

/// Kinds of facts.
pub(super) const COUNTED: u64 = 0;
pub(super) const LATE: u64 = 1;
pub(super) const DUPLICATE: u64 = 2;
/// Milliseconds from the start of the bucket to its newest event.
pub(super) const NEWEST: u64 = 3;
/// Plus the number of the reason.
pub(super) const REJECTED: u64 = 4;

/// One number of the [`SiteFacts`] of a bucket.
#[derive(Clone, Copy)]
pub(super) struct StoredFact {
    pub(super) bucket: BucketStart,
    kind: u64,
    number: u64,
}

impl StoredFact {
    pub(super) fn add_to(self, facts: &mut SiteFacts) {
        let Self { bucket, kind, number } = self;
        let start_ms = bucket.time().as_unix_ms();
        match kind {
            COUNTED => {
                facts.counted += number;
                facts.newest_event_ms = facts.newest_event_ms.max(Some(start_ms));
            }
            LATE => facts.late += number,
            DUPLICATE => facts.duplicate += number,
            NEWEST => {
                let newest_ms = start_ms + (number % u64::from(1000 * BUCKET_SECONDS)) as i64;
                facts.newest_event_ms = facts.newest_event_ms.max(Some(newest_ms));
            }
            _ => {
                let reason = i32::try_from(kind - REJECTED).ok().and_then(|reason| reason.try_into().ok());
                *facts.rejected.entry(reason.unwrap_or_default()).or_default() += number;
            }
        }
    }
}

pub(super) const NO_KEY: &str = "an event has no key";
pub(super) const NO_VALUE: &str = "the values of its events are malformed";
pub(super) const NO_BUCKET: &str = "an event has no bucket";
pub(super) const NO_VISITOR: &str = "the numbers of its visitors are malformed";

type HashMap<K, V> = std::collections::HashMap<K, V, RandomState>;

/// Numbers that the requests of a batch share.
pub(super) type SharedList = Arc<Vec<u32>>;

/// Reader of a site's section. It keeps the last block of each column, so slices are best read in order.
pub(crate) struct SectionReader {
    pub(super) footer: ColdFooter,
    pub(super) index: Arc<SectionIndex>,
    parts: FetchedRanges,
    texts: HashMap<usize, Arc<Texts>>,
    site_totals: HashMap<usize, MeasureColumn>,
    /// By [`slot`]: the chunk that was decoded last.
    numbers: HashMap<Chunk, (Chunk, Numbers)>,
    /// By column: the packed chunk that was verified last, with the events of its slice.
    packed: HashMap<EventColumn, (Entries, Arc<PackedColumn>)>,
    /// By [`slot`]: the running sums that were computed last.
    sums: HashMap<Chunk, (Entries, SharedList)>,
    merged_facts: (Entries, SiteFacts),
    /// The one that was read last.
    list: (Entries, VisitorList),
    /// Size of all chunks so far, after decompression.
    pub(super) decoded_bytes: u64,
    /// Decoded chunks of the whole section. Scans reserve the blocks of events, and the sketches of buckets and keys.
    memory: MemoryMeter,
}

impl SectionReader {
    /// Opens the site at a position of the footer, from all bytes of its section.
    pub(crate) fn of_bytes(footer: &ColdFooter, position: usize, bytes: Bytes) -> Result<Self, SegmentError> {
        Self::open(
            footer,
            position,
            FetchedRanges::of_parts(footer.path(), [(footer.section(position).start, bytes)]),
        )
    }

    pub(super) fn open(
        footer: &ColdFooter,
        position: usize,
        parts: FetchedRanges,
    ) -> Result<Self, SegmentError> {
        let site = footer.site(position);
        let section = footer.section(position);
        let index = if site.index.is_empty() {
            let bytes = parts.verified(&section, site.checksum, "a site")?;
            bytes.slice(bytes.len().saturating_sub(site.index_bytes as usize)..)
        } else {
            site.index.clone()
        };
        Ok(Self::with_index(footer, footer.decode_index(position, &index)?, parts))
    }

    pub(super) fn with_index(footer: &ColdFooter, index: Arc<SectionIndex>, parts: FetchedRanges) -> Self {
        Self {
            index,
            footer: footer.clone(),
            parts,
            texts: HashMap::default(),
            site_totals: HashMap::default(),
            numbers: HashMap::default(),
            packed: HashMap::default(),
            sums: HashMap::default(),
            merged_facts: Default::default(),
            list: Default::default(),
            decoded_bytes: 0,
            memory: MemoryMeter::default(),
        }
    }

    /// Returns a reader that reserves the memory of the chunks that it keeps.
    pub(super) fn within(self, allowance: &Allowance) -> Self {
        Self { memory: allowance.meter(), ..self }
    }

    pub(crate) fn heads(&self) -> Vec<SliceHead> {
        self.index.slices.iter().map(|slice| slice.head).collect()
    }

    pub(crate) fn slice(&mut self, position: usize) -> Result<Slice, SegmentError> {
        let index = Arc::clone(&self.index);
        let slice = &index.slices[position];
        let mut keys = Vec::new();
        for field in 0..slice.keys.len() {
            let texts = self.texts(field)?;
            let of_field: Vec<String> =
                self.keys(slice, field)?.iter().map(|&key| texts.text(key).to_owned()).collect();
            if !of_field.is_sorted_by(|a, b| a < b) {
                return Err(self.invalid("its keys do not ascend"));
            }
            keys.push(of_field);
        }
        let mut facts: BTreeMap<BucketStart, SiteFacts> = BTreeMap::new();
        self.read_facts(slice, |fact| fact.add_to(facts.entry(fact.bucket).or_default()))?;
        let events = slice.events.as_ref().map(|place| self.events(slice, place)).transpose()?;
        Ok(Slice { head: slice.head, keys, facts, events, totals: self.totals(slice)? })
    }

    /// Returns each visitor of a slice with a hash, and the first and last bucket of the visitor's events.
    pub(crate) fn visits(
        &mut self,
        position: usize,
    ) -> Result<Vec<(u64, BucketStart, BucketStart)>, SegmentError> {
        let index = Arc::clone(&self.index);
        let slice = &index.slices[position];
        let Some(place) = slice.events.as_ref().filter(|_| slice.head.has_hashes()) else {
            return Ok(Vec::new());
        };
        let mut offsets = vec![(u32::MAX, 0); slice.head.visitors.listed() + 1];
        for (visitor, &bucket) in
            self.visitors(slice, place)?.into_iter().zip(self.buckets(slice, place)?.iter())
        {
            let (first, last) = &mut offsets[visitor as usize];
            *first = bucket.min(*first);
            *last = bucket.max(*last);
        }
        let list = self.list(place)?.to_vec();
        let visits = list.iter().zip(&offsets[1..]);
        Ok(visits
            .map(|(&hash, &(first, last))| (hash, slice.head.bucket_at(first), slice.head.bucket_at(last)))
            .collect())
    }

    /// Returns the buckets in which a slice has events of a visitor.
    pub(crate) fn visited_buckets(
        &mut self,
        position: usize,
        visitor: u64,
    ) -> Result<BTreeSet<BucketStart>, SegmentError> {
        let index = Arc::clone(&self.index);
        let slice = &index.slices[position];
        let Some(place) = slice.events.as_ref().filter(|_| slice.head.has_hashes()) else {
            return Ok(BTreeSet::new());
        };
        let Some(listed) = self.list(place)?.to_vec().iter().position(|&hash| hash == visitor) else {
            return Ok(BTreeSet::new());
        };
        let buckets = self.buckets(slice, place)?;
        let events = self.visitors(slice, place)?.into_iter().zip(buckets.iter());
        Ok(events
            .filter(|&(number, _)| number as usize == listed + 1)
            .map(|(_, &bucket)| slice.head.bucket_at(bucket))
            .collect())
    }

    pub(super) fn events(
        &mut self,
        slice: &IndexedSlice,
        place: &EventsPlace,
    ) -> Result<Events, SegmentError> {
        let schema = Arc::clone(self.footer.schema());
        let mut keys = Vec::new();
        for field in 0..field_count(&schema) {
            keys.push(self.key_column(slice, place, field)?);
        }
        let mut values = Vec::new();
        for value in 0..schema.values().len() {
            let numbers = self.column(place, EventColumn::Value(value as u8))?;
            let numbers = if numbers.are_zeros() { Some(Vec::new()) } else { numbers.to_wide() };
            values.push(numbers.ok_or_else(|| self.invalid(NO_VALUE))?);
        }
        Ok(Events {
            keys,
            bucket: self.buckets(slice, place)?.to_vec(),
            visitor: self.visitors(slice, place)?,
            list: self.list(place)?.to_vec(),
            values,
        })
    }

    /// Returns a column of [`Events::keys`].
    pub(super) fn key_column(
        &mut self,
        slice: &IndexedSlice,
        place: &EventsPlace,
        field: usize,
    ) -> Result<Vec<u32>, SegmentError> {
        match field {
            _ if slice.keys[field].range.len() <= 1 => Ok(Vec::new()),
            URL => self.event_urls(place),
            _ => self.event_keys(slice, place, field),
        }
    }

    fn totals(&mut self, slice: &IndexedSlice) -> Result<Option<Totals>, SegmentError> {
        let Some(place) = &slice.totals else { return Ok(None) };
        let mut totals = Vec::new();
        for measure in 0..self.measure_count() {
            let mut by_key = Vec::new();
            for (field, entries) in place.by_key.iter().enumerate() {
                by_key.push(self.key_totals(field, measure, entries)?.to_wide());
            }
            totals.push(MeasureTotals { site: self.site_totals(measure, &place.site)?, by_key });
        }
        Ok(Some(Totals(totals)))
    }

    /// Returns the positions of a slice's keys among the texts.
    pub(super) fn keys(&mut self, slice: &IndexedSlice, field: usize) -> Result<SharedList, SegmentError> {
        self.positions(field, FieldPart::Keys, &slice.keys[field])
    }

    /// Returns the positions of any keys among the texts.
    pub(super) fn positions(
        &mut self,
        field: usize,
        part: FieldPart,
        keys: &Entries,
    ) -> Result<SharedList, SegmentError> {
        let texts = self.text_count(field)?;
        // Zeros take no bytes, so the size of the chunk does not limit its keys.
        if keys.range.len() > texts {
            return Err(self.invalid("it has more keys than texts"));
        }
        let chunk = Chunk::Field(field as u8, part);
        let distances = self.numbers(chunk, keys)?;
        self.sums(chunk, keys, "a key has no text", || distances.running_sums(texts as u32 - 1))
    }

    pub(super) fn measure_count(&self) -> usize {
        self.footer.schema().measures().len()
    }

    /// Returns the hash of each page, little-endian.
    pub(super) fn page_hashes(&self, summary: &SummaryPlace) -> Result<Bytes, SegmentError> {
        let hashes = self.bytes(Chunk::Field(URL as u8, FieldPart::Hashes))?;
        if hashes.len() != summary.pages * size_of::<u64>() {
            return Err(self.invalid("a page has no hash"));
        }
        Ok(hashes)
    }

    /// Returns the positions and texts of the pages that the summary names.
    pub(super) fn named_pages(
        &mut self,
        summary: &SummaryPlace,
    ) -> Result<(SharedList, PackedTexts), SegmentError> {
        let positions = self.positions(URL, FieldPart::NamedKeys, &summary.names)?;
        let bytes = self.bytes(Chunk::Field(URL as u8, FieldPart::Names))?;
        let names = self.decode_exactly(&bytes, positions.len())?;
        Ok((positions, names))
    }

    /// Returns all facts of a slice as one, and keeps them for the next request.
    pub(super) fn merged_facts(&mut self, slice: &IndexedSlice) -> Result<&SiteFacts, SegmentError> {
        if self.merged_facts.0 != slice.facts {
            let mut all = SiteFacts::default();
            self.read_facts(slice, |fact| fact.add_to(&mut all))?;
            self.merged_facts = (slice.facts.clone(), all);
        }
        Ok(&self.merged_facts.1)
    }

    /// Calls `add` with each fact of a slice.
    pub(super) fn read_facts(
        &mut self,
        slice: &IndexedSlice,
        mut add: impl FnMut(StoredFact),
    ) -> Result<(), SegmentError> {
        let offsets = self.numbers(Chunk::Facts(0), &slice.facts)?;
        let kinds = self.numbers(Chunk::Facts(1), &slice.facts)?;
        let numbers = self.numbers(Chunk::Facts(2), &slice.facts)?;
        for ((offset, kind), number) in
            offsets.to_wide().into_iter().zip(kinds.to_wide()).zip(numbers.to_wide())
        {
            // The limit on numbers keeps their sums from overflowing.
            if offset >= u64::from(slice.head.bucket_count()) || number > u64::from(u32::MAX) << 4 {
                return Err(self.invalid("a fact is out of range"));
            }
            add(StoredFact { bucket: slice.head.bucket_at(offset as u32), kind, number });
        }
        Ok(())
    }

    /// Returns the total of a whole slice, as one row.
    pub(super) fn site_totals(
        &mut self,
        measure: usize,
        row: &Entries,
    ) -> Result<MeasureColumn, SegmentError> {
        if !self.site_totals.contains_key(&measure) {
            let chunk = Chunk::SiteTotals(measure as u8);
            let column =
                self.measure_column(chunk, &self.bytes(chunk)?, measure, self.index.lengths[row.list])?;
            self.site_totals.insert(measure, column);
        }
        Ok(self.site_totals[&measure].pick(&[row.range.start as u32]))
    }

    /// Decodes a chunk with this many rows of a measure.
    pub(super) fn measure_column(
        &mut self,
        chunk: Chunk,
        bytes: &[u8],
        measure: usize,
        rows: usize,
    ) -> Result<MeasureColumn, SegmentError> {
        self.reserve_decoded(chunk, bytes)?;
        let aggregate = &self.footer.schema().measures()[measure].aggregate;
        let wire =
            decode_bytes(bytes).ok().and_then(|bytes| v1::MeasureColumn::decode(Bytes::from(bytes)).ok());
        let column = wire.and_then(|wire| MeasureColumn::from_wire(wire, aggregate, rows));
        column.ok_or_else(|| self.invalid("the totals of a site are malformed"))
    }

    /// Returns the total of each key.
    pub(super) fn key_totals(
        &mut self,
        field: usize,
        measure: usize,
        keys: &Entries,
    ) -> Result<Numbers, SegmentError> {
        self.numbers(Chunk::Field(field as u8, FieldPart::Totals(measure as u8)), keys)
    }

    /// Returns the end of the events of each URL of a slice.
    pub(super) fn url_ends(&mut self, place: &EventsPlace) -> Result<SharedList, SegmentError> {
        let chunk = place.chunk(EventColumn::Key(URL as u8));
        let events = place.events.range.len() as u32;
        let runs = self.numbers(chunk, &place.urls)?;
        self.sums(chunk, &place.urls, "its URLs have other events than it has", || {
            runs.running_sums(events).filter(|ends| ends.last().copied().unwrap_or(0) == events)
        })
    }

    /// Returns the position of each event's URL among the keys.
    fn event_urls(&mut self, place: &EventsPlace) -> Result<Vec<u32>, SegmentError> {
        // Most URLs have a few events. A loop for each would end unpredictably, so their ends are marked and added up.
        let mut keys = vec![0; place.events.range.len() + 1];
        for &end in self.url_ends(place)?.iter() {
            keys[end as usize] += 1;
        }
        keys.pop();
        let mut ended = 0;
        for key in &mut keys {
            ended += *key;
            *key = ended;
        }
        Ok(keys)
    }

    /// Returns the position of each event's key, for any field but the URL.
    pub(super) fn event_keys(
        &mut self,
        slice: &IndexedSlice,
        place: &EventsPlace,
        field: usize,
    ) -> Result<Vec<u32>, SegmentError> {
        let keys = self.column(place, EventColumn::Key(field as u8))?.to_narrow();
        keys.filter(|keys| are_below(keys, slice.keys[field].range.len())).ok_or_else(|| self.invalid(NO_KEY))
    }

    /// Returns the position of each event's bucket.
    pub(super) fn buckets(
        &mut self,
        slice: &IndexedSlice,
        place: &EventsPlace,
    ) -> Result<SharedList, SegmentError> {
        let count = slice.head.bucket_count();
        let column = self.column(place, EventColumn::Bucket)?;
        self.sums(place.chunk(EventColumn::Bucket), &place.events, NO_BUCKET, || {
            let mut buckets = column.to_narrow().filter(|numbers| are_below(numbers, count as usize))?;
            if place.has_plain_buckets {
                return Some(buckets);
            }
            let mut offset = 0;
            for bucket in &mut buckets {
                offset += *bucket;
                offset -= if offset >= count { count } else { 0 };
                *bucket = offset;
            }
            Some(buckets)
        })
    }

    /// Returns the number of each event's visitor, or 0.
    pub(super) fn visitors(
        &mut self,
        slice: &IndexedSlice,
        place: &EventsPlace,
    ) -> Result<Vec<u32>, SegmentError> {
        let codes = self.column(place, EventColumn::Visitor)?;
        let mut numbers = codes.to_narrow().ok_or_else(|| self.invalid(NO_VISITOR))?;
        let mut highest = 0;
        let mut is_valid = true;
        for code in &mut numbers {
            highest += u32::from(*code == 1);
            *code = visitor_number(*code, highest, &mut is_valid);
        }
        is_valid &= slice.head.visitors.can_be(highest as usize);
        if is_valid { Ok(numbers) } else { Err(self.invalid(NO_VISITOR)) }
    }

    /// Returns a column that has a number for each event.
    pub(super) fn column(
        &mut self,
        place: &EventsPlace,
        column: EventColumn,
    ) -> Result<Column, SegmentError> {
        let chunk = place.chunk(column);
        if !place.is_packed || self.index.place(chunk).is_none() {
            return self.numbers(chunk, &place.events).map(Column::Planes);
        }
        if self.packed.get(&column).is_none_or(|(events, _)| *events != place.events) {
            let bytes = self.bytes(chunk)?;
            self.decoded_bytes += bytes.len() as u64;
            let packed = PackedColumn::parse(&bytes, place.events.range.len());
            let packed = packed.ok_or_else(|| self.invalid("a column is malformed"))?;
            self.packed.insert(column, (place.events.clone(), Arc::new(packed)));
        }
        Ok(Column::Packed(Arc::clone(&self.packed[&column].1)))
    }

    /// Returns the running sums that `add_up` makes of some entries, and keeps them for the next request.
    fn sums(
        &mut self,
        chunk: Chunk,
        entries: &Entries,
        error: &'static str,
        add_up: impl FnOnce() -> Option<Vec<u32>>,
    ) -> Result<SharedList, SegmentError> {
        if let Some((_, sums)) = self.sums.get(&slot(chunk)).filter(|(last, _)| last == entries) {
            return Ok(Arc::clone(sums));
        }
        let sums = Arc::new(add_up().ok_or_else(|| self.invalid(error))?);
        self.sums.insert(slot(chunk), (entries.clone(), Arc::clone(&sums)));
        Ok(sums)
    }

    pub(super) fn numbers(&mut self, chunk: Chunk, entries: &Entries) -> Result<Numbers, SegmentError> {
        let slot = slot(chunk);
        if self.numbers.get(&slot).is_none_or(|(decoded, _)| *decoded != chunk) {
            let bytes = self.bytes(chunk)?;
            self.reserve_decoded(chunk, &bytes)?;
            let numbers = decode_numbers(bytes, self.index.lengths[entries.list]);
            self.numbers
                .insert(slot, (chunk, numbers.map_err(|error| error.unreadable(self.footer.path()))?));
        }
        Ok(self.numbers[&slot].1.part(entries.range.clone()))
    }

    /// Reserves the memory for decoding a chunk.
    fn reserve_decoded(&mut self, chunk: Chunk, bytes: &[u8]) -> Result<(), SegmentError> {
        let size = self.count_decoded(bytes);
        if !matches!(chunk, Chunk::Events(..) | Chunk::BucketSketches(..) | Chunk::KeySketches(..)) {
            self.reserve(size)?;
        }
        Ok(())
    }

    /// Returns the size of bytes that are about to be decompressed.
    fn count_decoded(&mut self, bytes: &[u8]) -> usize {
        let size = plain_bytes(bytes).unwrap_or(0);
        self.decoded_bytes += size as u64;
        size
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), SegmentError> {
        self.memory
            .add(bytes)
            .map_err(|Stopped| SegmentError::Stopped { path: self.footer.path().to_owned() })
    }

    pub(super) fn bytes(&self, chunk: Chunk) -> Result<Bytes, SegmentError> {
        let Some((range, checksum)) = self.index.place(chunk) else { return Ok(Bytes::new()) };
        match checksum {
            Some(checksum) => self.parts.verified(range, *checksum, "a chunk"),
            None => self.parts.get(range),
        }
    }

    pub(super) fn invalid(&self, what: &'static str) -> SegmentError {
        FormatError::from(what).unreadable(self.footer.path())
    }
}

/// Returns the key under which a reader keeps a chunk. The blocks of a column share one.
const fn slot(chunk: Chunk) -> Chunk {
    if let Chunk::Events(column, _) = chunk { Chunk::Events(column, 0) } else { chunk }
}

/// Turns a code of [`EventColumn::Visitor`] into a number, given the highest number up to and including its event. Clears `is_valid` if the
/// code refers to no earlier visitor, so that loops need no branch.
#[inline]
pub(super) const fn visitor_number(code: u32, highest: u32, is_valid: &mut bool) -> u32 {
    *is_valid &= code <= highest + 1;
    if code == 0 { 0 } else { highest.wrapping_sub(code.saturating_sub(2)) }
}
