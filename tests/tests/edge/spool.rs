//! Posts that cannot go to a node at once.

use super::rig::{CHROME, NOW, TestEdge, code, view};
use reqwest::StatusCode;
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use tidemark_edge::Sites;
use tidemark_model::data::frames::dictionary::mix;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::clusters::processes::free_port;
use tidemark_tests::http::until_ready;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_spool_answers_with_retry_after_and_retried_events_count_once() {
    let mut rig = TestEdge::start_with(|config| config.spool_limit_bytes = 256 << 10).await;
    rig.cluster.as_mut().unwrap().lose_node(0).await;
    let post = |n: u64| {
        // Long URLs that the spool cannot compress.
        let word = |number: u64| format!("/{:016x}", mix(n << 32 | number));
        let url = |event: u64| (0..12).map(|at| word(event << 8 | at)).collect::<String>();
        let events: Vec<Value> = (0..100).map(|event| json!({"url": url(event)})).collect();
        json!({"site": "shop.example", "id": n.to_string(), "events": events})
    };
    let mut sent = 0;
    loop {
        let status = TestEdge::status(rig.beacon(&post(sent)).timeout(WAIT_TIMEOUT)).await;
        sent += 1;
        if status == StatusCode::SERVICE_UNAVAILABLE {
            break;
        }
        assert_eq!(status, StatusCode::NO_CONTENT);
        assert!(sent < 100, "a spool of 256 KiB has 2 MB of URLs");
        rig.clock.set(NOW.plus(Duration::from_secs(10 * sent)));
    }
    // The outcome of the last post is unknown: it is neither accepted nor started again.
    let last = post(sent - 1);
    for refused in [rig.beacon(&last), rig.beacon(&view("/new")), rig.get("/readyz")] {
        let reply = refused.send().await.unwrap();
        assert_eq!(reply.status(), StatusCode::SERVICE_UNAVAILABLE);
        let is_post = reply.url().path() == "/v1/collect";
        assert_eq!(reply.headers().contains_key("retry-after"), is_post);
        let reply: Value = reply.json().await.unwrap();
        let message = reply["message"].as_str().unwrap();
        assert!(message.starts_with("the spool is full ("), "{message}");
        assert_eq!(reply["code"], "unavailable");
    }
    assert_eq!(rig.metric("tidemark_edge_spool_full").await, 1);
    rig.cluster.as_mut().unwrap().start_node(0).await;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while TestEdge::status(rig.beacon(&last)).await != StatusCode::NO_CONTENT {
        assert!(Instant::now() < deadline, "the edge does not go on");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(TestEdge::status(rig.get("/readyz")).await, StatusCode::OK);
    rig.rows(100 * sent, &["views"], &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_site_leaves_a_part_of_the_spool_to_others_in_an_outage() {
    let mut rig = TestEdge::start_with(|config| {
        config.sites = Sites::parse(["shop.example", "other.example=*"]).unwrap();
        config.spool_limit_bytes = 512 << 10;
        config.address_rate = 1_000_000;
    })
    .await;
    rig.cluster.as_mut().unwrap().lose_node(0).await;
    let other = json!({"site": "other.example", "events": [{"url": "/"}]});
    assert_eq!(TestEdge::status(rig.beacon(&other)).await, StatusCode::NO_CONTENT);
    let mut accepted = 0;
    let refusal = loop {
        let events =
            Vec::from_iter((0..5).map(|n| json!({"url": format!("/{accepted}-{n}-{}", "v".repeat(1_000))})));
        let reply = rig.beacon(&json!({"site": "shop.example", "events": events})).send().await.unwrap();
        if reply.status() != StatusCode::NO_CONTENT {
            break code(reply).await;
        }
        accepted += 5;
    };
    assert_eq!(refusal, (503, "unavailable".to_owned()));
    assert_eq!(TestEdge::status(rig.beacon(&other)).await, StatusCode::NO_CONTENT);
    assert_eq!(rig.metric("tidemark_edge_spool_full").await, 1);

    rig.cluster.as_mut().unwrap().start_node(0).await;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while TestEdge::status(rig.beacon(&view("/again"))).await != StatusCode::NO_CONTENT {
        assert!(Instant::now() < deadline, "the site stays refused");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    rig.rows(accepted + 3, &["views"], &[]).await;
}

/// Posts beyond a quota until the edge refuses. Returns the number of accepted events, and the refusal.
async fn exceed_quota(sites: &[&str]) -> (TestEdge, u64, (u16, String)) {
    let clock = TestClock::at(NOW);
    // The clock stands still, so each site has only its burst.
    let cluster =
        Cluster::start(1, 4, clock.clone(), |node, _| node.site_quotas.events_per_second = 10).await;
    let rig = TestEdge::start_on(cluster.url(0), Some(cluster), clock, |config| {
        config.sites = Sites::parse(sites.iter().copied()).unwrap();
        config.spool_limit_bytes = 512 << 10;
        config.address_rate = 1_000_000;
    })
    .await;
    tidemark_tests::http::until_ready(&[rig.edge.address().to_string()]).await;
    let mut accepted = 0;
    let refusal = loop {
        let events =
            Vec::from_iter((0..10).map(|n| json!({"url": format!("/{accepted}-{n}-{}", "v".repeat(1_000))})));
        let reply = rig.beacon(&json!({"site": "shop.example", "events": events})).send().await.unwrap();
        if reply.status() != StatusCode::NO_CONTENT {
            break code(reply).await;
        }
        accepted += 10;
    };
    (rig, accepted, refusal)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_site_of_an_edge_has_the_whole_spool_beyond_its_quota() {
    assert_eq!(exceed_quota(&["shop.example"]).await.2, (503, "unavailable".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_over_its_quota_leaves_half_of_the_spool_to_others() {
    let (mut rig, accepted, refusal) = exceed_quota(&["shop.example", "other.example=*"]).await;
    assert_eq!(refusal, (429, "site_rate".to_owned()));
    let other = json!({"site": "other.example", "events": [{"url": "/"}]});
    let other = rig.client.post(rig.url("/v1/collect")).json(&other).header("user-agent", CHROME);
    assert_eq!(
        TestEdge::status(other.header("origin", "https://elsewhere.example")).await,
        StatusCode::NO_CONTENT
    );

    let cluster = rig.cluster.as_mut().unwrap();
    cluster.stop_node(0).await;
    cluster.start_node_with(0, |node| node.site_quotas.events_per_second = 0).await;
    rig.rows(accepted + 1, &["views"], &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_without_a_node_answers_with_retry_after() {
    let nobody = format!("http://127.0.0.1:{}", free_port());
    let rig = TestEdge::start_on(nobody, None, TestClock::at(NOW), |_| {}).await;
    assert_eq!(TestEdge::status(rig.get("/readyz")).await, StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(TestEdge::status(rig.get("/healthz")).await, StatusCode::OK);
    let reply = rig.beacon(&view("/a")).send().await.unwrap();
    assert_eq!(reply.headers()["retry-after"], "1");
    assert_eq!(code(reply).await, (503, "unavailable".to_owned()));
}

#[tokio::test]
async fn an_edge_does_not_acknowledge_a_site_whose_region_it_cannot_reach() {
    let clock = TestClock::at(NOW);
    let cluster = Cluster::start(1, 4, clock.clone(), |node, _| {
        node.regions.region = Some("us".parse().unwrap());
        node.regions.site_region = vec![("shop.example".to_owned(), "eu".parse().unwrap())];
    })
    .await;
    let rig = TestEdge::start_on(cluster.url(0), Some(cluster), clock, |_| {}).await;
    until_ready(&[rig.edge.address().to_string()]).await;
    let bound = rig.get("/t.gif?site=shop.example&url=/").send().await.unwrap();
    assert_eq!(bound.status(), StatusCode::FORBIDDEN);
    assert!(bound.text().await.unwrap().contains("bound to region eu"));
    assert_eq!(rig.get("/t.gif?site=other.example&url=/").send().await.unwrap().status(), StatusCode::OK);
}

#[tokio::test]
async fn a_batch_age_beyond_the_time_limit_of_a_post_fails_no_post() {
    let rig = TestEdge::start_with(|edge| edge.batch_age = Duration::from_secs(60)).await;
    let reply = rig.beacon(&view("/late")).send().await.unwrap();
    assert!(reply.status().is_success(), "{reply:?}");
}
