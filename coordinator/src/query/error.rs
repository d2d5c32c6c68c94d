//! Errors of queries.

use super::field_access::HiddenField;
use crate::admission::MemoryError;
use crate::metrics::query_outcome;
use std::num::NonZeroUsize;
use std::time::Duration;
use tidemark_model::cluster::quota::OverQuota;
use tidemark_model::query::QueryError;
use tidemark_model::query::partial::TooManyRows;
use tidemark_server::access::Forbidden;

/// Time after which to retry on [`AnswerError::Busy`]. Queries take milliseconds, so capacity is free soon.
pub(crate) const BUSY_RETRY: Duration = Duration::from_millis(200);

/// Reason that a query gets no answer.
#[derive(Clone, Debug, thiserror::Error)]
pub enum AnswerError {
    /// Correct the field.
    #[error(transparent)]
    Invalid(#[from] QueryError),
    /// Use a token that permits the query.
    #[error(transparent)]
    Forbidden(#[from] Forbidden),
    /// Leave the name out, or use a token with the scope `events`.
    #[error(transparent)]
    Hidden(#[from] HiddenField),
    /// Retry a moment later.
    #[error("{max} queries are running (max_queries): retry in a moment")]
    Busy {
        /// Limit on concurrent queries.
        max: NonZeroUsize,
    },
    /// Retry a moment later.
    #[error(
        "this site, token or link is running its share of {max} queries (max_queries): retry in a moment"
    )]
    OverShare {
        /// Limit on the concurrent queries of all callers.
        max: NonZeroUsize,
    },
    /// Follow the message.
    #[error(transparent)]
    Memory(#[from] MemoryError),
    /// Retry when the site has quota again.
    #[error(transparent)]
    OverQuota(#[from] OverQuota),
    /// Narrow the range, add filters, or group by fewer dimensions.
    #[error(transparent)]
    TooManyRows(#[from] TooManyRows),
    /// The same as [`TooManyRows`](Self::TooManyRows), reported by a node.
    #[error("{message}")]
    OverLimit {
        /// Message of the node.
        message: String,
    },
    /// Follow the message of the nodes.
    #[error("all nodes refused the query: {message}")]
    Refused {
        /// Status of the nodes.
        code: tonic::Code,
        /// Message of the nodes.
        message: String,
    },
    /// Report it: the coordinator is at fault.
    #[error("the answer could not be merged: see the log of the coordinator")]
    Failed,
}

impl AnswerError {
    /// Returns the time after which a retry may succeed.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Busy { .. } | Self::OverShare { .. } | Self::Memory(MemoryError::Busy) => Some(BUSY_RETRY),
            Self::OverQuota(over) => Some(over.retry_after),
            Self::Refused { code: tonic::Code::ResourceExhausted, .. } => Some(BUSY_RETRY),
            Self::Invalid(_)
            | Self::Forbidden(_)
            | Self::Hidden(_)
            | Self::TooManyRows(_)
            | Self::OverLimit { .. }
            | Self::Refused { .. }
            | Self::Memory(MemoryError::TooLarge { .. })
            | Self::Failed => None,
        }
    }

    /// Returns `true` if a query for fewer rows may succeed.
    pub fn is_too_large(&self) -> bool {
        matches!(
            self,
            Self::TooManyRows(_) | Self::OverLimit { .. } | Self::Memory(MemoryError::TooLarge { .. })
        )
    }

    pub(super) const fn outcome(&self) -> &'static str {
        match self {
            Self::Invalid(_)
            | Self::Forbidden(_)
            | Self::Hidden(_)
            | Self::Busy { .. }
            | Self::OverShare { .. }
            | Self::Memory(_)
            | Self::OverQuota(_)
            | Self::TooManyRows(_)
            | Self::OverLimit { .. }
            | Self::Refused { .. } => query_outcome::REFUSED,
            Self::Failed => query_outcome::FAILED,
        }
    }
}
