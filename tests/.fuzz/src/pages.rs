//! Compressed Parquet pages, as in segments.
//!
//! A column is a list of frames. The first frame selects the rows to read, and each other frame is a page.
//!
//! The low four bits of a frame's tag are the encoding, and the next bit marks the dictionary page. The body begins with the number of values, in 2
//! bytes.

use crate::frames::Frame;

/// Page to encode.
#[derive(Clone, Copy, Debug)]
pub struct Page<'a> {
    /// True for the dictionary of the other pages.
    pub is_dictionary: bool,
    /// Number of the encoding, as defined by Parquet.
    pub encoding: u8,
    /// Number of values, including NULLs.
    pub len: u16,
    /// Contents of the page.
    pub body: &'a [u8],
}

impl<'a> Page<'a> {
    /// Reads the page of a frame.
    pub fn of(frame: Frame<'a>) -> Self {
        let (len, body) = match frame.body.split_first_chunk::<2>() {
            Some((&len, body)) => (u16::from_le_bytes(len), body),
            None => (0, frame.body),
        };
        Self { is_dictionary: frame.tag & 0x10 != 0, encoding: frame.tag & 0xF, len, body }
    }

    /// Encodes the page as a frame.
    pub fn frame(&self, out: &mut Vec<u8>) {
        let tag = self.encoding | u8::from(self.is_dictionary) << 4;
        Frame { tag, body: &[&self.len.to_le_bytes()[..], self.body].concat() }.encode(out);
    }

    /// Appends the page as it is stored in a column.
    pub fn pack(&self, out: &mut Vec<u8>) {
        let packed = zstd::bulk::compress(self.body, 1).expect("anything can be packed");
        let (kind, header) = if self.is_dictionary { (2, 0x4C) } else { (0, 0x2C) };
        for (field, value) in [(0x15, kind), (0x15, self.body.len()), (0x15, packed.len())] {
            out.push(field);
            put(value as u64, out);
        }
        // The header of a dictionary is field 7, that of a data page field 5. Both begin with the number of values and the encoding.
        out.push(header);
        for value in [u64::from(self.len), u64::from(self.encoding)] {
            out.push(0x15);
            put(value, out);
        }
        out.extend([0, 0]);
        out.extend(packed);
    }
}

/// Appends a non-negative number in Thrift's compact protocol.
fn put(value: u64, out: &mut Vec<u8>) {
    prost::encoding::encode_varint(value << 1, out);
}
