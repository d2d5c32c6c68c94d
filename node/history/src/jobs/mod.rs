//! Work on whole days and stores. Nodes run it in the background, and commands on demand.
//!
//! A job on days is a function over a [`JobContext`]. The head of its module says what it guarantees.
//!
//! | module | entry | effect |
//! | --- | --- | --- |
//! | [`merge`] | [`merge::run()`], [`repair()`] | merges commits into hours, days and months |
//! | [`retention`] | [`expire()`] | removes expired data from the records of days |
//! | [`garbage`] | [`collect_garbage()`], [`find_garbage()`] | deletes the objects that no record names |
//! | [`mod@forget`] | [`forget()`] | removes a visitor |
//! | [`mod@rebuild`] | [`rebuild()`] | recounts raw events under another schema |
//! | `frozen` | | changes the rows of a frozen day |
//! | `coverage` | [`restore_coverage()`] | makes the damaged coverage of a day again |
//! | [`mod@import`] | [`import()`] | writes a compacted day from blocks |
//! | [`exported_rows`] | [`rows_of_day()`], [`five_minute_rows()`] | writes rows for other programs |
//!
//! They are made of shared `steps`, which read and write through [`files`]. The large ones return boxed futures: an `async fn` would be compiled
//! again in each crate that polls it.
//!
//! [`verify`] checks a store, and [`publish`] opens one to extensions.

mod context;
pub(crate) mod coverage;
mod erase;
mod error;
pub mod exported_rows;
pub mod files;
pub mod forget;
pub(crate) mod frozen;
pub mod garbage;
pub mod import;
pub mod merge;
pub mod publish;
pub mod rebuild;
#[cfg(feature = "test-util")]
pub mod receipts;
pub mod retention;
pub(crate) mod steps;
pub mod verify;

pub use context::{JobContext, JobSettings};
pub use coverage::restore_coverage;
pub use erase::erase;
pub use error::JobError;
pub use exported_rows::{five_minute_rows, rows_of_day};
pub use forget::forget;
pub use garbage::{collect_garbage, find_garbage};
pub use import::import;
pub use merge::{compact, merge_months, repair};
pub use rebuild::rebuild;
pub use retention::expire;
