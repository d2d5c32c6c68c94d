//! Clusters on an in-memory network in virtual time. The same seed gives the same run.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

mod failures;
mod identities;
mod joins_and_leaves;
mod net;
mod partitions;
mod restarts;
mod schemas;
mod sockets;
mod untrusted;
