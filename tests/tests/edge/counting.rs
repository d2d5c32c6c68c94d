//! Accepted requests become events, each of them once.

use super::rig::{PAGE, TestEdge, code, view};
use reqwest::StatusCode;
use serde_json::{Value, json};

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
