//! The sites that an edge accepts now: those of its settings, and those that owners have added.
//!
//! A file keeps the added ones, so that the edge also knows them after a restart while the nodes are away.

use crate::private_file;
use crate::sites::Sites;
use parking_lot::RwLock;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tidemark_server::work;

const FILE: &str = "added-sites";

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct KnownSites(Arc<RwLock<SitesState>>);

#[derive(Debug, Default)]
struct SitesState {
    all: Arc<Sites>,
    fixed: Sites,
    added: String,
    file: PathBuf,
}

#[cfg(test)]
impl From<Sites> for KnownSites {
    fn from(sites: Sites) -> Self {
        Self(Arc::new(RwLock::new(SitesState { all: Arc::new(sites), ..SitesState::default() })))
    }
}

impl KnownSites {
    /// Returns the sites of the last run.
    pub(crate) async fn open(fixed: Sites, folder: &Path) -> Self {
        let file = folder.join(FILE);
        let path = file.clone();
        let added = work::run(move || std::fs::read_to_string(path).unwrap_or_default()).await;
        Self(Arc::new(RwLock::new(SitesState {
            all: Arc::new(fixed.with_added(&added)),
            fixed,
            added,
            file,
        })))
    }

    pub(crate) fn get(&self) -> Arc<Sites> {
        Arc::clone(&self.0.read().all)
    }

    /// Returns all sites with these added lines, unless the edge has the same lines already.
    pub(crate) fn if_changed(&self, added: &str) -> Option<Sites> {
        let state = self.0.read();
        (state.added != added).then(|| state.fixed.with_added(added))
    }

    /// Takes the result of [`if_changed`](Self::if_changed).
    pub(crate) async fn replace(&self, all: Sites, added: &str) {
        let file = {
            let mut state = self.0.write();
            state.all = Arc::new(all);
            added.clone_into(&mut state.added);
            state.file.clone()
        };
        let lines = added.to_owned();
        if let Err(error) = work::run(move || private_file::write(&file, [lines])).await {
            tracing::warn!(%error, "cannot save the added sites");
        }
    }
}
