//! Monitors the flow of events through the cluster. All watchers share one poll of the nodes per second.
//!
//! Nodes are polled only while a client watches, or Prometheus scrapes. The last samples are kept, so that occasional single reports have
//! rates as well.

mod json;
mod stages;
#[cfg(test)]
mod tests;

pub(crate) use json::FlowJson;

use crate::admission::Permit;
use crate::cluster::fanout::{Deadline, call_all};
use crate::cluster::regions::Regions;
use crate::cluster::routing::Peer;
use crate::health::{self, SampleWindow};
use crate::metrics::CoordinatorMetrics;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tidemark_model::cluster::member::{Role, View};
use tidemark_model::cluster::placement::{Placement, Replication};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::Clock;
use tidemark_proto::v1;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time limit for a node's status. A node that exceeds it is reported as a member without status.
const STATUS_TIMEOUT: Duration = Duration::from_millis(900);
const DEFAULT_INTERVAL: Duration = Duration::from_secs(1);
const MIN_INTERVAL: Duration = Duration::from_millis(200);
const MAX_INTERVAL: Duration = Duration::from_secs(60);
const MAX_WATCHERS: usize = 1_000;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FlowError {
    /// Correct it.
    #[error("every_ms: {0} is out of range: give 200 to 60000, or 0 for the default, 1000")]
    InvalidInterval(u32),
    /// Retry later, or use another coordinator.
    #[error("{MAX_WATCHERS} clients watch the flow already: close some, or use another coordinator")]
    TooManyWatchers,
    /// Reconnect, to another coordinator or later.
    #[error("the coordinator is stopping: reconnect")]
    Stopping,
}

/// Newest report; `None` before the first one.
type LatestFlow = Option<Arc<v1::Flow>>;

/// Serves reports to watchers.
pub(crate) struct FlowMonitor {
    poller: Arc<FlowPoller>,
    /// Runs while at least one watcher exists.
    task: Mutex<Weak<PollTask>>,
    permits: Arc<Semaphore>,
    shutdown: CancellationToken,
}

struct FlowPoller {
    regions: Arc<Regions>,
    clock: Arc<dyn Clock>,
    shards: ShardCount,
    replication: Replication,
    samples: Mutex<SampleWindow>,
    metrics: CoordinatorMetrics,
}

/// Task that polls the nodes until this is dropped.
struct PollTask {
    reports: watch::Receiver<LatestFlow>,
    _task: AbortOnDropHandle<()>,
}

impl FlowMonitor {
    pub(crate) fn new(
        regions: Arc<Regions>,
        clock: Arc<dyn Clock>,
        (shards, replication): (ShardCount, Replication),
        metrics: CoordinatorMetrics,
        shutdown: CancellationToken,
    ) -> Self {
        let samples = Mutex::default();
        Self {
            poller: Arc::new(FlowPoller { regions, clock, shards, replication, samples, metrics }),
            task: Mutex::default(),
            permits: Arc::new(Semaphore::new(MAX_WATCHERS)),
            shutdown,
        }
    }

    /// Returns a feed of reports: the first one at once, then one per interval. An interval of 0 means 1,000 ms.
    ///
    /// # Errors
    /// If the interval is out of range, or too many clients watch.
    pub(crate) fn watch(&self, every_ms: u32) -> Result<FlowFeed, FlowError> {
        let interval = match every_ms {
            0 => DEFAULT_INTERVAL,
            ms => Duration::from_millis(ms.into()),
        };
        if !(MIN_INTERVAL..=MAX_INTERVAL).contains(&interval) {
            return Err(FlowError::InvalidInterval(every_ms));
        }
        let permit = Arc::clone(&self.permits).try_acquire_owned().map_err(|_| FlowError::TooManyWatchers)?;
        let task = self.task();
        Ok(FlowFeed {
            reports: task.reports.clone(),
            last: None,
            interval,
            due: Instant::now(),
            shutdown: self.shutdown.clone(),
            _permit: Permit::new(permit, &self.poller.metrics.flow_watchers),
            _task: task,
        })
    }

    /// Returns the running poll task, and starts it if necessary.
    fn task(&self) -> Arc<PollTask> {
        let mut task = self.task.lock();
        task.upgrade().unwrap_or_else(|| {
            let (publisher, reports) = watch::channel(None);
            let polling = tokio::spawn(Arc::clone(&self.poller).run(publisher));
            let started = Arc::new(PollTask { reports, _task: AbortOnDropHandle::new(polling) });
            *task = Arc::downgrade(&started);
            started
        })
    }
}

impl FlowPoller {
    async fn run(self: Arc<Self>, publisher: watch::Sender<LatestFlow>) {
        let mut placed: Option<(Arc<View>, v1::PlacementReply)> = None;
        loop {
            let started = Instant::now();
            let flow = self.report(&mut placed).await;
            publisher.send_replace(Some(Arc::new(flow)));
            sleep_until(started + POLL_INTERVAL).await;
        }
    }

    /// Polls all nodes. `placed` caches the placement of the last view.
    async fn report(&self, placed: &mut Option<(Arc<View>, v1::PlacementReply)>) -> v1::Flow {
        let view = Arc::clone(self.regions.own.peers.routing().view());
        let placement = match placed {
            Some((placed_view, placement)) if *placed_view == view => placement.clone(),
            _ => {
                let placement = Placement::of(&view, self.shards, self.replication).to_wire();
                *placed = Some((Arc::clone(&view), placement.clone()));
                placement
            }
        };
        let mut statuses = self.statuses(&view).await;
        let members = view.members().iter().map(|member| {
            let status = statuses.remove(member.id.as_str()).filter(|_| member.role == Role::Node);
            v1::Member { status, ..member.to_wire() }
        });
        let mut flow = v1::Flow {
            time_ms: self.clock.now().as_unix_ms(),
            stages: Vec::new(),
            findings: Vec::new(),
            is_judged: true,
            members: members.collect(),
            missing: view.failed().iter().map(ToString::to_string).collect(),
            placement: Some(placement),
            differences: self.regions.differences(),
        };
        let mut samples = self.samples.lock();
        samples.push(Instant::now(), &flow.members, self.metrics.own_counters());
        let recent = samples.recent();
        flow.findings = health::judge(&flow, &recent, &samples.last_minute());
        flow.stages = stages::stages(&flow, &recent);
        flow
    }

    /// Returns the status of each node that replies in time, by name.
    async fn statuses(&self, view: &View) -> BTreeMap<String, v1::StatusReply> {
        let deadline = Deadline::after(STATUS_TIMEOUT);
        let nodes: Vec<Peer> = view.nodes().map(Peer::of).collect();
        let calls = nodes.iter().map(|node| {
            let client = self.regions.own.peers.cluster(&node.address);
            let request = deadline.request(v1::StatusRequest {});
            async move { Ok(client?.status(request).await?.into_inner()) }
        });
        let replies = call_all(calls, deadline, |_| false).await;
        let names = view.nodes().map(|node| node.id.to_string());
        names.zip(replies).filter_map(|(name, reply)| Some((name, reply.ok()?))).collect()
    }
}

/// Reports for one watcher. A slow watcher skips reports; nothing is queued.
pub(crate) struct FlowFeed {
    reports: watch::Receiver<LatestFlow>,
    last: LatestFlow,
    interval: Duration,
    due: Instant,
    shutdown: CancellationToken,
    _permit: Permit,
    _task: Arc<PollTask>,
}

impl FlowFeed {
    /// Waits for the next report.
    ///
    /// # Errors
    /// If the coordinator stops.
    pub(crate) async fn next(&mut self) -> Result<Arc<v1::Flow>, FlowError> {
        let last = &self.last;
        let due = self.due;
        let is_new = |report: &LatestFlow| match (report, last) {
            (Some(report), Some(last)) => !Arc::ptr_eq(report, last),
            (report, _) => report.is_some(),
        };
        let next = async {
            sleep_until(due).await;
            self.reports.wait_for(is_new).await.ok()?.clone()
        };
        let next = self.shutdown.run_until_cancelled(next).await.flatten();
        let next = next.ok_or(FlowError::Stopping)?;
        self.last = Some(Arc::clone(&next));
        // Slightly early, so that the feed does not miss a report and wait for the next one.
        self.due = Instant::now() + self.interval * 9 / 10;
        Ok(next)
    }
}
