//! Tests of the reader: it returns exactly the requested rows, whatever its caches hold, and fetches nothing twice.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

#[path = "../../../../common/model/tests/common/mod.rs"]
mod common;

mod disk;
mod divided;
mod exact;
mod memory;
pub(crate) mod segments;
pub(crate) mod stopped;
mod store;
