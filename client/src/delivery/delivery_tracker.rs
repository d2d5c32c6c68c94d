//! Tracker of batches: combines the outcomes of their blocks, and reports them to tickets and to the producer.

use crate::delivery::block::{BlockKey, BlockOutcome};
use crate::producer::ticket::{BatchOutcome, DeliveryError, TicketSender, Undelivered};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_proto::v1;
use tokio::sync::{mpsc, oneshot, watch};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ProducerLoad {
    /// Number of blocks that are only in memory.
    pub(crate) blocks: usize,
    /// Size of these blocks.
    pub(crate) bytes: usize,
    /// Number of events on disk.
    pub(crate) spooled_events: u64,
    /// Number of blocks on disk.
    pub(crate) spooled_blocks: u64,
    /// Number of retries since the start.
    pub(crate) retries: u64,
}

#[derive(Debug)]
pub(crate) enum DeliveryNotice {
    Acknowledged {
        accepted: u32,
        duplicate: u32,
        rejected: Vec<v1::ReasonCount>,
        /// Time until the acknowledgement. `None` for a block that was on disk.
        waited: Option<Duration>,
    },
    Undelivered {
        events: u64,
        error: DeliveryError,
    },
}

#[derive(Debug)]
struct TrackedBatch {
    open_blocks: usize,
    outcome: BatchOutcome,
    outcome_sender: oneshot::Sender<BatchOutcome>,
    /// Number of blocks that are only in memory.
    unsafe_blocks: usize,
    /// First error of a block whose events are lost.
    loss: Option<DeliveryError>,
    /// `None` after the result was sent.
    safe_sender: Option<oneshot::Sender<Result<(), DeliveryError>>>,
}

impl TrackedBatch {
    /// Notes that a block no longer depends on this process: it is on disk or has an outcome. `loss` is the error if its events
    /// are lost.
    fn block_safe(&mut self, loss: Option<DeliveryError>) {
        self.unsafe_blocks = self.unsafe_blocks.saturating_sub(1);
        self.loss = self.loss.take().or(loss);
        self.report_if_safe();
    }

    fn report_if_safe(&mut self) {
        if self.unsafe_blocks == 0
            && let Some(sender) = self.safe_sender.take()
        {
            // Sending fails if the ticket was dropped.
            _ = sender.send(self.loss.take().map_or(Ok(()), Err));
        }
    }
}

#[derive(Debug)]
pub(crate) struct DeliveryTracker {
    /// Batches by number.
    batches: BTreeMap<u64, TrackedBatch>,
    notices: mpsc::UnboundedSender<DeliveryNotice>,
    load: Arc<watch::Sender<ProducerLoad>>,
}

impl DeliveryTracker {
    /// Creates a tracker. The channel for notices needs no limit of its own: there is one per block, and the producer empties it
    /// with each batch.
    pub(crate) fn new(
        notices: mpsc::UnboundedSender<DeliveryNotice>,
        load: Arc<watch::Sender<ProducerLoad>>,
    ) -> Self {
        Self { batches: BTreeMap::new(), notices, load }
    }

    /// Starts tracking a batch. `outcome` has the events that were rejected or refused before any block was sent.
    pub(crate) fn begin(
        &mut self,
        batch_number: u64,
        blocks: usize,
        outcome: BatchOutcome,
        ticket: TicketSender,
    ) {
        let loss = outcome.undelivered.first().map(|block| block.why.clone());
        let mut batch = TrackedBatch {
            open_blocks: blocks,
            outcome,
            outcome_sender: ticket.outcome,
            unsafe_blocks: blocks,
            loss,
            safe_sender: Some(ticket.safe),
        };
        if blocks == 0 {
            batch.report_if_safe();
            _ = batch.outcome_sender.send(batch.outcome);
        } else {
            self.batches.insert(batch_number, batch);
        }
    }

    pub(crate) fn count_retry(&self) {
        self.load.send_modify(|load| load.retries += 1);
    }

    /// Notes that a block is on disk.
    pub(crate) fn spooled(&mut self, key: BlockKey, bytes: usize, events: u32) {
        if let Some(batch) = self.batches.get_mut(&key.batch) {
            batch.block_safe(None);
        }
        self.load.send_modify(|load| {
            load.blocks = load.blocks.saturating_sub(1);
            load.bytes = load.bytes.saturating_sub(bytes);
            load.spooled_events += u64::from(events);
            load.spooled_blocks += 1;
        });
    }

    pub(crate) fn complete(
        &mut self,
        key: BlockKey,
        events: u32,
        bytes: usize,
        on_disk: bool,
        outcome: BlockOutcome,
    ) {
        self.update_batch(key, events, on_disk, &outcome);
        let stays_on_disk = matches!(outcome, BlockOutcome::Undelivered(DeliveryError::Spooled));
        let notice = match outcome {
            BlockOutcome::Acknowledged { accepted, duplicate, rejected, waited } => {
                let waited = (!on_disk).then_some(waited);
                DeliveryNotice::Acknowledged { accepted, duplicate, rejected, waited }
            }
            BlockOutcome::Undelivered(error) => {
                DeliveryNotice::Undelivered { events: u64::from(events), error }
            }
        };
        // The notice comes before the change of the load, so that a caller that waits for room has all outcomes.
        _ = self.notices.send(notice);
        self.load.send_modify(|load| {
            if on_disk {
                if !stays_on_disk {
                    load.spooled_events = load.spooled_events.saturating_sub(u64::from(events));
                    load.spooled_blocks = load.spooled_blocks.saturating_sub(1);
                }
            } else {
                load.blocks = load.blocks.saturating_sub(1);
                load.bytes = load.bytes.saturating_sub(bytes);
            }
        });
    }

    fn update_batch(&mut self, key: BlockKey, events: u32, on_disk: bool, block: &BlockOutcome) {
        let Some(batch) = self.batches.get_mut(&key.batch) else { return };
        batch.open_blocks -= 1;
        if !on_disk {
            batch.block_safe(match block {
                BlockOutcome::Acknowledged { .. } => None,
                BlockOutcome::Undelivered(error) => Some(error.clone()),
            });
        }
        let outcome = &mut batch.outcome;
        match block {
            BlockOutcome::Acknowledged { accepted, duplicate, rejected, .. } => {
                outcome.accepted += u64::from(*accepted);
                outcome.duplicate += u64::from(*duplicate);
                for count in rejected {
                    *outcome.rejected.entry(count.reason()).or_default() += u64::from(count.events);
                }
            }
            BlockOutcome::Undelivered(error) => {
                let shard = Some(key.shard);
                let events = u64::from(events);
                outcome.undelivered.push(Undelivered { shard, events, why: error.clone() });
            }
        }
        if batch.open_blocks == 0
            && let Some(batch) = self.batches.remove(&key.batch)
        {
            // Sending fails if the ticket was dropped.
            _ = batch.outcome_sender.send(batch.outcome);
        }
    }
}
