//! In-memory network and clusters on it, in virtual time.
#![allow(dead_code, reason = "the traffic example uses only a part")]

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tidemark_membership::{
    ClusterConfig, ClusterKey, Membership, MembershipConfig, MembershipMetrics, MembershipParts, Timing,
};
use tidemark_model::cluster::member::{Member, NodeId, Role, View};
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_server::net::datagrams::Datagrams;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub(crate) type Received = (Bytes, SocketAddr);

/// Delay and faults of the network.
#[derive(Clone, Copy)]
pub(crate) struct Conditions {
    pub(crate) delay_us: (u64, u64),
    pub(crate) loss: f64,
    pub(crate) repeat: f64,
}

pub(crate) const FINE: Conditions = Conditions { delay_us: (200, 500), loss: 0.0, repeat: 0.0 };
/// Some datagrams are lost, some arrive twice, and delays of up to 20 ms reorder them.
pub(crate) const ROUGH: Conditions = Conditions { delay_us: (200, 20_000), loss: 0.05, repeat: 0.05 };

struct NetState {
    rng: StdRng,
    conditions: Conditions,
    ports: BTreeMap<SocketAddr, mpsc::UnboundedSender<Received>>,
    cut: BTreeSet<(SocketAddr, SocketAddr)>,
    held: BTreeMap<SocketAddr, Vec<(SocketAddr, SocketAddr, Bytes)>>,
    sent: BTreeMap<SocketAddr, (u64, u64)>,
    record: bool,
    recorded: Vec<(SocketAddr, SocketAddr, Bytes)>,
}

#[derive(Clone)]
pub(crate) struct Net(Arc<Mutex<NetState>>);

impl Net {
    pub(crate) fn new(seed: u64, conditions: Conditions) -> Self {
        Self(Arc::new(Mutex::new(NetState {
            rng: StdRng::seed_from_u64(seed),
            conditions,
            ports: BTreeMap::new(),
            cut: BTreeSet::new(),
            held: BTreeMap::new(),
            sent: BTreeMap::new(),
            record: false,
            recorded: Vec::new(),
        })))
    }

    fn state<T>(&self, f: impl FnOnce(&mut NetState) -> T) -> T {
        f(&mut self.0.lock().unwrap())
    }

    pub(crate) fn open(&self, address: SocketAddr) -> Arc<dyn Datagrams> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.state(|state| state.ports.insert(address, sender));
        Arc::new(Socket { net: self.clone(), address, receiver: tokio::sync::Mutex::new(receiver) })
    }

    pub(crate) fn close(&self, address: SocketAddr) {
        self.state(|state| state.ports.remove(&address));
    }

    /// Drops all datagrams from one address to the other.
    pub(crate) fn cut(&self, from: SocketAddr, to: SocketAddr) {
        self.state(|state| state.cut.insert((from, to)));
    }

    pub(crate) fn heal(&self) {
        self.state(|state| state.cut.clear());
    }

    /// Holds all datagrams from and to an address, as if its process were paused.
    pub(crate) fn hold(&self, address: SocketAddr) {
        self.state(|state| state.held.insert(address, Vec::new()));
    }

    pub(crate) fn release(&self, address: SocketAddr) {
        let held = self.state(|state| state.held.remove(&address)).unwrap_or_default();
        for (from, to, bytes) in held {
            self.deliver(from, to, bytes);
        }
    }

    pub(crate) fn record(&self) {
        self.state(|state| state.record = true);
    }

    pub(crate) fn recorded(&self) -> Vec<(SocketAddr, SocketAddr, Bytes)> {
        self.state(|state| state.recorded.clone())
    }

    /// Returns the number of datagrams and bytes that an address has sent.
    pub(crate) fn sent(&self, address: SocketAddr) -> (u64, u64) {
        self.state(|state| state.sent.get(&address).copied().unwrap_or_default())
    }

    /// Delivers a datagram at once.
    pub(crate) fn deliver(&self, from: SocketAddr, to: SocketAddr, bytes: Bytes) {
        self.state(|state| {
            for held in [from, to] {
                if let Some(waiting) = state.held.get_mut(&held) {
                    return waiting.push((from, to, bytes));
                }
            }
            if let Some(port) = state.ports.get(&to) {
                let _ = port.send((bytes, from));
            }
        });
    }

    fn send(&self, from: SocketAddr, to: SocketAddr, bytes: &[u8]) {
        let bytes = Bytes::copy_from_slice(bytes);
        let delays = self.state(|state| {
            let sent = state.sent.entry(from).or_default();
            *sent = (sent.0 + 1, sent.1 + bytes.len() as u64);
            if state.record {
                state.recorded.push((from, to, bytes.clone()));
            }
            let Conditions { delay_us: (least, most), loss, repeat } = state.conditions;
            if state.cut.contains(&(from, to)) || state.rng.random_bool(loss) {
                return Vec::new();
            }
            let copies = if state.rng.random_bool(repeat) { 2 } else { 1 };
            (0..copies).map(|_| Duration::from_micros(state.rng.random_range(least..=most))).collect()
        });
        for delay in delays {
            let net = self.clone();
            let bytes = bytes.clone();
            tokio::spawn(async move {
                tokio::time::sleep(delay).await;
                net.deliver(from, to, bytes);
            });
        }
    }
}

struct Socket {
    net: Net,
    address: SocketAddr,
    receiver: tokio::sync::Mutex<mpsc::UnboundedReceiver<Received>>,
}

#[async_trait::async_trait]
impl Datagrams for Socket {
    fn local_address(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }

    fn send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<()> {
        self.net.send(self.address, to, bytes);
        Ok(())
    }

    async fn receive(&self) -> io::Result<Received> {
        match self.receiver.lock().await.recv().await {
            Some(received) => Ok(received),
            None => std::future::pending().await,
        }
    }
}

/// Wall clock in virtual time, with an error in milliseconds.
pub(crate) struct VirtualClock {
    started: Instant,
    clock_error_ms: i64,
}

impl Clock for VirtualClock {
    fn now(&self) -> EventTime {
        EventTime::from_unix_ms(1_790_000_000_000 + self.clock_error_ms).plus(self.started.elapsed())
    }
}

#[derive(Clone)]
pub(crate) struct Start {
    pub(crate) config: MembershipConfig,
    pub(crate) clock_error_ms: i64,
}

pub(crate) struct Running {
    pub(crate) membership: Membership,
    pub(crate) gossip: SocketAddr,
    shutdown: CancellationToken,
    registry: prometheus_client::registry::Registry,
}

impl Running {
    pub(crate) fn view(&self) -> Arc<View> {
        Arc::clone(&self.membership.view().borrow())
    }

    pub(crate) fn member(&self, name: &str) -> Option<Member> {
        self.view().member(&id(name)).cloned()
    }

    pub(crate) fn own(&self) -> Member {
        self.member(self.membership.id().as_str()).unwrap()
    }

    /// Returns the names of the members that are present and not suspect.
    pub(crate) fn sees(&self) -> Vec<String> {
        let view = self.view();
        view.members()
            .iter()
            .filter(|member| !member.is_suspect)
            .map(|member| member.id.to_string())
            .collect()
    }

    /// Returns the value of the metric whose line contains all of `parts`.
    pub(crate) fn metric(&self, parts: &[&str]) -> u64 {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &self.registry).unwrap();
        let mut lines = text.lines().filter(|line| !line.starts_with('#'));
        let line = lines.find(|line| parts.iter().all(|part| line.contains(part)));
        line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).unwrap_or(0)
    }
}

pub(crate) struct Cluster {
    pub(crate) net: Net,
    pub(crate) running: BTreeMap<String, Running>,
    started: Instant,
    seed: u64,
}

pub(crate) fn id(name: &str) -> NodeId {
    NodeId::new(name).unwrap()
}

pub(crate) fn names(count: usize) -> Vec<String> {
    (0..count).map(|at| format!("n{at}")).collect()
}

pub(crate) fn address(name: &str) -> SocketAddr {
    let number: u8 = name.trim_start_matches(|c: char| !c.is_ascii_digit()).parse().unwrap_or(200);
    SocketAddr::from(([10, 0, 0, number + 1], 7101))
}

pub(crate) fn cluster_config() -> ClusterConfig {
    ClusterConfig {
        name: "test".into(),
        shards: ShardCount::new(64).unwrap(),
        replication: Replication::DEFAULT,
        schema: Schema::default().fingerprint(),
    }
}

/// Returns a node whose seeds are the first three nodes.
pub(crate) fn node(name: &str) -> Start {
    let config = MembershipConfig {
        id: id(name),
        role: Role::Node,
        zone: None,
        address: format!("{name}:7100"),
        gossip: address(name),
        seeds: names(3).iter().map(|seed| address(seed).to_string()).collect(),
        cluster: cluster_config(),
        key: ClusterKey::of("secret"),
        timing: Timing::default(),
        folder: None,
        version: "1.2.3".into(),
    };
    Start { config, clock_error_ms: 0 }
}

impl Start {
    pub(crate) fn with_seeds(mut self, seeds: &[&str]) -> Self {
        self.config.seeds = seeds.iter().map(|seed| address(seed).to_string()).collect();
        self
    }

    pub(crate) fn in_folder(mut self, folder: PathBuf) -> Self {
        self.config.folder = Some(folder);
        self
    }

    pub(crate) fn clock_off_by(mut self, off: i64) -> Self {
        self.clock_error_ms = off;
        self
    }
}

impl Cluster {
    pub(crate) fn empty(seed: u64, conditions: Conditions) -> Self {
        Self { net: Net::new(seed, conditions), running: BTreeMap::new(), started: Instant::now(), seed }
    }

    /// Starts nodes, and waits until all of them are active and see each other.
    pub(crate) async fn of(count: usize, seed: u64, conditions: Conditions) -> Self {
        let mut cluster = Self::empty(seed, conditions);
        for name in names(count) {
            cluster.start(&name, node(&name));
        }
        cluster.settle().await;
        cluster
    }

    pub(crate) async fn settle(&self) {
        assert!(self.until(30, || self.agree()).await.is_some(), "members did not meet: {:?}", self.all());
        for running in self.running.values() {
            running.membership.set_state(tidemark_model::cluster::member::MemberState::Active).await;
        }
        let active =
            || self.running.values().all(|of| of.view().members().iter().all(|m| m.state.name() == "active"));
        assert!(self.until(30, || self.agree() && active()).await.is_some(), "not active: {:?}", self.all());
    }

    pub(crate) fn start(&mut self, as_name: &str, start: Start) {
        let gossip = start.config.gossip;
        let mut registry = prometheus_client::registry::Registry::default();
        let parts = MembershipParts {
            clock: Arc::new(VirtualClock { started: self.started, clock_error_ms: start.clock_error_ms }),
            datagrams: self.net.open(gossip),
            meter: MembershipMetrics::new(&mut registry).of(&start.config.id),
            seed: self.seed,
        };
        let shutdown = CancellationToken::new();
        let membership = Membership::start(start.config, parts, shutdown.clone()).unwrap();
        self.running.insert(as_name.into(), Running { membership, gossip, shutdown, registry });
    }

    /// Stops a member without leaving.
    pub(crate) fn crash(&mut self, name: &str) {
        let was = self.running.remove(name).unwrap();
        was.shutdown.cancel();
        self.net.close(was.gossip);
    }

    pub(crate) fn member(&self, name: &str) -> &Running {
        &self.running[name]
    }

    pub(crate) fn cut(&self, some: &[String], others: &[String]) {
        for a in some {
            for b in others {
                self.net.cut(address(a), address(b));
                self.net.cut(address(b), address(a));
            }
        }
    }

    /// Returns `true` if each running member sees exactly the running members, in their current identities.
    pub(crate) fn agree(&self) -> bool {
        let all: Vec<Member> = self.running.values().map(Running::own).collect();
        self.running.values().all(|of| of.view().members() == all)
    }

    pub(crate) fn all(&self) -> Vec<(String, Vec<String>)> {
        self.running.iter().map(|(name, of)| (name.clone(), of.sees())).collect()
    }

    /// Waits until a condition holds. Returns the time it took, or `None` at the time limit in seconds.
    pub(crate) async fn until(&self, seconds: u64, condition: impl Fn() -> bool) -> Option<Duration> {
        until(seconds, condition).await
    }
}

pub(crate) async fn until(seconds: u64, condition: impl Fn() -> bool) -> Option<Duration> {
    let start = Instant::now();
    loop {
        if condition() {
            return Some(start.elapsed());
        }
        if start.elapsed() > Duration::from_secs(seconds) {
            return None;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

pub(crate) async fn pass(seconds: f64) {
    tokio::time::sleep(Duration::from_secs_f64(seconds)).await;
}
