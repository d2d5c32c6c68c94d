//! Invalid posts and events, and their valid neighbours.

use super::rig::{NOW, TestEdge, code};
use reqwest::StatusCode;
use serde_json::{Value, json};
use tidemark_model::data::events::event::{DEFAULT_ACCEPT_LATE, MAX_VALUE};
use tidemark_model::data::time::EventTime;
use tidemark_tests::http::Http;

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
async fn the_flow_has_an_edge_with_its_last_event_its_refusals_and_its_stop() {
    let flow = async |cluster: &tidemark_tests::clusters::in_process::Cluster| {
        serde_json::from_str::<serde_json::Value>(&cluster.http.get("/v1/flow").await.1).unwrap()
    };
    let rig = TestEdge::start().await;
    let events = json!([{"url": "/"}, {"url": "/", "values": {"bytes": -1}}, 7]);
    for site in ["shop.example", "unknown.example"] {
        rig.beacon(&json!({"site": site, "events": events})).send().await.unwrap();
    }
    let part = |name: &str| json!({"name": name, "count": 1});
    let expected = json!([{
        "address": rig.edge.address().to_string(), "state": "running", "reportAgeMs": null, "lastEventMs": super::rig::NOW.as_unix_ms(),
        "spooledEvents": 0, "isSpoolFull": false,
        "rejectedEvents": [part("negative_value"), part("unreadable")], "refusedRequests": [part("unknown_site")],
    }]);
    let cluster = rig.cluster.as_ref().unwrap();
    tidemark_tests::churn::members::until("the edge has reported", tidemark_tests::WAIT_TIMEOUT, || async {
        let mut edges = flow(cluster).await["edges"].take();
        edges.pointer_mut("/0/reportAgeMs").map(serde_json::Value::take);
        (edges != expected).then(|| edges.to_string())
    })
    .await;
    assert!(
        flow(cluster).await["stages"][1]["explanation"]
            .as_str()
            .unwrap()
            .contains("2 at edges. Edges have refused 1")
    );

    let cluster = rig.stop().await.unwrap();
    crate::access::tenants::until("the edge has stopped", async || {
        flow(&cluster).await["edges"][0]["state"] == "stopped"
    })
    .await;
}
