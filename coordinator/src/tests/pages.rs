//! Routes, errors, health and pages.

use super::support::fake_node::{Behavior, NodeCall};
use super::support::http_client;
use super::support::paused_cluster::PausedCluster;
use super::support::test_cluster::{TestCluster, config, dead_member, event, parts};
use crate::{Coordinator, CoordinatorConfig, StartError};
use axum::http::Method;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::placement::Replication;
use tidemark_server::net::link::Dialer;
use tidemark_server::net::port::Port;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

#[tokio::test]
async fn a_query_means_the_same_in_a_body_and_in_parameters() {
    let cluster = TestCluster::of(1).await;
    let devices = ["mobile", "mobile", "tablet", "tv"];
    let events = devices.iter().map(|device| event("s.de", "/a", device, &[("device", device)]));
    cluster.ingest(events.collect());
    let body = json!({
        "site": "s.de", "measures": ["views", "visitors"], "groupBy": ["url", "device"], "from": "-1h", "limit": 5,
        "filters": [{"dimension": "device", "in": ["mobile", "tablet"]}, {"dimension": "url", "prefix": "/"}],
    });
    let parameters = "/v1/query?site=s.de&measures=views,visitors&groupBy=url,device&from=-1h&limit=5\
                      &filter=device=mobile,tablet&filter=url^=/";
    let reply = cluster.get(parameters).await;
    assert_eq!((reply.status, reply.json()), (200, cluster.query(&body).await));
    assert_eq!(reply.json()["rows"], json!([["/a", "mobile", 2, 1], ["/a", "tablet", 1, 1]]));
    assert!(reply.head.contains("content-type: application/json"), "{}", reply.head);
    assert!(
        reply.text().starts_with(r#"{"columns":["url","device","views","visitors"],"rows":"#),
        "{}",
        reply.text()
    );
}

#[tokio::test]
async fn every_error_is_json_with_a_code_a_message_and_a_field() {
    let cluster = TestCluster::of(1).await;
    for (method, path, body, status, code, field) in [
        ("POST", "/v1/query", r#"{"site":"s.de","limit":10001}"#, 400, "invalid_argument", json!("limit")),
        ("POST", "/v1/query", r#"{"site":"s.de","top":10}"#, 400, "invalid_argument", json!("top")),
        ("POST", "/v1/query", r#"{"site":"#, 400, "invalid_argument", Value::Null),
        ("GET", "/v1/query", "", 400, "invalid_argument", json!("site")),
        ("GET", "/v1/query?site=s.de&groupBy=url,url", "", 400, "invalid_argument", json!("groupBy[1]")),
        ("PUT", "/v1/query", "", 405, "unimplemented", Value::Null),
        ("GET", "/v1/events", "", 400, "invalid_argument", json!("site")),
        ("GET", "/v2/query", "", 404, "not_found", Value::Null),
    ] {
        let reply = http_client::request(cluster.address, method, path, body.as_bytes()).await;
        let error = reply.json();
        assert_eq!(
            (reply.status, &error["code"], &error["field"]),
            (status, &json!(code), &field),
            "{method} {path}"
        );
        assert!(error["message"].as_str().is_some_and(|message| !message.is_empty()));
        assert_eq!(error.as_object().unwrap().len(), 3);
        assert!(status != 405 || reply.head.contains("allow: "), "{}", reply.head);
    }
}

#[tokio::test]
async fn the_start_page_has_examples_and_loads_nothing() {
    let cluster = TestCluster::of(1).await;
    let page = cluster.get("/start").await;
    assert!(page.head.contains("content-type: text/html"));
    assert!(page.text().contains("/v1/events") && page.text().contains("/v1/query?site=example.com"));
    for foreign in ["src=", "url(", "https://"] {
        assert!(!page.text().contains(foreign), "{foreign}");
    }
}

#[tokio::test]
async fn the_dashboard_is_served_with_all_its_files_or_its_absence_is_explained() {
    let cluster = TestCluster::of(1).await;
    let page = cluster.get("/").await;
    assert_eq!(page.status, 200);
    assert!(page.head.contains("content-security-policy: default-src 'none'"), "{}", page.head);
    if !tidemark_dashboard::MISSING_REASON.is_empty() {
        assert!(page.text().contains("built without its dashboard"));
        return;
    }
    assert!(page.head.contains("cache-control: no-cache"), "{}", page.head);
    for asset in tidemark_dashboard::ASSETS.iter().filter(|asset| asset.is_immutable()) {
        let file = cluster.get(&format!("/{}", asset.path)).await;
        assert_eq!((file.status, file.body.as_slice()), (200, asset.plain), "{}", asset.path);
        assert!(file.head.contains("immutable"), "{}", file.head);
    }
    assert_eq!(cluster.get("/assets/none.js").await.status, 404);
}

#[tokio::test]
async fn all_routes_exist_below_the_path_of_a_proxy_and_below_no_other() {
    let proxied = CoordinatorConfig { proxy_path: Some("/stats/".parse().unwrap()), ..config() };
    let cluster = TestCluster::with(1, Vec::new(), proxied).await;
    for path in
        ["/", "/healthz", "/v1/query?site=s.de", "/stats/", "/stats/healthz", "/stats/v1/query?site=s.de"]
    {
        assert_eq!(cluster.get(path).await.status, 200, "{path}");
    }
    for path in ["/x/", "/x/healthz", "/stats/stats/healthz", "/stats/x"] {
        assert_eq!(cluster.get(path).await.status, 404, "{path}");
    }
}

#[tokio::test]
async fn the_path_of_a_proxy_does_not_hide_a_route() {
    let free = CoordinatorConfig { proxy_path: Some("/v10".parse().unwrap()), ..config() };
    let cluster = TestCluster::with(0, Vec::new(), free).await;
    for path in ["/v1", "/v1/x", "/metrics/", "/assets", "/openapi.json"] {
        let taken = CoordinatorConfig { proxy_path: Some(path.parse().unwrap()), ..config() };
        let parts = parts(cluster.view.subscribe(), Port::Address(taken.http), Arc::new(Dialer::default()));
        let error = Coordinator::start(taken, parts, Default::default()).await.unwrap_err();
        assert!(matches!(error, StartError::ProxyPath(_)), "{path}: {error}");
        assert!(error.to_string().contains("/stats"), "{error}");
    }
}

#[tokio::test]
async fn metrics_are_openmetrics_text() {
    let cluster = TestCluster::of(1).await;
    cluster.query(&json!({"site": "s.de"})).await;
    let reply = cluster.get("/metrics").await;
    assert!(reply.head.contains("content-type: application/openmetrics-text"), "{}", reply.head);
    assert!(reply.text().ends_with("# EOF\n"));
    assert!(reply.text().contains("tidemark_query_seconds_count 1"), "{}", reply.text());
}

#[tokio::test]
async fn the_coordinator_is_ready_if_reachable_nodes_have_all_shards() {
    let well = TestCluster::of(2).await;
    assert_eq!(well.get("/healthz").await.text(), "ok");
    let reply = well.get("/readyz").await;
    assert_eq!((reply.status, reply.json()), (200, json!({"ready": true, "nodes": 2})));

    let dead = dead_member("dead");
    let cluster = TestCluster::with(1, vec![dead.clone()], config()).await;
    let reply = cluster.get("/readyz").await;
    let report = reply.json();
    assert_eq!((reply.status, &report["code"]), (503, &json!("unavailable")));
    assert_eq!(report["notReady"].as_array().unwrap().len(), 1);
    assert_eq!(report["notReady"][0]["node"], format!("dead ({})", dead.address));
    assert_eq!(cluster.get("/healthz").await.status, 200);

    let two_owners = CoordinatorConfig { replication: Replication::DEFAULT, ..config() };
    let cluster = TestCluster::with(1, vec![dead.clone()], two_owners).await;
    let reply = cluster.get("/readyz").await;
    assert_eq!((reply.status, &reply.json()["ready"]), (200, &json!(true)));
    assert_eq!(reply.json()["notReady"], report["notReady"]);

    assert_eq!(TestCluster::of(0).await.get("/readyz").await.status, 503);
}

#[tokio::test]
async fn a_stopping_coordinator_is_alive_but_not_ready() {
    let cluster = PausedCluster::of(2).await;
    assert_eq!(cluster.request(Method::GET, "/readyz", String::new()).await.0, 200);
    cluster.stop.cancel();
    let (status, body) = cluster.request(Method::GET, "/readyz", String::new()).await;
    let body = String::from_utf8(body).unwrap();
    assert_eq!(status, 503, "{body}");
    assert!(body.contains("stopping"), "{body}");
    assert_eq!(cluster.request(Method::GET, "/healthz", String::new()).await.0, 200);
}

#[tokio::test]
async fn reading_a_body_has_a_time_limit() {
    let cluster = TestCluster::of(1).await;
    let mut stream = TcpStream::connect(cluster.address).await.unwrap();
    stream.write_all(b"POST /v1/query HTTP/1.1\r\nhost: x\r\ncontent-length: 100\r\n\r\n{").await.unwrap();
    let mut head = [0; 12];
    timeout(Duration::from_secs(2), stream.read_exact(&mut head)).await.expect("a reply").unwrap();
    assert_eq!(&head, b"HTTP/1.1 408");
}

#[tokio::test]
async fn an_idle_coordinator_stops_at_once() {
    let mut cluster = TestCluster::of(1).await;
    // One connection without a request, and one that stays open after a response.
    let _silent = TcpStream::connect(cluster.address).await.unwrap();
    let mut kept = TcpStream::connect(cluster.address).await.unwrap();
    kept.write_all(b"GET /healthz HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
    kept.read_u8().await.unwrap();

    cluster.stop.cancel();
    let running = cluster.running.take().unwrap();
    timeout(Duration::from_secs(2), running.stopped()).await.expect("stops");
    assert!(TcpStream::connect(cluster.address).await.is_err());
}

#[tokio::test]
async fn a_request_in_progress_is_answered_before_the_coordinator_stops() {
    let mut cluster = TestCluster::of(1).await;
    cluster.nodes[0].set_behavior(Behavior::HangsOn(NodeCall::Partial));
    let running = cluster.running.take().unwrap();
    let start = Instant::now();
    let stopping = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        cluster.stop.cancel();
        running.stopped().await;
    };
    let query = json!({"site": "s.de"});
    let (answer, ()) = tokio::join!(cluster.query(&query), stopping);
    assert_eq!(answer["facts"]["complete"], false);
    assert!(start.elapsed() < Duration::from_secs(3));
}

#[tokio::test]
async fn an_address_in_use_is_an_error_that_names_it() {
    let cluster = TestCluster::of(0).await;
    let taken = CoordinatorConfig { http: cluster.address, ..config() };
    let parts = parts(cluster.view.subscribe(), Port::Address(taken.http), Arc::new(Dialer::default()));
    let error = Coordinator::start(taken, parts, Default::default()).await.unwrap_err();
    assert!(matches!(error, StartError::Bind { .. }));
    assert!(error.to_string().contains(&cluster.address.to_string()));
}
