//! Facts of pages, goals and the usual through every door: HTTP, gRPC, the command line and MCP, once and live.
#![allow(clippy::unwrap_used, reason = "tests")]

use super::notes::listed;
use crate::extensions::mcp::McpProcess;
use serde_json::{Value, json};
use std::process::Stdio;
use std::time::Duration;
use tidemark_client::{QueryClient, Subscription};
use tidemark_coordinator::answer_to_json;
use tidemark_model::data::time::Clock as _;
use tidemark_proto::v1;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::clusters::processes::{program, run};
use tidemark_tests::http::client;
use tidemark_tests::traffic::history_support::{DAY, noon, quick};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;
use tokio::time::timeout;

const SITE: &str = "example.com";
pub(crate) const YESTERDAY: &str = "site=example.com&from=yesterday&to=today";

/// Returns one event for each of a page's first readers.
pub(crate) fn events(kind: &str, url: &str, readers: usize, days_ago: u32, dimensions: &Value) -> Vec<Value> {
    let time = noon().now().minus(days_ago * DAY).to_string();
    let event = json!({ "site": SITE, "kind": kind, "url": url, "time": time, "dimensions": dimensions });
    let mut events = vec![event; readers];
    for (reader, event) in events.iter_mut().enumerate() {
        event["visitor"] = json!(format!("{url} {reader}"));
        event["values"] = json!({ "load_ms": 200 });
    }
    events
}

fn storm(readers: usize, days_ago: u32) -> Vec<Value> {
    events("view", "/storm", readers, days_ago, &json!({ "title": "Storm", "author": "Ann" }))
}

fn derby(readers: usize, days_ago: u32) -> Vec<Value> {
    events("view", "/derby", readers, days_ago, &json!({ "title": "Derby", "author": "Ben" }))
}

fn subscriptions(story: &str, readers: usize) -> Vec<Value> {
    events("subscribe", "/thanks", readers, 1, &json!({ "visit_story": story }))
}

pub(crate) async fn post(cluster: &Cluster, events: &[Value]) {
    let (_, reply) = cluster.http.post("/v1/events", json!(events).to_string()).await;
    assert_eq!(reply["accepted"], events.len(), "{reply}");
}

/// Returns a site whose two pages had 40 readers each on three Mondays. Yesterday Ann's had 120, and won three of four subscribers.
pub(crate) async fn start() -> Cluster {
    let cluster = Cluster::start(1, 2, noon(), |node, coordinator| {
        quick(node, coordinator);
        node.times.accept_late = 25 * DAY;
        coordinator.ingest_timeout = WAIT_TIMEOUT;
    })
    .await;
    cluster.until_history_is_read().await;
    let mut all =
        [storm(120, 1), derby(40, 1), subscriptions("/storm", 3), subscriptions("/derby", 1)].concat();
    // The first day of counting is no basis.
    for days_ago in [8, 15, 22, 23] {
        all.extend([storm(40, days_ago), derby(40, days_ago)].concat());
    }
    post(&cluster, &all).await;
    cluster.until_committed().await;
    let goal = json!({ "name": "Subscriptions", "kind": "subscribe" });
    assert_eq!(cluster.http.post("/v1/goals?site=example.com", goal.to_string()).await.0, 200);
    cluster
}

/// Returns the rows of a complete answer, with only these columns.
pub(crate) fn columns(answer: &Value, names: &str) -> Value {
    assert_eq!(answer["facts"]["complete"], true, "{answer}");
    let all = answer["columns"].as_array().unwrap();
    let positions: Vec<usize> =
        names.split(' ').map(|name| all.iter().position(|column| column == name).unwrap()).collect();
    let rows = answer["rows"].as_array().unwrap().iter();
    rows.map(|row| positions.iter().map(|&at| row[at].clone()).collect::<Value>()).collect()
}

/// One question about yesterday in the spelling of each door.
struct Question {
    fields: Value,
    parameters: &'static str,
    flags: &'static str,
    columns: &'static str,
    rows: Value,
    /// Further events, and the first row with them.
    change: (Vec<Value>, Value),
}

fn questions() -> [Question; 3] {
    let goal = json!({ "dimension": "goal", "in": ["Subscriptions"] });
    [
        Question {
            fields: json!({ "groupBy": ["visit_story.author"], "filters": [goal] }),
            parameters: "groupBy=visit_story.author&filter=goal=Subscriptions",
            flags: "--by visit_story.author --where goal=Subscriptions",
            columns: "visit_story.author conversions",
            rows: json!([["Ann", 3], ["Ben", 1]]),
            change: (subscriptions("/derby", 4), json!(["Ben", 5])),
        },
        Question {
            fields: json!({ "groupBy": ["url.title"], "filters": [{ "dimension": "url.author", "in": ["Ann"] }] }),
            parameters: "groupBy=url.title&filter=url.author=Ann",
            flags: "--by url.title --where url.author=Ann",
            columns: "url.title views",
            rows: json!([["Storm", 120]]),
            change: (storm(10, 1), json!(["Storm", 130])),
        },
        Question {
            fields: json!({ "filters": [{ "dimension": "url", "in": ["/derby"] }], "versus": "usual" }),
            parameters: "filter=url=/derby&versus=usual",
            flags: "--where url=/derby --versus usual",
            columns: "views usual.views verdict.views samples.views",
            rows: json!([[40, 40, "usual", 3]]),
            change: (derby(120, 1), json!([160, 40, "better", 3])),
        },
    ]
}

impl Question {
    fn json(&self) -> Value {
        let mut query = json!({ "site": SITE, "from": "yesterday", "to": "today" });
        query.as_object_mut().unwrap().extend(self.fields.as_object().unwrap().clone());
        query
    }

    fn wire(&self) -> v1::Query {
        serde_json::from_value(self.json()).unwrap()
    }
}

fn arguments<'a>(cluster: &'a Cluster, line: &'a str) -> Vec<&'a str> {
    line.split(' ').chain(["--site", SITE, "--at", cluster.http_address.as_str()]).collect()
}

/// Returns the standard output and error of a command that succeeds.
async fn printed(cluster: &Cluster, line: &str) -> [String; 2] {
    let output = run(&arguments(cluster, line)).await;
    assert!(output.status.success(), "{line}: {output:?}");
    [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap())
}

/// Opens the question at each live door, and follows it through its change.
async fn follow(cluster: &Cluster, question: &Question) {
    let address = &cluster.http_address;
    let mut grpc = Subscription::new(
        vec![format!("http://{address}")],
        vec![question.wire()],
        Duration::from_millis(100),
        1,
    )
    .unwrap();
    let url = format!("http://{address}/v1/watch?{YESTERDAY}&every=100ms&{}", question.parameters);
    let mut http = client(address).get(url).send().await.unwrap();
    let line = format!("watch --from yesterday --to today --every 100ms --json {}", question.flags);
    let mut command = Command::new(program());
    let mut watch =
        command.args(arguments(cluster, &line)).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    let mut streamed = String::new();
    for (events, expected) in [&(Vec::new(), question.rows[0].clone()), &question.change] {
        if !events.is_empty() {
            post(cluster, events).await;
        }
        let once = cluster.http.query(question.json()).await;
        assert_eq!(columns(&once, question.columns)[0], *expected);
        let first_row = once["rows"][0].to_string();
        while grpc.answer(0).is_none_or(|live| answer_to_json(live)["rows"] != once["rows"]) {
            grpc.next().await.unwrap();
        }
        while !streamed.contains(&first_row) {
            streamed += &String::from_utf8_lossy(&http.chunk().await.unwrap().unwrap());
        }
        while !lines.next_line().await.unwrap().unwrap().contains(&first_row) {}
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_door_gives_the_same_answer_once_and_live() {
    let cluster = start().await;
    let grpc = QueryClient::connect(&format!("http://{}", cluster.http_address)).await.unwrap();
    let mcp = McpProcess::start(&cluster.http_address, &[]).await;
    for question in questions() {
        let line = format!("query --from yesterday --to today --json {}", question.flags);
        let tool = if question.wire().versus.is_empty() { "query" } else { "compare" };
        let path = format!("/v1/query?{YESTERDAY}&{}", question.parameters);
        for (door, answer) in [
            ("POST", cluster.http.query(question.json()).await),
            ("GET", listed(&cluster, &path).await),
            ("gRPC", answer_to_json(&grpc.query(question.wire()).await.unwrap())),
            ("command", serde_json::from_str(&printed(&cluster, &line).await[0]).unwrap()),
            ("MCP", mcp.call(&[], tool, question.json()).await["structuredContent"].take()),
        ] {
            assert_eq!(columns(&answer, question.columns), question.rows, "{door}: {}", question.flags);
        }
        let [csv, _] = printed(&cluster, &line.replace("--json", "--csv")).await;
        assert_eq!(printed(&cluster, &line.replace("--json", "--csv --all")).await[0], csv);
        assert_eq!(cluster.http.get(&format!("{path}&format=csv&bom=false&limit=all")).await.1, csv);
        assert!(timeout(WAIT_TIMEOUT, follow(&cluster, &question)).await.is_ok(), "{}", question.flags);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn people_and_assistants_are_led_to_the_winning_author() {
    let cluster = start().await;
    let line = "query --where goal=Subscriptions --by visit_story.author --since 7d";
    let [table, _] = printed(&cluster, line).await;
    assert_eq!(Vec::from_iter(table.lines().nth(2).unwrap().split_whitespace()), ["Ann", "3"], "{table}");
    assert!(!table.contains("hint"), "{table}");

    let misleading = "query --where author=Ann --measure count(subscribe) --since 7d";
    for (format, stream) in [("", 0), (" --json", 0), (" --csv", 1)] {
        let output = printed(&cluster, &format!("{misleading}{format}")).await;
        assert!(
            output[stream].contains("hint") && output[stream].contains("visit_story.author"),
            "{output:?}"
        );
    }
    let unknown = run(&arguments(&cluster, "query --where goal=Orders")).await;
    let error = String::from_utf8(unknown.stderr).unwrap();
    assert!(unknown.status.code() == Some(2) && error.contains("Subscriptions"), "{error}");

    let address = &cluster.http_address;
    let url = format!("http://{address}/v1/query?{YESTERDAY}&format=csv&{}", questions()[0].parameters);
    let file = client(address).get(url).send().await.unwrap();
    let name = file.headers()["content-disposition"].to_str().unwrap();
    assert!(name.contains("by visit_story.author where goal Subscriptions"), "{name}");

    let mcp = McpProcess::start(address, &[]).await;
    let schema = mcp.call(&[], "schema", json!({ "site": SITE })).await["structuredContent"].take();
    assert!(schema["pageFacts"].as_array().unwrap().contains(&json!("visit_story.author")), "{schema}");
    let goal = &schema["goals"][0];
    assert_eq!(goal["name"], "Subscriptions");
    let query = json!({ "site": SITE, "from": "-7d", "groupBy": ["author"], "filters": [goal["filter"]] });
    let result = mcp.call(&[], "query", query).await["structuredContent"].take();
    assert_eq!(result["rows"], json!([["", 4]]));
    let note = result["notes"][1].as_str().unwrap();
    assert!(note.starts_with("HINT") && note.contains("visit_story.author"), "{note}");
}
