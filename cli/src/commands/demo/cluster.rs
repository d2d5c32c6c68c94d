//! Three nodes and a coordinator in one process.

use super::website::Website;
use crate::commands::serve::{ProcessContext, VERSION};
use crate::process::listen::{listen, listen_gossip, local_address};
use crate::settings::access::AccessSettings;
use crate::settings::history::history_in;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tidemark_coordinator::{CoordinatorConfig, RunningCoordinator};
use tidemark_membership::{ClusterConfig, ClusterKey, MembershipConfig, Timing};
use tidemark_model::cluster::member::{MemberState, NodeId, Role, View};
use tidemark_model::data::schema::Schema;
use tidemark_node::{Node, NodeConfig};
use tidemark_server::net::open_files;
use tidemark_server::net::port::Port;
use tidemark_signin::SignInConfig;
use tokio_util::sync::{CancellationToken, DropGuard};

const NAMES: [&str; 3] = ["node-1", "node-2", "node-3"];

const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(20);
/// Above the default, because all servers share one machine, and the first queries meet the writing of the past.
const QUERY_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct DemoCluster {
    nodes: Vec<Node>,
    coordinator: RunningCoordinator,
    /// Stops the nodes when it is dropped. They outlive the coordinator, whose last requests need them.
    stop_nodes: DropGuard,
    /// Stops gossip when the cluster is dropped.
    _gossip: DropGuard,
}

/// Addresses of a cluster, as seen from this machine.
#[derive(Clone, Debug)]
pub(super) struct ClusterAddresses {
    pub(super) nodes: Vec<SocketAddr>,
    pub(super) coordinator: SocketAddr,
}

impl DemoCluster {
    /// Starts a cluster with the first node on `first` and the coordinator on `http`.
    pub(super) async fn start(
        first: SocketAddr,
        http: SocketAddr,
        folder: &Path,
        schema: &Arc<Schema>,
        website: Website,
        shutdown: &CancellationToken,
    ) -> anyhow::Result<Self> {
        let process = ProcessContext::new();
        let nothing = AccessSettings::default();
        nothing.check("--http", http)?;
        let secured = process.secured(&nothing, true)?;
        let metrics = process.node_metrics();
        let membership_metrics = process.membership_metrics();
        let gossip = CancellationToken::new();
        let node_stop = CancellationToken::new();
        let stop_nodes = node_stop.clone().drop_guard();
        let of_node = NodeConfig::default().max_connections;
        // Below the default, because four servers share the limit on open files.
        let of_coordinator = const { NonZeroUsize::new(10_000).unwrap() };
        let [of_node, .., of_coordinator] = open_files::fit([of_node, of_node, of_node, of_coordinator]);
        let mut nodes = Vec::new();
        let mut seeds = Vec::new();
        for (at, name) in NAMES.into_iter().enumerate() {
            let address = if at == 0 { first } else { SocketAddr::new(first.ip(), 0) };
            let listener = listen(address, "--listen").await?;
            let address = local_address(listener.local_addr()?);
            let socket = listen_gossip((SocketAddr::new(address.ip(), 0), false)).await?;
            let config = NodeConfig {
                store: Some(history_in(folder)),
                // All nodes stop together, so there is nothing to hand over.
                drain_timeout: Duration::ZERO,
                max_connections: of_node,
                query_timeout: QUERY_TIMEOUT,
                schema: Arc::clone(schema),
                ..NodeConfig::new(NodeId::new(name)?, address, folder.join(name))
            };
            let membership = MembershipConfig {
                id: config.id.clone(),
                role: Role::Node,
                zone: None,
                address: address.to_string(),
                gossip: socket.local_addr()?,
                seeds: seeds.clone(),
                cluster: ClusterConfig {
                    name: "demo".to_owned(),
                    shards: config.shards,
                    replication: config.replication,
                    schema: config.schema.fingerprint(),
                },
                // Keeps demos on the same machine apart.
                key: ClusterKey::of(&folder.to_string_lossy()),
                timing: Timing::default(),
                folder: None,
                version: VERSION.to_owned(),
            };
            seeds.push(membership.gossip.to_string());
            let membership = process.join(membership, &membership_metrics, socket, &gossip)?;
            let node = process
                .start_node(config, metrics.clone(), listener, membership, &secured, &node_stop)
                .await?;
            nodes.push(node);
        }
        let mut extensions =
            crate::commands::serve::coordinator_extensions(tidemark_alerts::Alerts::new(Vec::new()));
        extensions.push(Arc::new(website));
        let config = CoordinatorConfig {
            http,
            max_connections: of_coordinator,
            max_subscriptions: of_coordinator,
            query_timeout: QUERY_TIMEOUT,
            schema: Arc::clone(schema),
            extensions,
            ..CoordinatorConfig::default()
        };
        let view = nodes[0].view();
        let coordinator = process
            .start_coordinator(
                config,
                SignInConfig::default(),
                Port::Address(http),
                view.clone(),
                &secured,
                shutdown,
            )
            .await?;
        let all = |view: &Arc<View>| {
            view.nodes().filter(|node| node.state == MemberState::Active).count() == NAMES.len()
        };
        let mut view = view;
        let met = tokio::time::timeout(DISCOVERY_TIMEOUT, view.wait_for(all)).await;
        if met.is_err() {
            anyhow::bail!("the demo's nodes did not find each other within {DISCOVERY_TIMEOUT:?}");
        }
        Ok(Self { nodes, coordinator, stop_nodes, _gossip: gossip.drop_guard() })
    }

    pub(super) fn addresses(&self) -> ClusterAddresses {
        ClusterAddresses {
            nodes: self.nodes.iter().map(|node| local_address(node.address())).collect(),
            coordinator: local_address(self.coordinator.address()),
        }
    }

    pub(super) async fn stopped(self) {
        self.coordinator.stopped().await;
        drop(self.stop_nodes);
        for node in self.nodes {
            node.stopped().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::data::time::EventTime;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn a_port_that_is_taken_is_an_error_that_names_the_flag() {
        let any = "127.0.0.1:0".parse().unwrap();
        let holder = TcpListener::bind(any).await.unwrap();
        let taken = holder.local_addr().unwrap();
        let shutdown = CancellationToken::new();
        let website = Website { seed: 1, started: EventTime::from_unix_ms(0) };
        let folder = tempfile::tempdir().unwrap();
        let error = DemoCluster::start(taken, any, folder.path(), &Arc::default(), website, &shutdown)
            .await
            .err()
            .unwrap();
        assert!(error.to_string().contains("--listen"), "{error}");
        let error = DemoCluster::start(any, taken, folder.path(), &Arc::default(), website, &shutdown)
            .await
            .err()
            .unwrap();
        assert!(error.to_string().contains("--http"), "{error}");
        shutdown.cancel();
    }
}
