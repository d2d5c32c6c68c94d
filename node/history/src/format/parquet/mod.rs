//! Pieces of Parquet files: footers, column chunks, pages and their encodings.
//!
//! The `parquet` crate writes only headers and footers. The pages are encoded here, so that dictionary ids pass through without their texts.

pub(crate) mod chunk;
pub(crate) mod chunk_location;
pub mod chunk_writer;
pub(crate) mod column;
mod delta;
pub mod file;
mod footer_shape;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod hybrid;
pub(crate) mod page;
pub(crate) mod thrift;
