//! An order counts once at every door and for as long as its raw event is kept, and a refund lowers the goal of its order.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use super::decided_once::{commit, post, start};
use crate::forms::support::until_files;
use serde_json::{Value, json};
use std::time::Duration;
use tidemark_client::{Producer, ProducerConfig};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_proto::v1;
use tidemark_proto::v1::event::ValuesEntry;
use tidemark_proto::v1::ingest_client::IngestClient;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::traffic::history_support::{DAY, MINUTE, SITE, advance, noon};

fn sale(kind: &str, id: impl Into<Value>, url: &str, cents: i64) -> Value {
    let values = json!({"revenue_cents": cents});
    json!({"site": SITE, "kind": kind, "id": id.into(), "url": url, "values": values, "dimensions": {"currency": "EUR"}})
}

fn at(time: EventTime, mut event: Value) -> Value {
    event["time"] = json!(time.as_unix_ms());
    event
}

async fn totals(cluster: &Cluster, measures: &[&str]) -> Value {
    json!(
        cluster
            .http
            .rows(json!({"site": SITE, "from": "-100d", "to": "2027-01-01", "measures": measures}))
            .await[0]
    )
}

/// Adds a goal for a kind, or for a page if the target begins with a slash.
async fn add_goal(cluster: &Cluster, target: &str) {
    let field = if target.starts_with('/') { "url" } else { "kind" };
    let goal = json!({"name": target, field: target});
    assert_eq!(cluster.http.post(&format!("/v1/goals?site={SITE}"), goal.to_string()).await.0, 200);
}

async fn revenue(cluster: &Cluster, goal: &str) -> Value {
    let filters = json!([{"dimension": "goal", "in": [goal]}, {"dimension": "currency", "in": ["EUR"]}]);
    let query = json!({"site": SITE, "from": "-100d", "to": "2027-01-01", "measures": ["revenue"], "filters": filters});
    cluster.http.rows(query).await[0][0].take()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_and_each_of_its_refunds_count_once_through_json_rows_and_the_client() {
    let clock = noon();
    let cluster = start(2, &clock, |_| {}).await;
    let now = clock.now();
    let sales = [("purchase", 990), ("refund", 100), ("refund", -200)];
    let first = sales.map(|(kind, cents)| sale(kind, 1017, "/thanks", cents));
    assert_eq!(post(&cluster, &json!(first)).await, (3, 0, 0));
    let earlier = sales.map(|(kind, cents)| at(now.minus(10 * MINUTE), sale(kind, " 1017", "/hook", cents)));
    assert_eq!(post(&cluster, &json!(earlier)).await, (3, 3, 0));

    let events = Vec::from(sales.map(|(kind, cents)| v1::Event {
        site: SITE.into(),
        url: "/grpc".into(),
        kind: kind.into(),
        id: "1017".into(),
        values: vec![ValuesEntry { key: "revenue_cents".into(), value: cents.abs() }],
        ..v1::Event::default()
    }));
    let batch = v1::EventBatch { producer: vec![7; 16].into(), events: events.clone(), ..Default::default() };
    let mut rows = IngestClient::connect(cluster.url(1)).await.unwrap();
    let mut acks = rows.send_rows(tokio_stream::iter([batch])).await.unwrap().into_inner();
    assert_eq!(acks.message().await.unwrap().unwrap().duplicate, 3);
    let mut producer =
        Producer::connect(ProducerConfig::new(cluster.url(0)), ProducerId::from_u128(1)).await.unwrap();
    producer.send(events, now).await.unwrap();
    producer.finish().await.unwrap();
    assert_eq!(
        totals(&cluster, &["count(purchase)", "count(refund)", "revenue_cents"]).await,
        json!([1, 2, 690])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn placeholders_long_numbers_and_the_ids_of_other_events_join_nothing() {
    let clock = noon();
    let cluster = start(1, &clock, |_| {}).await;
    let mut events = Vec::new();
    for url in ["/a", "/b"] {
        events.extend(["undefined", "undefined", "0"].map(|id| sale("purchase", id, url, 10)));
        events.push(sale("add_to_cart", "cup", url, 10));
        events.push(json!({"site": SITE, "kind": "signup", "id": "form", "url": url}));
        let mut plan = sale("subscribe", "yearly", url, 10);
        plan["order"] = json!(false);
        events.push(plan);
    }
    assert_eq!(post(&cluster, &json!(events)).await, (12, 0, 0));
    for (id, duplicate) in
        [("12345678901234567890123", 0), ("12345678901234567890124", 0), (r#""12345678901234567890124""#, 1)]
    {
        let body = format!(r#"{{"site": "{SITE}", "url": "/", "kind": "purchase", "id": {id}}}"#);
        assert_eq!(cluster.http.post("/v1/events", body).await.1["duplicate"], duplicate, "{id}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_is_remembered_after_its_day_is_merged_and_all_nodes_have_restarted() {
    let clock = noon();
    let mut cluster = start(2, &clock, |node| node.compact_after = Duration::ZERO).await;
    let orders = [sale("purchase", "1", "/thanks", 990), sale("Course Sold", "2", "/thanks", 500)];
    let without_amount = json!({"site": SITE, "kind": "purchase", "id": "3", "url": "/thanks"});
    assert_eq!(post(&cluster, &json!([orders[0], orders[1], without_amount])).await, (3, 0, 0));
    commit(&cluster, &clock).await;
    advance(&clock, DAY);
    until_files(&cluster.folder.path().join("history"), "replacements", 1).await;

    advance(&clock, 29 * DAY);
    cluster.stop_all_nodes().await;
    for node in 0..2 {
        cluster.begin_node(node).await;
    }
    for node in 0..2 {
        cluster.until_active(node, 2).await;
    }
    cluster.until_history_is_read().await;
    assert_eq!(post(&cluster, &json!(orders)).await, (2, 2, 0));
    let news = json!([sale("purchase", "3", "/hook", 10), sale("refund", "2", "/hook", 100)]);
    assert_eq!(post(&cluster, &news).await, (2, 0, 0));
    for (goal, cents) in [("purchase", 1_000), ("Course Sold", 400)] {
        add_goal(&cluster, goal).await;
        assert_eq!(revenue(&cluster, goal).await, cents, "{goal}");
    }
    assert_eq!(totals(&cluster, &["count(purchase)"]).await, json!([2]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_of_orders_that_are_older_than_all_raw_events_can_be_repeated() {
    let clock = noon();
    let mut cluster = start(1, &clock, |node| {
        node.times.accept_old = 90 * DAY;
        node.compact_after = Duration::ZERO;
    })
    .await;
    let bought = clock.now().minus(60 * DAY);
    assert_eq!(post(&cluster, &at(bought, sale("purchase", "1", "/thanks", 990))).await, (1, 0, 0));
    commit(&cluster, &clock).await;
    until_files(&cluster.folder.path().join("history"), "replacements", 1).await;
    advance(&clock, 10 * DAY);
    cluster.stop_node(0).await;
    cluster.start_node(0).await;
    cluster.until_history_is_read().await;
    assert_eq!(
        post(&cluster, &at(bought.plus(MINUTE), sale("purchase", "1", "/hook", 990))).await,
        (1, 1, 0)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refund_lowers_the_goal_of_its_order_or_else_that_of_purchases() {
    let clock = noon();
    let cluster = start(1, &clock, |_| {}).await;
    let refund = |id, cents| sale("refund", id, "/admin", cents);
    // The site has no purchases yet, and the refund has an id of its own.
    post(&cluster, &json!([sale("donate", "d", "/give", 700), refund("r1", 1)])).await;
    for goal in ["/welcome", "donate", "subscribe", "/thanks", "purchase"] {
        add_goal(&cluster, goal).await;
    }
    assert_eq!(revenue(&cluster, "donate").await, 699);

    let events = [
        refund("s", 30),
        sale("subscribe", "s", "/welcome", 500),
        sale("purchase", "p", "/thanks", 10_000),
        refund("p", 2_000),
        refund("d", 100),
    ];
    post(&cluster, &json!(events)).await;
    post(&cluster, &json!([refund("s", 30), refund("s", 20)])).await;
    for (goal, cents) in
        [("/welcome", 450), ("donate", 600), ("subscribe", 450), ("/thanks", 7_999), ("purchase", 7_999)]
    {
        assert_eq!(revenue(&cluster, goal).await, cents, "{goal}");
    }
    assert_eq!(totals(&cluster, &["revenue_cents"]).await, json!([9_049]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refund_belongs_only_to_an_event_that_has_an_amount() {
    let clock = noon();
    let cluster = start(1, &clock, |_| {}).await;
    let unpaid = |id| json!({"site": SITE, "kind": "subscribe", "id": id, "url": "/letter", "order": true});
    post(&cluster, &json!([unpaid("1"), unpaid("2"), unpaid("3")])).await;
    let sales = [("Kauf", "1", 500), ("subscribe", "2", 70), ("purchase", "p", 9_000)];
    post(&cluster, &json!(sales.map(|(kind, id, cents)| sale(kind, id, "/thanks", cents)))).await;
    let refunds = [("1", 100), ("2", 10), ("3", 1_000)];
    post(&cluster, &json!(refunds.map(|(id, cents)| sale("refund", id, "/admin", cents)))).await;
    for (goal, cents) in [("Kauf", 400), ("subscribe", 60), ("purchase", 8_000)] {
        add_goal(&cluster, goal).await;
        assert_eq!(revenue(&cluster, goal).await, cents, "{goal}");
    }
}
