//! Access rules of an edge, and the fate of posts: an edge and a node in one process.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

mod as_sent;
mod real_pages;
mod strangers;
mod tracker;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use prometheus_client::registry::Registry;
use reqwest::{RequestBuilder, Response, StatusCode};
use serde_json::{Value, json};
use std::io::Write as _;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tidemark_edge::{
    Edge, EdgeConfig, EdgeMetrics, EdgeParts, ForwardingTargets, PlaceDatabase, RunningEdge, Sites,
};
use tidemark_model::data::block::ProducerId;
use tidemark_model::data::event::{DEFAULT_ACCEPT_LATE, MAX_VALUE};
use tidemark_model::data::time::EventTime;
use tidemark_server::net::link::Dialer;
use tidemark_server::telemetry::Telemetry;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::clusters::processes::free_port;
use tidemark_tests::http::{Http, rows_of, until_ready};
use tokio::net::TcpListener;
use tokio_util::sync::{CancellationToken, DropGuard};

const NOW: EventTime = EventTime::from_unix_ms(1_773_129_660_000);
const PAGE: &str = "https://www.shop.example";
const CHROME: &str = "Mozilla/5.0 (Linux; Android 10; K) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/122.0.0.0 Mobile Safari/537.36";

struct TestEdge {
    cluster: Option<Cluster>,
    clock: Arc<TestClock>,
    edge: RunningEdge,
    client: reqwest::Client,
    _folder: tempfile::TempDir,
    _stop: DropGuard,
}

impl TestEdge {
    async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    async fn start_with(change: impl FnOnce(&mut EdgeConfig)) -> Self {
        let clock = TestClock::at(NOW);
        let cluster = Cluster::start(1, 4, clock.clone(), |_, _| {}).await;
        let node = cluster.url(0);
        Self::start_on(node, Some(cluster), clock, change).await.ready().await
    }

    async fn ready(self) -> Self {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while self.get("/readyz").send().await.unwrap().status() != StatusCode::OK {
            assert!(Instant::now() < deadline, "the edge is not ready");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        self
    }

    async fn start_on(
        node: String,
        cluster: Option<Cluster>,
        clock: Arc<TestClock>,
        change: impl FnOnce(&mut EdgeConfig),
    ) -> Self {
        // The program's S3 client makes reqwest require a TLS provider, although plain HTTP needs none. An installed one is kept.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let folder = tempfile::tempdir().unwrap();
        let sites = Sites::parse(["shop.example", "other.example=https://elsewhere.example"]).unwrap();
        let mut config =
            EdgeConfig { spool: folder.path().join("edge"), ..EdgeConfig::new(vec![node], sites) };
        change(&mut config);
        let file =
            Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("edge/tests/data/countries.mmdb");
        let mut registry = Registry::default();
        let stop = CancellationToken::new();
        let parts = EdgeParts {
            access: tidemark_server::access::Access::OPEN,
            tls: None,
            clock: clock.clone(),
            port: tidemark_server::net::port::Port::Listener(TcpListener::bind("127.0.0.1:0").await.unwrap()),
            connect: Arc::new(Dialer::default()),
            producer: ProducerId::from_u128(7),
            entropy: Arc::new(|bytes| {
                bytes.fill(7);
                Ok(())
            }),
            geo: Some(PlaceDatabase::open(&file).unwrap()),
            metrics: EdgeMetrics::new(&mut registry),
            telemetry: Telemetry::default(),
            registry: Arc::new(Mutex::new(registry)),
        };
        let edge = Edge::start(config, parts, stop.clone()).await.unwrap();
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        Self { cluster, clock, edge, client, _folder: folder, _stop: stop.drop_guard() }
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.edge.address())
    }

    fn get(&self, path: &str) -> RequestBuilder {
        self.client.get(self.url(path))
    }

    /// Returns a post as a browser's `sendBeacon` sends it, from a page of the shop.
    fn beacon(&self, post: &Value) -> RequestBuilder {
        let post = self.client.post(self.url("/v1/collect")).body(post.to_string());
        post.header("content-type", "text/plain;charset=UTF-8")
            .header("origin", PAGE)
            .header("user-agent", CHROME)
    }

    async fn status(request: RequestBuilder) -> StatusCode {
        request.send().await.unwrap().status()
    }

    /// Waits until `views` are counted, and returns the rows of a query.
    async fn rows(&self, views: u64, measures: &[&str], by: &[&str]) -> Vec<Vec<Value>> {
        let http = Http::new(&self.cluster.as_ref().unwrap().http_address.to_string());
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let all = http.query(json!({"site": "*", "from": "-1h", "measures": ["views"]})).await;
            if rows_of(&all).first().is_some_and(|row| row[0] == views) {
                break;
            }
            assert!(Instant::now() < deadline, "{all}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        http.rows(json!({"site": "*", "from": "-1h", "measures": measures, "groupBy": by})).await
    }

    /// Returns the value of a line in the metrics.
    async fn metric(&self, line: &str) -> u64 {
        let text = self.get("/metrics").send().await.unwrap().text().await.unwrap();
        let value = text.lines().find_map(|text| text.strip_prefix(line)?.strip_prefix(' '));
        value.unwrap_or_else(|| panic!("no {line} in\n{text}")).parse().unwrap()
    }

    async fn refused(&self, reason: &str) -> u64 {
        self.metric(&format!("tidemark_edge_requests_refused_total{{reason=\"{reason}\"}}")).await
    }
}

fn view(url: &str) -> Value {
    json!({"site": "shop.example", "events": [{"url": url}]})
}

async fn code(reply: Response) -> (u16, String) {
    let status = reply.status().as_u16();
    let body: Value = reply.json().await.unwrap();
    (status, body["code"].as_str().unwrap().to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_beacon_sets_all_dimensions_of_its_request() {
    let rig = TestEdge::start().await;
    let events = json!([
        {"url": "https://shop.example/a?utm_campaign=spring#top", "referrer": "https://www.google.com/", "values": {"load_ms": 120}},
        {"url": "/a", "kind": "engage", "values": {"engaged_ms": 5_000}, "time": 1_000_000, "dimensions": {"section": "news"}},
    ]);
    let reply = rig
        .beacon(&json!({"site": "Shop.Example", "sent": 1_060_000, "events": events}))
        .send()
        .await
        .unwrap();
    assert_eq!(reply.status(), StatusCode::NO_CONTENT);
    assert_eq!(reply.headers()["access-control-allow-origin"], PAGE);
    assert!(!reply.headers().contains_key("set-cookie"));
    let by = ["site", "url", "campaign", "channel", "country", "device", "browser", "referrer"];
    let mut rows = rig.rows(1, &["views", "visitors", "load_ms.max", "engaged_ms"], &by).await;
    rows.sort_by_key(|row| row[8].as_u64());
    let text = |row: &[Value]| {
        row[..8].iter().map(|value| value.as_str().unwrap_or("-").to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(
        text(&rows[1]),
        ["shop.example", "/a", "spring", "search", "SE", "mobile", "Chrome", "www.google.com"]
    );
    assert_eq!(rows[1][8..], [json!(1), json!(1), json!(120), json!(0)]);
    assert_eq!((&rows[0][11], rows.len()), (&json!(5_000), 2));
    assert_eq!(rig.metric("tidemark_edge_events_taken_total").await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn views_of_one_browser_are_a_visit_whose_source_later_events_have() {
    let rig = TestEdge::start().await;
    for event in [
        json!({"url": "/entry", "referrer": "https://www.google.com/"}),
        json!({"url": "/next", "referrer": "https://www.shop.example/entry"}),
        json!({"url": "/next", "kind": "share"}),
    ] {
        let reply = rig.beacon(&json!({"site": "shop.example", "events": [event]})).send().await.unwrap();
        assert_eq!(reply.status(), StatusCode::NO_CONTENT);
    }
    let other = rig.client.post(rig.url("/v1/collect")).body(view("/entry").to_string());
    let other =
        other.header("user-agent", "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0");
    assert_eq!(TestEdge::status(other).await, StatusCode::NO_CONTENT);
    let measures = ["visits", "bounces", "exits", "bounce_rate", "views_per_visit", "shares"];
    let mut pages = rig.rows(3, &measures, &["url"]).await;
    pages.sort_by_key(|row| row[0].to_string());
    let expected = [json!(["/entry", 2, 1, 1, 0.5, 1.0, 0]), json!(["/next", 0, 0, 1, null, null, 1])];
    assert_eq!(json!(pages), json!(expected));
    let sources = rig.rows(3, &["shares", "bounces"], &["visit_source"]).await;
    assert_eq!(json!(sources), json!([["Google", 1, 0], ["", 0, 1]]));
    // One view of a visit continued, which nodes count with a mark.
    assert_eq!(rig.metric("tidemark_edge_events_taken_total").await, 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pixel_is_an_event_of_the_page_that_shows_it() {
    let rig = TestEdge::start().await;
    let reply = rig
        .get("/t.gif?site=shop.example&d.section=sport")
        .header("referer", format!("{PAGE}/b"))
        .send()
        .await
        .unwrap();
    assert_eq!(
        (reply.status(), &reply.headers()["content-type"]),
        (StatusCode::OK, &"image/gif".parse().unwrap())
    );
    assert_eq!(reply.headers()["cache-control"], "no-store");
    assert!(reply.bytes().await.unwrap().starts_with(b"GIF89a"));
    // An e-mail client sends no referrer.
    assert_eq!(TestEdge::status(rig.get("/t.gif?site=shop.example&url=/mail")).await, StatusCode::OK);
    let elsewhere = rig.get("/t.gif?site=shop.example&url=/x").header("referer", "https://evil.example/x");
    assert_eq!(code(elsewhere.send().await.unwrap()).await, (403, "origin".to_owned()));
    assert_eq!(
        code(rig.get("/t.gif?site=shop.example").send().await.unwrap()).await,
        (400, "malformed".to_owned())
    );
    let rows = rig.rows(2, &["views"], &["url"]).await;
    assert_eq!(rows.len(), 2, "{rows:?}");
    assert!(rows.iter().any(|row| row[0] == "/b"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_known_sites_and_allowed_origins_are_accepted() {
    let rig = TestEdge::start().await;
    let unknown = json!({"site": "unknown.example", "events": [{"url": "/"}]});
    assert_eq!(code(rig.beacon(&unknown).send().await.unwrap()).await, (403, "unknown_site".to_owned()));
    let other = json!({"site": "other.example", "events": [{"url": "/"}]});
    assert_eq!(code(rig.beacon(&other).send().await.unwrap()).await, (403, "origin".to_owned()));
    let none = json!({"events": [{"url": "/"}]});
    assert_eq!(code(rig.beacon(&none).send().await.unwrap()).await, (400, "malformed".to_owned()));
    let foreign = rig
        .client
        .post(rig.url("/v1/collect"))
        .header("origin", "https://evil.example")
        .body(view("/").to_string());
    let reply = foreign.send().await.unwrap();
    assert!(!reply.headers().contains_key("access-control-allow-origin"));
    assert_eq!(code(reply).await, (403, "origin".to_owned()));
    // A server sends no origin.
    let server = rig
        .client
        .post(rig.url("/v1/collect"))
        .header("content-type", "application/json")
        .body(view("/").to_string());
    assert_eq!(TestEdge::status(server).await, StatusCode::NO_CONTENT);
    assert_eq!(rig.rows(1, &["views"], &["site"]).await, [[json!("shop.example"), json!(1)]]);
    for (reason, times) in [("unknown_site", 1), ("origin", 2), ("malformed", 1), ("site_rate", 0)] {
        assert_eq!(rig.refused(reason).await, times, "{reason}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_preflight_request_gets_the_allowed_origin() {
    let rig = TestEdge::start().await;
    for (origin, may) in [(PAGE, true), ("https://elsewhere.example", true), ("https://evil.example", false)]
    {
        let ask = rig.client.request(reqwest::Method::OPTIONS, rig.url("/v1/collect"));
        let ask = ask.header("origin", origin).header("access-control-request-method", "POST");
        let reply = ask.header("access-control-request-headers", "content-type").send().await.unwrap();
        let allowed =
            reply.headers().get("access-control-allow-origin").map(|allowed| allowed.to_str().unwrap());
        assert_eq!(allowed, may.then_some(origin));
        assert_eq!(reply.headers().contains_key("access-control-allow-headers"), may, "{origin}");
        assert_eq!(reply.headers()["vary"], "Origin");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_address_above_its_rate_limit_gets_retry_after_and_others_are_not_affected() {
    let rig = TestEdge::start_with(|config| {
        config.trusted_proxies = 1;
        config.address_rate = 2;
        config.site_rate = 20;
    })
    .await;
    let from = |address: &'static str, post: &Value| rig.beacon(post).header("x-forwarded-for", address);
    for _ in 0..20 {
        assert_eq!(TestEdge::status(from("1.1.1.1", &view("/a"))).await, StatusCode::NO_CONTENT);
    }
    let reply = from("6.6.6.6, 1.1.1.1", &view("/a")).send().await.unwrap();
    assert_eq!(reply.headers()["retry-after"], "1");
    assert_eq!(code(reply).await, (429, "address_rate".to_owned()));
    assert_eq!(TestEdge::status(from("1.1.1.2", &view("/b"))).await, StatusCode::NO_CONTENT);
    rig.clock.set(NOW.plus(Duration::from_secs(1)));
    assert_eq!(TestEdge::status(from("1.1.1.1", &view("/a"))).await, StatusCode::NO_CONTENT);
    // The limit of a site applies to requests from many addresses.
    let many = json!({"site": "shop.example", "events": vec![json!({"url": "/c"}); 60]});
    assert_eq!(TestEdge::status(from("1.1.1.3", &many)).await, StatusCode::NO_CONTENT);
    let reply = from("1.1.1.4", &view("/c")).send().await.unwrap();
    assert_eq!(reply.headers()["retry-after"].to_str().unwrap().parse::<u32>().unwrap(), 2);
    assert_eq!(code(reply).await, (429, "site_rate".to_owned()));
    let elsewhere = json!({"site": "other.example", "events": [{"url": "/"}]});
    let other_site = rig.client.post(rig.url("/v1/collect")).body(elsewhere.to_string());
    assert_eq!(
        TestEdge::status(other_site.header("x-forwarded-for", "1.1.1.4")).await,
        StatusCode::NO_CONTENT
    );
    assert_eq!((rig.refused("address_rate").await, rig.refused("site_rate").await), (1, 1));
    rig.rows(83, &["views"], &["url"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_post_is_refused_and_an_invalid_event_does_not_affect_others() {
    let rig = TestEdge::start_with(|config| config.max_body_bytes = 2_000).await;
    let post = |body: String| rig.beacon(&Value::Null).body(body);
    assert_eq!(code(post("{".to_owned()).send().await.unwrap()).await, (400, "malformed".to_owned()));
    let large = format!(r#"{{"site":"shop.example","events":[{{"url":"/{}"}}]}}"#, "a".repeat(2_000));
    assert_eq!(code(post(large).send().await.unwrap()).await, (413, "too_large".to_owned()));
    let events = json!([{"url": "/fine"}, 7, {"url": "http://[::1"}, {"url": "/v", "values": {"bytes": -1}}]);
    let reply = rig.beacon(&json!({"site": "shop.example", "events": events})).send().await.unwrap();
    assert_eq!(reply.status(), StatusCode::OK);
    let expected = json!({"accepted": 1, "rejected": [
        {
            "index": 1, "reason": "unreadable",
            "message": r#"the element is 7: give an event like {"url": "/"}"#,
        },
        {
            "index": 2, "reason": "bad_url",
            "message": r#"url is "http://[::1": give a path like /news, or a whole address"#,
        },
        {
            "index": 3, "reason": "negative_value",
            "message": format!("values.bytes is -1: give 0 to {MAX_VALUE}"),
        },
    ]});
    assert_eq!(reply.json::<Value>().await.unwrap(), expected);
    rig.rows(1, &["views"], &["url"]).await;
    assert_eq!(rig.metric("tidemark_edge_events_unreadable_total").await, 1);
    // Nodes received the events that could be parsed, so receipts include them.
    let http = Http::new(&rig.cluster.as_ref().unwrap().http_address.to_string());
    let answer = http.query(json!({"site": "shop.example", "from": "-1h"})).await;
    assert_eq!(answer["facts"]["rejected"], 2, "{answer}");
}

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
        forwarded.lock().unwrap().push((headers.get("content-encoding").cloned(), body));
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
    while !forwarded.lock().unwrap().contains(&expected) {
        assert!(Instant::now() < deadline, "{:?}", forwarded.lock().unwrap());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_text_affects_no_other_event() {
    let rig = TestEdge::start().await;
    let event = |title: &[u8]| [&br#"{"url":"/a","dimensions":{"section":""#[..], title, br#""}}"#].concat();
    let events = [event(br"Summer party \ud83c"), event(b"Stra\xdfe"), event(b"news")].join(&b',');
    let body = [&br#"{"site":"shop.example","events":["#[..], &events, b"]}"].concat();
    assert_eq!(TestEdge::status(rig.beacon(&Value::Null).body(body)).await, StatusCode::NO_CONTENT);
    let cut =
        br#"{"n":"pageview","d":"shop.example","u":"https://shop.example/a","p":{"section":"Cut \ud83c"}}"#;
    let cut = rig.client.post(rig.url("/api/event")).body(&cut[..]);
    assert_eq!(TestEdge::status(cut).await, StatusCode::ACCEPTED);
    let mut sections = rig.rows(4, &["views"], &["section"]).await;
    sections.sort_by_key(|row| row[0].to_string());
    let expected =
        json!([["Cut \u{fffd}", 1], ["Stra\u{fffd}e", 1], ["Summer party \u{fffd}", 1], ["news", 1]]);
    assert_eq!(json!(sections), expected);
}

/// Starts a proxy that serves the edge below `/stats/`, and adds the client's address to `X-Forwarded-For`. Clients say where they are.
async fn proxy_of(edge: String) -> String {
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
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
    let rig = TestEdge::start_with(|config| config.trusted_proxies = 1).await;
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_counts_once_although_its_page_is_reloaded() {
    let rig = TestEdge::start().await;
    let matomo = |query: &str| rig.get(&format!("/matomo.php?idsite=1&rec=1&url={PAGE}/thanks&{query}"));
    for query in ["idgoal=0&revenue=50", "idgoal=0&ec_id=7&revenue=50", "idgoal=0&ec_id=7&revenue=50"] {
        assert_eq!(TestEdge::status(matomo(query)).await, StatusCode::OK);
    }
    let google = format!("en=purchase&epn.value=50&ep.transaction_id=7&dl={PAGE}/thanks\n").repeat(2);
    let google =
        rig.client.post(rig.url("/g/collect")).body(google + &format!("en=page_view&dl={PAGE}/thanks"));
    assert_eq!(TestEdge::status(google).await, StatusCode::NO_CONTENT);
    rig.rows(1, &["views"], &[]).await;
    // The cart, the view and two orders.
    assert_eq!(rig.metric("tidemark_edge_events_taken_total").await, 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replies_to_other_trackers_say_which_events_do_not_count_and_why() {
    let rig = TestEdge::start().await;
    let post = |batch: Value| rig.client.post(rig.url("/v1/batch")).body(json!({"batch": batch}).to_string());
    let page = |url: &str| json!({"type": "page", "context": {"page": {"url": url}}});
    let batch = json!([page("https://shop.example/a"), page("no"), page("https://unknown.example/a")]);
    let reply = post(batch).send().await.unwrap();
    assert_eq!(reply.status(), StatusCode::OK);
    assert_eq!(reply.headers()["x-tidemark-rejected"], "2");
    assert_eq!(
        reply.headers()["x-tidemark-reason"],
        r#"context.page.url is "no": give the address of a page, like https://example.com/"#
    );
    let reply = post(json!([page("no")])).send().await.unwrap();
    assert_eq!(reply.status(), StatusCode::BAD_REQUEST);
    assert!(reply.text().await.unwrap().contains("context.page.url is"));
    rig.rows(1, &["views"], &["url"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_from_the_future_is_rejected_in_every_format_and_its_neighbours_count() {
    let rig = TestEdge::start().await;
    let now_ms = NOW.as_unix_ms();
    let later_ms = now_ms + 60_001;
    let own = |time_ms: i64| {
        rig.beacon(
            &json!({"site": "shop.example", "events": [{"url": "/own", "time": time_ms}, {"url": "/own"}]}),
        )
    };
    let reply = own(later_ms).send().await.unwrap();
    assert_eq!(reply.status(), StatusCode::OK);
    let reply = reply.json::<Value>().await.unwrap();
    assert_eq!((&reply["accepted"], &reply["rejected"][0]["reason"]), (&json!(1), &json!("from_future")));
    assert_eq!(TestEdge::status(own(now_ms + 60_000)).await, StatusCode::NO_CONTENT);
    // The sender's clock is wrong, and the sender says so.
    let corrected =
        json!({"site": "shop.example", "sent": later_ms, "events": [{"url": "/own", "time": later_ms}]});
    assert_eq!(TestEdge::status(rig.beacon(&corrected)).await, StatusCode::NO_CONTENT);

    let page = "https://shop.example/tracker";
    let matomo = |time_ms: i64| format!("?idsite=1&rec=1&url={page}&cdt={}", time_ms / 1000);
    let snowplow = |time_ms: i64| json!({"e": "pv", "url": page, "ttm": time_ms.to_string()});
    let segment = |time_ms: i64| {
        let time = EventTime::from_unix_ms(time_ms).to_string();
        json!({"type": "page", "timestamp": time, "context": {"page": {"url": page}}})
    };
    let google = |time_ms: i64| {
        let event = json!({"name": "page_view", "params": {"page_location": page}, "timestamp_micros": time_ms * 1000});
        json!({"client_id": "1", "events": [event]})
    };
    let umami = |time_ms: i64| json!({"payload": {"hostname": "shop.example", "url": "/tracker", "timestamp": time_ms / 1000}});
    // A second later, because some formats have whole seconds.
    let later_ms = later_ms + 1_000;
    let single = [
        ("/matomo.php", json!({"requests": [matomo(later_ms)]})),
        ("/com.snowplowanalytics.snowplow/tp2", json!({"data": [snowplow(later_ms)]})),
        ("/v1/batch", json!({"batch": [segment(later_ms)]})),
        ("/mp/collect", google(later_ms)),
        ("/api/send", umami(later_ms)),
    ];
    for (path, body) in single {
        let reply = rig.client.post(rig.url(path)).body(body.to_string()).send().await.unwrap();
        assert_eq!(reply.status(), StatusCode::BAD_REQUEST, "{path}");
        let message = reply.json::<Value>().await.unwrap()["message"].to_string();
        assert!(message.contains("from_future"), "{path}: {message}");
    }
    let mixed = [
        ("/matomo.php", json!({"requests": [matomo(later_ms), matomo(now_ms)]})),
        ("/com.snowplowanalytics.snowplow/tp2", json!({"data": [snowplow(now_ms), snowplow(later_ms)]})),
        ("/v1/batch", json!({"batch": [segment(later_ms), segment(now_ms)]})),
        ("/api/batch", json!([umami(now_ms), umami(later_ms)])),
    ];
    for (path, body) in &mixed {
        let reply = rig.client.post(rig.url(path)).body(body.to_string()).send().await.unwrap();
        assert_eq!(reply.status(), StatusCode::OK, "{path}");
        assert_eq!(reply.headers()["x-tidemark-rejected"], "1", "{path}");
    }
    let rows = rig.rows(4 + mixed.len() as u64, &["views"], &["url"]).await;
    assert_eq!(rows.len(), 2, "{rows:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_that_is_too_old_for_the_nodes_is_rejected() {
    let rig = TestEdge::start().await;
    let limit_ms = NOW.minus(DEFAULT_ACCEPT_LATE).as_unix_ms();
    let [old, accepted] =
        [limit_ms - 60_000, limit_ms + 60_000].map(|time_ms| json!({"url": "/a", "time": time_ms}));
    let post = json!({"site": "shop.example", "id": "post 1", "events": [old, accepted]});
    let reply = rig.beacon(&post).send().await.unwrap();
    let reply = reply.json::<Value>().await.unwrap();
    let again = rig.beacon(&post).send().await.unwrap();
    assert_eq!(again.json::<Value>().await.unwrap(), reply, "a retry gets the first reply");
    assert_eq!((&reply["accepted"], &reply["rejected"][0]["reason"]), (&json!(1), &json!("too_late")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn do_not_track_is_respected_unless_configured_otherwise() {
    for (ignore, counted) in [(false, 1), (true, 3)] {
        let rig = TestEdge::start_with(|config| config.ignore_do_not_track = ignore).await;
        for header in ["dnt", "sec-gpc"] {
            assert_eq!(
                TestEdge::status(rig.beacon(&view("/asked")).header(header, "1")).await,
                StatusCode::NO_CONTENT
            );
        }
        assert_eq!(
            TestEdge::status(rig.beacon(&view("/fine")).header("dnt", "0")).await,
            StatusCode::NO_CONTENT
        );
        rig.rows(counted, &["views"], &["url"]).await;
        assert_eq!(rig.refused("do_not_track").await, 3 - counted);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_post_with_an_id_counts_once() {
    let rig = TestEdge::start().await;
    let post = json!({"site": "shop.example", "id": "one", "events": [{"url": "/a"}]});
    for _ in 0..3 {
        assert_eq!(TestEdge::status(rig.beacon(&post)).await, StatusCode::NO_CONTENT);
    }
    assert_eq!(TestEdge::status(rig.beacon(&view("/a"))).await, StatusCode::NO_CONTENT);
    rig.rows(2, &["views"], &["url"]).await;
    assert_eq!(rig.refused("repeated").await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_spool_answers_with_retry_after_and_retried_events_count_once() {
    let mut rig = TestEdge::start_with(|config| config.spool_limit_bytes = 256 << 10).await;
    rig.cluster.as_mut().unwrap().lose_node(0).await;
    let post = |n: u64| {
        let visitor = |event| format!("{n}-{event}-{}", "v".repeat(200));
        // Long texts: the spool keeps URLs, but not visitors.
        let events: Vec<Value> =
            (0..100).map(|event| json!({"url": format!("/{}", visitor(event))})).collect();
        json!({"site": "shop.example", "id": n.to_string(), "events": events})
    };
    let mut sent = 0;
    loop {
        let status = TestEdge::status(rig.beacon(&post(sent)).timeout(WAIT_TIMEOUT)).await;
        sent += 1;
        if status == StatusCode::SERVICE_UNAVAILABLE {
            break;
        }
        assert_eq!(status, StatusCode::NO_CONTENT);
        assert!(sent < 100, "a spool of 256 KiB has 2 MB of URLs");
        rig.clock.set(NOW.plus(Duration::from_secs(10 * sent)));
    }
    // The outcome of the last post is unknown: it is neither accepted nor started again.
    let last = post(sent - 1);
    for refused in [rig.beacon(&last), rig.beacon(&view("/new")), rig.get("/readyz")] {
        let reply = refused.send().await.unwrap();
        assert_eq!(reply.status(), StatusCode::SERVICE_UNAVAILABLE);
        let is_post = reply.url().path() == "/v1/collect";
        assert_eq!(reply.headers().contains_key("retry-after"), is_post);
        let reply: Value = reply.json().await.unwrap();
        let message = reply["message"].as_str().unwrap();
        assert!(message.starts_with("the spool is full ("), "{message}");
        assert_eq!(reply["code"], "unavailable");
    }
    assert_eq!(rig.metric("tidemark_edge_spool_full").await, 1);
    rig.cluster.as_mut().unwrap().start_node(0).await;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while TestEdge::status(rig.beacon(&last)).await != StatusCode::NO_CONTENT {
        assert!(Instant::now() < deadline, "the edge does not go on");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(TestEdge::status(rig.get("/readyz")).await, StatusCode::OK);
    rig.rows(100 * sent, &["views"], &[]).await;
}

/// Posts beyond a quota until the edge refuses. Returns the number of accepted events, and the refusal.
async fn exceed_quota(sites: &[&str]) -> (TestEdge, u64, (u16, String)) {
    let clock = TestClock::at(NOW);
    // The clock stands still, so each site has only its burst.
    let cluster =
        Cluster::start(1, 4, clock.clone(), |node, _| node.site_quotas.events_per_second = 10).await;
    let rig = TestEdge::start_on(cluster.url(0), Some(cluster), clock, |config| {
        config.sites = Sites::parse(sites.iter().copied()).unwrap();
        config.spool_limit_bytes = 512 << 10;
        config.address_rate = 1_000_000;
    })
    .await;
    tidemark_tests::http::until_ready(&[rig.edge.address().to_string()]).await;
    let mut accepted = 0;
    let refusal = loop {
        let events =
            Vec::from_iter((0..10).map(|n| json!({"url": format!("/{accepted}-{n}-{}", "v".repeat(1_000))})));
        let reply = rig.beacon(&json!({"site": "shop.example", "events": events})).send().await.unwrap();
        if reply.status() != StatusCode::NO_CONTENT {
            break code(reply).await;
        }
        accepted += 10;
    };
    (rig, accepted, refusal)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_site_of_an_edge_has_the_whole_spool_beyond_its_quota() {
    assert_eq!(exceed_quota(&["shop.example"]).await.2, (503, "unavailable".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_over_its_quota_leaves_half_of_the_spool_to_others() {
    let (mut rig, accepted, refusal) = exceed_quota(&["shop.example", "other.example=*"]).await;
    assert_eq!(refusal, (429, "site_rate".to_owned()));
    let other = json!({"site": "other.example", "events": [{"url": "/"}]});
    let other = rig.client.post(rig.url("/v1/collect")).json(&other).header("user-agent", CHROME);
    assert_eq!(
        TestEdge::status(other.header("origin", "https://elsewhere.example")).await,
        StatusCode::NO_CONTENT
    );

    let cluster = rig.cluster.as_mut().unwrap();
    cluster.stop_node(0).await;
    cluster.start_node_with(0, |node| node.site_quotas.events_per_second = 0).await;
    rig.rows(accepted + 1, &["views"], &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_without_a_node_answers_with_retry_after() {
    let nobody = format!("http://127.0.0.1:{}", free_port());
    let rig = TestEdge::start_on(nobody, None, TestClock::at(NOW), |_| {}).await;
    assert_eq!(TestEdge::status(rig.get("/readyz")).await, StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(TestEdge::status(rig.get("/healthz")).await, StatusCode::OK);
    let reply = rig.beacon(&view("/a")).send().await.unwrap();
    assert_eq!(reply.headers()["retry-after"], "1");
    assert_eq!(code(reply).await, (503, "unavailable".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_metric_of_an_edge_and_every_reason_of_a_refusal_is_in_its_document_and_there_from_the_start() {
    let metrics_page = include_str!("../../../docs/metrics.md");
    let edge_page = include_str!("../../../docs/edge.md");
    let rig = TestEdge::start().await;
    let text = rig.get("/metrics").send().await.unwrap().text().await.unwrap();
    let mut exported = 0;
    for line in text.lines() {
        if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
            let name = if kind == "counter" { format!("`{name}_total`") } else { format!("`{name}`") };
            assert!(metrics_page.contains(&name), "{name} is not in docs/metrics.md");
            exported += 1;
        }
        if let Some(reason) = line.strip_prefix("tidemark_edge_requests_refused_total{reason=\"") {
            let reason = reason.split('"').next().unwrap();
            assert!(edge_page.contains(&format!("`{reason}`")), "{reason} is not in docs/edge.md");
        }
    }
    // One more appears with `--forward`.
    assert_eq!(metrics_page.matches("| `tidemark_edge_").count(), exported + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tracker_is_cached_by_browsers_and_missing_paths_are_404() {
    let rig = TestEdge::start().await;
    let first = rig.get("/tidemark.js").header("accept-encoding", "gzip").send().await.unwrap();
    assert_eq!(
        (&first.headers()["content-encoding"], &first.headers()["cross-origin-resource-policy"]),
        (&"gzip".parse().unwrap(), &"cross-origin".parse().unwrap())
    );
    let tag = first.headers()["etag"].clone();
    assert!(first.bytes().await.unwrap().starts_with(b"\x1f\x8b"), "gzip");
    let again = rig.get("/tidemark.js").header("accept-encoding", "gzip").header("if-none-match", tag);
    assert_eq!(TestEdge::status(again).await, StatusCode::NOT_MODIFIED);
    assert!(rig.get("/tidemark.js").send().await.unwrap().text().await.unwrap().contains("localStorage"));
    assert_eq!(code(rig.get("/none").send().await.unwrap()).await, (404, "not_found".to_owned()));
    assert_eq!(code(rig.get("/v1/collect").send().await.unwrap()).await, (405, "unimplemented".to_owned()));
}

#[tokio::test]
async fn an_edge_does_not_acknowledge_a_site_whose_region_it_cannot_reach() {
    let clock = TestClock::at(NOW);
    let cluster = Cluster::start(1, 4, clock.clone(), |node, _| {
        node.regions.region = Some("us".parse().unwrap());
        node.regions.site_region = vec![("shop.example".to_owned(), "eu".parse().unwrap())];
    })
    .await;
    let rig = TestEdge::start_on(cluster.url(0), Some(cluster), clock, |_| {}).await;
    until_ready(&[rig.edge.address().to_string()]).await;
    let bound = rig.get("/t.gif?site=shop.example&url=/").send().await.unwrap();
    assert_eq!(bound.status(), StatusCode::FORBIDDEN);
    assert!(bound.text().await.unwrap().contains("bound to region eu"));
    assert_eq!(rig.get("/t.gif?site=other.example&url=/").send().await.unwrap().status(), StatusCode::OK);
}

#[tokio::test]
async fn a_batch_age_beyond_the_time_limit_of_a_post_fails_no_post() {
    let rig = TestEdge::start_with(|edge| edge.batch_age = Duration::from_secs(60)).await;
    let reply = rig.beacon(&view("/late")).send().await.unwrap();
    assert!(reply.status().is_success(), "{reply:?}");
}
