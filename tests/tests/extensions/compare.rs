//! `POST /v1/compare` on a whole cluster.
#![allow(clippy::unwrap_used, reason = "tests")]

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use std::io::Write as _;
use std::sync::Arc;
use tidemark_model::data::time::Clock as _;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::http::client;
use tidemark_tests::traffic::history_support::{DAY, noon};

const PATH: &str = "/v1/compare?site=s.de";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_is_compared_with_the_numbers_of_its_days() {
    let clock = noon();
    let today = clock.now().to_string()[..10].to_owned();
    let cluster = Cluster::start(2, 4, Arc::clone(&clock) as _, |_, _| {}).await;
    let views = ["ann", "ben", "eve"].map(|visitor| json!({"site": "s.de", "url": "/a", "visitor": visitor}));
    assert_eq!(cluster.http.post("/v1/events", json!(views).to_string()).await.0, 200);
    cluster.http.until_complete().await;

    let export = format!("date,page,views\n{today},/A/,5\n{today},/b,x\n");
    let (status, report) = cluster.http.post(PATH, export.clone()).await;
    assert_eq!((status, &report["views"]["ours"], &report["views"]["theirs"]), (200, &json!(3), &json!(5)));
    assert_eq!((&report["pages"][0]["url"], &report["problems"][0]["line"]), (&json!("/a"), &json!(3)));
    assert_eq!(report["unexplained"]["views"], -2);

    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(export.as_bytes()).unwrap();
    let compressed = gzip.finish().unwrap();
    for (encoding, status) in [("gzip", 200), ("br", 415)] {
        let request = client(&cluster.http_address).post(format!("http://{}{PATH}", cluster.http_address));
        let reply = request.header("content-encoding", encoding).body(compressed.clone()).send().await;
        assert_eq!(reply.unwrap().status(), status, "{encoding}");
    }

    for (path, body, field, remedy) in [
        (PATH, "page,views\n/a,5\n", json!("from"), "no days"),
        (PATH, "a,b\n1,2\n", Value::Null, "date,page,views,visitors"),
        ("/v1/compare?site=s.de&to=x", "", json!("to"), "2026-12-21"),
        ("/v1/compare", "", json!("site"), "one site"),
    ] {
        let (status, error) = cluster.http.post(path, body).await;
        assert_eq!((status, &error["field"]), (400, &field), "{error}");
        assert!(error["message"].as_str().unwrap().contains(remedy), "{error}");
    }
    let (status, error) = cluster.http.post(PATH, vec![b'x'; 33 << 20]).await;
    assert_eq!((status, &error["code"]), (413, &json!("too_large")));
    assert_eq!(cluster.http.get(PATH).await.0, 405);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_is_not_decompressed_beyond_the_memory_of_its_site() {
    let cluster =
        Cluster::start(1, 4, noon() as _, |_, coordinator| coordinator.memory_budget_bytes = 1 << 20).await;
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(&vec![b'x'; 1 << 20]).unwrap();
    let mut compressed = gzip.finish().unwrap();
    // A coordinator that reads to the end reports this damage instead.
    compressed.pop();
    let (status, error) = cluster.http.post(PATH, compressed).await;
    assert!(status == 400 && error["message"].as_str().unwrap().contains("memory_budget"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_takes_old_imported_days_once_and_no_other_old_event() {
    let mut cluster = Cluster::start(2, 4, noon(), |_, _| {}).await;
    let post = async |cluster: &Cluster, kind: &str, days: u32| {
        let time = noon().now().minus(days * DAY).to_string();
        let event = |page| json!({"site": "s.de", "url": format!("/{page}"), "kind": kind, "id": format!("{kind} {days} {page}"), "time": time, "values": {"imported_views": 1}});
        let (_, reply) =
            cluster.http.post("/v1/events", Value::from_iter((0..20).map(event)).to_string()).await;
        json!([reply["accepted"], reply["duplicate"]])
    };
    cluster.http.until_complete().await;
    for (kind, days, expected) in [
        ("view", 400, [0, 0]),
        ("imported", 800, [0, 0]),
        ("imported", 400, [20, 0]),
        ("imported", 400, [20, 20]),
    ] {
        assert_eq!(post(&cluster, kind, days).await, json!(expected), "{kind} of {days} days");
    }
    crate::forms::support::restart(&mut cluster, 2, |_| {}).await;
    post(&cluster, "imported", 400).await;
    let query = json!({"site": "s.de", "from": "-500d", "to": "-300d", "measures": ["imported_views"]});
    assert_eq!(cluster.http.rows(query).await, [[20]]);
}
