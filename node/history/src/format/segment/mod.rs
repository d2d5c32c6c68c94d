//! Segments: events and rows as Parquet files. This module does no I/O.
//!
//! Owns: the formats of tables, rollup segments and raw segments, and choosing the parts that a query needs.
//! Does not own: storing and fetching bytes (`store`), choosing segments (`commit`), the meaning of rows
//! (`tidemark_model::data::rows`).
//!
//! ```text
//! TableWriter, RollupWriter ─> EncodedSegment ─> bytes, and the v1::Segment that a commit names
//!
//! last footer_bytes ─> Footer::parse ─> plan(Selection) ─> bloom_ranges ─> apply_blooms ─> ranges ─> read ─> SegmentRows
//! ```
//!
//! Invariants:
//! * A read returns exactly what was written, or an error that names the segment. A checksum protects every byte that is
//!   read: the commit has that of the footer, and the footer has those of columns and bloom filters.
//! * No input causes a panic, or an allocation that is out of proportion to its declared content.
//!
//! [`layout`] describes a rollup segment for other programs (DuckDB, ClickHouse, Spark).

mod chunk;
mod chunk_location;
mod chunk_writer;
mod column;
mod delta;
mod encode;
mod error;
mod facts;
mod fetched_ranges;
mod flat_events;
mod footer;
mod footer_shape;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod hll;
mod hybrid;
mod index;
pub mod layout;
mod page;
mod plan;
mod raw;
mod raw_search;
mod raw_table;
mod read;
mod row_slices;
mod table;
pub(crate) mod table_file;
mod thrift;
mod verified_columns;
mod write;

pub(crate) use error::FormatError;
pub use error::{SegmentError, WriteError};
pub(crate) use fetched_ranges::{FetchedRanges, merge_ranges};
pub use footer::Footer;
pub use plan::{ReadPlan, Selection};
pub use raw::read_raw;
pub use raw_search::{RawSearch, search_raw};
pub use raw_table::{RawWriter, write_raw};
pub use table::{ArchivedBlocks, FlushId, StoredTable, TableWriter, is_table, read_table};
pub use write::{EncodedSegment, RollupWriter, RowGroup, write_rollup};
