//! Access logs as events.
//!
//! The path of a line: [`reader::LogReader`] returns lines of bounded length. [`log::parse_line`] turns each into an event or a named
//! fault. [`tidemark_model::data::web::enrich`] derives device, browser and channel, which a log does not state.
#![forbid(unsafe_code)]

pub mod import;
pub mod log;
mod log_sender;
pub mod reader;
pub mod replay;
pub mod tally;
mod visits;
