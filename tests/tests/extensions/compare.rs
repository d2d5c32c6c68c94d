//! `POST /v1/compare` on a whole cluster.
#![allow(clippy::unwrap_used, reason = "tests")]

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use std::io::Write as _;
use std::sync::Arc;
use tidemark_model::data::time::Clock as _;
use tidemark_model::owner::Content;
use tidemark_proto::v1;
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

const IMPORTS: &str = "/v1/imports?site=s.de";

fn date(days_ago: u32) -> String {
    noon().now().minus(days_ago * DAY).to_string()[..10].to_owned()
}

async fn imported(cluster: &Cluster, by: Value) -> Value {
    let mut query = json!({"site": "s.de", "from": "-30d", "measures": ["imported_views"]});
    query.as_object_mut().unwrap().extend(by.as_object().unwrap().clone());
    let rows = cluster.http.rows(query).await;
    rows.into_iter().filter(|row| row.last() != Some(&json!(0))).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_preview_tells_what_an_import_stores_and_leaves_out() {
    let cluster = Cluster::start(1, 4, noon(), |_, _| {}).await;
    cluster.http.until_complete().await;
    let [old, day] = [1_000, 5].map(date);
    let export = format!(
        "Jour,Chemin,Abc,Def\n{old},/,7,1\n{day},/,10,1\n{day},/?p=17,50,1\n{day},/?x=1,3,1\n{day},(other),40,1\n"
    );
    let (_, asked) = cluster.http.post(&format!("{IMPORTS}&preview=true"), export.clone()).await;
    assert!(asked["question"].is_string() && asked["layout"]["page"] == "Chemin", "{asked}");
    assert_eq!(cluster.http.post(IMPORTS, export.clone()).await.0, 400);

    let (_, preview) =
        cluster.http.post(&format!("{IMPORTS}&preview=true&viewsColumn=Abc"), export.clone()).await;
    assert_eq!([&preview["views"], &preview["oldRows"]], [103, 1], "{preview}");
    assert!(preview["notes"][0].as_str().unwrap().contains("keep_days"), "{preview}");
    assert_eq!(imported(&cluster, json!({})).await, json!([]));

    let (_, stored) = cluster.http.post(&format!("{IMPORTS}&viewsColumn=Abc"), export).await;
    assert_eq!(stored["notes"], preview["notes"], "{stored}");
    let pages = imported(&cluster, json!({"groupBy": ["url"]})).await;
    assert_eq!(pages, json!([["/?p=17", 50], ["/(no-page)", 40], ["/", 13]]));
    assert_eq!(cluster.http.query(json!({"site": "s.de"})).await["facts"]["rejected"], 0);
    for zone in ["Pacific/Auckland", "Pacific/Honolulu", "UTC"] {
        let days = imported(&cluster, json!({"granularity": "1d", "timezone": zone})).await;
        assert!(days[0][0].as_str().unwrap().starts_with(&day), "{days}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_replaces_the_events_of_one_that_was_interrupted_and_of_one_without_a_record() {
    let cluster = Cluster::start(1, 4, noon(), |_, _| {}).await;
    cluster.http.until_complete().await;
    let [from_ms, to_ms] = [9, 1].map(|days| noon().now().minus(days * DAY).as_unix_ms());
    let unfinished = v1::Import { number: 2, from_ms, to_ms, ..v1::Import::default() };
    cluster.set_records("s.de", vec![Content::Import(unfinished)]).await;
    let events = [("imported", 8), ("imported", 5), ("imported-2", 5)].map(|(kind, days)| {
        json!({"site": "s.de", "url": "/a", "kind": kind, "time": format!("{}T12:00:00Z", date(days)), "values": {"imported_views": 100}})
    });
    assert_eq!(cluster.http.post("/v1/events", json!(events).to_string()).await.1["accepted"], 3);
    assert_eq!(imported(&cluster, json!({})).await, json!([[200]]));

    let (_, same) = cluster.http.post(IMPORTS, format!("date,page,views\n{},/a,100\n", date(5))).await;
    assert_eq!([&same["known"], &same["stored"]], [1, 0], "{same}");
    let (_, reply) = cluster.http.post(IMPORTS, format!("date,page,views\n{},/b,7\n", date(5))).await;
    assert_eq!((&reply["kind"], &reply["replacedViews"]), (&json!("imported-3"), &json!(100)), "{reply}");
    assert_eq!(imported(&cluster, json!({})).await, json!([[107]]));
}
