//! Encodes a column of a row group.
//!
//! The column writer of the `parquet` crate hashes each value to find it in a dictionary. Rows have positions in dictionaries already, so
//! this writer takes a fraction of the time (`benches/segments.rs`).

use super::{delta, hybrid};
use crate::format::compressor::{Compressor, Content, LEVEL};
use bytes::Bytes;
use parquet::basic::{Compression, Encoding, EncodingMask, PageType, Type as Physical, ZstdLevel};
use parquet::bloom_filter::Sbbf;
use parquet::column::page::{CompressedPage, Page, PageWriter as _};
use parquet::column::writer::ColumnCloseResult;
use parquet::data_type::ByteArray;
use parquet::errors::ParquetError;
use parquet::file::metadata::{
    ColumnChunkMetaData, ColumnIndexBuilder, OffsetIndexBuilder, PageEncodingStats,
};
use parquet::file::statistics::{Statistics, ValueStatistics};
use parquet::file::writer::{SerializedPageWriter, TrackedWrite};
use parquet::schema::types::ColumnDescPtr;
use std::ops::Range;

/// Maximum number of rows in a page. A reader of one site decompresses whole pages. Smaller pages cost more headers and a
/// little compression.
pub(crate) const PAGE_ROWS: usize = 8192;
/// Approximate maximum size of a page of texts or sketches. A single value may be larger.
const PAGE_BYTES: usize = 1 << 20;
/// Maximum size of a dictionary. Beyond it, each row repeats its text.
const DICTIONARY_BYTES: usize = 16 << 20;
/// Integers below this limit are stored in a dictionary, which is faster to read than differences.
const SMALL_INTEGERS: u64 = 4096;
/// False-positive rate of bloom filters.
const BLOOM_ERROR: f64 = 0.01;
/// Maximum size of a text in statistics. Longer ones are cut.
const BOUND_BYTES: usize = 64;

/// Content of a column chunk.
pub struct ColumnValues<'a> {
    /// Per row: true if it has a value, false for NULL.
    pub present: Vec<bool>,
    /// Values of the rows that have one.
    pub values: Values<'a>,
}

/// Values of a column, without its NULLs.
pub enum Values<'a> {
    /// Ascending texts, and the position of each row's text.
    Texts(&'a [String], Vec<u32>),
    /// Numbers or times.
    Integers(Vec<u64>),
    /// Values one after another, and the end of each.
    Binaries(Vec<u8>, Vec<usize>),
}

/// Index of a column chunk, which lets readers skip it or some of its pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChunkIndex {
    /// No index.
    None,
    /// Bounds of each page.
    Pages,
    /// Bounds of each page, and a bloom filter on the texts.
    PagesAndValues,
}

/// Writer of column chunks, which share one compressor.
pub struct ChunkWriter {
    zstd: Compressor,
}

impl ChunkWriter {
    /// Creates the compressor.
    pub fn new() -> Result<Self, ParquetError> {
        Ok(Self { zstd: Compressor::new()? })
    }

    /// Returns the bytes of a column chunk, and their description for the footer.
    pub fn write(
        &mut self,
        column: ColumnValues<'_>,
        descriptor: &ColumnDescPtr,
        index: ChunkIndex,
    ) -> Result<(Bytes, ColumnCloseResult), ParquetError> {
        let ColumnValues { present, values } = column;
        let mut chunk = PageList::new(descriptor);
        let values = PageContent::of(values);
        if let PageContent::Ids { dictionary, .. } = &values {
            let buffer = self.compress(&dictionary.to_plain(descriptor), Content::Texts)?;
            let page = Page::DictionaryPage {
                buf: buffer.0,
                num_values: dictionary.len() as u32,
                encoding: Encoding::PLAIN,
                is_sorted: true,
            };
            chunk.push(CompressedPage::new(page, buffer.1), 0)?;
        }
        let mut row = 0;
        let mut value = 0;
        let mut body = Vec::new();
        while row < present.len() {
            let mut rows = row..present.len().min(row + PAGE_ROWS);
            let mut of_page = value..value + count(&present[rows.clone()]);
            while rows.len() > 1 && values.size(of_page.clone()) > PAGE_BYTES {
                rows.end = row + rows.len() / 2;
                of_page.end = value + count(&present[rows.clone()]);
            }
            body.clear();
            if descriptor.max_def_level() > 0 {
                body.extend([0; 4]);
                hybrid::write(&present[rows.clone()], 1, &mut body);
                let size = (body.len() - 4) as u32;
                body[..4].copy_from_slice(&size.to_le_bytes());
            }
            values.write(of_page.clone(), &mut body);
            let buffer = self.compress(&body, values.content())?;
            let page = Page::DataPage {
                buf: buffer.0,
                num_values: rows.len() as u32,
                encoding: values.encoding(),
                def_level_encoding: Encoding::RLE,
                rep_level_encoding: Encoding::RLE,
                statistics: None,
            };
            chunk.push(CompressedPage::new(page, buffer.1), rows.len())?;
            if index != ChunkIndex::None {
                let bounds = values.bounds(of_page.clone(), descriptor);
                chunk.index_page(bounds, rows.len() - of_page.len());
            }
            (row, value) = (rows.end, of_page.end);
        }
        let bounds = values.bounds(0..value, descriptor);
        let statistics = statistics(bounds, (present.len() - value) as u64, descriptor.physical_type());
        let (bytes, mut close) = chunk.finish(present.len() as u64, statistics, index != ChunkIndex::None)?;
        if index == ChunkIndex::PagesAndValues {
            close.bloom_filter = Some(values.bloom_filter()?);
        }
        Ok((bytes, close))
    }

    /// Returns the compressed bytes, and their size before compression.
    fn compress(&mut self, body: &[u8], content: Content) -> Result<(Bytes, usize), ParquetError> {
        Ok((self.zstd.compress(body, content)?.into(), body.len()))
    }
}

fn count(present: &[bool]) -> usize {
    // Sums of bytes take an eighth of the vector instructions that sums of words do.
    present.chunks(128).map(|part| usize::from(part.iter().map(|&is_set| u8::from(is_set)).sum::<u8>())).sum()
}

/// Pages of a chunk, and what its footer says about them.
struct PageList {
    descriptor: ColumnDescPtr,
    sink: TrackedWrite<Vec<u8>>,
    unpacked_bytes: usize,
    dictionary_at: Option<i64>,
    data_at: Option<i64>,
    encodings: Vec<PageEncodingStats>,
    offsets: OffsetIndexBuilder,
    index: ColumnIndexBuilder,
}

impl PageList {
    fn new(descriptor: &ColumnDescPtr) -> Self {
        Self {
            descriptor: descriptor.clone(),
            sink: TrackedWrite::new(Vec::new()),
            unpacked_bytes: 0,
            dictionary_at: None,
            data_at: None,
            encodings: Vec::new(),
            offsets: OffsetIndexBuilder::new(),
            index: ColumnIndexBuilder::new(descriptor.physical_type()),
        }
    }

    fn push(&mut self, page: CompressedPage, rows: usize) -> Result<(), ParquetError> {
        let encoding = page.encoding();
        let written = SerializedPageWriter::new(&mut self.sink).write_page(page)?;
        self.unpacked_bytes += written.uncompressed_size;
        let page_type = written.page_type;
        match self.encodings.iter_mut().find(|stats| stats.page_type == page_type) {
            Some(stats) => stats.count += 1,
            None => self.encodings.push(PageEncodingStats { page_type, encoding, count: 1 }),
        }
        let at = written.offset as i64;
        if page_type == PageType::DICTIONARY_PAGE {
            self.dictionary_at = Some(at);
        } else {
            self.data_at.get_or_insert(at);
            self.offsets.append_row_count(rows as i64);
            self.offsets.append_offset_and_size(at, written.compressed_size as i32);
        }
        Ok(())
    }

    fn index_page(&mut self, bounds: Option<Bounds>, nulls: usize) {
        let is_null = bounds.is_none();
        let bounds = bounds.unwrap_or_default();
        self.index.append(is_null, bounds.least, bounds.most, nulls as i64, None);
    }

    fn finish(
        self,
        rows: u64,
        statistics: Statistics,
        has_index: bool,
    ) -> Result<(Bytes, ColumnCloseResult), ParquetError> {
        let bytes = self.sink.into_inner()?;
        let encodings: Vec<Encoding> =
            self.encodings.iter().map(|stats| stats.encoding).chain([Encoding::RLE]).collect();
        let metadata = ColumnChunkMetaData::builder(self.descriptor)
            .set_compression(Compression::ZSTD(ZstdLevel::try_new(LEVEL)?))
            .set_encodings_mask(EncodingMask::new_from_encodings(encodings.iter()))
            .set_page_encoding_stats(self.encodings)
            .set_total_compressed_size(bytes.len() as i64)
            .set_total_uncompressed_size(self.unpacked_bytes as i64)
            .set_num_values(rows as i64)
            .set_data_page_offset(self.data_at.unwrap_or_default())
            .set_dictionary_page_offset(self.dictionary_at)
            .set_statistics(statistics)
            .build()?;
        let close = ColumnCloseResult {
            bytes_written: bytes.len() as u64,
            rows_written: rows,
            metadata,
            bloom_filter: None,
            column_index: if has_index { Some(self.index.build()?) } else { None },
            offset_index: Some(self.offsets.build()),
        };
        Ok((bytes.into(), close))
    }
}

enum PageContent<'a> {
    /// Positions in a dictionary.
    Ids {
        dictionary: Dictionary<'a>,
        ids: Vec<u32>,
        width: u32,
    },
    Texts(Vec<&'a str>),
    Integers(Vec<u64>),
    Binaries(Vec<u8>, Vec<usize>),
}

impl<'a> PageContent<'a> {
    fn of(values: Values<'a>) -> Self {
        match values {
            Values::Texts(texts, mut ids) => {
                let used = renumber(&mut ids);
                let dictionary: Vec<&str> = used.iter().map(|&id| texts[id as usize].as_str()).collect();
                if dictionary.iter().map(|text| text.len() + 4).sum::<usize>() > DICTIONARY_BYTES {
                    return Self::Texts(ids.iter().map(|&id| dictionary[id as usize]).collect());
                }
                Self::from_ids(Dictionary::Texts(dictionary), ids)
            }
            Values::Integers(values) => {
                if values.iter().any(|&value| value >= SMALL_INTEGERS) {
                    return Self::Integers(values);
                }
                let mut ids: Vec<u32> = values.iter().map(|&value| value as u32).collect();
                let used = renumber(&mut ids);
                Self::from_ids(Dictionary::Integers(used), ids)
            }
            Values::Binaries(bytes, ends) => Self::Binaries(bytes, ends),
        }
    }

    fn from_ids(dictionary: Dictionary<'a>, ids: Vec<u32>) -> Self {
        let width = u32::BITS - (dictionary.len().saturating_sub(1) as u32).leading_zeros();
        Self::Ids { dictionary, ids, width }
    }

    const fn content(&self) -> Content {
        match self {
            Self::Ids { .. } | Self::Integers(_) => Content::Numbers,
            Self::Texts(_) | Self::Binaries(..) => Content::Texts,
        }
    }

    fn encoding(&self) -> Encoding {
        match self {
            Self::Ids { .. } => Encoding::RLE_DICTIONARY,
            Self::Texts(_) => Encoding::PLAIN,
            Self::Integers(_) => Encoding::DELTA_BINARY_PACKED,
            Self::Binaries(..) => Encoding::DELTA_LENGTH_BYTE_ARRAY,
        }
    }

    /// Returns the size of texts or sketches. Pages of numbers are small.
    fn size(&self, range: Range<usize>) -> usize {
        match self {
            Self::Ids { .. } | Self::Integers(_) => 0,
            Self::Texts(texts) => texts[range].iter().map(|text| text.len() + 4).sum(),
            Self::Binaries(_, ends) => span(ends, range).len(),
        }
    }

    fn write(&self, range: Range<usize>, out: &mut Vec<u8>) {
        match self {
            Self::Ids { ids, width, .. } => {
                out.push(*width as u8);
                hybrid::write(&ids[range], *width, out);
            }
            Self::Texts(texts) => out.extend(plain(texts[range].iter().copied())),
            Self::Integers(values) => delta::write(&values[range], out),
            Self::Binaries(bytes, ends) => {
                let from = span(ends, range.clone());
                let mut start = from.start;
                let lengths =
                    ends[range].iter().map(|&end| (end - std::mem::replace(&mut start, end)) as u64);
                delta::write(&lengths.collect::<Vec<u64>>(), out);
                out.extend_from_slice(&bytes[from]);
            }
        }
    }

    fn bloom_filter(&self) -> Result<Sbbf, ParquetError> {
        let texts = match self {
            Self::Ids { dictionary: Dictionary::Texts(texts), .. } | Self::Texts(texts) => texts.as_slice(),
            _ => &[],
        };
        let mut filter = Sbbf::new_with_ndv_fpp(texts.len().max(1) as u64, BLOOM_ERROR)?;
        for text in texts {
            filter.insert(text);
        }
        Ok(filter)
    }

    /// Returns the smallest and the largest value; `None` if there is none, and for sketches, which have no order.
    fn bounds(&self, range: Range<usize>, descriptor: &ColumnDescPtr) -> Option<Bounds> {
        match self {
            Self::Ids { dictionary, ids, .. } if range.len() == ids.len() => {
                Some(dictionary.bounds(0, dictionary.len().checked_sub(1)?, descriptor))
            }
            Self::Ids { dictionary, ids, .. } => {
                let (least, most) = min_max(ids[range].iter().copied())?;
                Some(dictionary.bounds(least as usize, most as usize, descriptor))
            }
            Self::Texts(texts) => {
                let (least, most) = min_max(texts[range].iter().copied())?;
                Some(Bounds::of_texts(least, most))
            }
            Self::Integers(values) => {
                // Unsigned numbers keep their order if their highest bit is reversed.
                let flip = if descriptor.sort_order().is_signed() { 0 } else { 1 << 63 };
                let (least, most) = min_max(values[range].iter().map(|&value| (value ^ flip) as i64))?;
                Some(Bounds::of_integers([least, most].map(|value| value as u64 ^ flip), descriptor))
            }
            Self::Binaries(..) => None,
        }
    }
}

/// Ascending distinct values, all of which are used.
enum Dictionary<'a> {
    Texts(Vec<&'a str>),
    Integers(Vec<u32>),
}

impl Dictionary<'_> {
    fn len(&self) -> usize {
        match self {
            Self::Texts(texts) => texts.len(),
            Self::Integers(values) => values.len(),
        }
    }

    fn to_plain(&self, descriptor: &ColumnDescPtr) -> Vec<u8> {
        match self {
            Self::Texts(texts) => plain(texts.iter().copied()),
            Self::Integers(values) => {
                values.iter().flat_map(|&value| integer_bytes(value.into(), descriptor)).collect()
            }
        }
    }

    fn bounds(&self, least: usize, most: usize, descriptor: &ColumnDescPtr) -> Bounds {
        match self {
            Self::Texts(texts) => Bounds::of_texts(texts[least], texts[most]),
            Self::Integers(values) => {
                Bounds::of_integers([values[least], values[most]].map(u64::from), descriptor)
            }
        }
    }
}

/// Returns the ids that occur, ascending, and replaces each id by its position among them.
fn renumber(ids: &mut [u32]) -> Vec<u32> {
    let Some((least, most)) = min_max(ids.iter().copied()) else { return Vec::new() };
    if least == most {
        ids.fill(0);
        return vec![least];
    }
    let mut positions = vec![0; (most - least) as usize + 1];
    for &id in &*ids {
        positions[(id - least) as usize] = 1;
    }
    let mut used = Vec::new();
    for (position, id) in positions.iter_mut().zip(least..).filter(|(position, _)| **position == 1) {
        *position = used.len() as u32;
        used.push(id);
    }
    if used.len() <= most as usize {
        for id in ids {
            *id = positions[(*id - least) as usize];
        }
    }
    used
}

fn integer_bytes(value: u64, descriptor: &ColumnDescPtr) -> Vec<u8> {
    let width = if descriptor.physical_type() == Physical::INT32 { 4 } else { 8 };
    value.to_le_bytes()[..width].to_vec()
}

/// Returns the position of the bytes of some values.
fn span(ends: &[usize], range: Range<usize>) -> Range<usize> {
    let end_of = |count: usize| count.checked_sub(1).map_or(0, |last| ends[last]);
    end_of(range.start)..end_of(range.end)
}

fn plain<'a>(texts: impl Iterator<Item = &'a str> + Clone) -> Vec<u8> {
    let mut out = Vec::with_capacity(texts.clone().map(|text| text.len() + 4).sum());
    for text in texts {
        out.extend((text.len() as u32).to_le_bytes());
        out.extend(text.as_bytes());
    }
    out
}

fn min_max<T: Copy + Ord>(mut values: impl Iterator<Item = T>) -> Option<(T, T)> {
    let first = values.next()?;
    Some(values.fold((first, first), |(least, most), value| (least.min(value), most.max(value))))
}

/// Bounds of values, as Parquet stores them.
#[derive(Default)]
struct Bounds {
    least: Vec<u8>,
    most: Vec<u8>,
    /// False if a long text was cut.
    is_exact: bool,
}

impl Bounds {
    fn of_integers(least_and_most: [u64; 2], descriptor: &ColumnDescPtr) -> Self {
        let [least, most] = least_and_most.map(|value| integer_bytes(value, descriptor));
        Self { least, most, is_exact: true }
    }

    fn of_texts(least: &str, most: &str) -> Self {
        let is_exact = least.len().max(most.len()) <= BOUND_BYTES;
        let least = &least[..least.floor_char_boundary(BOUND_BYTES)];
        Self { least: least.into(), most: upper_bound(most).into_bytes(), is_exact }
    }
}

/// Returns the text, or a short one that is greater.
fn upper_bound(text: &str) -> String {
    if text.len() <= BOUND_BYTES {
        return text.to_owned();
    }
    let mut short = text[..text.floor_char_boundary(BOUND_BYTES)].to_owned();
    while let Some(last) = short.pop() {
        if let Some(next) = (last..=char::MAX).nth(1) {
            short.push(next);
            return short;
        }
    }
    // All of its characters are the last one that exists.
    text.to_owned()
}

fn statistics(bounds: Option<Bounds>, nulls: u64, physical: Physical) -> Statistics {
    let is_exact = bounds.as_ref().is_none_or(|bounds| bounds.is_exact);
    let (least, most) = bounds.map(|bounds| (bounds.least, bounds.most)).unzip();
    let nulls = Some(nulls);
    match physical {
        Physical::INT32 => {
            let value = |bytes: Vec<u8>| bytes.first_chunk().map(|&bytes| i32::from_le_bytes(bytes));
            Statistics::int32(least.and_then(value), most.and_then(value), None, nulls, false)
        }
        Physical::INT64 => {
            let value = |bytes: Vec<u8>| bytes.first_chunk().map(|&bytes| i64::from_le_bytes(bytes));
            Statistics::int64(least.and_then(value), most.and_then(value), None, nulls, false)
        }
        _ => {
            let least = least.map(ByteArray::from);
            let most = most.map(ByteArray::from);
            let bounds = ValueStatistics::new(least, most, None, nulls, false);
            bounds.with_min_is_exact(is_exact).with_max_is_exact(is_exact).into()
        }
    }
}
