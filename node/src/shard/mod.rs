//! Shards as actors.
//!
//! * `handle` is the only way to talk to a shard. A handle outlives the actor.
//! * `actor` receives the messages of `message`. `state` carries them out and does short work only.
//! * `shared` puts `state` behind a lock (`read_preferring_lock`), so that queries read it on their own threads.
//! * `supervisor` starts the actors, and restarts them after a failure.
//! * `resources` has what all shards of a node use.

mod ack_collector;
mod actor;
mod error;
mod handle;
mod message;
pub(crate) mod quarantine;
mod read_preferring_lock;
pub(crate) mod rebuild;
mod resources;
mod shared;
mod state;
mod supervisor;
pub(crate) mod unreadable;
mod write_targets;

pub(crate) use ack_collector::AckCollector;
pub use error::{ApplyError, ShardError};
pub use handle::ShardHandle;
pub use message::{BucketToFlush, Eviction, LiveView, Receipts, ShardUsage, ShardView};
pub use resources::ShardResources;
pub(crate) use state::commits::CommitChange;
pub use supervisor::Supervisor;
pub use write_targets::WriteTargets;

#[cfg(test)]
mod tests;
