//! Members of a cluster, the shards that each owns, and the limits on what a site or sender may use.
//!
//! Depends on `data` only for shard numbers, times, replies, and the sites of blocks.

pub mod acceptance;
pub mod binding_log;
pub mod identity_scope;
pub mod member;
pub mod ownership;
pub mod placement;
pub mod protocol;
pub mod quota;
pub mod rates;
pub mod region;
pub mod scope_history;
pub mod sign_outs;
pub mod site_mask;
