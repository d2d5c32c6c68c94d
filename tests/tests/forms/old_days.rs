//! Old days stay right after compaction, while late events arrive and settings change.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use super::months::DAILY;
use super::runner::compact;
use super::support::{ask_all, clock, days_before, relax_timeouts, restart, until_files};
use serde_json::{Value, json};
use std::fs::File;
use std::time::{Duration, UNIX_EPOCH};
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::members::until;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::clusters::processes::run;
use tidemark_tests::traffic::history_support::DAY;

/// Posts a click from each previous page.
async fn post_clicks(cluster: &Cluster, time: EventTime, pages: &[usize]) {
    let click = |&page: &usize| json!({"site": DAILY, "url": format!("/{page}"), "time": time.to_string(), "dimensions": {"previous_url": "/".repeat(page)}});
    let clicks: Vec<Value> = pages.iter().map(click).collect();
    assert_eq!(cluster.http.post("/v1/events", json!(clicks).to_string()).await.1["accepted"], pages.len());
}

fn question(day: EventTime) -> Value {
    json!({"site": DAILY, "from": day.to_string(), "to": day.plus(DAY).to_string(), "measures": ["views"]})
}

async fn until_expired(cluster: &Cluster, day: EventTime, views: u64) {
    until("the expiry", WAIT_TIMEOUT, || async {
        let answer = cluster.http.query(question(day)).await;
        let is_named = answer["facts"]["missing"].to_string().contains("is no longer kept");
        (!is_named || answer["rows"][0][0].as_u64().unwrap_or(0) != views).then(|| answer.to_string())
    })
    .await;
}

/// Asserts that each click has a row of its own.
async fn assert_clicks(cluster: &Cluster, day: EventTime, clicks: usize) {
    let mut by_page = question(day);
    by_page["groupBy"] = json!(["previous_url"]);
    let rows = cluster.http.rows(by_page).await;
    assert_eq!(rows.len(), clicks, "{rows:?}");
    assert!(rows.iter().all(|row| row[0] != "(other)" && row[1] == 1), "{rows:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_values_keep_their_names_beside_a_commit_a_compacted_day_and_a_month() {
    let clock = clock();
    let day = days_before(clock.now(), 40);
    let mut cluster = Cluster::start(1, 2, clock.clone(), |node, coordinator| {
        relax_timeouts(node, coordinator);
    })
    .await;
    let history = cluster.folder.path().join("history");
    post_clicks(&cluster, day, &[12, 13, 14]).await;
    cluster.until_committed().await;
    clock.set(clock.now().plus(Duration::from_secs(1)));
    post_clicks(&cluster, day, &[9, 10, 11, 15]).await;
    assert_clicks(&cluster, day, 7).await;
    cluster.until_committed().await;
    restart(&mut cluster, 1, |_| {}).await;
    assert_clicks(&cluster, day, 7).await;
    restart(&mut cluster, 1, |node| node.compact_after = Duration::ZERO).await;
    until_files(&history, "replacements", 1).await;

    restart(&mut cluster, 1, |node| node.settle = Duration::from_secs(300)).await;
    clock.set(clock.now().plus(Duration::from_secs(1)));
    post_clicks(&cluster, day, &[8, 16]).await;
    assert_clicks(&cluster, day, 9).await;
    restart(&mut cluster, 1, |node| {
        node.settle = Duration::ZERO;
        node.retention.raw = Some(DAY);
    })
    .await;
    cluster.until_committed().await;
    until_files(&history, "months", 1).await;
    until_files(&history, "replacements", 4).await;
    assert_clicks(&cluster, day, 9).await;

    restart(&mut cluster, 1, |_| {}).await;
    post_clicks(&cluster, day, &[1, 2, 17]).await;
    cluster.until_committed().await;
    assert_clicks(&cluster, day, 12).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_day_expires_when_all_nodes_agree_and_stays_expired_after_a_late_event() {
    let clock = clock();
    let day = days_before(clock.now(), 40);
    let mut cluster = Cluster::start(2, 2, clock, |node, coordinator| {
        relax_timeouts(node, coordinator);
        node.compact_after = Duration::ZERO;
    })
    .await;
    let history = cluster.folder.path().join("history");
    post_clicks(&cluster, day, &[1, 2, 3]).await;
    cluster.until_committed().await;
    until_files(&history, "replacements", 1).await;
    // The command knows neither the shards nor the retention, and its defaults would delete the day's raw events.
    let retain = ["retain", "--delete", "--store", history.to_str().unwrap()];
    let output = String::from_utf8(run(&retain).await.stdout).unwrap();
    assert!(output.starts_with("0 days have data that expired"), "{output}");

    // Each node is the only one with the short retention once, so one of these is the node that deletes.
    for node in 0..2 {
        cluster.stop_node(node).await;
        cluster.start_node_with(node, |node| node.retention.days = Some(DAY)).await;
        cluster.until_active(node, 2).await;
        let output = String::from_utf8(run(&retain).await.stdout).unwrap();
        assert!(output.starts_with("0 days have data that expired"), "{output}");
        // The other node leaves the cluster for a restart. A compaction shows that the remaining one has done its maintenance since.
        cluster.stop_node(1 - node).await;
        let replacements = std::fs::read_dir(history.join("replacements")).unwrap().count();
        for done in 1..=2 {
            post_clicks(&cluster, day.plus(39 * DAY), &[1]).await;
            until_files(&history, "replacements", replacements + done).await;
        }
        cluster.start_node_with(1 - node, |_| {}).await;
        cluster.stop_node(node).await;
        cluster.start_node_with(node, |node| node.retention.days = Some(730 * DAY)).await;
        cluster.until_history_is_read().await;
        cluster.until_active(node, 2).await;
        assert_eq!(json!(cluster.http.rows(question(day)).await), json!([[3]]));
    }

    restart(&mut cluster, 2, |node| node.retention.days = Some(DAY)).await;
    until_expired(&cluster, day, 0).await;
    restart(&mut cluster, 2, |node| node.retention.days = Some(730 * DAY)).await;
    let replacements = std::fs::read_dir(history.join("replacements")).unwrap().count();
    post_clicks(&cluster, day, &[4]).await;
    until_files(&history, "replacements", replacements + 1).await;
    restart(&mut cluster, 2, |_| {}).await;
    until_expired(&cluster, day, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_without_the_setting_keeps_what_the_store_has_kept() {
    let clock = clock();
    let day = days_before(clock.now(), 900);
    let mut cluster = Cluster::start(1, 2, clock.clone(), |node, coordinator| {
        relax_timeouts(node, coordinator);
        node.compact_after = Duration::ZERO;
        node.times.accept_late = 1826 * DAY;
        node.retention.days = Some(1826 * DAY);
    })
    .await;
    let history = cluster.folder.path().join("history");
    post_clicks(&cluster, day, &[1, 2, 3]).await;
    until_files(&history, "replacements", 1).await;
    // The second start finds only what the first one has recorded, and the third one no record at all.
    for start in 1..=3 {
        cluster.stop_node(0).await;
        if start == 3 {
            std::fs::remove_dir_all(history.join("rules")).unwrap();
        }
        cluster.start_node_with(0, |node| node.retention.days = None).await;
        cluster.until_history_is_read().await;
        // Retention runs between two compactions.
        let replacements = std::fs::read_dir(history.join("replacements")).unwrap().count();
        for done in 1..=2 {
            post_clicks(&cluster, day.plus(899 * DAY), &[1]).await;
            until_files(&history, "replacements", replacements + done).await;
        }
        assert_eq!(json!(cluster.http.rows(question(day)).await), json!([[3]]), "start {start}");
    }
    restart(&mut cluster, 1, |node| node.retention.days = Some(730 * DAY)).await;
    until_expired(&cluster, day, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_long_stop_the_retention_of_an_absent_node_counts_for_a_day_and_no_longer() {
    let clock = clock();
    let day = days_before(clock.now(), 40);
    let mut cluster = Cluster::start(1, 2, clock.clone(), |node, coordinator| {
        relax_timeouts(node, coordinator);
        node.compact_after = Duration::ZERO;
    })
    .await;
    let history = cluster.folder.path().join("history");
    post_clicks(&cluster, day, &[1, 2, 3]).await;
    until_files(&history, "replacements", 1).await;
    cluster.stop_all_nodes().await;
    let own = std::fs::read_dir(history.join("rules")).unwrap().next().unwrap().unwrap().path();
    let absent = own.with_file_name("node-absent");
    std::fs::copy(&own, &absent).unwrap();
    let stopped = UNIX_EPOCH + clock.now().minus(3 * DAY).since(EventTime::EPOCH);
    for path in [&own, &absent] {
        File::open(path).unwrap().set_modified(stopped).unwrap();
    }

    cluster.start_node_with(0, |node| node.retention.days = Some(DAY)).await;
    cluster.until("the rules are recorded", |_| own.metadata().unwrap().modified().unwrap() != stopped).await;
    restart(&mut cluster, 1, |_| {}).await;
    // Retention runs between two compactions.
    for replacements in 2..=3 {
        post_clicks(&cluster, day.plus(39 * DAY), &[1]).await;
        until_files(&history, "replacements", replacements).await;
    }
    assert_eq!(json!(cluster.http.rows(question(day)).await), json!([[3]]));
    let over_a_day_earlier = own.metadata().unwrap().modified().unwrap() - DAY - Duration::from_secs(1);
    File::open(absent).unwrap().set_modified(over_a_day_earlier).unwrap();
    until_expired(&cluster, day, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_filter_on_a_compacted_day_keeps_all_views_of_a_hot_url() {
    const COUNTRIES: usize = 16;
    let clock = clock();
    let day = days_before(clock.now(), 1);
    let mut cluster = Cluster::start(3, 16, clock, relax_timeouts).await;
    let view = |url: &str, country: usize| json!({"site": DAILY, "url": url, "time": day.to_string(), "dimensions": {"country": format!("c{country}")}});
    // Each country gets one salt, so a filter removes the salted page in the URL's own shard.
    let salted: Vec<Value> = (0..100 * COUNTRIES).map(|at| view("/hot", at % COUNTRIES)).collect();
    let mut plain = Vec::new();
    for country in 0..COUNTRIES {
        plain.push(view("/hot", country));
        plain.extend((0..90).map(|at| view(&format!("/{}", at % 30), country)));
    }
    for events in [salted, plain] {
        let (_, reply) = cluster.http.post("/v1/events", json!(events).to_string()).await;
        assert_eq!(reply["accepted"], events.len());
    }
    compact(&mut cluster, 1).await;

    for country in 0..COUNTRIES {
        // Sums rank the first list, and complete rows the second one.
        for groups in [json!(["url"]), json!(["url", "country"])] {
            let mut top = question(day);
            top["groupBy"] = groups;
            top["limit"] = json!(1);
            top["filters"] = json!([{"dimension": "country", "in": [format!("c{country}")]}]);
            let (rows, tables) = ask_all(&cluster.http, &[top]).await;
            let row = rows[0][0].as_array().unwrap();
            assert_eq!((row.first(), row.last()), (Some(&json!("/hot")), Some(&json!(101))), "c{country}");
            assert_eq!(Vec::from_iter(tables), ["events"]);
        }
    }
}
