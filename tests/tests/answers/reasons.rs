//! Reasons for unusual numbers in a whole cluster. The model's tests measure how often they are right.
#![allow(clippy::unwrap_used, reason = "tests")]

use super::newsroom::{self, YESTERDAY, events, post};
use super::notes::listed;
use serde_json::{Value, json};
use std::time::Duration;
use tidemark_client::Subscription;
use tidemark_model::data::time::Clock as _;
use tidemark_proto::v1;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::traffic::history_support::{DAY, MINUTE, noon};

async fn why(cluster: &Cluster, parameters: &str) -> Value {
    listed(cluster, &format!("/v1/query?{YESTERDAY}&versus=usual:why&{parameters}")).await["facts"]["why"]
        .take()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_live_reason_follows_the_events_and_its_culprits_are_filters() {
    let cluster = newsroom::start().await;
    let query: v1::Query = serde_json::from_value(
        json!({"site": "example.com", "from": "yesterday", "to": "today", "versus": "usual:why"}),
    )
    .unwrap();
    let mut live = Subscription::new(
        vec![format!("http://{}", cluster.http_address)],
        vec![query],
        Duration::from_millis(100),
        1,
    )
    .unwrap();
    live.next().await.unwrap();
    assert_eq!(why(&cluster, "").await[0]["text"], "80 more views than usual, all of them to “Storm”");
    assert_eq!(why(&cluster, "filter=url=/storm").await[0]["kind"], "broad");
    assert_eq!(why(&cluster, "filter=url=/derby").await, Value::Null);

    post(
        &cluster,
        &events("view", "/whale", 1_234, 1, &json!({"title": "A whale", "visit_source": "Reddit"})),
    )
    .await;
    let text = "1,300 more views than usual, 1,200 of them from Reddit, mostly to “A whale”";
    let culprits = json!([
        {"dimension": "visit_source", "value": "Reddit", "label": "Reddit", "difference": 1_234.0},
        {"dimension": "url", "value": "/whale", "label": "A whale", "difference": 1_234.0},
    ]);
    let expected = json!([{"measure": "views", "kind": "culprit", "text": text, "difference": 1_314.0, "culprits": culprits}]);
    assert_eq!(why(&cluster, "measures=views,load_ms.p50").await, expected);
    while live
        .answer(0)
        .and_then(|answer| answer.facts.as_ref()?.why.first())
        .is_none_or(|why| why.text != text)
    {
        tokio::time::timeout(2 * WAIT_TIMEOUT, live.next()).await.unwrap().unwrap();
    }
    for filter in ["visit_source~=reDD", "url~=/WHA", "title~=WHALE", "url.title~=WHALE"] {
        assert_eq!(
            listed(&cluster, &format!("/v1/query?{YESTERDAY}&filter={filter}")).await["rows"],
            json!([[1_234]]),
            "{filter}"
        );
    }
    assert_eq!(cluster.http.get(&format!("/v1/query?{YESTERDAY}&versus=usual:why&groupBy=url")).await.0, 400);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sales_that_stop_while_views_go_on_are_named_with_their_time() {
    let cluster = newsroom::start().await;
    let goal = json!({"name": "Orders", "kind": "purchase"});
    assert_eq!(cluster.http.post("/v1/goals?site=example.com", goal.to_string()).await.0, 200);
    post(
        &cluster,
        &[8, 15, 22].map(|days_ago| events("purchase", "/thanks", 41, days_ago, &json!({}))).concat(),
    )
    .await;
    let reason = why(&cluster, "filter=goal=Orders").await;
    assert_eq!(reason[0]["text"], "41 fewer conversions than usual: none at all, while views go on");

    let mut last = events("purchase", "/thanks", 1, 1, &json!({}));
    last[0]["time"] = json!(noon().now().minus(DAY + 60 * MINUTE).to_string());
    post(&cluster, &last).await;
    let reason = why(&cluster, "filter=goal=Orders").await;
    assert_eq!(reason[0]["text"], "40 fewer conversions than usual: none since 11:05, while views go on");
}
