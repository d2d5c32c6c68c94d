//! Orders in two copies each, at real nodes that are killed, paused, upgraded and taken back.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use super::rolling_upgrade::{Cluster, SHARDS, Stop, address, start_edge};
use serde_json::{Value, json};
use std::ops::Range;
use std::path::Path;
use std::time::Duration;
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::members::{Member, until};
use tidemark_tests::clusters::processes::{Process, program};
use tidemark_tests::clusters::released::unpack_release;
use tidemark_tests::http::{Http, rows_of, until_ready};
use tokio::time::sleep;

const SITE: &str = "shop.example";
/// Time in which nodes work off the spools of both edges, if other tests share their cores. A row waits behind that backlog, too.
const BACKLOG_TIMEOUT: Duration = WAIT_TIMEOUT.saturating_mul(4);

struct Shop {
    edges: Vec<(Process, Http)>,
    coordinator: Member,
}

impl Shop {
    async fn open(cluster: &Cluster, edge_programs: [&Path; 2], folder: &Path) -> Self {
        let nodes = cluster.addresses();
        let mut coordinator = Member::coordinator("c", &address(), &nodes.join(",")).with(&SHARDS);
        coordinator.start().await;
        until_ready(std::slice::from_ref(&coordinator.address)).await;
        let mut edges = Vec::new();
        for (name, program) in ["page", "server"].into_iter().zip(edge_programs) {
            let (edge, listen) = start_edge(program, SITE, &nodes, &folder.join(name)).await;
            edges.push((edge, Http::new(&listen)));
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
    let program = program();
    let mut cluster = Cluster::start(&program, folder.path()).await;
    let shop = Shop::open(&cluster, [&program; 2], folder.path()).await;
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
            cluster.nodes[node].kill().await;
            sleep(Duration::from_secs(3)).await;
            cluster.nodes[node].start().await;
            // The pause begins while the killed node still joins.
            let paused = &cluster.nodes[(node + 1) % 3];
            paused.signal("STOP").await;
            sleep(Duration::from_secs(4)).await;
            paused.signal("CONT").await;
            cluster.until_settled("a kill and a pause").await;
        }
    };
    tokio::join!(futures::future::join_all(selling), faults);
    shop.assert_once(19_000, 10_000).await;
}

/// Each stage gets new orders through three doors, and all earlier ones again on another page.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes a minute: `tests/long` runs it"]
async fn orders_count_once_across_an_upgrade_from_0_5_0_and_back() {
    let folder = tempfile::tempdir().unwrap();
    let Some(old) = unpack_release("0.5.0", "orders across versions", folder.path()) else { return };
    let new = program();
    let mut cluster = Cluster::start(&old, folder.path()).await;
    let shop = Shop::open(&cluster, [&old, &new], folder.path()).await;
    let mut copies = 0;
    for stage in 0..7 {
        if stage > 0 {
            let (program, version) = if stage <= 3 { (&new, "new") } else { (&old, "released") };
            cluster.change(stage % 3, [Stop::Kill, Stop::Terminate][stage % 2], program, version).await;
        }
        let first = 30 * stage as u64;
        shop.post_rows(0..first + 10).await;
        for edge in 0..2 {
            shop.post_to_edge(edge, 0..first + 30, &format!("{stage}/{edge}")).await;
            copies += first + 30;
        }
        shop.assert_once(copies, first + 30).await;
    }
}
