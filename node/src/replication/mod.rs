//! Copies of blocks on several nodes: who owns a shard, sending to its owners, and repairing what one has missed.

pub(crate) mod anti_entropy;
pub(crate) mod completeness;
pub(crate) mod peers;
pub(crate) mod router;
pub(crate) mod routing;
