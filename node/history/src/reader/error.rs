//! Errors of reading segments.

use crate::format::SegmentError;
use crate::store::StoreError;
use crate::store::retry::RetryError;
use std::sync::Arc;
use tidemark_model::data::allowance::Stopped;

/// Failure to read rows of a segment. Cheap to clone: all callers that wait for the same rows get it.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadError {
    /// The store no longer has the segment: it expired, or a replacement took its place. Refresh the catalog.
    #[error("segment {path} is no longer in the store")]
    Gone {
        /// The segment.
        path: String,
    },
    /// The bytes differ from the committed ones, even after a second fetch, or cannot be decoded. Restore the segment, or
    /// rebuild its day.
    #[error(transparent)]
    Damaged(SegmentError),
    /// The store did not respond in time, or refused. Try again later.
    #[error("{0}")]
    Store(Arc<RetryError<StoreError>>),
    /// The [budget](super::ReadBudget) of the query has stopped the read. Other callers do not get this error.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

impl From<SegmentError> for ReadError {
    fn from(error: SegmentError) -> Self {
        if matches!(error, SegmentError::Stopped { .. }) { Stopped.into() } else { Self::Damaged(error) }
    }
}

impl ReadError {
    /// Classifies a failed fetch of `path`.
    pub(super) fn of(path: &str, error: RetryError<StoreError>) -> Self {
        match error {
            RetryError::Failed(StoreError::NotFound(_))
            | RetryError::GaveUp { last: StoreError::NotFound(_), .. } => {
                Self::Gone { path: path.to_owned() }
            }
            RetryError::Failed(short @ StoreError::Short { .. }) => {
                Self::Damaged(SegmentError::Damaged { path: path.to_owned(), what: short.to_string() })
            }
            other => Self::Store(Arc::new(other)),
        }
    }

    /// Returns whether a second fetch may help, because the first copy of the bytes may be bad.
    pub(super) fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged(SegmentError::Damaged { .. } | SegmentError::WrongRanges { .. }))
    }
}
