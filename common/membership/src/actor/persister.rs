//! Task that writes a member's state to its folder, so that a slow disk delays no gossip and the member is not suspected.

use crate::actor::state_folder::{KnownNode, StateFolder};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tidemark_model::cluster::member::Incarnation;
use tokio::sync::watch;

/// Pause after a failed write. The disk may be full for hours.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// State of a member that survives a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PersistedState {
    pub(crate) incarnation: Incarnation,
    pub(crate) nodes: Vec<KnownNode>,
}

impl PersistedState {
    /// Reads the state that the folder has. It is empty before the first start.
    pub(crate) fn read(folder: &Path) -> io::Result<Self> {
        let folder = StateFolder::open(folder)?;
        let incarnation = folder.read_incarnation()?.unwrap_or_default();
        Ok(Self { incarnation, nodes: folder.read_nodes()? })
    }

    /// Writes the parts that differ from `stored`, which is the state that the folder has. Updates `stored`.
    pub(crate) fn write(&self, folder: &Path, stored: &mut Self) -> io::Result<()> {
        let folder = StateFolder::open(folder)?;
        if self.incarnation != stored.incarnation {
            folder.write_incarnation(self.incarnation)?;
            stored.incarnation = self.incarnation;
        }
        if self.nodes != stored.nodes {
            folder.write_nodes(&self.nodes)?;
            stored.nodes.clone_from(&self.nodes);
        }
        Ok(())
    }
}

/// Writes the latest state after each change, until the sender is dropped. Repeats a failed write, and logs it once.
pub(crate) async fn run(
    folder: PathBuf,
    mut state: watch::Receiver<PersistedState>,
    mut stored: PersistedState,
) {
    let mut is_failing = false;
    loop {
        let latest = state.borrow_and_update().clone();
        let path = folder.clone();
        let (written, now_stored) = tidemark_server::work::run(move || {
            let written = latest.write(&path, &mut stored);
            (written, stored)
        })
        .await;
        stored = now_stored;
        let was_failing = std::mem::replace(&mut is_failing, written.is_err());
        match written {
            Err(error) if !was_failing => {
                tracing::warn!(%error, folder = %folder.display(), "cannot store the state of membership; retrying");
            }
            Ok(()) if was_failing => tracing::info!("stored the state of membership after a failure"),
            _ => {}
        }
        let changed = state.changed();
        let has_ended = if is_failing {
            tokio::time::timeout(RETRY_DELAY, changed).await.is_ok_and(|changed| changed.is_err())
        } else {
            changed.await.is_err()
        };
        if has_ended {
            return;
        }
    }
}
