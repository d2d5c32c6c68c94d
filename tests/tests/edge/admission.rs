//! Sites, origins, addresses and browsers that may send.

use super::rig::{NOW, PAGE, TestEdge, code, view};
use reqwest::StatusCode;
use serde_json::{Value, json};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_known_sites_and_allowed_origins_are_accepted() {
    let rig = TestEdge::start().await;
    let unknown = json!({"site": "unknown.example", "events": [{"url": "/"}]});
    assert_eq!(code(rig.beacon(&unknown).send().await.unwrap()).await, (403, "unknown_site".to_owned()));
    let other = json!({"site": "other.example", "events": [{"url": "/"}]});
    assert_eq!(code(rig.beacon(&other).send().await.unwrap()).await, (403, "origin".to_owned()));
    let none = json!({"events": [{"url": "/"}]});
    assert_eq!(code(rig.beacon(&none).send().await.unwrap()).await, (400, "malformed".to_owned()));
    let foreign = rig
        .client
        .post(rig.url("/v1/collect"))
        .header("origin", "https://evil.example")
        .body(view("/").to_string());
    let reply = foreign.send().await.unwrap();
    assert!(!reply.headers().contains_key("access-control-allow-origin"));
    assert_eq!(code(reply).await, (403, "origin".to_owned()));
    // A server sends no origin.
    let server = rig
        .client
        .post(rig.url("/v1/collect"))
        .header("content-type", "application/json")
        .body(view("/").to_string());
    assert_eq!(TestEdge::status(server).await, StatusCode::NO_CONTENT);
    assert_eq!(rig.rows(1, &["views"], &["site"]).await, [[json!("shop.example"), json!(1)]]);
    for (reason, times) in [("unknown_site", 1), ("origin", 2), ("malformed", 1), ("site_rate", 0)] {
        assert_eq!(rig.refused(reason).await, times, "{reason}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_preflight_request_gets_the_allowed_origin() {
    let rig = TestEdge::start().await;
    for (origin, may) in [(PAGE, true), ("https://elsewhere.example", true), ("https://evil.example", false)]
    {
        let ask = rig.client.request(reqwest::Method::OPTIONS, rig.url("/v1/collect"));
        let ask = ask.header("origin", origin).header("access-control-request-method", "POST");
        let reply = ask.header("access-control-request-headers", "content-type").send().await.unwrap();
        let allowed =
            reply.headers().get("access-control-allow-origin").map(|allowed| allowed.to_str().unwrap());
        assert_eq!(allowed, may.then_some(origin));
        assert_eq!(reply.headers().contains_key("access-control-allow-headers"), may, "{origin}");
        assert_eq!(reply.headers()["vary"], "Origin");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_address_above_its_rate_limit_gets_retry_after_and_others_are_not_affected() {
    let rig = TestEdge::start_with(|config| {
        config.trusted_proxies = Some(1);
        config.address_rate = 2;
        config.site_rate = 20;
    })
    .await;
    let from = |address: &'static str, post: &Value| rig.beacon(post).header("x-forwarded-for", address);
    for _ in 0..20 {
        assert_eq!(TestEdge::status(from("1.1.1.1", &view("/a"))).await, StatusCode::NO_CONTENT);
    }
    let reply = from("6.6.6.6, 1.1.1.1", &view("/a")).send().await.unwrap();
    assert_eq!(reply.headers()["retry-after"], "1");
    assert_eq!(code(reply).await, (429, "address_rate".to_owned()));
    assert_eq!(TestEdge::status(from("1.1.1.2", &view("/b"))).await, StatusCode::NO_CONTENT);
    rig.clock.set(NOW.plus(Duration::from_secs(1)));
    assert_eq!(TestEdge::status(from("1.1.1.1", &view("/a"))).await, StatusCode::NO_CONTENT);
    // The limit of a site applies to requests from many addresses.
    let many = json!({"site": "shop.example", "events": vec![json!({"url": "/c"}); 60]});
    assert_eq!(TestEdge::status(from("1.1.1.3", &many)).await, StatusCode::NO_CONTENT);
    let reply = from("1.1.1.4", &view("/c")).send().await.unwrap();
    assert_eq!(reply.headers()["retry-after"].to_str().unwrap().parse::<u32>().unwrap(), 2);
    assert_eq!(code(reply).await, (429, "site_rate".to_owned()));
    let elsewhere = json!({"site": "other.example", "events": [{"url": "/"}]});
    let other_site = rig.client.post(rig.url("/v1/collect")).body(elsewhere.to_string());
    assert_eq!(
        TestEdge::status(other_site.header("x-forwarded-for", "1.1.1.4")).await,
        StatusCode::NO_CONTENT
    );
    assert_eq!((rig.refused("address_rate").await, rig.refused("site_rate").await), (1, 1));
    rig.rows(83, &["views"], &["url"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn do_not_track_is_respected_unless_configured_otherwise() {
    for (ignore, counted) in [(false, 1), (true, 3)] {
        let rig = TestEdge::start_with(|config| config.ignore_do_not_track = ignore).await;
        for header in ["dnt", "sec-gpc"] {
            assert_eq!(
                TestEdge::status(rig.beacon(&view("/asked")).header(header, "1")).await,
                StatusCode::NO_CONTENT
            );
        }
        assert_eq!(
            TestEdge::status(rig.beacon(&view("/fine")).header("dnt", "0")).await,
            StatusCode::NO_CONTENT
        );
        rig.rows(counted, &["views"], &["url"]).await;
        assert_eq!(rig.refused("do_not_track").await, 3 - counted);
    }
}
