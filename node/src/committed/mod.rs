//! Committed events as a node knows them: the commits in the store, and the closed tables in memory.

pub(crate) mod closed_tables;
pub(crate) mod commit_snapshot;
pub(crate) mod committed_blocks;
pub(crate) mod hand_over;
pub(crate) mod history;
pub(crate) mod past_orders;
