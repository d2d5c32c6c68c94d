//! Footer of a cold table, and the index of each section.
//!
//! The footer has the index of a large section. A small section ends with its index, and is read as a whole. So the footer stays small beside a
//! thousand sites, and any site takes one more request.

use super::builder::LocalDay;
use super::slice::{SliceHead, URL, Visitors, after_buckets, field_count, more_field};
use super::totals::grouping::MAX_BUCKET_KEYS;
use crate::format::{FormatError, SegmentError};
use bytes::Bytes;
use foldhash::fast::RandomState;
use prost::Message;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BUCKET_SECONDS, BucketStart};
use tidemark_model::data::web::canonical::find_spellings;
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

/// End of the file, after the footer's message and its length.
pub(super) const MAGIC: &[u8; 4] = b"TMC1";

/// Largest number of entries in a chunk.
const MAX_ENTRIES: usize = 1 << 26;

/// Largest number of buckets in a local day. Days had up to 48 hours when zones crossed the date line.
const MAX_DAY_BUCKETS: u32 = 2 * 288 + 12;

#[derive(Clone, PartialEq, Message)]
pub(super) struct FooterMessage {
    #[prost(uint32, tag = "1")]
    pub(super) shard_count: u32,
    #[prost(string, repeated, tag = "2")]
    pub(super) dimensions: Vec<String>,
    #[prost(string, repeated, tag = "3")]
    pub(super) measures: Vec<String>,
    /// Ascending by name. Their sections follow each other from the start of the file.
    #[prost(message, repeated, tag = "4")]
    pub(super) sites: Vec<SiteMessage>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct SiteMessage {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(uint64, tag = "2")]
    pub(super) size_bytes: u64,
    #[prost(uint64, tag = "3")]
    pub(super) events: u64,
    /// Some slice has the hashes of visitors.
    #[prost(bool, tag = "4")]
    pub(super) has_hashes: bool,
    /// [`IndexMessage`] of a large section.
    #[prost(bytes = "bytes", tag = "5")]
    pub(super) index: Bytes,
    /// Size of the index at the end of a small section.
    #[prost(uint64, tag = "6")]
    pub(super) index_bytes: u64,
    /// xxh3-64 of a small section.
    #[prost(fixed64, tag = "7")]
    pub(super) checksum: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct IndexMessage {
    #[prost(message, repeated, tag = "1")]
    pub(super) slices: Vec<SliceMessage>,
    /// Chunks in the order of the file. One that has only zeros is left out.
    #[prost(uint64, repeated, tag = "2")]
    pub(super) chunks: Vec<u64>,
    #[prost(uint64, repeated, tag = "3")]
    pub(super) sizes: Vec<u64>,
    /// xxh3-64 of each chunk of a large section.
    #[prost(fixed64, repeated, tag = "4")]
    pub(super) checksums: Vec<u64>,
    #[prost(message, optional, tag = "5")]
    pub(super) summary: Option<SummaryMessage>,
}

/// See [`SummaryPlace`].
#[derive(Clone, PartialEq, Message)]
pub(super) struct SummaryMessage {
    #[prost(uint32, tag = "1")]
    pub(super) pages: u32,
    #[prost(uint32, tag = "2")]
    pub(super) names: u32,
    #[prost(uint32, tag = "3")]
    pub(super) names_per_measure: u32,
    #[prost(bool, tag = "4")]
    pub(super) has_salts: bool,
    #[prost(uint32, repeated, tag = "5")]
    pub(super) summed_keys: Vec<u32>,
    #[prost(uint32, tag = "6")]
    pub(super) stories: u32,
    #[prost(bool, tag = "7")]
    pub(super) sorts_by_date: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct SliceMessage {
    #[prost(uint32, tag = "1")]
    day_start_s: u32,
    /// In buckets after the start of the day: the first and last one of the slice, and the last one of the day.
    #[prost(uint32, repeated, tag = "2")]
    buckets: Vec<u32>,
    #[prost(uint32, tag = "3")]
    events: u32,
    /// Number of keys by field.
    #[prost(uint32, repeated, tag = "4")]
    pub(super) keys: Vec<u32>,
    #[prost(uint32, tag = "5")]
    fact_rows: u32,
    /// Block of its events; not set if only totals are kept.
    #[prost(uint32, optional, tag = "6")]
    block: Option<u32>,
    #[prost(bool, tag = "7")]
    pub(super) has_totals: bool,
    /// Length of the list of visitors.
    #[prost(uint32, tag = "8")]
    listed: u32,
    #[prost(bool, tag = "9")]
    has_pseudonyms: bool,
    /// Set if visitors are numbers.
    #[prost(fixed64, optional, tag = "10")]
    seed: Option<u64>,
    #[prost(uint64, tag = "11")]
    capped: u64,
    /// Kinds whose events have no copies. Empty if the slice was written without copies.
    #[prost(string, repeated, tag = "12")]
    pub(super) common_kinds: Vec<String>,
    #[prost(uint32, tag = "13")]
    pub(super) rare_events: u32,
    #[prost(bool, tag = "14")]
    pub(super) is_packed: bool,
    #[prost(bool, tag = "15")]
    pub(super) has_bucket_sums: bool,
    #[prost(bool, tag = "16")]
    pub(super) has_bucket_sketches: bool,
    /// Fields with sketches of the visitors of each key.
    #[prost(uint32, repeated, tag = "17")]
    pub(super) sketched_fields: Vec<u32>,
    /// Without it, `keys` may end before the field of the dimensions outside the schema.
    #[prost(bool, tag = "18")]
    has_more: bool,
    #[prost(bool, tag = "19")]
    repeats_visitors: bool,
    /// Fields with totals for each key and bucket, ascending.
    #[prost(uint32, repeated, tag = "20")]
    pub(super) bucket_fields: Vec<u32>,
    /// See [`EventColumn::Bucket`].
    #[prost(bool, tag = "21")]
    pub(super) has_plain_buckets: bool,
}

impl SliceMessage {
    pub(super) fn new(
        head: &SliceHead,
        keys: Vec<u32>,
        fact_rows: usize,
        block: Option<u32>,
        has_totals: bool,
    ) -> Self {
        let day_start_s = head.day.first.as_unix_seconds();
        let offset = |bucket: BucketStart| (bucket.as_unix_seconds() - day_start_s) / BUCKET_SECONDS;
        Self {
            day_start_s,
            buckets: [head.first, head.last, head.day.last].map(offset).into(),
            events: head.events as u32,
            keys,
            fact_rows: fact_rows as u32,
            block,
            has_totals,
            listed: head.visitors.listed() as u32,
            has_pseudonyms: matches!(head.visitors, Visitors::Pseudonyms(_)),
            seed: if let Visitors::Numbers(seed) = head.visitors { Some(seed) } else { None },
            capped: head.capped,
            has_more: !head.lacks_more,
            repeats_visitors: head.repeats_visitors,
            ..Self::default()
        }
    }

    pub(super) fn key_count(&self, field: usize) -> usize {
        self.keys[field] as usize
    }

    fn head(&self) -> Option<SliceHead> {
        let start = BucketStart::from_unix_seconds(self.day_start_s)?;
        let &[first, last, end] = self.buckets.as_slice() else { return None };
        let has_keys = self.keys.iter().all(|&keys| keys <= self.events && (keys > 0) == (self.events > 0));
        if !has_keys
            || !self.buckets.is_sorted()
            || end >= MAX_DAY_BUCKETS
            || self.listed.max(self.rare_events) > self.events
        {
            return None;
        }
        let visitors = match self.seed {
            Some(seed) => Visitors::Numbers(seed),
            None if self.has_pseudonyms => Visitors::Pseudonyms(self.listed as usize),
            None => Visitors::Hashes(self.listed as usize),
        };
        Some(SliceHead {
            day: LocalDay { first: start, last: after_buckets(start, end)? },
            first: after_buckets(start, first)?,
            last: after_buckets(start, last)?,
            events: self.events as usize,
            visitors,
            capped: self.capped,
            lacks_more: !self.has_more,
            repeats_visitors: self.repeats_visitors,
        })
    }
}

/// Content of a chunk. The order of the variants is that of the file: what one question needs lies together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Chunk {
    /// One of the three columns of facts: bucket, kind of fact, number.
    Facts(u8),
    /// By measure: a row for each slice with totals.
    SiteTotals(u8),
    /// By field, or for the whole site. For each slice with such totals: the events of each key and bucket.
    BucketEvents(Option<u8>),
    /// By field and measure: a count or sum for each of these rows.
    BucketSums(Option<u8>, u8),
    /// By field.
    Field(u8, FieldPart),
    /// By column, which `stories` describes.
    Stories(u8),
    /// By field, measure, and the position of a slice's first row among these: a sketch for each of its rows.
    BucketSketches(Option<u8>, u8, u32),
    /// By field, measure, and the position of a slice among those with totals: a row for each key.
    KeySketches(u8, u8, u32),
    /// Column and block.
    Events(EventColumn, u32),
    /// Column of the copies of rare events, of all slices. `rare` describes its numbers.
    Rare(EventColumn),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum FieldPart {
    /// Texts of all slices, ascending. The first one is empty.
    Texts,
    /// Summary of the URL: the hash of each page, in eight bytes without compression.
    Hashes,
    /// Summary of the URL: the keys of the largest and the salted pages.
    NamedKeys,
    /// Their texts.
    Names,
    /// Summary: the keys of all slices with totals.
    SummedKeys,
    /// By measure: the sum of the totals of each of these.
    Sums(u8),
    /// For each slice: the positions of its keys among the texts, each as the distance from the one before.
    Keys,
    /// By measure: for each slice with totals, a number for each key.
    Totals(u8),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum EventColumn {
    /// Hash or pseudonym of each visitor. See [`VisitorList`](super::section::VisitorList).
    List,
    /// 0: none. 1: the next number. Otherwise 2 plus the distance from the highest number so far.
    Visitor,
    /// Position of the bucket, if the slice has plain buckets. Otherwise its distance from that of the previous event, modulo the buckets of
    /// the slice, which compresses better.
    Bucket,
    /// By field: the position of the event's key. For the URL: the number of events of each key.
    Key(u8),
    /// By value of the schema.
    Value(u8),
}

impl Chunk {
    /// Returns the number of the chunk in the index.
    pub(super) fn number(self) -> u64 {
        let (kind, position, part): (u64, u8, u32) = match self {
            Self::Facts(column) => (0, column, 0),
            Self::SiteTotals(measure) => (1, measure, 0),
            Self::Field(field, FieldPart::Texts) => (2, field, 0),
            Self::Field(field, FieldPart::Keys) => (3, field, 0),
            Self::Field(field, FieldPart::Totals(measure)) => (4, field, measure.into()),
            Self::Events(EventColumn::List, block) => (5, 0, block),
            Self::Events(EventColumn::Visitor, block) => (6, 0, block),
            Self::Events(EventColumn::Bucket, block) => (7, 0, block),
            Self::Events(EventColumn::Key(field), block) => (8, field, block),
            Self::Events(EventColumn::Value(value), block) => (9, value, block),
            Self::Field(field, FieldPart::Hashes) => (10, field, 0),
            Self::Field(field, FieldPart::NamedKeys) => (10, field, 1),
            Self::Field(field, FieldPart::Names) => (10, field, 2),
            Self::Field(field, FieldPart::SummedKeys) => (10, field, 3),
            Self::Field(field, FieldPart::Sums(measure)) => (11, field, measure.into()),
            Self::Stories(column) => (12, column, 0),
            Self::BucketEvents(_) => (13, 0, 0),
            Self::BucketSums(_, measure) => (13, measure, 1),
            Self::BucketSketches(_, measure, first) => (14, measure, first),
            Self::KeySketches(field, measure, nth) => (15, field, nth << u8::BITS | u32::from(measure)),
            Self::Rare(column) => return Self::Events(column, u32::MAX).number(),
        };
        debug_assert!(kind < 16, "a kind has four bits");
        let field = match self {
            Self::BucketEvents(Some(field))
            | Self::BucketSums(Some(field), _)
            | Self::BucketSketches(Some(field), ..) => u64::from(field) + 1,
            _ => 0,
        };
        field << 44 | u64::from(part) << 12 | u64::from(position) << 4 | kind
    }
}

/// Entries that a slice has in a list that it shares with others.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Entries {
    pub(super) range: Range<usize>,
    /// Position of the list in [`SectionIndex::lengths`].
    pub(super) list: usize,
}

/// Slice with its places in the chunks.
#[derive(Clone, Debug)]
pub(super) struct IndexedSlice {
    /// Position of its site in the footer.
    pub(super) site: usize,
    pub(super) head: SliceHead,
    pub(super) facts: Entries,
    /// By field.
    pub(super) keys: Vec<Entries>,
    pub(super) totals: Option<TotalsPlace>,
    pub(super) events: Option<EventsPlace>,
    pub(super) rare: Option<RarePlace>,
}

#[derive(Clone, Debug)]
pub(super) struct BucketsPlace {
    /// Not set for the whole site.
    pub(super) field: Option<usize>,
    pub(super) entries: Entries,
    pub(super) has_sketches: bool,
}

#[derive(Clone, Debug)]
pub(super) struct RarePlace {
    /// The events of all other kinds have copies.
    pub(super) common_kinds: Vec<String>,
    pub(super) place: EventsPlace,
}

#[derive(Clone, Debug)]
pub(super) struct TotalsPlace {
    pub(super) site: Entries,
    /// By field.
    pub(super) by_key: Vec<Entries>,
    pub(super) sketched_fields: Vec<u32>,
    pub(super) by_bucket: Vec<BucketsPlace>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct EventsPlace {
    /// Not set for the copies of rare events, which have only `events`.
    block: Option<u32>,
    /// The block has only this slice, in packed columns.
    pub(super) is_packed: bool,
    /// See [`EventColumn::Bucket`].
    pub(super) has_plain_buckets: bool,
    pub(super) events: Entries,
    pub(super) urls: Entries,
    pub(super) list: Entries,
}

impl EventsPlace {
    pub(super) const fn is_rare(&self) -> bool {
        self.block.is_none()
    }

    /// Returns true if the column of a field has the number of events of each key, and not the key of each event.
    pub(super) const fn has_runs(&self, field: usize) -> bool {
        field == URL && !self.is_rare()
    }

    pub(super) fn chunk(&self, column: EventColumn) -> Chunk {
        self.block.map_or(Chunk::Rare(column), |block| Chunk::Events(column, block))
    }
}

#[derive(Debug)]
pub(super) struct SummaryPlace {
    /// Number of texts of the URL.
    pub(super) pages: usize,
    pub(super) names: Entries,
    /// This many of the largest pages of each measure have names.
    pub(super) names_per_measure: usize,
    pub(super) has_salts: bool,
    /// By field. Empty if only one slice has totals.
    pub(super) summed_keys: Vec<Entries>,
    /// Empty if it was written without stories.
    pub(super) stories: Entries,
    /// Each time of publication begins with its date. The stories of one day are then found without the times of the whole archive.
    pub(super) sorts_by_date: bool,
}

/// Validated index of a section.
#[derive(Debug)]
pub(super) struct SectionIndex {
    pub(super) summary: Option<SummaryPlace>,
    pub(super) slices: Vec<IndexedSlice>,
    /// Lengths of the lists that [`Entries`] refer to.
    pub(super) lengths: Vec<usize>,
    /// By number of the chunk: its bytes in the file, and their checksum if the section is large.
    chunks: HashMap<u64, (Range<u64>, Option<u64>), RandomState>,
}

/// Lists of entries, which grow as slices are added.
#[derive(Default)]
struct Lists {
    positions: HashMap<Chunk, usize, RandomState>,
    lengths: Vec<usize>,
}

impl Lists {
    /// Appends entries to the list of all chunks that are as long as this one.
    fn append(&mut self, chunk: Chunk, len: usize) -> Entries {
        let list = self.first_list(chunk, 1);
        self.append_to(list, len)
    }

    /// Appends entries to the list of each field. These lists are adjacent.
    fn by_field(&mut self, part: FieldPart, keys: &[u32]) -> Vec<Entries> {
        let first = self.first_list(Chunk::Field(0, part), keys.len());
        (first..).zip(keys).map(|(list, &keys)| self.append_to(list, keys as usize)).collect()
    }

    fn first_list(&mut self, chunk: Chunk, lists: usize) -> usize {
        let first = *self.positions.entry(chunk).or_insert(self.lengths.len());
        self.lengths.resize(self.lengths.len().max(first + lists), 0);
        first
    }

    fn append_to(&mut self, list: usize, len: usize) -> Entries {
        let start = self.lengths[list];
        self.lengths[list] = start.saturating_add(len);
        Entries { range: start..self.lengths[list], list }
    }

    fn place_summary(&mut self, summary: &SummaryMessage, fields: usize) -> Option<SummaryPlace> {
        let pages = summary.pages as usize;
        let is_valid = (1..=MAX_ENTRIES).contains(&pages)
            && summary.names <= summary.pages
            && [0, fields].contains(&summary.summed_keys.len());
        is_valid.then(|| SummaryPlace {
            pages,
            names: self.append(Chunk::Field(0, FieldPart::NamedKeys), summary.names as usize),
            names_per_measure: summary.names_per_measure as usize,
            has_salts: summary.has_salts,
            sorts_by_date: summary.sorts_by_date,
            summed_keys: self.by_field(FieldPart::SummedKeys, &summary.summed_keys),
            stories: self.append(Chunk::Stories(0), summary.stories as usize),
        })
    }

    fn place_buckets(&mut self, slice: &SliceMessage, head: &SliceHead) -> Option<Vec<BucketsPlace>> {
        if !slice.bucket_fields.is_sorted_by(|a, b| a < b) {
            return None;
        }
        let site = slice.has_bucket_sums.then_some(None);
        let mut places = Vec::new();
        for field in site.into_iter().chain(slice.bucket_fields.iter().map(|&field| Some(field as usize))) {
            let keys = match field {
                Some(field) => *slice.keys.get(field).filter(|&&keys| keys as usize <= MAX_BUCKET_KEYS)?,
                None => 1,
            };
            let chunk = Chunk::BucketEvents(field.map(|field| field as u8));
            let entries = self.append(chunk, (keys * head.bucket_count()) as usize);
            places.push(BucketsPlace { field, entries, has_sketches: slice.has_bucket_sketches });
        }
        Some(places)
    }

    fn place(&mut self, slice: &SliceMessage, fields: usize) -> Option<IndexedSlice> {
        let head = slice.head().filter(|_| slice.keys.len() == fields)?;
        let by_bucket = self.place_buckets(slice, &head)?;
        let totals = slice.has_totals.then(|| TotalsPlace {
            by_bucket,
            site: self.append(Chunk::SiteTotals(0), 1),
            by_key: self.by_field(FieldPart::Totals(0), &slice.keys),
            sketched_fields: slice.sketched_fields.clone(),
        });
        let events = slice.block.map(|block| EventsPlace {
            block: Some(block),
            is_packed: slice.is_packed,
            has_plain_buckets: slice.has_plain_buckets,
            events: self.append(Chunk::Events(EventColumn::Bucket, block), head.events),
            urls: self.append(Chunk::Events(EventColumn::Key(0), block), slice.key_count(0)),
            list: self.append(Chunk::Events(EventColumn::List, block), head.visitors.listed()),
        });
        let rare = (!slice.common_kinds.is_empty()).then(|| {
            let events = self.append(Chunk::Rare(EventColumn::Bucket), slice.rare_events as usize);
            RarePlace {
                common_kinds: slice.common_kinds.clone(),
                place: EventsPlace { events, has_plain_buckets: true, ..EventsPlace::default() },
            }
        });
        let facts = self.append(Chunk::Facts(0), slice.fact_rows as usize);
        Some(IndexedSlice {
            site: 0,
            head,
            facts,
            keys: self.by_field(FieldPart::Keys, &slice.keys),
            totals,
            events,
            rare,
        })
    }
}

impl SectionIndex {
    /// Decodes the index of the section with these bytes of the file.
    pub(super) fn decode(bytes: &[u8], section: &Range<u64>, schema: &Schema) -> Result<Self, FormatError> {
        let decode = || {
            let mut message = IndexMessage::decode(bytes).ok()?;
            for slice in message.slices.iter_mut().filter(|slice| slice.keys.len() == more_field(schema)) {
                // The empty text takes no chunk.
                slice.keys.push(slice.events.min(1));
            }
            let mut lists = Lists::default();
            let slices = message.slices.iter().map(|slice| lists.place(slice, field_count(schema)));
            let slices = slices.collect::<Option<_>>()?;
            let summary = match &message.summary {
                Some(summary) => Some(lists.place_summary(summary, more_field(schema))?),
                None => None,
            };
            let mut chunks = HashMap::with_capacity_and_hasher(message.chunks.len(), RandomState::default());
            let mut start = section.start;
            for (position, (&chunk, &size)) in message.chunks.iter().zip(&message.sizes).enumerate() {
                let end = start.checked_add(size).filter(|&end| end <= section.end)?;
                chunks.insert(chunk, (start..end, message.checksums.get(position).copied()));
                start = end;
            }
            let is_bounded = lists.lengths.iter().all(|&len| len <= MAX_ENTRIES);
            is_bounded
                .then_some(Self { summary, slices, lengths: lists.lengths, chunks })
                .filter(Self::is_summary_bounded)
        };
        decode().ok_or_else(|| "the index of a site is malformed".into())
    }

    /// Returns true if the file has eight bytes for each page of the summary, and the slices a key for each of its sums. So a summary takes no
    /// more work than the data that it stands for.
    fn is_summary_bounded(&self) -> bool {
        let Some(summary) = &self.summary else { return true };
        let hashes = self.place(Chunk::Field(URL as u8, FieldPart::Hashes));
        hashes.is_some_and(|(bytes, _)| bytes.end - bytes.start == (summary.pages * size_of::<u64>()) as u64)
            && summary.stories.range.len() <= self.slices.iter().map(|slice| slice.head.events).sum::<usize>()
            && summary
                .summed_keys
                .iter()
                .enumerate()
                .all(|(field, keys)| keys.range.len() <= self.key_count(field))
    }

    /// Returns the number of a field's keys in all slices together.
    pub(super) fn key_count(&self, field: usize) -> usize {
        self.slices.last().map_or(0, |slice| slice.keys[field].range.end)
    }

    /// Returns the bytes of a chunk in the file, with their checksum; `None` if it has only zeros.
    pub(super) fn place(&self, chunk: Chunk) -> Option<&(Range<u64>, Option<u64>)> {
        self.chunks.get(&chunk.number())
    }
}

/// Footer of a cold table. Cheap to clone, and worth caching.
#[derive(Clone, Debug)]
pub struct ColdFooter(Arc<ParsedFooter>);

#[derive(Debug)]
struct ParsedFooter {
    path: String,
    schema: Arc<Schema>,
    shards: ShardCount,
    /// Each with the bytes of its section.
    sites: Vec<(SiteMessage, Range<u64>)>,
    size_bytes: usize,
}

impl ColdFooter {
    /// Parses the footer of `segment` from `tail`, its last `footer_bytes` bytes.
    ///
    /// # Errors
    /// If the bytes differ from the committed ones, are invalid, or belong to a cluster with other shards.
    pub fn parse(segment: &v1::Segment, tail: &Bytes, shards: ShardCount) -> Result<Self, SegmentError> {
        if xxh3_64(tail) != segment.footer_checksum {
            let what = "the checksum of its footer does not match".to_owned();
            return Err(SegmentError::Damaged { path: segment.path.clone(), what });
        }
        let parse = || {
            let message = tail.strip_suffix(MAGIC)?.split_last_chunk::<4>()?.0;
            let message = FooterMessage::decode(message).ok()?;
            let measures =
                message.measures.iter().map(|measure| measure.parse().ok()).collect::<Option<_>>()?;
            let schema = Arc::new(Schema::new(message.dimensions, measures).ok()?);
            let mut sites = Vec::new();
            let mut end = 0_u64;
            for site in message.sites {
                let start = end;
                end = start.checked_add(site.size_bytes)?;
                sites.push((site, start..end));
            }
            let fits = end.checked_add(segment.footer_bytes) == Some(segment.size_bytes)
                && message.shard_count == shards.get()
                && sites.is_sorted_by(|a, b| a.0.name < b.0.name);
            fits.then(|| ParsedFooter {
                path: segment.path.clone(),
                schema,
                shards,
                sites,
                size_bytes: tail.len(),
            })
        };
        let malformed =
            || FormatError::from("its footer is malformed, or of another cluster").unreadable(&segment.path);
        parse().map(|parsed| Self(Arc::new(parsed))).ok_or_else(malformed)
    }

    /// Returns the path of the table.
    pub fn path(&self) -> &str {
        &self.0.path
    }

    /// Returns the dimensions and measures of the events.
    pub fn schema(&self) -> &Arc<Schema> {
        &self.0.schema
    }

    /// Returns the sites, ascending.
    pub fn sites(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.0.sites.iter().map(|(site, _)| site.name.as_str())
    }

    /// Returns the names under which the table has a site, or all sites, ascending.
    pub(crate) fn spellings(&self, site: Option<&str>) -> Vec<String> {
        self.positions(site).map(|position| self.site(position).name.clone()).collect()
    }

    /// Returns each spelling of a site with the number of its events.
    pub(crate) fn events_by_site(&self) -> impl Iterator<Item = (&str, u64)> {
        self.0.sites.iter().map(|(site, _)| (site.name.as_str(), site.events))
    }

    /// Returns the number of events of a site, or of all sites.
    pub fn count_events(&self, site: Option<&str>) -> u64 {
        self.positions(site).map(|position| self.site(position).events).fold(0, u64::saturating_add)
    }

    /// Returns whether the table has hashes of a site's visitors.
    pub fn has_hashes(&self, site: &str) -> bool {
        self.positions(Some(site)).any(|position| self.site(position).has_hashes)
    }

    /// Estimates the size on the heap, for caches.
    pub fn heap_bytes(&self) -> usize {
        self.0.size_bytes + self.0.sites.capacity() * size_of::<(SiteMessage, Range<u64>)>()
    }

    /// Returns the positions of all spellings of a site, or those of all sites. They ascend.
    pub(crate) fn positions(&self, site: Option<&str>) -> std::vec::IntoIter<usize> {
        let mut positions: Vec<usize> = match site {
            Some(site) => find_spellings(site, || self.sites(), |spelling| self.position(spelling)),
            None => (0..self.0.sites.len()).collect(),
        };
        positions.sort_unstable();
        positions.into_iter()
    }

    /// Returns the position of the site with exactly this spelling.
    pub(crate) fn position(&self, spelling: &str) -> Option<usize> {
        self.0.sites.binary_search_by(|(site, _)| site.name.as_str().cmp(spelling)).ok()
    }

    pub(crate) fn has_index(&self, position: usize) -> bool {
        !self.site(position).index.is_empty()
    }

    pub(super) fn decode_index(
        &self,
        position: usize,
        bytes: &[u8],
    ) -> Result<Arc<SectionIndex>, SegmentError> {
        let index = SectionIndex::decode(bytes, &self.section(position), self.schema());
        let mut index = index.map_err(|error| error.unreadable(self.path()))?;
        for slice in &mut index.slices {
            slice.site = position;
        }
        Ok(Arc::new(index))
    }

    /// Returns the bytes of a site's section in the file.
    pub(crate) fn section(&self, position: usize) -> Range<u64> {
        self.0.sites[position].1.clone()
    }

    pub(super) fn site(&self, position: usize) -> &SiteMessage {
        &self.0.sites[position].0
    }

    pub(super) fn shards(&self) -> ShardCount {
        self.0.shards
    }
}
