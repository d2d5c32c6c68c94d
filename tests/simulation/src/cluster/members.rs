//! Simulated nodes and coordinators.

use crate::context::HostContext;
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tidemark_coordinator::{Coordinator, CoordinatorConfig, CoordinatorMetrics};
use tidemark_journal::JournalConfig;
use tidemark_membership::{
    ClusterConfig, ClusterKey, Membership, MembershipConfig, MembershipMetrics, Timing,
};
use tidemark_model::cluster::member::{NodeId, Role};
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::EventTime;
use tidemark_node::{Node, NodeConfig, NodeMetrics};
use tidemark_server::regions::RegionConfig;
use tidemark_server::telemetry::Telemetry;
use tokio_util::sync::CancellationToken;

pub(crate) const NODE_PORT: u16 = 7100;
pub(crate) const COORDINATOR_PORT: u16 = 8100;
const GOSSIP_PORT: u16 = 7101;
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub(crate) struct ClusterSettings {
    pub(crate) shards: ShardCount,
    pub(crate) replication: Replication,
    pub(crate) settle: Duration,
    pub(crate) backup_flush: Duration,
    pub(crate) keep: Duration,
    /// Addresses of the initial nodes, without port.
    pub(crate) nodes: Vec<String>,
    /// Addresses of coordinators, without port.
    pub(crate) coordinators: Vec<String>,
    /// Number of regions, and of the first ones that events are sent to.
    pub(crate) regions: usize,
    pub(crate) receiving_regions: usize,
    pub(crate) producers: usize,
    pub(crate) start: EventTime,
}

impl ClusterSettings {
    /// Returns the simulated time since the start.
    pub(crate) fn elapsed(&self, context: &HostContext) -> Duration {
        context.net.time.now()
    }

    /// Returns a range of time that contains all events.
    pub(crate) fn range(&self) -> (EventTime, EventTime) {
        let hour = Duration::from_secs(3600);
        (self.start.minus(hour), self.start.plus(hour))
    }

    /// Returns the region of the node or coordinator with this number.
    pub(crate) fn region_of(&self, number: usize) -> usize {
        number % self.regions
    }

    /// Returns the addresses of the initial nodes of a region, without port.
    pub(crate) fn nodes_of(&self, region: usize) -> impl Iterator<Item = &String> {
        self.nodes.iter().skip(region).step_by(self.regions)
    }

    /// Returns the age up to which a complete answer may lack acknowledged events.
    pub(crate) fn lag(&self) -> Duration {
        if self.regions > 1 { RegionConfig::default().region_lag } else { Duration::ZERO }
    }

    fn region_config(&self, region: usize) -> RegionConfig {
        if self.regions == 1 {
            return RegionConfig::default();
        }
        let name = |region: usize| format!("r{region}").parse().unwrap();
        let nodes = self.nodes.iter().enumerate();
        RegionConfig {
            region: Some(name(region)),
            region_nodes: nodes
                .map(|(at, node)| (name(self.region_of(at)), format!("{node}:{NODE_PORT}")))
                .collect(),
            ..RegionConfig::default()
        }
    }

    fn membership(
        &self,
        context: &HostContext,
        id: &NodeId,
        (role, region): (Role, usize),
        registry: &mut Registry,
    ) -> Membership {
        let port = if role == Role::Node { NODE_PORT } else { COORDINATOR_PORT };
        let config = MembershipConfig {
            id: id.clone(),
            role,
            zone: None,
            address: context.address(port).to_string(),
            gossip: context.address(GOSSIP_PORT),
            seeds: self.nodes_of(region).map(|node| format!("{node}:{GOSSIP_PORT}")).collect(),
            cluster: ClusterConfig {
                name: "simulated".to_owned(),
                shards: self.shards,
                replication: self.replication,
                schema: Schema::default().fingerprint(),
            },
            key: ClusterKey::of("simulated"),
            timing: Timing::default(),
            folder: (role == Role::Node).then(|| context.folder().join("membership")),
            version: "simulated".to_owned(),
        };
        let parts = tidemark_membership::MembershipParts {
            clock: context.clock(),
            datagrams: context.datagrams(GOSSIP_PORT).unwrap(),
            meter: MembershipMetrics::new(registry).of(id),
            seed: context.seed(),
        };
        Membership::start(config, parts, CancellationToken::new()).unwrap()
    }

    fn node(&self, context: &HostContext, id: NodeId, region: usize) -> NodeConfig {
        let mut config = NodeConfig::new(id, context.address(NODE_PORT), context.folder().join("data"));
        config.shards = self.shards;
        config.replication = self.replication;
        config.settle = self.settle;
        config.backup_flush = self.backup_flush;
        config.keep = self.keep;
        config.regions = self.region_config(region);
        config.check_every = Duration::from_secs(3);
        config.drain_timeout = DRAIN_TIMEOUT;
        // Late events belong to the hour before, which is merged in many small steps while faults are active.
        config.compact_after = Duration::from_secs(2);
        config.merged_events = 8;
        // The final checks verify all of history at once.
        config.verify_every = None;
        config
    }
}

/// Duration of a node's departure in milliseconds; 0 if it has not left.
pub(crate) type DrainMillis = Arc<AtomicU64>;

/// Runs a node until it has left.
pub(crate) async fn node(
    context: HostContext,
    settings: Arc<ClusterSettings>,
    region: usize,
    leave: CancellationToken,
    drain_millis: DrainMillis,
) {
    let id = NodeId::new(context.name()).unwrap();
    let mut registry = Registry::default();
    let metrics = NodeMetrics::new(&mut registry);
    let journal = JournalConfig { min_free_bytes: 0, ..JournalConfig::new(context.folder().join("journal")) };
    let journal = match context.open_journal(journal, settings.shards) {
        Ok(opened) => opened,
        Err(error) => return context.note(format_args!("does not start: {error}")),
    };
    let membership = settings.membership(&context, &id, (Role::Node, region), &mut registry);
    let parts = tidemark_node::NodeParts {
        access: tidemark_server::access::Access::OPEN,
        tls: None,
        clock: context.clock(),
        metrics,
        registry: Arc::new(Mutex::new(registry)),
        telemetry: Telemetry::default(),
        port: context.port(NODE_PORT),
        membership,
        connect: context.connect(),
        journal: Some(journal),
        store: Some(context.store()),
        seed: context.seed(),
        resident_bytes: None,
    };
    let started = Node::start(settings.node(&context, id, region), parts, leave.clone()).await;
    let node = match started {
        Ok(node) => node,
        Err(error) => return context.note(format_args!("does not start: {error}")),
    };
    let draining = node.drained();
    let stopped = node.stopped();
    draining.cancelled().await;
    let begun = tokio::time::Instant::now();
    stopped.await;
    let took = begun.elapsed().as_millis().max(1) as u64;
    context.note(format_args!("has left within {took} ms"));
    drain_millis.store(took, Ordering::Relaxed);
}

pub(crate) async fn coordinator(context: HostContext, settings: Arc<ClusterSettings>, region: usize) {
    let id = NodeId::new(context.name()).unwrap();
    let mut registry = Registry::default();
    let metrics = CoordinatorMetrics::new(&mut registry);
    let membership = settings.membership(&context, &id, (Role::Coordinator, region), &mut registry);
    let config = CoordinatorConfig {
        http: context.address(COORDINATOR_PORT),
        shards: settings.shards,
        replication: settings.replication,
        regions: settings.region_config(region),
        ..CoordinatorConfig::default()
    };
    let parts = tidemark_coordinator::CoordinatorParts {
        access: tidemark_server::access::Access::OPEN,
        tls: None,
        clock: context.clock(),
        view: membership.view(),
        connect: context.connect(),
        port: context.port(COORDINATOR_PORT),
        producer: ProducerId::from_u128(u128::from(context.seed())),
        metrics,
        registry: Arc::new(Mutex::new(registry)),
        telemetry: Telemetry::default(),
    };
    let _running = Coordinator::start(config, parts, CancellationToken::new()).await.unwrap();
    std::future::pending().await
}
