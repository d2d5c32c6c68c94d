//! Notes of sites in a whole cluster.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

use serde_json::{Value, json};
use std::time::Duration;
use tidemark_history::site_records::{self, SiteRecord as _};
use tidemark_history::store::{Store, StoreLocation};
use tidemark_proto::v1;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::http::client;
use tidemark_tests::traffic::history_support::{noon, quick};

const PATH: &str = "/v1/notes?site=example.com";

pub(crate) async fn cluster_with_sites(nodes: usize) -> Cluster {
    let cluster = Cluster::start(nodes, 2, noon(), quick).await;
    cluster.until_history_is_read().await;
    let events = ["example.com", "..", "bücher.example"].map(|site| json!({ "site": site, "url": "/" }));
    assert_eq!(cluster.http.post("/v1/events", json!(events).to_string()).await.1["accepted"], 3);
    cluster
}

fn texts(reply: &Value) -> Vec<&str> {
    let notes = reply["notes"].as_array().unwrap_or_else(|| panic!("{reply}"));
    notes.iter().map(|note| note["text"].as_str().unwrap()).collect()
}

pub(crate) async fn listed(cluster: &Cluster, path: &str) -> Value {
    serde_json::from_str(&cluster.http.get(path).await.1).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn notes_belong_to_their_site_and_outlast_the_node_that_wrote_them() {
    let mut cluster = cluster_with_sites(2).await;
    let old = json!({ "text": "Relaunch", "time": "2019-05-01T09:30:00+02:00" });
    for note in [json!({ "text": " Newsletter sent " }), old.clone(), old] {
        assert_eq!(cluster.http.post(PATH, note.to_string()).await.0, 200);
    }
    for site in ["..", "b%C3%BCcher.example"] {
        let note = json!({ "text": site }).to_string();
        assert_eq!(texts(&cluster.http.post(&format!("/v1/notes?site={site}"), note).await.1), [site]);
    }
    cluster.stop_node(0).await;
    let reply = listed(&cluster, "/v1/notes?site=Example.com").await;
    assert_eq!(texts(&reply), ["Relaunch", "Newsletter sent"]);
    assert_eq!(reply["notes"][0]["time"], "2019-05-01T07:30:00Z");
    assert_eq!(reply["notes"][1]["time"], "2026-03-10T12:00:00Z");

    for id in [&reply["notes"][0]["id"], &json!("../../identity")] {
        assert_eq!(texts(&delete(&cluster, PATH, id).await), ["Newsletter sent"]);
    }
    cluster.stop_node(1).await;
    assert_eq!(cluster.http.get(PATH).await.0, 503);
    cluster.start_node(1).await;
    let is_back = async {
        while cluster.http.get(PATH).await.0 != 200 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(tidemark_tests::WAIT_TIMEOUT, is_back).await.unwrap();
    assert_eq!(texts(&listed(&cluster, PATH).await), ["Newsletter sent"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn notes_are_bounded_and_a_damaged_one_hides_no_other() {
    let cluster = cluster_with_sites(1).await;
    for (path, note, field) in [
        (PATH, json!({ "text": "ü".repeat(121) }), "text"),
        (PATH, json!({ "text": "two\nlines" }), "text"),
        (PATH, json!({ "text": "a", "time": "soon" }), "time"),
        ("/v1/notes?site=*", json!({ "text": "a" }), "site"),
        ("/v1/notes?site=unknown.example", json!({ "text": "a" }), "site"),
    ] {
        let (status, reply) = cluster.http.post(path, note.to_string()).await;
        assert_eq!((status, &reply["field"]), (400, &json!(field)), "{reply}");
    }
    let history = cluster.folder.path().join("history");
    let store = Store::open(&StoreLocation::Folder(history.clone())).unwrap();
    let write = async |time_ms| {
        let note = v1::Note { time_ms, text: "old".to_owned(), ..v1::Note::default() };
        site_records::write(&store, &note.for_site("example.com")).await.unwrap();
    };
    futures::future::join_all((0..999).map(&write)).await;
    std::fs::write(history.join("notes/example.com/damaged"), "?").unwrap();
    let (_, reply) = cluster.http.post(PATH, json!({ "text": "ü".repeat(120) }).to_string()).await;
    assert_eq!(texts(&reply).len(), 1_000);
    let (status, reply) = cluster.http.post(PATH, json!({ "text": "one more" }).to_string()).await;
    assert_eq!((status, &reply["message"]), (400, &json!("the site has 1000 notes: delete some")));
}

pub(crate) async fn delete(cluster: &Cluster, path: &str, id: &Value) -> Value {
    let address = &cluster.http_address;
    let url = format!("http://{address}{path}&id={}", id.as_str().unwrap());
    client(address).delete(url).send().await.unwrap().json().await.unwrap()
}
