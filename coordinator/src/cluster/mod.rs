//! The nodes as a coordinator sees them: who reads a shard, calls to many of them, and the small state that they keep for it.

pub(crate) mod duty;
pub(crate) mod fanout;
pub(crate) mod notes;
pub(crate) mod peers;
pub(crate) mod readiness;
pub(crate) mod regions;
pub(crate) mod routing;
pub(crate) mod settings;
pub(crate) mod shared_links;
pub(crate) mod stamps;
