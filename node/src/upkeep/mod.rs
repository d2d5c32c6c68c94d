//! Background tasks of a node.

mod context;
mod destinations;
mod job_contexts;
mod log_copies;
mod maintenance;
mod memory;
mod merge;
pub(crate) mod recall;
mod settings;
mod store_usage;
mod verification;

use crate::flush::Flusher;
use crate::ingest::read_only::ReadOnlySwitch;
use crate::shard::ShardHandle;
use futures::future::join_all;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tidemark_model::cluster::member::NodeId;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

pub(crate) use context::TaskContext;
pub(crate) use job_contexts::JobContexts;
pub(crate) use settings::SettingsCache;

/// Timeout for a shard to count the blocks of the journal.
const RECOVER_WITHIN: Duration = Duration::from_secs(3600);
/// Length of an outage of the store after which a stopping node gives up its flushes.
const LAST_RETRIES: Duration = Duration::from_secs(1);

pub(crate) struct BackgroundTasks {
    flusher: Arc<Flusher>,
    flushing: JoinHandle<()>,
    others: Vec<JoinHandle<()>>,
}

impl BackgroundTasks {
    /// Starts the tasks. They end with `stop`. `recovered` is set once the shards have counted the journal.
    pub(crate) fn start(context: &TaskContext, recovered: Arc<AtomicBool>, stop: &CancellationToken) -> Self {
        let TaskContext { config, clock, resources, shards, anti_entropy, history, .. } = context;
        let flusher = Arc::new(Flusher::new(context));
        let flushing = tokio::spawn({
            let flusher = Arc::clone(&flusher);
            let stop = stop.clone();
            async move { flusher.run(stop).await }
        });
        let mut others = vec![
            tokio::spawn(recover(config.id.clone(), shards.clone(), recovered)),
            tokio::spawn(recall::recall_last_minutes(context.clone())),
            tokio::spawn(memory::MemoryMonitor::new(context).run(stop.clone())),
            tokio::spawn(merge::TableMerger::new(context).run(stop.clone())),
            tokio::spawn({
                let context = context.clone();
                async move { context.history.follow_commits(&context).await }
            }),
            tokio::spawn({
                let history = Arc::clone(history);
                async move { history.find_unlisted_sites().await }
            }),
            tokio::spawn({
                let history = Arc::clone(history);
                async move { history.follow_records().await }
            }),
            tokio::spawn(Arc::clone(&context.past_orders).follow_commits()),
            tokio::spawn(maintenance::DayMaintainer::new(context).run(stop.clone())),
            tokio::spawn(store_usage::StoreMeter::new(context).run()),
            tokio::spawn(Arc::clone(anti_entropy).run(stop.clone())),
            tokio::spawn({
                let (resources, anti_entropy) = (Arc::clone(resources), Arc::clone(anti_entropy));
                ReadOnlySwitch { resources, anti_entropy, min_owners: config.min_owners }.run(stop.clone())
            }),
        ];
        let acceptance = Arc::clone(&context.acceptance);
        others.push(tokio::spawn(acceptance.run(
            Arc::clone(&context.peers),
            context.view.clone(),
            Arc::clone(clock),
        )));
        others.push(tokio::spawn(Arc::clone(&context.regions).run()));
        others.push(tokio::spawn(Arc::clone(&context.settings).follow()));
        others.push(tokio::spawn(log_copies::delete_old(context.clone())));
        others.push(tokio::spawn(settings::erase_removed_sites(context.clone())));
        others.push(tokio::spawn(settings::forget_erased_sites(context.clone())));
        let tables = maintenance::PublisherTask::new(context);
        others.extend(tables.map(|tables| tokio::spawn(tables.run(stop.clone()))));
        let verifier = verification::CommitVerifier::new(context);
        others.extend(verifier.map(|verifier| tokio::spawn(verifier.run(stop.clone()))));
        let destinations = config.destinations.iter();
        let destinations =
            destinations.map(|destination| destinations::DestinationTask::new(context, &**destination));
        others.extend(destinations.map(|task| tokio::spawn(task.run(stop.clone()))));
        Self { flusher, flushing, others }
    }

    /// Flushes closed buckets until `within` has passed or the store is away, and ends the tasks.
    pub(crate) async fn finish(self, within: Duration) {
        for task in &self.others {
            task.abort();
        }
        let cut_off = CancellationToken::new();
        let flushing = async {
            let _ = self.flushing.await;
            self.flusher.finish(cut_off.clone()).await;
        };
        // A flush in progress would retry for all of that time, and a restart would keep senders waiting.
        let store_is_away = async {
            while self.flusher.history.outage().is_none_or(|outage| outage.since.elapsed() < LAST_RETRIES) {
                tokio::time::sleep(LAST_RETRIES / 10).await;
            }
        };
        let has_finished = tokio::select! {
            biased;
            flushed = tokio::time::timeout(within, flushing) => flushed.is_ok(),
            () = store_is_away => false,
        };
        if !has_finished {
            tracing::info!("stopped with unflushed buckets in the journal");
        }
        self.flusher.history.save_known_records().await;
    }
}

/// Sets `recovered` once the shards have counted the blocks of the journal.
async fn recover(node: NodeId, shards: Vec<ShardHandle>, recovered: Arc<AtomicBool>) {
    let started = Instant::now();
    // A shard replies after it was rebuilt.
    let counted = join_all(shards.iter().map(|shard| shard.usage(None, RECOVER_WITHIN))).await;
    let rows: u64 = counted.iter().flatten().map(|usage| usage.rows).sum();
    recovered.store(true, Ordering::Relaxed);
    tracing::info!(%node, rows, took = ?started.elapsed(), "counted the blocks of the journal");
}

/// Returns the pause after a pass over the whole catalog. That of two busy years has a million entries, and gets a hundredth of the time.
fn pause_after(took: Duration, usual: Duration) -> Duration {
    (took * 100).clamp(usual, usual * 10)
}
