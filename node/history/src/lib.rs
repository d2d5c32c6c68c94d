//! History: closed rollups and raw events in object storage.
//!
//! Owns: segments (Parquet), cold tables, commits and their combined effect, cached reads, compaction, retention, deletion of
//! visitors, rebuild, verify, backups, moves, receipts, plain files for other engines, the cursors of destinations, and the
//! stored data that regions exchange.
//! Does not own: the meaning of numbers (`tidemark-model`), the open buckets and the journal (`tidemark-node`).
#![forbid(unsafe_code)]

pub mod catalog;
pub mod day;
pub mod export;
pub mod format;
pub mod jobs;
pub mod legacy;
pub mod notes;
pub mod reader;
pub mod regions;
pub mod rules;
pub mod sign_outs;
pub mod store;
