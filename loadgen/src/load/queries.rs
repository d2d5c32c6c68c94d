//! Read load of a run: scheduled queries, and subscribers.

use super::recorder::Recorder;
use super::run::RunError;
use super::stats::QUERY_KINDS;
use super::ticks::{PreciseTimer, Ticks};
use crate::traffic::random::{Random, stream};
use futures::future::BoxFuture;
use rand::RngExt as _;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::{Dialer, QueryClient, Subscription, SubscriptionEvent};
use tidemark_proto::v1;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Concurrent queries. Further ones wait here, and the wait counts in their latency.
const MAX_IN_FLIGHT: usize = 256;
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);

/// Returns a random query about a random site, and its position in [`QUERY_KINDS`].
fn random_query(recorder: &Recorder, random: &mut Random) -> (usize, v1::Query) {
    let site =
        recorder.generator.site_name(random.random_range(0..recorder.options.profile.sites)).to_owned();
    let list = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect::<Vec<_>>();
    let query = v1::Query { site, from: "-30m".to_owned(), limit: 10, ..v1::Query::default() };
    let kind = random.random_range(0..QUERY_KINDS.len());
    let query = match QUERY_KINDS[kind] {
        "topUrls" => v1::Query { group_by: list(&["url"]), measures: list(&["views"]), ..query },
        "topReferrers" => {
            v1::Query { group_by: list(&["referrer"]), measures: list(&["views", "visitors"]), ..query }
        }
        _ => v1::Query {
            from: "-1h".to_owned(),
            granularity: "5m".to_owned(),
            measures: list(&["views", "visitors", "load_ms.p95"]),
            ..query
        },
    };
    (kind, query)
}

/// Sends queries by a schedule, on a thread of its own. On the threads that generate events, a finished response would wait for them, and
/// that delay is not the cluster's.
pub(super) struct QueryLoad {
    runtime: DedicatedRuntime,
    client: QueryClient,
    timer: PreciseTimer,
}

impl QueryLoad {
    /// Connects to a coordinator.
    ///
    /// # Errors
    /// If the coordinator is not reachable, or the system has no thread or timer left.
    pub(super) async fn connect(coordinator: &str, dial: &Dialer) -> Result<Self, RunError> {
        let runtime = DedicatedRuntime::new().map_err(RunError::NoThread)?;
        let coordinator = coordinator.to_owned();
        let dial = dial.clone();
        let connecting = runtime.run(async move { QueryClient::connect_with(&coordinator, &dial).await });
        let client = connecting.await.map_err(RunError::NoThread)??;
        let timer = runtime
            .run(async { PreciseTimer::new() })
            .await
            .and_then(|made| made)
            .map_err(RunError::NoThread)?;
        Ok(Self { runtime, client, timer })
    }

    /// Sends a query at each tick. Returns when all queries have finished.
    pub(super) fn run(
        self,
        recorder: Arc<Recorder>,
        started: Instant,
        stop: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Self { runtime, client, timer } = self;
            let options = &recorder.options;
            let step = Duration::from_secs_f64(1.0 / options.queries_per_second);
            let ticks = Ticks::every(step, options.schedule.duration, started, timer);
            let result = runtime.run(send_queries(client, recorder, ticks, started, stop)).await;
            if let Err(error) = result.and_then(|result| result) {
                tracing::error!(%error, "queries ended early");
            }
        })
    }
}

/// Name of the thread that sends queries. `tests/bench/beside.sh` finds the thread by it, to raise its priority.
const THREAD_NAME: &str = "queries";

/// Runtime with a single thread.
struct DedicatedRuntime(Option<Runtime>);

impl DedicatedRuntime {
    fn new() -> io::Result<Self> {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(1).thread_name(THREAD_NAME).enable_all();
        Ok(Self(Some(builder.build()?)))
    }

    async fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> io::Result<T> {
        match &self.0 {
            Some(runtime) => Ok(runtime.spawn(work).await?),
            // The runtime is missing only during `drop`.
            None => Err(io::Error::other("the thread has ended")),
        }
    }
}

impl Drop for DedicatedRuntime {
    fn drop(&mut self) {
        // The caller may be a thread of another runtime, which must not block.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

async fn send_queries(
    client: QueryClient,
    recorder: Arc<Recorder>,
    mut ticks: Ticks,
    started: Instant,
    stop: CancellationToken,
) -> io::Result<()> {
    let mut random = stream(recorder.options.seed, "queries", 0);
    let room = Arc::new(Semaphore::new(MAX_IN_FLIGHT));
    let mut queries = JoinSet::new();
    while let Some(Some(due)) = stop.run_until_cancelled(ticks.next()).await.transpose()? {
        // The semaphore is never closed.
        let Ok(turn) = Arc::clone(&room).acquire_owned().await else { break };
        let client = client.clone();
        let recorder = Arc::clone(&recorder);
        let (kind, query) = random_query(&recorder, &mut random);
        queries.spawn(async move {
            let answer = client.query(query).await;
            let latency = started.elapsed().saturating_sub(due);
            let mut records = recorder.records();
            records.timeline.note(due, |then| match &answer {
                Ok(answer) => {
                    then.answered[kind].add(latency);
                    let complete = answer.facts.as_ref().is_some_and(|facts| facts.complete);
                    then.partial_queries += u64::from(!complete);
                }
                Err(_) => then.failed_queries += 1,
            });
            if let Err(error) = &answer {
                records.failures.queries.add(&error.to_string());
            }
            drop((records, turn));
        });
        while queries.try_join_next().is_some() {}
    }
    while queries.join_next().await.is_some() {}
    Ok(())
}

/// Subscribes to one query until `stop`. Counts updates, lost connections and reconnects.
pub(super) async fn run_subscriber(
    number: u32,
    recorder: Arc<Recorder>,
    started: Instant,
    stop: CancellationToken,
) {
    let options = &recorder.options;
    // Fifty different queries, so that some subscribers share one, as readers of one dashboard do.
    let mut random = stream(options.seed, "subscriber", (number % 50).into());
    let queries = vec![random_query(&recorder, &mut random).1];
    let seed = options.seed ^ u64::from(number);
    let lost = |because: &str| {
        let mut records = recorder.records();
        records.timeline.note(started.elapsed(), |now| now.lost_subscribers += 1);
        records.failures.subscribers.add(because);
    };
    let mut subscription = match Subscription::new(
        Vec::from_iter(options.coordinator.clone()),
        queries,
        UPDATE_INTERVAL,
        seed,
    ) {
        Ok(subscription) => subscription.through(options.dial.clone()),
        Err(error) => return lost(&format!("gave up: {error}")),
    };
    let mut is_lost = false;
    loop {
        match stop.run_until_cancelled(subscription.next()).await {
            None => return,
            Some(Ok(SubscriptionEvent::Answer { .. })) => {
                recorder.records().timeline.note(started.elapsed(), |now| now.updates += 1);
            }
            Some(Ok(SubscriptionEvent::Connected { .. })) => {
                if std::mem::replace(&mut is_lost, false) {
                    recorder.records().timeline.note(started.elapsed(), |now| now.returned_subscribers += 1);
                }
            }
            // The subscription reconnects by itself; a failed attempt belongs to the same loss.
            Some(Ok(SubscriptionEvent::Lost { because, .. })) => {
                if !std::mem::replace(&mut is_lost, true) {
                    lost(&because);
                }
            }
            Some(Err(error)) => {
                tracing::warn!(%error, "subscriber gave up");
                if !is_lost {
                    lost(&format!("gave up: {error}"));
                }
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn queries_are_sent_by_a_thread_with_a_known_name() {
        let runtime = DedicatedRuntime::new().unwrap();
        let name = runtime.run(async { std::thread::current().name().map(str::to_owned) }).await.unwrap();
        assert_eq!(name.as_deref(), Some(THREAD_NAME));
    }
}
