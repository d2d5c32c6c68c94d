//! Write-ahead log of a node: the acknowledged blocks that no committed segment covers yet.
//!
//! The caller reports commits with `Journal::trim`, and limits the bytes in flight.
//!
//! Invariants:
//! * With [`SyncPolicy::Always`], a block that was reported as kept is on disk. It survives a crash of the process and a loss of power.
//! * A block stays until commits cover it in each of its buckets. A file stays as long as one of its blocks.
//! * Damage loses only the records that it touches, and never produces a record that was not written.
//!
//! ```text
//! journal.rs ── queue ──> writer (one thread) ─────> active_file.rs ──> disk.rs
//!     │                        │ when durable
//!     └──── index.rs <─────────┘          recovery: scan.rs over every file, at open
//! ```

#![forbid(unsafe_code)]

mod config;
#[cfg_attr(not(feature = "test-util"), allow(unreachable_pub, reason = "public for simulations only"))]
mod disk;
mod error;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod index;
mod inner;
mod journal;
mod record;
mod recovery;
mod writer;

#[cfg(test)]
mod tests;

pub use config::{JournalConfig, SyncPolicy, SyncPolicyError};
#[cfg(feature = "test-util")]
pub use disk::{Disk, DiskFile};
pub use error::{AppendError, Full, OpenError, ReadError};
pub use index::Entry;
pub use journal::{Journal, Progress, Reservation, Usage};
pub use recovery::{Damage, Recovered, TornTail};
#[cfg(feature = "test-util")]
pub use writer::manual_driver::ManualDriver;
pub use writer::plug::Plug;
pub use writer::queue::AppendCallback;
