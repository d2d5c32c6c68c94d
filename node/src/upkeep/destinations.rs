//! Exports committed events to a destination.
//!
//! The division of the segments is a function of the placement. A node that takes over continues at the cursor in the store. If two nodes
//! export a segment at once, the destination gets the same events with the same ids.

use super::context::TaskContext;
use super::settings::KnownSettings;
use crate::committed::commit_snapshot::CommitSnapshot;
use crate::committed::history::NodeHistory;
use crate::replication::routing::ShardRouting;
use std::sync::Arc;
use tidemark_history::export::{Destination, Exporter, ExporterParts, Observer, Step};
use tidemark_history::store::paths::BucketSegment;
use tidemark_model::data::blocks::sharding::{ShardCount, page_hash};
use tidemark_model::owner::Settings;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub(super) struct DestinationTask {
    name: String,
    shards: ShardCount,
    history: Arc<NodeHistory>,
    routing: watch::Receiver<Arc<ShardRouting>>,
    settings: watch::Receiver<Option<KnownSettings>>,
    /// Number of the version of the settings that the exporter has.
    version: Option<u64>,
    exporter: Box<dyn Exporter>,
}

impl DestinationTask {
    pub(super) fn new(context: &TaskContext, destination: &dyn Destination) -> Self {
        let name = destination.name().to_string();
        let parts = ExporterParts {
            store: context.history.store().clone(),
            shards: context.config.shards,
            clock: Arc::clone(&context.clock),
            observer: context.meter.flow().destination(&name) as Arc<dyn Observer>,
            seed: context.history.new_attempt(),
        };
        Self {
            name,
            shards: context.config.shards,
            history: Arc::clone(&context.history),
            routing: context.resources.routing.clone(),
            settings: context.settings.newest.subscribe(),
            version: None,
            exporter: destination.exporter(parts),
        }
    }

    pub(super) async fn run(mut self, stop: CancellationToken) {
        let exporting = async {
            // Until then, no site is known to be removed.
            _ = self.settings.wait_for(Option::is_some).await;
            let mut committed = self.history.watch();
            let mut is_outdated = true;
            loop {
                if is_outdated {
                    self.update(&mut committed);
                }
                is_outdated = match self.exporter.step().await {
                    Step::Continue => false,
                    Step::Wait(delay) => {
                        tokio::time::sleep(delay).await;
                        false
                    }
                    Step::Idle => tokio::select! {
                        Ok(()) = committed.changed() => true,
                        Ok(()) = self.routing.changed() => true,
                        else => return,
                    },
                };
                let has_changed = [committed.has_changed(), self.routing.has_changed()];
                is_outdated |= has_changed.into_iter().any(|changed| changed.unwrap_or(true));
                is_outdated |= self.version != Some(self.newest_settings().version.number);
            }
        };
        stop.run_until_cancelled(exporting).await;
    }

    fn newest_settings(&self) -> Arc<Settings> {
        self.settings.borrow().as_ref().map(|known| Arc::clone(&known.settings)).unwrap_or_default()
    }

    fn update(&mut self, committed: &mut watch::Receiver<Arc<CommitSnapshot>>) {
        let snapshot = Arc::clone(&committed.borrow_and_update());
        let routing = Arc::clone(&self.routing.borrow_and_update());
        let settings = self.newest_settings();
        self.version = Some(settings.version.number);
        let shards = self.shards;
        let name = &self.name;
        let is_mine = |segment: &BucketSegment| {
            let shard = shards.shard_of(page_hash(name, &segment.stem()));
            routing.rank(shard) == Some(0)
        };
        if let Some(history) = snapshot.history() {
            self.exporter.update(history, &settings, &is_mine);
        }
    }
}
