//! Code that only old stores need: those that version 0.3.0 or an earlier one has written to. It changes nothing in a new store.
//!
//! | part | needed for | can go when |
//! | --- | --- | --- |
//! | [`commit_format`] | flushes that 0.1.0 can read | 0.1.0 may no longer be a member, and `--keep-rollback` has no effect |
//! | `raw_v1`, [`raw_v2`], `forget` | raw segments of such flushes | after that, `--keep-raw` has passed in every store and backup |
//! | `rows` | [days of rows](crate::catalog::DayForm::Rows): of such flushes, and of rebuilds up to 0.3.0 | after that, `--keep-days` has passed, or a converter exists |
//! | `faults`, `repeated_blocks` | faults of 0.3.0 | 0.3.0 may no longer be a member, and `--keep-raw` has passed |
//!
//! Two parts need the node's types, and stay there: `flush/rows_and_raw.rs` goes with the first part, and the choice of day rows in
//! `query/segment_selection` with `rows`. The [format of rows](crate::format::rows) stays: `tidemark segments` exports them.
//!
//! Invariant: no format imports this module. [`crate::reader::raw`] and the jobs choose between the two.

pub mod commit_format;
pub(crate) mod faults;
pub(crate) mod forget;
pub(crate) mod raw_v1;
pub mod raw_v2;
pub(crate) mod repeated_blocks;
pub(crate) mod rows;
