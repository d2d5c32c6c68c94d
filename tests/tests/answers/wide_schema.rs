//! Schemas with the largest number of dimensions, in the store, in backups and in other regions.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use crate::forms::support::{days_before, until_files};
use serde_json::{Map, Value, json};
use std::path::Path;
use tidemark_model::data::schema::{DEFAULT_DIMENSIONS, MAX_DIMENSIONS};
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::members::until;
use tidemark_tests::clusters::processes::{Process, READY_COORDINATOR, free_port, program, run};
use tidemark_tests::http::{Http, until_ready};
use tokio::process::Command;

const SITE: &str = "example.com";
const FREE: usize = MAX_DIMENSIONS - DEFAULT_DIMENSIONS.len();

fn address() -> String {
    format!("127.0.0.1:{}", free_port())
}

fn own_names(count: usize) -> Vec<String> {
    (0..count).map(|at| format!("d{at}")).collect()
}

/// Returns the user's dimensions and the last default, all with this value.
fn dimensions(own: usize, value: &str) -> Map<String, Value> {
    own_names(own).into_iter().chain(["loyalty".to_owned()]).map(|name| (name, json!(value))).collect()
}

/// Single node that commits and compacts late events at once.
struct Single {
    process: Process,
    http: Http,
    own: usize,
}

impl Single {
    async fn start(data: &Path, own: usize, settings: &[&str]) -> Self {
        Self::start_at(address(), data, own, settings).await
    }

    async fn start_at(grpc: String, data: &Path, own: usize, settings: &[&str]) -> Self {
        let http = address();
        let names = own_names(own).join(",");
        let mut arguments = vec!["node", "--single", "--id", "n", "--listen", &grpc, "--http", &http];
        arguments.extend(["--data", data.to_str().unwrap(), "--add-dimensions", &names, "--shards", "2"]);
        arguments.extend(["--settle", "100ms", "--keep", "0s", "--compact-after", "0s"]);
        arguments.extend_from_slice(settings);
        let process = Process::start(&arguments, READY_COORDINATOR).await.unwrap();
        until_ready(std::slice::from_ref(&http)).await;
        Self { process, http: Http::new(&http), own }
    }

    /// Posts a view of three days ago for each value.
    async fn post(&self, values: &[&str]) {
        let time = days_before(SystemClock.now(), 3).to_string();
        let events: Vec<Value> = values
            .iter()
            .map(|value| json!({ "site": SITE, "url": "/", "time": time, "dimensions": dimensions(self.own, value) }))
            .collect();
        assert_eq!(self.http.post("/v1/events", json!(events).to_string()).await.1["accepted"], values.len());
    }

    /// Returns the answer by a dimension, once a cold table gives it. Such a table answers only if it has the column.
    async fn cold_answer(&self, dimension: &str) -> Value {
        until(&format!("a cold table has {dimension}"), WAIT_TIMEOUT, || async {
            let answer = self.answer(dimension).await;
            let facts = &answer["facts"];
            (facts["complete"] != true || facts["fromTables"][0].is_null()).then(|| answer.to_string())
        })
        .await;
        self.answer(dimension).await
    }

    async fn answer(&self, dimension: &str) -> Value {
        let [from, to] = [5, 1].map(|days| days_before(SystemClock.now(), days).to_string());
        self.http.query(json!({ "site": SITE, "from": from, "to": to, "groupBy": [dimension] })).await
    }
}

async fn verify(data: &Path) {
    let output = run(&["verify", "--since", "5d", "--data", data.to_str().unwrap()]).await;
    assert!(output.status.success(), "{output:?}");
}

#[tokio::test]
async fn a_new_cluster_stores_the_largest_schema_at_once_and_keeps_the_values_of_its_last_dimension() {
    let folder = tempfile::tempdir().unwrap();
    let node = Single::start(folder.path(), FREE, &[]).await;
    node.post(&["a", "b", "c", "d"]).await;
    let last = own_names(FREE).pop().unwrap();
    let answer = node.cold_answer(&last).await;
    assert_eq!((answer["rows"].as_array().unwrap().len(), &answer["facts"]["capped"]), (4, &json!([])));
    node.process.terminate().await;
    verify(folder.path()).await;
}

#[tokio::test]
async fn a_day_from_before_the_channel_of_visits_says_that_it_lacks_it() {
    let folder = tempfile::tempdir().unwrap();
    let earlier = DEFAULT_DIMENSIONS[..30].join(",");
    let node = Single::start(folder.path(), 2, &["--dimensions", &earlier]).await;
    node.post(&["a"]).await;
    node.cold_answer("d1").await;
    node.process.terminate().await;

    let node = Single::start(folder.path(), 2, &[]).await;
    node.cold_answer("d1").await;
    let answer = node.answer("visit_channel").await;
    assert_eq!((&answer["rows"], &answer["facts"]["complete"]), (&json!([["", 1]]), &json!(false)));
    assert!(answer["facts"].to_string().contains("did not record visit_channel"), "{answer}");
    // The tables of a small site answer for its hours.
    let filters = json!([{ "dimension": "visit_channel", "in": ["search"] }]);
    let by_hour = json!({ "site": SITE, "from": "-5d", "granularity": "1h", "filters": filters });
    let answer = node.http.query(by_hour).await;
    assert!(answer["facts"].to_string().contains("did not record visit_channel"), "{answer}");
    assert!(node.answer("source").await["facts"]["hints"].to_string().contains("/v1/collect"));
    node.process.terminate().await;
}

#[tokio::test]
async fn a_restored_backup_has_all_dimensions() {
    let folder = tempfile::tempdir().unwrap();
    let node = Single::start(&folder.path().join("data"), FREE, &[]).await;
    let last = own_names(FREE).pop().unwrap();
    node.post(&["a"]).await;
    node.cold_answer(&last).await;
    node.process.terminate().await;
    for line in ["backup --data data --to backups", "restore --from backups --store restored/history"] {
        let output =
            Command::new(program()).args(line.split(' ')).current_dir(folder.path()).output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    let restored = folder.path().join("restored");
    let node = Single::start(&restored, FREE, &[]).await;
    for name in [last.as_str(), "loyalty"] {
        assert_eq!(node.cold_answer(name).await["rows"], json!([["a", 1]]));
    }
    node.process.terminate().await;
    verify(&restored).await;
}

#[tokio::test]
async fn a_new_region_gets_all_dimensions() {
    let folder = tempfile::tempdir().unwrap();
    let last = own_names(FREE).pop().unwrap();
    let regions = [("eu", address()), ("us", address())];
    let all = format!("eu={},us={}", regions[0].1, regions[1].1);
    let mut nodes = Vec::new();
    for (region, grpc) in regions {
        let settings = ["--region", region, "--region-nodes", &all];
        let node = Single::start_at(grpc, &folder.path().join(region), FREE, &settings).await;
        if nodes.is_empty() {
            node.post(&["a"]).await;
        }
        until_files(&folder.path().join(region).join("history"), "replacements", 1).await;
        nodes.push(node);
    }
    for node in nodes {
        node.process.terminate().await;
    }
    // Without the setting, no other region can answer in its place.
    let node = Single::start(&folder.path().join("us"), FREE, &[]).await;
    for name in [last.as_str(), "loyalty"] {
        assert_eq!(node.cold_answer(name).await["rows"], json!([["a", 1]]));
    }
    node.process.terminate().await;
}

#[tokio::test]
async fn one_dimension_past_the_limit_names_the_default_that_gave_way() {
    let folder = tempfile::tempdir().unwrap();
    let names = own_names(FREE + 1).join(",");
    let data = folder.path().to_str().unwrap();
    let arguments = ["node", "--listen", "127.0.0.1:0", "--data", data, "--add-dimensions", &names];
    let warning = format!("the schema is full gave_way={} ", DEFAULT_DIMENSIONS.last().unwrap());
    Process::start(&arguments, &warning).await.unwrap().kill().await;
}
