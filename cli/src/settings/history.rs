//! Settings of storage that a node shares with the commands on history: its folder, the store, and retention.

use super::values;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tidemark_history::retention::GivenRetention;
use tidemark_history::store::StoreLocation;
use tidemark_node::NodeConfig;
use tidemark_server::settings::Flag;

tidemark_server::settings! {
    /// Location of history.
    #[derive(Clone, Debug)]
    pub(crate) struct StoreSettings {
        /// Location of history: a folder, or s3://bucket/prefix [default: the folder `history` in `data`]
        ///
        /// All nodes of a cluster use the same location. S3 reads endpoint, region and credentials from the usual environment:
        /// AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY or AWS_PROFILE, and AWS_ALLOW_HTTP=true for http. Google
        /// Cloud Storage is gs://bucket/prefix, with GOOGLE_APPLICATION_CREDENTIALS. Azure is az://container/prefix, with
        /// AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY.
        pub(crate) store: Option<StoreLocation>
            => Flag::new("LOCATION", values::location).optional().example("s3://bucket/tidemark").under("Storage"),

        /// Folder of the node: its journal, its cache, and by default its history
        ///
        /// Only one node at a time can use the folder. Acknowledged events that are not committed yet are only here: use a persistent disk.
        pub(crate) data: PathBuf = NodeConfig::default().data => Flag::path("FOLDER").under("Storage"),
    }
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

tidemark_server::settings! {
    /// Retention of history.
    #[derive(Clone, Debug)]
    pub(crate) struct RetentionSettings {
        /// Retention of five-minute rows, which only frozen days have [default: 9d, or the longer period of the store]
        ///
        /// Such days have only daily rows afterwards. All other days have steps of five minutes for --keep-days.
        pub(crate) keep_five_minutes: Option<Duration> => Flag::duration().optional().example("9d").under("Storage"),

        /// Retention of raw events with their ids and properties, which searches and rebuilds need [default: 30d, or the longer period of
        /// the store]
        ///
        /// Nodes remember the ids of orders for as long.
        pub(crate) keep_raw: Option<Duration> => Flag::duration().optional().example("30d").under("Storage"),

        /// Retention of everything that queries read about a day [default: 730d, or the longer period of the store]
        pub(crate) keep_days: Option<Duration> => Flag::duration().optional().example("730d").under("Storage"),

        /// Has no effect: the way back from an upgrade is a backup
        pub(crate) keep_rollback: Option<Duration> => Flag::duration().optional().with(|arg| arg.hide(true)).under("Storage"),
    }
}

impl RetentionSettings {
    pub(crate) const fn retention(&self) -> GivenRetention {
        GivenRetention { five_minutes: self.keep_five_minutes, raw: self.keep_raw, days: self.keep_days }
    }
}
