//! Errors of the jobs on days.

use crate::catalog::replacement::ReplaceError;
use crate::catalog::{CatalogError, CoverageError, Damage};
use crate::day::DayStart;
use crate::format::{SegmentError, WriteError};
use crate::jobs::files::ObjectError;
use crate::store::StoreError;
use crate::store::retry::RetryError;
use tidemark_model::data::blocks::block::BlockError;
use tidemark_model::data::time::BucketStart;

/// Failed job. Each of its replacements has taken effect completely or not at all.
#[derive(Debug, thiserror::Error)]
pub enum JobError {
    /// Try again later.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
    /// Restore the day's coverage. If the store is unavailable, try again later.
    #[error(transparent)]
    Coverage(#[from] CoverageError),
    /// If the object is damaged or missing, restore it or rebuild its day. If the store is unavailable, try again later.
    #[error(transparent)]
    Object(#[from] ObjectError),
    /// Try again later.
    #[error("cannot store a segment: {0}")]
    Store(#[from] RetryError<StoreError>),
    /// Try again later.
    #[error("cannot replace commits: {0}")]
    Replace(#[from] RetryError<ReplaceError>),
    /// A bug: report it.
    #[error("cannot write a segment: {0}")]
    Write(#[from] WriteError),
    /// Restore what is missing, or rebuild the day for all sites.
    #[error("{day} is damaged: {damage}")]
    Damaged {
        /// The day.
        day: DayStart,
        /// First damage that was found.
        damage: Box<Damage>,
    },
    /// The bucket's raw events are damaged. Restore them.
    #[error("an archived block of bucket {} cannot be counted: {source}", bucket.time())]
    Block {
        /// The bucket.
        bucket: BucketStart,
        /// Fault of the block.
        source: BlockError,
    },
    /// Other writers replaced the day during every attempt. Try again later.
    #[error("other writers replaced the same days at every attempt: try again later")]
    Busy,
    /// Start a node, and wait until it has converted the day.
    #[error(
        "{0} is not converted yet: start a node, and try again when `tidemark status` shows no conversion"
    )]
    Unconverted(DayStart),
    /// Restore the files of the day.
    #[error(
        "the converted events of {site} on {day} are not those that were counted: restore the day's files"
    )]
    Miscounted {
        /// The day.
        day: DayStart,
        /// The site, or "some site".
        site: String,
    },
}

impl From<SegmentError> for JobError {
    fn from(error: SegmentError) -> Self {
        Self::Object(error.into())
    }
}

impl JobError {
    /// Returns whether stored data is at fault, so that a retry cannot help.
    pub const fn is_damage(&self) -> bool {
        match self {
            Self::Object(error) => error.is_damage(),
            Self::Coverage(error) => error.is_damage(),
            Self::Damaged { .. } | Self::Block { .. } | Self::Miscounted { .. } => true,
            _ => false,
        }
    }
}
