//! Local folder as a store.
//!
//! The folder is opened once it exists, because its file system may be mounted after the start of the process.

use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// Client that a [`Store`](super::Store) calls.
#[derive(Clone)]
pub(super) enum Backend {
    Open(Arc<dyn ObjectStore>),
    Folder(Arc<LazyFolder>),
}

/// Folder that the first successful call opens.
pub(super) struct LazyFolder {
    path: PathBuf,
    opened: OnceLock<Arc<dyn ObjectStore>>,
}

impl Backend {
    /// Creates a backend for a folder that may not exist yet. Does not create the folder.
    pub(super) fn late(path: &Path) -> Self {
        Self::Folder(Arc::new(LazyFolder { path: path.to_owned(), opened: OnceLock::new() }))
    }

    pub(super) fn get(&self) -> object_store::Result<Arc<dyn ObjectStore>> {
        match self {
            Self::Open(store) => Ok(Arc::clone(store)),
            Self::Folder(folder) => folder.get(),
        }
    }

    /// Returns the folder of a lazy backend, which may have to be created.
    pub(super) fn folder(&self) -> Option<&Path> {
        match self {
            Self::Open(_) => None,
            Self::Folder(folder) => Some(&folder.path),
        }
    }
}

impl LazyFolder {
    fn get(&self) -> object_store::Result<Arc<dyn ObjectStore>> {
        if let Some(opened) = self.opened.get() {
            return Ok(Arc::clone(opened));
        }
        if !self.path.is_dir() {
            return Err(object_store::Error::NotFound {
                path: self.path.display().to_string(),
                source: Box::new(io::Error::from(io::ErrorKind::NotFound)),
            });
        }
        let store = open(&self.path)?;
        Ok(Arc::clone(self.opened.get_or_init(|| Arc::new(store))))
    }
}

/// Opens an existing folder.
pub(super) fn open(path: &Path) -> object_store::Result<LocalFileSystem> {
    // Journals are trimmed after a commit, so the commit must be durable.
    Ok(LocalFileSystem::new_with_prefix(path)?.with_fsync(true))
}
