//! Runs a load test: producers, queries and subscribers at the same time.

use super::check::{CheckError, Verdict, check};
use super::failures::Failures;
use super::queries::{QueryLoad, run_subscriber};
use super::recorder::{Recorder, Records};
use super::scopes;
use super::sender::Sender;
use super::stats::{LoadStats, Timeline};
use crate::traffic::profile::ProfileError;
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::{ClientError, QueryClient};
use tidemark_model::data::time::Clock;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use super::options::{LINGER, RunOptions, WireFormat};

/// Error that prevents a run, or its verification.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// Correct the setting.
    #[error(transparent)]
    Profile(#[from] ProfileError),
    /// Start the member, or use the address of another one.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// Everything was sent, but the cluster's counts could not be read.
    #[error("the run cannot be verified: {0}")]
    Check(#[from] CheckError),
    /// Use another token. Nothing was sent.
    #[error("{0}. A load test needs a token from `tidemark token make --site '*' --scope ingest,query`")]
    Token(ClientError),
    /// Set a coordinator.
    #[error("queries, subscribers and verification need a coordinator: give its address")]
    NoCoordinator,
    /// Try again with less load on the machine.
    #[error("cannot start a thread or timer ({0}): reduce the load on this machine")]
    NoThread(#[source] std::io::Error),
}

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
    recorders: Vec<Arc<Recorder>>,
    started: Instant,
    duration: Duration,
}

impl RunMonitor {
    /// Returns the measurements so far.
    pub fn timeline(&self) -> Timeline {
        let mut all = Timeline::of(self.duration);
        for recorder in &self.recorders {
            all.merge(&recorder.records().timeline);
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
    let generator = Arc::new(options.generator(clock.now()));
    let needs_coordinator = options.queries_per_second > 0.0 || options.subscribers > 0 || options.keeps_sent;
    let client = match (&options.coordinator, needs_coordinator) {
        (Some(coordinator), true) => Some(QueryClient::connect_with(coordinator, &options.dial).await?),
        (None, true) => return Err(RunError::NoCoordinator),
        (_, false) => None,
    };
    if let Some(refusal) = scopes::refusal(&options, client.as_ref(), generator.site_name(0)).await {
        return Err(RunError::Token(refusal));
    }
    let query_load = match &options.coordinator {
        Some(coordinator) if options.queries_per_second > 0.0 => {
            Some(QueryLoad::connect(coordinator, &options.dial).await?)
        }
        _ => None,
    };
    let options = Arc::new(options);
    let mut senders = Vec::new();
    let query_recorder = Recorder::new(&options, &generator);
    let mut recorders = vec![Arc::clone(&query_recorder)];
    for number in 0..options.producers.len() as u32 {
        let recorder = Recorder::new(&options, &generator);
        recorders.push(Arc::clone(&recorder));
        senders.push(Sender::connect(number, recorder, Arc::clone(&clock)).await?);
    }

    let started = Instant::now();
    let over = CancellationToken::new();
    on_start(RunMonitor { recorders: recorders.clone(), started, duration: options.schedule.duration });
    let mut tasks = JoinSet::new();
    for sender in senders {
        tasks.spawn(sender.run(started, stop.clone()));
    }
    if let Some(query_load) = query_load {
        tasks.spawn(query_load.run(Arc::clone(&query_recorder), started, stop));
    }
    let mut subscribers = JoinSet::new();
    for number in 0..options.subscribers {
        subscribers.spawn(run_subscriber(number, Arc::clone(&query_recorder), started, over.clone()));
    }
    while tasks.join_next().await.is_some() {}
    let took = started.elapsed();
    over.cancel();
    while subscribers.join_next().await.is_some() {}

    let mut records = Records::new(&options);
    for recorder in &recorders {
        records.merge(&mut recorder.records());
    }
    let Records { timeline, failures, retries, sent } = records;
    let verdict = match client.filter(|_| options.keeps_sent) {
        Some(client) => Some(check(&client, &generator, &sent, options.retry_for).await?),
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
