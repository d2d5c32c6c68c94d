//! Pages of a column chunk.

use super::thrift::{Encoding, PageHeader};
use super::{delta, hybrid};
use crate::format::FormatError;
use std::cell::RefCell;
use std::rc::Rc;

/// Maximum number of rows that a page may declare. Written pages have a hundredth of it.
const MAX_PAGE_ROWS: u32 = 1 << 20;
/// Maximum size that a page may declare. The largest written page, the dictionary of URLs, has a quarter of it.
const MAX_PAGE_BYTES: u64 = 64 << 20;

/// Slot of a row with NULL.
pub(crate) const NULL: u32 = u32::MAX;

#[derive(Clone, Copy, Debug)]
pub(crate) enum PageValues<'a> {
    /// Positions in the dictionary of the chunk.
    Ids(&'a [u32]),
    /// Consecutive values. The length of each text precedes it.
    Plain(&'a [u8]),
    /// Decoded integers.
    Integers(&'a [u64]),
    /// Lengths, and the consecutive bytes.
    Lengths(&'a [u64], &'a [u8]),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Page<'a> {
    /// Position of each row's value, or [`NULL`]. `None` if no row is NULL.
    slots: Option<&'a [u32]>,
    /// Number of values.
    pub(crate) present: usize,
    pub(crate) values: PageValues<'a>,
}

impl Page<'_> {
    pub(crate) fn has_nulls(&self) -> bool {
        self.slots.is_some()
    }

    /// Returns the position of a row's value; `None` if it is NULL.
    pub(crate) fn slot(&self, row: usize) -> Option<usize> {
        match self.slots {
            None => Some(row),
            Some(slots) => slots.get(row).filter(|&&slot| slot != NULL).map(|&slot| slot as usize),
        }
    }
}

/// Decompressor with buffers that all pages reuse.
pub(crate) struct Unpacker {
    zstd: zstd::bulk::Decompressor<'static>,
    body: Vec<u8>,
    slots: Vec<u32>,
    ids: Vec<u32>,
    integers: Vec<u64>,
}

impl Unpacker {
    /// Creates an unpacker that several columns share.
    pub(crate) fn shared() -> Result<Rc<RefCell<Self>>, FormatError> {
        let zstd = zstd::bulk::Decompressor::new().map_err(|error| error.to_string())?;
        let body = Vec::new();
        let slots = Vec::new();
        let ids = Vec::new();
        let integers = Vec::new();
        Ok(Rc::new(RefCell::new(Self { zstd, body, slots, ids, integers })))
    }

    /// Decompresses a page. `limit` is the size of the whole column.
    pub(crate) fn unpack(
        &mut self,
        header: &PageHeader,
        packed: &[u8],
        limit: u64,
    ) -> Result<&[u8], FormatError> {
        if header.unpacked_bytes as u64 > limit.min(MAX_PAGE_BYTES) {
            return Err("a page exceeds its column or the size limit".into());
        }
        self.body.clear();
        self.body.reserve(header.unpacked_bytes);
        let unpacked = self.zstd.decompress_to_buffer(packed, &mut self.body);
        unpacked.map_err(|error| format!("a page cannot be decompressed: {error}"))?;
        if self.body.len() != header.unpacked_bytes {
            return Err("a page has another size than its header says".into());
        }
        Ok(&self.body)
    }

    /// Decodes a data page.
    pub(crate) fn page(
        &mut self,
        header: &PageHeader,
        packed: &[u8],
        nullable: bool,
        limit: u64,
    ) -> Result<Page<'_>, FormatError> {
        if header.len > MAX_PAGE_ROWS {
            return Err("a page has too many rows".into());
        }
        self.unpack(header, packed, limit)?;
        let mut at = 0;
        let mut present = header.len as usize;
        if nullable {
            (at, present) =
                self.read_levels(header.len as usize).ok_or("the NULLs of a page are malformed")?;
        }
        let body = &self.body[at..];
        self.integers.clear();
        let values = match header.encoding {
            Encoding::Plain => PageValues::Plain(body),
            Encoding::Ids => {
                read_ids(body, present, &mut self.ids)
                    .ok_or("the dictionary positions of a page are malformed")?;
                PageValues::Ids(&self.ids)
            }
            Encoding::Differences => {
                delta::read(body, present, &mut self.integers)
                    .ok_or("the integers of a page are malformed")?;
                PageValues::Integers(&self.integers)
            }
            Encoding::Lengths => {
                let bytes = delta::read(body, present, &mut self.integers);
                PageValues::Lengths(&self.integers, bytes.ok_or("the lengths of a page are malformed")?)
            }
            Encoding::Other => return Err("a page has an encoding that segments do not use".into()),
        };
        let slots = (present < header.len as usize).then_some(&self.slots[..]);
        Ok(Page { slots, present, values })
    }

    /// Decodes the NULLs. Returns the offset of the values, and their number.
    fn read_levels(&mut self, len: usize) -> Option<(usize, usize)> {
        let (size, rest) = self.body.split_first_chunk::<4>()?;
        let size = u32::from_le_bytes(*size) as usize;
        self.slots.clear();
        hybrid::read(rest.get(..size)?, 1, len, &mut self.slots)?;
        if self.slots.iter().fold(true, |are_set, &level| are_set & (level == 1)) {
            // A page without NULLs needs no slots.
            return Some((4 + size, len));
        }
        let mut present = 0;
        for slot in &mut self.slots {
            let is_set = *slot == 1;
            *slot = if is_set { present } else { NULL };
            present += u32::from(is_set);
        }
        Some((4 + size, present as usize))
    }
}

fn read_ids(input: &[u8], len: usize, ids: &mut Vec<u32>) -> Option<()> {
    ids.clear();
    if len == 0 {
        return Some(());
    }
    let (&width, rest) = input.split_first()?;
    hybrid::read(rest, u32::from(width), len, ids)
}

/// Calls `each` with the first `len` texts or sketches of a page.
pub(crate) fn each_binary<'a>(
    values: PageValues<'a>,
    len: usize,
    mut each: impl FnMut(&'a [u8]) -> Result<(), FormatError>,
) -> Result<(), FormatError> {
    const EARLY: &str = "a page ends within a value";
    match values {
        PageValues::Plain(mut rest) => {
            for _ in 0..len {
                let (size, tail) = rest.split_first_chunk::<4>().ok_or(EARLY)?;
                let (value, tail) = tail.split_at_checked(u32::from_le_bytes(*size) as usize).ok_or(EARLY)?;
                rest = tail;
                each(value)?;
            }
        }
        PageValues::Lengths(lengths, mut rest) => {
            for &size in lengths.get(..len).ok_or(EARLY)? {
                let size = usize::try_from(size).map_err(|_| EARLY)?;
                let (value, tail) = rest.split_at_checked(size).ok_or(EARLY)?;
                rest = tail;
                each(value)?;
            }
        }
        PageValues::Ids(_) | PageValues::Integers(_) => return Err("a page holds no bytes".into()),
    }
    Ok(())
}
