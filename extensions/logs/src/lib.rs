//! Access logs as events.
//!
//! Owns: the log formats that `tidemark replay` and `tidemark import` read, the fields of a log line (page, visitor, referrer, device,
//! ...), and reading plain and compressed files line by line.
//! Does not own: delivery of events (`tidemark-client`) and their aggregation (`tidemark-model`).
//!
//! The path of a line: [`reader::LogReader`] returns lines of bounded length. [`log::parse_line`] turns each into an event or a named
//! fault. [`tidemark_model::data::enrich`] derives device, browser and channel, which a log does not state.
#![forbid(unsafe_code)]

pub mod import;
pub mod log;
mod log_sender;
pub mod reader;
pub mod replay;
pub mod tally;
mod visits;
