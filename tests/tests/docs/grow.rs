//! Runs `docs/grow.md` in one shell, while senders post to its edge and to its coordinator.
//!
//! Owns: the senders, and the check that each of their events counts once. Only the ports of the page are replaced.

use super::markdown::Page;
use super::{missing_tools, print_notice, repository};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::processes::{free_port, program};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

const PORTS: [u16; 8] = [7101, 7102, 7103, 8101, 8102, 8103, 8200, 8300];
const EVENTS_PER_POST: u64 = 10;
const PAUSE: Duration = Duration::from_millis(20);
/// Generous, because a debug build shares the machine with other tests.
const LONGEST_STOP: Duration = Duration::from_secs(20);
/// Line by which the shell reports that it waits for the test.
const WAITING: &str = "the shell waits";

/// Shell that leads a process group with all servers of the page.
struct Shell(Child);

impl Drop for Shell {
    fn drop(&mut self) {
        let group = format!("-{}", self.0.id().unwrap());
        _ = std::process::Command::new("kill").args(["-KILL", "--", &group]).stderr(Stdio::null()).status();
    }
}

/// Client with the page's token. It uses TLS once the page has made a CA.
struct Client<'a> {
    folder: &'a Path,
    plain: reqwest::Client,
    secure: Option<reqwest::Client>,
}

impl<'a> Client<'a> {
    fn new(folder: &'a Path) -> Self {
        Self { folder, plain: tidemark_tests::http::client("127.0.0.1:1"), secure: None }
    }

    /// Returns the body of a successful reply.
    async fn post(&mut self, port: u16, path: &str, body: &Value) -> Option<String> {
        // The key is written after the CA.
        if self.secure.is_none() && self.folder.join("tls/tls.key").exists() {
            let ca =
                reqwest::Certificate::from_pem(&fs::read(self.folder.join("tls/ca.crt")).unwrap()).unwrap();
            self.secure = Some(reqwest::Client::builder().no_proxy().tls_certs_only([ca]).build().unwrap());
        }
        let token = fs::read_to_string(self.folder.join("token")).unwrap();
        for (scheme, client) in [("http", Some(&self.plain)), ("https", self.secure.as_ref())] {
            let request =
                client?.post(format!("{scheme}://127.0.0.1:{port}{path}")).bearer_auth(token.trim());
            match request.body(body.to_string()).timeout(LONGEST_STOP).send().await {
                Ok(reply) if reply.status().is_success() => return reply.text().await.ok(),
                _ => {}
            }
        }
        None
    }

    /// Repeats a post until it is acknowledged. Every second event is an hour old, so that nodes commit all the time.
    async fn send(&mut self, port: u16, path: &str, number: u64) {
        let an_hour_ago = SystemClock.now().minus(Duration::from_secs(3600)).to_string();
        let event = |at: u64| {
            let mut event = json!({ "url": format!("{path}/{at}") });
            if at.is_multiple_of(2) && path == "/v1/events" {
                event["time"] = json!(an_hour_ago);
            }
            event
        };
        let events: Vec<Value> = (0..EVENTS_PER_POST).map(event).collect();
        let post = json!({ "site": "example.com", "id": format!("{path} {number}"), "events": events });
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while self.post(port, path, &post).await.is_none() {
            assert!(Instant::now() < deadline, "{path} accepts nothing:\n{}", log(self.folder));
            sleep(PAUSE).await;
        }
    }

    /// Sends until `stop`. Returns the number of posts, and the longest time that one took.
    async fn keep_sending(mut self, port: u16, path: &str, stop: &CancellationToken) -> (u64, Duration) {
        let mut posts = 0;
        let mut longest = Duration::ZERO;
        while !stop.is_cancelled() {
            let began = Instant::now();
            posts += 1;
            self.send(port, path, posts).await;
            longest = longest.max(began.elapsed());
            sleep(PAUSE).await;
        }
        (posts, longest)
    }

    /// Waits for a complete answer with at least these views, and returns its views.
    async fn views(&mut self, port: u16, at_least: u64) -> u64 {
        let query = json!({ "site": "example.com", "from": "-2h", "measures": ["views"] });
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let answer = self.post(port, "/v1/query", &query).await;
            let answer: Value = answer.map_or(Value::Null, |text| serde_json::from_str(&text).unwrap());
            let views = answer["rows"][0][0].as_u64().unwrap_or(0);
            if answer["facts"]["complete"] == true && views >= at_least {
                return views;
            }
            assert!(Instant::now() < deadline, "expected {at_least} views: {answer}\n{}", log(self.folder));
            sleep(PAUSE).await;
        }
    }
}

fn log(folder: &Path) -> String {
    fs::read_to_string(folder.join("log")).unwrap_or_default()
}

/// Starts the page's commands. The shell waits for a line after the first block, and after the last one.
fn start_shell(folder: &Path, ports: &BTreeMap<u16, u16>) -> Shell {
    let page = Page::of(&fs::read_to_string(repository().join("docs/grow.md")).unwrap());
    let blocks: Vec<&str> =
        page.blocks.iter().filter(|block| block.is_commands()).map(|block| &*block.text).collect();
    let wait = format!("echo '{WAITING}'; read -r\n");
    let mut script = format!("set -eu\n{}{wait}{}{wait}", blocks[0], blocks[1..].concat());
    for (documented, ours) in ports {
        script = script.replace(&format!(":{documented}"), &format!(":{ours}"));
    }
    let path = format!("{}:{}", program().parent().unwrap().display(), std::env::var("PATH").unwrap());
    let mut command = Command::new("bash");
    command
        .args(["-c", &script])
        .current_dir(folder)
        .env_clear()
        .env("PATH", path)
        .env("TIDEMARK_SETTLE", "0s");
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(fs::File::create(folder.join("log")).unwrap());
    Shell(command.process_group(0).spawn().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_becomes_three_and_each_event_counts_once() {
    if let Some(why) = missing_tools() {
        return print_notice(&format!("SKIPPED: the commands of docs/grow.md: {why}"));
    }
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let ports: BTreeMap<u16, u16> = PORTS.map(|port| (port, free_port())).into();
    let mut shell = start_shell(folder, &ports);
    let mut input = shell.0.stdin.take().unwrap();
    let mut lines = BufReader::new(shell.0.stdout.take().unwrap()).lines();
    let mut until_waiting = async || {
        let mut printed = String::new();
        while let Ok(Ok(Some(line))) = timeout(WAIT_TIMEOUT, lines.next_line()).await {
            if line == WAITING {
                return printed;
            }
            printed += &format!("{line}\n");
        }
        panic!("the page does not end:\n{printed}\n{}", log(folder));
    };
    until_waiting().await;

    let mut client = Client::new(folder);
    client.send(ports[&8101], "/v1/events", 0).await;
    client.send(ports[&8200], "/v1/collect", 0).await;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !folder.join("data-1/history/commits").exists() {
        assert!(Instant::now() < deadline, "the node has no local history:\n{}", log(folder));
        sleep(PAUSE).await;
    }
    let stop = CancellationToken::new();
    let growing = async {
        input.write_all(b"\n").await.unwrap();
        let printed = until_waiting().await;
        stop.cancel();
        printed
    };
    let (printed, (posts, node_stop), (edge_posts, edge_stop)) = tokio::join!(
        growing,
        Client::new(folder).keep_sending(ports[&8101], "/v1/events", &stop),
        Client::new(folder).keep_sending(ports[&8200], "/v1/collect", &stop),
    );
    let sent = (2 + posts + edge_posts) * EVENTS_PER_POST;
    print_notice(&format!(
        "docs/grow.md: {sent} events; longest wait {node_stop:.2?} at the coordinator, {edge_stop:.2?} at the edge"
    ));
    println!("{printed}");
    assert!(printed.contains("3 nodes, "), "{printed}");
    assert!(node_stop.max(edge_stop) < LONGEST_STOP);
    for coordinator in [8101, 8102, 8103] {
        assert_eq!(client.views(ports[&coordinator], sent).await, sent);
    }
    let mut verify = Command::new(program());
    verify.args(["verify", "--config", "cluster.toml", "--from", "-2h"]).current_dir(folder);
    let verified = verify.output().await.unwrap();
    assert!(verified.status.success(), "{verified:?}");
}
