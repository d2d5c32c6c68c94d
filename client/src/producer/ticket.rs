//! Outcome of one batch.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tidemark_proto::v1::{Reason, RefusalReason};
use tokio::sync::oneshot;

/// Future with the outcome of a batch. Dropping it has no effect on the batch.
#[derive(Debug)]
#[must_use = "await it, or drop it if the outcome does not matter"]
pub struct Ticket {
    outcome: oneshot::Receiver<BatchOutcome>,
    safe: SafeState,
    /// Outcome if the producer is dropped.
    abandoned: Option<BatchOutcome>,
}

#[derive(Debug)]
pub(crate) struct TicketSender {
    pub(crate) outcome: oneshot::Sender<BatchOutcome>,
    pub(crate) safe: oneshot::Sender<Result<(), DeliveryError>>,
}

impl Ticket {
    /// Creates the ticket of a batch. `initial` has the events that were rejected or refused before any block was sent.
    pub(crate) fn new(initial: &BatchOutcome) -> (TicketSender, Self) {
        let (outcome_sender, outcome) = oneshot::channel();
        let (safe_sender, safe) = oneshot::channel();
        let mut abandoned = initial.clone();
        let events = initial.events - initial.rejected_events();
        abandoned.undelivered.push(Undelivered { shard: None, events, why: DeliveryError::Abandoned });
        let sender = TicketSender { outcome: outcome_sender, safe: safe_sender };
        (sender, Self { outcome, safe: SafeState::Waiting(safe), abandoned: Some(abandoned) })
    }

    /// Waits until a crash of this process loses no event of the batch: each of its blocks is on disk or has an outcome.
    ///
    /// Without a spool, that is when the whole batch is acknowledged. With a [`spool_after`] of zero, each block is written to
    /// disk at once, even if the cluster is down, so this takes only a sync of the disk.
    ///
    /// [`spool_after`]: crate::SpoolConfig::spool_after
    ///
    /// # Errors If a block was not delivered and is not on disk. Its events are lost, but those of other blocks are not.
    pub async fn safe(&mut self) -> Result<(), DeliveryError> {
        let result = match &mut self.safe {
            SafeState::Known(result) => return result.clone(),
            SafeState::Waiting(result) => result.await.unwrap_or(Err(DeliveryError::Abandoned)),
        };
        self.safe = SafeState::Known(result.clone());
        result
    }
}

/// Result of [`Ticket::safe`], once it is known.
#[derive(Debug)]
enum SafeState {
    Waiting(oneshot::Receiver<Result<(), DeliveryError>>),
    Known(Result<(), DeliveryError>),
}

impl Future for Ticket {
    type Output = BatchOutcome;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<BatchOutcome> {
        let outcome = std::task::ready!(Pin::new(&mut self.outcome).poll(cx));
        Poll::Ready(outcome.ok().or_else(|| self.abandoned.take()).unwrap_or_default())
    }
}

/// Outcome of a batch: `events = accepted + rejected + undelivered`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BatchOutcome {
    /// Number of events in the batch.
    pub events: u64,
    /// Events that are counted.
    pub accepted: u64,
    /// Accepted events that an earlier copy of their block had delivered.
    pub duplicate: u64,
    /// Events that are not counted, by reason. Sending them again does not help.
    pub rejected: BTreeMap<Reason, u64>,
    /// Rejected events that this producer did not send: their positions in the batch, with the reason.
    pub rejected_at: Vec<(u32, Reason)>,
    /// Blocks that were not delivered.
    pub undelivered: Vec<Undelivered>,
}

impl BatchOutcome {
    /// Number of rejected events.
    pub fn rejected_events(&self) -> u64 {
        self.rejected.values().sum()
    }

    /// Number of events that were not delivered.
    pub fn undelivered_events(&self) -> u64 {
        self.undelivered.iter().map(|block| block.events).sum()
    }

    /// Returns `true` if every event was accepted or rejected.
    pub fn is_delivered(&self) -> bool {
        self.undelivered.is_empty()
    }
}

/// Events that were not delivered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Undelivered {
    /// Shard of the events. `None` for all open events of a batch.
    pub shard: Option<u32>,
    /// Number of events.
    pub events: u64,
    /// Reason.
    pub why: DeliveryError,
}

/// Reason for which events were not delivered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeliveryError {
    /// None of the block's events is counted, and sending it again does not help. The message has the remedy.
    #[error("the block was refused ({}): {message}", reason.name())]
    Refused {
        /// Reason of the node.
        reason: RefusalReason,
        /// Details and remedy.
        message: String,
    },
    /// The block may be counted or not. Its events would count again if they were sent as new ones.
    #[error("the block was not acknowledged within {waited:?}: {last}")]
    GivenUp {
        /// Time from accepting the block until it was given up.
        waited: Duration,
        /// Last error.
        last: String,
    },
    /// The producer was closed before it delivered the block, which is in the spool. Start a producer with the same folder.
    #[error("the block is in the spool; the next producer with its folder sends it")]
    Spooled,
    /// The copy in the spool cannot be read. The block may be counted or not.
    #[error("the spool's copy of the block cannot be read: {0}")]
    Unreadable(String),
    /// The producer was dropped, or its runtime ended, before the outcome was known. Close producers instead of dropping them.
    #[error("the producer was dropped before the block was acknowledged")]
    Abandoned,
}
