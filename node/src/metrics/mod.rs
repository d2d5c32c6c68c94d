//! Metrics of a node.

mod destinations;
mod flow;
mod last_hour;
mod table;

pub use table::{DestinationSeries, NodeSeries, RegionSeries};

use flow::FlowMeter;
use last_hour::LastHour;
use parking_lot::Mutex;
use std::ops::Deref;
use std::sync::Arc;
use tidemark_history::catalog::commit::CommitRecord;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::cluster::region::RegionName;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::shard::ApplyOutcome;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1::{self, IgnoredWhy, Reason, RefusalReason};
use tidemark_server::metrics::{Registered, Registry};

/// Metrics of all nodes of a process. Created once per registry.
#[derive(Clone, Debug)]
pub struct NodeMetrics {
    nodes: Registered<NodeSeries>,
    destinations: Registered<DestinationSeries>,
    regions: Registered<RegionSeries>,
}

impl NodeMetrics {
    /// Creates the metrics and registers them.
    pub fn new(registry: &mut Registry) -> Self {
        Self {
            nodes: NodeSeries::register(registry),
            destinations: DestinationSeries::register(registry),
            regions: RegionSeries::register(registry),
        }
    }

    /// Returns the metrics of one node.
    pub fn of_node(&self, node: &NodeId) -> NodeMeter {
        let series = Arc::new(self.nodes.of([node.as_str()]));
        series.events_rejected.start_at_zero(Reason::ALL.map(Reason::name));
        series.fields_ignored.start_at_zero(IgnoredWhy::ALL.map(IgnoredWhy::name));
        series.live_queries.start_at_zero(["everything", "since", "nothing"]);
        let refusals = (1..).map_while(|number| RefusalReason::try_from(number).ok());
        series.batches_refused.start_at_zero(refusals.map(RefusalReason::name));
        // A node that starts has no fault until its first measurement shows one.
        series.journal_accepting.set(1);
        series.store_up.set(1);
        let flow = Arc::new(FlowMeter::new(node, Arc::clone(&series), self.destinations.clone()));
        NodeMeter {
            series,
            flow,
            last_hour: Arc::default(),
            node: node.as_str().into(),
            regions: self.regions.clone(),
        }
    }
}

impl Default for NodeMetrics {
    fn default() -> Self {
        Self::new(&mut Registry::default())
    }
}

/// Metrics of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct NodeMeter {
    series: Arc<NodeSeries>,
    flow: Arc<FlowMeter>,
    last_hour: Arc<Mutex<LastHour>>,
    node: Arc<str>,
    regions: Registered<RegionSeries>,
}

impl Deref for NodeMeter {
    type Target = NodeSeries;

    fn deref(&self) -> &NodeSeries {
        &self.series
    }
}

impl NodeMeter {
    pub(crate) fn flow(&self) -> &FlowMeter {
        &self.flow
    }

    pub(crate) fn region(&self, region: &RegionName) -> RegionSeries {
        self.regions.of([&self.node, region.as_str()])
    }

    pub(crate) fn applied(&self, applied: &ApplyOutcome) {
        self.events_counted.add(applied.counted.into());
        self.events_duplicate.add(applied.duplicate.into());
        for (reason, &events) in &applied.rejected {
            self.events_rejected.with([&reason.name()]).add(events.into());
        }
    }

    pub(crate) fn flushed(&self, commit: &CommitRecord) {
        self.commits.inc();
        self.committed_rows.add(commit.rows());
        self.committed_blocks.add(commit.blocks());
    }

    pub(crate) fn unflushed(&self, buckets: &[(BucketStart, ShardId, usize)]) {
        self.unflushed_buckets.set(buckets.chunk_by(|a, b| a.0 == b.0).count());
    }

    pub(crate) fn journal(&self, usage: &tidemark_journal::Usage) {
        self.journal_bytes.set(usage.disk_bytes);
        self.journal_blocks.set(usage.blocks);
        self.journal_accepting.set(usage.accepting.is_ok());
        self.journal_limit_bytes.set(usage.limit_bytes.unwrap_or(0));
        // The series is absent if the system does not report the value.
        if let Some(free_bytes) = usage.free_bytes {
            self.disk_free_bytes.with([]).set(free_bytes);
        }
    }

    /// Returns the faults of the last hour. It must be called at least once a minute.
    pub(crate) fn last_hour(
        &self,
        now: EventTime,
        rejoins: u64,
        disk_free_bytes: Option<u64>,
    ) -> v1::NodeFaults {
        let since_start = v1::NodeFaults {
            blocks_lost: self.journal_blocks_lost.since_start(),
            blocks_quarantined: self.blocks_quarantined.since_start(),
            differing_buckets: self.verify_differing_buckets.since_start(),
            shard_restarts: self.shard_restarts.since_start(),
            rejoins,
            disk_loss_bytes: 0,
            evictions_at_edges: self.evictions_at_edges.since_start(),
        };
        self.last_hour.lock().update(now, since_start, disk_free_bytes)
    }
}
