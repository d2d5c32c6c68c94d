//! Looks after a node's [copies of the states of imported logs](StateCopies).

use super::SettingsCache;
use crate::start::StartError;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::imported_logs::StateCopies;
use tidemark_history::store::probe::ClusterError;
use tidemark_history::store::{Store, StoreError, StoreLocation};
use tidemark_proto::v1;
use tokio::sync::OnceCell;
use tokio::time::sleep;

const RETRY_EVERY: Duration = Duration::from_secs(1);
const DELETE_EVERY: Duration = Duration::from_hours(1);

pub(crate) struct LogCopies {
    copies: StateCopies,
    /// A store is restored only while the nodes are stopped, so once after a start is enough.
    put_back: OnceCell<()>,
}

impl LogCopies {
    pub(crate) fn open(data: &Path) -> Result<Self, StartError> {
        let folder = data.join("imported-logs");
        let location = StoreLocation::Folder(folder.clone());
        let copies = StateCopies::open(folder).map_err(|error| StartError::Store { location, error })?;
        Ok(Self { copies, put_back: OnceCell::new() })
    }

    pub(crate) async fn keep(&self, site: &str, log: v1::LogState) -> Result<(), StoreError> {
        self.copies.keep(site, log).await
    }

    pub(crate) async fn put_back_once(&self, store: &Store) -> Result<(), ClusterError> {
        self.put_back.get_or_try_init(|| self.copies.put_back(store)).await.copied()
    }

    /// Puts the copies back without waiting for an importer, which may call another node. Then deletes old ones, forever.
    pub(super) async fn run(self: Arc<Self>, settings: Arc<SettingsCache>) {
        loop {
            match settings.store() {
                Ok(store) if self.put_back_once(store).await.is_ok() => break,
                _ => sleep(RETRY_EVERY).await,
            }
        }
        loop {
            sleep(DELETE_EVERY).await;
            if let Err(error) = self.copies.delete_old().await {
                tracing::warn!(%error, "cannot delete old states of imported logs");
            }
        }
    }
}
