//! Processes of the product on simulated hosts: nodes, coordinators and the edge.

use crate::life::calendar::{HOUR, SECOND, duration};
use crate::life::dice::Dice;
use crate::life::settings::{NodeSettings, SharedSettings, calendars, keep_params, shards};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use std::sync::Arc;
use tidemark_coordinator::{Coordinator, CoordinatorConfig, CoordinatorMetrics, CoordinatorParts};
use tidemark_edge::{Edge, EdgeConfig, EdgeMetrics, EdgeParts, Sites};
use tidemark_history::store::Store;
use tidemark_journal::JournalConfig;
use tidemark_membership::{
    ClusterConfig, ClusterKey, Membership, MembershipConfig, MembershipMetrics, MembershipParts, Timing,
};
use tidemark_model::cluster::member::{MemberState, NodeId, Role};
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_node::{Node, NodeConfig, NodeMetrics, NodeParts};
use tidemark_server::access::Access;
use tidemark_server::regions::RegionConfig;
use tidemark_server::telemetry::Telemetry;
use tidemark_simulation::HostContext;
use tokio_util::sync::CancellationToken;

/// Port of every member. Each has a host of its own.
pub(crate) const PORT: u16 = 7100;
const GOSSIP_PORT: u16 = 7101;
pub(crate) const REGION_LAG: i64 = 2 * SECOND;

/// Place of a member in its cluster.
#[derive(Clone)]
pub(crate) struct Place {
    pub(crate) region: usize,
    /// IP addresses of the nodes, by region.
    pub(crate) nodes: Vec<Vec<String>>,
    pub(crate) shared: SharedSettings,
}

impl Place {
    fn replication(&self) -> Replication {
        Replication::new(self.nodes[self.region].len().min(2) as u8).unwrap()
    }

    fn regions(&self) -> RegionConfig {
        let mut config = RegionConfig { region_lag: duration(REGION_LAG), ..RegionConfig::default() };
        if self.nodes.len() > 1 {
            config.region = format!("r{}", self.region).parse().ok();
            for (region, nodes) in self.nodes.iter().enumerate() {
                for node in nodes {
                    config
                        .region_nodes
                        .push((format!("r{region}").parse().unwrap(), format!("{node}:{PORT}")));
                }
            }
        }
        config
    }

    fn join(&self, host: &HostContext, role: Role, registry: &mut Registry) -> Membership {
        let id = NodeId::new(host.name()).unwrap();
        let parts = MembershipParts {
            clock: host.clock(),
            datagrams: host.datagrams(GOSSIP_PORT).unwrap(),
            meter: MembershipMetrics::new(registry).of(&id),
            seed: host.seed(),
        };
        let config = MembershipConfig {
            id,
            role,
            zone: None,
            address: host.address(PORT).to_string(),
            gossip: host.address(GOSSIP_PORT),
            seeds: self.nodes[self.region].iter().map(|node| format!("{node}:{GOSSIP_PORT}")).collect(),
            cluster: ClusterConfig {
                name: "life".to_owned(),
                shards: shards(),
                replication: self.replication(),
                schema: self.shared.schema().fingerprint(),
            },
            key: ClusterKey::of("life"),
            timing: Timing::default(),
            folder: (role == Role::Node).then(|| host.folder().join("membership")),
            version: "life".to_owned(),
        };
        Membership::start(config, parts, CancellationToken::new()).unwrap()
    }
}

/// Signals between the test and the process of a node.
#[derive(Clone, Default)]
pub(crate) struct NodeHandle {
    pub(crate) stop: CancellationToken,
    pub(crate) status: Arc<Mutex<NodeStatus>>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct NodeStatus {
    pub(crate) active_nodes: usize,
    pub(crate) has_committed_all: bool,
    pub(crate) start_error: Option<String>,
}

pub(crate) async fn node(
    host: HostContext,
    place: Place,
    settings: NodeSettings,
    store: Store,
    handle: NodeHandle,
) {
    let config = NodeConfig {
        shards: shards(),
        replication: place.replication(),
        regions: place.regions(),
        schema: place.shared.schema(),
        keep_params: keep_params(place.shared.keeps_page),
        old_events: place.shared.old_events(),
        times: settings.times(),
        retention: settings.retention().into(),
        calendars: calendars(settings.zone),
        keep: duration(settings.keep_hours * HOUR),
        compact_after: duration(settings.compact_after_hours * HOUR),
        merged_events: settings.merged_events,
        settle: settings.settle(),
        cache_memory_bytes: settings.cache_bytes,
        backup_flush: duration(2 * SECOND),
        drain_timeout: duration(3 * SECOND),
        ..NodeConfig::new(NodeId::new(host.name()).unwrap(), host.address(PORT), host.folder().join("data"))
    };
    let journal = JournalConfig { min_free_bytes: 0, ..JournalConfig::new(host.folder().join("journal")) };
    let mut registry = Registry::default();
    let parts = NodeParts {
        access: Access::OPEN,
        tls: None,
        clock: host.clock(),
        metrics: NodeMetrics::new(&mut registry),
        journal: Some(host.open_journal(journal, shards()).unwrap()),
        membership: place.join(&host, Role::Node, &mut registry),
        registry: Arc::new(Mutex::new(registry)),
        telemetry: Telemetry::default(),
        port: host.port(PORT),
        connect: host.connect(),
        store: Some(store),
        seed: host.seed(),
        resident_bytes: None,
    };
    let node = match Node::start(config, parts, handle.stop.clone()).await {
        Ok(node) => node,
        Err(error) => return handle.status.lock().start_error = Some(error.to_string()),
    };
    while !handle.stop.is_cancelled() {
        *handle.status.lock() = NodeStatus {
            active_nodes: node
                .view()
                .borrow()
                .nodes()
                .filter(|node| node.state == MemberState::Active)
                .count(),
            has_committed_all: node.uncommitted_blocks() == 0,
            start_error: None,
        };
        tokio::time::sleep(duration(SECOND / 5)).await;
    }
    node.stopped().await;
}

pub(crate) async fn coordinator(host: HostContext, place: Place) {
    let config = CoordinatorConfig {
        http: host.address(PORT),
        shards: shards(),
        replication: place.replication(),
        regions: place.regions(),
        schema: place.shared.schema(),
        calendars: calendars(place.shared.zone),
        ..CoordinatorConfig::default()
    };
    let mut registry = Registry::default();
    let membership = place.join(&host, Role::Coordinator, &mut registry);
    let parts = CoordinatorParts {
        access: Access::OPEN,
        tls: None,
        clock: host.clock(),
        view: membership.view(),
        connect: host.connect(),
        port: host.port(PORT),
        producer: ProducerId::from_u128(host.seed().into()),
        metrics: CoordinatorMetrics::new(&mut registry),
        registry: Arc::new(Mutex::new(registry)),
        telemetry: Telemetry::default(),
    };
    Coordinator::start(config, parts, CancellationToken::new()).await.unwrap().stopped().await;
}

pub(crate) async fn edge(host: HostContext, place: Place, sites: Vec<&'static str>) {
    let mut regions = place.nodes.iter().map(|nodes| nodes.iter().map(|node| url(node)).collect::<Vec<_>>());
    let nearest = regions.next().unwrap();
    let config = EdgeConfig {
        spool: host.folder().join("spool"),
        other_regions: regions.collect(),
        // Simulated connections have no address.
        trusted_proxies: Some(1),
        keep_params: keep_params(place.shared.keeps_page),
        ..EdgeConfig::new(nearest, Sites::parse(sites).unwrap())
    };
    let mut registry = Registry::default();
    let dice = Mutex::new(Dice::new(host.seed()));
    let parts = EdgeParts {
        access: Access::OPEN,
        tls: None,
        clock: host.clock(),
        port: host.port(PORT),
        connect: host.connect(),
        producer: ProducerId::from_u128(host.seed().into()),
        entropy: Arc::new(move |bytes| {
            bytes.fill_with(|| dice.lock().seed() as u8);
            Ok(())
        }),
        geo: None,
        metrics: EdgeMetrics::new(&mut registry),
        registry: Arc::new(Mutex::new(registry)),
        telemetry: Telemetry::default(),
    };
    Edge::start(config, parts, CancellationToken::new()).await.unwrap().stopped().await.unwrap();
}

/// Returns the URL of the member with this IP address.
pub(crate) fn url(member: &str) -> String {
    format!("http://{member}:{PORT}")
}
