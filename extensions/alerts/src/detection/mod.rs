//! Detects pages, sections and sites with far more or far fewer views than usual. This module does no I/O.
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

#[cfg(test)]
mod simulation;
