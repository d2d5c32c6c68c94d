//! Destination: the interface of each kind of service.

use crate::batch::{Batch, BatchLimits};
use crate::event::ArchivedEvent;
use std::fmt;
use std::time::Duration;
use tidemark_model::data::time::EventTime;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SendError {
    /// The same batch may be accepted later.
    #[error("{reason}")]
    Unavailable {
        reason: String,
        /// Time that the service wants to be left alone.
        retry_after: Option<Duration>,
    },
    /// Smaller batches may be accepted.
    #[error("the service refuses the batch as too large")]
    TooLarge,
    /// The service wants nothing more from this node.
    #[error("the service refuses all further events (410 Gone)")]
    Closed,
}

impl SendError {
    pub(crate) fn unavailable(reason: impl fmt::Display) -> Self {
        Self::Unavailable { reason: reason.to_string(), retry_after: None }
    }
}

/// Service that accepts events.
#[async_trait::async_trait]
pub(crate) trait Destination: fmt::Debug + Send + Sync {
    fn limits(&self) -> BatchLimits;

    fn encode(&self, event: &ArchivedEvent) -> Vec<u8>;

    /// Returns whether the service gets counts: equal events of a segment become one record.
    fn wants_counts(&self) -> bool {
        false
    }

    /// Sends a batch. Returns the number of events that the service has refused for good.
    async fn send(&self, batch: &Batch, now: EventTime) -> Result<u64, SendError>;
}
