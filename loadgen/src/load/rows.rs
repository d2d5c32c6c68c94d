//! Sends events as rows, which a node turns into blocks. Senders without the Rust client do the same.

use super::batch::Batch;
use super::recorder::Recorder;
use futures::future::BoxFuture;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::{Backoff, BatchOutcome, DeliveryError, Link, Undelivered, open};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tidemark_proto::v1::ingest_client::IngestClient;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

/// Batches in flight.
const IN_FLIGHT: usize = 64;
/// Timeout of connecting, and of the next acknowledgement.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Sequence number and time under which a batch is sent.
#[derive(Clone, Copy)]
pub(super) struct BatchSeal {
    pub(super) seq: u64,
    pub(super) sealed_at: EventTime,
}

/// Unacknowledged batch. Its events are generated again for each attempt.
struct RowBatch {
    batch: Batch,
    seal: BatchSeal,
    give_up_at: Instant,
    reply: oneshot::Sender<BatchOutcome>,
}

/// Handle of a task that sends batches of rows. Dropping it abandons unacknowledged batches.
pub(super) struct RowSender {
    rows: mpsc::Sender<RowBatch>,
    retry_for: Duration,
    _task: AbortOnDropHandle<()>,
}

struct RowStream {
    /// The current node comes first.
    nodes: Vec<String>,
    producer: ProducerId,
    waiting: VecDeque<RowBatch>,
    failures: u32,
    recorder: Arc<Recorder>,
}

impl RowSender {
    /// Starts the task. It connects to the first node that responds.
    pub(super) fn start(nodes: Vec<String>, producer: ProducerId, recorder: Arc<Recorder>) -> Self {
        let (rows, taken) = mpsc::channel(1);
        let retry_for = recorder.options.retry_for;
        let stream = RowStream { nodes, producer, waiting: VecDeque::new(), failures: 0, recorder };
        Self { rows, retry_for, _task: AbortOnDropHandle::new(tokio::spawn(stream.run(taken))) }
    }

    /// Waits until the task accepts the batch. Returns the future of its outcome.
    pub(super) async fn send(&self, batch: Batch, seal: BatchSeal) -> BoxFuture<'static, BatchOutcome> {
        let (reply, outcome) = oneshot::channel();
        let events = batch.count();
        let give_up_at = Instant::now() + self.retry_for;
        // The task ends with this sender. If its runtime ends earlier, the reply channel reports it.
        _ = self.rows.send(RowBatch { batch, seal, give_up_at, reply }).await;
        Box::pin(
            async move { outcome.await.unwrap_or_else(|_| undelivered(events, DeliveryError::Abandoned)) },
        )
    }
}

fn undelivered(events: u64, why: DeliveryError) -> BatchOutcome {
    BatchOutcome {
        events,
        undelivered: vec![Undelivered { shard: None, events, why }],
        ..BatchOutcome::default()
    }
}

impl RowStream {
    async fn run(mut self, mut taken: mpsc::Receiver<RowBatch>) {
        while let Err(because) = self.stream(&mut taken).await {
            self.give_up(&because);
            self.nodes.rotate_left(1);
            self.failures += 1;
            let pause = Backoff::default().first * 2_u32.saturating_pow(self.failures.min(5));
            tokio::time::sleep(pause.min(Backoff::default().most)).await;
        }
    }

    /// Sends until the queue is closed and everything is acknowledged. Returns the reason if the stream breaks.
    async fn stream(&mut self, taken: &mut mpsc::Receiver<RowBatch>) -> Result<(), String> {
        let mut client = self.connect().await?;
        let (batches, outgoing) = mpsc::channel::<v1::EventBatch>(IN_FLIGHT);
        for row in &self.waiting {
            self.recorder.records().retries += 1;
            _ = batches.try_send(self.batch(row));
        }
        let outgoing = tokio_stream::wrappers::ReceiverStream::new(outgoing);
        let acks = tokio::time::timeout(TIMEOUT, client.send_rows(outgoing)).await;
        let acks = acks.map_err(|_| "no reply".to_owned())?;
        let mut acks = acks.map_err(|status| status.message().to_owned())?.into_inner();
        let mut is_open = true;
        while is_open || !self.waiting.is_empty() {
            tokio::select! {
                biased;
                ack = acks.message(), if !self.waiting.is_empty() => {
                    let ack = ack.map_err(|status| status.message().to_owned())?;
                    let ack = ack.ok_or("the node ended the stream")?;
                    self.failures = 0;
                    if let Some(pause) = self.settle(ack) {
                        tokio::time::sleep(pause).await;
                        if let Some(row) = self.waiting.back() {
                            self.recorder.records().retries += 1;
                            _ = batches.try_send(self.batch(row));
                        }
                    }
                }
                () = tokio::time::sleep(TIMEOUT), if !self.waiting.is_empty() => return Err("no acknowledgement".to_owned()),
                row = taken.recv(), if is_open && self.waiting.len() < IN_FLIGHT => match row {
                    None => is_open = false,
                    Some(row) => {
                        _ = batches.try_send(self.batch(&row));
                        self.waiting.push_back(row);
                    }
                },
            }
        }
        Ok(())
    }

    /// Reports the outcome of the oldest batch. If the node wants it later, moves the batch to the end of the queue, and returns the delay.
    fn settle(&mut self, ack: v1::BatchAck) -> Option<Duration> {
        let row = self.waiting.pop_front()?;
        let events = row.batch.count();
        let outcome = match ack.refused {
            Some(refused) if refused.retry_after_ms > 0 && Instant::now() < row.give_up_at => {
                self.waiting.push_back(row);
                return Some(Duration::from_millis(refused.retry_after_ms.into()));
            }
            Some(refused) if refused.retry_after_ms > 0 => self.given_up(&row, refused.message),
            Some(refused) => undelivered(
                events,
                DeliveryError::Refused { reason: refused.reason(), message: refused.message },
            ),
            None => {
                let mut outcome = BatchOutcome { events, ..BatchOutcome::default() };
                outcome.accepted = ack.accepted.into();
                outcome.duplicate = ack.duplicate.into();
                for rejection in ack.rejected {
                    *outcome.rejected.entry(rejection.reason()).or_default() += 1;
                    outcome.rejected_at.push((rejection.index, rejection.reason()));
                }
                outcome
            }
        };
        _ = row.reply.send(outcome);
        None
    }

    /// Gives up batches whose time is over.
    fn give_up(&mut self, because: &str) {
        let now = Instant::now();
        while let Some(row) = self.waiting.pop_front_if(|row| row.give_up_at <= now) {
            let outcome = self.given_up(&row, because.to_owned());
            _ = row.reply.send(outcome);
        }
    }

    fn given_up(&self, row: &RowBatch, last: String) -> BatchOutcome {
        undelivered(
            row.batch.count(),
            DeliveryError::GivenUp { waited: self.recorder.options.retry_for, last },
        )
    }

    fn batch(&self, row: &RowBatch) -> v1::EventBatch {
        v1::EventBatch {
            producer: self.producer.to_wire(),
            seq: row.seal.seq,
            sealed_at_ms: row.seal.sealed_at.as_unix_ms(),
            events: row.batch.events(&self.recorder.generator),
        }
    }

    async fn connect(&self) -> Result<IngestClient<Link>, String> {
        let link = open(&self.nodes[0], &self.recorder.options.dial).await;
        link.map(IngestClient::new).map_err(|error| error.to_string())
    }
}
