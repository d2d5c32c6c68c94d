//! Measures the size of history, the free space of its folder and the lag of merges, for the metrics.

use super::context::TaskContext;
use super::{JobContexts, pause_after};
use crate::committed::history::NodeHistory;
use crate::metrics::NodeMeter;
use crate::replication::routing::ShardRouting;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::catalog::usage::StoreUsage;
use tidemark_history::jobs::merge;
use tidemark_history::retention::Retention;
use tidemark_history::store::StoreLocation;
use tidemark_model::data::time::Clock;
use tidemark_server::work;
use tokio::sync::watch;
use tokio::time::Instant;

const MEASURE_EVERY: Duration = Duration::from_secs(10);
/// Interval until history is loaded.
const WAIT_EVERY: Duration = Duration::from_secs(1);

pub(super) struct StoreMeter {
    history: Arc<NodeHistory>,
    clock: Arc<dyn Clock>,
    retention: Retention,
    job_contexts: JobContexts,
    routing: watch::Receiver<Arc<ShardRouting>>,
    /// `None` for a store in a cloud.
    folder: Option<PathBuf>,
    meter: NodeMeter,
}

struct DiskSpace {
    total_bytes: u64,
    free_bytes: u64,
}

impl StoreMeter {
    pub(super) fn new(context: &TaskContext) -> Self {
        let folder = match context.config.store_location() {
            StoreLocation::Folder(folder) => Some(folder),
            _ => None,
        };
        Self {
            history: Arc::clone(&context.history),
            clock: Arc::clone(&context.clock),
            retention: context.config.retention.or_default(),
            job_contexts: context.job_contexts.clone(),
            routing: context.resources.routing.clone(),
            folder,
            meter: context.meter.clone(),
        }
    }

    /// Updates the metrics, without end.
    pub(super) async fn run(self) {
        loop {
            let Some(history) = self.history.catalog().map(|catalog| catalog.current()) else {
                tokio::time::sleep(WAIT_EVERY).await;
                continue;
            };
            let now = self.clock.now();
            let began = Instant::now();
            // The catalog tells, so a merge that hangs or never starts shows as well.
            let schedule = self
                .job_contexts
                .get()
                .map(|context| self.job_contexts.schedule(&context, &self.routing.borrow()));
            let catalog = Arc::clone(&history);
            let due = work::run(move || merge::due_since(&catalog, &schedule?)).await;
            self.meter.merge_due_since_timestamp_seconds.set(due.map_or(0, |time| time.as_unix_ms() / 1000));
            // During an outage the folder may be an empty mount point on another disk.
            let folder = self.folder.clone().filter(|_| self.history.outage().is_none());
            let measure = move || (StoreUsage::of(&history, now), folder.as_deref().and_then(disk_space));
            let (usage, disk) = work::run(measure).await;
            let daily = usage.daily.unwrap_or_default();
            let days_left = disk.as_ref().and_then(|disk| usage.days_left(disk.free_bytes, &self.retention));
            let full = days_left.map(|days| now.plus(Duration::from_hours(24 * days)));
            let meter = &self.meter;
            meter.store_bytes.set(usage.total.bytes());
            meter.store_events.set(usage.total.events);
            meter.store_day_bytes.set(daily.bytes());
            meter.store_day_events.set(daily.events);
            meter.store_final_bytes.set(usage.final_bytes(&self.retention).unwrap_or(0));
            meter.store_disk_bytes.set(disk.as_ref().map_or(0, |disk| disk.total_bytes));
            meter.store_disk_free_bytes.set(disk.as_ref().map_or(0, |disk| disk.free_bytes));
            meter.store_full_timestamp_seconds.set(full.map_or(0, |time| time.as_unix_ms() / 1000));
            tokio::time::sleep(pause_after(began.elapsed(), MEASURE_EVERY)).await;
        }
    }
}

fn disk_space(folder: &Path) -> Option<DiskSpace> {
    let disk = rustix::fs::statvfs(folder).ok()?;
    Some(DiskSpace {
        total_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
        free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
    })
}
