//! Shared links in a whole cluster. `routes/shared_link.rs` walks through all routes with one.
#![allow(clippy::unwrap_used, reason = "tests")]

mod any_view;
mod only_views;
mod options;
mod stories;

use super::tenants::until;
use crate::answers::notes::{delete, listed};
use prost::Message as _;
use reqwest::{Method, Response};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidemark_history::site_records::SiteRecord as _;
use tidemark_proto::v1;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::http::client;
use tidemark_tests::traffic::history_support::{advance, noon, quick};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const PATH: &str = "/v1/shared-links?site=example.com";
const QUERY: &str = "v1/query?site=example.com";
const WATCH: &str = "v1/watch?site=example.com";

async fn newsroom(nodes: usize, clock: Arc<TestClock>) -> Cluster {
    let cluster = Cluster::start(nodes, 8, clock, |node, coordinator| {
        quick(node, coordinator);
        coordinator.max_subscriptions = 6.try_into().unwrap();
        coordinator.proxy_path = "/stats".parse().ok();
    })
    .await;
    cluster.until_history_is_read().await;
    let mut events = vec![json!({ "site": "other.example", "url": "/" })];
    for (url, author) in [("/ann", json!("Ann")), ("/both", json!(["Ann", "Ben"])), ("/ben", json!("Ben"))] {
        let dimensions = json!({ "author": author, "section": &url[1..], "plan": "gold" });
        events.push(json!({ "site": "example.com", "url": url, "visitor": url, "dimensions": dimensions }));
    }
    assert_eq!(cluster.http.post("/v1/events", json!(events).to_string()).await.1["accepted"], 4);
    cluster
}

fn new_link(fields: Value) -> String {
    let mut link = json!({ "name": "A link", "expires": "2100-01-01" });
    link.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    link.to_string()
}

/// Returns the path and the id.
async fn share(cluster: &Cluster, fields: Value) -> (String, Value) {
    let (status, reply) = cluster.http.post(PATH, new_link(fields)).await;
    assert_eq!(status, 200, "{reply}");
    (reply["path"].as_str().unwrap().to_owned(), reply["id"].clone())
}

async fn open(cluster: &Cluster, link: &str, path: &str) -> Response {
    let address = &cluster.http_address;
    client(address).get(format!("http://{address}{link}{path}")).send().await.unwrap()
}

async fn next_event(stream: &mut Response) -> String {
    let mut event = String::new();
    while !event.ends_with("\n\n") {
        event += &String::from_utf8_lossy(&stream.chunk().await.unwrap().unwrap());
    }
    event
}

async fn until_ended(stream: Response) {
    assert_eq!(stream.status(), 200);
    tokio::time::timeout(WAIT_TIMEOUT, stream.bytes()).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_shows_only_the_traffic_of_its_author() {
    let clock = noon();
    advance(&clock, Duration::from_secs(30));
    let cluster = newsroom(1, clock).await;
    let (link, _) = share(&cluster, json!({ "author": "Ann" })).await;
    for (parameters, rows) in [
        ("measures=views,visitors,active", json!([[2, 2, 2]])),
        ("measures=reading", json!([[2]])),
        ("groupBy=url&filter=author=Ben", json!([["/both", 1]])),
        ("groupBy=url&filter=author!=Ann", json!([])),
        ("groupBy=author", json!([["Ann", 2], ["Ben", 1]])),
        ("measures=views/visitors,load_ms.p95", json!([[1.0, null]])),
    ] {
        assert_eq!(
            listed(&cluster, &format!("{link}{QUERY}&{parameters}")).await["rows"],
            rows,
            "{parameters}"
        );
    }
    let files = ["&format=csv", "&format=csv&limit=all"];
    for file in files {
        let (_, text) = cluster.http.get(&format!("/stats{link}{QUERY}&groupBy=url{file}")).await;
        assert!(text.contains("/both") && !text.contains("/ben") && !text.contains("plan"), "{file}: {text}");
    }
    for format in ["arrow", "arrow&limit=9", "parquet"] {
        let (status, text) = cluster.http.get(&format!("{link}{QUERY}&format={format}")).await;
        assert!(status == 400 && text.contains("no Arrow or Parquet"), "{format}: {text}");
    }

    let dimensions = [
        "request",
        "status",
        "kind",
        "event.kind",
        "more.plan",
        "more.author",
        "currency",
        "visit_entry",
        "visit_story",
        "referrer_url",
        "previous_url",
        "previous_url.title",
        "visit_story.author",
        "visit_entry.title",
        "url.plan",
        "goal",
        "goal.name",
        "goal.id",
        "goal.position",
        "typo",
    ];
    let measures = [
        "requests",
        "bytes",
        "revenue_cents",
        "count(signup)",
        "views/revenue_cents",
        "sum(revenue_cents)/views",
        "bounce_rate.p95",
        "conversions",
        "goal.conversion_rate",
        "views/goal.revenue",
        "revenue_cents/url.count",
        "typo",
    ];
    let mut hidden = measures.map(|name| format!("measures={name}")).to_vec();
    hidden.extend(dimensions.iter().flat_map(|name| [format!("groupBy={name}"), format!("filter={name}=a")]));
    for route in
        files.map(|file| format!("{QUERY}{file}")).into_iter().chain([QUERY, WATCH].map(String::from))
    {
        for parameter in &hidden {
            let (status, text) = cluster.http.get(&format!("{link}{route}&{parameter}")).await;
            assert!(
                status == 400 && text.contains("a shared link does not show"),
                "{route}&{parameter}: {text}"
            );
        }
    }
    let (_, description) = cluster.http.get(&format!("{link}v1/describe")).await;
    assert!(description.contains("bounce_rate") && description.contains("country"), "{description}");
    assert!(!description.contains("revenue") && !description.contains("_url"), "{description}");
    assert!(description.contains("url.title") && !description.contains("visit_story"), "{description}");
    assert!(!description.contains("goal") && !description.contains("conver"), "{description}");
    let (whole_site, _) = share(&cluster, json!({})).await;
    assert_eq!(
        listed(&cluster, &format!("{whole_site}{QUERY}&groupBy=previous_url")).await["rows"],
        json!([["", 3]])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn facts_name_nothing_outside_the_link() {
    let clock = noon();
    advance(&clock, Duration::from_secs(30));
    let mut cluster = newsroom(2, clock).await;
    let (link, _) = share(&cluster, json!({ "author": "Ann" })).await;
    let same_query = format!("{WATCH}&measures=views&filter=author=Ann");
    let mut editor = open(&cluster, "/", &same_query).await;
    assert!(next_event(&mut editor).await.contains("plan"));
    assert!(!next_event(&mut open(&cluster, &link, &same_query).await).await.contains("plan"));

    cluster.lose_node(1).await;
    assert!(cluster.http.get(&format!("/{QUERY}")).await.1.contains("n1"));
    let facts = &listed(&cluster, &format!("{link}{QUERY}")).await["facts"];
    assert_eq!(facts["complete"], false);
    assert!(["n1", "127.0.0.1", "plan"].iter().all(|word| !facts.to_string().contains(word)), "{facts}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_end_when_a_link_is_revoked_expires_or_cannot_be_confirmed() {
    let clock = noon();
    let mut cluster = newsroom(1, Arc::clone(&clock)).await;
    let (revoked, id) = share(&cluster, json!({})).await;
    let revoked_stream = open(&cluster, &revoked, WATCH).await;
    let (expiring, _) = share(&cluster, json!({ "expires": "2026-03-10T12:00:01Z" })).await;
    let expiring_stream = open(&cluster, &expiring, WATCH).await;
    let (lasting, lasting_id) = share(&cluster, json!({})).await;
    let lasting_stream = open(&cluster, &lasting, WATCH).await;
    // Half of the subscriptions stay free for editors.
    assert_eq!(open(&cluster, &lasting, WATCH).await.status(), 429);
    assert_eq!(open(&cluster, "/", WATCH).await.status(), 200);

    assert_eq!(
        delete(&cluster, "/v1/shared-links?site=other.example", &lasting_id).await,
        json!({ "links": [] })
    );
    delete(&cluster, PATH, &id).await;
    until_ended(revoked_stream).await;
    advance(&clock, Duration::from_secs(1));
    for link in [expiring.as_str(), &revoked, "/v1/shared/made-up/"] {
        assert_eq!(open(&cluster, link, QUERY).await.status(), 401);
        assert!(cluster.http.get(link).await.1.contains("This link has ended"));
    }
    until_ended(expiring_stream).await;
    assert_eq!(listed(&cluster, PATH).await["links"].as_array().unwrap().len(), 1);

    cluster.stop_node(0).await;
    until_ended(lasting_stream).await;
    let unconfirmed = open(&cluster, &lasting, "session").await;
    assert_eq!(unconfirmed.status(), 503);
    assert_eq!(unconfirmed.headers()["retry-after"], "1");
    cluster.start_node(0).await;
    until("the link works again", async || open(&cluster, &lasting, "session").await.status() == 200).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_its_maker_sees_the_secret() {
    let cluster = newsroom(1, noon()).await;
    let (link, id) = share(
        &cluster,
        json!({ "origins": ["https://Intranet.example:443/page", "https://*.Sites.example/"] }),
    )
    .await;
    for (prefix, path) in [("", ""), ("", QUERY), ("/stats", QUERY), ("/stats", "unknown")] {
        let reply = open(&cluster, &format!("{prefix}{link}"), path).await;
        assert_eq!(reply.headers()["referrer-policy"], "no-referrer");
        assert_eq!(reply.headers()["cache-control"], "no-store");
    }
    let list = listed(&cluster, PATH).await;
    assert_eq!(list["links"][0]["origins"], json!(["https://intranet.example", "https://*.sites.example"]));
    let stored =
        std::fs::read(cluster.folder.path().join("history/shared-links").join(id.as_str().unwrap())).unwrap();
    let secret = link.rsplit('/').nth(1).unwrap();
    for text in
        [list.to_string(), String::from_utf8_lossy(&stored).into(), cluster.http.get("/metrics").await.1]
    {
        assert!(!text.contains(secret), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_named_origins_may_call_a_link_and_none_with_a_session() {
    let cluster = newsroom(1, noon()).await;
    let (link, _) = share(&cluster, json!({ "origins": ["https://a.example", "https://*.b.example"] })).await;
    let address = &cluster.http_address;
    for (path, origin, is_allowed) in [
        (link.as_str(), "https://a.example", true),
        (&link, "https://x.y.b.example", true),
        (&link, "http://a.example", false),
        (&link, "https://a.example:8443", false),
        (&link, "https://x.a.example", false),
        (&link, "https://xb.example", false),
        (&link, "https://x.b.example.org", false),
        (&link, "null", false),
        ("/v1/shared/made-up/", "https://a.example", false),
        ("/", "https://a.example", false),
    ] {
        for method in [Method::GET, Method::OPTIONS] {
            let request = client(address).request(method, format!("http://{address}{path}{QUERY}"));
            let reply = request.header("origin", origin).send().await.unwrap();
            let allowed = reply.headers().get("access-control-allow-origin");
            assert_eq!(allowed.map(|value| value.to_str().unwrap()), is_allowed.then_some(origin), "{path}");
            assert!(reply.status().is_success() || !is_allowed, "{origin}: {reply:?}");
            assert!(!reply.headers().contains_key("access-control-allow-credentials"));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn saved_views_have_distinct_names_and_a_limit() {
    const VIEWS: &str = "/v1/saved-views?site=example.com";
    let cluster = newsroom(1, noon()).await;
    let save = async |name: &str, author: &str| {
        let view = json!({ "name": name, "filters": [{ "dimension": "author", "in": [author] }] });
        cluster.http.post(VIEWS, view.to_string()).await.1
    };
    let saved = save("Ann", "Ann").await;
    assert_eq!(saved["views"][0]["filters"][0]["in"], json!(["Ann"]), "{saved}");
    assert_eq!(save("Ann", "Ann").await, saved);
    assert!(
        save("ann", "Ben").await["message"].as_str().unwrap().starts_with("another saved view has the name")
    );
    assert_eq!(cluster.http.post(VIEWS, r#"{"name": "All", "filters": []}"#).await.1["field"], "filters");
    for number in 1..50 {
        assert!(save(&number.to_string(), "Ben").await["views"].is_array());
    }
    assert_eq!(save("One more", "Ben").await["message"], "example.com has 50 saved views: delete some");

    let id = &saved["views"][0]["id"];
    assert_eq!(delete(&cluster, "/v1/saved-views?site=other.example", id).await, json!({ "views": [] }));
    assert_eq!(listed(&cluster, VIEWS).await["views"].as_array().unwrap().len(), 50);
    assert_eq!(delete(&cluster, VIEWS, id).await["views"].as_array().unwrap().len(), 49);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn links_are_checked_and_bounded() {
    let cluster = newsroom(1, noon()).await;
    for (fields, field) in [
        (json!({ "name": "" }), "name"),
        (json!({ "expires": "now" }), "expires"),
        (json!({ "expires": "2107-01-01" }), "expires"),
        (json!({ "author": "" }), "author"),
        (json!({ "author": "Ann", "section": "Sport" }), "section"),
        (json!({ "author": "Ann", "filters": [{ "dimension": "author", "in": ["Ben"] }] }), "filters"),
        (json!({ "filters": [{ "dimension": "kind", "in": ["share"] }] }), "filters"),
        (json!({ "filters": [{ "dimension": "request", "notIn": ["error"] }] }), "filters"),
        (json!({ "filters": [{ "dimension": "url", "rowsOf": { "query": 0 } }] }), "filters"),
        (json!({ "filters": [{ "dimension": "more.email", "in": ["ann@example.com"] }] }), "filters"),
        (json!({ "origins": ["*"] }), "origins"),
        (json!({ "origins": ["https://*.example"] }), "origins"),
        (json!({ "origins": ["https://*.example."] }), "origins"),
        (json!({ "origins": ["https://*.*.example"] }), "origins"),
        (json!({ "origins": ["https://a*.b.example"] }), "origins"),
        (json!({ "origins": ["https://a.example;sandbox"] }), "origins"),
        (json!({ "origins": vec!["https://a.example"; 11] }), "origins"),
    ] {
        let (status, reply) = cluster.http.post(PATH, new_link(fields)).await;
        assert_eq!((status, &reply["field"]), (400, &json!(field)), "{reply}");
    }
    // The folder is full, but its first link has expired.
    let folder = cluster.folder.path().join("history/shared-links");
    std::fs::create_dir_all(&folder).unwrap();
    for created_ms in 0..2_000 {
        let link = v1::SharedLink { created_ms, expires_ms: created_ms << 42, ..v1::SharedLink::default() };
        let link = link.for_site(if created_ms < 200 { "example.com" } else { "third.example" });
        std::fs::write(folder.join(&link.id), link.encode_to_vec()).unwrap();
    }
    until("the node has read the links", async || cluster.http.get(PATH).await.0 == 200).await;
    share(&cluster, json!({ "origins": vec!["https://a.example"; 10] })).await;
    for (path, limit) in [(PATH, "site has 200"), ("/v1/shared-links?site=other.example", "cluster has 2000")]
    {
        let (_, reply) = cluster.http.post(path, new_link(json!({}))).await;
        assert_eq!(reply["message"], format!("the {limit} shared links: delete some"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_section_link_keeps_its_scope_with_the_resume_token_of_an_editor() {
    let clock = noon();
    advance(&clock, Duration::from_secs(30));
    let cluster = newsroom(1, clock).await;
    let (link, _) = share(&cluster, json!({ "section": "ann" })).await;
    for (filter, rows) in [("", json!([["/ann", 1]])), ("&filter=section=ben", json!([]))] {
        assert_eq!(listed(&cluster, &format!("{link}{QUERY}&groupBy=url{filter}")).await["rows"], rows);
    }
    // The second query equals that of the link, so its token is accepted.
    let as_link = "&filter=section=ann&filter=kind=view&filter=request!=error,prefetch,preview";
    for (filter, kind) in [("", "event: answer"), (as_link, "event: change")] {
        let watch = format!("{WATCH}&measures=views&groupBy=url{filter}");
        let seen = next_event(&mut open(&cluster, "/", &watch).await).await;
        let token = seen.lines().find_map(|line| line.strip_prefix("id: ")).unwrap();
        let resumed = next_event(&mut open(&cluster, &link, &format!("{watch}&resume={token}")).await).await;
        assert!(resumed.contains(kind), "{resumed}");
        assert!(["/ben", "/both", "plan"].iter().all(|word| !resumed.contains(word)), "{resumed}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_lists_only_pages() {
    let clock = noon();
    advance(&clock, Duration::from_secs(30));
    let cluster = newsroom(1, clock).await;
    // More than the first page of an export.
    let mut requests = Vec::new();
    for n in 0..10_000 {
        let url = format!("/reset/{n}");
        let dimensions = json!({ "request": "error" });
        requests.push(
            json!({ "site": "example.com", "url": url, "kind": "http_request", "dimensions": dimensions }),
        );
    }
    for batch in requests.chunks(1_000) {
        assert_eq!(cluster.http.post("/v1/events", json!(batch).to_string()).await.1["accepted"], 1_000);
    }
    assert!(cluster.http.get(&format!("/{QUERY}&groupBy=url")).await.1.contains("/reset"));
    let (link, _) = share(&cluster, json!({})).await;
    let mut texts = vec![next_event(&mut open(&cluster, &link, &format!("{WATCH}&groupBy=url")).await).await];
    for parameters in [
        "measures=views,visitors,active,bounce_rate,load_ms.mean",
        "format=csv&granularity=1h",
        "format=csv&limit=all&filter=url!=/ben,/both",
        "format=csv&limit=all&filter=url^=/",
    ] {
        texts.push(cluster.http.get(&format!("{link}{QUERY}&groupBy=url&{parameters}")).await.1);
    }
    for text in texts {
        assert!(text.contains("/ann") && !text.contains("/reset"), "{text}");
    }
    for parameters in ["limit=1", "limit=1&groupBy=url", "granularity=5m"] {
        let search = format!("{link}{QUERY}&{parameters}&filter=url^=/reset/");
        let hit = listed(&cluster, &format!("{search}1")).await;
        let miss = listed(&cluster, &format!("{search}x")).await;
        assert_eq!(hit["rows"], miss["rows"]);
        assert_eq!(hit["facts"]["truncated"], miss["facts"]["truncated"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_cannot_ask_for_faster_updates() {
    let clock = noon();
    advance(&clock, Duration::from_secs(30));
    let cluster = newsroom(1, clock).await;
    let (link, _) = share(&cluster, json!({})).await;
    let start = Instant::now();
    let mut stream = open(&cluster, &link, &format!("{WATCH}&every=100ms")).await;
    next_event(&mut stream).await;
    cluster.http.post("/v1/events", json!([{ "site": "example.com", "url": "/" }]).to_string()).await;
    next_event(&mut stream).await;
    // The pause is a little less than the interval.
    assert!(start.elapsed() >= Duration::from_millis(800));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn links_leave_half_of_the_queries_to_editors() {
    let cluster = Cluster::start(1, 8, noon(), |node, coordinator| {
        quick(node, coordinator);
        coordinator.max_queries = 2.try_into().unwrap();
        coordinator.query_timeout = 2 * WAIT_TIMEOUT;
    })
    .await;
    cluster.until_history_is_read().await;
    let view = json!({ "site": "example.com", "url": "/" });
    assert_eq!(cluster.http.post("/v1/events", view.to_string()).await.1["accepted"], 1);
    let (slow_link, id) = share(&cluster, json!({})).await;
    let (link, _) = share(&cluster, json!({})).await;
    let address = &cluster.http_address;
    let mut slow = TcpStream::connect(address).await.unwrap();
    let headers = "Content-Type: application/json\r\nContent-Length: 2\r\nExpect: 100-continue";
    let head = format!("POST {slow_link}v1/query HTTP/1.1\r\nHost: {address}\r\n{headers}\r\n\r\n");
    slow.write_all(head.as_bytes()).await.unwrap();
    let mut status = [0; 12];
    slow.read_exact(&mut status).await.unwrap();
    assert_eq!(&status, b"HTTP/1.1 100", "the handler waits for the body");

    let refused = open(&cluster, &link, QUERY).await;
    assert_eq!(refused.status(), 429);
    assert_eq!(refused.headers()["retry-after"], "1");
    assert_eq!(open(&cluster, "/", QUERY).await.status(), 200);
    delete(&cluster, PATH, &id).await;
    until("revoking frees the permit", async || open(&cluster, &link, QUERY).await.status() == 200).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn live_answers_of_a_link_leave_memory_to_editors_and_other_links() {
    let cluster = Cluster::start(1, 8, noon(), |node, coordinator| {
        quick(node, coordinator);
        coordinator.memory_budget_bytes = 4 << 20;
    })
    .await;
    cluster.until_history_is_read().await;
    let view = json!({ "site": "example.com", "url": "/" });
    assert_eq!(cluster.http.post("/v1/events", view.to_string()).await.1["accepted"], 1);
    let (link, _) = share(&cluster, json!({})).await;
    let series = "granularity=5m&fill=true&versus=1d&measures=load_ms.p1,load_ms.p2";
    let mut streams = Vec::new();
    loop {
        let mut stream =
            open(&cluster, &link, &format!("{WATCH}&{series}&from=-{}h", 72 + streams.len())).await;
        // On a slow machine, the refusal comes after the status.
        if stream.status() == 429 || next_event(&mut stream).await.contains("resource_exhausted") {
            break;
        }
        streams.push(stream);
        assert!(streams.len() < 11, "each keeps about 120 KB of the 1,280 KB of its link");
    }
    assert!(!streams.is_empty());
    let (other_link, _) = share(&cluster, json!({ "author": "Ann" })).await;
    assert_eq!(open(&cluster, &other_link, QUERY).await.status(), 200);
    let large = format!("{QUERY}&{series}&from=-12d");
    assert_eq!(open(&cluster, &link, &large).await.status(), 400);
    assert_eq!(open(&cluster, "/", &large).await.status(), 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_time_zone_does_not_widen_a_link_by_date() {
    let clock = noon();
    advance(&clock, Duration::from_secs(30));
    let cluster = newsroom(1, clock).await;
    let story = |url: &str, published_at: &str| json!({ "site": "example.com", "url": url, "dimensions": { "published_at": published_at } });
    let stories = [story("/shared", "2024-03-01T23:00:00Z"), story("/next-day", "2024-03-02T01:00:00Z")];
    crate::answers::newsroom::post(&cluster, &stories).await;
    let (link, _) =
        share(&cluster, json!({ "filters": [{ "dimension": "published_on", "in": ["2024-03-01"] }] })).await;
    let answer: Value =
        open(&cluster, &link, &format!("{QUERY}&groupBy=url,story_age")).await.json().await.unwrap();
    assert_eq!(answer["rows"], json!([["/shared", "older", 1]]), "{answer}");
    let (_, file) = cluster.http.get(&format!("{link}{QUERY}&groupBy=url&format=csv&limit=all")).await;
    assert!(file.contains("/shared") && !file.contains("/next-day"), "{file}");
    let shifted = open(&cluster, &link, &format!("{QUERY}&groupBy=url&timezone=America/New_York")).await;
    assert_eq!(shifted.status(), 400);
}
