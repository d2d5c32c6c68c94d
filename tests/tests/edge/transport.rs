//! Posts that are compressed, forwarded, or sent through a proxy.

use super::rig::{CHROME, PAGE, TestEdge, code, view};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use parking_lot::Mutex;
use reqwest::StatusCode;
use serde_json::{Value, json};
use std::io::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidemark_edge::ForwardingTargets;
use tidemark_tests::WAIT_TIMEOUT;
use tokio::net::TcpListener;

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

/// Returns a post for each route that accepts events, with a view of the page `/a`.
fn posts_of_every_route() -> [(&'static str, String); 9] {
    let page = format!("{PAGE}/a");
    let own = view("/a").to_string();
    [
        ("/v1/collect", own.clone()),
        ("/e", own),
        ("/api/event", json!({"n": "pageview", "d": "shop.example", "u": page}).to_string()),
        (
            "/api/send",
            json!({"type": "event", "payload": {"hostname": "shop.example", "url": page}}).to_string(),
        ),
        ("/matomo.php", json!({"requests": [format!("?idsite=1&rec=1&url={page}")]}).to_string()),
        ("/g/collect", format!("en=page_view&dl={page}")),
        (
            "/mp/collect",
            json!({"events": [{"name": "page_view", "params": {"page_location": page}}]}).to_string(),
        ),
        ("/v1/batch", json!({"batch": [{"type": "page", "context": {"page": {"url": page}}}]}).to_string()),
        ("/com.snowplowanalytics.snowplow/tp2", json!({"data": [{"e": "pv", "url": page}]}).to_string()),
    ]
}

/// Requests that an old system got: encoding and body.
type Forwarded = Arc<Mutex<Vec<(Option<HeaderValue>, Bytes)>>>;

async fn old_system() -> (String, Forwarded) {
    let forwarded = Forwarded::default();
    let record = async |State(forwarded): State<Forwarded>, headers: HeaderMap, body: Bytes| {
        forwarded.lock().push((headers.get("content-encoding").cloned(), body));
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let app = Router::new().fallback(record).with_state(Arc::clone(&forwarded));
    tokio::spawn(async move { axum::serve(listener, app).await });
    (address, forwarded)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compressed_posts_count_at_every_route_and_are_forwarded_as_they_came() {
    let (old, forwarded) = old_system().await;
    let rig = TestEdge::start_with(|config| {
        config.forward = ForwardingTargets::parse([format!("segment={old}").as_str()]).unwrap();
        config.max_body_bytes = 2_000;
    })
    .await;
    let post = |path: &str, encoding: &'static str, body: Vec<u8>| {
        rig.client.post(rig.url(path)).header("content-encoding", encoding).body(body)
    };
    let posts = posts_of_every_route();
    for (path, body) in &posts {
        let reply = post(path, "gzip", gzip(body)).send().await.unwrap();
        assert!(reply.status().is_success(), "{path}: {}", reply.text().await.unwrap());
        let large = post(path, "gzip", gzip(&" ".repeat(2_001))).send().await.unwrap();
        assert_eq!(code(large).await, (413, "too_large".to_owned()), "{path}");
        let other = post(path, "br", gzip(body)).send().await.unwrap();
        assert_eq!(other.status(), StatusCode::UNSUPPORTED_MEDIA_TYPE, "{path}");
        let message = other.json::<Value>().await.unwrap()["message"].to_string();
        assert!(message.contains("br") && message.contains("gzip"), "{message}");
    }
    rig.rows(posts.len() as u64, &["views"], &["url"]).await;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let expected = (Some(HeaderValue::from_static("gzip")), Bytes::from(gzip(&posts[7].1)));
    while !forwarded.lock().contains(&expected) {
        assert!(Instant::now() < deadline, "{:?}", forwarded.lock());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Starts a proxy that serves the edge below `/stats/`, and adds the client's address to `X-Forwarded-For`. Clients say where they are.
async fn proxy_of(edge: String) -> String {
    let client = tidemark_tests::http::plain_client().build().unwrap();
    let pass = async move |request: Request| {
        let (mut head, body) = request.into_parts();
        let path = head.uri.path_and_query().unwrap().as_str().strip_prefix("/stats").unwrap().to_owned();
        let client_address = head.headers.remove("x-client").unwrap();
        head.headers.append("x-forwarded-for", client_address);
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        let request = client.request(head.method, format!("{edge}{path}")).headers(head.headers).body(body);
        let reply = request.send().await.unwrap();
        (reply.status(), reply.headers().clone(), reply.bytes().await.unwrap())
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}/stats", listener.local_addr().unwrap());
    let app = Router::new().fallback(pass);
    tokio::spawn(async move { axum::serve(listener, app).await });
    address
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proxy_can_serve_the_edge_below_a_path_and_visitors_keep_their_addresses() {
    let rig = TestEdge::start_with(|config| config.trusted_proxies = Some(1)).await;
    let proxy = proxy_of(rig.url("")).await;
    for script in ["/s.js", "/tidemark.js"] {
        let reply = rig.client.get(format!("{proxy}{script}")).header("x-client", "203.0.113.7").send().await;
        assert_eq!(reply.unwrap().status(), StatusCode::OK, "{script}");
    }
    let posts = posts_of_every_route();
    for (path, body) in &posts {
        for client in ["203.0.113.7", "203.0.113.8"] {
            let post =
                rig.client.post(format!("{proxy}{path}")).body(body.clone()).header("x-client", client);
            // The browser cannot choose its address.
            let post =
                post.header("origin", PAGE).header("user-agent", CHROME).header("x-forwarded-for", "6.6.6.6");
            let reply = post.send().await.unwrap();
            assert!(reply.status().is_success(), "{path}: {}", reply.text().await.unwrap());
        }
    }
    let views = 2 * posts.len() as u64;
    let rows = rig.rows(views, &["views", "visitors"], &["country"]).await;
    assert_eq!(json!(rows), json!([["DE", views, 2]]));
}
