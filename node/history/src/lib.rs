//! History: committed events in object storage.
//!
//! A flush commits a *table* of five minutes. Compaction merges the tables of a day, and makes its *cold tables*. Retention drops the tables, and
//! merges the cold tables into months. [`catalog::DayForm`] names these forms.
//!
//! | module | subject |
//! | --- | --- |
//! | [`store`] | objects in a folder or in a cloud |
//! | [`mod@format`] | their bytes |
//! | [`catalog`] | commits and replacements, which say what counts |
//! | [`reader`] | cached reads for queries |
//! | [`jobs`] | compaction, retention, rebuild, forget, verify |
//! | [`convert`] | brings older formats to the current one |
//! | [`transfer`] | backups and moves |
//!
//! The store also has the small state beside the events: cursors of destinations, rules, the settings of owners, notes, goals, shared links, sign-outs, and the
//! data that regions exchange.
#![forbid(unsafe_code)]

pub mod catalog;
pub mod convert;
pub mod day;
pub mod deliveries;
pub mod erasures;
pub mod export;
pub mod format;
pub mod imported_logs;
pub mod jobs;
pub mod reader;
pub mod regions;
pub mod retention;
pub mod rules;
pub mod settings;
pub mod sign_outs;
pub mod site_records;
pub mod store;
pub mod ties;
pub mod transfer;
