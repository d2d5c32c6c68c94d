//! Code that only the stores of earlier releases need.

pub mod commit_format;
mod faults;
pub(crate) mod forget;
pub(crate) mod raw_v1;
pub mod raw_v2;
mod repeated_blocks;
pub(crate) mod rows;
