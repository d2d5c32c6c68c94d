//! Reasons for which a node does not answer a query, and their gRPC codes.

use crate::shard::ShardError;
use tidemark_model::query::partial::{ASK_FOR_LESS, TooManyRows};
use tidemark_model::query::scan::TooManyUrls;
use tidemark_proto::v1::Cause;
use tonic::{Code, Status};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum QueryRefused {
    /// Retry later.
    #[error("{0} queries are running already; ask again later")]
    Busy(u64),
    /// Retry later.
    #[error("other queries hold the memory that this one needs on a node; ask again later")]
    MemoryInUse,
    /// Narrow the query.
    #[error("the query needs more than {} MiB on a node: {ASK_FOR_LESS}; or ask for fewer measures, or raise --memory-budget", limit_bytes >> 20)]
    TooLarge { limit_bytes: u64 },
    /// Narrow the query.
    #[error(transparent)]
    TooManyRows(#[from] TooManyRows),
    /// Narrow the query.
    #[error(transparent)]
    TooManyUrls(#[from] TooManyUrls),
    /// Ask another node.
    #[error("{0}")]
    Unavailable(String),
    /// The caller no longer waits.
    #[error("the time for the query is over")]
    Abandoned,
}

impl QueryRefused {
    /// Returns true if the same work would fail again, even on an idle node.
    pub(super) fn is_over_limit(&self) -> bool {
        self.code() == Code::InvalidArgument
    }

    fn code(&self) -> Code {
        match self {
            Self::Busy(_) | Self::MemoryInUse => Code::ResourceExhausted,
            Self::TooLarge { .. } | Self::TooManyRows(_) | Self::TooManyUrls(_) => Code::InvalidArgument,
            Self::Unavailable(_) => Code::Unavailable,
            Self::Abandoned => Code::DeadlineExceeded,
        }
    }
}

impl From<ShardError> for QueryRefused {
    fn from(error: ShardError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

impl From<QueryRefused> for Status {
    fn from(refused: QueryRefused) -> Self {
        let cause = if refused.is_over_limit() { Cause::QueryTooLarge } else { Cause::Other };
        cause.attach_to(Self::new(refused.code(), refused.to_string()))
    }
}
