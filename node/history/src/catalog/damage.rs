//! Damage to history.

use crate::day::DayStart;
use crate::format::record::RecordFault;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::BucketStart;

/// Object that history needs and that is absent, unreadable or wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// Path of the object.
    pub path: String,
    /// Days or buckets whose answers are incomplete or wrong.
    pub scope: DamageScope,
    /// Kind of damage.
    pub fault: HistoryFault,
}

impl std::fmt::Display for Damage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.path, self.fault)
    }
}

/// Part of history that damage affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DamageScope {
    /// Any day: a replacement that cannot be read may name any.
    Everything,
    /// One day.
    Day(DayStart),
    /// One bucket.
    Bucket(BucketStart),
}

/// Kind of damage to an object of history.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HistoryFault {
    /// The events of the object are missing from answers. Each refresh reads the object again.
    #[error(transparent)]
    Unreadable(#[from] RecordFault),
    /// The events of the object are missing from answers, unless the object was known before and is still in memory.
    /// Restore the object, or rebuild the day.
    #[error("is missing: restore it, or rebuild its day")]
    Missing,
    /// The store holds other bytes under the path than before. No member writes an object twice. The catalog keeps the
    /// first version that it read.
    #[error("was changed by a program that is not a member: rebuild its day")]
    Changed,
    /// The events of a block are counted twice. Rebuild the day.
    #[error("covers blocks of shard {shard} that commit {other} covers too: rebuild its day")]
    Overlaps {
        /// Number of the other commit.
        other: u64,
        /// First shard in which both commits cover the same block.
        shard: ShardId,
    },
    /// A replacement replaces fewer commits than one with a lower number. Commits up to `through` stay replaced. Rebuild
    /// the day.
    #[error(
        "replaces commits up to {replaces}, but commits up to {through} were replaced before: rebuild its day"
    )]
    Reopens {
        /// Highest commit that the newer replacement replaces.
        replaces: u64,
        /// Highest commit that was replaced before.
        through: u64,
    },
}
