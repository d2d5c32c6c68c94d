//! Stored data that regions exchange.
//!
//! Owns: reading and writing it: the blocks of commits ([`parts`]), days without raw events ([`old_days`]), requests to forget a
//! visitor ([`erasures`]), and the log of bound sites ([`bindings`]).
//! Does not own: the calls between regions, and their schedule (`tidemark-node`).

pub mod bindings;
pub mod old_days;
pub mod parts;
