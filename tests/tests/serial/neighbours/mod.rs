//! Site A gets the same replies and answers, whatever site B does on the same edge, coordinator and nodes.
//!
//! The members are real processes, because the simulator has no memory, threads or stack to run out of. A seed chooses the events and the
//! order of the requests, but not their timing. `TIDEMARK_NEIGHBOURS_FIRST` and `TIDEMARK_NEIGHBOURS_SEEDS` choose the seeds.
//! `TIDEMARK_NEIGHBOURS_ONLY` limits B to the named nuisances, and `TIDEMARK_PROGRAM` names another program.
#![cfg(target_os = "linux")]

mod awkward;
mod cluster;
mod ordinary;
mod tenant;

use awkward::{AwkwardSite, Nuisance};
use cluster::SharedCluster;
use ordinary::{OrdinarySite, Round};
use std::io::Write as _;
use tidemark_history::store::retry::SplitMix64;
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;

/// Seeds that share a cluster, each with two sites of its own.
const SEEDS_PER_CLUSTER: usize = 10;

#[tokio::test(flavor = "multi_thread")]
async fn a_site_gets_the_same_replies_beside_an_awkward_neighbour() {
    let _turn = crate::TURN.write().await;
    let first = number("TIDEMARK_NEIGHBOURS_FIRST", 1);
    let seeds = Vec::from_iter(first..first + number("TIDEMARK_NEIGHBOURS_SEEDS", 3));
    for seeds in seeds.chunks(SEEDS_PER_CLUSTER) {
        let (quiet, shared) = tokio::join!(SharedCluster::start(seeds), SharedCluster::start(seeds));
        for &seed in seeds {
            compare(&quiet, &shared, seed).await;
        }
    }
}

async fn compare(quiet: &SharedCluster, shared: &SharedCluster, seed: u64) {
    let mut random = SplitMix64::new(seed);
    let now = SystemClock.now();
    let mut alone = OrdinarySite::open(quiet.tenant('a', seed), now).await;
    let mut beside = OrdinarySite::open(shared.tenant('a', seed), now).await;
    let nuisances = Nuisance::draw(seed);
    for &nuisance in &nuisances {
        println!("seed {seed}: {nuisance:?}");
        let neighbour = AwkwardSite::new(shared.tenant('b', seed), random.next());
        let round = Round::draw(&mut random, now);
        let expected = alone.play(&round).await;
        neighbour.prepare(nuisance, &round).await;
        // B is first: while this task makes its large posts, the timeouts of A must not run.
        let (connections, replies) = tokio::join!(neighbour.disturb(nuisance), beside.play(&round));
        for (reply, expected) in replies.iter().zip(&expected) {
            assert_eq!(reply, expected, "seed {seed}, {nuisance:?}");
        }
        // B has all its connections open only now.
        let round = Round::draw(&mut random, now);
        let (expected, replies) = tokio::join!(alone.play(&round), beside.play(&round));
        for (reply, expected) in replies.iter().zip(&expected) {
            assert_eq!(reply, expected, "seed {seed}, after {nuisance:?}");
        }
        shared.assert_healthy().await;
        awkward::close(connections);
    }
    // The test runner hides the output of passing tests.
    let _ = writeln!(std::io::stderr().lock(), "seed {seed}: {nuisances:?}, {:?} MiB", shared.peaks_mib());
}

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}
