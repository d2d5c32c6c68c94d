//! Errors of a store.

use super::identity::StoreIdentity;
use super::remedy;
use super::transport::Refusal;
use crate::store::retry::Retryable;
use std::error::Error;
use std::fmt;
use std::io;
use std::time::Duration;

/// Operation on a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Operation {
    /// Writes an object, and overwrites an existing one.
    Put,
    /// Writes an object only if it is absent.
    Create,
    /// Reads an object or a part of it.
    Get,
    /// Lists objects.
    List,
    /// Deletes an object.
    Delete,
}

impl Operation {
    const fn writes(self) -> bool {
        matches!(self, Self::Put | Self::Create | Self::Delete)
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Put => "write",
            Self::Create => "create",
            Self::Get => "read",
            Self::List => "list",
            Self::Delete => "delete",
        })
    }
}

/// Failed call: the operation, the object and the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreCall {
    /// Operation.
    pub operation: Operation,
    /// Path of the object, or the listed folder.
    pub path: String,
    /// Location of the store.
    pub store: String,
}

impl fmt::Display for StoreCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot {} {} in {}", self.operation, self.path, self.store)
    }
}

/// Failed operation.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The object does not exist. If it was listed or a commit names it, it was deleted meanwhile: refresh the catalog.
    #[error("{0}: there is no such object")]
    NotFound(StoreCall),
    /// A write may have happened or not. Repeat it, or read the object.
    #[error("{object}: no reply within {waited:?}")]
    TimedOut {
        /// Failed call.
        object: StoreCall,
        /// Time limit.
        waited: Duration,
    },
    /// A write may have happened or not. Repeat it, or read the object.
    #[error("{object}: {source}{}", remedy::for_store(source).map(|remedy| format!(": {remedy}")).unwrap_or_default())]
    Failed {
        /// Failed call.
        object: StoreCall,
        /// The store's error.
        source: Box<object_store::Error>,
    },
    /// Nothing happened: the store refuses the operation. A retry succeeds only after the credentials, the policy, the
    /// region or the store's location is corrected.
    #[error(
        "{object}: {source}: {}",
        remedy::for_store(source).unwrap_or("check the credentials and what they allow, the region and the store's location")
    )]
    Refused {
        /// Failed call.
        object: StoreCall,
        /// The store's error.
        source: Box<object_store::Error>,
    },
    /// Nothing happened, and a retry never succeeds: the store does not support the operation, or the path is invalid.
    #[error("{object}: {source}")]
    Impossible {
        /// Failed call.
        object: StoreCall,
        /// The store's error.
        source: Box<object_store::Error>,
    },
    /// Nothing happened: the store has lost its identity, or another store is in its place. Mount it again or restore it.
    #[error(
        "{object}: it is not the store {expected}, which was there before: is it mounted? After `tidemark move`, restart the \
         node with the new --store. If it was emptied or replaced on purpose, start each node once with --forget-store {expected}"
    )]
    OtherStore {
        /// Failed call.
        object: StoreCall,
        /// Expected identity of the store.
        expected: StoreIdentity,
    },
    /// The object is shorter than its commit says. Restore it, or rebuild its day.
    #[error("{object}: it has {found} of {wanted} bytes from {from}: restore it, or rebuild its day")]
    Short {
        /// Failed call.
        object: StoreCall,
        /// First byte of the requested range.
        from: u64,
        /// Length of the requested range in bytes.
        wanted: u64,
        /// Number of existing bytes in the range.
        found: u64,
    },
}

impl StoreError {
    pub(super) fn new(object: StoreCall, source: object_store::Error) -> Self {
        use object_store::Error;
        let boxed = Box::new(source);
        match *boxed {
            Error::NotFound { .. } if !object.operation.writes() => Self::NotFound(object),
            // For a write, "not found" means that the bucket does not exist.
            Error::NotFound { .. } | Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => {
                Self::Refused { object, source: boxed }
            }
            Error::InvalidPath { .. }
            | Error::NotSupported { .. }
            | Error::NotImplemented { .. }
            | Error::UnknownConfigurationKey { .. } => Self::Impossible { object, source: boxed },
            _ => match refused_status(boxed.as_ref()) {
                // The store does not support the operation.
                Some(405 | 501 | 505) => Self::Impossible { object, source: boxed },
                Some(_) => Self::Refused { object, source: boxed },
                None => Self::Failed { object, source: boxed },
            },
        }
    }

    /// Returns whether the object does not exist.
    pub const fn is_not_found(&self) -> bool {
        matches!(self, Self::NotFound(_))
    }

    /// Returns whether the object is in an archive. It is unreadable until an administrator restores it.
    pub fn is_archived(&self) -> bool {
        matches!(self, Self::Refused { source, .. } | Self::Failed { source, .. } if remedy::is_archived(source))
    }

    /// Returns whether the store is a folder on a full disk. History can be read then.
    pub fn is_disk_full(&self) -> bool {
        let mut causes = std::iter::successors(self.source(), |&error| error.source());
        let is_full = |error: &io::Error| {
            matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
        };
        causes.any(|error| error.downcast_ref::<io::Error>().is_some_and(is_full))
    }

    /// Returns whether a write with this error may have happened, or may still happen.
    pub const fn may_have_happened(&self) -> bool {
        matches!(self, Self::TimedOut { .. } | Self::Failed { .. })
    }
}

/// Returns the status of a response that a retry would not change.
pub(super) fn refused_status(error: &(dyn Error + 'static)) -> Option<u16> {
    let mut causes = std::iter::successors(Some(error), |&error| error.source());
    causes.find_map(|error| error.downcast_ref::<Refusal>()).map(|refusal| refusal.status)
}

impl Retryable for StoreError {
    fn retry_may_help(&self) -> bool {
        match self {
            Self::TimedOut { .. } | Self::Failed { .. } | Self::Refused { .. } | Self::OtherStore { .. } => {
                true
            }
            Self::NotFound(_) | Self::Impossible { .. } | Self::Short { .. } => false,
        }
    }
}
