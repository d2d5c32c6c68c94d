//! Senders and events that share an edge, and must not affect each other.

use super::rig::{NOW, TestEdge, view};
use reqwest::StatusCode;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_same_markup_is_also_that_of_an_event_that_does_not_count() {
    let rig =
        TestEdge::start_with(|config| config.ignore_addresses = vec!["192.0.2.0/24".parse().unwrap()]).await;
    let markup = |title: &str| json!({"meta": [["og:title", title]]});
    let post = json!({"site": "shop.example", "events": [
        {"url": "/a", "markup": markup("A")},
        {"url": "/b", "markup": markup("B"), "values": {"position": "intro"}},
        {"url": "/b", "markup": "same", "time": "noon"},
        {"url": "/b", "markup": "same"},
        {"url": "/c", "markup": markup("C"), "address": "192.0.2.1"},
        {"url": "/c", "markup": "same"},
        {"url": "/d", "markup": markup("D"), "kind": "BROKEN"},
        {"url": "/d", "markup": "same"},
    ]});
    let body = post.to_string().replace("BROKEN", r#"say "hi""#);
    assert_eq!(TestEdge::status(rig.beacon(&post).body(body)).await, StatusCode::OK);
    let rows = rig.rows(4, &["views"], &["url", "title"]).await;
    assert_eq!(json!(rows), json!([["/a", "A", 1], ["/b", "B", 1], ["/c", "C", 1], ["/d", "", 1]]));
}

/// Posts a view for each author. Returns true if the reply says that an author was replaced.
async fn is_capped(rig: &TestEdge, site: &str, address: &str, authors: std::ops::Range<u32>) -> bool {
    let events: Vec<Value> =
        authors.map(|at| json!({"url": "/", "dimensions": {"author": format!("a{at}")}})).collect();
    let post = rig.client.post(rig.url("/v1/collect")).json(&json!({"site": site, "events": events}));
    let reply = post.header("x-forwarded-for", address).send().await.unwrap();
    assert_eq!(reply.status(), StatusCode::NO_CONTENT);
    reply.headers().get("x-tidemark-ignored").is_some_and(|names| names == "author")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_address_with_a_rate_brings_a_limited_number_of_new_values() {
    for (rate, has_limit) in [(100, true), (0, false)] {
        let rig = TestEdge::start_with(|config| {
            config.trusted_proxies = Some(1);
            config.address_rate = rate;
            config.visitor = tidemark_edge::VisitorMode::None;
        })
        .await;
        for (seconds, site, address, authors, expected) in [
            (0, "shop.example", "192.0.2.1", 0..1_000, false),
            (10, "shop.example", "192.0.2.1", 1_000..2_000, false),
            (20, "shop.example", "192.0.2.1", 2_000..2_001, has_limit),
            (20, "shop.example", "192.0.2.1", 2_001..2_004, has_limit),
            (20, "other.example", "192.0.2.1", 3_000..3_001, false),
            (20, "shop.example", "192.0.2.2", 4_000..4_001, false),
            (20, "shop.example", "192.0.2.1", 4_000..4_001, false),
            (300, "shop.example", "192.0.2.1", 5_000..5_001, false),
        ] {
            rig.clock.set(NOW.plus(Duration::from_secs(seconds)));
            assert_eq!(is_capped(&rig, site, address, authors.clone()).await, expected, "{authors:?}");
        }
        let rows = rig.rows(2_008, &["views"], &["author"]).await;
        assert_eq!(rows.contains(&vec![json!("(other)"), json!(4)]), has_limit);
        assert_eq!(rig.metric("tidemark_edge_values_capped_total").await, if has_limit { 4 } else { 0 });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_is_repeated_for_one_site_counts_once_for_the_other() {
    let rig = TestEdge::start_with(|config| config.site_rate = 2).await;
    is_capped(&rig, "other.example", "192.0.2.1", 0..4).await;
    let both = json!({"n": "pageview", "u": "/", "d": "shop.example,other.example"});
    for (seconds, status) in [(0, 429), (0, 429), (1, 202)] {
        rig.clock.set(NOW.plus(Duration::from_secs(seconds)));
        assert_eq!(TestEdge::status(rig.client.post(rig.url("/api/event")).json(&both)).await, status);
    }
    assert_eq!(rig.metric("tidemark_edge_events_taken_total").await, 4 + 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn incomplete_bodies_have_a_limit_and_block_no_other_post() {
    let rig = TestEdge::start_with(|config| config.max_body_bytes = 1_000).await;
    // The address may hold 256 of these halves.
    let half = format!("POST /e HTTP/1.1\r\nHost: edge\r\nContent-Length: 1000\r\n\r\n{:500}", "{");
    let mut replies = tokio::task::JoinSet::new();
    for _ in 0..257 {
        let mut stream = TcpStream::connect(rig.edge.address()).await.unwrap();
        stream.write_all(half.as_bytes()).await.unwrap();
        replies.spawn(async move {
            let mut start = [0; 12];
            stream.read_exact(&mut start).await.unwrap();
            start
        });
    }
    assert_eq!(&replies.join_next().await.unwrap().unwrap(), b"HTTP/1.1 503");
    assert_eq!(TestEdge::status(rig.beacon(&view("/a"))).await, StatusCode::NO_CONTENT);
    assert_eq!((rig.refused("slow").await, rig.refused("unavailable").await), (0, 1));
}
