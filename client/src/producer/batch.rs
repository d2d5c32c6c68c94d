//! Batching of single events.

use crate::error::{ClientError, SendError};
use crate::producer::Producer;
use crate::producer::ticket::Ticket;
use crate::producer::totals::Totals;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::blocks::block::MAX_BLOCK_EVENTS;
use tidemark_model::data::time::Clock;
use tidemark_proto::v1;
use tokio::time::Instant;

/// Limits of a batch.
#[derive(Clone, Copy, Debug)]
pub struct BatchConfig {
    /// Number of events that complete a batch, up to 65,536. No more of them ever wait.
    ///
    /// A batch has up to one block per shard. A larger one makes blocks that are worth their overhead: with 64 shards and the
    /// default, they have 1,000 events each. A smaller one is sent sooner if there are many events, and takes less memory.
    pub events: usize,
    /// Longest time that an event waits for others. A longer one makes larger blocks if there are few events; a shorter one makes
    /// events visible sooner.
    pub age: Duration,
    /// Longest time that [`Batcher::push`] waits for room in the producer, if a full batch must be sent first.
    pub wait: Duration,
}

impl Default for BatchConfig {
    /// 65,536 events or 50 ms. A push waits 100 ms at most.
    fn default() -> Self {
        Self { events: MAX_BLOCK_EVENTS, age: Duration::from_millis(50), wait: Duration::from_millis(100) }
    }
}

/// Collects events, and sends them in batches. If events are rare, also wait for [`due`](Self::due) in a `select!`:
///
/// ```no_run
/// # async fn run(mut batcher: tidemark_client::Batcher, mut events: tokio::sync::mpsc::Receiver<tidemark_proto::v1::Event>) {
/// loop {
///     let _ticket = tokio::select! {
///         Some(event) = events.recv() => batcher.push(event).await,
///         () = batcher.due() => batcher.send().await,
///         else => break,
///     };
/// }
/// # }
/// ```
pub struct Batcher {
    producer: Producer,
    config: BatchConfig,
    clock: Arc<dyn Clock>,
    waiting: Vec<v1::Event>,
    due: Option<Instant>,
}

impl std::fmt::Debug for Batcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Batcher")
            .field("config", &self.config)
            .field("waiting", &self.waiting.len())
            .finish_non_exhaustive()
    }
}

impl Batcher {
    /// Creates a batcher for a producer. The clock gives the seal time of each batch.
    pub fn new(producer: Producer, config: BatchConfig, clock: Arc<dyn Clock>) -> Self {
        let events = config.events.clamp(1, MAX_BLOCK_EVENTS);
        Self { producer, config: BatchConfig { events, ..config }, clock, waiting: Vec::new(), due: None }
    }

    /// Adds an event. If that completes the batch or the batch is old enough, sends it and returns its ticket.
    ///
    /// # Errors
    /// If there is no room for the event. The error has only this event; earlier ones stay in the batch.
    pub async fn push(&mut self, event: v1::Event) -> Result<Option<Ticket>, SendError> {
        let mut ticket = None;
        if self.waiting.len() >= self.config.events {
            // An earlier attempt found no room.
            ticket = match self.send().await {
                Ok(ticket) => ticket,
                Err(SendError::Full { blocks, waited, .. }) => {
                    return Err(SendError::Full { events: vec![event], blocks, waited });
                }
                Err(SendError::Ended { .. }) => return Err(SendError::Ended { events: vec![event] }),
                Err(SendError::Batch { error, .. }) => {
                    return Err(SendError::Batch { events: vec![event], error });
                }
            };
        }
        if self.waiting.is_empty() {
            self.due = Some(Instant::now() + self.config.age);
        }
        self.waiting.push(event);
        let due = self.due.is_some_and(|due| due <= Instant::now());
        if ticket.is_none() && (due || self.waiting.len() >= self.config.events) {
            // The event is accepted. If there is no room for its batch, the next push or `due` tries again.
            ticket = self.send().await.unwrap_or_default();
        }
        Ok(ticket)
    }

    /// Waits until the batch is old enough to be sent. An empty batch never is. Cancel-safe.
    pub async fn due(&self) {
        match self.due {
            Some(due) => tokio::time::sleep_until(due).await,
            None => std::future::pending().await,
        }
    }

    /// Sends the batch, unless it is empty.
    ///
    /// # Errors
    /// If the producer did not accept the batch. The events stay in the batcher, and the error has none.
    pub async fn send(&mut self) -> Result<Option<Ticket>, SendError> {
        if self.waiting.is_empty() {
            return Ok(None);
        }
        let events = std::mem::take(&mut self.waiting);
        let now = self.clock.now();
        match self.producer.send_within(events, now, self.config.wait).await {
            Ok(ticket) => {
                self.due = None;
                Ok(Some(ticket))
            }
            Err(mut error) => {
                self.due = Some(Instant::now() + self.config.age);
                self.waiting = std::mem::take(error.events_mut());
                Err(error)
            }
        }
    }

    /// Number of events in the batch.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Producer of the batcher, for instance for its totals.
    pub fn producer(&mut self) -> &mut Producer {
        &mut self.producer
    }

    /// Sends the batch, and closes the producer: see [`Producer::close`].
    ///
    /// # Errors
    /// If there is no room for the batch in time. The error has its events. The producer is closed too.
    pub async fn close(mut self, within: Duration) -> Result<Totals, (SendError, Totals)> {
        let started = Instant::now();
        let now = self.clock.now();
        let events = std::mem::take(&mut self.waiting);
        let sent = if events.is_empty() {
            Ok(())
        } else {
            self.producer.send_within(events, now, within).await.map(drop)
        };
        let totals = self.producer.close(within.saturating_sub(started.elapsed())).await;
        sent.map(|()| totals.clone()).map_err(|error| (error, totals))
    }

    /// Sends the batch, then waits like [`Producer::flush`].
    ///
    /// # Errors
    /// As [`Producer::send`]. Events that were not accepted stay in the batcher.
    pub async fn flush(&mut self) -> Result<(), ClientError> {
        match self.send().await {
            Ok(_untold) => self.producer.flush().await,
            Err(error) => Err(error.into()),
        }
    }
}
