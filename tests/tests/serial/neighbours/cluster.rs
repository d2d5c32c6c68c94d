//! Three nodes, a coordinator and an edge, with a token for each site.

use super::tenant::Tenant;
use futures::future::join_all;
use serde_json::Value;
use std::collections::BTreeMap;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::members::until;
use tidemark_tests::clusters::processes::{Process, READY_COORDINATOR, READY_NODE, free_port};
use tidemark_tests::clusters::secured::Secured;

const BUDGET_MIB: u64 = 256;
pub(super) const MAX_QUERIES: usize = 16;
pub(super) const MAX_POSTS: usize = 8;
pub(super) const MAX_SUBSCRIPTIONS: usize = 40;

pub(super) struct SharedCluster {
    /// The nodes, the coordinator and the edge.
    processes: Vec<Process>,
    pub(super) nodes: [String; 3],
    pub(super) coordinator: String,
    pub(super) edge: String,
    pub(super) secured: Secured,
    tokens: BTreeMap<String, String>,
}

fn site_name(letter: char, seed: u64) -> String {
    format!("{letter}{seed}.example")
}

fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

async fn start(command_line: String, ready: &str) -> Process {
    Process::start(&Vec::from_iter(command_line.split_whitespace()), ready).await.unwrap()
}

impl SharedCluster {
    pub(super) async fn start(seeds: &[u64]) -> Self {
        let secured = Secured::with_certificates(&["127.0.0.1"]).with_token();
        let mut tokens = BTreeMap::new();
        for site in seeds.iter().flat_map(|&seed| ['a', 'b'].map(|letter| site_name(letter, seed))) {
            let token = secured.make_token(&["--site", &site, "--scope", "ingest,query,events"]);
            std::fs::write(secured.folder().join(&site), &token).unwrap();
            tokens.insert(site, token);
        }
        std::fs::write(secured.folder().join("token"), secured.token()).unwrap();
        let nodes = [(); 3].map(|()| free_address());
        let mut cluster = Self {
            processes: Vec::new(),
            nodes,
            coordinator: free_address(),
            edge: free_address(),
            secured,
            tokens,
        };
        cluster.start_members().await;
        until("three active nodes", WAIT_TIMEOUT, || cluster.find_unready()).await;
        cluster.start_edge().await;
        cluster
    }

    async fn start_members(&mut self) {
        let folder = self.secured.folder().display();
        let common = format!(
            "--tls {folder}/certs --tokens {folder}/tokens.toml --cluster-key sixteen-random-characters --seeds {} --shards 8 \
             --query-timeout 20s --max-queries {MAX_QUERIES}",
            self.nodes.join(",")
        );
        let budget = format!("--memory-budget {BUDGET_MIB}MiB");
        let nodes = self.nodes.iter().enumerate().map(|(n, address)| {
            let storage =
                format!("--data {folder}/n{n} --store {folder}/store --settle 1s --cache-memory 16MiB");
            start(format!("node --id n{n} --listen {address} {storage} {common} {budget}"), READY_NODE)
        });
        self.processes = join_all(nodes).await;
        let limits =
            format!("--max-posts {MAX_POSTS} --max-subscriptions {MAX_SUBSCRIPTIONS} --ingest-timeout 20s");
        let coordinator = format!("coordinator --http {} {limits} {common} {budget}", self.coordinator);
        self.processes.push(start(coordinator, READY_COORDINATOR).await);
    }

    async fn start_edge(&mut self) {
        let folder = self.secured.folder().display();
        // Both sites send from one address.
        let edge = format!(
            "edge --listen {} --to https://{} --sites {} --spool {folder}/spool --ca {folder}/certs/ca.crt \
             --token-file {folder}/token --address-rate 0",
            self.edge,
            self.nodes[0],
            Vec::from_iter(self.tokens.keys().cloned()).join(",")
        );
        self.processes.push(start(edge, "edge is listening").await);
        tidemark_tests::http::until_ready(std::slice::from_ref(&self.edge)).await;
    }

    async fn find_unready(&self) -> Option<String> {
        for member in self.members() {
            let active = self.metric(member, &["tidemark_members{", "active"]).await;
            if active < 4 {
                return Some(format!("{member} sees {active} members"));
            }
        }
        let answer = self.get(&self.coordinator, "/v1/query?site=*").await;
        (serde_json::from_str::<Value>(&answer).unwrap()["facts"]["complete"] != true).then_some(answer)
    }

    fn members(&self) -> impl Iterator<Item = &String> {
        self.nodes.iter().chain([&self.coordinator])
    }

    async fn get(&self, member: &str, path: &str) -> String {
        let request = self.secured.http().get(format!("https://{member}{path}"));
        request.bearer_auth(self.secured.token()).send().await.unwrap().text().await.unwrap()
    }

    /// Returns the value in the line of metrics that has all these words.
    async fn metric(&self, member: &str, words: &[&str]) -> u64 {
        let metrics = self.get(member, "/metrics").await;
        let line = metrics.lines().find(|line| words.iter().all(|word| line.contains(word)));
        line.unwrap_or_else(|| panic!("{member} lacks {words:?}"))
            .rsplit(' ')
            .next()
            .unwrap()
            .parse()
            .unwrap()
    }

    pub(super) fn tenant(&self, letter: char, seed: u64) -> Tenant<'_> {
        let site = site_name(letter, seed);
        Tenant { cluster: self, token: &self.tokens[&site], site, http: self.secured.http() }
    }

    /// Returns the most memory that each process has had. Panics if one has ended.
    pub(super) fn peaks_mib(&self) -> Vec<u64> {
        self.processes.iter().map(|process| crate::memory::peak_bytes(process.id()) >> 20).collect()
    }

    pub(super) async fn assert_healthy(&self) {
        let peaks = self.peaks_mib();
        assert!(peaks.iter().all(|&peak| peak <= BUDGET_MIB * 5 / 4), "{peaks:?} MiB");
        for member in self.members() {
            for failures in ["tidemark_gossip_rejoins_total{", "tidemark_members_missing{"] {
                assert_eq!(self.metric(member, &[failures]).await, 0, "{member}: {failures}");
            }
        }
    }
}
