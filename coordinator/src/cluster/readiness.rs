//! Readiness of the coordinator: the ability to return complete answers.
//!
//! The coordinator is ready if the reachable nodes have all shards. A coordinator that is stopping is never ready.

use crate::cluster::fanout::{Deadline, NodeFailure, call_all};
use crate::cluster::peers::Peers;
use crate::cluster::regions::Regions;
use crate::cluster::routing::Peer;
use serde::Serialize;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which a report is cached. Nodes are probed at most once in this time.
const REPORT_TTL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct UnreadyNode {
    node: String,
    reason: String,
}

/// Result of probing all nodes.
#[derive(Clone, Debug)]
pub(crate) struct ReadinessReport {
    pub(crate) nodes: usize,
    pub(crate) unready: Vec<UnreadyNode>,
    /// Number of shards without a reachable reader.
    pub(crate) missing_shards: usize,
    /// True if another region can answer instead.
    has_other_region: bool,
}

impl ReadinessReport {
    /// Returns `true` if every shard has a reachable reader, even if some nodes do not answer, or if another region can answer.
    pub(crate) fn is_ready(&self) -> bool {
        self.missing_shards == 0 || self.has_other_region
    }
}

/// Probes the nodes, at most once per [`REPORT_TTL`].
pub(crate) struct Readiness {
    regions: Arc<Regions>,
    shutdown: CancellationToken,
    last: Mutex<Option<(Instant, ReadinessReport)>>,
}

impl Readiness {
    pub(crate) fn new(regions: Arc<Regions>, shutdown: CancellationToken) -> Self {
        Self { regions, shutdown, last: Mutex::new(None) }
    }

    /// Returns `true` once the coordinator is stopping, so that load balancers stop sending requests.
    pub(crate) fn is_stopping(&self) -> bool {
        self.shutdown.is_cancelled()
    }

    /// Returns `true` if `/readyz` responds with 200. gRPC health reports the same.
    pub(crate) async fn is_ready(&self) -> bool {
        !self.is_stopping() && self.report().await.is_ready()
    }

    /// Returns the cached report, or probes all nodes.
    pub(crate) async fn report(&self) -> ReadinessReport {
        // Held while probing, so that concurrent callers share one probe.
        let mut last = self.last.lock().await;
        if let Some((at, report)) = last.as_ref()
            && at.elapsed() < REPORT_TTL
        {
            return report.clone();
        }
        let report = self.probe().await;
        *last = Some((Instant::now(), report.clone()));
        report
    }

    async fn probe(&self) -> ReadinessReport {
        let peers = &self.regions.own.peers;
        let routing = peers.routing();
        let nodes: Vec<Peer> = routing.view().nodes().map(Peer::of).collect();
        let probes = nodes.iter().map(|node| probe_node(peers, node));
        let replies = call_all(probes, Deadline::after(PROBE_TIMEOUT), |_| false).await;
        let mut reachable = BTreeSet::new();
        let mut unready = Vec::new();
        for (node, reply) in nodes.iter().zip(replies) {
            match reply {
                Ok(()) => _ = reachable.insert(node),
                Err(NodeFailure { reason, .. }) => {
                    unready.push(UnreadyNode { node: node.to_string(), reason })
                }
            }
        }
        let is_missing =
            |&shard: &u32| !routing.readers(shard).iter().any(|reader| reachable.contains(&**reader));
        ReadinessReport {
            nodes: nodes.len(),
            unready,
            missing_shards: routing.shards().filter(is_missing).count(),
            has_other_region: !self.regions.reachable().is_empty(),
        }
    }
}

/// Checks that a node replies. Its status is ignored: a leaving node is not ready, but answers for its shards until other nodes have them, and a
/// joining node is a reader of no shard.
async fn probe_node(peers: &Peers, node: &Peer) -> Result<(), NodeFailure> {
    let mut client = HealthClient::new(peers.link(&node.address)?);
    client.check(HealthCheckRequest::default()).await?;
    Ok(())
}
