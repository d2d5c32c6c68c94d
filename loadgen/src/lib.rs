//! Made-up traffic.
//!
//! Owns: events by a schedule, with measurement and verification ([`load`]); weeks of a newspaper's readers ([`newsroom`]); lines of an access
//! log ([`sample`]).
//! Does not own: delivery of events (`tidemark-client`), reading logs (`tidemark-logs`).
#![forbid(unsafe_code)]

pub mod load;
pub mod newsroom;
pub mod sample;
