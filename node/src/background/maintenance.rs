//! Runs compaction and retention periodically, and updates the tables for other engines.

use super::compactors::Compactors;
use super::context::TaskContext;
use crate::history::NodeHistory;
use crate::metrics::NodeMeter;
use crate::routing::ShardRouting;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::compact::{self, Compactor};
use tidemark_history::flat_files::{FlatFiles, Publisher};
use tidemark_history::retention::{GARBAGE_AFTER, Retention};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::Clock;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Interval of looking for changes that tables lack. Nodes commit their buckets within seconds of each other, and one version can have all of them.
const UPDATE_TABLES_EVERY: Duration = Duration::from_secs(10);
const RETAIN_EVERY: Duration = Duration::from_secs(3600);

pub(super) struct DayMaintainer {
    history: Arc<NodeHistory>,
    clock: Arc<dyn Clock>,
    compactors: Compactors,
    compact_after: Duration,
    retention: Retention,
    routing: watch::Receiver<Arc<ShardRouting>>,
    meter: NodeMeter,
}

impl DayMaintainer {
    pub(super) fn new(context: &TaskContext) -> Self {
        Self {
            history: Arc::clone(&context.history),
            clock: Arc::clone(&context.clock),
            compactors: context.compactors.clone(),
            compact_after: context.config.compact_after,
            retention: context.config.retention,
            routing: context.resources.routing.clone(),
            meter: context.meter.clone(),
        }
    }

    pub(super) async fn run(self, stop: CancellationToken) {
        let mut retained: Option<Instant> = None;
        while !stop.is_cancelled() {
            // One node does this for the cluster. If two do, the work of one is wasted, without further harm.
            let maintains = self.routing.borrow().is_maintainer();
            if let Some(compactor) = self.compactors.get().filter(|_| maintains) {
                self.compact(&compactor, &stop).await;
                if retained.is_none_or(|at| at.elapsed() >= RETAIN_EVERY) {
                    retained = Some(Instant::now());
                    self.retain(&compactor, &stop).await;
                }
            }
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                () = tokio::time::sleep(LOOK_EVERY) => {}
            }
        }
    }

    async fn compact(&self, compactor: &Compactor, stop: &CancellationToken) {
        let committed = self.history.committed();
        let Some(history) = committed.history() else { return };
        let due = compact::plan(history, self.clock.now(), Some(self.compact_after));
        for day in due {
            tokio::select! {
                biased;
                compacted = compactor.compact(day) => match compacted {
                    Ok(compacted) => self.replaced(usize::from(compacted.is_some())).await,
                    Err(error) => {
                        self.meter.store_failures.inc();
                        tracing::warn!(%error, %day, "cannot compact a day; retrying later");
                        return;
                    }
                },
                () = stop.cancelled() => return,
            }
        }
    }

    async fn retain(&self, compactor: &Compactor, stop: &CancellationToken) {
        let retaining = async {
            let expired = compactor.expire(&self.retention).await.map_err(|error| error.to_string())?;
            self.replaced(expired.map_or(0, |record| record.days().count())).await;
            let merged = compactor.merge_months(&self.retention).await.map_err(|error| error.to_string())?;
            self.replaced(merged).await;
            let garbage =
                compactor.collect_garbage(GARBAGE_AFTER).await.map_err(|error| error.to_string())?;
            if !garbage.paths.is_empty() {
                tracing::info!(
                    objects = garbage.paths.len(),
                    bytes = garbage.bytes,
                    "deleted unused objects"
                );
            }
            Ok::<_, String>(())
        };
        tokio::select! {
            biased;
            retained = retaining => if let Err(error) = retained {
                self.meter.store_failures.inc();
                tracing::warn!(%error, "cannot delete expired data; retrying later");
            },
            () = stop.cancelled() => {}
        }
    }

    async fn replaced(&self, days: usize) {
        self.history.publish().await;
        self.meter.replaced_days.add(days as u64);
    }
}

/// Calls the publisher after each change of history.
pub(super) struct PublisherTask {
    history: Arc<NodeHistory>,
    compactors: Compactors,
    publisher: Arc<dyn Publisher>,
    schema: Arc<Schema>,
    routing: watch::Receiver<Arc<ShardRouting>>,
    meter: NodeMeter,
}

impl PublisherTask {
    /// Returns `None` without a publisher.
    pub(super) fn new(context: &TaskContext) -> Option<Self> {
        context.config.publisher.clone().map(|publisher| Self {
            history: Arc::clone(&context.history),
            compactors: context.compactors.clone(),
            publisher,
            schema: Arc::clone(&context.config.schema),
            routing: context.resources.routing.clone(),
            meter: context.meter.clone(),
        })
    }

    pub(super) async fn run(self, stop: CancellationToken) {
        let mut done = None;
        while !stop.is_cancelled() {
            let current = self.history.catalog().map(|catalog| catalog.current());
            let is_done = match (&done, &current) {
                (Some(done), Some(current)) => Arc::ptr_eq(done, current),
                _ => false,
            };
            // One node does this for the cluster. If two do, the work of one is wasted, without further harm.
            let maintains = self.routing.borrow().is_maintainer();
            if let Some(compactor) = self.compactors.get().filter(|_| maintains && !is_done) {
                let files = FlatFiles::new(compactor, Arc::clone(&self.schema));
                tokio::select! {
                    biased;
                    published = self.publisher.publish(&files) => match published {
                        Ok(()) => done = current,
                        Err(error) => {
                            self.meter.store_failures.inc();
                            tracing::warn!(%error, "cannot update tables; retrying later");
                        }
                    },
                    () = stop.cancelled() => return,
                }
            }
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                () = tokio::time::sleep(UPDATE_TABLES_EVERY) => {}
            }
        }
    }
}
