//! Merges the closed tables of each bucket, which its shards have handed over one by one.

use super::context::TaskContext;
use crate::committed::closed_tables::SizedTable;
use crate::committed::history::NodeHistory;
use crate::ingest::admission::Admission;
use crate::shard::ShardResources;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::reader::ShardSet;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::frame::ClosedTable;
use tidemark_model::data::time::{BucketStart, Clock};
use tokio_util::sync::CancellationToken;

pub(super) struct TableMerger {
    resources: Arc<ShardResources>,
    history: Arc<NodeHistory>,
    admission: Arc<Admission>,
    clock: Arc<dyn Clock>,
    keep: Duration,
    /// Used memory from which nothing is merged, because a merged table is a copy at first.
    most_bytes: u64,
}

impl TableMerger {
    pub(super) fn new(context: &TaskContext) -> Self {
        Self {
            resources: Arc::clone(&context.resources),
            history: Arc::clone(&context.history),
            admission: Arc::clone(&context.admission),
            clock: Arc::clone(&context.clock),
            keep: context.config.keep,
            most_bytes: context.config.memory_budget_bytes / 5 * 4,
        }
    }

    /// Merges tables after each change of the commits, until `stop`.
    pub(super) async fn run(self, stop: CancellationToken) {
        let mut changes = self.history.watch();
        let merging = async {
            while changes.changed().await.is_ok() {
                while let Some(sources) = self.next_merge() {
                    self.merge(sources).await;
                }
            }
        };
        stop.run_until_cancelled(merging).await;
    }

    fn next_merge(&self) -> Option<Vec<Arc<SizedTable>>> {
        if self.admission.memory_used_bytes() >= self.most_bytes {
            return None;
        }
        let first_kept = BucketStart::containing(self.clock.now().minus(self.keep));
        let committed = self.history.committed();
        let uncommitted = self.resources.journal.buckets();
        for shards in self.shard_groups() {
            for (start, tables) in committed.tables().iter().filter(|(start, _)| *start >= first_kept) {
                let sources = tables.next_merge(&shards);
                // A large bucket takes many commits. Merging after each of them would copy its events several times.
                let mut awaited = uncommitted
                    .iter()
                    .filter(|(bucket, shard, _)| *bucket == start && shards.contains(*shard));
                if !sources.is_empty() && awaited.all(|(_, shard, _)| tables.has_events_in(*shard)) {
                    return Some(sources);
                }
            }
        }
        None
    }

    /// Groups this node's shards by the owners that are asked before it. A query that needs only some shards of a table copies them, and the shards
    /// of a group fail over together. Those that the node answers for anyway come first.
    fn shard_groups(&self) -> Vec<ShardSet> {
        let routing = Arc::clone(&self.resources.routing.borrow());
        let mut groups: BTreeMap<Vec<u64>, Vec<ShardId>> = BTreeMap::new();
        for shard in self.resources.rules.shards.shards() {
            if let Some(rank) = routing.rank(shard) {
                groups.entry(routing.writers(shard)[..rank].to_vec()).or_default().push(shard);
            }
        }
        groups.into_values().map(|shards| shards.into_iter().collect()).collect()
    }

    async fn merge(&self, sources: Vec<Arc<SizedTable>>) {
        let merge = move || {
            let tables: Vec<&ClosedTable> = sources.iter().map(|source| &source.table).collect();
            let merged = ClosedTable::merge(&tables).map(SizedTable::merged);
            (sources, merged)
        };
        if let (sources, Some(merged)) = tidemark_server::work::run_on_own_thread(merge).await {
            self.history.hand_over.replace_tables(&sources, merged).await;
        }
    }
}
