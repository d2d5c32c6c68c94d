//! Filters on URLs with parameters.

use super::support::fake_node::{Behavior, NodeCall};
use super::support::paused_cluster::PausedCluster;
use super::support::test_cluster::{config, event, now};
use axum::http::Method;
use serde_json::{Value, json};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::split::{SplitRules, split};
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_proto::v1;

/// Returns a cluster whose nodes keep no parameter, with events of a sender that keeps all.
async fn filled() -> PausedCluster {
    let cluster = PausedCluster::of(3).await;
    let view = |url: &str| event("s.de", url, "v", &[("previous_url", url)]);
    let yesterday = v1::Event { time_ms: now().as_unix_ms() - 86_400_000, ..view("/list?page=3") };
    let old = v1::Event { time_ms: now().as_unix_ms() - 40 * 86_400_000, ..view("/?p=1") };
    let events = [
        vec![view("/list"); 5],
        vec![view("/list?page=2"); 2],
        vec![yesterday, old, view("/"), view("/about")],
    ]
    .concat();
    let batch =
        v1::EventBatch { producer: ProducerId::from_u128(2).to_wire(), seq: 1, sealed_at_ms: 0, events };
    let keep_params = &KeepParams::all();
    let rules = SplitRules {
        schema: None,
        keep_params,
        times: TimeRules { accept_late: std::time::Duration::MAX, ..TimeRules::default() },
        shards: config().shards,
    };
    for block in &split(&batch, &rules, now()).unwrap().blocks {
        for node in &cluster.nodes {
            node.apply(block);
        }
    }
    cluster
}

fn with_filter(field: &str, how: &str, url: &str) -> Value {
    json!({"site": "s.de", "filters": [{"dimension": field, how: [url]}]})
}

#[tokio::test(start_paused = true)]
async fn a_url_keeps_the_parameters_that_it_is_stored_with() {
    let cluster = filled().await;
    for field in ["url", "previous_url"] {
        for (how, url, rows) in [
            ("in", "/list?page=2", json!([[2]])),
            ("notIn", "/list?page=2", json!([[7]])),
            ("in", "https://www.s.de/list?page=2&utm_source=x", json!([[2]])),
            ("in", "/list?ref=mail", json!([[5]])),
            ("in", "/list?page=3", json!([])),
            ("in", "/?p=1", json!([])),
            ("in", "https://s.de/?page_id=9", json!([])),
            ("in", "/about?page=2", json!([])),
            ("in", "/about?x=1", json!([[1]])),
            ("in", "/?ref=mail&utm_source=x", json!([[1]])),
        ] {
            let answer = cluster.query(&with_filter(field, how, url)).await;
            assert_eq!(
                (&answer["rows"], &answer["facts"]["complete"]),
                (&rows, &json!(true)),
                "{field} {how} {url}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_parameter_that_can_be_stored_needs_a_lookup() {
    let cluster = filled().await;
    cluster.query(&with_filter("url", "in", "/list?utm_source=x")).await;
    let calls = cluster.nodes[0].take_calls();
    assert_eq!(calls.iter().filter(|call| **call == NodeCall::Partial).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_lookup_without_an_answer_is_reported() {
    let cluster = filled().await;
    for node in &cluster.nodes {
        node.set_behavior(Behavior::HangsOn(NodeCall::Partial));
    }
    let facts = cluster.query(&with_filter("url", "in", "/list?page=2")).await["facts"].take();
    assert!(facts["missing"].to_string().contains("stored with its parameters"), "{facts}");
}

#[tokio::test(start_paused = true)]
async fn a_search_without_an_end_looks_up_its_urls() {
    let cluster = filled().await;
    let (status, body) = cluster
        .request(Method::GET, "/v1/events?site=s.de&filter=url%3D/list%3Fpage%3D2", String::new())
        .await;
    let body = String::from_utf8(body).unwrap();
    assert!(status == 200 && body.contains(r#""complete":true"#), "{status}: {body}");
}
