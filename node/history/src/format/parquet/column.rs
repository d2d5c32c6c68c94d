//! Reads the values of a column.

use super::chunk::{Chunk, PageSink};
use super::page::{NULL, Page, PageValues, each_binary};
use crate::format::FormatError;
use std::ops::Range;
use tidemark_model::data::frames::dictionary::Dictionary;
use tidemark_model::data::frames::rows::builder::PackedTexts;

/// Calls `each` with the integers of the wanted rows. `width` is the size of an integer in bytes.
pub(crate) fn read_integers(
    chunk: &Chunk,
    width: usize,
    wanted: &[Range<u32>],
    each: impl FnMut(Option<u64>),
) -> Result<(), FormatError> {
    chunk.read(wanted, &mut IntegerSink { width, dictionary: Vec::new(), each })
}

struct IntegerSink<F> {
    width: usize,
    dictionary: Vec<u64>,
    each: F,
}

impl<F> IntegerSink<F> {
    fn value(&self, values: PageValues<'_>, slot: usize) -> Option<u64> {
        match values {
            PageValues::Plain(values) => self.at(values, slot),
            PageValues::Integers(values) => values.get(slot).copied(),
            PageValues::Lengths(..) => None,
            PageValues::Ids(ids) => self.dictionary.get(*ids.get(slot)? as usize).copied(),
        }
    }

    fn at(&self, values: &[u8], slot: usize) -> Option<u64> {
        let value = values.get(slot.checked_mul(self.width)?..)?;
        match self.width {
            4 => value.first_chunk().map(|&value| u64::from(u32::from_le_bytes(value))),
            _ => value.first_chunk().map(|&value| u64::from_le_bytes(value)),
        }
    }
}

impl<F: FnMut(Option<u64>)> PageSink for IntegerSink<F> {
    fn dictionary(&mut self, body: &[u8], len: usize) -> Result<(), FormatError> {
        let values = (0..len.min(body.len() / self.width)).map_while(|slot| self.at(body, slot));
        self.dictionary = values.collect();
        if self.dictionary.len() < len { Err("a dictionary ends early".into()) } else { Ok(()) }
    }

    fn page(&mut self, page: &Page<'_>, picks: &[Range<usize>]) -> Result<(), FormatError> {
        const MISSING: &str = "a row has no value";
        for rows in picks.iter().cloned() {
            match page.values {
                _ if page.present == 0 => {
                    for _ in rows {
                        (self.each)(None);
                    }
                }
                PageValues::Integers(values) if !page.has_nulls() => {
                    for &value in values.get(rows).ok_or(MISSING)? {
                        (self.each)(Some(value));
                    }
                }
                PageValues::Ids(ids) if !page.has_nulls() => {
                    for &id in ids.get(rows).ok_or(MISSING)? {
                        (self.each)(Some(*self.dictionary.get(id as usize).ok_or(MISSING)?));
                    }
                }
                values => {
                    for row in rows {
                        let value = page.slot(row).map(|slot| self.value(values, slot).ok_or(MISSING));
                        (self.each)(value.transpose()?);
                    }
                }
            }
        }
        Ok(())
    }
}

pub(crate) trait AddText {
    /// Adds a text and returns its id. A chunk adds almost all of its texts once.
    fn add(&mut self, text: &str) -> u32;
}

impl AddText for Dictionary {
    fn add(&mut self, text: &str) -> u32 {
        self.intern(text)
    }
}

/// The first text must be the empty one.
impl AddText for Vec<String> {
    fn add(&mut self, text: &str) -> u32 {
        if text.is_empty() {
            return 0;
        }
        self.push(text.to_owned());
        self.len() as u32 - 1
    }
}

impl AddText for PackedTexts {
    fn add(&mut self, text: &str) -> u32 {
        self.push(text)
    }
}

/// Adds the texts of the wanted rows to `texts`. Returns an id per row; `none` stands for a row without text.
pub(crate) fn read_texts(
    chunk: &Chunk,
    wanted: &[Range<u32>],
    texts: &mut impl AddText,
    none: u32,
) -> Result<Vec<u32>, FormatError> {
    let (arena, entries, ids, plain, rows) = Default::default();
    let mut sink = TextSink { texts, none, arena, entries, ids, plain, rows };
    chunk.read(wanted, &mut sink)?;
    Ok(sink.rows)
}

/// Assigns ids to texts when a wanted row first uses them, so the text of a row is never hashed.
struct TextSink<'a, T> {
    texts: &'a mut T,
    none: u32,
    /// Dictionary of the chunk, and the positions of its entries.
    arena: Vec<u8>,
    entries: Vec<Range<usize>>,
    /// Id in `texts` of each entry, or [`NULL`] if the entry has no id yet.
    ids: Vec<u32>,
    /// Ids of the texts of a page without a dictionary.
    plain: Vec<u32>,
    rows: Vec<u32>,
}

impl<T: AddText> TextSink<'_, T> {
    fn id_of(&mut self, entry: u32) -> Result<u32, FormatError> {
        let cached_id = self.ids.get_mut(entry as usize).ok_or("a row's text is not in the dictionary")?;
        if *cached_id == NULL {
            *cached_id = add(self.texts, &self.arena[self.entries[entry as usize].clone()])?;
        }
        Ok(*cached_id)
    }

    /// Adds a row for each of these entries of the dictionary.
    fn push_entries(&mut self, entries: &[u32]) -> Result<(), FormatError> {
        for &entry in entries {
            if self.ids.get(entry as usize).is_none_or(|&id| id == NULL) {
                self.id_of(entry)?;
            }
        }
        let ids = self.ids.as_slice();
        self.rows.extend(entries.iter().map(|&entry| ids[entry as usize]));
        Ok(())
    }

    /// Rows are sorted, so a text often equals the previous one.
    fn read_plain(&mut self, values: PageValues<'_>, len: usize) -> Result<(), FormatError> {
        self.plain.clear();
        let mut previous: Option<(&[u8], u32)> = None;
        each_binary(values, len, |text| {
            let id = match previous {
                Some((previous_text, id)) if previous_text == text => id,
                _ => add(self.texts, text)?,
            };
            previous = Some((text, id));
            self.plain.push(id);
            Ok(())
        })
    }
}

fn add(texts: &mut impl AddText, text: &[u8]) -> Result<u32, FormatError> {
    let text = std::str::from_utf8(text).map_err(|_| "a text is not UTF-8")?;
    Ok(texts.add(text))
}

impl<T: AddText> PageSink for TextSink<'_, T> {
    fn dictionary(&mut self, body: &[u8], len: usize) -> Result<(), FormatError> {
        self.arena = body.to_vec();
        self.entries.clear();
        let mut at = 0;
        each_binary(PageValues::Plain(body), len, |text| {
            at += 4;
            self.entries.push(at..at + text.len());
            at += text.len();
            Ok(())
        })?;
        self.ids = vec![NULL; self.entries.len()];
        Ok(())
    }

    fn page(&mut self, page: &Page<'_>, picks: &[Range<usize>]) -> Result<(), FormatError> {
        let len: usize = picks.iter().map(Range::len).sum();
        self.rows.reserve(len);
        if page.present == 0 {
            self.rows.resize(self.rows.len() + len, self.none);
            return Ok(());
        }
        if let PageValues::Ids(entries) = page.values
            && !page.has_nulls()
        {
            for rows in picks {
                self.push_entries(entries.get(rows.clone()).ok_or("a row has no text")?)?;
            }
            return Ok(());
        }
        if !matches!(page.values, PageValues::Ids(_)) {
            let last = picks.last().map_or(0, |pick| pick.end);
            self.read_plain(page.values, page.present.min(last))?;
        }
        for row in picks.iter().cloned().flatten() {
            let id = match (page.slot(row), page.values) {
                (None, _) => self.none,
                (Some(slot), PageValues::Ids(ids)) => {
                    self.id_of(*ids.get(slot).ok_or("a row has no text")?)?
                }
                (Some(slot), _) => *self.plain.get(slot).ok_or("a row has no text")?,
            };
            self.rows.push(id);
        }
        Ok(())
    }
}

/// Calls `each` with the bytes of the wanted rows.
pub(crate) fn read_binaries(
    chunk: &Chunk,
    wanted: &[Range<u32>],
    each: impl FnMut(Option<&[u8]>) -> Result<(), FormatError>,
) -> Result<(), FormatError> {
    chunk.read(wanted, &mut BinarySink(each))
}

struct BinarySink<F>(F);

impl<F: FnMut(Option<&[u8]>) -> Result<(), FormatError>> PageSink for BinarySink<F> {
    fn dictionary(&mut self, _: &[u8], _: usize) -> Result<(), FormatError> {
        Err("a column of sketches has a dictionary".into())
    }

    fn page(&mut self, page: &Page<'_>, picks: &[Range<usize>]) -> Result<(), FormatError> {
        let mut sketches = Vec::with_capacity(page.present);
        each_binary(page.values, page.present, |value| {
            sketches.push(value);
            Ok(())
        })?;
        for row in picks.iter().cloned().flatten() {
            let value = page.slot(row).map(|slot| sketches.get(slot).copied().ok_or("a row has no sketch"));
            (self.0)(value.transpose()?)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::page::Unpacker;
    use super::*;
    use crate::format::rows::layout::{ColumnKind, Layout};
    use crate::format::rows::{RowGroup, write_row_groups};
    use parquet::file::metadata::ParquetMetaDataReader;
    use proptest::prelude::*;
    use std::sync::Arc;
    use tidemark_model::data::blocks::sharding::ShardCount;
    use tidemark_model::data::frames::measure::MeasureColumn;
    use tidemark_model::data::frames::measure::unique::Unique;
    use tidemark_model::data::frames::rows::SegmentRows;
    use tidemark_model::data::schema::Schema;
    use tidemark_model::data::time::{BucketStart, EventTime};

    const ROWS: u32 = 20_000;

    /// Returns columns with several pages: with a dictionary, delta-encoded, and with NULLs.
    fn chunks() -> Vec<(ColumnKind, Chunk)> {
        let measures = ["bytes=sum(bytes)", "visitors=unique(visitor)"].map(|line| line.parse().unwrap());
        let schema = Arc::new(Schema::new(vec!["device".to_owned()], measures.to_vec()).unwrap());
        let mut rows = SegmentRows::new(Arc::clone(&schema));
        (rows.sites, rows.urls) = (vec!["a".to_owned()], (0..ROWS).map(|at| format!("/{at:05}")).collect());
        rows.values[0].extend(["desktop", "mobile"].map(str::to_owned));
        (rows.site, rows.url) = (vec![0; ROWS as usize], (0..ROWS).collect());
        rows.bucket = vec![BucketStart::containing(EventTime::EPOCH); ROWS as usize];
        rows.dimensions[0] = (0..ROWS).map(|at| at / 7 % 3).collect();
        rows.measures[0] =
            MeasureColumn::Integers((0..u64::from(ROWS)).map(|at| at * at % 999_983).collect());
        let visitor = |at: u32| if at.is_multiple_of(5) { Unique::Empty } else { Unique::One(u64::from(at)) };
        rows.measures[1] = MeasureColumn::Uniques((0..ROWS).map(visitor).collect());
        let group = RowGroup { shards: &[], rows: &rows };
        let written = write_row_groups(&[group], 300, ShardCount::new(1).unwrap()).unwrap();
        let footer = written.bytes.len() - written.footer_bytes as usize;
        let metadata = &written.bytes[footer..written.bytes.len() - 8];
        let metadata = ParquetMetaDataReader::decode_metadata(metadata).unwrap();
        let columns = Layout::of(&schema).columns().to_vec();
        let chunk = |at: usize| {
            let column = metadata.row_group(0).column(at);
            let (start, len) = column.byte_range();
            let bytes = written.bytes.slice(start as usize..(start + len) as usize);
            let unpacked_bytes = column.uncompressed_size() as u64;
            let unpacker = Unpacker::shared().unwrap();
            (columns[at].kind, Chunk { bytes, unpacked_bytes, nullable: columns[at].physical().1, unpacker })
        };
        (0..columns.len()).map(chunk).collect()
    }

    thread_local! {
        // Writing the chunks takes longer than all test cases.
        static CHUNKS: Vec<(ColumnKind, Chunk)> = chunks();
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(400))]
        /// Tests damage that a forged checksum hides.
        #[test]
        fn a_damaged_column_never_panics(
            column in any::<prop::sample::Index>(),
            // Pages begin with headers and levels.
            at in prop_oneof![0_usize..60, any::<prop::sample::Index>().prop_map(|at| at.index(1 << 20))],
            by in 1_u8..,
            first in 0..ROWS,
        ) {
            let (kind, chunk) = CHUNKS.with(|chunks| chunks[column.index(chunks.len())].clone());
            let mut bytes = chunk.bytes.to_vec();
            let at = at % bytes.len();
            bytes[at] ^= by;
            let chunk = Chunk { bytes: bytes.into(), ..chunk.clone() };
            let wanted = [first / 2..first, first..ROWS];
            let wanted: Vec<Range<u32>> = wanted.into_iter().filter(|range| !range.is_empty()).collect();
            _ = match kind {
                ColumnKind::Site | ColumnKind::Url | ColumnKind::Dimension(_) => {
                    read_texts(&chunk, &wanted, &mut Dictionary::default(), NULL).map(drop)
                }
                ColumnKind::Sketches(_) => read_binaries(&chunk, &wanted, |bytes| {
                    bytes.map(Unique::decode);
                    Ok(())
                }),
                _ => read_integers(&chunk, 8, &wanted, |_| {}),
            };
        }
    }
}
