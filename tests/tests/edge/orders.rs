//! Orders, refunds and goals as shops have them.

use super::rig::{NOW, PAGE, TestEdge};
use futures::future::join_all;
use serde_json::{Value, json};
use std::fs;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidemark_edge::Sites;
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::http::Http;

pub(super) const SITE: &str = "shop.example";

pub(super) async fn start() -> TestEdge {
    TestEdge::start_with(|config| config.sites = Sites::parse([SITE]).unwrap()).await
}

pub(super) fn http(rig: &TestEdge) -> &Http {
    &rig.cluster.as_ref().unwrap().http
}

async fn send(rig: &TestEdge, path: &str, body: Value) {
    let reply = rig.client.post(rig.url(path)).body(body.to_string()).send().await.unwrap();
    assert!(reply.status().is_success(), "{}", reply.text().await.unwrap());
}

pub(super) async fn collect(rig: &TestEdge, events: Value) {
    send(rig, "/v1/collect", json!({"site": SITE, "events": events})).await;
}

pub(super) async fn until_delivered(rig: &TestEdge, events: u64) {
    until_all_have_delivered(&[rig], events).await;
}

async fn until_all_have_delivered(edges: &[&TestEdge], events: u64) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let delivered = || join_all(edges.iter().map(|edge| edge.metric("tidemark_edge_events_delivered_total")));
    while delivered().await.into_iter().sum::<u64>() < events {
        assert!(Instant::now() < deadline, "fewer than {events} events are delivered");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

pub(super) async fn ask(rig: &TestEdge, query: &str) -> Value {
    let (status, answer) = http(rig).get(&format!("/v1/query?site={SITE}&from=-2h&{query}")).await;
    assert_eq!(status, 200, "{answer}");
    serde_json::from_str::<Value>(&answer).unwrap()["rows"].take()
}

/// Waits for these rows. An edge replies as soon as its disk has the events, if the node is slower.
pub(super) async fn until_rows(rig: &TestEdge, query: &str, expected: Value) {
    let other_rows = || async {
        Some(ask(rig, query).await).filter(|rows| *rows != expected).map(|rows| rows.to_string())
    };
    tidemark_tests::churn::members::until(&format!("{query} gives {expected}"), WAIT_TIMEOUT, other_rows)
        .await;
}

pub(super) async fn add_goal(rig: &TestEdge, field: &str, target: &str) {
    let goal = json!({"name": target, field: target});
    assert_eq!(http(rig).post(&format!("/v1/goals?site={SITE}"), goal.to_string()).await.0, 200);
}

pub(super) fn sale(kind: &str, id: &str, url: &str, cents: i64) -> Value {
    json!({"kind": kind, "id": id, "url": url, "values": {"revenue_cents": cents}, "dimensions": {"currency": "EUR"}})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_counts_once_at_any_url_time_and_edge() {
    let clock = TestClock::at(NOW);
    let cluster = Cluster::start(3, 8, clock.clone(), |_, _| {}).await;
    let other = TestEdge::start_on(cluster.url(1), None, Arc::clone(&clock), |_| {}).await.ready().await;
    let rig = TestEdge::start_on(cluster.url(0), Some(cluster), clock, |_| {}).await.ready().await;
    let mut of_browsers = Vec::new();
    let mut of_server = Vec::new();
    for id in (1001..=1020).map(|id| id.to_string()) {
        of_browsers.extend(["/thanks", "/thanks", "/account"].map(|url| sale("purchase", &id, url, 990)));
        let mut copy = sale("purchase", &id, &format!("/hook/{id}"), 990);
        copy["time"] = json!(NOW.as_unix_ms() - 3_600_000);
        of_server.push(copy);
    }
    tokio::join!(collect(&rig, json!(of_browsers)), collect(&other, json!(of_server)));
    collect(&rig, json!([sale("donate", "1001", "/thanks", 5)])).await;
    send(&rig, "/v1/collect", json!({"site": "other.example", "events": [of_browsers[0]]})).await;
    let params = json!({"page_location": PAGE, "transaction_id": 1001, "value": 9.9});
    send(&other, "/mp/collect", json!({"events": [{"name": "purchase", "params": params}]})).await;
    for edge in [&rig, &other] {
        let signup = json!({"kind": "signup", "url": "/"});
        send(edge, "/v1/collect", json!({"site": SITE, "id": "retried", "events": [signup, signup]})).await;
    }
    until_all_have_delivered(&[&rig, &other], 85).await;
    let query = json!({"site": "*", "from": "-2h", "measures": ["revenue_cents", "count()"], "groupBy": ["site", "kind"]});
    assert_eq!(
        json!(http(&rig).rows(query).await),
        json!([
            [SITE, "purchase", 19_800, 20],
            ["other.example", "purchase", 990, 1],
            [SITE, "donate", 5, 1],
            [SITE, "signup", 0, 2]
        ])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refund_of_either_sign_lowers_the_revenue_of_one_goal() {
    for cents in [-990, 990] {
        let rig = start().await;
        let sales = ["1", "2"].map(|id| sale("purchase", id, "/thanks", 990));
        collect(&rig, json!([sales[0], sales[1], sale("refund", "1", "/admin", cents)])).await;
        until_delivered(&rig, 3).await;
        assert_eq!(ask(&rig, "measures=revenue_cents,sum(revenue_cents,refund)").await, json!([[990, 990]]));
        let gifts = [sale("donate", "", "/give", 5_000), sale("refund:donate", "", "/give", -4_500)];
        http(&rig).post("/v1/events", json!({"site": SITE, "events": gifts}).to_string()).await;
        add_goal(&rig, "kind", "purchase").await;
        add_goal(&rig, "kind", "donate").await;
        for (query, rows) in [
            ("measures=revenue_cents&groupBy=url&limit=1", json!([["/thanks", 1_980]])),
            ("filter=goal=donate&measures=revenue", json!([[500]])),
            ("filter=goal=purchase&measures=revenue/conversions,conversions", json!([[495.0, 2]])),
            (
                "filter=goal=purchase&measures=revenue&groupBy=url&versus=1d",
                json!([["/thanks", 1_980, 0], ["/admin", -990.0, 0]]),
            ),
        ] {
            assert_eq!(ask(&rig, &format!("filter=currency=EUR&{query}")).await, rows, "{query}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_goal_can_be_a_pattern_of_pages() {
    let rig = start().await;
    let urls = [
        "/checkout/order-received/8301/",
        "/checkout/order-received/8302/",
        "/checkout/order-received/8303/",
        "/checkout/",
        "/de/order-received/1013",
        "/c/7/thanks",
        "/c/7/pay",
    ];
    collect(&rig, json!(urls.map(|url| json!({"url": url})))).await;
    rig.rows(7, &["views"], &[]).await;
    for (pattern, conversions) in [
        ("/checkout/order-received/*", 3),
        ("*/order-received/*", 4),
        ("/c/*/thanks", 1),
        ("www.shop.example/de/*", 1),
        ("/c/.*", 2),
    ] {
        add_goal(&rig, "url", pattern).await;
        assert_eq!(ask(&rig, &format!("filter=goal={pattern}")).await, json!([[conversions]]), "{pattern}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purchase_without_a_page_has_the_source_of_its_visit() {
    let rig = start().await;
    let view = format!("/g/collect?cid=1.2&en=page_view&dl={PAGE}/storm&dr=https://www.google.com/");
    assert!(TestEdge::status(rig.get(&view)).await.is_success());
    for (name, value) in [("purchase", 9.9), ("refund", 1.0), ("refund", 1.0), ("refund", 2.0)] {
        let event = json!({"name": name, "params": {"transaction_id": "7", "value": value}});
        send(&rig, "/mp/collect", json!({"client_id": "1.2", "events": [event]})).await;
    }
    until_delivered(&rig, 4).await;
    assert_eq!(ask(&rig, "measures=revenue_cents&groupBy=visit_source").await, json!([["Google", 690]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_source_of_a_link_has_one_spelling_under_all_its_names() {
    let rig = start().await;
    for query in ["ref=letter", "source=Letter", "utm_source=LETTER&ref=other"] {
        send(&rig, "/api/event", json!({"n": "pageview", "u": format!("{PAGE}/?{query}")})).await;
    }
    let requests =
        ["?pk_source=letter", "#mtm_source=letter"].map(|tag| json!({"url": format!("{PAGE}/{tag}")}));
    send(&rig, "/matomo.php", json!({"requests": requests})).await;
    let links = [
        "/?utm_source=newsletter&utm_campaign=spring+sale",
        "/?utm_source=Newsletter&utm_campaign=Spring++Sale",
    ];
    collect(&rig, json!(links.map(|url| json!({"url": url})))).await;
    assert_eq!(
        json!(rig.rows(7, &["views"], &["source", "campaign"]).await),
        json!([["letter", "", 5], ["newsletter", "spring sale", 2]])
    );
    assert_eq!(ask(&rig, "filter=campaign=Spring%20Sale&filter=source=Newsletter").await, json!([[2]]));
    let direct = json!({"site": SITE, "url": "/direct?utm_source=Letter&utm_campaign=Spring"});
    http(&rig).post("/v1/events", direct.to_string()).await;
    assert_eq!(
        ask(&rig, "filter=url=/direct&groupBy=source,campaign").await,
        json!([["Letter", "Spring", 1]])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn odd_codes_and_times_are_stored_as_sent_and_not_taken_at_face_value() {
    let rig = start().await;
    let events = [("DE", "2024-03-12"), ("DE", "2024-03-12T10:15:00+01:00"), ("de", "12.03.2024")]
        .map(|(country, time)| json!({"site": SITE, "url": "/", "visitor": "ann", "dimensions": {"country": country, "published_at": time}}));
    let (_, reply) = http(&rig).post("/v1/events", json!(events).to_string()).await;
    assert_eq!(reply["ignored"], json!([{"name": "published_at", "why": "not_a_time", "events": 1}]));
    assert_eq!(
        ask(&rig, "groupBy=country,published_at&filter=published_at^=12.").await,
        json!([["de", "12.03.2024", 1]])
    );
    let query = json!({"site": SITE, "measures": ["views", "visitors"], "groupBy": ["country"]});
    let short = json!({"site": SITE, "groupBy": ["country"], "limit": 1});
    let (_, screen) = http(&rig).post("/v1/screen", json!({"queries": [query, short]}).to_string()).await;
    assert_eq!(screen["answers"][0]["rows"], json!([["DE", 3, 1]]));
    assert_eq!(screen["answers"][1]["rows"], json!([["DE", 3]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn equal_refunds_of_google_count_apart_and_their_retries_do_not() {
    let rig = start().await;
    let plain = json!({"name": "refund", "params": {"transaction_id": "7", "value": 1}});
    let mut refunds = vec![plain; 4];
    refunds[1]["timestamp_micros"] = json!(NOW.as_unix_ms() * 1_000);
    refunds[2]["params"]["items"] = json!([{"item_id": "cup"}]);
    refunds[3]["params"]["refund_id"] = json!("88");
    for refund in refunds.iter().chain(&refunds) {
        send(&rig, "/mp/collect", json!({"client_id": "1.2", "events": [refund, refund]})).await;
    }
    until_delivered(&rig, 8).await;
    assert_eq!(ask(&rig, "measures=revenue_cents").await, json!([[-800.0]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_counts_once_at_an_edge_and_a_coordinator() {
    let rig = start().await;
    collect(&rig, json!([sale("purchase", "1", "/thanks", 990)])).await;
    until_delivered(&rig, 1).await;
    let mut rows = ["1", "2", "3", "4", "4"].map(|id| sale("purchase", id, "/hook", 990)).to_vec();
    for (row, minutes) in rows[2..].iter_mut().zip([10, 20, 30]) {
        row["time"] = json!(NOW.as_unix_ms() - minutes * 60_000);
    }
    rows.push(sale("donate", "5", "/hook", 990));
    let (_, reply) = http(&rig).post("/v1/events", json!({"site": SITE, "events": rows}).to_string()).await;
    assert_eq!(json!([reply["accepted"], reply["duplicate"]]), json!([6, 2]));
    collect(&rig, json!(["2", "3", "5"].map(|id| sale("purchase", id, "/thanks", 990)))).await;
    until_delivered(&rig, 4).await;
    assert_eq!(
        ask(&rig, "measures=count(purchase)&groupBy=url").await,
        json!([["/hook", 3], ["/thanks", 2]])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_that_is_repeated_at_another_edge_is_one_conversion_of_its_page() {
    let clock = TestClock::at(NOW);
    let cluster = Cluster::start(3, 8, clock.clone(), |_, _| {}).await;
    let other = TestEdge::start_on(cluster.url(1), None, Arc::clone(&clock), |_| {}).await.ready().await;
    let rig = TestEdge::start_on(cluster.url(0), Some(cluster), clock, |_| {}).await.ready().await;
    let post = json!({"site": SITE, "id": "x", "events": [{"url": "/thanks"}]});
    send(&rig, "/v1/collect", post.clone()).await;
    send(&other, "/v1/collect", post).await;
    add_goal(&rig, "url", "/thanks").await;
    until_rows(&rig, "filter=goal=/thanks", json!([[1]])).await;
    until_rows(&rig, "measures=views,visits", json!([[1, 1]])).await;
    for (edge, visitor) in [(&rig, "ann"), (&other, "bo")] {
        let events = ["view", "signup"].map(|kind| json!({"kind": kind, "url": "/", "visitor": visitor}));
        send(edge, "/v1/collect", json!({"site": SITE, "id": "2", "events": events})).await;
    }
    until_rows(&rig, "filter=url=/&measures=count()", json!([[4]])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_post_with_nothing_but_a_repeat_adds_nothing_at_an_edge_that_sees_another_reader() {
    let clock = TestClock::at(NOW);
    let cluster = Cluster::start(1, 4, clock.clone(), |_, _| {}).await;
    let other = TestEdge::start_on(cluster.url(0), None, Arc::clone(&clock), |_| {}).await.ready().await;
    let rig = TestEdge::start_on(cluster.url(0), Some(cluster), clock, |_| {}).await.ready().await;
    let answer = json!({"kind": "poll_answer", "id": "poll", "url": "/", "markup": {}});
    let post = |id, event: &Value| json!({"site": SITE, "id": id, "events": [event]});
    for id in ["first", "repeat"] {
        assert!(TestEdge::status(rig.beacon(&post(id, &answer))).await.is_success());
    }
    for post in [post("repeat", &answer), post("last", &json!({"url": "/"}))] {
        assert!(TestEdge::status(other.beacon(&post)).await.is_success());
    }
    until_rows(&rig, "measures=count(poll_answer),views", json!([[1, 1]])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_events_with_the_id_of_a_product_count_and_the_reply_says_so() {
    let rig = start().await;
    let bookmark = json!({"kind": "bookmark", "id": "cup", "url": "/"});
    let seen = sale("view_item", "cup", "/", 990);
    let turned = json!({"kind": "product_turned", "id": "cup", "url": "/"});
    let post = json!({"site": SITE, "events": [bookmark, bookmark, seen, seen, turned, turned]});
    assert_eq!(rig.beacon(&post).send().await.unwrap().headers()["x-tidemark-ignored"], "id");
    until_delivered(&rig, 6).await;
    assert_eq!(ask(&rig, "measures=count()").await, json!([[6]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_own_event_that_a_reader_repeats_counts_once_unless_its_id_is_a_placeholder() {
    let rig = start().await;
    let [order, unnamed] = ["7", "undefined"].map(|id| json!({"kind": "Kauf", "id": id, "url": "/"}));
    let post = json!({"site": SITE, "events": [order, order, unnamed, unnamed]});
    assert_eq!(rig.beacon(&post).send().await.unwrap().headers()["x-tidemark-ignored"], "id");
    until_delivered(&rig, 4).await;
    assert_eq!(ask(&rig, "measures=count()").await, json!([[3]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn orders_and_refunds_whose_template_has_lost_the_id_all_count() {
    let rig = start().await;
    for (id, value) in [(json!(null), 1), (json!(null), 2), (json!("undefined"), 3), (json!("undefined"), 4)]
    {
        let event = json!({"name": "purchase", "params": {"transaction_id": id, "value": value}});
        send(&rig, "/mp/collect", json!({"client_id": "1.2", "events": [event]})).await;
    }
    for client in ["1.3", "1.4"] {
        let event = json!({"name": "refund", "params": {"transaction_id": "undefined", "value": 1}});
        send(&rig, "/mp/collect", json!({"client_id": client, "events": [event]})).await;
    }
    until_delivered(&rig, 6).await;
    assert_eq!(ask(&rig, "measures=revenue_cents").await, json!([[800]]));
}

const CREDIT: &str = "filter=kind=purchase&measures=count()&groupBy=visit_source,visit_story";

/// Posts an event as the tracker does, which happened and was sent some seconds ago. Pages below `/s` are stories.
pub(super) async fn track(rig: &TestEdge, kind: &str, path: &str, referrer: &str, seconds_ago: i64) {
    let time = NOW.as_unix_ms() - seconds_ago * 1_000;
    let markup =
        json!({"meta": [["data-published", if path.starts_with("/s") { "2024-03-12" } else { "" }]]});
    let mut event = json!({"kind": kind, "id": "1", "url": format!("{PAGE}{path}"), "referrer": referrer, "time": time, "markup": markup});
    if kind == "purchase" {
        event["values"] = json!({"revenue_cents": 990});
    }
    let post = json!({"site": SITE, "id": format!("{kind} {path}"), "sent": time, "events": [event]});
    assert!(TestEdge::status(rig.beacon(&post)).await.is_success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_without_a_visit_waits_for_the_copy_of_the_browser_at_any_edge() {
    let clock = TestClock::at(NOW);
    let cluster = Cluster::start(1, 4, clock.clone(), |_, _| {}).await;
    let other = TestEdge::start_on(cluster.url(0), None, Arc::clone(&clock), |_| {}).await.ready().await;
    let rig = TestEdge::start_on(cluster.url(0), Some(cluster), clock, |_| {}).await.ready().await;
    track(&rig, "view", "/storm", "https://www.google.com/", 1).await;
    for edge in [&rig, &other] {
        collect(edge, json!(["1", "2", "3"].map(|id| sale("purchase", id, "/hook", 990)))).await;
    }
    track(&rig, "purchase", "/storm", "", 0).await;
    until_all_have_delivered(&[&rig, &other], 2).await;
    assert_eq!(ask(&rig, CREDIT).await, json!([["Google", "/storm", 1]]));
    rig.clock.set(NOW.plus(Duration::from_secs(20)));
    until_all_have_delivered(&[&rig, &other], 8).await;
    assert_eq!(ask(&rig, CREDIT).await, json!([["", "", 2], ["Google", "/storm", 1]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_after_the_wait_leaves_one_order_whose_visit_is_not_known() {
    let rig = start().await;
    track(&rig, "view", "/storm", "https://www.google.com/", 1).await;
    collect(&rig, json!([sale("purchase", "1", "/hook", 990)])).await;
    rig.clock.set(NOW.plus(Duration::from_secs(21)));
    until_delivered(&rig, 2).await;
    track(&rig, "purchase", "/storm", "", -21).await;
    until_delivered(&rig, 3).await;
    let query = "filter=kind=purchase&measures=count(),revenue_cents&groupBy=visit_entry";
    assert_eq!(ask(&rig, query).await, json!([["", 1, 990]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sale_waits_for_the_story_that_it_has_overtaken() {
    let rig = start().await;
    track(&rig, "view", "/s1", "https://www.google.com/", 4).await;
    track(&rig, "view", "/pay", &format!("{PAGE}/s2"), 2).await;
    track(&rig, "view", "/thanks", "https://bank.example/", 1).await;
    track(&rig, "purchase", "/thanks", "https://bank.example/", 0).await;
    track(&rig, "view", "/s2", &format!("{PAGE}/s1"), 3).await;
    rig.clock.set(NOW.plus(Duration::from_secs(1)));
    until_delivered(&rig, 8).await;
    assert_eq!(ask(&rig, CREDIT).await, json!([["Google", "/s2", 1]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn held_orders_are_on_disk_and_those_beyond_the_limit_count_at_once() {
    let [spool, crashed] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let rig = TestEdge::start_with(|config| config.spool = spool.path().to_owned()).await;
    track(&rig, "view", "/storm", "", 0).await;
    // A site has room for 768 KiB, so for 16 of these.
    for id in 1..=17 {
        let mut order = sale("purchase", &id.to_string(), "/hook", 990);
        order["properties"] = json!({"text": "x".repeat(47_000)});
        collect(&rig, json!([order])).await;
    }
    until_delivered(&rig, 2).await;
    assert_eq!(ask(&rig, CREDIT).await, json!([["", "", 1]]));
    fs::rename(spool.path().join("held"), crashed.path().join("held")).unwrap();
    let node = rig.cluster.as_ref().unwrap().url(0);
    let clock = Arc::clone(&rig.clock);
    let next = TestEdge::start_on(node, None, clock, |config| config.spool = crashed.path().to_owned()).await;
    until_delivered(&next, 16).await;
    assert_eq!(ask(&rig, CREDIT).await, json!([["", "", 17]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refunds_lower_the_revenue_under_the_names_of_webhooks() {
    let rig = start().await;
    collect(&rig, json!([sale("purchase", "1", "/thanks", 990)])).await;
    collect(
        &rig,
        json!(["refunded", "order_refunded", "order.refunded"].map(|kind| sale(kind, "1", "/", 100))),
    )
    .await;
    until_delivered(&rig, 4).await;
    assert_eq!(ask(&rig, "measures=revenue_cents").await, json!([[690]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refunds_lower_the_revenue_in_any_usual_spelling() {
    let rig = start().await;
    collect(&rig, json!([sale("purchase", "1", "/thanks", 990)])).await;
    until_delivered(&rig, 1).await;
    add_goal(&rig, "kind", "purchase").await;
    for (count, kind) in
        (1..).zip(["REFUND", "REFUND:purchase", "ORDER_REFUNDED", "orderRefunded", "refunds/create"])
    {
        collect(&rig, json!([sale(kind, "1", "/", 60), sale(kind, "2", "/", -40)])).await;
        until_delivered(&rig, 1 + 2 * count).await;
        for query in ["measures=revenue_cents", "filter=goal=purchase&filter=currency=EUR&measures=revenue"] {
            assert_eq!(ask(&rig, query).await, json!([[990 - 100 * count]]), "{kind}: {query}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pattern_asks_only_for_the_parameters_that_its_pages_keep() {
    let rig =
        TestEdge::start_with(|config| config.keep_params = KeepParams::parse(["*:step"]).unwrap()).await;
    let urls = [
        "/o/1/?key=wc_1",
        "/o/2/?key=wc_2",
        "/thanks?order=1",
        "/thanksgiving",
        "/c/1",
        "/c/1?step=pay",
        "/c/1?step=done&key=1",
    ];
    collect(&rig, json!(urls.map(|url| json!({"url": url})))).await;
    until_delivered(&rig, 7).await;
    for (pattern, conversions, has_hint) in [
        ("/o/*/?key=*", 2, true),
        ("/o/*?key=wc_*", 2, true),
        ("/thanks?order=*", 1, true),
        ("/thanks?*", 1, true),
        ("/c/*?step=done&key=*", 1, true),
        (r"/c/.*\?step=.*", 2, false),
        ("/c/*?step=failed", 0, false),
    ] {
        add_goal(&rig, "url", pattern).await;
        let query = json!({"site": SITE, "from": "-2h", "filters": [{"dimension": "goal", "in": [pattern]}]});
        let (_, answer) = http(&rig).post("/v1/query", query.to_string()).await;
        assert_eq!(answer["rows"], json!([[conversions]]), "{pattern}");
        assert_eq!(answer["facts"]["hints"][0].is_string(), has_hint, "{pattern}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_of_an_unknown_kind_counts_once_at_an_edge_and_a_coordinator() {
    let rig = start().await;
    let orders = ["1", "2"].map(|id| json!({"kind": "Kauf", "id": id, "order": true, "url": "/thanks", "time": NOW.as_unix_ms() - 3_600_000}));
    collect(&rig, json!([orders[0]])).await;
    until_delivered(&rig, 1).await;
    let (_, reply) = http(&rig).post("/v1/events", json!({"site": SITE, "events": orders}).to_string()).await;
    assert_eq!(reply["duplicate"], 1);
    collect(&rig, json!([orders[1]])).await;
    until_delivered(&rig, 2).await;
    assert_eq!(ask(&rig, "measures=count()").await, json!([[2]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purchase_of_google_has_its_revenue_in_capitals_too() {
    let rig = start().await;
    for (name, value) in [("PURCHASE", 9), ("REFUND", 1)] {
        let event = json!({"name": name, "params": {"transaction_id": "7", "value": value}});
        send(&rig, "/mp/collect", json!({"client_id": "1.2", "events": [event]})).await;
    }
    until_delivered(&rig, 2).await;
    assert_eq!(ask(&rig, "measures=revenue_cents").await, json!([[800]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_of_another_tracker_counts_once_for_each_of_its_kinds() {
    let rig = start().await;
    for (name, user) in [("Purchase", "1.1"), ("Purchase", "1.2"), ("purchase", "1.3")] {
        let message = json!({"event": name, "userId": user, "properties": {"order_id": "7"}});
        send(&rig, "/v1/track", message).await;
        let event = json!({"name": name, "params": {"transaction_id": "8"}});
        send(&rig, "/mp/collect", json!({"client_id": user, "events": [event]})).await;
    }
    until_delivered(&rig, 4).await;
    assert_eq!(ask(&rig, "measures=count()").await, json!([[4]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refund_of_umami_is_no_retry_of_its_order_or_of_another_amount() {
    let rig = start().await;
    for (name, price) in [("paid", 9), ("paid", 9), ("refund", 2), ("refund", 2), ("refund", 1)] {
        let order = json!({"orderId": "7", "currency": "EUR", "items": [{"price": price, "quantity": 1}]});
        let payload = json!({"hostname": SITE, "url": "/thanks", "name": name, "data": {"commerce": order}});
        send(&rig, "/api/send", json!({"type": "event", "payload": payload})).await;
    }
    until_delivered(&rig, 3).await;
    assert_eq!(ask(&rig, "measures=count(),revenue_cents").await, json!([[3, 600]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_items_of_umami_count_in_any_spelling_or_the_reply_says_so() {
    let rig = start().await;
    for (name, items, is_readable) in [
        ("purchase", json!([{"price": "9,50", "quantity": "2"}, {"price": "-1.00"}]), true),
        ("refund", json!([{"price": 2, "quantity": 1}]), true),
        ("refund", json!([{"quantity": 1, "price": 2}]), true),
        ("donate", json!([{"price": 5}, {"price": "n/a"}]), false),
    ] {
        let data = json!({"commerce": {"orderId": 7, "items": items}});
        let post =
            json!({"type": "event", "payload": {"hostname": SITE, "url": "/", "name": name, "data": data}});
        let reply = rig.client.post(rig.url("/api/send")).body(post.to_string()).send().await.unwrap();
        assert_eq!(reply.headers().contains_key("x-tidemark-ignored"), !is_readable, "{items}");
    }
    until_delivered(&rig, 3).await;
    assert_eq!(ask(&rig, "measures=revenue_cents").await, json!([[2_100]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purchase_of_segment_finds_the_visit_of_a_user_whose_id_is_a_number() {
    let rig = start().await;
    let page = json!({"url": PAGE, "referrer": "https://www.google.com/"});
    send(&rig, "/v1/page", json!({"userId": "42", "properties": page})).await;
    send(&rig, "/v1/track", json!({"userId": 42, "event": "Order Completed"})).await;
    until_delivered(&rig, 2).await;
    assert_eq!(ask(&rig, CREDIT).await, json!([["Google", "", 1]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_prices_in_carts_attract_no_refunds() {
    let rig = start().await;
    collect(
        &rig,
        json!(
            [("add_to_cart", 990), ("purchase", 990), ("refund", 90)]
                .map(|(kind, cents)| sale(kind, "1", "/", cents))
        ),
    )
    .await;
    until_delivered(&rig, 3).await;
    for (kind, revenue) in [("add_to_cart", 990), ("purchase", 900)] {
        add_goal(&rig, "kind", kind).await;
        assert_eq!(
            ask(&rig, &format!("filter=goal={kind}&filter=currency=EUR&measures=revenue")).await,
            json!([[revenue]])
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_of_any_door_is_found_by_its_id_before_and_after_its_commit() {
    let rig = start().await;
    let order = |id: &str, url: &str| json!({"site": SITE, "kind": "purchase", "id": id, "url": url, "values": {"revenue_cents": 990}});
    let mut of_page = order("1017", "/page");
    of_page["url"] = json!(format!("{PAGE}/page"));
    let post = json!({"site": SITE, "events": [of_page, {"url": "/"}]});
    assert!(TestEdge::status(rig.beacon(&post)).await.is_success());
    let rows =
        json!([order("1018", "/server"), {"site": SITE, "kind": "signup", "id": "s-1", "url": "/join"}]);
    assert_eq!(http(&rig).post("/v1/events", rows.to_string()).await.1["accepted"], 2);
    until_rows(&rig, "measures=count(purchase)", json!([[2]])).await;

    for is_committed in [false, true] {
        if is_committed {
            rig.clock.set(NOW.plus(Duration::from_mins(10)));
            rig.cluster.as_ref().unwrap().until_committed().await;
        }
        for (id, expected) in
            [("1017", &["/page"][..]), ("1018", &["/server"]), ("s-1", &["/join"]), ("101", &[])]
        {
            let (_, reply) = http(&rig).get(&format!("/v1/events?site={SITE}&order={id}")).await;
            let reply: Value = serde_json::from_str(&reply).unwrap();
            let urls = Vec::from_iter(reply["events"].as_array().unwrap().iter().map(|event| &event["url"]));
            assert_eq!(urls, expected, "{id}: {reply}");
        }
    }
    assert_eq!(http(&rig).get("/v1/events?site=*&order=1017").await.0, 400);
}
