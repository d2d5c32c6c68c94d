//! Checks of the repository itself. They start no cluster.

pub(crate) mod generated;
mod left_out;
mod planted;
pub(crate) mod tree;
