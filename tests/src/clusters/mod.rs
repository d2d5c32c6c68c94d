//! Ways to start a cluster.

pub mod benchmark;
pub mod in_process;
mod outdated;
pub mod processes;
pub mod secured;
pub mod single_node;
