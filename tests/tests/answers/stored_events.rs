//! Single events: each is found once in every stage of storage, and followed as it arrives.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_client::QueryClient;
use tidemark_model::data::time::Clock as _;
use tidemark_proto::v1;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::members::until;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::clusters::processes::READY_COORDINATOR;
use tidemark_tests::clusters::single_node::SingleNode;
use tidemark_tests::http::{Http, client};
use tidemark_tests::traffic::history_support::{Counts, DAY, MINUTE, SITE, Stream, advance, noon, quick};

/// Returns all events of a search, page by page, and asserts that the answers are complete and in order.
async fn find_all(http: &Http, parameters: &str, limit: usize) -> Vec<Value> {
    let mut all = Vec::new();
    let mut before = String::new();
    loop {
        let path = format!("/v1/events?site={SITE}&from=-3d&limit={limit}{parameters}{before}");
        let (status, body) = http.get(&path).await;
        let mut reply: Value = serde_json::from_str(&body).unwrap_or_default();
        assert_eq!((status, &reply["missing"]), (200, &Value::Array(Vec::new())), "{path}: {body}");
        let Value::Array(events) = reply["events"].take() else { unreachable!("{reply}") };
        assert!(events.len() <= limit);
        all.extend(events);
        match reply["next"].as_str() {
            Some(next) => before = format!("&before={next}"),
            None => break,
        }
    }
    assert!(all.is_sorted_by(|a, b| a["time"].as_str() >= b["time"].as_str()), "the newest come first");
    let ids: BTreeSet<&str> = all.iter().map(|event| event["id"].as_str().unwrap()).collect();
    assert_eq!(ids.len(), all.len(), "an event is found twice");
    all
}

/// Returns a page of up to 10,000 events.
async fn find(http: &Http, parameters: &str) -> Value {
    let (status, body) = http.get(&format!("/v1/events?site={SITE}&from=-3d&limit=10000{parameters}")).await;
    assert_eq!(status, 200, "{body}");
    serde_json::from_str(&body).unwrap()
}

fn counts(events: &[Value]) -> Counts {
    let mut counts = Counts::new();
    for event in events {
        *counts.entry(event["url"].as_str().unwrap().to_owned()).or_default() += 1;
    }
    counts
}

fn committed(events: &[Value]) -> usize {
    events.iter().filter(|event| event["commit"].as_u64() > Some(0)).count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_event_is_found_once_in_the_journal_in_commits_and_in_compacted_days() {
    let clock = noon();
    let mut cluster = Cluster::start(2, 8, clock.clone(), quick).await;
    cluster.until_history_is_read().await;
    let mut stream = Stream::connect(&cluster.url(0), 1, &clock).await;
    stream.send(300, &[Duration::ZERO]).await;
    stream.acknowledged().await;
    let open = find_all(&cluster.http, "", 70).await;
    assert_eq!((counts(&open), committed(&open)), (stream.all(), 0));

    // Old buckets are committed while they are searched.
    stream.send(900, &[30 * MINUTE, DAY, DAY + MINUTE]).await;
    stream.acknowledged().await;
    let deadline = tokio::time::Instant::now() + WAIT_TIMEOUT;
    loop {
        let found = find_all(&cluster.http, "", 400).await;
        assert_eq!(counts(&found), stream.all());
        if committed(&found) == 900 {
            break;
        }
        assert!(tokio::time::Instant::now() < deadline, "{} events are committed", committed(&found));
    }
    advance(&clock, 10 * MINUTE);
    cluster.until_committed().await;
    let ids = |events: &[Value]| -> BTreeSet<String> {
        events.iter().map(|event| event["id"].as_str().unwrap().to_owned()).collect()
    };
    let before = find_all(&cluster.http, "", 10_000).await;
    assert_eq!(counts(&before), stream.all());
    assert!(ids(&open).is_subset(&ids(&before)), "an event keeps its id");

    for node in 0..2 {
        cluster.stop_node(node).await;
        cluster.start_node_with(node, |node| node.compact_after = Duration::ZERO).await;
    }
    cluster.until_history_is_read().await;
    cluster.until("a day is compacted", |cluster| cluster.metric("tidemark_replaced_days_total") > 0).await;
    let after = find_all(&cluster.http, "", 500).await;
    assert_eq!((ids(&after), counts(&after)), (ids(&before), stream.all()));

    // Event 7 has the visitor 8 and the URL /7.
    let one = find_all(&cluster.http, "&visitor=0000000000000008", 100).await;
    assert_eq!((one.len(), &one[0]["url"]), (1, &Value::from("/7")));
    let url = find_all(&cluster.http, "&filter=url=/7&filter=kind=view", 100).await;
    assert_eq!(url.len() as u64, stream.all()["/7"]);
    assert!(find_all(&cluster.http, "&filter=kind=purchase", 100).await.is_empty());

    for node in 0..2 {
        cluster.stop_node(node).await;
        cluster.start_node_with(node, |node| node.retention.raw = Some(MINUTE)).await;
    }
    cluster.until_history_is_read().await;
    let deadline = tokio::time::Instant::now() + WAIT_TIMEOUT;
    // Nodes learn of the expiry one after the other.
    let older = loop {
        let newest = find(&cluster.http, "").await;
        assert_eq!(newest["missing"], Value::Array(Vec::new()), "the newest events are all there");
        if let Some(next) = newest["next"].as_str() {
            let older = find(&cluster.http, &format!("&before={next}")).await;
            if older["events"].as_array().unwrap().is_empty() {
                break older;
            }
        }
        assert!(tokio::time::Instant::now() < deadline, "no events have expired");
    };
    assert_eq!(older["next"], Value::Null);
    assert!(older["missing"].to_string().contains("no longer kept (--keep-raw)"), "{older}");
    assert_eq!(older["missing"][0]["cause"], "not_kept", "{older}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_gets_the_newest_events_and_then_each_that_arrives() {
    let clock = noon();
    let cluster = Cluster::start(2, 8, clock.clone(), quick).await;
    cluster.until_history_is_read().await;
    let mut stream = Stream::connect(&cluster.url(1), 1, &clock).await;
    stream.send(5, &[Duration::ZERO]).await;
    stream.acknowledged().await;
    let client = QueryClient::connect(&format!("http://{}", cluster.http_address)).await.unwrap();
    let request = v1::EventsRequest { site: SITE.into(), ..v1::EventsRequest::default() };
    let mut replies = client.follow_events(request).await.unwrap();
    let first = replies.next().await.unwrap().unwrap();
    assert_eq!((first.events.len(), first.missing), (5, Vec::new()));
    let mut seen: Vec<v1::StoredEvent> = first.events;
    for events in [1, 40, 3] {
        stream.send(events, &[Duration::ZERO, MINUTE]).await;
        stream.acknowledged().await;
        while (seen.len() as u64) < stream.len() {
            let reply = tokio::time::timeout(WAIT_TIMEOUT, replies.next()).await.unwrap();
            seen.extend(reply.unwrap().unwrap().events);
        }
    }
    let ids: BTreeSet<&str> = seen.iter().map(|event| event.id.as_str()).collect();
    assert_eq!((ids.len(), seen.len() as u64), (seen.len(), stream.len()), "each event comes once");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_gets_late_events_that_are_committed_at_once_or_follow_a_restart() {
    let clock = noon();
    let mut cluster = Cluster::start(1, 2, clock.clone(), |node, coordinator| {
        quick(node, coordinator);
        node.settle = Duration::ZERO;
    })
    .await;
    cluster.until_history_is_read().await;
    let client = QueryClient::connect(&format!("http://{}", cluster.http_address)).await.unwrap();
    let request = v1::EventsRequest { site: SITE.into(), ..v1::EventsRequest::default() };
    let mut replies = client.follow_events(request).await.unwrap();
    let mut seen = replies.next().await.unwrap().unwrap().events;
    for round in 1..=4 {
        if round == 4 {
            crate::forms::support::restart(&mut cluster, 1, |_| {}).await;
        }
        let late = json!({"site": SITE, "url": "/late", "time": clock.now().minus(20 * MINUTE).to_string()});
        assert_eq!(cluster.http.post("/v1/events", json!([late]).to_string()).await.1["accepted"], 1);
        let arrival = async {
            while seen.len() < round {
                seen.extend(replies.next().await.unwrap().unwrap().events);
            }
        };
        tokio::time::timeout(WAIT_TIMEOUT, arrival).await.unwrap();
    }
    let ids: BTreeSet<&str> = seen.iter().map(|event| event.id.as_str()).collect();
    assert_eq!((ids.len(), seen.len()), (4, 4));
}

#[tokio::test]
async fn a_file_of_events_says_if_the_limit_has_cut_it() {
    let node = SingleNode::start(&[]).await;
    let http = node.http();
    http.until_complete().await;
    http.post("/v1/events", r#"{"site": "a.example", "events": [{"url": "/a"}, {"url": "/b"}, {}, {}]}"#)
        .await;
    let address = node.process.address(READY_COORDINATOR);
    for route in ["events", "events/refused"] {
        for (limit, is_cut) in [(1, "true"), (3, "false")] {
            let url = format!("http://{address}/v1/{route}?site=a.example&format=csv&limit={limit}");
            // Copies of rejected events are written in the background.
            until("the header", WAIT_TIMEOUT, || async {
                let reply = client(&address).get(&url).send().await.unwrap();
                (reply.headers()["x-tidemark-truncated"] != is_cut).then(|| url.clone())
            })
            .await;
        }
    }
}
