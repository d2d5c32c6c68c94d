//! Live queries of browsers, and refusals when a limit is reached.

use super::support::paused_cluster::{PausedCluster, paused_config};
use super::support::test_cluster::{TestCluster, config, dead_member};
use crate::CoordinatorConfig;
use axum::body::to_bytes;
use axum::response::Response;
use serde_json::{Value, json};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::View;
use tidemark_proto::v1;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

const QUERY: &str = "/v1/watch?site=s.de";
/// Header that an `EventSource` sends.
const BROWSER: (&str, &str) = ("accept", "text/event-stream");

/// Returns the last event of a stream: the time to retry, and the error.
async fn last_event(response: Response) -> (u64, Value) {
    assert_eq!(response.status(), 200);
    assert_eq!(response.headers()["content-type"], "text/event-stream");
    let body = to_bytes(response.into_body(), 10_000).await.unwrap();
    let text = String::from_utf8(body.to_vec()).unwrap();
    let lines: Vec<&str> = text.lines().collect();
    let [retry, "event: error", data, ""] = lines[..] else { panic!("{text}") };
    let retry = retry.strip_prefix("retry: ").unwrap().parse().unwrap();
    (retry, serde_json::from_str(data.strip_prefix("data: ").unwrap()).unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_refused_browser_reconnects_by_itself_and_other_clients_get_a_status() {
    let settings = CoordinatorConfig { max_subscriptions: NonZeroUsize::MIN, ..paused_config() };
    let cluster = PausedCluster::with(1, settings).await;
    let _held = cluster.get(QUERY, &[BROWSER]).await;
    let (retry_ms, error) = last_event(cluster.get(QUERY, &[BROWSER]).await).await;
    assert_eq!((retry_ms, &error["code"]), (5_000, &json!("resource_exhausted")));
    assert!(error["message"].as_str().unwrap().contains("max_subscriptions"), "{error}");
    for headers in [vec![], vec![("accept", "*/*")]] {
        let refused = cluster.get(QUERY, &headers).await;
        assert_eq!(refused.status(), 429);
        assert_eq!(refused.headers()["retry-after"], "5");
    }
}

#[tokio::test(start_paused = true)]
async fn a_browser_that_was_answered_before_reconnects_after_any_error() {
    let cluster = PausedCluster::of(1).await;
    let unknown = "/v1/watch?site=s.de&groupBy=new_dimension";
    assert_eq!(cluster.get(unknown, &[BROWSER]).await.status(), 400, "the query is invalid");
    // The client was answered before, so another coordinator may know the dimension.
    let (retry_ms, error) =
        last_event(cluster.get(unknown, &[BROWSER, ("last-event-id", "token")]).await).await;
    assert_eq!((retry_ms, &error["field"]), (5_000, &json!("groupBy[0]")));
    cluster.stop.cancel();
    let (retry_ms, error) = last_event(cluster.get(QUERY, &[BROWSER]).await).await;
    assert_eq!((retry_ms, &error["code"]), (1_000, &json!("unavailable")));
}

/// Sends a request, and returns the connection with the first bytes of the response.
async fn begin(cluster: &TestCluster, path: &str) -> (TcpStream, String) {
    let mut stream = TcpStream::connect(cluster.address).await.unwrap();
    let head = format!("GET {path} HTTP/1.1\r\nhost: x\r\naccept: text/event-stream\r\n\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut response = vec![0; 2_000];
    let len = timeout(Duration::from_secs(5), stream.read(&mut response)).await.expect("a response").unwrap();
    (stream, String::from_utf8(response[..len].to_vec()).unwrap())
}

#[tokio::test]
async fn short_requests_succeed_while_live_queries_use_all_connections() {
    let settings = CoordinatorConfig { max_connections: NonZeroUsize::new(3).unwrap(), ..config() };
    let cluster = TestCluster::with(1, Vec::new(), settings).await;
    let mut watching = Vec::new();
    for _ in 0..50 {
        watching.push(begin(&cluster, QUERY).await);
    }
    let refused = watching.iter().filter(|(_, response)| response.contains("retry: 5000")).count();
    assert_eq!(refused, 47, "{:?}", watching.last());
    let subscribe = v1::SubscribeRequest { subscriptions: vec![v1::Subscription::default()], screen: false };
    let refused = cluster.analytics().await.subscribe(subscribe).await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused}");
    assert_eq!(cluster.get("/healthz").await.status, 200);
    cluster.query(&json!({"site": "s.de"})).await;
    assert_eq!(cluster.post("/v1/events", r#"[{"site":"s.de","url":"/"}]"#).await.status, 200);
}

#[tokio::test]
async fn a_site_leaves_connections_for_other_sites_from_the_same_address() {
    let settings = CoordinatorConfig { max_connections: NonZeroUsize::new(4).unwrap(), ..config() };
    let cluster = TestCluster::with(1, Vec::new(), settings).await;
    let mut watching = Vec::new();
    for path in [QUERY, QUERY, QUERY, QUERY, "/v1/watch?site=other.de"] {
        watching.push(begin(&cluster, path).await);
    }
    let refused: Vec<bool> = watching.iter().map(|(_, response)| response.contains("retry: 5000")).collect();
    assert_eq!(refused, [false, false, false, true, false]);
}

#[tokio::test]
async fn grpc_health_matches_readyz_and_reports_changes() {
    let cluster = TestCluster::of(1).await;
    let alive = cluster.nodes[0].member.clone();
    let mut health = HealthClient::new(cluster.channel().await);
    let mut watching = health.watch(HealthCheckRequest::default()).await.unwrap().into_inner();
    for (node, status, expected) in [
        (alive.clone(), 200, ServingStatus::Serving),
        (dead_member("dead"), 503, ServingStatus::NotServing),
        (alive, 200, ServingStatus::Serving),
    ] {
        cluster.view.send(Arc::new(View::new(vec![node]).unwrap())).unwrap();
        let told = timeout(Duration::from_secs(10), watching.message()).await.expect("a change");
        assert_eq!(told.unwrap().unwrap().status(), expected);
        assert_eq!(cluster.get("/readyz").await.status, status);
        for service in ["", "tidemark.v1.Analytics"] {
            let request = HealthCheckRequest { service: service.to_owned() };
            assert_eq!(health.check(request).await.unwrap().get_ref().status(), expected, "{service:?}");
        }
    }
}
