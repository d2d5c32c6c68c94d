//! Pages that are not views, copies of a site, and readers behind a CDN.

use super::rig::{CHROME, PAGE, TestEdge, view};
use reqwest::{RequestBuilder, StatusCode};
use serde_json::{Value, json};
use tidemark_edge::PlaceDetail;

async fn send(request: RequestBuilder) {
    let reply = request.send().await.unwrap();
    assert!(reply.status().is_success(), "{:?}", reply.text().await);
}

fn post_from(rig: &TestEdge, origin: &str, path: &str, body: &Value) -> RequestBuilder {
    rig.client
        .post(rig.url(path))
        .body(body.to_string())
        .header("origin", origin)
        .header("user-agent", CHROME)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_page_that_a_reader_saw_is_a_view_at_any_door() {
    let rig = TestEdge::start().await;
    let pixel = "/t.gif?site=shop.example&url=/a";
    let matomo = "/matomo.php?rec=1&url=https://shop.example/a";
    for (name, value) in
        [("sec-purpose", "prefetch;prerender"), ("x-moz", "prefetch"), ("x-purpose", "preview")]
    {
        for request in [rig.get(pixel), rig.get(matomo), rig.beacon(&view("/a"))] {
            send(request.header(name, value)).await;
        }
    }
    send(rig.get(&format!("{pixel}&status=404"))).await;
    send(rig.get(&format!("{matomo}&action_name=Page+not+found"))).await;
    send(rig.beacon(&json!({"site": "shop.example", "events": [{"url": "/a", "status": 410}]}))).await;
    send(rig.beacon(&view("/a?preview=true"))).await;
    send(rig.beacon(&view("/a"))).await;
    let rows = rig.rows(1, &["requests", "visitors"], &["request", "status"]).await;
    assert_eq!(
        json!(rows),
        json!([["prefetch", "", 9, 0], ["error", "4xx", 3, 0], ["page", "", 1, 1], ["preview", "", 1, 0]])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_of_a_site_are_the_site_and_copies_of_others_are_refused() {
    let rig = TestEdge::start().await;
    let translated = "https://www-shop-example.translate.goog";
    let archive = "https://web.archive.org";
    let archived = format!("{archive}/web/2024/{PAGE}");
    for (origin, home) in [(translated, translated), (archive, &archived)] {
        let event = json!({"url": format!("{home}/storm?_x_tr_sl=en"), "referrer": format!("{home}/")});
        // Without `data-site`, the tracker names the host of its page.
        for site in ["shop.example", &origin["https://".len()..]] {
            let post = json!({"site": site, "events": [event]});
            let reply = post_from(&rig, origin, "/v1/collect", &post).send().await.unwrap();
            assert_eq!(reply.status(), StatusCode::NO_CONTENT);
            assert_eq!(reply.headers()["access-control-allow-origin"], origin);
        }
        let plausible = json!({"name": "pageview", "url": event["url"], "referrer": event["referrer"]});
        send(post_from(&rig, origin, "/api/event", &plausible)).await;
        let foreign = view(&format!("{home}/storm").replace("shop", "else"));
        let foreign = post_from(&rig, &origin.replace("shop", "else"), "/v1/collect", &foreign);
        assert_eq!(TestEdge::status(foreign).await, StatusCode::FORBIDDEN);
    }
    let rows = rig.rows(6, &["views"], &["site", "url", "channel", "previous_url"]).await;
    assert_eq!(json!(rows[0]), json!(["shop.example", "/storm", "internal", "/", 6]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cdn_tells_readers_and_their_places_only_if_it_is_trusted() {
    for (header, detail, expected) in [
        ("CF-Connecting-IP", PlaceDetail::City, json!([["US", "US-CA", "Fresno", 3]])),
        ("CF-Connecting-IP", PlaceDetail::Subdivision, json!([["US", "US-CA", "", 3]])),
        ("CF-Connecting-IP", PlaceDetail::None, json!([["", "", "", 3]])),
        ("", PlaceDetail::City, json!([["JP", "", "", 1]])),
    ] {
        let rig =
            TestEdge::start_with(|config| (config.client, config.places) = (header.parse().ok(), detail))
                .await;
        for reader in 1..=3 {
            let post = rig.beacon(&view("/a")).header("x-forwarded-for", "198.51.100.1");
            let post = post.header("cf-connecting-ip", format!("203.0.113.{reader}"));
            send(
                post.header("cf-ipcountry", "US")
                    .header("cf-region-code", "CA")
                    .header("cf-ipcity", "Fresno"),
            )
            .await;
        }
        assert_eq!(json!(rig.rows(3, &["visitors"], &["country", "subdivision", "city"]).await), expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ignored_addresses_are_those_of_visitors_and_not_of_a_server_that_posts_for_them() {
    let rig =
        TestEdge::start_with(|config| config.ignore_addresses = vec!["127.0.0.0/8".parse().unwrap()]).await;
    send(rig.beacon(&view("/staff"))).await;
    send(rig.get("/matomo.php?rec=1&url=https://shop.example/staff")).await;
    let events =
        json!([{"url": "/staff", "address": "127.0.0.9"}, {"url": "/reader", "address": "203.0.113.7"}]);
    send(rig.beacon(&json!({"site": "shop.example", "events": events}))).await;
    assert_eq!(json!(rig.rows(1, &["requests"], &["url"]).await), json!([["/reader", 1]]));
    assert_eq!(rig.refused("ignored_address").await, 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_feeds_of_google_are_sources_of_their_own() {
    let rig = TestEdge::start().await;
    for referrer in [
        "android-app://com.google.android.googlequicksearchbox/",
        "https://www.googleapis.com/auth/chrome-content-suggestions",
        "https://discover.google.com/",
    ] {
        send(rig.beacon(&json!({"site": "shop.example", "events": [{"url": "/", "referrer": referrer}]})))
            .await;
    }
    let rows = rig.rows(3, &["views"], &["source"]).await;
    assert_eq!(json!(rows[..2]), json!([["Google Discover", 2], ["Google app", 1]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reply_names_values_that_are_not_finite() {
    let rig = TestEdge::start().await;
    let body = r#"{"site":"shop.example","events":[{"url":"/","values":{"bytes":NaN,"load_ms":-Infinity,"visit_ms":null,"engaged_ms":7}}]}"#;
    let reply = rig.client.post(rig.url("/v1/collect")).body(body).send().await.unwrap();
    assert_eq!(reply.headers()["x-tidemark-ignored"], "bytes, load_ms");
    assert_eq!(json!(rig.rows(1, &["engaged_ms"], &[]).await), json!([[7]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_own_dimension_counts_and_no_reply_calls_it_ignored() {
    let rig = TestEdge::start().await;
    let event = json!({"site": "shop.example", "url": "/", "dimensions": {"plan": "yearly"}});
    let reply = rig.beacon(&json!({"site": "shop.example", "events": [event]})).send().await.unwrap();
    assert_eq!(reply.headers().get("x-tidemark-ignored"), None);
    let (_, reply) = rig.cluster.as_ref().unwrap().http.post("/v1/events", event.to_string()).await;
    assert_eq!(reply["ignored"], json!([]));
    assert_eq!(json!(rig.rows(2, &["views"], &["more.plan"]).await), json!([["yearly", 2]]));
}
