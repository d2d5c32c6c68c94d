//! Decoded columns of one row group of a table, which several reads share.

use super::plan::RowSpan;
use super::read::TextRows;
use crate::format::SegmentError;
use crate::format::table::columns::TableColumn;
use std::cell::RefCell;
use tidemark_model::data::frames::dictionary::Dictionary;

#[derive(Default)]
pub(crate) struct DecodedColumns {
    pub(super) texts: Decoded<TextRows>,
    pub(super) integers: Decoded<Vec<u64>>,
    pub(super) kinds: Decoded<(Dictionary, Vec<u32>)>,
}

#[derive(Default)]
pub(super) struct Decoded<T>(RefCell<Vec<DecodedColumn<T>>>);

struct DecodedColumn<T> {
    column: TableColumn,
    spans: Vec<RowSpan>,
    values: T,
}

/// Decodes these rows of a column, unless another read has done so.
pub(super) fn decode_once<T: Clone>(
    shared: Option<&Decoded<T>>,
    column: TableColumn,
    spans: &[RowSpan],
    decode: impl FnOnce() -> Result<T, SegmentError>,
) -> Result<T, SegmentError> {
    let Some(Decoded(columns)) = shared else { return decode() };
    if let Some(earlier) =
        columns.borrow().iter().find(|other| other.column == column && other.spans == spans)
    {
        return Ok(earlier.values.clone());
    }
    let values = decode()?;
    columns.borrow_mut().push(DecodedColumn { column, spans: spans.to_vec(), values: values.clone() });
    Ok(values)
}
