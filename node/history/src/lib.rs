//! History: closed rollups and raw events in object storage.
//!
//! Owns: segments (Parquet), cold tables, commits and their combined effect, cached reads, compaction, retention, deletion of
//! visitors, rebuild, verify, backups, moves, receipts, plain files for other engines, the cursors of destinations, and the
//! stored data that regions exchange.
//! Does not own: the meaning of numbers (`tidemark-model`), the open buckets and the journal (`tidemark-node`).
#![forbid(unsafe_code)]

pub mod archive;
pub mod catalog;
pub mod cold;
pub mod commit;
pub mod compact;
pub mod day;
pub mod day_rows;
mod exported_rows;
#[cfg(feature = "test-util")]
pub mod faults;

pub mod export;
pub mod flat_files;
pub mod forget;
pub mod join;
pub mod known_records;
pub mod known_store;
mod months;
pub mod notes;
pub mod packed;
pub mod paths;
pub mod probe;
pub mod reader;
pub mod rebuild;
#[cfg(feature = "test-util")]
pub mod receipts;
pub mod record;
pub mod regions;
pub mod replacement;
pub mod retention;
pub mod retry;
pub mod rules;
#[cfg(feature = "test-util")]
pub mod s3_server;
pub mod segment;
pub mod sign_outs;
pub mod store;
pub mod transfer;
pub mod usage;
pub mod verify;
