//! Cluster members as processes.

use crate::clusters::processes::Process;
use crate::clusters::secured::{SECURED, dial, is_secured, url};
use crate::http::Http;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};
use tidemark_client::{Link, open};
use tidemark_proto::v1;
use tidemark_proto::v1::admin_client::AdminClient;

/// Timeout of a member's report on the others.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Node or coordinator, running or not.
#[derive(Debug)]
pub struct Member {
    /// Name.
    pub id: String,
    /// Address, `host:port`.
    pub address: String,
    by_way_of: Vec<String>,
    arguments: Vec<String>,
    ready: &'static str,
    process: Option<Process>,
}

impl Member {
    /// Makes a node. `folder` has its data, and the history that all nodes share.
    pub fn node(id: &str, address: &str, seeds: &str, folder: &Path) -> Self {
        let data = folder.join(id);
        let store = folder.join("history");
        let arguments = ["node", "--id", id, "--listen", address, "--seeds", seeds];
        let folders = ["--data", data.to_str().unwrap(), "--store", store.to_str().unwrap()];
        Self::of(id, address, arguments.into_iter().chain(folders), "the node serves")
    }

    /// Makes a coordinator.
    pub fn coordinator(id: &str, address: &str, seeds: &str) -> Self {
        let arguments = ["coordinator", "--id", id, "--http", address, "--seeds", seeds];
        Self::of(id, address, arguments.into_iter(), "coordinator is listening")
    }

    fn of<'a>(
        id: &str,
        address: &str,
        arguments: impl Iterator<Item = &'a str>,
        ready: &'static str,
    ) -> Self {
        let secured = if is_secured(address) { SECURED.flags() } else { Vec::new() };
        Self {
            id: id.to_owned(),
            address: address.to_owned(),
            by_way_of: Vec::new(),
            arguments: arguments.map(str::to_owned).chain(secured).collect(),
            ready,
            process: None,
        }
    }

    /// Starts the member through another command.
    pub fn by_way_of(self, command: Vec<String>) -> Self {
        Self { by_way_of: command, ..self }
    }

    /// Adds arguments to the command line.
    pub fn with(mut self, arguments: &[&str]) -> Self {
        self.add(arguments);
        self
    }

    /// Adds arguments to the command line, from the next start on.
    pub fn add(&mut self, arguments: &[&str]) {
        self.arguments.extend(arguments.iter().map(|&text| text.to_owned()));
    }

    /// Sets the value of a flag, from the next start on.
    pub fn set(&mut self, flag: &str, value: &str) {
        match self.arguments.iter().position(|argument| argument == flag) {
            Some(at) => value.clone_into(&mut self.arguments[at + 1]),
            None => self.add(&[flag, value]),
        }
    }

    /// Starts the member, and waits until it serves.
    pub async fn start(&mut self) {
        let arguments: Vec<&str> = self.arguments.iter().map(String::as_str).collect();
        let started = Process::start_under(&self.by_way_of, &arguments, self.ready).await;
        self.process = Some(started.unwrap_or_else(|seen| panic!("{} does not start:\n{seen}", self.id)));
    }

    /// Sends a signal, for example `STOP`.
    pub async fn signal(&self, name: &str) {
        self.process.as_ref().expect("it runs").signal(name).await;
    }

    /// Kills the process.
    pub async fn kill(&mut self) {
        self.process.take().expect("it runs").kill().await;
    }

    /// Sends SIGTERM, and checks that the process exits with 0.
    pub async fn terminate(&mut self) {
        self.signal("TERM").await;
        self.ended().await;
    }

    /// Waits until the process exits with 0.
    pub async fn ended(&mut self) {
        let code = self.process.take().expect("it runs").ended(Duration::from_secs(60)).await;
        assert_eq!(code, Some(0), "{}", self.id);
    }
}

async fn admin(address: &str) -> Result<AdminClient<Link>, String> {
    let opened = tokio::time::timeout(TIMEOUT, open(&url(address), &dial(address))).await;
    let link = opened.map_err(|_| format!("{address}: no answer"))?;
    Ok(AdminClient::new(link.map_err(|error| format!("{address}: {error:?}"))?))
}

/// Returns the members that a node sees, with their status.
///
/// # Errors
/// If the node does not report them.
pub async fn members(address: &str) -> Result<v1::MembersReply, String> {
    let reply = admin(address).await?.members(v1::MembersRequest { with_status: true }).await;
    Ok(reply.map_err(|status| format!("{address}: {status}"))?.into_inner())
}

/// Returns the nodes that own shards, as a node sees them.
///
/// # Errors
/// If the node does not report them.
pub async fn owners(address: &str) -> Result<BTreeSet<String>, String> {
    let reply = admin(address).await?.placement(v1::PlacementRequest {}).await;
    let placement = reply.map_err(|status| format!("{address}: {status}"))?.into_inner();
    let writers = placement.owners.iter().flat_map(|owners| &owners.writers);
    Ok(writers.map(|&at| placement.nodes[at as usize].id.clone()).collect())
}

/// Waits until a node sees these owners. Returns the time since `from`.
pub async fn until_owners(address: &str, expected: &BTreeSet<String>, from: Instant) -> Duration {
    loop {
        let seen = owners(address).await;
        if seen.as_ref() == Ok(expected) {
            return from.elapsed();
        }
        assert!(from.elapsed() < crate::WAIT_TIMEOUT, "{address} sees {seen:?}, not {expected:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Returns a reason why the cluster is not settled; `None` if every node sees all nodes as active, none as missing, and answers for all
/// shards that it owns.
pub async fn find_unsettled(nodes: &BTreeMap<String, String>) -> Option<String> {
    for address in nodes.values() {
        let reply = match members(address).await {
            Ok(reply) => reply,
            Err(error) => return Some(error),
        };
        let seen: Vec<&v1::Member> = reply.members.iter().filter(|member| member.role == "node").collect();
        let is_at_peace = |member: &&v1::Member| {
            let status = member.status.as_ref();
            let is_ready = status
                .is_some_and(|status| status.shards_owned == status.shards_ready && status.shards_owned > 0);
            member.state == "active" && !member.doubtful && is_ready && nodes.contains_key(&member.id)
        };
        if seen.len() != nodes.len() || !seen.iter().all(is_at_peace) || !reply.missing.is_empty() {
            return Some(format!("{address} sees {reply:?}"));
        }
    }
    None
}

/// Waits until the condition returns `None`. Until then, it returns the reason why it does not hold.
pub async fn until<F: Future<Output = Option<String>>>(
    what: &str,
    within: Duration,
    why_not: impl Fn() -> F,
) {
    let begun = Instant::now();
    while let Some(why) = why_not().await {
        assert!(begun.elapsed() < within, "not within {within:?}: {what}: {why}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Returns the views of each URL, once the answer is complete.
pub async fn views(coordinator: &str) -> BTreeMap<String, u64> {
    let question = serde_json::json!({"site": super::load::SITE, "from": "-2h", "to": "now", "groupBy": ["url"], "limit": 10_000});
    let begun = Instant::now();
    loop {
        let (status, answer) = Http::new(coordinator).post("/v1/query", question.to_string()).await;
        if status == 200 && answer["facts"]["complete"] == true {
            let rows = crate::http::rows_of(&answer);
            return rows
                .iter()
                .map(|row| (row[0].as_str().unwrap().to_owned(), row[1].as_u64().unwrap()))
                .collect();
        }
        assert!(begun.elapsed() < crate::WAIT_TIMEOUT, "{coordinator}: {answer}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Asserts that each URL has the expected views, and prints the differences.
pub fn assert_same(told: &BTreeMap<String, u64>, expected: &BTreeMap<String, u64>, by: &str) {
    let views_of = |views: &BTreeMap<String, u64>, url: &str| views.get(url).copied().unwrap_or(0);
    let urls: BTreeSet<&String> = told.keys().chain(expected.keys()).collect();
    let differ: Vec<_> =
        urls.into_iter().filter(|url| views_of(told, url) != views_of(expected, url)).collect();
    let sums = [told, expected].map(|views| views.values().sum::<u64>());
    let first: Vec<_> =
        differ.iter().take(5).map(|url| (url, views_of(told, url), views_of(expected, url))).collect();
    assert!(
        differ.is_empty(),
        "{by} tells {} views of {}; {} URLs of {} differ: {first:?}",
        sums[0],
        sums[1],
        differ.len(),
        expected.len()
    );
}
