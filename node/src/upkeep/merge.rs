//! Merges the closed tables of each bucket, which its shards have handed over one by one.
//!
//! Owns: the time of merges, and the shards that are merged.
//! Does not own: choosing the tables (`closed_tables`), merging (`tidemark_model::data::bucket`).

use super::context::TaskContext;
use crate::committed::closed_tables::SizedTable;
use crate::committed::history::NodeHistory;
use crate::ingest::admission::Admission;
use crate::shard::ShardResources;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::reader::ShardSet;
use tidemark_model::data::frame::ClosedTable;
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

    /// Returns tables of the shards that this node answers for as their first owner. A query that needs only some shards of a table copies them.
    fn next_merge(&self) -> Option<Vec<Arc<SizedTable>>> {
        if self.admission.memory_used_bytes() >= self.most_bytes {
            return None;
        }
        let routing = Arc::clone(&self.resources.routing.borrow());
        let shards: ShardSet =
            self.resources.rules.shards.shards().filter(|&shard| routing.rank(shard) == Some(0)).collect();
        let first_kept = BucketStart::containing(self.clock.now().minus(self.keep));
        let committed = self.history.committed();
        let kept = committed.tables().iter().filter(|(start, _)| *start >= first_kept);
        kept.map(|(_, tables)| tables.next_merge(&shards)).find(|sources| !sources.is_empty())
    }

    async fn merge(&self, sources: Vec<Arc<SizedTable>>) {
        let resources = Arc::clone(&self.resources);
        let merge = move || {
            let tables: Vec<&ClosedTable> = sources.iter().map(|source| &source.table).collect();
            let merged = ClosedTable::merge(&tables, &resources.rules).map(SizedTable::of);
            (sources, merged)
        };
        if let (sources, Some(merged)) = tidemark_server::work::run_on_own_thread(merge).await {
            self.history.hand_over.replace_tables(&sources, merged).await;
        }
    }
}
