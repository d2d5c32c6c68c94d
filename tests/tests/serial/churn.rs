//! Members that join, leave and hang under load: no event is lost or counts twice, and queries are answered.
//!
//! The test uses real processes, signals and default timings. `TIDEMARK_CHURN_RATE` sets the events per second.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::{Duration, Instant};
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;
use tidemark_tests::churn::here;
use tidemark_tests::churn::load::{Finished, Load};
use tidemark_tests::churn::members::{self, Member, assert_same, find_unsettled, until, until_owners, views};
use tidemark_tests::churn::probes::Probes;
use tidemark_tests::clusters::processes::{free_port, run};
use tidemark_tests::http::until_ready;

/// Default number of events per second.
const RATE: u64 = 2_000;
/// The test is about availability, so nine processes of a debug build must leave two slow cores some idle time. Each shard adds blocks to every
/// batch and a scan to every query, which costs far more than the events do.
const SHARDS: [&str; 2] = ["--shards", "16"];
const PRODUCERS: u64 = 3;
const PROBE_EVERY: Duration = Duration::from_millis(100);
/// Time after a kill within which other nodes own the shards of the killed one.
const TAKEN_OVER_WITHIN: Duration = Duration::from_secs(5);
/// Time after a kill within which answers are complete again.
const COMPLETE_WITHIN: Duration = Duration::from_secs(6);
/// Time after a change within which every node answers for all shards that it owns.
const SETTLED_WITHIN: Duration = Duration::from_secs(90);
/// Timeout of a complete answer.
const LONGEST: Duration = Duration::from_secs(30);
/// Pause that others need not notice, and one that they must.
const SHORT_PAUSE: Duration = Duration::from_millis(700);
const LONG_PAUSE: Duration = Duration::from_secs(8);

/// Writes to the terminal directly, because the test runner hides the output of passing tests.
fn print_notice(line: &str) {
    let _ = writeln!(std::io::stderr().lock(), "churn: {line}");
}

struct Cluster {
    nodes: Vec<Member>,
    coordinators: Vec<Member>,
    probes: Probes,
    /// Periods from each failure until it was detected, shards had new owners, and the first answer was complete.
    detection: Vec<RangeInclusive<Instant>>,
    begun: Instant,
}

impl Cluster {
    /// Returns the addresses of the expected nodes by name.
    fn present(&self) -> BTreeMap<String, String> {
        self.nodes.iter().map(|node| (node.id.clone(), node.address.clone())).collect()
    }

    fn names_without(&self, node: usize) -> BTreeSet<String> {
        let others = self.nodes.iter().filter(|other| other.id != self.nodes[node].id);
        others.map(|other| other.id.clone()).collect()
    }

    async fn until_settled(&self, after: &str) {
        let present = self.present();
        let begun = Instant::now();
        until(&format!("peace after {after}"), SETTLED_WITHIN, || find_unsettled(&present)).await;
        let total = self.begun.elapsed().as_secs_f32();
        print_notice(&format!(
            "{after}: all is well {:.1} s later ({total:.0} s in all)",
            begun.elapsed().as_secs_f32()
        ));
    }

    /// Waits until both coordinators have given a complete answer since `from`. Returns the time of the slower one.
    async fn until_complete(&self, from: Instant) -> Duration {
        let mut slowest = Duration::ZERO;
        for coordinator in 0..self.coordinators.len() {
            slowest = slowest.max(loop {
                if let Some(first) = self.probes.first_complete(coordinator, from) {
                    break first - from;
                }
                let last = || self.probes.all().pop();
                assert!(from.elapsed() < LONGEST, "no complete answer since: {:?}", last());
                tokio::time::sleep(Duration::from_millis(10)).await;
            });
        }
        slowest
    }

    async fn kill_and_restart(&mut self, node: usize) {
        let others = self.names_without(node);
        let survivor = self.nodes[(node + 1) % self.nodes.len()].address.clone();
        let at = Instant::now();
        self.nodes[node].kill().await;
        let taken_over = until_owners(&survivor, &others, at).await;
        let complete = self.until_complete(at).await;
        self.detection.push(at..=at + taken_over.max(complete));
        print_notice(&format!(
            "kill -9 of {}: others own its shards after {:.2} s, first complete answer after {:.2} s",
            self.nodes[node].id,
            taken_over.as_secs_f32(),
            complete.as_secs_f32()
        ));
        let last = || self.probes.all().into_iter().rfind(|probe| !probe.complete).map(|probe| probe.why);
        assert!(
            taken_over < TAKEN_OVER_WITHIN && complete < COMPLETE_WITHIN,
            "the last incomplete answer: {:?}",
            last()
        );
        self.nodes[node].start().await;
        self.until_settled("it is started again").await;
    }

    async fn pause(&mut self, node: usize, pause: Duration) {
        let others = self.names_without(node);
        let survivor = self.nodes[(node + 1) % self.nodes.len()].address.clone();
        let at = Instant::now();
        self.nodes[node].signal("STOP").await;
        let mut taken_over = Duration::ZERO;
        if pause > TAKEN_OVER_WITHIN {
            taken_over = until_owners(&survivor, &others, at).await;
            print_notice(&format!("SIGSTOP: others own its shards after {:.2} s", taken_over.as_secs_f32()));
        }
        tokio::time::sleep(pause.saturating_sub(at.elapsed())).await;
        self.nodes[node].signal("CONT").await;
        let complete = self.until_complete(at).await;
        assert!(complete < COMPLETE_WITHIN, "first complete answer after {complete:?}");
        self.detection.push(at..=at + taken_over.max(complete));
        let what = format!(
            "SIGSTOP of {} for {pause:?}, first complete answer after {complete:.2?}",
            self.nodes[node].id
        );
        self.until_settled(&what).await;
    }

    async fn restart_all(&mut self) {
        for node in 0..self.nodes.len() {
            self.nodes[node].terminate().await;
            self.nodes[node].start().await;
            self.until_settled(&format!("{} is restarted", self.nodes[node].id)).await;
        }
        for at in 0..self.coordinators.len() {
            // Queries pause meanwhile, because an operator would send them to the other coordinator.
            self.probes.ask(at, false);
            self.coordinators[at].terminate().await;
            self.coordinators[at].start().await;
            until_ready(&[self.coordinators[at].address.clone()]).await;
            self.probes.ask(at, true);
        }
    }

    async fn drain(&mut self, node: usize) {
        let mut drained = self.nodes.remove(node);
        let to = format!("http://{}", drained.address);
        let output = run(&["drain", "--node", &to]).await;
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        drained.ended().await;
        self.until_settled(&format!("{} is drained", drained.id)).await;
    }

    /// Checks the invariants of all answers, and the rate of complete ones.
    fn check_answers(&self) {
        let (success, failed) = self.probes.success(&self.detection);
        let all = self.probes.all();
        let complete = all.iter().filter(|probe| probe.complete).count();
        print_notice(&format!(
            "{} answers, {complete} of them complete; outside detection windows {} of {} ({:.3} %)",
            all.len(),
            success.complete,
            success.asked,
            success.percent()
        ));
        let slowest = all.iter().map(|probe| probe.answered - probe.asked).max().unwrap_or_default();
        print_notice(&format!("the slowest answer took {slowest:.2?}"));
        let at = |when: Instant| (when - self.begun).as_secs_f32();
        for probe in failed.iter().take(20) {
            let from = at(probe.asked);
            let to = at(probe.answered);
            print_notice(&format!(
                "not complete: c{} at {from:.2}-{to:.2} s: {:.300}",
                probe.coordinator, probe.why
            ));
        }
        let regressions = self.probes.regressions();
        for (probe, most) in regressions.iter().take(10) {
            print_notice(&format!(
                "gone back: c{} at {:.2} s from {most} to {}",
                probe.coordinator,
                at(probe.asked),
                probe.views
            ));
        }
        print_notice(&format!("answers that went back: {}", regressions.len()));
        let wrong = self.probes.wrong();
        assert!(
            wrong.is_empty(),
            "{} complete answers are wrong: {:?}",
            wrong.len(),
            &wrong[..wrong.len().min(5)]
        );
        assert!(success.percent() > 99.9, "only {:.3} % complete", success.percent());
    }

    /// Waits until commits cover everything except open buckets.
    async fn until_committed(&self) {
        let opened = (now_s() / 300 - 1) * 300;
        let address = &self.nodes[0].address;
        until("closed buckets are committed", Duration::from_secs(120), || async move {
            let reply = members::members(address).await.ok()?;
            let statuses = reply.members.iter().filter_map(|member| member.status.as_ref());
            let waits = |status: &tidemark_proto::v1::StatusReply| {
                status.oldest_uncommitted_s != 0 && u64::from(status.oldest_uncommitted_s) < opened
            };
            let waiting = statuses.filter(|status| waits(status)).count();
            (waiting > 0).then(|| format!("{reply:?}"))
        })
        .await;
    }
}

fn now_s() -> u64 {
    u64::try_from(SystemClock.now().as_unix_ms() / 1_000).unwrap()
}

fn rate() -> u64 {
    std::env::var("TIDEMARK_CHURN_RATE")
        .map_or(RATE, |rate| rate.parse().expect("TIDEMARK_CHURN_RATE is a number"))
}

async fn start(folder: &Path, load: &mut Load) -> Cluster {
    let addresses: Vec<String> = (0..7).map(|_| format!("127.0.0.1:{}", free_port())).collect();
    let seeds = addresses[..3].join(",");
    let mut nodes: Vec<Member> = (0..5)
        .map(|at| Member::node(&format!("n{at}"), &addresses[at], &seeds, folder).with(&SHARDS))
        .collect();
    let mut coordinators: Vec<Member> = (0..2)
        .map(|at| Member::coordinator(&format!("c{at}"), &addresses[5 + at], &seeds).with(&SHARDS))
        .collect();
    for member in nodes.iter_mut().chain(&mut coordinators) {
        member.start().await;
    }
    until_ready(&addresses).await;
    let probes = Probes::new(load.tally(), PROBE_EVERY);
    let mut cluster = Cluster { nodes, coordinators, probes, detection: Vec::new(), begun: Instant::now() };
    cluster.until_settled("5 nodes and 2 coordinators are started").await;
    for _ in 0..PRODUCERS {
        load.add(rate() / PRODUCERS, &addresses[..5], &here);
    }
    // The checks need at least one event.
    until("something is acknowledged", tidemark_tests::WAIT_TIMEOUT, || async {
        (load.tally().acknowledged() == 0).then(String::new)
    })
    .await;
    for address in &addresses[5..] {
        cluster.probes.add(address, &here);
    }
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: `tests/long` runs it"]
async fn kills_pauses_restarts_joins_and_a_drain_under_load_lose_and_double_nothing_and_queries_are_answered()
{
    let _turn = crate::TURN.write().await;
    let folder = tempfile::tempdir().unwrap();
    let mut load = Load::new();
    let mut cluster = start(folder.path(), &mut load).await;
    until("a hundred complete answers", tidemark_tests::WAIT_TIMEOUT, || async {
        let complete = cluster.probes.complete();
        (complete < 100).then(|| complete.to_string())
    })
    .await;

    cluster.kill_and_restart(1).await;
    cluster.pause(2, SHORT_PAUSE).await;
    cluster.pause(3, LONG_PAUSE).await;
    cluster.restart_all().await;
    let seeds = cluster.nodes[1].address.clone();
    for id in ["n5", "n6"] {
        let address = format!("127.0.0.1:{}", free_port());
        let mut node = Member::node(id, &address, &seeds, folder.path()).with(&SHARDS);
        node.start().await;
        cluster.nodes.push(node);
    }
    cluster.until_settled("n5 and n6 have joined").await;
    cluster.drain(0).await;
    cluster.kill_and_restart(3).await;

    let tally = load.tally().clone();
    let finished = load.finish().await;
    cluster.probes.stop();
    print_notice(&format!(
        "{} events at {} a second of {} that were to be; {} counted again, {} blocks sent again",
        finished.events,
        finished.rate,
        rate(),
        finished.duplicate,
        finished.retries
    ));
    assert_eq!(tally.acknowledged(), finished.events);
    cluster.check_answers();
    for coordinator in &cluster.coordinators {
        assert_same(&views(&coordinator.address).await, &finished.views, &coordinator.id);
    }
    end(cluster, &finished, folder.path()).await;
}

/// Stops all nodes, one after the other. Each hands its uncommitted data over to the remaining ones. After a restart, the last node answers
/// from history, and from its journal for data that was handed over.
async fn end(mut cluster: Cluster, finished: &Finished, folder: &Path) {
    cluster.until_committed().await;
    // The last node must be a seed, because coordinators contact seeds when all other nodes are gone.
    let seed = cluster.nodes.iter().position(|node| node.id == "n1").unwrap();
    let mut last = cluster.nodes.remove(seed);
    for node in &mut cluster.nodes {
        node.terminate().await;
    }
    last.terminate().await;
    let history = folder.join("history");
    let verify = ["verify", "--store", history.to_str().unwrap(), "--from", "-3h"];
    let verified = run(&[&verify[..], &SHARDS].concat()).await;
    assert!(verified.status.success(), "{}", String::from_utf8_lossy(&verified.stdout));
    last.start().await;
    let all = views(&cluster.coordinators[0].address).await;
    assert_same(&all, &finished.views, "history with one journal");
    last.terminate().await;
    for coordinator in &mut cluster.coordinators {
        coordinator.terminate().await;
    }
    print_notice(&format!("ended well after {:.0} s", cluster.begun.elapsed().as_secs_f32()));
}
