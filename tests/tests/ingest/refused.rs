//! Refused events are listed with their reasons, and count once when they are sent again after a correction.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;
use tidemark_proto::v1::ingest_client::IngestClient;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::clusters::processes::{Process, READY_COORDINATOR, free_port, run};
use tidemark_tests::http::{Http, until_ready};
use tokio::time::{Instant, sleep};

const SITE: &str = "refused.example";
const HOUR: Duration = Duration::from_secs(3600);

/// Waits until `events` refused events are listed. Returns the reason and the member by the URL of each, or by its text.
async fn listed(http: &Http, events: usize) -> BTreeMap<String, (String, String)> {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let (status, text) = http.get("/v1/events/refused?since=1h").await;
        let reply: Value = serde_json::from_str(&text).unwrap();
        assert_eq!((status, &reply["complete"]), (200, &json!(true)), "{text}");
        let all = reply["events"].as_array().unwrap();
        if all.len() == events {
            let text = |of: &Value| of.as_str().map_or_else(|| of.to_string(), str::to_owned);
            let entry =
                |of: &Value| (text(&of["event"]["url"]), (text(&of["reason"]), text(&of["refusedBy"])));
            return all.iter().map(entry).collect();
        }
        assert!(Instant::now() < deadline, "{text}");
        sleep(Duration::from_millis(50)).await;
    }
}

/// Sends refused events again through the program. Returns what it prints.
async fn resend(cluster: &Cluster, options: &[&str]) -> String {
    let at = format!("http://{}", cluster.http_address);
    let output = run(&[&["events", "--refused", "--resend", "--at", &at], options].concat()).await;
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test]
async fn refused_events_are_listed_and_count_once_after_a_correction() {
    let mut cluster = Cluster::start(2, 4, Arc::new(SystemClock), |node, _| {
        node.times.accept_late = HOUR;
    })
    .await;
    let old = SystemClock.now().minus(3 * HOUR).as_unix_ms();

    let posted = json!([
        {"site": SITE, "url": "/good"},
        {"site": SITE, "url": "/json", "time": old},
        {"site": SITE, "url": 7},
    ]);
    let (status, reply) = cluster.http.post("/v1/events", posted.to_string()).await;
    assert_eq!((status, &reply["accepted"]), (200, &json!(1)), "{reply}");

    let event = |url: &'static str, time_ms, value| v1::Event {
        site: SITE.into(),
        url: url.into(),
        time_ms,
        values: vec![v1::event::ValuesEntry { key: "bytes".into(), value }],
        ..v1::Event::default()
    };
    let events = vec![event("/rows", old, 1), event("/negative", 0, -1)];
    let batch = v1::EventBatch { producer: vec![9; 16].into(), seq: 1, sealed_at_ms: 0, events };
    let mut client = IngestClient::connect(cluster.url(1)).await.unwrap();
    let mut acks = client.send_rows(futures::stream::iter([batch])).await.unwrap().into_inner();
    assert_eq!(acks.message().await.unwrap().unwrap().rejected.len(), 2);

    let edge = format!("127.0.0.1:{}", free_port());
    let spool = cluster.folder.path().join("edge");
    let node = cluster.url(0);
    let spool = spool.to_str().unwrap().to_owned();
    let arguments = ["edge", "--listen", &edge, "--to", &node, "--spool", &spool, "--sites", SITE];
    let _edge = Process::start(&arguments, "the edge is listening").await.unwrap();
    until_ready(std::slice::from_ref(&edge)).await;
    let post = json!({"site": SITE, "events": [
        {"url": "/edge", "time": old}, {"url": "/edge-negative", "values": {"bytes": -1}}, {"url": false},
    ]});
    assert_eq!(Http::new(&edge).post("/v1/collect", post.to_string()).await.0, 200);

    let refused = listed(&cluster.http, 7).await;
    let of = |reason: &str, by: &str| (reason.to_owned(), by.to_owned());
    assert_eq!(refused["/edge-negative"], of("negative_value", "edge"));
    assert_eq!(refused["/negative"], of("negative_value", "node n1"));
    assert_eq!(refused["7"], of("unreadable", "coordinator"));
    assert_eq!(refused["false"], of("unreadable", "edge"));
    assert_eq!(refused["/rows"], of("too_late", "node n1"));
    for url in ["/json", "/edge"] {
        assert!(refused[url].0 == "too_late" && refused[url].1.starts_with("node n"), "{refused:?}");
    }
    let text = resend(&cluster, &["--site", "*", "--reason", "too_late"]).await;
    assert_eq!(text, "3 events sent again: 0 count now, 3 refused again (too_late)\n");

    for node in 0..2 {
        cluster.stop_node(node).await;
        cluster.start_node_with(node, |config| config.times.accept_late = 48 * HOUR).await;
    }
    let at = Instant::now() + WAIT_TIMEOUT;
    while cluster.seen_by_coordinator.borrow().nodes().count() < 2 {
        assert!(Instant::now() < at, "the coordinator sees a node only");
        sleep(Duration::from_millis(20)).await;
    }
    listed(&cluster.http, 7).await;
    let options = ["--site", SITE, "--reason", "too_late"];
    // Both may find the same events.
    let both = tokio::join!(resend(&cluster, &options), resend(&cluster, &options));
    let left = listed(&cluster.http, 4).await;
    assert!(left.values().all(|(reason, _)| reason != "too_late"), "{left:?} after {both:?}");
    assert_eq!(resend(&cluster, &options).await, "0 events sent again: 0 count now\n");

    let query = json!({"site": SITE, "from": "-6h", "groupBy": ["url"]});
    let rows = cluster.http.rows(query).await;
    let views: BTreeMap<&str, u64> =
        rows.iter().map(|row| (row[0].as_str().unwrap(), row[1].as_u64().unwrap())).collect();
    assert_eq!(views, [("/edge", 1), ("/good", 1), ("/json", 1), ("/rows", 1)].into(), "{both:?}");

    let text = resend(&cluster, &["--site", "*"]).await;
    assert_eq!(
        text,
        "4 events sent again: 0 count now, 2 refused again (negative_value), 2 refused again (unreadable)\n"
    );
    assert_eq!(listed(&cluster.http, 4).await, left, "refused again, and listed once");
}

#[tokio::test]
async fn events_refused_just_before_a_stop_are_listed_after_the_next_start_without_personal_fields() {
    let folder = tempfile::tempdir().unwrap();
    let [listen, http_address, edge_address] = std::array::from_fn(|_| format!("127.0.0.1:{}", free_port()));
    let [data, spool] = ["data", "edge"].map(|name| folder.path().join(name).to_str().unwrap().to_owned());
    let of_node = ["node", "--single", "--listen", &listen, "--http", &http_address, "--data", &data];
    let node = Process::start(&of_node, READY_COORDINATOR).await.unwrap();
    let to = format!("http://{listen}");
    let of_edge = ["edge", "--listen", &edge_address, "--to", &to, "--spool", &spool, "--sites", SITE];
    let edge = Process::start(&of_edge, "the edge is listening").await.unwrap();
    until_ready(&[http_address.clone(), edge_address.clone()]).await;

    let http = Http::new(&http_address);
    let posted = json!({"site": SITE, "events": [{"url": false, "address": "203.0.113.7"}]});
    assert_eq!(Http::new(&edge_address).post("/v1/collect", posted.to_string()).await.0, 200);
    let call = json!({"userId": "ann lee", "context": {"ip": "203.0.113.7", "page": {"url": "https://unknown.example/"}}});
    assert_eq!(Http::new(&edge_address).post("/v1/page", call.to_string()).await.0, 403);
    assert_eq!(edge.terminate().await, Some(0));
    let long_ago = SystemClock.now().minus(100_000 * HOUR).as_unix_ms();
    let posted = json!([{"site": SITE, "url": 7, "visitor": "ann lee"}, {"site": SITE, "url": "/late", "time": long_ago}]);
    assert_eq!(http.post("/v1/events", posted.to_string()).await.0, 200);
    assert_eq!(node.terminate().await, Some(0));

    let _node = Process::start(&of_node, READY_COORDINATOR).await.unwrap();
    until_ready(std::slice::from_ref(&http_address)).await;
    let refused = listed(&http, 4).await;
    assert_eq!(refused.keys().collect::<Vec<_>>(), ["/late", "7", "false", "null"]);
    let (_, copies) = http.get("/v1/events/refused?since=1h").await;
    assert!(
        copies.contains("unknown.example") && !copies.contains("203.0.113.7") && !copies.contains("ann lee"),
        "{copies}"
    );
}
