//! Steps that the jobs on days share. No step knows a job.
//!
//! ```text
//! day: open the inputs ─> tables: merge them ─> cold_day: make cold tables ─> replace: put the record into effect
//! ```

pub(crate) mod cold_day;
pub(crate) mod day;
pub(crate) mod repeated_blocks;
pub(crate) mod replace;
pub(crate) mod tables;
