//! Errors of subscriptions.

use crate::admission::MemoryError;
use crate::query::AnswerError;
use std::num::NonZeroUsize;
use tidemark_model::query::QueryError;
use tidemark_server::net::listener::TooManyStreams;

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum SubscriptionError {
    /// Send as many subscriptions as the message permits.
    #[error("{count} subscriptions in one request: give 1 to {max}")]
    Count { count: usize, max: usize },
    /// Correct the field of this subscription.
    #[error("subscriptions[{at}].{error}")]
    Invalid { at: usize, error: QueryError },
    /// Retry later, or use another coordinator.
    #[error("{max} subscriptions are open: close some, raise max_subscriptions, or use another coordinator")]
    Full { max: NonZeroUsize },
    /// Retry later, or use another coordinator.
    #[error(
        "this site, token or link has its share of {max} subscriptions: close some, raise max_subscriptions, or use another coordinator"
    )]
    OverShare { max: NonZeroUsize },
    /// Retry later, or use another coordinator.
    #[error(transparent)]
    Connections(#[from] TooManyStreams),
    /// Follow the error's message, then subscribe again.
    #[error(transparent)]
    Ended(#[from] AnswerError),
    /// Subscribe again.
    #[error("a site was removed or restored: reconnect")]
    SitesChanged,
    /// Reconnect, to another coordinator or later.
    #[error("the coordinator is stopping: reconnect, and resume")]
    Stopping,
}

impl From<MemoryError> for SubscriptionError {
    fn from(error: MemoryError) -> Self {
        Self::Ended(error.into())
    }
}
