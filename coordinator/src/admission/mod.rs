//! Memory and threads of readers.
//!
//! Invariants:
//! * Data whose size a caller can influence has a [`Lease`] from before its allocation until it is dropped or sent.
//! * Nothing waits for memory, so jobs that each hold a part cannot block each other.

mod job;
mod lease;
mod metered;
mod permit;
mod queue;
mod reader;
mod size;

pub(crate) use job::{Held, Job, LARGE_BYTES, ReadResources, run_in_place};
pub(crate) use lease::Lease;
pub use lease::MemoryError;
pub(crate) use metered::{metered_link, metered_request};
pub(crate) use permit::Permit;
pub(crate) use queue::{FairQueue, SharedTurns, Turn};
pub(crate) use reader::Reader;
pub(crate) use size::rows_bytes;
