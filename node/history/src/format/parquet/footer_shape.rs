//! Checks a footer before the `parquet` crate decodes it.
//!
//! The crate ignores the type that a known field declares. It allocates as many columns as a group of columns declares, and
//! iterates over as many flags as a list declares. Checksums reveal accidental damage first. This check bounds the work and
//! memory for a forged footer by its size.

use super::thrift::{BINARY, BOOLS, BYTE, DOUBLE, I16, I32, I64, LIST, STRUCT, ThriftReader};

/// Maximum number of groups of columns in a schema, which may be nested. Tidemark writes one group with all columns.
const MAX_GROUPS: u32 = 16;

/// Required type of a field.
enum FieldShape {
    Wire(u8),
    Flag,
    /// Number of columns in a group of columns.
    Children,
    Struct(&'static [(i64, FieldShape)]),
    List(&'static FieldShape),
}

const INT: FieldShape = FieldShape::Wire(I32);
const LONG: FieldShape = FieldShape::Wire(I64);
const TEXT: FieldShape = FieldShape::Wire(BINARY);

// Names are those of the Parquet format:
// https://github.com/apache/parquet-format/blob/master/src/main/thrift/parquet.thrift
const FILE_META_DATA: FieldShape = FieldShape::Struct(&[
    (1, INT),
    (2, FieldShape::List(&SCHEMA_ELEMENT)),
    (3, LONG),
    (4, FieldShape::List(&ROW_GROUP)),
    (5, FieldShape::List(&KEY_VALUE)),
    (6, TEXT),
    (7, FieldShape::List(&FieldShape::Struct(&[(1, EMPTY)]))),
]);
const EMPTY: FieldShape = FieldShape::Struct(&[]);
const SCHEMA_ELEMENT: FieldShape = FieldShape::Struct(&[
    (1, INT),
    (2, INT),
    (3, INT),
    (4, TEXT),
    (5, FieldShape::Children),
    (6, INT),
    (7, INT),
    (8, INT),
    (9, INT),
    (10, LOGICAL_TYPE),
]);
const LOGICAL_TYPE: FieldShape = FieldShape::Struct(&[
    (1, EMPTY),
    (2, EMPTY),
    (3, EMPTY),
    (4, EMPTY),
    (5, FieldShape::Struct(&[(1, INT), (2, INT)])),
    (6, EMPTY),
    (7, TIME),
    (8, TIME),
    (10, FieldShape::Struct(&[(1, FieldShape::Wire(BYTE)), (2, FieldShape::Flag)])),
    (11, EMPTY),
    (12, EMPTY),
    (13, EMPTY),
    (14, EMPTY),
    (15, EMPTY),
    (16, FieldShape::Struct(&[(1, FieldShape::Wire(BYTE))])),
    (17, FieldShape::Struct(&[(1, TEXT)])),
    (18, FieldShape::Struct(&[(1, TEXT), (2, INT)])),
]);
const TIME: FieldShape = FieldShape::Struct(&[
    (1, FieldShape::Flag),
    (2, FieldShape::Struct(&[(1, EMPTY), (2, EMPTY), (3, EMPTY)])),
]);
const ROW_GROUP: FieldShape = FieldShape::Struct(&[
    (1, FieldShape::List(&COLUMN_CHUNK)),
    (2, LONG),
    (3, LONG),
    (4, FieldShape::List(&FieldShape::Struct(&[(1, INT), (2, FieldShape::Flag), (3, FieldShape::Flag)]))),
    (5, LONG),
    (6, LONG),
    (7, FieldShape::Wire(I16)),
]);
const COLUMN_CHUNK: FieldShape = FieldShape::Struct(&[
    (1, TEXT),
    (2, LONG),
    (3, COLUMN_META_DATA),
    (4, LONG),
    (5, INT),
    (6, LONG),
    (7, INT),
]);
const COLUMN_META_DATA: FieldShape = FieldShape::Struct(&[
    (1, INT),
    (2, FieldShape::List(&INT)),
    (3, FieldShape::List(&TEXT)),
    (4, INT),
    (5, LONG),
    (6, LONG),
    (7, LONG),
    (8, FieldShape::List(&KEY_VALUE)),
    (9, LONG),
    (10, LONG),
    (11, LONG),
    (12, STATISTICS),
    (13, FieldShape::List(&FieldShape::Struct(&[(1, INT), (2, INT), (3, INT)]))),
    (14, LONG),
    (15, INT),
    (16, FieldShape::Struct(&[(1, LONG), (2, FieldShape::List(&LONG)), (3, FieldShape::List(&LONG))])),
    (17, FieldShape::Struct(&[(1, BOUNDING_BOX), (2, FieldShape::List(&INT))])),
]);
const REAL: FieldShape = FieldShape::Wire(DOUBLE);
const BOUNDING_BOX: FieldShape = FieldShape::Struct(&[
    (1, REAL),
    (2, REAL),
    (3, REAL),
    (4, REAL),
    (5, REAL),
    (6, REAL),
    (7, REAL),
    (8, REAL),
]);
const KEY_VALUE: FieldShape = FieldShape::Struct(&[(1, TEXT), (2, TEXT)]);
const STATISTICS: FieldShape = FieldShape::Struct(&[
    (1, TEXT),
    (2, TEXT),
    (3, LONG),
    (4, LONG),
    (5, TEXT),
    (6, TEXT),
    (7, FieldShape::Flag),
    (8, FieldShape::Flag),
    (9, LONG),
]);

/// Returns whether the metadata of a footer have the required types, and nothing follows them.
pub(super) fn is_footer(bytes: &[u8]) -> bool {
    let mut check = ShapeCheck { reader: ThriftReader::new(bytes), children: 0, groups: 0 };
    let is_whole = check.field(STRUCT, &FILE_META_DATA, 0).is_some() && check.reader.rest().is_empty();
    is_whole && check.groups <= MAX_GROUPS && check.children <= bytes.len() as u64
}

struct ShapeCheck<'a> {
    reader: ThriftReader<'a>,
    /// Declared number of columns in all groups.
    children: u64,
    groups: u32,
}

impl ShapeCheck<'_> {
    fn field(&mut self, wire: u8, is: &FieldShape, depth: u32) -> Option<()> {
        match is {
            FieldShape::Flag => BOOLS.contains(&wire).then_some(()),
            FieldShape::Wire(expected) if wire == *expected => self.reader.skip(wire, depth),
            FieldShape::Children if wire == I32 => {
                let children = u64::try_from(self.reader.int()?).ok()?;
                self.children = self.children.saturating_add(children);
                self.groups += u32::from(children > 0);
                Some(())
            }
            FieldShape::Struct(fields) if wire == STRUCT => self.fields(fields, depth + 1),
            FieldShape::List(element_shape) if wire == LIST => {
                let (element, len) = self.reader.list_head()?;
                (0..len).try_for_each(|_| self.field(element, element_shape, depth + 1))
            }
            FieldShape::Wire(_) | FieldShape::Children | FieldShape::Struct(_) | FieldShape::List(_) => None,
        }
    }

    fn fields(&mut self, fields: &[(i64, FieldShape)], depth: u32) -> Option<()> {
        let mut before = 0;
        while let Some((id, wire)) = self.reader.field_head(before, depth)? {
            match fields.iter().find(|(field_id, _)| *field_id == id) {
                Some((_, is)) => self.field(wire, is, depth)?,
                // Field of a later version. The crate skips it in the same way.
                None => self.reader.skip(wire, depth)?,
            }
            before = id;
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Encodes a footer with these schema elements, followed by these fields.
    fn footer(elements: &[&[u8]], fields: &[u8]) -> Vec<u8> {
        let list = [0x29, (elements.len() as u8) << 4 | STRUCT];
        [&list[..], &elements.concat(), fields, &[0]].concat()
    }

    /// Encodes a group of columns named "a" with a declared number of columns: field 4 is text, field 5 a number.
    fn group(children: &[u8]) -> Vec<u8> {
        [&[0x48, 1, b'a', 0x15][..], children, &[0]].concat()
    }

    #[test]
    fn a_group_that_claims_more_columns_than_there_are_bytes_is_refused() {
        let [two, many] = [&[4][..], &[0xFE, 0xFF, 0xFF, 0xFF, 0x0F]].map(group);
        let column = &[0x15, 4, 0x38, 1, b'b', 0];
        assert!(is_footer(&footer(&[&two, column, column], &[])));
        assert!(!is_footer(&footer(&[&many, column, column], &[])));
        let one = group(&[2]);
        let nested = vec![&one[..]; 14];
        assert!(is_footer(&footer(&nested, &[])), "some groups in groups");
        let list = [0x29, 0xF0 | STRUCT, 100];
        let deep = [&list[..], &one.repeat(100), &[0]].concat();
        assert!(!is_footer(&deep), "the crate would go down a hundred levels");
    }

    #[test]
    fn a_field_that_is_not_what_it_should_be_is_refused_and_one_of_a_later_version_is_not() {
        let column = &[0x15, 4, 0x38, 1, b'b', 0][..];
        for (fields, expected) in [
            // Number of rows, as a number and as text.
            (&[0x16, 2][..], true),
            (&[0x18, 1, b'x'], false),
            // Field numbers that Parquet does not use yet: text, and a list of flags.
            (&[0x08, 0xC8, 1, 1, b'x'], true),
            (&[0x09, 0xC8, 1, 0x31], false),
            // Field numbers 3 (the number of rows), and 65,539, which truncates to 3 in 16 bits.
            (&[0x06, 6, 2], true),
            (&[0x08, 0x86, 0x80, 8, 1, b'x'], false),
        ] {
            assert_eq!(is_footer(&footer(&[column], fields)), expected, "{fields:?}");
        }
        assert!(!is_footer(&[&footer(&[column], &[])[..], &[0]].concat()), "something is after it");
        // Row group with a column whose field 17 (geospatial statistics) is a struct, or text.
        let of_column = |field: &[u8]| {
            [&[0x29, 0x1C][..], column, &[0x29, 0x1C, 0x19, 0x1C, 0x3C], field, &[0, 0, 0, 0]].concat()
        };
        assert!(is_footer(&of_column(&[0x0C, 34, 0])));
        assert!(!is_footer(&of_column(&[0x08, 34, 1, b'x'])));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..100)) {
            is_footer(&bytes);
        }
    }
}
