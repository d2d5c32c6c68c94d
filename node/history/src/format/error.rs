//! Errors of segments.

use parquet::errors::ParquetError;
use std::borrow::Cow;

/// Segment that could not be written. No bytes were stored.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// All row groups must have the same schema, and there must be at least one row group.
    #[error("row groups of a segment must share one schema, and there must be at least one")]
    Schema,
    /// The rows violate the invariants of `SegmentRows`: a bug in the caller.
    #[error("invalid rows: {0}")]
    Rows(&'static str),
    /// The caller must validate blocks first.
    #[error("block {at} of the segment is malformed: {what}")]
    Block {
        /// Position of the block in the input.
        at: usize,
        /// Fault of the block.
        what: String,
    },
    /// Error of the Parquet writer.
    #[error("writing Parquet failed")]
    Parquet(#[from] ParquetError),
    /// Error of the compression.
    #[error("writing failed")]
    Io(#[from] std::io::Error),
}

/// Segment that could not be read, wholly or in part. Each error names the path of the segment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SegmentError {
    /// The bytes differ from the committed ones. Fetch them again without a cache. If that does not help, restore or
    /// rebuild the object.
    #[error("segment {path} is damaged: {what}")]
    Damaged {
        /// The segment.
        path: String,
        /// Part that does not match.
        what: String,
    },
    /// The bytes are the committed ones and are still invalid: another version wrote them, or a bug.
    #[error("segment {path} cannot be read: {what}")]
    Unreadable {
        /// The segment.
        path: String,
        /// Invalid part.
        what: String,
    },
    /// The caller passed other ranges than the planned ones: a bug in the caller, or a short read.
    #[error("segment {path} was not fetched as planned: {what}")]
    WrongRanges {
        /// The segment.
        path: String,
        /// Missing part.
        what: String,
    },
    /// Nothing is wrong with the segment. Try again when the converter has reached its day.
    #[error("segment {path} is not converted yet: try again when `tidemark status` shows no conversion")]
    Unconverted {
        /// The segment.
        path: String,
    },
    /// The query that reads the segment was stopped. Nothing is wrong with the segment.
    #[error("the read of segment {path} was stopped")]
    Stopped {
        /// The segment.
        path: String,
    },
}

impl SegmentError {
    /// Returns the path of the segment.
    pub fn path(&self) -> &str {
        match self {
            Self::Damaged { path, .. }
            | Self::Unreadable { path, .. }
            | Self::WrongRanges { path, .. }
            | Self::Unconverted { path }
            | Self::Stopped { path } => path,
        }
    }
}

/// Format error within a segment, before its path is added.
#[derive(Debug)]
pub(crate) struct FormatError(Cow<'static, str>);

impl FormatError {
    pub(crate) fn unreadable(self, path: &str) -> SegmentError {
        SegmentError::Unreadable { path: path.to_owned(), what: self.0.into_owned() }
    }
}

impl From<&'static str> for FormatError {
    fn from(what: &'static str) -> Self {
        Self(Cow::Borrowed(what))
    }
}

impl From<String> for FormatError {
    fn from(what: String) -> Self {
        Self(Cow::Owned(what))
    }
}
