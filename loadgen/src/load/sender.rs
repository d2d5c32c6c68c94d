//! Producer of a load test: sends events when they are due, and records their outcomes.
//!
//! The load is open. If the cluster does not accept events in time, they wait here, and their latency counts from the time at which they
//! were due. A queue anywhere, even in this program, is therefore visible in the latency.

use super::batch::{Batch, Batcher};
use super::options::WireFormat;
use super::recorder::Recorder;
use super::rows::{BatchSeal, RowSender};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::{BatchOutcome, ClientError, Producer, ProducerConfig, ProducerParts, SendError};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::Clock;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Blocks in flight.
const IN_FLIGHT: usize = 4_096;
/// A past day is mostly due faster than nodes take it, so its blocks are full, and all of these wait in memory.
const IN_FLIGHT_FOR_DAY: usize = 512;
/// Interval at which a batch that waits for capacity checks for the end of the run.
const CAPACITY_TIMEOUT: Duration = Duration::from_millis(500);

/// Batch without an outcome.
struct PendingBatch {
    batch: Batch,
    outcome: BoxFuture<'static, BatchOutcome>,
    /// Set if the batch is sent a second time after its acknowledgement.
    twice: Option<BatchSeal>,
}

enum Transport {
    Blocks(Box<Producer>),
    Rows(RowSender),
}

pub(super) struct Sender {
    number: u32,
    transport: Transport,
    /// Client for batches that are sent twice, if the profile has some and the run sends blocks. Such batches are sent as rows both times,
    /// because a producer of blocks gives each block a new sequence number. Their producer id is separate for the same reason.
    repeated: Option<Transport>,
    /// Client for the second copies.
    again: Option<RowSender>,
    next_row_seq: u64,
    clock: Arc<dyn Clock>,
    recorder: Arc<Recorder>,
}

impl Sender {
    pub(super) async fn connect(
        number: u32,
        recorder: Arc<Recorder>,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, ClientError> {
        let options = &recorder.options;
        let id = options.producers[number as usize];
        // Producers start at different nodes.
        let mut nodes = options.nodes.clone();
        let first = number as usize % nodes.len().max(1);
        nodes.rotate_left(first);
        let is_repeating = options.profile.duplicates > 0.0;
        let in_blocks = options.form == WireFormat::Blocks;
        let id_of_rows = if in_blocks { ProducerId::from_u128(!id.as_u128()) } else { id };
        let rows = || RowSender::start(nodes.clone(), id_of_rows, Arc::clone(&recorder));
        let transport = match options.form {
            WireFormat::Rows => Transport::Rows(rows()),
            WireFormat::Blocks => {
                let config = ProducerConfig {
                    max_in_flight: if options.profile.day.is_some() { IN_FLIGHT_FOR_DAY } else { IN_FLIGHT },
                    more_addresses: nodes.iter().skip(1).cloned().collect(),
                    retry_for: options.retry_for,
                    ..ProducerConfig::new(nodes.first().cloned().unwrap_or_default())
                };
                let parts =
                    ProducerParts { connect: Arc::new(options.dial.clone()), ..ProducerParts::of(id) };
                Transport::Blocks(Box::new(Producer::connect_with(config, id, parts).await?))
            }
        };
        let repeated = (is_repeating && in_blocks).then(|| Transport::Rows(rows()));
        let again = is_repeating.then(rows);
        Ok(Self { number, transport, repeated, again, next_row_seq: 0, clock, recorder })
    }

    /// Sends all events that are due from `started` on. Returns when all outcomes are known, at most `retry_for` after the last event was
    /// due.
    pub(super) fn run(mut self, started: Instant, stop: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let recorder = Arc::clone(&self.recorder);
            let (pending, received) = mpsc::unbounded_channel();
            let recording =
                tokio::spawn(record_outcomes(received, Arc::clone(&recorder), self.again.take(), started));
            let started_at = self.clock.now().minus(started.elapsed());
            let mut batcher = Batcher::new(&recorder, self.number, started, started_at, &stop);
            while let Some(batch) = batcher.next().await {
                let Some(sent) = self.send(batch, batcher.deadline()).await else { break };
                _ = pending.send(sent);
            }
            drop(pending);
            if let Transport::Blocks(producer) = self.transport {
                let totals = producer.close(recorder.options.retry_for).await;
                recorder.records().retries += totals.retries;
            }
            // The recording ends when every outcome is known. The clients guarantee an outcome within `retry_for`, and must live until then.
            _ = recording.await;
        })
    }

    /// Sends a batch as soon as there is capacity. Returns `None` if there is none until the deadline.
    async fn send(&mut self, batch: Batch, deadline: Instant) -> Option<PendingBatch> {
        let sealed_at = self.clock.now();
        let transport = self.repeated.as_mut().filter(|_| batch.is_sent_twice).unwrap_or(&mut self.transport);
        let mut twice = None;
        let outcome: BoxFuture<'static, BatchOutcome> = match transport {
            Transport::Blocks(producer) => {
                let mut events = batch.events(&self.recorder.generator);
                loop {
                    match producer.send_within(events, sealed_at, CAPACITY_TIMEOUT).await {
                        Ok(ticket) => break Box::pin(ticket),
                        Err(SendError::Full { events: left, .. }) if Instant::now() <= deadline => {
                            events = left
                        }
                        Err(error) => {
                            tracing::warn!(%error, "batch was not sent");
                            let why = match error {
                                // The message contains the number of blocks in flight, which differs each time.
                                SendError::Full { .. } => {
                                    "not sent: there was no room until the end".to_owned()
                                }
                                error => format!("not sent: {error}"),
                            };
                            self.recorder.records().failures.blocks.add(&why);
                            return None;
                        }
                    }
                }
            }
            Transport::Rows(rows) => {
                let seal = BatchSeal { seq: self.next_row_seq, sealed_at };
                self.next_row_seq += 1;
                twice = batch.is_sent_twice.then_some(seal);
                rows.send(batch.clone(), seal).await
            }
        };
        self.recorder.record_sent(&batch);
        Some(PendingBatch { batch, outcome, twice })
    }
}

async fn record_outcomes(
    mut pending: mpsc::UnboundedReceiver<PendingBatch>,
    recorder: Arc<Recorder>,
    again: Option<RowSender>,
    started: Instant,
) {
    let mut first_copies: FuturesUnordered<BoxFuture<'static, (BatchOutcome, Batch, Option<BatchSeal>)>> =
        FuturesUnordered::new();
    let mut second_copies = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some((outcome, batch, twice)) = first_copies.next() => {
                recorder.record_outcome(&batch, &outcome, started.elapsed());
                if let (Some(again), Some(seal)) = (&again, twice) && outcome.accepted == batch.count() {
                    let outcome = again.send(batch.clone(), seal).await;
                    second_copies.push(async move { (outcome.await, batch) });
                }
            }
            Some((outcome, batch)) = second_copies.next() => recorder.record_second_copy(&batch, &outcome),
            Some(PendingBatch { batch, outcome, twice }) = pending.recv() => {
                first_copies.push(Box::pin(async move { (outcome.await, batch, twice) }));
            }
            else => return,
        }
    }
}
