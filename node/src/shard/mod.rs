//! Shards as actors: each has one writer and many readers.
//!
//! * `message` is the protocol. `handle` sends its messages.
//! * `actor` receives them, and is the only writer. `state` does the work, and `journal_read` the part of it that needs the disk.
//! * `backlog` gathers small blocks, so that the actor counts many in one turn.
//! * `reader` is all that queries get. They take snapshots under `lock`, and scan them on their own threads.
//! * `supervisor` starts the actors, and restarts them after a failure.
//! * `resources` has what all shards of a node use.

mod ack_collector;
mod actor;
pub(crate) mod backlog;
mod error;
mod handle;
mod incoming;
mod journal_read;
mod lock;
mod mailbox;
mod message;
pub(crate) mod quarantine;
mod reader;
pub(crate) mod rebuild;
mod resources;
mod state;
mod supervisor;
pub(crate) mod unreadable;
mod write_targets;

pub(crate) use ack_collector::AckCollector;
pub use error::{ApplyError, ShardError};
pub use handle::ShardHandle;
pub(crate) use incoming::IncomingBlock;
pub(crate) use message::ShardFrames;
pub use message::{BucketToFlush, Eviction, ShardUsage, ShardView};
pub(crate) use reader::ShardReader;
pub use resources::ShardResources;
pub(crate) use state::commits::CommitChange;
pub use supervisor::Supervisor;
pub use write_targets::WriteTargets;

#[cfg(test)]
mod tests;
