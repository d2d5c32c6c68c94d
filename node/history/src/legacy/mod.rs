//! Code that only old stores need: those that version 0.3.0 or an earlier one has written to. It changes nothing in a new store.
//!
//! | part | needed for | can go when |
//! | --- | --- | --- |
//! | `raw_v1`, [`raw_v2`], `forget` | raw segments in the format of 0.1.0 | `--keep-raw` has passed in every store and backup |
//! | `rows` | [days of rows](crate::catalog::DayForm::Rows): of that format, and of rebuilds up to 0.3.0 | after that, `--keep-days` has passed, or a converter exists |
//! | `faults`, `repeated_blocks` | faults of 0.3.0 | `--keep-raw` has passed in every store and backup |
//!
//! The choice of day rows in the node's `query/segment_selection` goes with `rows`.
//! The [format of rows](crate::format::rows) stays: `tidemark segments` exports them.
//!
//! Invariant: no format imports this module. [`crate::reader::raw`] and the jobs choose between the two.

pub(crate) mod faults;
pub(crate) mod forget;
pub(crate) mod raw_v1;
pub mod raw_v2;
pub(crate) mod repeated_blocks;
pub(crate) mod rows;
