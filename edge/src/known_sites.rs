//! The sites that an edge accepts now: those of its settings, and those that owners have added.
//!
//! A file keeps the added ones, so that the edge also knows them after a restart while the nodes are away. Their headline tests are only in memory.

use crate::private_file;
use crate::sites::Sites;
use parking_lot::RwLock;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tidemark_proto::v1;
use tidemark_server::work;
use tokio::time::Instant;

const FILE: &str = "added-sites";
/// An edge without nodes cannot learn that an editor has withdrawn a headline.
const STORIES_VALID_FOR: Duration = Duration::from_mins(2);

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct KnownSites(Arc<RwLock<SitesState>>);

#[derive(Debug, Default)]
struct SitesState {
    all: Arc<Sites>,
    fixed: Sites,
    added: String,
    file: PathBuf,
    stories: Vec<v1::ShownStory>,
    /// Time at which a node has named these stories.
    stories_told: Option<Instant>,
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
            ..SitesState::default()
        })))
    }

    pub(crate) fn get(&self) -> Arc<Sites> {
        Arc::clone(&self.0.read().all)
    }

    pub(crate) fn set_shown_stories(&self, stories: Vec<v1::ShownStory>) {
        let mut state = self.0.write();
        state.stories = stories;
        state.stories_told = Some(Instant::now());
    }

    /// Returns the stories of a site whose links get other headlines.
    pub(crate) fn shown_stories(&self, site: &str) -> Vec<v1::ShownStory> {
        let state = self.0.read();
        let is_current = state.stories_told.is_some_and(|told| told.elapsed() < STORIES_VALID_FOR);
        state.stories.iter().filter(|story| is_current && story.site == site).cloned().collect()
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
