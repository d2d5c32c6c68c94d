//! A cluster merges the hours of a large day while it is still running, and gives the same answers from their parts.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::support::{ask_all, assert_same_answers, clock, days_before, relax_timeouts};
use serde_json::{Value, json};
use std::time::Duration;
use tidemark_history::store::retry::SplitMix64;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::members::until;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::traffic::history_support::advance;

const MINUTE: Duration = Duration::from_secs(60);
const SMALL: &str = "7.example";

fn events(midnight: EventTime) -> Vec<Value> {
    let mut random = SplitMix64::new(1);
    let event = |at: u32| {
        json!({
            "site": format!("{}.example", if at.is_multiple_of(3) { 0 } else { at % 80 }),
            "url": format!("/{}", random.next() % 20),
            "time": midnight.plus(at / 240 * 20 * MINUTE).to_string(),
            "visitor": (random.next() % 90).to_string(),
            "dimensions": { "device": (random.next() % 3).to_string() },
        })
    };
    (0..9 * 240).map(event).collect()
}

fn questions(midnight: EventTime) -> Vec<Value> {
    let mut questions = Vec::new();
    for site in ["0.example", SMALL, "*"] {
        for (from, to, granularity) in [(0, 1_440, "all"), (15, 130, "all"), (0, 180, "1h"), (35, 145, "1m")]
        {
            let [from, to] = [from, to].map(|minutes: u32| midnight.plus(minutes * MINUTE).to_string());
            for group_by in [&[][..], &["url"], &["device"]] {
                questions.push(json!({"site": site, "from": from, "to": to, "granularity": granularity, "groupBy": group_by, "measures": ["views", "visitors"]}));
            }
        }
    }
    questions
}

/// Returns the number of cold tables that all nodes together open for a question.
async fn opened_parts(cluster: &Cluster, question: &Value) -> u64 {
    let (_, reply) = cluster.http.post("/v1/explain", question.to_string()).await;
    let steps = reply["plan"].as_array().unwrap().iter().filter(|step| step["name"] == "store: cold tables");
    steps.map(|step| step["counts"]["files"].as_u64().unwrap()).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_reads_the_one_part_that_a_small_site_has_of_each_merged_hour() {
    let clock = clock();
    let midnight = days_before(clock.now(), 0);
    advance(&clock, 175 * MINUTE);
    let cluster = Cluster::start(3, 8, clock.clone(), |node, coordinator| {
        relax_timeouts(node, coordinator);
        node.compact_after = 60 * MINUTE;
        node.merged_events = 300;
    });
    let cluster = cluster.await;
    cluster.http.post("/v1/events", json!(events(midnight)).to_string()).await;
    cluster.until_committed().await;
    let questions = questions(midnight);
    let (expected, _) = ask_all(&cluster.http, &questions).await;
    // The first two hours become due, and the third stays in memory.
    advance(&clock, 61 * MINUTE);
    let small = questions.iter().find(|question| question["site"] == SMALL).unwrap();
    let is_merged = || async {
        Some(opened_parts(&cluster, small).await).filter(|&parts| parts != 2).map(|parts| parts.to_string())
    };
    until("each hour is one part", WAIT_TIMEOUT, is_merged).await;
    assert!(assert_same_answers(&cluster.http, &questions, &expected).await.contains("events"));
}
