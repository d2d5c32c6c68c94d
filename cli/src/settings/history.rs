//! Settings of storage: the node's folder, the store, and retention.
//!
//! Owns: the flags, their defaults and their help.
//! Does not own: their effects (`tidemark_journal`, `tidemark_history`).

use super::values::{self, ByteSize, duration_text, size_text};
use clap::Args;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tidemark_history::retention::Retention;
use tidemark_history::store::{StoreIdentity, StoreLocation};
use tidemark_journal::SyncPolicy;
use tidemark_node::config::{
    DEFAULT_CACHE_DISK_BYTES, DEFAULT_CACHE_MEMORY_BYTES, DEFAULT_COMPACT_AFTER, DEFAULT_KEEP,
    DEFAULT_KEEP_ROLLBACK, DEFAULT_SETTLE,
};
use tidemark_tables::TableName;

/// Default folder of a node, relative to the current folder.
pub(crate) const DEFAULT_DATA: &str = "tidemark-data";

/// Location of history.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Storage")]
pub(crate) struct StoreSettings {
    /// Location of history: a folder, or s3://bucket/prefix [default: the folder `history` in `data`]
    ///
    /// All nodes of a cluster use the same location. S3 reads endpoint, region and credentials from the usual environment:
    /// AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY or AWS_PROFILE, and AWS_ALLOW_HTTP=true for http. Google
    /// Cloud Storage is gs://bucket/prefix, with GOOGLE_APPLICATION_CREDENTIALS. Azure is az://container/prefix, with
    /// AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY.
    #[arg(long, value_name = "LOCATION", value_parser = values::location)]
    pub(crate) store: Option<StoreLocation>,

    /// Folder of the node: its journal, its cache, and by default its history
    ///
    /// Only one node at a time can use the folder. Acknowledged events that are not committed yet are only here: use a persistent disk.
    #[arg(long, value_name = "FOLDER", default_value = DEFAULT_DATA)]
    pub(crate) data: PathBuf,
}

impl StoreSettings {
    pub(crate) fn location(&self) -> StoreLocation {
        self.store.clone().unwrap_or_else(|| history_in(&self.data))
    }
}

/// Returns the default location of history.
pub(crate) fn history_in(data: &Path) -> StoreLocation {
    StoreLocation::Folder(data.join("history"))
}

/// Storage settings of a node.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Storage")]
pub(crate) struct HistorySettings {
    #[command(flatten)]
    pub(crate) store: StoreSettings,

    /// Identity of a store that was emptied or replaced on purpose: lets the node use the new one
    ///
    /// A node writes only to the store that it knows, because an empty folder may be a missing mount. Its log has the identity. The setting
    /// has no effect once the node has joined the new store.
    #[arg(long, value_name = "ID", value_parser = values::store_identity)]
    pub(crate) forget_store: Option<StoreIdentity>,

    /// Acknowledge events when they are on disk (always), or up to 100 ms before (interval)
    ///
    /// interval:250ms sets another interval. Only a power failure makes a difference, not a crash of the process: it loses acknowledged
    /// events of the last interval.
    #[arg(long, value_name = "POLICY", value_parser = values::sync_policy, default_value = "always")]
    pub(crate) sync: SyncPolicy,

    /// Disk space for uncommitted events; beyond it senders have to wait [default: the free space]
    ///
    /// The journal grows while the store is unavailable. 64 MiB of the disk always stay free.
    #[arg(long, value_name = "SIZE", value_parser = values::size)]
    pub(crate) journal_limit: Option<ByteSize>,

    /// Time for which committed buckets stay in memory, if the memory budget allows it
    ///
    /// A longer time answers more queries without reading segments.
    #[arg(long, value_name = "DURATION", value_parser = values::duration, default_value = duration_text(DEFAULT_KEEP))]
    pub(crate) keep: Duration,

    /// Time that late events wait for others before they are committed, up to 5min
    ///
    /// A longer time makes fewer and larger commits during a backfill.
    #[arg(long, value_name = "DURATION", value_parser = values::duration, default_value = duration_text(DEFAULT_SETTLE))]
    pub(crate) settle: Duration,

    /// Time after an upgrade for which version 0.1.0 can still read the store
    ///
    /// It begins when this node starts, or when the last node of that version leaves. Until it ends, commits take twice the space.
    #[arg(long, value_name = "DURATION", value_parser = values::duration, default_value = duration_text(DEFAULT_KEEP_ROLLBACK))]
    pub(crate) keep_rollback: Duration,

    /// Disk space for cached parts of segments in a remote store (LRU)
    #[arg(long, value_name = "SIZE", value_parser = values::size, default_value = size_text(DEFAULT_CACHE_DISK_BYTES))]
    pub(crate) cache_disk: ByteSize,

    /// Memory for cached parts of segments (LRU)
    #[arg(long, value_name = "SIZE", value_parser = values::size, default_value = size_text(DEFAULT_CACHE_MEMORY_BYTES))]
    pub(crate) cache_memory: ByteSize,

    /// Time between the end of a day and its compaction
    ///
    /// A day is compacted again after it received late events.
    #[arg(long, value_name = "DURATION", value_parser = values::duration, default_value = duration_text(DEFAULT_COMPACT_AFTER))]
    pub(crate) compact_after: Duration,

    /// Delta Lake tables to write for other engines, separated by commas: rows, receipts, raw, events
    ///
    /// raw is the folder raw of the store, and takes no further space. The others are in the folder tables, and take about as much space as the history that they contain. Set it on all nodes.
    #[arg(long, value_name = "TABLE", value_delimiter = ',')]
    pub(crate) tables: Vec<TableName>,

    #[command(flatten)]
    pub(crate) retention: RetentionSettings,
}

/// Retention of history.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Storage")]
pub(crate) struct RetentionSettings {
    /// Retention of five-minute rows, which only version 0.1.0 and rebuilds write
    ///
    /// Such days have only daily rows from then until --keep-raw. All other days have steps of five minutes for --keep-days.
    #[arg(long, value_name = "DURATION", value_parser = values::duration, default_value = duration_text(Retention::default().five_minutes))]
    pub(crate) keep_five_minutes: Duration,

    /// Retention of raw events with their ids and properties, which searches and rebuilds need
    #[arg(long, value_name = "DURATION", value_parser = values::duration, default_value = duration_text(Retention::default().raw))]
    pub(crate) keep_raw: Duration,

    /// Retention of everything that queries read about a day
    #[arg(long, value_name = "DURATION", value_parser = values::duration, default_value = duration_text(Retention::default().days))]
    pub(crate) keep_days: Duration,
}

impl RetentionSettings {
    pub(crate) fn retention(&self) -> Retention {
        Retention { five_minutes: self.keep_five_minutes, raw: self.keep_raw, days: self.keep_days }
    }
}
