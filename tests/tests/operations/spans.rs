//! Tracing: one trace covers a coordinator and its nodes, and reaches a collector.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use axum::body::Bytes;
use axum::routing::post;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use parking_lot::Mutex;
use prost::Message as _;
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::processes::start_all;
use tidemark_tests::http::until_ready;
use tokio::time::Instant;

#[derive(Clone, Debug)]
struct ReceivedSpan {
    service: String,
    instance: String,
    name: String,
    kind: i32,
    trace: String,
    id: String,
    parent: String,
}

const INTERNAL: i32 = 1;
const SERVER: i32 = 2;
const CLIENT: i32 = 3;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Starts a collector in this process. Returns its address and the received spans.
async fn collector() -> (String, Arc<Mutex<Vec<ReceivedSpan>>>) {
    let seen = Arc::new(Mutex::new(Vec::new()));
    let told = Arc::clone(&seen);
    let take = move |body: Bytes| async move {
        let request = ExportTraceServiceRequest::decode(body).unwrap();
        for spans in request.resource_spans {
            let resource = spans.resource.unwrap();
            let attribute = |name: &str| {
                let found = resource.attributes.iter().find(|attribute| attribute.key == name).unwrap();
                match found.value.as_ref().unwrap().value.as_ref().unwrap() {
                    Value::StringValue(text) => text.clone(),
                    other => panic!("{other:?}"),
                }
            };
            let service = attribute("service.name");
            let instance = attribute("service.instance.id");
            for span in spans.scope_spans.into_iter().flat_map(|scope| scope.spans) {
                told.lock().push(ReceivedSpan {
                    service: service.clone(),
                    instance: instance.clone(),
                    name: span.name,
                    kind: span.kind,
                    trace: hex(&span.trace_id),
                    id: hex(&span.span_id),
                    parent: hex(&span.parent_span_id),
                });
            }
        }
        Vec::<u8>::new()
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let router = axum::Router::new().route("/v1/traces", post(take));
    tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
    (format!("http://{address}"), seen)
}

/// Waits until the spans of a trace satisfy `is_whole`, and returns them.
async fn trace(
    seen: &Mutex<Vec<ReceivedSpan>>,
    id: &str,
    is_whole: impl Fn(&[ReceivedSpan]) -> bool,
) -> Vec<ReceivedSpan> {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let all = seen.lock().clone();
        let of: Vec<ReceivedSpan> = all.iter().filter(|span| span.trace == id).cloned().collect();
        if is_whole(&of) {
            return of;
        }
        assert!(Instant::now() < deadline, "{id}: {of:#?}\nof {} spans", all.len());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Returns the spans at the end of this path of kinds and names, which begins below `parent`.
fn descendants<'a>(of: &'a [ReceivedSpan], parent: &str, path: &[(i32, &str)]) -> Vec<&'a ReceivedSpan> {
    let Some((&(kind, name), rest)) = path.split_first() else { return Vec::new() };
    let children = of.iter().filter(|span| span.parent == parent && span.kind == kind && span.name == name);
    match rest {
        [] => children.collect(),
        _ => children.flat_map(|child| descendants(of, &child.id, rest)).collect(),
    }
}

async fn ask(address: &str, path: &str, traceparent: &str, body: String) {
    let client = tidemark_tests::http::plain_client().build().unwrap();
    let request =
        client.post(format!("http://{address}{path}")).header("traceparent", traceparent).body(body);
    let reply = request.send().await.unwrap();
    assert_eq!(reply.status(), 200, "{}", reply.text().await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn one_trace_spans_a_coordinator_and_two_nodes_with_the_right_parents() {
    tidemark_server::crypto::install_provider();
    let (collector, seen) = collector().await;
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().to_str().unwrap();
    let ready = ["the node serves", "the node serves", "coordinator is listening"];
    let (addresses, processes) = start_all(3, &ready, |addresses| {
        let seeds = addresses[..2].join(",");
        // The sampling rate is so low that only traces with an explicit flag are collected.
        let traced = ["--otlp", &collector, "--otlp-one-in", "1000000000"];
        let node = |me: usize| {
            let id = format!("n{me}");
            let data = format!("{folder}/{me}");
            let store = format!("{folder}/history");
            let settings = ["node", "--id", &id, "--listen", &addresses[me], "--seeds", &seeds];
            let kept = ["--data", &data, "--store", &store];
            settings.iter().chain(&kept).chain(&traced).map(|&text| text.to_owned()).collect()
        };
        let coordinator = ["coordinator", "--http", &addresses[2], "--seeds", &seeds, "--id", "front"];
        let coordinator = coordinator.iter().chain(&traced).map(|&text| text.to_owned()).collect();
        vec![node(0), node(1), coordinator]
    })
    .await;
    until_ready(&addresses).await;

    // A query.
    let id = "0af7651916cd43dd8448eb211c80319c";
    let parent = "b7ad6b7169203331";
    let question = json!({ "site": "example.com" }).to_string();
    ask(&addresses[2], "/v1/query", &format!("00-{id}-{parent}-01"), question.clone()).await;
    // Within a node, the trace shows the steps of the query. Each process sends its spans in batches.
    let steps = [
        (SERVER, "/v1/query"),
        (CLIENT, "Cluster/QueryPartial"),
        (SERVER, "Cluster/QueryPartial"),
        (INTERNAL, "read shards"),
    ];
    let instances = |of: &[ReceivedSpan]| -> BTreeSet<String> {
        descendants(of, parent, &steps).into_iter().map(|span| span.instance.clone()).collect()
    };
    let nodes = BTreeSet::from(["n0".to_owned(), "n1".to_owned()]);
    let spans = trace(&seen, id, |of| instances(of) == nodes).await;
    assert!(descendants(&spans, parent, &steps).iter().all(|span| span.service == "tidemark-node"));
    let root = descendants(&spans, parent, &steps[..1]);
    assert_eq!(root.len(), 1, "{spans:#?}");
    assert_eq!((root[0].service.as_str(), root[0].instance.as_str()), ("tidemark-coordinator", "front"));

    // Events that one node forwards to the other.
    let id = "1af7651916cd43dd8448eb211c80319c";
    let events: Vec<_> = (0..50).map(|n| json!({ "site": "example.com", "url": format!("/{n}") })).collect();
    ask(&addresses[2], "/v1/events", &format!("00-{id}-{parent}-01"), json!(events).to_string()).await;
    let steps = [
        (SERVER, "/v1/events"),
        (CLIENT, "Ingest/SendRows"),
        (SERVER, "Ingest/SendRows"),
        (CLIENT, "Cluster/Apply"),
        (SERVER, "Cluster/Apply"),
    ];
    let spans = trace(&seen, id, |of| !descendants(of, parent, &steps).is_empty()).await;
    for owner in descendants(&spans, parent, &steps) {
        let call = spans.iter().find(|span| span.id == owner.parent).unwrap();
        assert_ne!(call.instance, owner.instance, "the owners are two nodes");
    }

    // A request without the sampling flag has no spans, and nothing else was collected.
    let id = "2af7651916cd43dd8448eb211c80319c";
    ask(&addresses[2], "/v1/query", &format!("00-{id}-{parent}-00"), question).await;
    for process in processes.into_iter().rev() {
        assert_eq!(process.terminate().await, Some(0));
    }
    let others: Vec<ReceivedSpan> =
        seen.lock().iter().filter(|span| !span.trace.contains("af7651916")).cloned().collect();
    assert!(others.is_empty(), "{others:#?}");
    assert!(!seen.lock().iter().any(|span| span.trace == id));
}
