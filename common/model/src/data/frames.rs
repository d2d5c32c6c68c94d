//! Frames, the columns in memory that queries read. Begin at [`shard`].
//!
//! Owns: applying blocks to a shard, its columns and dictionaries, and the aggregates that merge.
//! Does not own: the encoding of blocks (`blocks`), scans (`query::scan`).

pub mod active;
pub mod cardinality;
pub(crate) mod column;
pub mod dictionary;
pub mod frame;
pub mod measure;
pub(crate) mod pages;
pub mod rows;
pub mod shard;
