//! Events with one id: those that are copies of each other, and those that are not.

use super::orders::{SITE, add_goal, ask, collect, http, sale, start, track, until_delivered};
use super::rig::{NOW, PAGE, TestEdge};
use serde_json::{Value, json};
use std::time::Duration;

const BY_KIND: &str = "measures=count()&groupBy=kind";
/// A sale of that time waits for no visit.
const EARLIER_MS: i64 = NOW.as_unix_ms() - 3_600_000;

async fn from_page(rig: &TestEdge, mut event: Value) {
    event["markup"] = json!({});
    assert!(TestEdge::status(rig.beacon(&json!({"site": SITE, "events": [event]}))).await.is_success());
}

async fn with_agent(rig: &TestEdge, agent: &str, path: &str, body: Value) {
    let request = rig.client.post(rig.url(path)).header("user-agent", agent).body(body.to_string());
    assert!(TestEdge::status(request).await.is_success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_id_of_a_form_joins_only_the_events_of_one_reader() {
    let rig = start().await;
    for reader in ["ann", "bo", "ann", "cy"] {
        for kind in ["form_submit", "newsletter_signup", "purchase"] {
            from_page(
                &rig,
                json!({"kind": kind, "id": "footer", "url": "/", "visitor": reader, "time": EARLIER_MS}),
            )
            .await;
        }
    }
    let kinds = ["newsletter_signup", "poll_answer", "poll_answer"];
    let events = kinds.map(|kind| json!({"kind": kind, "id": "footer", "url": "/hook", "time": EARLIER_MS}));
    with_agent(&rig, "curl/8.5.0", "/v1/collect", json!({"site": SITE, "events": events})).await;
    until_delivered(&rig, 15).await;
    assert_eq!(
        ask(&rig, BY_KIND).await,
        json!([["form_submit", 3], ["newsletter_signup", 3], ["poll_answer", 2], ["purchase", 1]])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_field_order_overrides_kind_and_amount() {
    let rig = start().await;
    for reader in ["ann", "bo"] {
        for (kind, order) in [("subscribe", false), ("download", true)] {
            let mut event = sale(kind, "yearly", "/", 990);
            event["order"] = json!(order);
            event["visitor"] = json!(reader);
            collect(&rig, json!([event])).await;
        }
    }
    until_delivered(&rig, 4).await;
    assert_eq!(ask(&rig, BY_KIND).await, json!([["subscribe", 2], ["download", 1]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_has_the_amount_of_the_server_and_the_visit_of_the_page_whichever_comes_first() {
    let rig = start().await;
    track(&rig, "view", "/storm", "https://www.google.com/", 1).await;
    collect(&rig, json!([sale("purchase", "1", "/hook", 990)])).await;
    for id in ["1", "2"] {
        from_page(&rig, json!({"kind": "purchase", "id": id, "url": format!("{PAGE}/storm")})).await;
    }
    collect(&rig, json!([sale("purchase", "2", "/hook", 10)])).await;
    rig.clock.set(NOW.plus(Duration::from_secs(1)));
    until_delivered(&rig, 5).await;
    let query = "filter=kind!=view&measures=count(),revenue_cents&groupBy=kind,visit_source,currency";
    assert_eq!(ask(&rig, query).await, json!([["purchase", "Google", "EUR", 2, 1_000]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_amount_that_comes_after_its_order_has_counted_is_revenue_of_its_goal() {
    let rig = start().await;
    for kind in ["purchase", "refund"] {
        from_page(&rig, json!({"kind": kind, "id": "1", "url": "/thanks", "time": EARLIER_MS})).await;
    }
    until_delivered(&rig, 2).await;
    let copies = json!([sale("purchase", "1", "/hook", 990), sale("refund", "1", "/hook", -90)]);
    http(&rig).post("/v1/events", json!({"site": SITE, "events": copies}).to_string()).await;
    collect(&rig, copies).await;
    until_delivered(&rig, 4).await;
    add_goal(&rig, "kind", "purchase").await;
    assert_eq!(ask(&rig, "measures=count(purchase),count(refund),revenue_cents").await, json!([[1, 1, 900]]));
    let by_currency = ask(&rig, "filter=goal=purchase&measures=revenue,conversions&groupBy=currency").await;
    assert_eq!(by_currency, json!([["EUR", 900, 0], ["", 0, 1]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_agent_of_a_server_does_not_decide_about_its_orders() {
    let rig = start().await;
    for agent in ["WordPress/6.1.1; https://shop.example", "Zapier", "Make/production"] {
        let events = [sale("purchase", agent, "/", 990), sale("refund", agent, "/", 90)];
        with_agent(&rig, agent, "/v1/collect", json!({"site": SITE, "events": events})).await;
        let event =
            json!({"name": "purchase", "params": {"transaction_id": format!("G {agent}"), "value": 1}});
        with_agent(&rig, agent, "/mp/collect", json!({"client_id": "1.2", "events": [event]})).await;
    }
    let crawled = sale("purchase", "crawled", "/thanks", 5);
    with_agent(&rig, "Googlebot/2.1", "/v1/collect", json!({"site": SITE, "events": [crawled]})).await;
    until_delivered(&rig, 10).await;
    assert_eq!(ask(&rig, "measures=count(purchase),revenue_cents").await, json!([[6, 3_000]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrected_order_has_its_new_amount_in_the_goals_of_its_kind_and_of_its_page() {
    let rig = start().await;
    let stored = [("purchase", 990), ("amount:purchase", 1_178), ("amount:refund:purchase", 990)];
    collect(&rig, json!(stored.map(|(kind, cents)| sale(kind, "", "/thanks", cents)))).await;
    until_delivered(&rig, 3).await;
    assert_eq!(ask(&rig, "measures=revenue_cents").await, json!([[1_178]]));
    for (field, goal) in [("kind", "purchase"), ("url", "/thanks")] {
        add_goal(&rig, field, goal).await;
        assert_eq!(
            ask(&rig, &format!("filter=goal={goal}&filter=currency=EUR&measures=revenue")).await,
            json!([[1_178]])
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_without_memory_for_its_visits_raises_a_condition() {
    let rig = TestEdge::start_with(|config| {
        config.memory_budget_bytes = 32 << 10;
        config.address_rate = 0;
    })
    .await;
    for number in 0..100 {
        let post = json!({"site": SITE, "id": format!("p{number}"), "events": [{"url": "/", "visitor": format!("v{number}")}]});
        assert!(TestEdge::status(rig.beacon(&post)).await.is_success());
    }
    let cluster = rig.cluster.as_ref().unwrap();
    let deadline = tokio::time::Instant::now() + tidemark_tests::WAIT_TIMEOUT;
    loop {
        let visits = rig.metric("tidemark_edge_visits_evicted_total").await;
        let ids = rig.metric("tidemark_edge_post_ids_evicted_total").await;
        let is_reported =
            visits > 0 && ids > 0 && cluster.metric("tidemark_evictions_at_edges_total") == visits + ids;
        if is_reported && cluster.http.get("/v1/flow").await.1.contains("edge-evicts") {
            break;
        }
        assert!(tokio::time::Instant::now() < deadline, "{visits} visits, {ids} ids");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
