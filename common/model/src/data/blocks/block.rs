//! Blocks: small columnar batches of events of one shard.
//!
//! Invariant: a [`DecodedBlock`] holds only valid ids and positions, so code that counts it needs no further checks.

mod columns_ref;
mod group;
mod head;
mod id;
mod joined;

use crate::data::blocks::sharding::{ShardCount, ShardId, page_hash};
use crate::data::events::event::{MAX_KIND_BYTES, MAX_VALUE};
use crate::data::events::properties::PropertiesColumn;
use crate::data::frames::dictionary::hash_bytes;
use crate::data::schema::Schema;
use crate::data::time::{BucketStart, EventTime};
use crate::data::web::canonical::{MAX_SITE_BYTES, fits_block, site_spelling};
use crate::data::wire::UintColumn;
use bytes::Bytes;
pub(crate) use columns_ref::ColumnsRef;
use columns_ref::NamedColumns;
pub use group::BlockGroup;
pub use head::{BlockHead, SMALL_BLOCK_BYTES, SMALL_BLOCK_EVENTS};
pub use id::{BlockId, ProducerId};
pub use joined::JoinedBlocks;
pub(crate) use joined::JoinedMember;
use std::ops::Range;
use tidemark_proto::v1;
use tidemark_proto::v1::IgnoredWhy;

/// Largest number of events in a block.
pub const MAX_BLOCK_EVENTS: usize = 65_536;
/// Largest number of dimensions, and of values, in a block.
pub const MAX_BLOCK_COLUMNS: usize = 64;
/// Longest name of a dimension or value, in bytes: also that of a schema. Events lose longer ones.
pub const MAX_NAME_BYTES: usize = 64;

/// Slots for the ids of sites whose spelling was checked.
const CHECKED_SITES: usize = 128;

/// Error of a malformed block. None of its events are counted, and a retry of the same block fails again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BlockError {
    /// Make producer ids of 16 random bytes.
    #[error("the producer id does not have 16 bytes")]
    Producer,
    /// Request the cluster's shard count.
    #[error("there is no shard {0}")]
    NoSuchShard(u32),
    /// Request the cluster's shard count, and hash as `docs/blocks.md` describes.
    #[error("the URL {url:?} of site {site:?} belongs to shard {shard}, not to the block's")]
    WrongShard {
        /// Site of the URL.
        site: String,
        /// URL of the wrong shard.
        url: String,
        /// Shard of the URL.
        shard: ShardId,
    },
    /// Correct the producer's encoder.
    #[error("the block's {0} is malformed")]
    Malformed(&'static str),
    /// Make smaller blocks.
    #[error("the block has {0} events; at most {MAX_BLOCK_EVENTS} are possible")]
    TooManyEvents(u32),
}

/// Validated columns of a block. The buffers are reused from block to block, so decoding rarely allocates.
#[derive(Debug, Default)]
pub struct DecodedBlock {
    /// Time at which the block was sealed, in milliseconds since the Unix epoch.
    pub(crate) sealed_at_ms: i64,
    text: String,
    ends: Vec<u32>,
    pub(crate) text_hashes: Vec<u64>,
    pub(crate) pages: Vec<Page>,
    /// Per event: position in `pages`.
    pub(crate) page: Vec<u32>,
    /// Per event: milliseconds since the Unix epoch.
    pub(crate) time_ms: Vec<i64>,
    /// Per event: id of its kind.
    pub(crate) kind: Vec<u32>,
    /// Per event: hash of its visitor, or 0.
    pub(crate) visitor: Vec<u64>,
    pub(crate) dimensions: Vec<DimensionColumn>,
    pub(crate) values: Vec<ValueColumn>,
    /// True if an event has a value that is [too large](is_too_large).
    pub(crate) has_too_large_value: bool,
    pub(crate) properties: PropertiesColumn,
    pub(crate) rejected: Vec<RejectedEvents>,
    is_reduced: bool,
    is_timed_by_receiver: bool,
}

/// Distinct pair of site and URL in a block.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Page {
    pub(crate) site: u32,
    pub(crate) url: u32,
    pub(crate) hash: u64,
}

/// Dimension of a block: per event the id of its value.
#[derive(Debug, Default)]
pub(crate) struct DimensionColumn {
    pub(crate) name: String,
    pub(crate) ids: Vec<u32>,
}

/// Value of a block: per event 0 if it is not set, otherwise the value plus one.
#[derive(Debug, Default)]
pub(crate) struct ValueColumn {
    pub(crate) name: String,
    pub(crate) plus_one: Vec<u64>,
}

/// Dimension or value that the schema lacks.
pub(crate) struct MissedColumn<'a> {
    /// `None` for a dimension, which counts as `more.NAME`.
    pub(crate) why: Option<IgnoredWhy>,
    pub(crate) name: &'a str,
    /// Positions of the events that have it.
    pub(crate) events: Vec<u32>,
}

/// Events that the producer rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RejectedEvents {
    pub(crate) site: String,
    pub(crate) bucket: BucketStart,
    pub(crate) reason: v1::Reason,
    pub(crate) events: u32,
}

impl DecodedBlock {
    /// Decodes `block`, and replaces the columns of the previous one.
    ///
    /// # Errors
    /// If the block is malformed or holds a URL of another shard. The columns are then invalid.
    pub fn read(&mut self, block: &v1::Block, shards: ShardCount) -> Result<(), BlockError> {
        let len = block.event_count as usize;
        if len > MAX_BLOCK_EVENTS {
            return Err(BlockError::TooManyEvents(block.event_count));
        }
        let mut columns = ColumnsRef::decode(&block.columns).ok_or(BlockError::Malformed("columns"))?;
        self.read_head(block, &columns, shards)?;
        self.text_hashes.clear();
        for id in 0..self.text_count() as u32 {
            self.text_hashes.push(hash_bytes(self.text_bytes(id)));
        }
        self.read_dimensions_and_values(&mut columns.dimensions, &mut columns.values, len)?;
        self.read_rejected(columns.rejected)
    }

    /// Decodes all but dimensions, values and rejections. Hashes no texts.
    fn read_head(
        &mut self,
        block: &v1::Block,
        columns: &ColumnsRef<'_>,
        shards: ShardCount,
    ) -> Result<(), BlockError> {
        let len = block.event_count as usize;
        self.sealed_at_ms = block.sealed_at_ms;
        self.is_reduced = columns.is_reduced;
        self.is_timed_by_receiver = columns.is_timed_by_receiver;
        self.read_dictionary(columns)?;
        self.read_pages(columns, block.shard, shards)?;
        self.read_events(columns, len)?;
        self.properties
            .read(columns.properties, columns.property_lengths, len)
            .ok_or(BlockError::Malformed("properties"))
    }

    /// Adds a text to the dictionary, and returns its id. Adds no hash.
    pub(crate) fn add_text(&mut self, text: &str) -> u32 {
        self.text.push_str(text);
        self.ends.push(self.text.len() as u32);
        self.ends.len() as u32 - 1
    }

    /// Returns the number of events.
    pub fn len(&self) -> usize {
        self.page.len()
    }

    /// Returns true if the block has no events.
    pub fn is_empty(&self) -> bool {
        self.page.is_empty()
    }

    /// Returns true if another region has removed events from this copy.
    pub fn is_reduced(&self) -> bool {
        self.is_reduced
    }

    /// Returns true if some times come from the receiver's clock, so that another copy may have its events in other buckets.
    pub fn is_timed_by_receiver(&self) -> bool {
        self.is_timed_by_receiver
    }

    /// Returns the sites of events and rejections. A site may occur several times.
    pub fn sites(&self) -> impl Iterator<Item = &str> {
        let of_pages = self.pages.iter().map(|page| self.text(page.site));
        of_pages.chain(self.rejected.iter().map(|rejected| rejected.site.as_str()))
    }

    /// Returns the number of buckets that may have events or rejections of the block.
    pub fn bucket_count(&self) -> usize {
        self.buckets().len()
    }

    /// Returns these buckets, ascending.
    pub fn buckets(&self) -> Vec<BucketStart> {
        let of_events = (0..self.len()).map(|at| self.bucket_of(at));
        let mut buckets: Vec<BucketStart> = Vec::with_capacity(self.rejected.len() + 1);
        buckets.extend(self.rejected.iter().map(|rejected| rejected.bucket));
        // Most events have the bucket of the previous one.
        for bucket in of_events {
            if buckets.last() != Some(&bucket) {
                buckets.push(bucket);
            }
        }
        buckets.sort_unstable();
        buckets.dedup();
        buckets
    }

    pub(crate) fn text_count(&self) -> usize {
        self.ends.len()
    }

    #[inline]
    pub(crate) fn text(&self, id: u32) -> &str {
        &self.text[self.text_range(id)]
    }

    #[inline]
    fn text_bytes(&self, id: u32) -> &[u8] {
        &self.text.as_bytes()[self.text_range(id)]
    }

    #[inline]
    fn text_range(&self, id: u32) -> Range<usize> {
        let id = id as usize;
        let start = if id == 0 { 0 } else { self.ends[id - 1] as usize };
        start..self.ends[id] as usize
    }

    /// Returns the events as rows, with the canonical sites and URLs of the block.
    pub fn to_events(&self) -> Vec<v1::Event> {
        (0..self.len()).map(|at| self.event(at)).collect()
    }

    /// Returns the dimensions and values that senders expect in answers, and the schema lacks.
    pub(crate) fn missed_columns(&self, schema: &Schema) -> Vec<MissedColumn<'_>> {
        let set = |cells: &mut dyn Iterator<Item = bool>| -> Vec<u32> {
            (0..).zip(cells).filter(|&(_, is_set)| is_set).map(|(event, _)| event).collect()
        };
        let dimensions = self.dimensions.iter().filter(|column| schema.misses_dimension(&column.name));
        let dimensions = dimensions.map(|column| MissedColumn {
            why: None,
            name: &column.name,
            events: set(&mut column.ids.iter().map(|&id| id != 0)),
        });
        let values = self.values.iter().filter(|column| schema.misses_value(&column.name));
        let values = values.map(|column| MissedColumn {
            why: Some(IgnoredWhy::UnknownValue),
            name: &column.name,
            events: set(&mut column.plus_one.iter().map(|&value| value != 0)),
        });
        dimensions.chain(values).collect()
    }

    /// Returns the event at a position, as a row.
    pub fn event(&self, at: usize) -> v1::Event {
        let text = |id: u32| Bytes::copy_from_slice(self.text(id).as_bytes());
        let name = |name: &str| Bytes::copy_from_slice(name.as_bytes());
        let page = self.pages[self.page[at] as usize];
        let set = self.dimensions.iter().filter(|dimension| dimension.ids[at] != 0);
        let values = self.values.iter().filter(|value| value.plus_one[at] != 0);
        v1::Event {
            site: text(page.site),
            url: text(page.url),
            time_ms: self.time_ms[at],
            kind: text(self.kind[at]),
            visitor: Bytes::new(),
            visitor_hash: self.visitor[at],
            dimensions: set
                .map(|dimension| v1::event::DimensionsEntry {
                    key: name(&dimension.name),
                    value: text(dimension.ids[at]),
                })
                .collect(),
            values: values
                .map(|value| v1::event::ValuesEntry {
                    key: name(&value.name),
                    value: (value.plus_one[at] - 1) as i64,
                })
                .collect(),
            properties: Bytes::copy_from_slice(self.properties.get(at).as_bytes()),
            ..v1::Event::default()
        }
    }

    /// Returns the time of the event at a position.
    pub fn time(&self, at: usize) -> EventTime {
        EventTime::from_unix_ms(self.time_ms[at])
    }

    fn read_dictionary(&mut self, columns: &ColumnsRef<'_>) -> Result<(), BlockError> {
        const ERROR: BlockError = BlockError::Malformed("dictionary");
        let text = std::str::from_utf8(columns.dictionary).map_err(|_| ERROR)?;
        self.text.clear();
        self.text.push_str(text);
        // The column of lengths defines the number of strings. A column of zeros means the empty string alone.
        let lengths = read_lengths(columns.dictionary_lengths).ok_or(ERROR)?;
        let mut end = 0_u64;
        self.ends.resize(lengths.len(), 0);
        for (text_end, length) in self.ends.iter_mut().zip(lengths) {
            end = end.saturating_add(length);
            *text_end = end as u32;
        }
        let is_valid = end == text.len() as u64
            && self.ends.first() == Some(&0)
            && (text.is_ascii() || self.ends.iter().all(|&end| text.is_char_boundary(end as usize)));
        is_valid.then_some(()).ok_or(ERROR)
    }

    fn read_pages(
        &mut self,
        columns: &ColumnsRef<'_>,
        shard: u32,
        shards: ShardCount,
    ) -> Result<(), BlockError> {
        const ERROR: BlockError = BlockError::Malformed("pages");
        let sites = read_lengths(columns.page_site).ok_or(ERROR)?;
        let urls = read_lengths(columns.page_url).ok_or(ERROR)?;
        self.pages.clear();
        if columns.page_site.is_empty() && columns.page_url.is_empty() {
            return Ok(());
        }
        if sites.len() != urls.len() {
            return Err(ERROR);
        }
        // Blocks have few sites, so most are checked once.
        let mut checked_sites = [u32::MAX; CHECKED_SITES];
        for (site, url) in sites.zip(urls) {
            let text_id = |id: u64| u32::try_from(id).ok().filter(|&id| (id as usize) < self.ends.len());
            let site = text_id(site).ok_or(ERROR)?;
            let url = text_id(url).ok_or(ERROR)?;
            let site_text = self.text(site);
            let url_text = self.text(url);
            let is_checked =
                std::mem::replace(&mut checked_sites[site as usize % CHECKED_SITES], site) == site;
            if !fits_block(url_text) || !(is_checked || is_spelling(site_text)) {
                return Err(ERROR);
            }
            let hash = page_hash(site_text, url_text);
            let belongs = shards.shard_of(hash);
            if belongs.get() != shard {
                let site = site_text.to_owned();
                let url = url_text.to_owned();
                return Err(BlockError::WrongShard { site, url, shard: belongs });
            }
            self.pages.push(Page { site, url, hash });
        }
        Ok(())
    }

    fn read_events(&mut self, columns: &ColumnsRef<'_>, len: usize) -> Result<(), BlockError> {
        let texts = self.ends.len() as u32;
        let pages = self.pages.len() as u32;
        column(columns.page, len, "pages of events")?
            .read_ids(len, pages, &mut self.page)
            .ok_or(BlockError::Malformed("pages of events"))?;
        column(columns.kind, len, "kinds")?
            .read_ids(len, texts, &mut self.kind)
            .ok_or(BlockError::Malformed("kinds"))?;
        // Each run of one kind is checked once.
        if !self.kind.chunk_by(|a, b| a == b).all(|run| is_kind(self.text(run[0]))) {
            return Err(BlockError::Malformed("kinds"));
        }
        column(columns.visitor, len, "visitors")?.read_into(len, &mut self.visitor);
        column(columns.time, len, "times")?.read_as(len, &mut self.time_ms, |offset| columns.time_ms(offset));
        Ok(())
    }

    fn read_dimensions_and_values(
        &mut self,
        dimensions: &mut NamedColumns<'_>,
        values: &mut NamedColumns<'_>,
        len: usize,
    ) -> Result<(), BlockError> {
        if dimensions.len() > MAX_BLOCK_COLUMNS || values.len() > MAX_BLOCK_COLUMNS {
            return Err(BlockError::Malformed("number of dimensions and values"));
        }
        adopt_names(dimensions, &mut self.dimensions, |column| &mut column.name);
        adopt_names(values, &mut self.values, |column| &mut column.name);
        let texts = self.ends.len() as u32;
        for (mine, wire) in self.dimensions.iter_mut().zip(dimensions) {
            column(wire.data, len, "dimensions")?
                .read_ids(len, texts, &mut mine.ids)
                .ok_or(BlockError::Malformed("dimensions"))?;
        }
        for (mine, wire) in self.values.iter_mut().zip(values) {
            column(wire.data, len, "values")?.read_into(len, &mut mine.plus_one);
        }
        let highest = self
            .values
            .iter()
            .flat_map(|value| &value.plus_one)
            .fold(0, |highest, &value| highest.max(value));
        self.has_too_large_value = is_too_large(highest);
        Ok(())
    }

    fn read_rejected(&mut self, rejected: Vec<v1::Rejected>) -> Result<(), BlockError> {
        let error = BlockError::Malformed("rejected events");
        if rejected.len() > MAX_BLOCK_EVENTS {
            return Err(error);
        }
        self.rejected.clear();
        for wire in rejected {
            let bucket = rejected_bucket(&wire).ok_or(error.clone())?;
            let reason = wire.reason();
            self.rejected.push(RejectedEvents { site: wire.site, bucket, reason, events: wire.events });
        }
        Ok(())
    }

    pub(crate) fn bucket_of(&self, at: usize) -> BucketStart {
        BucketStart::containing(self.time(at))
    }
}

pub(super) fn is_kind(text: &str) -> bool {
    (1..=MAX_KIND_BYTES).contains(&text.len())
}

/// Returns the bucket of rejected events; `None` if their entry is malformed.
pub(super) fn rejected_bucket(wire: &v1::Rejected) -> Option<BucketStart> {
    BucketStart::from_unix_seconds(wire.bucket_start_s)
        .filter(|_| wire.reason() != v1::Reason::Unspecified && wire.site.len() <= MAX_SITE_BYTES)
}

/// Returns true if a site is written as [`site_spelling`] returns it.
pub(super) fn is_spelling(site: &str) -> bool {
    let is_host_name = (1..=MAX_SITE_BYTES).contains(&site.len())
        && site.bytes().fold(true, |all, byte| all & matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-'));
    is_host_name || site_spelling(site).is_ok_and(|canonical| canonical == site)
}

/// Returns true if a value is larger than events may have. It is given plus one, as in blocks.
pub(crate) fn is_too_large(plus_one: u64) -> bool {
    plus_one > MAX_VALUE as u64 + 1
}

/// Makes a column for each usable one on the wire. Most blocks have the names of the block before, which were checked then.
fn adopt_names<C: Default>(
    wire: &mut NamedColumns<'_>,
    columns: &mut Vec<C>,
    name_field: impl Fn(&mut C) -> &mut String,
) {
    if wire.len() == columns.len()
        && wire.iter().zip(&mut *columns).all(|(wire, column)| wire.name == name_field(column).as_bytes())
    {
        return;
    }
    remove_unusable(wire);
    columns.resize_with(wire.len(), C::default);
    for (wire, column) in wire.iter().zip(columns) {
        wire.copy_name(name_field(column));
    }
}

/// Removes columns with a name that is too long, which stored blocks can have, or with the name of an earlier column.
fn remove_unusable(columns: &mut NamedColumns<'_>) {
    columns.retain(|column| column.name.len() <= MAX_NAME_BYTES);
    for at in (1..columns.len()).rev() {
        if columns[..at].iter().any(|earlier| earlier.name == columns[at].name) {
            columns.remove(at);
        }
    }
}

fn column<'a>(data: &'a [u8], len: usize, what: &'static str) -> Result<UintColumn<&'a [u8]>, BlockError> {
    UintColumn::of(data, len).ok_or(BlockError::Malformed(what))
}

/// Reads a column that contains its own number of entries: the first byte is their width.
#[inline]
pub(crate) fn read_lengths(data: &[u8]) -> Option<impl ExactSizeIterator<Item = u64>> {
    let (&width, data) = data.split_first().unwrap_or((&1, data));
    // A division would take as long as reading the column of a small block.
    let shift = width.trailing_zeros();
    let len = data.len() >> shift;
    if !matches!(width, 1 | 2 | 4 | 8) || len << shift != data.len() {
        return None;
    }
    Some((0..len).map(move |at| if width == 1 { data[at].into() } else { read_wide(data, at, width.into()) }))
}

/// Not inlined, so that loops over the usual entries of one byte stay small.
#[inline(never)]
fn read_wide(data: &[u8], at: usize, width: usize) -> u64 {
    let entry = &data[at * width..][..width];
    match *entry {
        [low, high] => u16::from_le_bytes([low, high]).into(),
        _ => entry.iter().rfold(0, |value, &byte| value << 8 | u64::from(byte)),
    }
}

/// Writes a column that contains its own number of entries.
pub(crate) fn lengths_column(values: &[u64]) -> Bytes {
    let highest = values.iter().copied().max().unwrap_or(0);
    let width: u8 = match highest {
        0..=0xFF => 1,
        0x100..=0xFFFF => 2,
        0x1_0000..=0xFFFF_FFFF => 4,
        _ => 8,
    };
    let mut data = vec![width];
    for value in values {
        data.extend(&value.to_le_bytes()[..usize::from(width)]);
    }
    data.into()
}
