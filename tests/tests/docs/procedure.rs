//! Runs a page that changes a running cluster, in one shell, while senders post to it.
//!
//! Only the ports of a page are replaced.

use super::markdown::Page;
use super::{print_notice, repository};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::processes::program;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

pub(super) const EVENTS_PER_POST: u64 = 10;
pub(super) const PAUSE: Duration = Duration::from_millis(20);
/// Generous, because a debug build shares the machine with other tests.
const LONGEST_STOP: Duration = Duration::from_secs(20);
/// Line by which the shell reports that it waits for the test.
const WAITING: &str = "the shell waits";

/// Shell that leads a process group with all servers of a page.
pub(super) struct Shell<'a> {
    child: Child,
    folder: &'a Path,
    lines: Lines<BufReader<ChildStdout>>,
}

impl<'a> Shell<'a> {
    /// Starts the commands of these pages with other ports. The shell waits after the first block, and after each page.
    pub(super) fn start(
        pages: &[&str],
        folder: &'a Path,
        ports: &BTreeMap<u16, u16>,
        settings: &[(&str, &str)],
    ) -> Self {
        let wait = format!("echo '{WAITING}'; read -r\n");
        let mut parts = Vec::new();
        for page in pages {
            let page = Page::of(&fs::read_to_string(repository().join(page)).unwrap());
            parts.extend(page.blocks.into_iter().filter(|block| block.is_commands()).map(|block| block.text));
            parts.push(wait.clone());
        }
        parts.insert(1, wait);
        let mut script = format!("set -eu\n{}", parts.concat());
        for (documented, ours) in ports {
            script = script.replace(&format!(":{documented}"), &format!(":{ours}"));
        }
        let path = format!("{}:{}", program().parent().unwrap().display(), std::env::var("PATH").unwrap());
        let mut command = Command::from(super::bash());
        command
            .args(["-c", &script])
            .current_dir(folder)
            .env_clear()
            .env("PATH", path)
            .env("TIDEMARK_QUERY_TIMEOUT", super::QUERY_TIMEOUT)
            .envs(settings.iter().copied());
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(fs::File::create(folder.join("log")).unwrap());
        let mut child = command.process_group(0).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, folder, lines }
    }

    /// Returns the output of the commands until the shell waits.
    pub(super) async fn until_waiting(&mut self) -> String {
        let mut printed = String::new();
        // `compare` prints nothing until it has read two years by every dimension.
        while let Ok(Ok(Some(line))) = timeout(3 * WAIT_TIMEOUT, self.lines.next_line()).await {
            if line == WAITING {
                return printed;
            }
            printed += &format!("{line}\n");
        }
        panic!("the page does not end:\n{printed}\n{}", log(self.folder));
    }

    /// Runs the next commands while senders post to an edge and to a coordinator. Returns the output, and the number of sent events.
    pub(super) async fn continue_under_load(
        &mut self,
        page: &str,
        edge: u16,
        coordinator: u16,
    ) -> (String, u64) {
        let folder = self.folder;
        let stop = CancellationToken::new();
        let running = async {
            self.child.stdin.as_mut().unwrap().write_all(b"\n").await.unwrap();
            let printed = self.until_waiting().await;
            stop.cancel();
            printed
        };
        let (printed, (posts, node_stop), (edge_posts, edge_stop)) = tokio::join!(
            running,
            Client::new(folder).keep_sending(coordinator, "/v1/events", page, &stop),
            Client::new(folder).keep_sending(edge, "/v1/collect", page, &stop),
        );
        let sent = (posts + edge_posts) * EVENTS_PER_POST;
        print_notice(&format!(
            "{page}: {sent} events; longest wait {node_stop:.2?} at the coordinator, {edge_stop:.2?} at the edge"
        ));
        assert!(node_stop.max(edge_stop) < LONGEST_STOP);
        (printed, sent)
    }
}

impl Drop for Shell<'_> {
    fn drop(&mut self) {
        let group = format!("-{}", self.child.id().unwrap());
        _ = std::process::Command::new("kill").args(["-KILL", "--", &group]).stderr(Stdio::null()).status();
    }
}

/// Client with the page's token. It uses TLS once the page has made a CA.
pub(super) struct Client<'a> {
    folder: &'a Path,
    plain: reqwest::Client,
    secure: Option<reqwest::Client>,
}

impl<'a> Client<'a> {
    pub(super) fn new(folder: &'a Path) -> Self {
        Self { folder, plain: tidemark_tests::http::plain_client().build().unwrap(), secure: None }
    }

    /// Returns the body of a successful reply.
    pub(super) async fn post(&mut self, port: u16, path: &str, body: &Value) -> Option<String> {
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
    pub(super) async fn send(&mut self, port: u16, path: &str, id: &str) {
        let an_hour_ago = SystemClock.now().minus(Duration::from_secs(3600)).to_string();
        let event = |at: u64| {
            let mut event = json!({ "url": format!("{path}/{at}") });
            if at.is_multiple_of(2) && path == "/v1/events" {
                event["time"] = json!(an_hour_ago);
            }
            event
        };
        let events: Vec<Value> = (0..EVENTS_PER_POST).map(event).collect();
        let post = json!({ "site": "example.com", "id": format!("{path} {id}"), "events": events });
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while self.post(port, path, &post).await.is_none() {
            assert!(Instant::now() < deadline, "{path} accepts nothing:\n{}", log(self.folder));
            sleep(PAUSE).await;
        }
    }

    /// Sends until `stop`. Returns the number of posts, and the longest time that one took.
    async fn keep_sending(
        mut self,
        port: u16,
        path: &str,
        page: &str,
        stop: &CancellationToken,
    ) -> (u64, Duration) {
        let mut posts = 0;
        let mut longest = Duration::ZERO;
        while !stop.is_cancelled() {
            let began = Instant::now();
            posts += 1;
            self.send(port, path, &format!("{page} {posts}")).await;
            longest = longest.max(began.elapsed());
            sleep(PAUSE).await;
        }
        (posts, longest)
    }

    /// Waits for a complete answer with at least these views, and returns its views.
    pub(super) async fn views(&mut self, port: u16, from: &str, at_least: u64) -> u64 {
        let query = json!({ "site": "example.com", "from": from, "measures": ["views"] });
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

pub(super) fn log(folder: &Path) -> String {
    fs::read_to_string(folder.join("log")).unwrap_or_default()
}
