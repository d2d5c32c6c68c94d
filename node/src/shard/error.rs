//! Errors of a shard.

use std::time::Duration;
use tidemark_journal::AppendError;
use tidemark_model::data::blocks::block::BlockError;

/// Reason why a shard did not answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShardError {
    /// The actor is being restarted. Retry.
    #[error("the shard is restarting")]
    Stopped,
    /// The actor failed too often and is not restarted. Other shards continue. The node's log has the cause.
    #[error("the shard failed too often and stays down; restart the node and report its log")]
    Down,
    /// Other nodes own the shard and have all its blocks. Ask one of them.
    #[error("shard is no longer owned by this node")]
    NotOwned,
    /// The journal may lack blocks that newer commits cover. Retry with the newest commits.
    #[error("commits changed while the journal was read")]
    Outdated,
    /// Check the node's data disk, or ask another owner.
    #[error("blocks of the journal cannot be read")]
    Unreadable,
    /// The shard is busy. Retry.
    #[error("the shard did not reply within {waited:?}")]
    NoReply {
        /// Time that the caller waited.
        waited: Duration,
    },
}

/// Reason why a block was not counted, or may not have been.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    /// The block may have been counted. Send it again: a block counts once.
    #[error(transparent)]
    Shard(#[from] ShardError),
    /// Nothing was counted. A retry does not help.
    #[error(transparent)]
    Block(#[from] BlockError),
    /// Nothing was counted here: this node knows an owner of the shard that the sender does not write to. Send the block again when the
    /// views of the members agree.
    #[error("members disagree about the owners of the shard; send the block again")]
    OwnersDiffer,
    /// Nothing was counted here: the block may repeat a committed one with other times. Send it again when the store answers.
    #[error(
        "repetitions cannot be recognised until the store answers; send the same again, or give each event a time"
    )]
    CommitsUnknown,
    /// Nothing of the block counts: the shard failed while it counted this block. A retry does not help. Report it.
    #[error("the shard failed while counting this block and quarantined it")]
    Quarantined,
    /// Nothing of the block counts, because the journal could not store it. Send it again later.
    #[error(transparent)]
    Journal(AppendError),
}
