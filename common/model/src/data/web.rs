//! Web traffic: the meaning of URLs, headers and markup, and the visitors and visits behind requests.
//!
//! Owns: the rules that edges and imports of logs share.
//! Does not own: the form and the limits of an event (`events`).

pub mod canonical;
pub mod enrich;
mod host;
pub mod story;
pub mod visitor;
pub mod visits;
