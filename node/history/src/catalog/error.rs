//! Errors of reading commits and replacements.

use crate::store::StoreError;
use crate::store::retry::RetryError;

/// History that cannot be read. The history that was read before stays available.
#[derive(Debug, thiserror::Error)]
pub enum CatalogError {
    /// Try again later.
    #[error("cannot read history: {0}")]
    Store(#[from] RetryError<StoreError>),
    /// Mount the store again, or restore it.
    #[error("{store} has lost all known commits: is it mounted?")]
    Emptied {
        /// The store.
        store: String,
    },
    /// Commit the blocks again. The commit went to the mount point of an unmounted store, and another member has used its
    /// number since.
    #[error("{path} is another member's commit: the store was not mounted when this one was written")]
    OtherCommit {
        /// Path of the commit.
        path: String,
    },
}
