//! Errors by operation, with their remedies.
//!
//! Damage that does not prevent opening is not an error. `Recovered` reports it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::blocks::block::BlockId;

/// Reason for which a journal cannot be opened. A later attempt finds it unchanged.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Stop the other process, or give this one another folder.
    #[error("the journal {} is in use: stop the process that has locked it, or give this one another folder", dir.display())]
    InUse {
        /// Folder of the journal.
        dir: PathBuf,
    },
    /// Use the program that wrote the file, or a later version.
    #[error("{} has the unknown version {version}: use a later version of the program", file.display())]
    Version {
        /// Path of the file.
        file: PathBuf,
        /// Version of its format.
        version: u32,
    },
    /// Start with the shard count that the journal was written with. The shard count of a cluster never changes.
    #[error("{} is of a cluster with {found} shards, not {given}: start with {found}", file.display())]
    ShardCount {
        /// Path of the file.
        file: PathBuf,
        /// Shard count of the file.
        found: u32,
        /// Shard count of this process.
        given: u32,
    },
    /// Check the disk and the permissions of the folder.
    #[error("cannot {act} {}", path.display())]
    Io {
        /// Operation that failed.
        act: &'static str,
        /// File or folder of the operation.
        path: PathBuf,
        /// Error of the operating system.
        source: io::Error,
    },
    /// The system is out of threads or randomness. Try again later.
    #[error("cannot get {what} from the operating system: try again later")]
    System {
        /// Missing resource.
        what: &'static str,
        /// Error of the operating system.
        source: io::Error,
    },
}

/// Reason for which a block was not kept. The journal does not have the block. Send it again later.
#[derive(Clone, Debug, thiserror::Error)]
pub enum AppendError {
    /// Wait until commits have trimmed the journal or the disk has space again, then send the block again.
    #[error(transparent)]
    Full(#[from] Full),
    /// Send the block again. The next attempt starts at a clean end of file. If the error persists, check the disk.
    #[error("cannot write {}", file.display())]
    Write {
        /// Path of the file.
        file: PathBuf,
        /// Error of the operating system.
        source: Arc<io::Error>,
    },
    /// Send the block again. It goes to a new file. If the error persists, check the disk.
    #[error("cannot sync {}", file.display())]
    Sync {
        /// Path of the file.
        file: PathBuf,
        /// Error of the operating system.
        source: Arc<io::Error>,
    },
    /// Make smaller blocks.
    #[error("a block of {bytes} bytes is too large: make smaller blocks")]
    TooLarge {
        /// Size of the record.
        bytes: u64,
    },
    /// The node is stopping, or the journal's thread has ended. Send the block to another owner, or again after the restart.
    #[error("the journal is closed")]
    Closed,
}

/// Reason for which a journal currently accepts no blocks. It recovers without a restart.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Full {
    /// Free space on the disk.
    #[error(
        "the journal's disk has {free_bytes} bytes free, and {min_free_bytes} must stay free: make room on it"
    )]
    Disk {
        /// Free space, less the size of queued blocks.
        free_bytes: u64,
        /// Space that must stay free for other users of the disk.
        min_free_bytes: u64,
    },
    /// Check why commits do not free space, or raise the limit.
    #[error(
        "the journal is full ({used_bytes} of {limit_bytes} bytes): check why commits do not free space, or raise journal_limit"
    )]
    Limit {
        /// Size of all files and queued blocks.
        used_bytes: u64,
        /// Limit on that size.
        limit_bytes: u64,
    },
    /// Check the disk and the folder. The journal probes the disk and accepts blocks again once a probe succeeds.
    #[error("cannot write to the journal's disk: {why}")]
    Failing {
        /// Last error.
        why: Arc<str>,
    },
    /// Check the disk: a write or a sync has not returned.
    #[error("a write to the journal's disk has not returned for {} s", waited.as_secs())]
    Stalled {
        /// Time since the last write that returned.
        waited: Duration,
    },
}

/// Reason for which a block cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// Commits now cover the block in all its buckets. Read it from their segments.
    #[error("{id} is no longer in the journal: commits cover it")]
    Trimmed {
        /// Identity of the block.
        id: BlockId,
    },
    /// Get the block from another owner. The next opening of the journal copies the damaged bytes to the quarantine.
    #[error("{id} is damaged in {} at {offset}", file.display())]
    Damaged {
        /// Identity of the block.
        id: BlockId,
        /// Path of the file.
        file: PathBuf,
        /// Offset of the record, in bytes.
        offset: u64,
    },
    /// Try again. If the error persists, check the disk.
    #[error("cannot read {}", file.display())]
    Io {
        /// Path of the file.
        file: PathBuf,
        /// Error of the operating system.
        source: io::Error,
    },
}
