//! Column chunk: one column of a row group.

use super::page::{Page, Unpacker};
use super::thrift::{PageKind, take_header};
use crate::format::FormatError;
use bytes::Bytes;
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

/// Column chunk with a verified checksum.
#[derive(Clone)]
pub(crate) struct Chunk {
    pub(crate) bytes: Bytes,
    /// Size of all pages after decompression.
    pub(crate) unpacked_bytes: u64,
    pub(crate) nullable: bool,
    /// Shared by the columns of one read. Creating one costs more than decompressing a small column.
    pub(crate) unpacker: Rc<RefCell<Unpacker>>,
}

pub(crate) trait PageSink {
    /// Receives the dictionary, before any data page. Not all chunks have one.
    fn dictionary(&mut self, body: &[u8], len: usize) -> Result<(), FormatError>;

    /// Receives a data page, and the positions of its wanted rows.
    fn page(&mut self, page: &Page<'_>, picks: &[Range<usize>]) -> Result<(), FormatError>;
}

impl Chunk {
    /// Passes the wanted rows to `sink`. They must ascend.
    pub(crate) fn read(&self, wanted: &[Range<u32>], sink: &mut impl PageSink) -> Result<(), FormatError> {
        let Some(end) = wanted.last().map(|range| range.end) else { return Ok(()) };
        let mut unpacker = self.unpacker.borrow_mut();
        let mut rest: &[u8] = &self.bytes;
        let mut row = 0_u32;
        let mut wanted = wanted;
        let mut picks = Vec::new();
        while row < end {
            let header = take_header(&mut rest).ok_or("the header of a page is malformed")?;
            let (packed, tail) =
                rest.split_at_checked(header.packed_bytes).ok_or("a page ends beyond its column")?;
            rest = tail;
            match header.kind {
                PageKind::Other => {}
                PageKind::Dictionary => {
                    let body = unpacker.unpack(&header, packed, self.unpacked_bytes)?;
                    sink.dictionary(body, header.len as usize)?;
                }
                PageKind::Data => {
                    let next = row.checked_add(header.len).ok_or("a column has too many rows")?;
                    wanted = pick(wanted, row..next, &mut picks);
                    if !picks.is_empty() {
                        let page = unpacker.page(&header, packed, self.nullable, self.unpacked_bytes)?;
                        sink.page(&page, &picks)?;
                    }
                    row = next;
                }
            }
        }
        Ok(())
    }
}

/// Collects the parts of `wanted` within `page`, relative to its start. Returns the ranges that may concern later pages.
fn pick<'a>(
    mut wanted: &'a [Range<u32>],
    page: Range<u32>,
    picks: &mut Vec<Range<usize>>,
) -> &'a [Range<u32>] {
    picks.clear();
    while let Some((first, rest)) = wanted.split_first() {
        let part = first.start.max(page.start)..first.end.min(page.end);
        if !part.is_empty() {
            picks.push((part.start - page.start) as usize..(part.end - page.start) as usize);
        }
        if first.end > page.end {
            break;
        }
        wanted = rest;
    }
    wanted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_over_several_pages_is_picked_from_each() {
        let wanted = [2..4, 6..17, 18..19];
        let mut picks = Vec::new();
        let rest = pick(&wanted, 0..8, &mut picks);
        assert_eq!(picks, [2..4, 6..8]);
        let rest = pick(rest, 8..16, &mut picks);
        assert_eq!(picks.as_slice(), std::slice::from_ref(&(0..8)));
        assert!(pick(rest, 16..24, &mut picks).is_empty());
        assert_eq!(picks, [0..1, 2..3]);
    }
}
