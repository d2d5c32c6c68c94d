//! Made-up traffic, and load tests with it.
//!
//! Owns: generating events and log lines ([`traffic`]); sending events by a schedule, with measurement and verification ([`load`]).
//! Does not own: delivery of events (`tidemark-client`), reading logs (`tidemark-logs`).
#![forbid(unsafe_code)]

pub mod load;
pub mod traffic;
