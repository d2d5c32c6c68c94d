//! Bytes of stored objects. This module does no I/O.
//!
//! A *segment* is a file with data that a record names. It has one of three formats:
//!
//! | format | content | written by |
//! | --- | --- | --- |
//! | [`table`] | events with all their fields | flush, compaction, rebuild |
//! | [`cold`] | events without ids and exact times, and totals | compaction, retention |
//! | [`rows`] | sums by URL and dimensions | exports, and [frozen days](crate::catalog::DayForm::Rows) |
//!
//! Tables and rows are Parquet files. They share their pieces ([`parquet`]), and the reader for queries ([`scan`]).
//!
//! Invariants:
//! * A read returns exactly what was written, or an error that names the segment. A checksum protects every byte that is
//!   read: the record has that of the footer, and the footer has those of the other parts.
//! * No input causes a panic, or an allocation that is out of proportion to its declared content.

pub mod cold;
mod compressor;
mod encoded;
mod error;
mod fetched_ranges;
pub mod packed;
pub mod parquet;
pub mod record;
pub mod rows;
pub mod scan;
mod shard_set;
pub mod table;

pub use encoded::EncodedSegment;
pub(crate) use error::FormatError;
pub use error::{SegmentError, WriteError};
pub(crate) use fetched_ranges::{FetchedRanges, merge_ranges};
pub use shard_set::ShardSet;

/// Number of the format that this program writes. The [converter](crate::convert) brings older days to it.
pub const STORE_FORMAT: u32 = 7;
