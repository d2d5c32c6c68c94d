//! Runs one simulation: starts a cluster, injects faults under load, heals everything, and checks all counts.

use super::faults::Cluster;
use super::members::ClusterSettings;
use super::schedule::Schedule;
use super::tracker::SharedTracker;
use super::{load, probe, shop};
use crate::entropy::repeatable;
use crate::world::{World, WorldConfig};
use std::cell::RefCell;
use std::net::Ipv4Addr;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::{BucketStart, EventTime};
use tokio_util::sync::CancellationToken;

/// Number of producers: one of blocks, one of rows, and the shop.
const PRODUCERS: usize = 3;
const TRACE_LINES: usize = 4_000;

/// Options of a simulation.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Number of trace lines that are kept; 4,000 by default.
    pub trace_lines: Option<usize>,
}

/// Result of a simulation.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// Violated invariants; empty if the simulation passed.
    pub violations: Vec<String>,
    /// Latest lines of the trace.
    pub trace: Vec<String>,
    /// Hash of the whole trace.
    pub hash: u64,
    /// Simulated duration.
    pub simulated: Duration,
    /// Real duration.
    pub took: Duration,
    /// Acknowledged events.
    pub events: u64,
    /// Steps of the merge that have taken effect.
    pub merges: u64,
    /// Number of answers that were checked while faults were active, and of those that had to contain all acknowledged events.
    pub answers: (u64, u64),
}

thread_local! {
    /// Panics on this thread, including those that a runtime catches.
    static PANICS: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// Simulates a schedule on a new thread.
pub fn simulate(schedule: &Schedule, options: Options) -> Outcome {
    record_panics();
    let began = Instant::now();
    let mut outcome = repeatable(schedule.seed, || {
        PANICS.set(Some(Vec::new()));
        let tracker = SharedTracker::default();
        let run = AssertUnwindSafe(|| run(schedule, options, &tracker));
        let mut outcome = panic::catch_unwind(run).unwrap_or_default();
        outcome.violations = tracker.violations();
        outcome.violations.extend(PANICS.take().unwrap_or_default());
        outcome
    });
    outcome.took = began.elapsed();
    outcome
}

fn run(schedule: &Schedule, options: Options, tracker: &SharedTracker) -> Outcome {
    let mut cluster = start_cluster(schedule, options, tracker);
    let stop = CancellationToken::new();
    start_load(&mut cluster, &stop);
    inject_faults(&mut cluster, schedule);
    if tracker.violations().is_empty() {
        cluster.finish(&stop);
    }
    let world = &cluster.world;
    let tracker = tracker.lock();
    Outcome {
        trace: world.trace(),
        hash: world.hash(),
        simulated: world.elapsed(),
        events: tracker.acknowledged.values().sum(),
        merges: tracker.merges,
        answers: (tracker.answers, tracker.held),
        ..Outcome::default()
    }
}

fn start_cluster(schedule: &Schedule, options: Options, tracker: &SharedTracker) -> Cluster {
    let usual = WorldConfig::new(schedule.seed);
    let bucket = BucketStart::containing(usual.start);
    let config = WorldConfig {
        start: EventTime::from_unix_ms(bucket.end().as_unix_ms()).minus(schedule.before_end),
        quality: schedule.links.clone(),
        trace_lines: options.trace_lines.unwrap_or(TRACE_LINES),
        ..usual
    };
    let start = config.start;
    let mut world = World::with(config);
    let nodes: Vec<_> =
        (0..schedule.nodes + schedule.joining).map(|number| world.add_host(&format!("n{number}"))).collect();
    let coordinators: Vec<_> =
        (0..schedule.coordinators).map(|number| world.add_host(&format!("c{number}"))).collect();
    let prober = world.add_host("prober");
    let settings = ClusterSettings {
        shards: ShardCount::new(schedule.shards).unwrap(),
        replication: Replication::new(schedule.replication).unwrap(),
        settle: schedule.settle,
        backup_flush: schedule.backup_flush,
        keep: schedule.keep,
        nodes: (0..schedule.nodes).map(ip).collect(),
        coordinators: (0..coordinators.len()).map(|at| ip(nodes.len() + at)).collect(),
        regions: schedule.regions,
        receiving_regions: schedule.receiving_regions,
        producers: PRODUCERS,
        start,
    };
    let hosts = (nodes, coordinators, prober);
    let mut cluster = Cluster::new(world, Arc::new(settings), tracker.clone(), hosts);
    cluster.separate_regions();
    for node in 0..schedule.nodes {
        cluster.start(node);
    }
    for one in 0..schedule.coordinators {
        cluster.start_coordinator(one);
    }
    cluster
}

/// Returns the address of a host, by the order in which hosts were added.
pub(crate) fn ip(host: usize) -> String {
    Ipv4Addr::from_bits(0x0a00_0001 + host as u32).to_string()
}

fn start_load(cluster: &mut Cluster, stop: &CancellationToken) {
    let parts = || (Arc::clone(&cluster.settings), cluster.tracker.clone(), stop.clone());
    let blocks = parts();
    let rows = parts();
    let orders = parts();
    let probes = parts();
    let world = &mut cluster.world;
    let producer = world.add_host("producer");
    let sender = world.add_host("sender");
    world.start(producer, |context| load::send_blocks(context, blocks.0, blocks.1, blocks.2));
    world.start(sender, |context| load::send_rows(context, rows.0, rows.1, rows.2));
    let shop = world.add_host("shop");
    world.start(shop, |context| shop::sell(context, orders.0, orders.1, orders.2));
    world.start(cluster.prober, |context| probe::probe(context, probes.0, probes.1));
}

/// Applies the schedule until an invariant is violated or all faults have ended.
fn inject_faults(cluster: &mut Cluster, schedule: &Schedule) {
    let tracker = cluster.tracker.clone();
    let run_to = |cluster: &mut Cluster, at: Duration| {
        let rest = at.saturating_sub(cluster.world.elapsed());
        cluster.world.run_until(rest, |_| !tracker.lock().violations.is_empty())
    };
    for step in &schedule.steps {
        if run_to(cluster, step.at) {
            return;
        }
        cluster.apply(&step.what);
    }
    if !run_to(cluster, schedule.heals_at) {
        cluster.heal();
    }
}

/// Installs a hook that records panics of simulated tasks instead of printing them. Their runtimes catch such panics.
fn record_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let is_noted = PANICS.with_borrow_mut(|panics| match panics {
                Some(panics) => {
                    panics.push(info.to_string());
                    true
                }
                None => false,
            });
            if !is_noted {
                usual(info);
            }
        }));
    });
}
