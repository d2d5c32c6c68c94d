//! Simulated machines, and what an operator does with them: start, stop, kill and wait.

use crate::life::Checked;
use crate::life::calendar::{DAY, HOUR, MINUTE, SECOND, duration, timestamp};
use crate::life::dice::Dice;
use crate::life::members::{self, NodeHandle, NodeStatus, PORT, Place};
use crate::life::schedule::Shape;
use crate::life::settings::{NodeSettings, SharedSettings};
use crate::life::traffic::SITES;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, mpsc};
use tidemark_history::store::faults::{Action, FaultyStore};
use tidemark_history::store::{Operation, Store};
use tidemark_server::net::link::Link;
use tidemark_simulation::{DiskFaults, HostContext, HostId, LinkQuality, World, WorldConfig};

/// Duration of each message. A long tick makes a life cheap, but a probe of gossip must return within 120 ms.
pub(crate) const TICK: i64 = 40;
/// Time for which the test waits for a healthy cluster. Nodes look at old days every five minutes.
pub(crate) const PATIENCE: i64 = 6 * MINUTE;

#[derive(Clone)]
pub(crate) struct Machine {
    pub(crate) host: HostId,
    pub(crate) ip: String,
}

pub(crate) struct Node {
    pub(crate) machine: Machine,
    pub(crate) region: usize,
    /// Settings of the next start.
    pub(crate) settings: NodeSettings,
    handle: NodeHandle,
}

pub(crate) struct Region {
    pub(crate) coordinator: Machine,
    pub(crate) store: FaultyStore,
    pub(crate) backups: FaultyStore,
}

pub(crate) struct Cluster {
    pub(crate) world: World,
    pub(crate) nodes: Vec<Node>,
    pub(crate) regions: Vec<Region>,
    pub(crate) edge: Machine,
    /// Host of senders and commands.
    pub(crate) operator: HostId,
    /// Host of queries.
    pub(crate) reader: HostId,
    pub(crate) shared: SharedSettings,
    /// Time of the latest start of a node.
    pub(crate) started_at: i64,
    /// Opens the store of a node.
    pub(crate) open: fn(&FaultyStore) -> Store,
    /// Folder to which each killed merge was writing.
    pub(crate) killed_merges: Vec<&'static str>,
    diary: Vec<String>,
}

impl Cluster {
    /// Creates the machines, without starting a member.
    pub(crate) fn new(dice: &mut Dice, shape: Shape) -> Self {
        let mut config =
            WorldConfig { tick: duration(TICK), trace_lines: 0, ..WorldConfig::new(dice.seed()) };
        config.start = config.start.plus(duration(dice.between(0, 365 * DAY)));
        config.quality = LinkQuality { latency: duration(0)..duration(0), ..config.quality };
        let mut world = World::with(config);
        let sizes = match shape {
            Shape::OneNode => vec![1],
            Shape::ThreeNodes => vec![3],
            Shape::TwoRegions => vec![dice.pick(&[1, 2]), 1],
        };
        let settings = NodeSettings::draw(dice, shape);
        let mut nodes = Vec::new();
        let mut regions = Vec::new();
        for (region, size) in sizes.into_iter().enumerate() {
            for _ in 0..size {
                let machine = add_machine(&mut world, &format!("n{}", nodes.len()));
                nodes.push(Node { machine, region, settings, handle: NodeHandle::default() });
            }
            let coordinator = add_machine(&mut world, &format!("c{region}"));
            regions.push(Region { coordinator, store: new_store(&mut world), backups: world.new_store() });
        }
        let edge = add_machine(&mut world, "edge");
        let operator = world.add_host("operator");
        let reader = world.add_host("reader");
        world.start(operator, |_| std::future::pending());
        world.start(reader, |_| std::future::pending());
        let shared = SharedSettings::draw(dice);
        Self {
            world,
            nodes,
            regions,
            edge,
            operator,
            reader,
            shared,
            started_at: 0,
            open,
            killed_merges: Vec::new(),
            diary: Vec::new(),
        }
    }

    pub(crate) fn now(&self) -> i64 {
        self.world.now().as_unix_ms()
    }

    /// Adds a line to the diary, which is printed after a failure.
    pub(crate) fn note(&mut self, text: String) {
        self.diary.push(format!("{:.0} {text}", timestamp(self.now())));
    }

    pub(crate) fn diary(&self) -> String {
        self.diary.join("\n")
    }

    /// Returns the age up to which every node accepts events, with a margin for the duration of an operation.
    pub(crate) fn accepted_age(&self) -> i64 {
        self.nodes.iter().map(|node| node.settings.accepted_age()).min().unwrap() - HOUR
    }

    /// Returns the time for which every node recognises a repeated event without a time, with the same margin.
    pub(crate) fn accept_late(&self) -> i64 {
        self.nodes.iter().map(|node| node.settings.accept_late_hours * HOUR).min().unwrap() - HOUR
    }

    /// Returns the hosts of a region's nodes and coordinator.
    pub(crate) fn hosts_in(&self, region: usize) -> Vec<HostId> {
        let nodes = self.nodes.iter().filter(|node| node.region == region).map(|node| node.machine.host);
        nodes.chain([self.regions[region].coordinator.host]).collect()
    }

    pub(crate) fn place(&self, region: usize) -> Place {
        let mut nodes = vec![Vec::new(); self.regions.len()];
        for node in &self.nodes {
            nodes[node.region].push(node.machine.ip.clone());
        }
        Place { region, nodes, shared: self.shared }
    }

    pub(crate) fn start_node(&mut self, number: usize) {
        self.note(format!("  start n{number} with {:?}", self.nodes[number].settings));
        self.started_at = self.now();
        self.nodes[number].handle = NodeHandle::default();
        let node = &self.nodes[number];
        let place = self.place(node.region);
        let store = (self.open)(&self.regions[node.region].store);
        self.world.start(node.machine.host, |host| {
            members::node(host, place, node.settings, store, node.handle.clone())
        });
    }

    pub(crate) fn kill_node(&mut self, number: usize) {
        self.note(format!("  kill n{number}"));
        self.world.kill(self.nodes[number].machine.host);
    }

    /// Stops a node in one of three ways: with a signal, by killing it, or by cutting its power.
    pub(crate) fn stop_node(&mut self, number: usize, dice: &mut Dice) -> Checked {
        let host = self.nodes[number].machine.host;
        if dice.one_in(2) {
            self.note(format!("  crash n{number}"));
            self.world.crash(host);
            return Ok(());
        }
        self.note(format!("  stop n{number}"));
        self.nodes[number].handle.stop.cancel();
        let has_stopped = self.world.run_until(duration(PATIENCE), |world| !world.is_running(host));
        if has_stopped { Ok(()) } else { Err(format!("n{number} does not stop")) }
    }

    pub(crate) fn restart_node(&mut self, number: usize, dice: &mut Dice) -> Checked {
        self.stop_node(number, dice)?;
        self.start_node(number);
        self.until_active()
    }

    pub(crate) fn kill_nodes(&mut self) {
        for number in 0..self.nodes.len() {
            self.kill_node(number);
        }
    }

    pub(crate) fn start_nodes(&mut self) -> Checked {
        for number in 0..self.nodes.len() {
            self.start_node(number);
        }
        self.until_active()
    }

    pub(crate) fn restart_coordinators(&mut self) {
        self.note(format!("  start coordinators with {:?}", self.shared));
        for region in 0..self.regions.len() {
            let place = self.place(region);
            let host = self.regions[region].coordinator.host;
            self.world.kill(host);
            self.world.start(host, |host| members::coordinator(host, place));
        }
    }

    pub(crate) fn restart_edge(&mut self) {
        self.note("  start the edge".to_owned());
        let place = self.place(0);
        self.world.kill(self.edge.host);
        self.world.start(self.edge.host, |host| members::edge(host, place, SITES.to_vec()));
    }

    pub(crate) fn wait(&mut self, time: i64) {
        self.world.run_for(duration(time));
    }

    /// Lets time pass at no cost, and gives the nodes a moment for the work that is due.
    pub(crate) fn pass(&mut self, time: i64) {
        self.world.skip(duration(time));
        self.wait(2 * SECOND);
    }

    /// Like [`pass`](Self::pass), but a write of the merge may get no reply. All nodes are then killed, and start again.
    pub(crate) fn pass_and_kill_merge(&mut self, time: i64, dice: &mut Dice) -> Checked {
        let folder = dice.pick(&["days/", "coverage/", "replacements/", "months/"]);
        let writes_left = AtomicI64::new(dice.pick(&[0, 0, 1, 2, 5, 20]));
        let (sender, hung) = mpsc::channel();
        let store = self.regions[dice.index(self.regions.len())].store.clone();
        store.set_hook(move |operation, path| {
            let is_write =
                matches!(operation, Operation::Put | Operation::Create) && path.starts_with(folder);
            if !is_write || writes_left.fetch_sub(1, Ordering::Relaxed) != 0 {
                return limit_commits(operation, path);
            }
            sender.send(path.to_owned()).unwrap();
            Action::Hang
        });
        self.pass(time);
        store.set_hook(limit_commits);
        let Ok(path) = hung.try_recv() else { return Ok(()) };
        self.note(format!("  no reply for {path}"));
        self.killed_merges.push(folder);
        self.kill_nodes();
        self.start_nodes()
    }

    /// Waits until each node sees all nodes of its region as active.
    pub(crate) fn until_active(&mut self) -> Checked {
        let sizes: Vec<usize> = self.place(0).nodes.iter().map(Vec::len).collect();
        self.until_all("become active", |node, status| status.active_nodes == sizes[node.region])
    }

    /// Closes the open bucket, and waits until all journals are empty.
    pub(crate) fn commit(&mut self) -> Checked {
        self.pass(7 * MINUTE);
        self.until_all("commit its journal", |_, status| status.has_committed_all)
    }

    fn until_all(&mut self, goal: &str, is_reached: impl Fn(&Node, &NodeStatus) -> bool) -> Checked {
        let deadline = self.now() + PATIENCE;
        for number in 0..self.nodes.len() {
            loop {
                let status = self.nodes[number].handle.status.lock().clone();
                if is_reached(&self.nodes[number], &status) {
                    break;
                }
                if status.start_error.is_some() || self.now() > deadline {
                    return Err(format!("n{number} does not {goal}: {status:?}"));
                }
                self.wait(5 * TICK);
            }
        }
        Ok(())
    }

    /// Runs a program of the operator to its end.
    pub(crate) fn run<T, F>(&mut self, program: impl FnOnce(HostContext) -> F) -> Checked<T>
    where
        T: Send + 'static,
        F: Future<Output = Checked<T>> + Send + 'static,
    {
        self.world.call(self.operator, duration(PATIENCE), program).ok_or("a command does not end")?
    }

    /// Runs a program of the operator, and kills it after some messages.
    pub(crate) fn interrupt<T, F>(&mut self, dice: &mut Dice, program: impl FnOnce(HostContext) -> F)
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let time = dice.between(2, 14) * TICK;
        self.note(format!("  kill the sender after {time} ms"));
        self.world.call(self.operator, duration(time), program);
        self.world.kill(self.operator);
        self.world.start(self.operator, |_| std::future::pending());
    }
}

pub(crate) fn add_machine(world: &mut World, name: &str) -> Machine {
    let ip = format!("10.0.0.{}", world.hosts().count() + 1);
    let host = world.add_host(name);
    world.set_disk(host, DiskFaults { takes: duration(TICK)..duration(TICK), ..DiskFaults::default() });
    Machine { host, ip }
}

/// Returns an empty store that refuses further commits of a bucket beyond any plausible number. A node that commits in a circle would
/// otherwise never let time pass.
pub(crate) fn new_store(world: &mut World) -> FaultyStore {
    let store = world.new_store();
    store.set_hook(limit_commits);
    store
}

fn limit_commits(operation: Operation, path: &str) -> Action {
    let is_commit = operation == Operation::Create && path.starts_with("commits/");
    if is_commit && path.ends_with("/00000050") { Action::Fail } else { Action::AsSet }
}

/// Opens a store, as each process does for itself.
pub(crate) fn open(store: &FaultyStore) -> Store {
    Store::of(Arc::new(store.clone())).with_identity_always_checked()
}

/// Connects to the member with this IP address, on the simulated network.
pub(crate) fn link(host: &HostContext, member: &str) -> Link {
    host.connect().connect(&format!("{member}:{PORT}")).unwrap()
}
