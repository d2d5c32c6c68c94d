//! Headline tests, from an editor's request to the script of an edge and back.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::rig::{NOW, PAGE, TestEdge};
use crate::answers::newsroom::post;
use crate::answers::notes::{delete, listed};
use serde_json::{Value, json};
use std::time::Duration;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::members::until;

const SITE: &str = "shop.example";
const TESTS: &str = "/v1/headline-tests?site=shop.example";

async fn until_script_has(rig: &TestEdge, headlines: Value) {
    until("the script has the headlines", WAIT_TIMEOUT, || async {
        let reply = rig.get("/headlines.js?site=www.shop.example").send().await.unwrap();
        let script = reply.text().await.unwrap();
        let settings = script.rsplit_once("})(").unwrap().1.trim_end().trim_end_matches(");");
        let settings: Value = serde_json::from_str(settings).unwrap();
        (settings["tests"][0]["headlines"] != headlines).then(|| settings.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_headline_with_more_reading_beats_the_one_with_more_clicks() {
    let rig = TestEdge::start().await;
    let cluster = rig.cluster.as_ref().unwrap();
    post(cluster, &[json!({ "site": SITE, "url": "/ferry" })]).await;
    for (request, field) in [
        (json!({ "url": "/", "headlines": ["New"] }), "url"),
        (json!({ "url": "/ferry", "headlines": [] }), "headlines"),
        (json!({ "url": "/ferry", "headlines": ["1", "2", "3", "4", "5"] }), "headlines"),
        (json!({ "url": "/ferry", "headlines": ["New", "é".repeat(201)] }), "headlines[1]"),
        (json!({ "url": "/ferry", "title": "Own", "headlines": [" Own\n"] }), "headlines[0]"),
    ] {
        let (status, reply) = cluster.http.post(TESTS, request.to_string()).await;
        assert!(status == 400 && reply["field"] == field, "{request}: {reply}");
    }
    let request =
        json!({ "url": "https://shop.example/ferry", "title": "Own", "headlines": ["Last\nferry", "Bait"] });
    let (_, reply) = cluster.http.post(TESTS, request.to_string()).await;
    let headline =
        |text: &str, label: &str, share: u32| json!({ "text": text, "label": label, "share": share });
    let even = [
        headline("", "1.A Own", 33),
        headline("Last ferry", "1.B Last ferry", 33),
        headline("Bait", "1.C Bait", 33),
    ];
    until_script_has(&rig, json!(even)).await;

    let mut events = Vec::new();
    for (label, counts) in [
        ("1.A Own", [300, 20, 10]),
        ("1.B Last ferry", [300, 60, 50]),
        ("1.C Bait", [300, 120, 5]),
        ("1.Z Made up", [1, 1, 500]),
    ] {
        for (kind, count) in ["headline_seen", "headline_click", "headline_read"].into_iter().zip(counts) {
            events.extend(vec![
                json!({ "site": SITE, "url": "/", "kind": kind, "dimensions": { "visit_headline": label } });
                count
            ]);
        }
    }
    post(cluster, &events).await;
    rig.clock.set(NOW.plus(Duration::from_mins(7)));
    until_script_has(&rig, json!([headline("Last ferry", "", 100)])).await;
    let test = &listed(cluster, TESTS).await["tests"][0];
    assert_eq!(
        json!([test["outcome"], test["winner"], test["headlines"][1]["chance"]]),
        json!(["winner", 1, 100])
    );

    delete(cluster, TESTS, &reply["tests"][0]["id"]).await;
    until_script_has(&rig, Value::Null).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_headline_follows_its_reader_until_the_next_story() {
    let story = |path: &str, headline: Option<&str>| json!({ "url": format!("{PAGE}{path}"), "dimensions": { "published_at": "2024-03-12", "visit_headline": headline } });
    let page = |path: &str, kind: &str| json!({ "url": format!("{PAGE}{path}"), "kind": kind });
    for has_storage in [false, true] {
        let rig = TestEdge::start().await;
        let mut steps = Vec::new();
        let visit = [
            story("/1", Some("1.B New")),
            story("/1", None),
            page("/2", "view"),
            page("/3", "share"),
            story("/4", None),
            page("/5", "share"),
        ];
        for mut event in visit {
            let mut post = json!({ "site": SITE });
            if has_storage {
                event["session"] = json!({ "id": "a", "ms": 0 });
                post["trail"] = json!({ "steps": steps });
            }
            post["events"] = json!([event]);
            TestEdge::status(rig.beacon(&post)).await;
            steps.extend((event["kind"] != "share").then_some(event));
        }
        until("the last event is counted", WAIT_TIMEOUT, || async {
            let shares = json!(rig.rows(4, &["views", "shares"], &[]).await);
            (shares != json!([[4, 2]])).then(|| shares.to_string())
        })
        .await;
        let mut rows = rig.rows(4, &["views", "shares"], &["url", "visit_headline"]).await;
        rows.sort_by_key(|row| json!(row).to_string());
        let expected = json!([
            ["/1", "1.B New", 2, 0],
            ["/2", "1.B New", 1, 0],
            ["/3", "1.B New", 0, 1],
            ["/4", "", 1, 0],
            ["/5", "", 0, 1]
        ]);
        assert_eq!(json!(rows), expected, "storage: {has_storage}");
    }
}
