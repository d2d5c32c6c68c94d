//! Detects pages, sections and sites with far more or far fewer views than usual. This module does no I/O.
//!
//! Owns: the usual views of a subject ([`usual`]), the decision that its views are unusual ([`detector`]), and the time of messages
//! ([`outbox`], [`quiet_hours`], [`summary`]).
//! Does not own: queries, the form of messages and their delivery.
//!
//! ```text
//! views of the last minutes --.
//!                              detector --incidents--> outbox --> message
//! views of the past -----usual-'
//! ```
//!
//! A subject is a URL, a site, or a value of any other dimension.

pub mod counts;
pub mod detector;
pub mod incident;
pub mod outbox;
pub mod quiet_hours;
pub mod summary;
pub mod usual;

#[cfg(test)]
mod simulation;
