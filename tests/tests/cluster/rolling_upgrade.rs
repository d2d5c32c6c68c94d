//! A cluster whose members have a released program and this one, under load: every event counts once, and every complete
//! answer has all acknowledged events.
//!
//! Owns: the order of the changes, and senders of both versions.
//! Does not own: changes of settings (`upgrade.rs`), the released program (`tidemark_tests::clusters::released`).
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};
use tidemark_client::QueryClient;
use tidemark_history::catalog::History;
use tidemark_history::rules::UpgradeTimes;
use tidemark_history::store::{Store, StoreLocation};
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::here;
use tidemark_tests::churn::load::Load;
use tidemark_tests::churn::members::{Member, assert_same, find_unsettled, until, views};
use tidemark_tests::churn::probes::Probes;
use tidemark_tests::clusters::processes::{Process, READY_COORDINATOR, free_port, program, run};
use tidemark_tests::clusters::released::unpack_release;
use tidemark_tests::http::{Http, until_ready};
use tidemark_tests::traffic::watching::{Random, Subscriber, lines, questions};
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Events per second. Both are low enough for two busy cores and a debug build.
const RATE: u64 = 600;
const OLD_CLIENT_RATE: u64 = 100;
const POST_EVERY: Duration = Duration::from_millis(20);
const PROBE_EVERY: Duration = Duration::from_millis(100);
pub(super) const SHARDS: [&str; 2] = ["--shards", "16"];

pub(super) fn address() -> String {
    format!("127.0.0.1:{}", free_port())
}

/// Writes to the terminal directly, because the test runner hides the output of passing tests.
fn print_notice(line: &str) {
    let _ = writeln!(std::io::stderr().lock(), "rolling upgrade: {line}");
}

/// Way in which a node ends before it gets another program.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stop {
    Terminate,
    /// `kill -9`: the next program finds a journal with uncommitted blocks.
    Kill,
}

pub(super) struct Cluster {
    pub(super) nodes: Vec<Member>,
    begun: Instant,
}

impl Cluster {
    /// Starts three nodes of one version.
    pub(super) async fn start(old: &Path, folder: &Path) -> Self {
        let addresses: Vec<String> = (0..3).map(|_| address()).collect();
        let seeds = addresses.join(",");
        let mut nodes = Vec::new();
        for (at, address) in addresses.iter().enumerate() {
            // Late events are committed at once and leave memory, so both versions read each other's history.
            let mut node = Member::node(&format!("n{at}"), address, &seeds, folder)
                .with(&SHARDS)
                .with(&["--settle", "200ms", "--keep", "0s"]);
            node.run(old);
            node.start().await;
            nodes.push(node);
        }
        let cluster = Self { nodes, begun: Instant::now() };
        cluster.until_settled("all nodes have started").await;
        cluster
    }

    pub(super) fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.address.clone()).collect()
    }

    pub(super) async fn until_settled(&self, after: &str) {
        let nodes: BTreeMap<String, String> =
            self.nodes.iter().map(|node| (node.id.clone(), node.address.clone())).collect();
        until(after, WAIT_TIMEOUT, || find_unsettled(&nodes)).await;
        print_notice(&format!("{after}, after {:.0} s", self.begun.elapsed().as_secs_f32()));
    }

    /// Starts a coordinator of a release, and one of this version.
    async fn start_coordinators(&self, old: &Path) -> [Member; 2] {
        let seeds = self.addresses().join(",");
        let mut coordinators =
            ["c-old", "c-new"].map(|id| Member::coordinator(id, &address(), &seeds).with(&SHARDS));
        coordinators[0].run(old);
        for coordinator in &mut coordinators {
            coordinator.start().await;
            until_ready(std::slice::from_ref(&coordinator.address)).await;
        }
        coordinators
    }

    /// Restarts a node with another program.
    pub(super) async fn change(&mut self, node: usize, stop: Stop, program: &Path, version: &str) {
        match stop {
            Stop::Terminate => self.nodes[node].terminate().await,
            Stop::Kill => self.nodes[node].kill().await,
        }
        self.nodes[node].run(program);
        self.nodes[node].start().await;
        self.until_settled(&format!("{} has the {version} version ({stop:?})", self.nodes[node].id)).await;
    }
}

/// Returns a ready edge, and its address.
pub(super) async fn start_edge(
    program: &Path,
    site: &str,
    nodes: &[String],
    spool: &Path,
) -> (Process, String) {
    let listen = address();
    let to = nodes.join(",");
    let arguments = ["edge", "--listen", &listen, "--to", &to, "--spool", spool.to_str().unwrap()];
    let arguments = [&arguments[..], &["--sites", site, "--address-rate", "0"]].concat();
    let edge = Process::start_program(program, &[], &arguments, "the edge is listening").await.unwrap();
    until_ready(std::slice::from_ref(&listen)).await;
    (edge, listen)
}

/// Edge that gets events with a URL each, one after another.
struct PostedEdge {
    site: &'static str,
    edge: Process,
    stop: CancellationToken,
    posting: JoinHandle<u64>,
}

impl PostedEdge {
    async fn start(program: &Path, site: &'static str, nodes: &[String], folder: &Path) -> Self {
        let (edge, listen) = start_edge(program, site, nodes, &folder.join(site)).await;
        let stop = CancellationToken::new();
        let posting = tokio::spawn(post(listen, site, stop.clone()));
        Self { site, edge, stop, posting }
    }

    /// Stops the edge when a coordinator has each event once.
    async fn finish(self, coordinator: &str) {
        self.stop.cancel();
        let posted = self.posting.await.unwrap();
        let question = json!({"site": self.site, "from": "-1h", "groupBy": ["url"], "limit": 10_000});
        until(&format!("{posted} events of {}", self.site), WAIT_TIMEOUT, || async {
            let rows = Http::new(coordinator).rows(question.clone()).await;
            // The mark of a page can overtake its view, if the edge has to send that again.
            let (awaited, counted): (Vec<_>, Vec<_>) = rows.iter().partition(|row| row[1] == 0);
            let repeated: Vec<_> = counted.iter().filter(|row| row[1] != 1).collect();
            assert!(repeated.is_empty(), "events of {} count more than once: {repeated:?}", self.site);
            (counted.len() as u64 != posted || !awaited.is_empty())
                .then(|| format!("{} are counted, and these lack their view: {awaited:?}", counted.len()))
        })
        .await;
        assert!(posted > 100, "{posted} events are too few to tell anything");
        assert_eq!(self.edge.terminate().await, Some(0));
    }
}

/// Posts events until `stop`. Returns their number; the edge accepted all of them.
async fn post(edge: String, site: &'static str, stop: CancellationToken) -> u64 {
    let http = Http::new(&edge);
    for number in 0.. {
        if stop.is_cancelled() {
            return number;
        }
        let body = json!({"site": site, "events": [{"url": format!("/{number}")}]});
        let (status, reply) = http.post("/v1/collect", body.to_string()).await;
        assert_eq!(status, 204, "{reply}");
        tokio::time::sleep(POST_EVERY).await;
    }
    unreachable!("there are fewer events than numbers")
}

/// Starts the load generator of a version, which is a Rust client. It compares all counts afterwards.
fn start_client(program: &Path, nodes: &[String], coordinator: &str, form: &str, length: &str) -> Child {
    let rate = OLD_CLIENT_RATE.to_string();
    Command::new(program)
        .args(["loadgen", "--node", &nodes.join(","), "--at", coordinator, "--form", form])
        .args(["--rate", &rate, "--for", length, "--urls", "300", "--sites", "2", "--verify", "--json"])
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap()
}

/// Waits for a client, and checks that each of its events counts once.
async fn finish_client(client: Child, what: &str) {
    let output = tokio::time::timeout(WAIT_TIMEOUT, client.wait_with_output()).await.unwrap().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let verdict = &report["verdict"];
    assert_eq!((&verdict["differing"], &verdict["unsure"]), (&json!(0), &json!(0)), "{what}: {verdict}");
    assert!(output.status.success() && verdict["sure"].as_u64() > Some(0), "{what}: {report}");
}

/// Checks that `doctor` reports the versions.
async fn assert_versions_differ(node: &str, coordinator: &str) {
    let output = run(&["doctor", "--node", node, "--at", coordinator, "--for", "100ms", "--json"]).await;
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let findings = report["findings"].as_array().unwrap();
    assert!(findings.iter().any(|finding| finding["check"] == "versions-differ"), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes a minute: `tests/long` runs it"]
async fn an_upgrade_from_0_5_0_loses_and_doubles_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let Some(old) = unpack_release("0.5.0", "a rolling upgrade", folder.path()) else { return };
    let new = program();
    let mut cluster = Cluster::start(&old, folder.path()).await;
    let nodes = cluster.addresses();
    let mut coordinators = cluster.start_coordinators(&old).await;
    let [old_coordinator, new_coordinator] = [0, 1].map(|at| coordinators[at].address.clone());

    let mut load = Load::new();
    load.add(RATE, &nodes, &here);
    let old_edge = PostedEdge::start(&old, "old-edge.example", &nodes, folder.path()).await;
    let new_edge = PostedEdge::start(&new, "new-edge.example", &nodes, folder.path()).await;
    let old_client = start_client(&old, &nodes, &old_coordinator, "blocks", "15s");
    let old_rows = start_client(&old, &nodes, &new_coordinator, "rows", "15s");
    let mut probes = Probes::new(load.tally(), PROBE_EVERY);
    until("something is acknowledged", WAIT_TIMEOUT, || async {
        (load.tally().acknowledged() == 0).then(String::new)
    })
    .await;
    for coordinator in &coordinators {
        probes.add(&coordinator.address, &here);
    }

    cluster.change(0, Stop::Terminate, &new, "new").await;
    assert_versions_differ(&nodes[0], &new_coordinator).await;
    cluster.change(1, Stop::Kill, &new, "new").await;
    cluster.change(0, Stop::Terminate, &old, "released").await;
    cluster.change(2, Stop::Terminate, &new, "new").await;
    cluster.change(0, Stop::Kill, &new, "new").await;

    finish_client(old_client, "blocks of the released client").await;
    finish_client(old_rows, "rows of the released client").await;
    old_edge.finish(&new_coordinator).await;
    new_edge.finish(&old_coordinator).await;
    let finished = load.finish().await;
    probes.stop();
    let wrong = probes.wrong();
    assert!(wrong.is_empty(), "{} complete answers are wrong: {:?}", wrong.len(), wrong.first());
    let (success, failed) = probes.success(&[]);
    print_notice(&format!(
        "{} events, {} of {} answers complete, {} blocks sent again",
        finished.events, success.complete, success.asked, finished.retries
    ));
    // A busy machine answers some queries too late.
    assert!(success.percent() > 50.0, "not complete: {:?}", failed.first());
    for coordinator in &mut coordinators {
        assert_same(&views(&coordinator.address).await, &finished.views, &coordinator.id);
        coordinator.terminate().await;
    }
    for node in &mut cluster.nodes {
        node.terminate().await;
    }
}

/// Nodes of 0.5.0 have a limit on values, about which their coordinators ask all nodes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_with_many_values_are_complete_during_an_upgrade_from_0_5_0() {
    let folder = tempfile::tempdir().unwrap();
    let Some(old) = unpack_release("0.5.0", "many values across versions", folder.path()) else { return };
    let mut cluster = Cluster::start(&old, folder.path()).await;
    let coordinators = cluster.start_coordinators(&old).await;
    let titles = 18_000;
    let time = SystemClock.now().minus(Duration::from_secs(1_200)).to_string();
    let view = |at| json!({"site": "example.com", "url": format!("/{at}"), "time": time, "dimensions": {"title": format!("T{at}")}});
    for events in (0..titles).map(view).collect::<Vec<_>>().chunks(3_000) {
        let (_, reply) =
            Http::new(&coordinators[0].address).post("/v1/events", json!(events).to_string()).await;
        assert_eq!(reply["accepted"], events.len());
    }
    let question =
        json!({"site": "example.com", "from": "-1h", "filters": [{"dimension": "title", "prefix": "T"}]});
    for node in 0..3 {
        cluster.change(node, Stop::Terminate, &program(), "new").await;
        for coordinator in &coordinators {
            until("a complete answer", WAIT_TIMEOUT, || async {
                let answer = Http::new(&coordinator.address).query(question.clone()).await;
                if answer["facts"]["complete"] != true {
                    return Some(answer.to_string());
                }
                let named = answer["rows"][0][0].as_u64().unwrap();
                let is_capped = node < 2 && answer["facts"]["capped"] == json!(["title"]);
                assert!(named == titles || is_capped && (10_000..titles).contains(&named), "{answer}");
                None
            })
            .await;
        }
        let has_old_node = node < 2;
        until("commands know of old nodes", WAIT_TIMEOUT, || async {
            let times = upgrade_times(folder.path()).await;
            (times.rollback_end.is_none() != has_old_node).then(|| format!("{times:?}"))
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_of_an_older_release_must_stop_for_its_upgrade_and_counts_each_event_once() {
    for version in ["0.1.0", "0.3.0", "0.4.0"] {
        let folder = tempfile::tempdir().unwrap();
        let Some(old) = unpack_release(version, "an upgrade with a stop", folder.path()) else { continue };
        let mut cluster = Cluster::start(&old, folder.path()).await;
        let seeds = cluster.addresses().join(",");
        let mut load = Load::new();
        load.add(RATE, &cluster.addresses(), &here);
        until("something is acknowledged", WAIT_TIMEOUT, || async {
            (load.tally().acknowledged() < RATE).then(String::new)
        })
        .await;
        let refused =
            run(&["coordinator", "--http", &address(), "--seeds", &seeds, SHARDS[0], SHARDS[1]]).await;
        let error = String::from_utf8_lossy(&refused.stderr);
        assert!(!refused.status.success() && error.contains("first upgrade all members to 0.5.0"), "{error}");

        for node in &mut cluster.nodes {
            node.kill().await;
        }
        for node in &mut cluster.nodes {
            node.run(&program());
            node.start().await;
        }
        cluster.until_settled("all nodes have the new version").await;
        let mut coordinator = Member::coordinator("c", &address(), &seeds).with(&SHARDS);
        coordinator.start().await;
        until_ready(std::slice::from_ref(&coordinator.address)).await;
        let finished = load.finish().await;
        assert_same(&views(&coordinator.address).await, &finished.views, version);
    }
}

/// Coordinators of both versions keep their subscriptions while the nodes change.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn live_answers_equal_single_ones_during_an_upgrade_from_0_5_0() {
    let folder = tempfile::tempdir().unwrap();
    let Some(old) = unpack_release("0.5.0", "live answers across versions", folder.path()) else { return };
    let mut cluster = Cluster::start(&old, folder.path()).await;
    let questions = questions();
    let mut watchers = Vec::new();
    for coordinator in cluster.start_coordinators(&old).await {
        let client = QueryClient::connect(&format!("http://{}", coordinator.address)).await.unwrap();
        watchers.push((Subscriber::open(&coordinator.address, &questions, false).await, client, coordinator));
    }
    let mut random = Random(1);
    for upgraded in 0..=3 {
        if upgraded > 0 {
            cluster.change(upgraded - 1, Stop::Terminate, &program(), "new").await;
        }
        for late in [true, false] {
            let events = lines(&mut random, 20, late, SystemClock.now());
            let (status, reply) = Http::new(&watchers[1].2.address).post("/v1/events", events).await;
            assert_eq!(status, 200, "{reply}");
            for (subscriber, client, coordinator) in &mut watchers {
                let when = format!("{} with {upgraded} new nodes", coordinator.id);
                subscriber.until_fresh(client, &questions, &when).await;
            }
        }
    }
}

async fn start_single(program: &Path, data: &Path, settings: &[&str]) -> (Process, Http) {
    let grpc = address();
    let address = address();
    let node = ["node", "--single", "--listen", &grpc, "--http", &address, "--data", data.to_str().unwrap()];
    let node =
        Process::start_program(program, &[], &[&node, settings].concat(), READY_COORDINATOR).await.unwrap();
    until_ready(std::slice::from_ref(&address)).await;
    (node, Http::new(&address))
}

/// Without a second owner, the journal has the only copy.
#[tokio::test]
async fn events_of_a_killed_single_node_count_once_after_its_upgrade() {
    for version in ["0.1.0", "0.3.0", "0.4.0", "0.5.0"] {
        let folder = tempfile::tempdir().unwrap();
        let Some(old) = unpack_release(version, "an upgrade after kill -9", folder.path()) else { continue };
        let data = folder.path().join("data");
        let event = json!({ "site": "example.com", "url": "/", "id": "order 1" }).to_string();
        let (node, http) = start_single(&old, &data, &[]).await;
        assert_eq!(http.post("/v1/events", event.clone()).await.1["accepted"], 1);
        node.kill().await;

        let (node, http) = start_single(&program(), &data, &[]).await;
        http.until_complete().await;
        assert_eq!(http.post("/v1/events", event).await.1["duplicate"], 1, "{version}");
        assert_eq!(http.query(json!({ "site": "example.com" })).await["rows"], json!([[1]]), "{version}");
        node.terminate().await;
    }
}

/// Runs a single node, posts a late view, and waits for its commit. Returns the views of the site.
async fn commit_a_view(program: &Path, data: &Path, settings: &[&str]) -> Value {
    let settings = [&["--settle", "100ms", "--keep", "0s"], settings].concat();
    let (node, http) = start_single(program, data, &settings).await;
    let before = count_files(&data.join("history/commits"));
    let time = SystemClock.now().minus(Duration::from_secs(1_200)).to_string();
    let event = json!({ "site": "example.com", "url": "/", "time": time });
    assert_eq!(http.post("/v1/events", event.to_string()).await.1["accepted"], 1);
    until("the view is committed", WAIT_TIMEOUT, || async {
        (count_files(&data.join("history/commits")) == before).then(String::new)
    })
    .await;
    http.until_complete().await;
    let answer = http.query(json!({ "site": "example.com", "from": "-2h", "measures": ["views"] })).await;
    node.terminate().await;
    answer["rows"][0][0].clone()
}

fn count_files(folder: &Path) -> usize {
    let entries = std::fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path());
    // A name with `#` is an upload that has not ended.
    entries
        .map(|path| {
            if path.is_dir() {
                count_files(&path)
            } else {
                usize::from(!path.to_string_lossy().contains('#'))
            }
        })
        .sum()
}

/// Returns the times that a command finds in the store in a folder.
async fn upgrade_times(data: &Path) -> UpgradeTimes {
    let store = Store::open(&StoreLocation::Folder(data.join("history"))).unwrap();
    UpgradeTimes::read(&store, &History::default()).await.unwrap()
}

/// Runs a single node until it has recorded its rules, and returns the times in them.
async fn record_rules(program: &Path, data: &Path, keep_rollback: &str) -> UpgradeTimes {
    let record = || std::fs::read(data.join("history/rules/node-n")).ok();
    let before = record();
    let (node, _) = start_single(program, data, &["--id", "n", "--keep-rollback", keep_rollback]).await;
    until("the node records its rules", WAIT_TIMEOUT, || async { (record() == before).then(String::new) })
        .await;
    node.terminate().await;
    upgrade_times(data).await
}

#[tokio::test]
async fn the_time_to_go_back_begins_with_an_upgrade_and_with_no_other_start() {
    let folder = tempfile::tempdir().unwrap();
    let Some(old) = unpack_release("0.5.0", "the time to go back", folder.path()) else { return };
    let new = program();
    let with_new_folder = |data: &Path| {
        let other = data.join("other");
        std::fs::create_dir(&other).unwrap();
        std::fs::rename(data.join("history"), other.join("history")).unwrap();
        other
    };
    let mut data = folder.path().join("data");
    assert_eq!(record_rules(&new, &data, "1h").await, UpgradeTimes::NEVER);
    assert_eq!(record_rules(&new, &data, "1h").await, UpgradeTimes::NEVER);
    data = with_new_folder(&data);
    assert_eq!(record_rules(&new, &data, "1h").await, UpgradeTimes::NEVER);
    for keeps_folder in [true, false] {
        assert_eq!(record_rules(&old, &data, "0s").await.rollback_end, None);
        if !keeps_folder {
            data = with_new_folder(&data);
        }
        let hour = Duration::from_hours(1);
        let before = SystemClock.now();
        let upgraded = record_rules(&new, &data, "1h").await;
        assert!(
            upgraded.may_go_back(before.plus(hour)) && !upgraded.may_go_back(SystemClock.now().plus(hour))
        );
        data = with_new_folder(&data);
        assert_eq!(record_rules(&new, &data, "1h").await, upgraded);
        assert!(!record_rules(&new, &data, "0s").await.may_go_back(SystemClock.now()));
    }
}

#[tokio::test]
async fn a_node_can_go_back_to_0_5_0() {
    let folder = tempfile::tempdir().unwrap();
    let Some(old) = unpack_release("0.5.0", "going back", folder.path()) else { return };
    let data = folder.path().join("data");
    for (views, program) in (1..).zip([&old, &program(), &old]) {
        assert_eq!(commit_a_view(program, &data, &[]).await, views);
    }
}

/// Each program gets all earlier posts again, and finds them only in the journal of the other one.
#[tokio::test]
async fn numbered_posts_count_once_across_an_upgrade_from_0_4_0_and_back_to_0_5_0() {
    let folder = tempfile::tempdir().unwrap();
    let Some(older) = unpack_release("0.4.0", "retries across versions", folder.path()) else { return };
    let Some(old) = unpack_release("0.5.0", "retries across versions", folder.path()) else { return };
    let new = program();
    let data = folder.path().join("data");
    let event = json!({ "site": "example.com", "url": "/", "time": SystemClock.now().to_string() });
    for (posts, program) in (1_u64..).zip([&older, &new, &old, &new]) {
        let (node, http) = start_single(program, &data, &[]).await;
        http.until_complete().await;
        for seq in 1..=posts {
            let path = format!("/v1/events?producer={}&seq={seq}", "ab".repeat(16));
            let (status, reply) = http.post(&path, event.to_string()).await;
            assert_eq!(status, 200, "{reply}");
        }
        assert_eq!(http.query(json!({ "site": "example.com" })).await["rows"], json!([[posts]]));
        node.kill().await;
    }
}

#[tokio::test]
async fn segments_writes_to_the_store_only_if_asked() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    commit_a_view(&program(), &data, &[]).await;
    let files = count_files(&data);
    for (flags, written) in [(&[][..], 0), (&["--write"], 1)] {
        let mut command = Command::new(program());
        command
            .args(["segments", "--since", "2h", "--data"])
            .arg(&data)
            .args(flags)
            .env("TMPDIR", folder.path());
        let listed = String::from_utf8(command.output().await.unwrap().stdout).unwrap();
        assert!(Path::new(listed.trim()).is_file(), "{listed}");
        assert_eq!(count_files(&data), files + written);
    }
}
