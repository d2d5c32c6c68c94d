//! Values of senders stay theirs.

use super::rig::{NOW, TestEdge};
use reqwest::StatusCode;
use serde_json::{Value, json};
use std::sync::Arc;
use tidemark_model::data::schema::Schema;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};

async fn post(rig: &TestEdge, events: Value) {
    let post = rig.beacon(&json!({"site": "shop.example", "events": events}));
    let post = post
        .header("cf-connecting-ip", "203.0.113.7")
        .header("cf-ipcountry", "US")
        .header("cf-region-code", "CA");
    assert_eq!(TestEdge::status(post).await, StatusCode::NO_CONTENT);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dimensions_are_stored_as_sent_and_found_in_both_forms() {
    let rig = TestEdge::start().await;
    let cases = [
        ("author", "García Márquez, Gabriel José", "Gabriel José"),
        ("author", "Ann Lee and Bo Chen", "Bo Chen"),
        ("author", "Cy Diaz, Di Eng", "Di Eng"),
        ("author", "by design", "design"),
        ("published_at", "2024-03-12", "2024-03-12T00:00:00Z"),
        ("title", "Q&amp;A | Shop", "Q&A"),
        ("title", "Page not found - how to fix it | Shop", "Page not found - how to fix it"),
    ];
    post(&rig, json!(cases.map(|(name, sent, _)| json!({"url": "/a", "dimensions": {name: sent}})))).await;
    rig.rows(7, &["views"], &[]).await;
    let http = &rig.cluster.as_ref().unwrap().http;
    let (_, stored) = http.get("/v1/events?site=shop.example&from=-1h").await;
    for (name, sent, normal) in cases {
        assert!(stored.contains(&json!(sent).to_string()), "{sent} in {stored}");
        for value in [sent, normal] {
            let filters = json!([{"dimension": name, "in": [value]}]);
            let rows = http
                .rows(json!({"site": "*", "from": "-1h", "measures": ["views"], "filters": filters}))
                .await;
            assert_eq!(json!(rows), json!([[1]]), "{value}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_title_that_a_script_has_read_from_its_page_is_markup() {
    let rig = TestEdge::start().await;
    let matomo = "/matomo.php?rec=1&url=https://shop.example/a&action_name=Tea+-+Shop";
    for request in [rig.get(matomo), rig.get(matomo).header("referer", "https://shop.example/")] {
        assert!(TestEdge::status(request).await.is_success());
    }
    assert_eq!(json!(rig.rows(2, &["views"], &["title"]).await), json!([["Tea", 1], ["Tea - Shop", 1]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_kinds_than_views_count_on_previews_and_error_pages() {
    let rig = TestEdge::start().await;
    let preview = "/shop?preview=true";
    let events = json!([
        {"url": preview},
        {"url": preview, "kind": "share"},
        {"url": "/shop?_rsc=1", "kind": "share", "status": 404},
        {"url": preview, "kind": "purchase", "values": {"revenue_cents": 500}},
        {"url": preview, "kind": "engage", "values": {"engaged_ms": 7}},
        // The tracker's engaged time is a part of its view.
        {"url": preview, "kind": "engage", "values": {"engaged_ms": 100}, "markup": {}},
        {"url": "/shop"},
    ]);
    post(&rig, events).await;
    assert_eq!(
        json!(rig.rows(1, &["shares", "revenue_cents", "engaged_ms"], &[]).await),
        json!([[2, 500, 7]])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_default_name_that_is_the_users_own_has_only_the_users_values() {
    let own = ["tag", "subdivision", "visit_entry", "visit_story", "loyalty"];
    let schema = Arc::new(Schema::default().with_own_defaults(&own.map(str::to_owned)));
    let clock = TestClock::at(NOW);
    let cluster = Cluster::start(1, 1, clock.clone(), |node, coordinator| {
        node.schema = Arc::clone(&schema);
        coordinator.schema = Arc::clone(&schema);
    })
    .await;
    let rig = TestEdge::start_on(cluster.url(0), Some(cluster), clock, |config| {
        config.client = "cf-connecting-ip".parse().ok()
    })
    .await;
    let rig = rig.ready().await;
    let markup = json!({"meta": [["keywords", "sea"], ["article:published_time", "2024-03-12"]]});
    let session = json!({"id": "x", "ms": 0, "loyalty": "loyal"});
    let tracked =
        json!({"url": "/a", "markup": markup, "session": session, "dimensions": {"loyalty": "loyal"}});
    let mut events = vec![tracked; 2];
    let dimensions = json!({"tag": "v2", "subdivision": "North", "visit_entry": "door", "loyalty": "loyal"});
    events.push(json!({"url": "/a", "markup": markup, "dimensions": dimensions}));
    post(&rig, json!(events)).await;
    assert_eq!(
        json!(rig.rows(3, &["views"], &own).await),
        json!([["", "", "", "", "", 2], ["v2", "North", "door", "", "loyal", 1]])
    );
}
