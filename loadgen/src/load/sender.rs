//! Producer of a load test: sends events when they are due, and records their outcomes.
//!
//! Owns: batching by the clock, and attributing outcomes to the times at which events were due.
//! Does not own: the events (`traffic`), and their delivery (`tidemark-client`, `rows`).
//!
//! The load is open. If the cluster does not accept events in time, they wait here, and their latency counts from the time at which they
//! were due. A queue anywhere, even in this program, is therefore visible in the latency.

use super::batch::{Batch, DueTimes, most_events};
use super::failures::of_block;
use super::options::{RunOptions, WireFormat};
use super::recorder::Recorder;
use super::rows::RowSender;
use super::traffic::{GeneratedEvent, Traffic};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tidemark_client::{
    BatchOutcome, ClientError, DeliveryError, Producer, ProducerConfig, ProducerParts, SendError, Undelivered,
};
use tidemark_model::data::block::ProducerId;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_proto::v1;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Poll interval for updating the count of due events. A batch that is due earlier is sent earlier.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Events that are generated without yielding, so that acknowledgements are recorded when they arrive.
const MAX_UNYIELDED_EVENTS: u64 = 4_096;
/// Blocks in flight.
const IN_FLIGHT: usize = 4_096;
/// Interval at which a batch that waits for capacity checks for the end of the run.
const CAPACITY_TIMEOUT: Duration = Duration::from_millis(500);

/// Batch without an outcome.
struct PendingBatch {
    batch: Batch,
    outcome: BoxFuture<'static, BatchOutcome>,
    /// Set if the batch is sent a second time after its acknowledgement.
    twice: Option<BatchSeal>,
}

/// Sequence number and time under which a batch was sealed.
#[derive(Clone, Copy)]
struct BatchSeal {
    seq: u64,
    sealed_at: EventTime,
}

enum Transport {
    Blocks(Box<Producer>),
    Rows(RowSender),
}

pub(super) struct Sender {
    options: Arc<RunOptions>,
    number: u32,
    transport: Transport,
    /// Client for batches that are sent twice, if the profile has some and the run sends blocks. Such batches are sent as rows both times,
    /// because a producer of blocks gives each block a new sequence number. Their producer id is separate for the same reason.
    repeated: Option<Transport>,
    /// Client for the second copies.
    again: Option<RowSender>,
    traffic: Traffic,
    clock: Arc<dyn Clock>,
    recorder: Arc<Recorder>,
    stop: CancellationToken,
}

impl Sender {
    pub(super) async fn connect(
        options: Arc<RunOptions>,
        (number, id): (u32, ProducerId),
        clock: Arc<dyn Clock>,
        recorder: Arc<Recorder>,
        stop: CancellationToken,
    ) -> Result<Self, ClientError> {
        // Producers start at different nodes.
        let mut nodes = options.nodes.clone();
        let first = number as usize % nodes.len().max(1);
        nodes.rotate_left(first);
        let is_repeating = options.profile.duplicates > 0.0;
        let in_blocks = options.form == WireFormat::Blocks;
        let id_of_rows = if in_blocks { ProducerId::from_u128(!id.as_u128()) } else { id };
        let rows = || {
            let recorder = Arc::clone(&recorder);
            let count = move || _ = recorder.retries.fetch_add(1, Ordering::Relaxed);
            let nodes = (nodes.clone(), options.dial.clone());
            RowSender::start(nodes, id_of_rows, options.retry_for, Box::new(count))
        };
        let transport = match options.form {
            WireFormat::Rows => Transport::Rows(rows()),
            WireFormat::Blocks => {
                let config = ProducerConfig {
                    max_in_flight: IN_FLIGHT,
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
        let traffic = Traffic::new(&options.profile, options.seed, number);
        Ok(Self { options, number, transport, repeated, again, traffic, clock, recorder, stop })
    }

    /// Sends all events that are due from `started` on. Returns when all outcomes are known, at most `retry_for` after the last event was
    /// due.
    pub(super) async fn run(mut self, started: Instant) {
        let (settle, pending_batches) = mpsc::unbounded_channel();
        let recorder = Arc::clone(&self.recorder);
        let record_outcomes = tokio::spawn(record_outcomes(pending_batches, recorder, self.again, started));
        // The recorder task owns one field of `self`.
        let mut sending = SendLoop {
            options: &self.options,
            number: self.number,
            traffic: &self.traffic,
            viral: viral(&self.options),
            clock: self.clock.as_ref(),
            recorder: &self.recorder,
            wall_start: self.clock.now().minus(started.elapsed()),
            started,
            sent: 0,
            made: Vec::new(),
            stop: &self.stop,
            stopped: None,
        };
        sending.run(&mut self.transport, self.repeated.as_mut(), &settle).await;
        drop(settle);
        if let Transport::Blocks(producer) = self.transport {
            let totals = producer.close(self.options.retry_for).await;
            self.recorder.retries.fetch_add(totals.retries, Ordering::Relaxed);
        }
        // The recorder task ends when every outcome is known. The clients guarantee an outcome within `retry_for`, and must live until
        // then.
        _ = record_outcomes.await;
    }
}

struct SendLoop<'a> {
    options: &'a RunOptions,
    number: u32,
    traffic: &'a Traffic,
    /// Numbers, among the events of all producers, of those that are due while a URL is viral.
    viral: std::ops::Range<u64>,
    clock: &'a dyn Clock,
    recorder: &'a Arc<Recorder>,
    wall_start: EventTime,
    started: Instant,
    /// Number of events that were sent.
    sent: u64,
    /// Generated events that wait to be sent.
    made: Vec<GeneratedEvent>,
    stop: &'a CancellationToken,
    /// Time at which the run was stopped early. No events are due after it.
    stopped: Option<Duration>,
}

impl SendLoop<'_> {
    async fn run(
        &mut self,
        transport: &mut Transport,
        mut repeated: Option<&mut Transport>,
        settle: &mpsc::UnboundedSender<PendingBatch>,
    ) {
        let schedule = &self.options.schedule;
        let mut noted = 0;
        loop {
            if self.stop.is_cancelled() && self.stopped.is_none() {
                self.stopped = Some(self.started.elapsed());
            }
            let elapsed = self.stopped.unwrap_or_else(|| self.started.elapsed());
            let due = self.mine(schedule.due(elapsed));
            if due > noted {
                self.recorder
                    .records()
                    .timeline
                    .note(elapsed.min(schedule.duration), |now| now.due += due - noted);
                noted = due;
            }
            let is_ended = self.stopped.is_some() || elapsed >= schedule.duration;
            if self.is_over() || (is_ended && self.sent >= due) {
                return;
            }
            let is_sent_twice = self.traffic.is_sent_twice(self.sent);
            let most = most_events(self.options.form, is_sent_twice);
            let full_at = self.due_at(self.sent + most - 1);
            let goes_at = full_at.min(self.due_at(self.sent) + self.linger());
            self.make(due.min(self.sent + most)).await;
            if self.made.is_empty() || (!is_ended && elapsed < goes_at) {
                tokio::time::sleep_until(self.started + goes_at.min(elapsed + POLL_INTERVAL)).await;
                continue;
            }
            let batch = self.batch();
            let transport = match &mut repeated {
                Some(rows) if is_sent_twice => &mut **rows,
                _ => &mut *transport,
            };
            match self.send(transport, batch, is_sent_twice).await {
                Some(pending) => _ = settle.send(pending),
                None => return,
            }
        }
    }

    /// Returns this producer's share of the first `total` events of all producers.
    fn mine(&self, total: u64) -> u64 {
        (total + self.producers() - 1 - u64::from(self.number)) / self.producers()
    }

    /// Converts the number of this producer's event to its number among all producers' events.
    fn of_all(&self, mine: u64) -> u64 {
        mine * self.producers() + u64::from(self.number)
    }

    fn producers(&self) -> u64 {
        self.options.producers.len() as u64
    }

    /// Returns the time at which an event of this producer is due.
    fn due_at(&self, mine: u64) -> Duration {
        self.options.schedule.due_at(self.of_all(mine))
    }

    /// Returns the wait of a batch's first event. The first batches of producers wait for different times: producers in step would create
    /// load peaks that real traffic does not have.
    fn linger(&self) -> Duration {
        match self.sent {
            0 => self.options.linger * (self.number + 1) / self.options.producers.len().max(1) as u32,
            _ => self.options.linger,
        }
    }

    /// Generates events up to this number as they become due. Generating a whole batch at once would occupy the processor in bursts.
    async fn make(&mut self, until: u64) {
        loop {
            let from = self.sent + self.made.len() as u64;
            if from >= until {
                return;
            }
            let count = (until - from).min(MAX_UNYIELDED_EVENTS);
            let due = DueTimes::between(self.due_at(from), self.due_at(from + count - 1), count);
            for at in 0..count {
                let is_viral = self.viral.contains(&self.of_all(from + at));
                let time = self.wall_start.plus(due.at(at));
                self.made.push(self.traffic.event(from + at, is_viral, time));
            }
            tokio::task::yield_now().await;
        }
    }

    /// Takes all generated events as a batch.
    fn batch(&mut self) -> Batch {
        let made = std::mem::take(&mut self.made);
        let events = made.len() as u64;
        let due =
            DueTimes::between(self.due_at(self.sent), self.due_at(self.sent + events.max(1) - 1), events);
        self.sent += events;
        Batch { made: Arc::new(made), due }
    }

    /// Sends a batch as soon as there is capacity. Returns `None` if the run ends before.
    async fn send(
        &mut self,
        transport: &mut Transport,
        batch: Batch,
        is_sent_twice: bool,
    ) -> Option<PendingBatch> {
        let sealed_at = self.clock.now();
        let count = batch.count();
        let names = Arc::clone(&self.recorder.names);
        let (seq, outcome): (_, BoxFuture<'static, BatchOutcome>) = match transport {
            Transport::Blocks(producer) => {
                let mut events: Vec<v1::Event> =
                    batch.made.iter().map(|made| made.to_event(&names)).collect();
                loop {
                    match producer.send_within(events, sealed_at, CAPACITY_TIMEOUT).await {
                        Ok(ticket) => break (None, Box::pin(ticket)),
                        Err(SendError::Full { events: left, .. }) if !self.is_over() => events = left,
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
                let outcome = rows.send(batch.rows(&names), count, sealed_at.as_unix_ms()).await;
                (Some(rows.last_seq()), Box::pin(outcome_of(outcome, count)))
            }
        };
        let timeline = &mut self.recorder.records().timeline;
        for part in batch.parts(timeline) {
            timeline.note(batch.due.at(part.start), |then| then.sent += part.end - part.start);
        }
        let twice = seq.filter(|_| is_sent_twice).map(|seq| BatchSeal { seq, sealed_at });
        Some(PendingBatch { batch, outcome, twice })
    }

    fn is_over(&self) -> bool {
        let ended = self.stopped.unwrap_or(self.options.schedule.duration);
        self.started.elapsed() > ended + self.options.retry_for
    }
}

fn viral(options: &RunOptions) -> std::ops::Range<u64> {
    options.profile.viral.map_or(0..0, |viral| {
        options.schedule.due(viral.after)..options.schedule.due(viral.after + viral.lasts)
    })
}

async fn outcome_of(outcome: tokio::sync::oneshot::Receiver<BatchOutcome>, events: u64) -> BatchOutcome {
    outcome.await.unwrap_or_else(|_| BatchOutcome {
        events,
        undelivered: vec![Undelivered { shard: None, events, why: DeliveryError::Abandoned }],
        ..BatchOutcome::default()
    })
}

/// Records the outcome of every batch.
async fn record_outcomes(
    mut taken: mpsc::UnboundedReceiver<PendingBatch>,
    recorder: Arc<Recorder>,
    again: Option<RowSender>,
    started: Instant,
) {
    let mut waiting: FuturesUnordered<BoxFuture<'static, (BatchOutcome, Batch, Option<BatchSeal>)>> =
        FuturesUnordered::new();
    let mut repeated = FuturesUnordered::new();
    let mut is_open = true;
    while is_open || !waiting.is_empty() || !repeated.is_empty() {
        tokio::select! {
            biased;
            Some((outcome, batch, twice)) = waiting.next() => {
                settle(&recorder, started.elapsed(), &batch, &outcome);
                let is_counted = outcome.accepted == batch.count();
                if let (Some(again), Some(BatchSeal { seq, sealed_at })) = (&again, twice.filter(|_| is_counted)) {
                    let (rows, count) = (batch.rows(&recorder.names), batch.count());
                    let outcome = again.send_as(seq, rows, count, sealed_at.as_unix_ms()).await;
                    repeated.push(async move { (batch.due.at(0), outcome_of(outcome, count).await) });
                }
            }
            Some((due, outcome)) = repeated.next() => {
                let mut records = recorder.records();
                records.timeline.note(due, |then| then.duplicates += outcome.duplicate);
                for undelivered in &outcome.undelivered {
                    records.failures.blocks.add(&format!("second copy: {}", of_block(&undelivered.why)));
                }
            }
            next = taken.recv(), if is_open => match next {
                None => is_open = false,
                Some(PendingBatch { batch, outcome, twice }) => {
                    waiting.push(Box::pin(async move { (outcome.await, batch, twice) }));
                }
            },
        }
    }
}

fn settle(recorder: &Recorder, elapsed: Duration, batch: &Batch, outcome: &BatchOutcome) {
    let mut records = recorder.records();
    let undelivered = outcome.undelivered_events();
    let is_whole = outcome.accepted == batch.count();
    for part in batch.parts(&records.timeline) {
        records.timeline.note(batch.due.at(part.start), |then| {
            if is_whole {
                then.accepted += part.end - part.start;
            }
            if undelivered == 0 {
                for place in part.clone() {
                    then.acknowledged.add(elapsed.saturating_sub(batch.due.at(place)));
                }
            }
        });
    }
    // The outcome does not always name the events that are not counted, so it is attributed to the time of the first event.
    if !is_whole {
        records.timeline.note(batch.due.at(0), |then| {
            then.accepted += outcome.accepted;
            then.undelivered += undelivered;
            then.rejected += outcome.rejected_events();
        });
    }
    for block in &outcome.undelivered {
        records.failures.blocks.add(&of_block(&block.why));
    }
    for (reason, &events) in &outcome.rejected {
        records.failures.rejected.add_all(&reason.name(), events);
    }
    if let Some(sent) = &mut records.sent {
        let is_rejected = |at: u32| outcome.rejected_at.iter().any(|&(rejected, _)| rejected == at);
        let all_told = outcome.rejected_at.len() as u64 == outcome.rejected_events();
        // If a part of the batch was not delivered, its events are unknown.
        let is_sure = undelivered == 0 && all_told;
        match outcome.rejected_events() {
            0 => sent.note(&recorder.names, &batch.made, is_sure),
            _ => {
                let kept = (0_u32..).zip(batch.made.iter()).filter(|&(at, _)| !is_rejected(at));
                let kept: Vec<GeneratedEvent> = kept.map(|(_, &made)| made).collect();
                sent.note(&recorder.names, &kept, is_sure);
            }
        }
    }
}
