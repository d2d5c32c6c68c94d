//! Entry points for `tests/fuzz/`: column chunks without the checksums that protect them in a segment.

use super::chunk::Chunk;
use super::column::{read_binaries, read_integers, read_texts};
use super::page::{NULL, Unpacker};
use super::thrift::{Encoding, PageKind, take_header};
use crate::format::FormatError;
use crate::format::scan::Footer;
use bytes::Bytes;
use std::ops::Range;
use std::rc::Rc;
use tidemark_model::data::frames::dictionary::Dictionary;
use tidemark_model::data::frames::measure::distribution::Distribution;
use tidemark_model::data::frames::measure::unique::Unique;

/// Content of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnContent {
    /// Integers of this size in bytes: 4 or 8.
    Integers(usize),
    /// URLs and values of dimensions.
    Texts,
    /// Sketches of visitors.
    Uniques,
    /// Sketches of durations and other values.
    Distributions,
}

/// Decompressed page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnpackedPage {
    /// True if the page is the dictionary of the other pages.
    pub is_dictionary: bool,
    /// Encoding, as its number in Parquet.
    pub encoding: u8,
    /// Number of values, including NULLs.
    pub len: u32,
    /// Decompressed bytes.
    pub body: Vec<u8>,
}

/// Returns the pages of each column of an intact segment. They seed the fuzzer.
pub fn pages(footer: &Footer, object: &Bytes) -> Vec<Vec<UnpackedPage>> {
    let columns = footer.0.groups.iter().flat_map(|group| &group.columns);
    let bytes = columns.filter_map(|at| object.get(at.bytes.start as usize..at.bytes.end as usize));
    bytes.filter_map(unpack).collect()
}

fn unpack(mut rest: &[u8]) -> Option<Vec<UnpackedPage>> {
    let unpacker = Unpacker::shared().ok()?;
    let mut unpacker = unpacker.borrow_mut();
    let mut pages = Vec::new();
    while !rest.is_empty() {
        let header = take_header(&mut rest)?;
        let (packed, tail) = rest.split_at_checked(header.packed_bytes)?;
        rest = tail;
        pages.push(UnpackedPage {
            is_dictionary: header.kind == PageKind::Dictionary,
            encoding: match header.encoding {
                Encoding::Plain => 0,
                Encoding::Ids => 8,
                Encoding::Differences => 5,
                Encoding::Lengths => 6,
                Encoding::Other => 1,
            },
            len: header.len,
            body: unpacker.unpack(&header, packed, u64::MAX).ok()?.to_vec(),
        });
    }
    Some(pages)
}

/// Reads the wanted rows of a column whose pages have at most `unpacked_bytes`. The rows must ascend. Returns the number of
/// rows and their encoded values, or `None` if the column is malformed.
pub fn read_column(
    bytes: Bytes,
    unpacked_bytes: u64,
    nullable: bool,
    holds: ColumnContent,
    wanted: &[Range<u32>],
) -> Option<(usize, Vec<u8>)> {
    let unpacker = Unpacker::shared().ok()?;
    let chunk = Chunk { bytes, unpacked_bytes, nullable, unpacker: Rc::clone(&unpacker) };
    let mut rows = 0;
    let mut said = Vec::new();
    let outcome = match holds {
        ColumnContent::Integers(width) => read_integers(&chunk, width, wanted, |value| {
            rows += 1;
            said.extend(value.unwrap_or_default().to_le_bytes());
        }),
        ColumnContent::Texts => {
            let mut texts = Dictionary::default();
            read_texts(&chunk, wanted, &mut texts, NULL).map(|ids| {
                rows = ids.len();
                for &id in ids.iter().filter(|&&id| id != NULL) {
                    said.extend(texts.get(id).as_bytes());
                }
            })
        }
        ColumnContent::Uniques => read_binaries(&chunk, wanted, |bytes| {
            rows += 1;
            let unique = bytes.map_or(Some(Unique::default()), Unique::decode);
            unique.ok_or(FormatError::from("malformed"))?.encode(&mut said);
            Ok(())
        }),
        ColumnContent::Distributions => read_binaries(&chunk, wanted, |bytes| {
            rows += 1;
            let distribution = bytes.map_or(Some(Distribution::default()), Distribution::decode);
            distribution.ok_or(FormatError::from("malformed"))?.encode(&mut said);
            Ok(())
        }),
    };
    outcome.ok().map(|()| (rows, said))
}
