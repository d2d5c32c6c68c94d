//! Frames, the columns in memory that queries read. Begin at [`shard`].

pub mod active;
pub mod cardinality;
pub(crate) mod column;
pub mod dictionary;
pub mod frame;
pub mod measure;
pub(crate) mod pages;
pub mod rows;
pub mod shard;
