//! Reader of Thrift's compact encoding, for page headers and for checking input of the `parquet` crate.
//!
//! The `parquet` crate trusts page headers: a wrong one makes it panic or reserve gigabytes. If a footer declares two
//! thousand million flags, the crate iterates over all of them.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PageKind {
    /// Data page of version 1.
    Data,
    Dictionary,
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Plain,
    /// Positions in the dictionary.
    Ids,
    /// Delta-encoded integers.
    Differences,
    /// Delta-encoded lengths, then all bytes.
    Lengths,
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PageHeader {
    pub(crate) kind: PageKind,
    pub(crate) packed_bytes: usize,
    pub(crate) unpacked_bytes: usize,
    /// Number of values, including NULLs.
    pub(crate) len: u32,
    pub(crate) encoding: Encoding,
}

/// Removes a header from the front of the input. Returns `None` if there is no valid one.
pub(crate) fn take_header(input: &mut &[u8]) -> Option<PageHeader> {
    let mut reader = ThriftReader(input);
    let mut kind = None;
    let mut unpacked = None;
    let mut packed = None;
    let mut values = None;
    reader.each_field(0, |reader, id, wire| {
        match (id, wire) {
            (1, I32) => kind = Some(reader.int()?),
            (2, I32) => unpacked = Some(reader.int()?),
            (3, I32) => packed = Some(reader.int()?),
            // The headers of data pages and dictionary pages begin with the same fields.
            (5 | 7, STRUCT) => values = Some(reader.values()?),
            _ => reader.skip(wire, 0)?,
        }
        Some(())
    })?;
    *input = reader.0;
    let kind = match kind? {
        0 => PageKind::Data,
        2 => PageKind::Dictionary,
        _ => PageKind::Other,
    };
    let (len, encoding) = match kind {
        PageKind::Other => (0, Encoding::Other),
        PageKind::Data | PageKind::Dictionary => values?,
    };
    let size = |value: Option<i64>| usize::try_from(value?).ok();
    Some(PageHeader { kind, packed_bytes: size(packed)?, unpacked_bytes: size(unpacked)?, len, encoding })
}

/// Skips a struct, and returns the bytes after it. Returns `None` if a list declares more elements than bytes follow. So
/// the work is proportional to the number of bytes.
pub(crate) fn after_struct(bytes: &[u8]) -> Option<&[u8]> {
    let mut reader = ThriftReader(bytes);
    reader.skip(STRUCT, 0)?;
    Some(reader.rest())
}

pub(crate) const BOOLS: [u8; 2] = [1, 2];
pub(crate) const BYTE: u8 = 3;
pub(crate) const I16: u8 = 4;
pub(crate) const I32: u8 = 5;
pub(crate) const I64: u8 = 6;
pub(crate) const DOUBLE: u8 = 7;
pub(crate) const BINARY: u8 = 8;
pub(crate) const LIST: u8 = 9;
const SET: u8 = 10;
pub(crate) const STRUCT: u8 = 12;

/// Maximum nesting depth. In a footer, statistics of a column have depth six, and a list within them seven.
const MAX_DEPTH: u32 = 8;

/// Reader of Thrift's compact encoding. Methods return `None` if the input has another form.
pub(crate) struct ThriftReader<'a>(&'a [u8]);

impl<'a> ThriftReader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    pub(crate) fn rest(&self) -> &'a [u8] {
        self.0
    }

    fn byte(&mut self) -> Option<u8> {
        let (&byte, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(byte)
    }

    fn varint(&mut self) -> Option<u64> {
        prost::encoding::decode_varint(&mut self.0).ok()
    }

    pub(crate) fn int(&mut self) -> Option<i64> {
        let value = self.varint()?;
        Some((value >> 1) as i64 ^ -((value & 1) as i64))
    }

    fn each_field(
        &mut self,
        depth: u32,
        mut each: impl FnMut(&mut Self, i64, u8) -> Option<()>,
    ) -> Option<()> {
        let mut before = 0;
        while let Some((id, wire)) = self.field_head(before, depth)? {
            each(self, id, wire)?;
            before = id;
        }
        Some(())
    }

    /// Reads the number and type of a field. `before` is the number of the previous field, 0 for the first. The inner
    /// `None` marks the end of the struct.
    pub(crate) fn field_head(&mut self, before: i64, depth: u32) -> Option<Option<(i64, u8)>> {
        if depth > MAX_DEPTH {
            return None;
        }
        let head = self.byte()?;
        let id = match head >> 4 {
            _ if head == 0 => return Some(None),
            0 => self.int()?,
            delta => before.checked_add(i64::from(delta))?,
        };
        // A reader that truncates the number to 16 bits would see another field.
        i16::try_from(id).ok()?;
        Some(Some((id, head & 0xF)))
    }

    /// Reads the number of values of a page, and their encoding.
    fn values(&mut self) -> Option<(u32, Encoding)> {
        let mut len = None;
        let mut encoding = None;
        self.each_field(1, |reader, id, wire| {
            match (id, wire) {
                (1, I32) => len = u32::try_from(reader.int()?).ok(),
                (2, I32) => encoding = Some(reader.int()?),
                _ => reader.skip(wire, 1)?,
            }
            Some(())
        })?;
        let encoding = match encoding? {
            0 => Encoding::Plain,
            // 2 is the old number of the same encoding.
            2 | 8 => Encoding::Ids,
            5 => Encoding::Differences,
            6 => Encoding::Lengths,
            _ => Encoding::Other,
        };
        Some((len?, encoding))
    }

    pub(crate) fn skip(&mut self, wire: u8, depth: u32) -> Option<()> {
        match wire {
            _ if BOOLS.contains(&wire) => Some(()),
            BYTE => self.byte().map(drop),
            I16 | I32 | I64 => self.varint().map(drop),
            DOUBLE => self.skip_bytes(8),
            BINARY => {
                let len = self.varint()?;
                self.skip_bytes(len)
            }
            LIST | SET => self.skip_list(depth),
            STRUCT => self.each_field(depth + 1, |reader, _, wire| reader.skip(wire, depth + 1)),
            _ => None,
        }
    }

    fn skip_bytes(&mut self, len: u64) -> Option<()> {
        self.0 = self.0.get(usize::try_from(len).ok()?..)?;
        Some(())
    }

    fn skip_list(&mut self, depth: u32) -> Option<()> {
        if depth > MAX_DEPTH {
            return None;
        }
        let (wire, len) = self.list_head()?;
        (0..len).try_for_each(|_| self.skip(wire, depth + 1))
    }

    /// Reads the element type and the length of a list.
    pub(crate) fn list_head(&mut self) -> Option<(u8, u64)> {
        let head = self.byte()?;
        let len = match head >> 4 {
            15 => self.varint()?,
            len => u64::from(len),
        };
        // Parquet has no lists of booleans here. Implementations disagree on whether a boolean in a list takes a byte or
        // none.
        let wire = Some(head & 0xF).filter(|wire| !BOOLS.contains(wire))?;
        (len <= self.0.len() as u64).then_some((wire, len))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn data_pages_and_dictionaries_are_distinguished() {
        // Type 0, unpacked 100, packed 40, data header { 7 values, encoding 8, levels 3, 3, statistics { "a" } }
        let bytes = [
            0x15, 0, 0x15, 200, 1, 0x15, 80, 0x2C, 0x15, 14, 0x15, 16, 0x15, 6, 0x15, 6, 0x1C, 0x18, 1, b'a',
            0, 0, 0, 0xAA,
        ];
        let mut input = &bytes[..];
        let header = take_header(&mut input).unwrap();
        assert_eq!(input, [0xAA]);
        let expected = PageHeader {
            kind: PageKind::Data,
            packed_bytes: 40,
            unpacked_bytes: 100,
            len: 7,
            encoding: Encoding::Ids,
        };
        assert_eq!(header, expected);
        let dictionary = [0x15, 4, 0x15, 2, 0x15, 2, 0x4C, 0x15, 6, 0x15, 0, 0x12, 0, 0];
        let header = take_header(&mut &dictionary[..]).unwrap();
        assert_eq!((header.kind, header.len, header.encoding), (PageKind::Dictionary, 3, Encoding::Plain));
    }

    #[test]
    fn a_list_that_claims_more_than_there_is_is_not_walked_over() {
        // Struct with one field, a list.
        let encode_list = |head: &[u8], rest: &[u8]| [&[0x19], head, rest, &[0, 0xAA]].concat();
        let three = encode_list(&[0x35], &[2, 4, 6]);
        assert_eq!(after_struct(&three), Some(&[0xAA][..]));
        let of_one = encode_list(&[0x15], &[2]);
        assert_eq!(after_struct(&of_one), Some(&[0xAA][..]));
        for element in [1, 2, 5, 12] {
            let many = encode_list(&[0xF0 | element, 0xFF, 0xFF, 0xFF, 0xFF, 7], &[]);
            assert_eq!(after_struct(&many), None, "elements of type {element}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..100)) {
            let mut input = &bytes[..];
            while take_header(&mut input).is_some() && !input.is_empty() {}
            _ = after_struct(&bytes);
        }
    }
}
