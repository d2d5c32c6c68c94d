//! Data model, query engine and ownership rules of Tidemark, as pure functions of their arguments.
//!
//! Owns: events, blocks and their counts ([`data`]); queries and partial results ([`query`]); facts of [`pages`]; the [`usual`];
//! the [`plan`] that joins these; members and shard placement ([`cluster`]).
//! Does not own: sockets, files, threads, the clock, randomness. `Cargo.toml` proves it: it has no runtime.
//!
//! Path of an event through this crate:
//!
//! ```text
//! EventBatch --split--> Blocks --apply--> Shard { Frame } --scan--> Partial --merge, finish--> Answer
//! ```
#![forbid(unsafe_code)]

pub mod cluster;
pub mod data;
pub mod owner;
pub mod pages;
pub mod plan;
pub mod query;
pub mod usual;
