//! Blocks, the unit of sending, replication and storage. Begin at [`split`].
//!
//! Owns: the shard of each event, the identity and encoding of a block, and sets of blocks.
//! Does not own: counting their events (`frames`).

pub mod block;
pub mod checksum;
pub mod coverage;
pub mod derived_id;
pub mod event_table;
pub mod hot_keys;
pub mod order;
pub mod sharding;
pub mod site_events;
pub mod slice;
pub mod split;
pub mod time_filter;
