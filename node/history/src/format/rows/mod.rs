//! Rows: sums for each URL and combination of dimensions, by five minutes or by day, as a Parquet file.
//!
//! No record of a new store names rows. `tidemark segments` exports them, and old stores have them.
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
