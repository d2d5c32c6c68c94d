//! Blocks, the unit of sending, replication and storage, and the reason why an event counts once.
//!
//! A sender whose acknowledgement is lost must send its events again. Replicas and restarts repeat events, too. An id for each event would
//! cost about as much as the stored event. So events travel in blocks, and only blocks are remembered:
//!
//! 1. A batch is [`split`] into one block for each shard, with the identity (producer, shard, seq). A retry gets the same identities on any
//!    node. For a post with an idempotency key, they are [derived](derived_id) from the key.
//! 2. Each shard keeps the set of identities that it has counted: its [`coverage`]. It acknowledges a known block without counting it.
//! 3. A commit stores the coverage beside the events, and a flush writes only blocks that no commit of their bucket covers.
//! 4. A node compares both coverages, so that a query reads each block either from memory or from the store.
//!
//! For example, a shard has the blocks 1 to 8 of a producer. Block 7 arrives again after a timeout, and no number changes. Another owner
//! of the shard has only 1 to 6, so it pulls 7 and 8. A retry, a repair and a restart are one operation: apply the blocks that are missing.
//!
//! Two senders that report the same purchase make different blocks. [`order`] explains how these count once, and `docs/counting-once.md` has
//! all rules that a change must keep.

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
