//! Memory of the rows of answers.

use tidemark_proto::v1;
use tidemark_proto::v1::value::Kind;

pub(crate) fn rows_bytes<'a>(rows: impl IntoIterator<Item = &'a v1::Row>) -> usize {
    rows.into_iter().map(row_bytes).sum()
}

fn row_bytes(row: &v1::Row) -> usize {
    // The allocator rounds sizes up, by an eighth on average.
    let mut bytes = size_of::<v1::PlacedRow>() + row.values.capacity() * size_of::<v1::Value>() * 9 / 8;
    for value in &row.values {
        if let Some(Kind::Text(text)) = &value.kind {
            bytes += text.capacity().next_multiple_of(16);
        }
    }
    bytes
}
