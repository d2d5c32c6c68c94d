//! Orders in two copies each, at real nodes that are killed and paused.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::members::{Member, find_unsettled, until};
use tidemark_tests::clusters::processes::{Process, free_port};
use tidemark_tests::http::{Http, rows_of, until_ready};
use tokio::time::sleep;

const SITE: &str = "shop.example";
/// Time in which nodes work off the spools of both edges, if other tests share their cores. A row waits behind that backlog, too.
const BACKLOG_TIMEOUT: Duration = WAIT_TIMEOUT.saturating_mul(4);
const SHARDS: [&str; 2] = ["--shards", "16"];

fn address() -> String {
    format!("127.0.0.1:{}", free_port())
}

async fn start_nodes(addresses: &[String], folder: &Path) -> Vec<Member> {
    let mut nodes = Vec::new();
    for (at, address) in addresses.iter().enumerate() {
        // Late events are committed at once and leave memory.
        let mut node = Member::node(&format!("n{at}"), address, &addresses.join(","), folder)
            .with(&SHARDS)
            .with(&["--settle", "200ms", "--keep", "0s"]);
        node.start().await;
        nodes.push(node);
    }
    until_settled(&nodes).await;
    nodes
}

async fn until_settled(nodes: &[Member]) {
    let addresses: BTreeMap<_, _> =
        nodes.iter().map(|node| (node.id.clone(), node.address.clone())).collect();
    until("the cluster is settled", WAIT_TIMEOUT, || find_unsettled(&addresses)).await;
}

async fn start_edge(nodes: &str, spool: &Path) -> (Process, Http) {
    let listen = address();
    let arguments = ["edge", "--listen", &listen, "--to", nodes, "--spool", spool.to_str().unwrap()];
    let arguments = [&arguments[..], &["--sites", SITE, "--address-rate", "0"]].concat();
    let edge = Process::start(&arguments, "the edge is listening").await.unwrap();
    until_ready(std::slice::from_ref(&listen)).await;
    (edge, Http::new(&listen))
}

struct Shop {
    edges: Vec<(Process, Http)>,
    coordinator: Member,
}

impl Shop {
    async fn open(nodes: &str, folder: &Path) -> Self {
        let mut coordinator = Member::coordinator("c", &address(), nodes).with(&SHARDS);
        coordinator.start().await;
        until_ready(std::slice::from_ref(&coordinator.address)).await;
        let mut edges = Vec::new();
        for name in ["page", "server"] {
            edges.push(start_edge(nodes, &folder.join(name)).await);
        }
        Self { edges, coordinator }
    }

    async fn post_to_edge(&self, edge: usize, orders: Range<u64>, page: &str) {
        let body = copies(orders, page);
        post(&self.edges[edge].1, "/v1/collect", body).await;
    }

    async fn post_rows(&self, orders: Range<u64>) {
        post(&Http::new(&self.coordinator.address), "/v1/events", copies(orders, "row")).await;
    }

    /// Waits until the edges have delivered this number of copies, and checks the orders below `end`.
    async fn assert_once(&self, copies: u64, end: u64) {
        until("the edges have delivered all copies", BACKLOG_TIMEOUT, || async {
            let mut delivered = 0;
            for (_, edge) in &self.edges {
                let (_, metrics) = edge.get("/metrics").await;
                let value = metrics
                    .lines()
                    .find_map(|line| line.strip_prefix("tidemark_edge_events_delivered_total "));
                delivered += value.unwrap().parse::<u64>().unwrap();
            }
            (delivered < copies).then(|| format!("{delivered} of {copies}"))
        })
        .await;
        let measures = ["count()", "revenue_cents"];
        let question = json!({"site": SITE, "from": "-1h", "groupBy": ["more.number"], "measures": measures, "limit": 10_000});
        until("a complete answer", WAIT_TIMEOUT, || async {
            let answer = Http::new(&self.coordinator.address).query(question.clone()).await;
            if answer["facts"]["complete"] != true {
                return Some(answer["facts"].to_string());
            }
            let rows = rows_of(&answer);
            let wrong: Vec<_> = rows.iter().filter(|row| row[1] != 1 || row[2] != 990).collect();
            assert_eq!((rows.len() as u64, wrong), (end, Vec::new()));
            None
        })
        .await;
    }
}

fn copies(orders: Range<u64>, page: &str) -> Value {
    // Some copies are late, so that their bucket is committed again and again.
    let late = (orders.end.is_multiple_of(40) && page != "row")
        .then(|| SystemClock.now().minus(Duration::from_secs(600)).to_string());
    let mut events = Vec::new();
    for number in orders {
        // With a source, no copy waits at its edge.
        let dimensions = json!({"number": number.to_string(), "visit_source": "Google"});
        let id = format!("order-{number}");
        let url = format!("/{page}/{number}");
        events.push(json!({"kind": "purchase", "id": id, "url": url, "time": late, "values": {"revenue_cents": 990}, "dimensions": dimensions}));
    }
    json!({"site": SITE, "events": events})
}

async fn post(http: &Http, path: &str, body: Value) {
    until("the post is accepted", BACKLOG_TIMEOUT, || async {
        let (status, reply) = http.post(path, body.to_string()).await;
        (status >= 300).then(|| format!("{status} {reply}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes a minute: `tests/long` runs it"]
async fn ten_thousand_orders_count_once_while_three_nodes_are_killed_and_paused() {
    let folder = tempfile::tempdir().unwrap();
    let addresses = [address(), address(), address()];
    let mut nodes = start_nodes(&addresses, folder.path()).await;
    let shop = Shop::open(&addresses.join(","), folder.path()).await;
    let selling = (0..500).map(async |post| {
        let orders = 20 * post..20 * (post + 1);
        sleep(Duration::from_millis(80 * post)).await;
        let of_server = async {
            sleep(Duration::from_millis([0, 50, 3_000][post as usize % 3])).await;
            if post % 10 == 0 {
                shop.post_rows(orders.clone()).await
            } else {
                shop.post_to_edge(1, orders.clone(), "hook").await
            }
        };
        tokio::join!(shop.post_to_edge(0, orders.clone(), "thanks"), of_server);
    });
    let faults = async {
        for node in 0..3 {
            sleep(Duration::from_secs(2)).await;
            nodes[node].kill().await;
            sleep(Duration::from_secs(3)).await;
            nodes[node].start().await;
            // The pause begins while the killed node still joins.
            let paused = &nodes[(node + 1) % 3];
            paused.signal("STOP").await;
            sleep(Duration::from_secs(4)).await;
            paused.signal("CONT").await;
            until_settled(&nodes).await;
        }
    };
    tokio::join!(futures::future::join_all(selling), faults);
    shop.assert_once(19_000, 10_000).await;
}
