//! Runs a load test: producers, queries and subscribers at the same time.
//!
//! Owns: starting them together, merging their records, and the final comparison.
//! Does not own: the work of each task (`sender`, `queries`), and the report (`report`).

use super::check::{Verdict, check};
use super::failures::Failures;
use super::queries::{QueryLoad, run_subscriber};
use super::recorder::Recorder;
use super::sender::Sender;
use super::sent::SentEvents;
use super::stats::{LoadStats, Timeline};
use super::traffic::TrafficNames;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tidemark_client::QueryClient;
use tidemark_model::data::time::Clock;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use super::error::RunError;
pub use super::options::{LINGER, RunOptions, WireFormat};

/// Result of a run.
#[derive(Clone, Debug)]
pub struct RunReport {
    /// Settings of the run.
    pub options: RunOptions,
    /// Measurements.
    pub timeline: Timeline,
    /// Reasons of failures.
    pub failures: Failures,
    /// Blocks or batches that were sent again.
    pub retries: u64,
    /// Time from the first event until the last outcome was known.
    pub took: Duration,
    /// Result of the verification, if it was requested.
    pub verdict: Option<Verdict>,
}

/// Read access to a run in progress.
#[derive(Clone)]
pub struct RunMonitor {
    parts: Vec<Arc<Recorder>>,
    started: Instant,
    duration: Duration,
}

impl RunMonitor {
    /// Returns the measurements so far.
    pub fn timeline(&self) -> Timeline {
        let mut all = Timeline::of(self.duration);
        for part in &self.parts {
            all.merge(&part.records().timeline);
        }
        all
    }

    /// Returns the time since the first event was due.
    pub fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }
}

/// Runs a load test, and returns when the outcome of every event is known. After `stop`, no more events are due. `on_start` receives a
/// monitor of the run.
///
/// # Errors
/// If the run cannot start, or the cluster's counts cannot be read afterwards.
pub async fn run(
    options: RunOptions,
    clock: Arc<dyn Clock>,
    stop: CancellationToken,
    on_start: impl FnOnce(RunMonitor),
) -> Result<RunReport, RunError> {
    options.check()?;
    let names = Arc::new(TrafficNames::new(&options.profile, &options.run));
    let needs_coordinator = options.queries_per_second > 0.0 || options.subscribers > 0 || options.keeps_sent;
    let client = match (&options.coordinator, needs_coordinator) {
        (Some(coordinator), true) => Some(QueryClient::connect_with(coordinator, &options.dial).await?),
        (None, true) => return Err(RunError::NoCoordinator),
        (_, false) => None,
    };
    let query_load = match &options.coordinator {
        Some(coordinator) if options.queries_per_second > 0.0 => {
            Some(QueryLoad::connect(coordinator, &options.dial).await?)
        }
        _ => None,
    };
    let options = Arc::new(options);
    let mut senders = Vec::new();
    let mut parts = Vec::new();
    for producer in (0_u32..).zip(options.producers.iter().copied()) {
        let recorder = Arc::new(Recorder::new(&options, Arc::clone(&names)));
        parts.push(Arc::clone(&recorder));
        senders.push(
            Sender::connect(Arc::clone(&options), producer, Arc::clone(&clock), recorder, stop.clone())
                .await?,
        );
    }
    // Queries and events are recorded separately.
    let query_records = Arc::new(Recorder::new(&options, Arc::clone(&names)));
    parts.push(Arc::clone(&query_records));

    let started = Instant::now();
    let over = CancellationToken::new();
    on_start(RunMonitor { parts: parts.clone(), started, duration: options.schedule.duration });
    let mut tasks = JoinSet::new();
    for sender in senders {
        tasks.spawn(sender.run(started));
    }
    if let Some(query_load) = query_load {
        let options = Arc::clone(&options);
        let names = Arc::clone(&names);
        let query_records = Arc::clone(&query_records);
        tasks.spawn(query_load.run(options, names, query_records, started, stop));
    }
    let mut subscribers = JoinSet::new();
    for number in 0..options.subscribers {
        let coordinator = options.coordinator.clone().unwrap_or_default();
        let options = Arc::clone(&options);
        let names = Arc::clone(&names);
        let query_records = Arc::clone(&query_records);
        let over = over.clone();
        subscribers.spawn(run_subscriber(options, coordinator, number, names, query_records, started, over));
    }
    while tasks.join_next().await.is_some() {}
    let took = started.elapsed();
    over.cancel();
    while subscribers.join_next().await.is_some() {}

    let mut timeline = Timeline::of(options.schedule.duration);
    let mut sent = SentEvents::default();
    let mut failures = Failures::default();
    let mut retries = 0;
    for part in &parts {
        let mut records = part.records();
        timeline.merge(&records.timeline);
        failures.merge(&records.failures);
        if let Some(of_part) = records.sent.take() {
            sent.merge(of_part);
        }
        retries += part.retries.load(Ordering::Relaxed);
    }
    let verdict = match client.filter(|_| options.keeps_sent) {
        Some(client) => Some(check(&client, &names, &sent, options.retry_for).await?),
        None => None,
    };
    Ok(RunReport { options: Arc::unwrap_or_clone(options), timeline, failures, retries, took, verdict })
}

impl RunReport {
    /// Returns the total of all measurements.
    pub fn total(&self) -> &LoadStats {
        self.timeline.total()
    }

    /// Returns the events that were due per second, until the end of the schedule or of the run.
    pub fn offered_per_second(&self) -> f64 {
        let lasted = self.options.schedule.duration.min(self.took);
        self.total().due as f64 / lasted.as_secs_f64().max(f64::MIN_POSITIVE)
    }

    /// Returns the events that were acknowledged per second, until the last acknowledgement.
    pub fn achieved_per_second(&self) -> f64 {
        self.total().accepted as f64 / self.took.as_secs_f64().max(f64::MIN_POSITIVE)
    }

    /// Returns true if all due events were acknowledged and, if verified, counted correctly.
    pub fn is_good(&self) -> bool {
        let total = self.total();
        let all = total.accepted + total.rejected == total.due;
        all && self.verdict.as_ref().is_none_or(Verdict::is_equal)
    }
}
