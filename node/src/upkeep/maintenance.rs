//! Takes this node's steps of the conversion and of the merge, applies retention, and updates the tables for other engines.

mod conversion;
mod rules;

use super::context::TaskContext;
use super::job_contexts::JobContexts;
use super::{SettingsCache, pause_after};
use crate::committed::history::NodeHistory;
use crate::metrics::NodeMeter;
use crate::replication::routing::ShardRouting;
use rules::RulesKeeper;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::day::DayStart;
use tidemark_history::jobs::merge::{self, BYTES_PER_EVENT, Schedule};
use tidemark_history::jobs::publish::{HistoryAccess, Publisher};
use tidemark_history::jobs::{self, JobContext};
use tidemark_history::retention::{GARBAGE_AFTER, Retention};
use tidemark_history::rules::StoreRules;
use tidemark_model::cluster::member::MemberState;
use tidemark_model::data::schema::Schema;
use tidemark_server::work::budget::Owner;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Interval of looking for changes that tables lack. Nodes commit their buckets within seconds of each other, and one version can have all of them.
const UPDATE_TABLES_EVERY: Duration = Duration::from_secs(10);
const RETAIN_EVERY: Duration = Duration::from_secs(3600);
/// Interval of reading the rules of other nodes, while these keep more than this node.
const COMPARE_RULES_EVERY: Duration = Duration::from_secs(2);
/// Shortest pause before a failed day is tried again, and that pause as a multiple of the time that the attempt took.
const FAILED_PAUSE: Duration = Duration::from_secs(5);
const FAILED_PAUSE_FACTOR: u32 = 9;

pub(super) struct DayMaintainer {
    history: Arc<NodeHistory>,
    job_contexts: JobContexts,
    rules: RulesKeeper,
    routing: watch::Receiver<Arc<ShardRouting>>,
    meter: NodeMeter,
    /// Days whose step has failed, with the time of their next attempt.
    failed_days: BTreeMap<DayStart, Instant>,
    /// True once the store has the number of the current format.
    has_raised_format: bool,
    /// Unconverted days at the last look.
    days_left: usize,
    /// Time and rules of the last retention.
    retained: Option<(Instant, StoreRules)>,
    read_rules_at: Instant,
    /// Time between two plans without a step.
    pause: Duration,
}

impl DayMaintainer {
    pub(super) fn new(context: &TaskContext) -> Self {
        Self {
            history: Arc::clone(&context.history),
            job_contexts: context.job_contexts.clone(),
            rules: RulesKeeper::new(context),
            routing: context.resources.routing.clone(),
            meter: context.meter.clone(),
            failed_days: BTreeMap::new(),
            has_raised_format: false,
            days_left: 0,
            retained: None,
            read_rules_at: Instant::now(),
            pause: LOOK_EVERY,
        }
    }

    pub(super) async fn run(mut self, stop: CancellationToken) {
        while !stop.is_cancelled() {
            let has_warned = self.rules.announce().await;
            let routing = Arc::clone(&self.routing.borrow());
            // A node that joins may still take itself for the only one.
            let may_delete = has_warned && routing.state() != MemberState::Joining;
            if may_delete {
                self.rules.withdraw_former_rules(&routing.view).await;
            }
            self.note_progress();
            let has_converted = may_delete && self.convert(&routing, &stop).await;
            let has_merged = may_delete && self.merge(&routing, &stop).await;
            // One node does this for the cluster. If two do, the work of one is wasted, without further harm.
            if may_delete && routing.is_maintainer() {
                self.retain_if_due(&stop).await;
            }
            if !has_converted && !has_merged {
                stop.run_until_cancelled(tokio::time::sleep(self.pause)).await;
            }
        }
    }

    /// Takes the steps that are due. Returns true if one of them has succeeded, so that further ones may be.
    async fn merge(&mut self, routing: &ShardRouting, stop: &CancellationToken) -> bool {
        let Some((catalog, context)) = self.history.catalog().cloned().zip(self.job_contexts.get()) else {
            return false;
        };
        let mut schedule = self.schedule(&context, routing);
        let began = Instant::now();
        let days: Vec<DayStart> =
            merge::plan(&catalog.current(), &schedule).iter().map(|step| step.day).collect();
        if days.is_empty() {
            self.pause = pause_after(began.elapsed(), LOOK_EVERY);
            return false;
        }
        // Commits of other nodes that this one has not heard of would count as late, and get parts of their own.
        if stop.run_until_cancelled(self.history.refresh_days(&days)).await != Some(true) {
            return false;
        }
        let history = catalog.current();
        let agreed = self.rules.agreed(&routing.view).await.ok();
        // Only months delete something, so only they wait for rules that cannot be read.
        schedule.keep_raw = agreed.as_ref().map_or(Duration::MAX, |agreed| agreed.retention.raw);
        let context = agreed.and_then(|agreed| self.job_contexts.with_rules(&agreed)).unwrap_or(context);
        let mut has_merged = false;
        for step in merge::plan(&history, &schedule) {
            let began = Instant::now();
            let bytes = step.events.min(schedule.merged_events) * BYTES_PER_EVENT;
            let Ok(_memory) = self.job_contexts.merge_memory.reserve(&Owner::default(), bytes) else { break };
            match stop.run_until_cancelled(merge::run(&context, &history, &step)).await {
                None => break,
                Some(Ok(record)) => {
                    has_merged |= record.is_some();
                    self.replaced(record.map_or(0, |record| record.days().count())).await;
                }
                Some(Err(error)) => {
                    self.meter.store_failures.inc();
                    tracing::warn!(%error, day = %step.day, "cannot compact a day; retrying later");
                    if !error.is_damage() {
                        return false;
                    }
                    self.skip_for_a_while(&[step.day], began);
                }
            }
        }
        has_merged
    }

    fn schedule(&mut self, context: &JobContext, routing: &ShardRouting) -> Schedule {
        self.failed_days.retain(|_, again_at| Instant::now() < *again_at);
        Schedule {
            skipped: self.failed_days.keys().copied().collect(),
            ..self.job_contexts.schedule(context, routing)
        }
    }

    /// Leaves out the days of a failed attempt that `began` then. The more days fail, the longer each waits, so the others keep most of the time.
    fn skip_for_a_while(&mut self, days: &[DayStart], began: Instant) {
        let pause = FAILED_PAUSE.max(began.elapsed() * FAILED_PAUSE_FACTOR);
        let again_at = Instant::now() + pause * (self.failed_days.len() as u32 + 1);
        self.failed_days.extend(days.iter().map(|&day| (day, again_at)));
    }

    /// Applies the agreed rules every hour, and as soon as the last node that has kept more agrees.
    async fn retain_if_due(&mut self, stop: &CancellationToken) {
        let now = Instant::now();
        if now < self.read_rules_at {
            return;
        }
        let view = Arc::clone(&self.routing.borrow().view);
        let agreed = match self.rules.agreed(&view).await {
            Ok(agreed) => agreed,
            Err(error) => {
                self.meter.store_failures.inc();
                tracing::warn!(%error, "cannot delete expired data; retrying later");
                self.read_rules_at = now + RETAIN_EVERY / 60;
                return;
            }
        };
        let is_own = agreed == **self.job_contexts.rules();
        self.read_rules_at = now + if is_own { RETAIN_EVERY } else { COMPARE_RULES_EVERY };
        let is_done = |(at, rules): &(Instant, StoreRules)| *rules == agreed && at.elapsed() < RETAIN_EVERY;
        if self.retained.as_ref().is_some_and(is_done) {
            return;
        }
        if !is_own {
            tracing::warn!(retention = ?agreed.retention, "retention follows a node that keeps more");
        }
        let Some(context) = self.job_contexts.with_rules(&agreed) else { return };
        self.retain(&context, &agreed.retention, stop).await;
        self.retained = Some((now, agreed));
    }

    async fn retain(&self, context: &JobContext, retention: &Retention, stop: &CancellationToken) {
        let retaining = async {
            let expired = jobs::expire(context, retention).await.map_err(|error| error.to_string())?;
            self.replaced(expired.map_or(0, |record| record.days().count())).await;
            let garbage =
                jobs::collect_garbage(context, GARBAGE_AFTER).await.map_err(|error| error.to_string())?;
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

/// Calls the publisher after each change of history or of the settings of owners.
pub(super) struct PublisherTask {
    history: Arc<NodeHistory>,
    job_contexts: JobContexts,
    publisher: Arc<dyn Publisher>,
    settings: Arc<SettingsCache>,
    schema: Arc<Schema>,
    routing: watch::Receiver<Arc<ShardRouting>>,
    meter: NodeMeter,
}

impl PublisherTask {
    /// Returns `None` without a publisher.
    pub(super) fn new(context: &TaskContext) -> Option<Self> {
        context.config.publisher.clone().map(|publisher| Self {
            history: Arc::clone(&context.history),
            job_contexts: context.job_contexts.clone(),
            publisher,
            settings: Arc::clone(&context.settings),
            schema: Arc::clone(&context.config.schema),
            routing: context.resources.routing.clone(),
            meter: context.meter.clone(),
        })
    }

    pub(super) async fn run(self, stop: CancellationToken) {
        let mut done = None;
        while !stop.is_cancelled() {
            let current = self.history.catalog().map(|catalog| catalog.current());
            let current = current.zip(self.settings.known().map(|known| known.settings.version.number));
            let is_done = match (&done, &current) {
                (Some((history, version)), Some(current)) => {
                    Arc::ptr_eq(history, &current.0) && *version == current.1
                }
                _ => false,
            };
            // One node does this for the cluster. If two do, the work of one is wasted, without further harm.
            let maintains = self.routing.borrow().is_maintainer();
            if let Some(context) = self.job_contexts.get().filter(|_| maintains && !is_done) {
                let files = HistoryAccess::new(context, Arc::clone(&self.schema));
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
