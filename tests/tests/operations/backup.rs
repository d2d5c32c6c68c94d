//! `tidemark backup`, `restore`, `move` and `status` with a real node.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a panic fails the test")]

use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;
use tidemark_history::store::s3_server::S3Server;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_node::clock::SystemClock;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::processes::{Process, READY_COORDINATOR, READY_NODE, program};
use tidemark_tests::http::{Http, client};
use tidemark_tests::traffic::history_support::DAY;
use tokio::process::Command;
use tokio::time::Instant;

/// End of the reason for the gap that a restore leaves.
const RESTORED: &str = "a backup was restored";

/// Folder with the file of a node that commits and compacts at once, and an S3 server.
struct Setup {
    folder: tempfile::TempDir,
    s3: S3Server,
}

impl Setup {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        let settings = format!(
            "single = true\nshards = 4\nlisten = \"127.0.0.1:0\"\nhttp = \"127.0.0.1:0\"\nid = \"n1\"\n\
             data = {data:?}\nsettle = \"0s\"\ncompact_after = \"0s\"\n"
        );
        std::fs::write(folder.path().join("node.toml"), settings).unwrap();
        Self { folder, s3: S3Server::start(&["tide"]).unwrap() }
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    async fn start(&self, flags: &[&str]) -> (Process, Http) {
        let variables = self.s3.options().into_iter().map(|(name, value)| format!("{name}={value}"));
        let env: Vec<String> = ["env".to_owned()].into_iter().chain(variables).collect();
        let config = self.path("node.toml");
        let arguments = [&["node", "--config", &config], flags].concat();
        let node = Process::start_under(&env, &arguments, READY_COORDINATOR).await.unwrap();
        let http = Http::new(&node.address(READY_COORDINATOR));
        http.until_complete().await;
        (node, http)
    }

    /// Runs a command. Returns its output, or its error.
    async fn run(&self, line: &str) -> Result<String, String> {
        let mut command = Command::new(program());
        command.args(line.split(' ')).current_dir(self.folder.path()).envs(self.s3.options());
        let output = command.output().await.unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    /// Imports a log with the states of a machine.
    async fn import(&self, node: &Process, machine: &str, log: &str) {
        std::fs::write(self.path("access.log"), log).unwrap();
        let node = node.address(READY_NODE);
        self.run(&format!("import access.log --site example.com --state {machine} --node {node}"))
            .await
            .unwrap();
    }

    async fn until_stored(&self, store: &str, events: u64) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let report =
                self.run(&format!("verify --config node.toml --store {store} --from -5d --json")).await;
            if report
                .as_ref()
                .is_ok_and(|json| serde_json::from_str::<Value>(json).unwrap()["events"] == events)
            {
                return;
            }
            assert!(Instant::now() < deadline, "{store} lacks {events} events: {report:?}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

async fn send(http: &Http, events: usize, time: EventTime) {
    let event = json!({ "site": "example.com", "url": "/", "time": time.to_string() });
    let (status, reply) = http.post("/v1/events", json!(vec![event; events]).to_string()).await;
    assert_eq!((status, &reply["accepted"]), (200, &json!(events)), "{reply}");
}

/// Returns the views of a complete answer, which ends before the backups.
async fn views(http: &Http) -> Value {
    http.rows(json!({ "site": "example.com", "from": "-5d", "to": "-30h", "measures": ["views"] })).await[0]
        [0]
    .clone()
}

/// Returns the start of a live answer for the last hour, up to its facts.
async fn first_update(node: &Process) -> String {
    let address = node.address(READY_COORDINATOR);
    let url = format!("http://{address}/v1/watch?site=example.com");
    let mut stream = client(&address).get(url).send().await.unwrap();
    let mut text = String::new();
    while !text.split_once("\"complete\"").is_some_and(|(_, facts)| facts.contains('\n')) {
        text += &String::from_utf8_lossy(&stream.chunk().await.unwrap().unwrap());
    }
    text
}

/// Makes the only backup a day older.
fn age_backup(backups: &Path) {
    let yesterday = SystemClock.now().minus(DAY).to_string().replace(':', "-");
    let files: Vec<_> = std::fs::read_dir(backups).unwrap().map(|file| file.unwrap().path()).collect();
    for file in files {
        let supplement = if file.extension().is_some_and(|ending| ending == "more") { ".more" } else { "" };
        std::fs::rename(file, backups.join(format!("{yesterday}{supplement}"))).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_goes_back_to_yesterday_and_forward_again() {
    let setup = Setup::new();
    let old = SystemClock.now().minus(3 * DAY);
    let (node, http) = setup.start(&[]).await;
    send(&http, 100, old).await;
    setup.until_stored("data/history", 100).await;
    setup.run("backup --config node.toml --to backups").await.unwrap();
    age_backup(&setup.folder.path().join("backups/backups"));
    send(&http, 50, old).await;
    setup.until_stored("data/history", 150).await;
    setup.run("backup --config node.toml --to backups").await.unwrap();
    assert_eq!(node.terminate().await, Some(0));
    assert_eq!(setup.run("restore --from backups --list").await.unwrap().lines().count(), 2);

    for (line, error) in [
        ("restore --config node.toml --from backups", "is not empty"),
        ("restore --from backups --as-of -3d", "the oldest backup"),
        ("restore --from nowhere", "there is no folder"),
        ("backup --config node.toml --to data/history", "is a store"),
    ] {
        let message = setup.run(line).await.unwrap_err();
        assert!(message.contains(error), "{line}: {message}");
    }

    // With an empty data folder, the node has exactly the backup.
    setup.run("restore --from backups --as-of yesterday --store yesterday").await.unwrap();
    let (node, http) =
        setup.start(&["--store", &setup.path("yesterday"), "--data", &setup.path("empty")]).await;
    assert_eq!(views(&http).await, 100);
    let today = http.query(json!({ "site": "example.com" })).await;
    assert!(today["facts"]["missing"].to_string().contains(RESTORED), "{today}");
    let live = tokio::time::timeout(WAIT_TIMEOUT, first_update(&node)).await.unwrap();
    assert!(live.contains(RESTORED), "{live}");
    node.kill().await;

    // With its old folder, it misses none of the records that it knew. Its journal may still have the later events.
    setup.run("restore --from backups --as-of yesterday --store again").await.unwrap();
    let (node, http) = setup.start(&["--store", &setup.path("again")]).await;
    let restored = views(&http).await;
    assert!(restored == 100 || restored == 150, "{restored}");
    node.kill().await;

    setup.run("restore --from backups --store s3://tide/restored").await.unwrap();
    let (_node, http) = setup.start(&["--store", "s3://tide/restored"]).await;
    assert_eq!(views(&http).await, 150);
}

fn log_line(time: EventTime) -> String {
    let request = json!({"method": "GET", "uri": "/", "headers": {"User-Agent": ["Mozilla/5.0 (X11; Linux x86_64) Firefox/128.0"]}});
    format!("{}\n", json!({"time": time.to_string(), "request": request, "status": 200}))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_restore_an_import_sends_the_lines_that_the_backup_lacks() {
    let setup = Setup::new();
    let time = SystemClock.now().minus(DAY * 3 / 2);
    let (node, _) = setup.start(&[]).await;
    setup.import(&node, "ann", &log_line(time).repeat(100)).await;
    // Each view but the first also has a mark of its visit.
    setup.until_stored("data/history", 199).await;
    setup.run("backup --config node.toml --to backups").await.unwrap();
    setup.import(&node, "ann", &log_line(time).repeat(150)).await;
    node.kill().await;

    setup.run("restore --from backups --store restored").await.unwrap();
    let (node, http) =
        setup.start(&["--store", &setup.path("restored"), "--data", &setup.path("empty")]).await;
    assert_eq!(views(&http).await, 100);
    for lines in [150, 160, 160] {
        setup.import(&node, "ann", &log_line(time).repeat(lines)).await;
        assert_eq!(views(&http).await, lines);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_restore_another_machine_does_not_repeat_the_lines_that_a_journal_has() {
    let setup = Setup::new();
    let old_lines = log_line(SystemClock.now().minus(DAY * 3 / 2)).repeat(100);
    let new_line = log_line(SystemClock.now());
    let (node, _) = setup.start(&[]).await;
    setup.import(&node, "ann", &old_lines).await;
    setup.until_stored("data/history", 199).await;
    setup.run("backup --config node.toml --to backups").await.unwrap();
    setup.import(&node, "ann", &format!("{old_lines}{}", new_line.repeat(50))).await;
    node.kill().await;

    setup.run("restore --from backups --store restored").await.unwrap();
    let (node, http) = setup.start(&["--store", &setup.path("restored")]).await;
    setup.import(&node, "job", &format!("{old_lines}{}", new_line.repeat(100))).await;
    let answer = http.query(json!({"site": "example.com", "from": "-5d", "measures": ["views"]})).await;
    assert_eq!(answer["rows"][0][0], 200);
    assert!(answer["facts"]["missing"].to_string().contains(RESTORED), "{answer}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_restore_a_machine_continues_the_chunks_that_another_one_has_sent_since() {
    let setup = Setup::new();
    let time = SystemClock.now().minus(DAY * 3 / 2);
    let (node, http) = setup.start(&[]).await;
    send(&http, 1, time).await;
    setup.until_stored("data/history", 1).await;
    setup.run("backup --config node.toml --to backups").await.unwrap();
    setup.import(&node, "ann", &log_line(time).repeat(200)).await;
    node.kill().await;

    setup.run("restore --from backups --store restored").await.unwrap();
    let (node, http) =
        setup.start(&["--store", &setup.path("restored"), "--data", &setup.path("empty")]).await;
    for (machine, lines) in [("job", 150), ("ann", 200)] {
        setup.import(&node, machine, &log_line(time).repeat(lines)).await;
        assert_eq!(views(&http).await, 1 + lines);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_moves_to_s3_under_a_running_node_and_status_shows_its_size() {
    let setup = Setup::new();
    let days_ago = |days| SystemClock.now().minus(days * DAY);
    let (node, http) = setup.start(&[]).await;
    send(&http, 100, days_ago(3)).await;
    setup.until_stored("data/history", 100).await;
    setup.run("move --config node.toml --to s3://tide/moved").await.unwrap();
    send(&http, 50, days_ago(2)).await;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while http.get("/metrics").await.1.contains("tidemark_flush_failures_total{node=\"n1\"} 0\n") {
        assert!(Instant::now() < deadline, "no flush has failed");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    // The node does not retry that flush for the ten seconds that a slow one gets.
    node.signal("TERM").await;
    assert_eq!(node.ended(Duration::from_secs(9)).await, Some(0));
    let stale = setup.run("verify --shards 4 --store data/history --from -5d").await.unwrap_err();
    assert!(stale.contains("has moved to s3://tide/moved"), "{stale}");

    let (node, http) = setup.start(&["--store", "s3://tide/moved"]).await;
    assert_eq!(views(&http).await, 150);
    setup.until_stored("s3://tide/moved", 150).await;
    node.kill().await;

    let (node, _) = setup.start(&["--store", "s3://tide/moved"]).await;
    let addresses = format!("--node {} --at {}", node.address(READY_NODE), node.address(READY_COORDINATOR));
    let status: Value =
        serde_json::from_str(&setup.run(&format!("status {addresses} --json")).await.unwrap()).unwrap();
    let member = &status["members"][0];
    assert_eq!((&member["id"], &member["disk"]["forecast"]), (&json!("n1"), &json!("unknown")), "{status}");
    assert!(!cfg!(target_os = "linux") || member["memoryBytes"].as_u64().unwrap() > 1 << 20, "{status}");
    assert_eq!(
        (&status["store"]["events"], &status["store"]["disk"]),
        (&json!(150), &Value::Null),
        "{status}"
    );
}
