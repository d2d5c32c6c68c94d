//! Rows: sums for each URL and combination of dimensions, by five minutes or by day, as a Parquet file.
//!
//! `tidemark segments` exports rows. Of the records of a store, only those of frozen days name any.
//! [`layout`] describes the columns for other programs (DuckDB, ClickHouse, Spark).

mod encode;
pub mod layout;
pub(crate) mod reasons;
mod row_slices;
mod write;

pub use encode::RowGroupEncoder;
pub use reasons::format_reasons;
pub use row_slices::{RowSlice, slices};
pub use write::{RowGroup, RowsWriter, write_row_groups};
