//! Data model, query engine and ownership rules of Tidemark, as pure functions of their arguments.
//!
//! The crate uses no sockets, files, threads, clock or randomness, and depends on no runtime.
//!
//! Path of an event through this crate:
//!
//! ```text
//! EventBatch --split--> Blocks --apply--> Shard { Frame } --scan--> Partial --merge, finish--> Answer
//! ```
#![forbid(unsafe_code)]

pub mod cluster;
pub mod data;
pub mod headlines;
pub mod owner;
pub mod pages;
pub mod plan;
pub mod query;
pub mod usual;
