//! Stored data that regions exchange.
//!
//! Owns: reading and writing it: the blocks of commits ([`parts`]), days without raw events ([`old_days`]), and requests to forget a
//! visitor ([`erasures`]).
//! Does not own: the calls between regions, and their schedule (`tidemark-node`).

pub mod erasures;
pub mod old_days;
pub mod parts;
