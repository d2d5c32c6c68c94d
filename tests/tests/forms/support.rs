//! Steps that tests of old days share: settings, restarts, waiting for the store, and asking.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Output;
use std::sync::Arc;
use std::time::Duration;
use tidemark_coordinator::CoordinatorConfig;
use tidemark_history::retention::Retention;
use tidemark_model::data::time::EventTime;
use tidemark_node::NodeConfig;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::members::until;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::clusters::processes::run;
use tidemark_tests::http::Http;
use tidemark_tests::traffic::history_support::{DAY, files};
use tidemark_tests::traffic::logs::ACCEPT_LATE;

/// Earlier than the modification times of all objects in the store, so that none looks older than a day and is deleted as garbage.
const NOW_MS: i64 = 1_773_100_860_000;

pub(crate) fn clock() -> Arc<TestClock> {
    TestClock::at(EventTime::from_unix_ms(NOW_MS))
}

/// Returns midnight in UTC, this many days before `now`.
pub(crate) fn days_before(now: EventTime, days: u32) -> EventTime {
    EventTime::from_unix_ms(now.as_unix_ms() / 86_400_000 * 86_400_000).minus(days * DAY)
}

/// Adjusts settings for logs that are years old and for a busy machine. Days are compacted only on request.
pub(crate) fn relax_timeouts(config: &mut NodeConfig, coordinator: &mut CoordinatorConfig) {
    // Background verification runs as well, so restarts happen on a machine with two busy cores.
    config.verify_every = Some(Duration::from_millis(50));
    config.query_timeout = Duration::from_secs(30);
    coordinator.query_timeout = Duration::from_secs(30);
    config.times.accept_late = ACCEPT_LATE;
    config.retention = Retention { five_minutes: ACCEPT_LATE, raw: ACCEPT_LATE, days: ACCEPT_LATE }.into();
    config.settle = Duration::from_millis(100);
    config.compact_after = ACCEPT_LATE;
}

pub(crate) async fn restart(cluster: &mut Cluster, nodes: usize, change: impl Fn(&mut NodeConfig)) {
    for node in 0..nodes {
        cluster.stop_node(node).await;
        cluster.start_node_with(node, &change).await;
    }
    cluster.until_history_is_read().await;
}

/// Runs a command on a cluster's history, over all time.
pub(crate) async fn on_history(cluster: &Cluster, shards: u32, command: &[&str]) -> Output {
    let store = cluster.folder.path().join("history");
    let shards = shards.to_string();
    let range = ["--from", "2010-01-01T00:00:00Z", "--to", "2026-01-01T00:00:00Z"];
    let store = ["--store", store.to_str().unwrap(), "--shards", &shards];
    let arguments: Vec<&str> = command.iter().copied().chain(range).chain(store).collect();
    run(&arguments).await
}

/// Returns the rows of complete answers, and the tables that have answered.
pub(crate) async fn ask_all(http: &Http, questions: &[Value]) -> (Vec<Value>, BTreeSet<String>) {
    let mut rows = Vec::new();
    let mut tables = BTreeSet::new();
    for question in questions {
        let answer = http.query(question.clone()).await;
        assert_eq!(answer["facts"]["complete"], true, "{question}: {answer}");
        let names = answer["facts"]["fromTables"].as_array().into_iter().flatten();
        tables.extend(names.map(|name| name.as_str().unwrap().to_owned()));
        rows.push(answer["rows"].clone());
    }
    (rows, tables)
}

pub(crate) async fn assert_same_answers(
    http: &Http,
    questions: &[Value],
    expected: &[Value],
) -> BTreeSet<String> {
    let (rows, tables) = ask_all(http, questions).await;
    for ((question, rows), expected) in questions.iter().zip(&rows).zip(expected) {
        assert_eq!(rows, expected, "{question}");
    }
    tables
}

/// Waits until a store has this many files in a folder.
pub(crate) async fn until_files(history: &Path, folder: &str, count: usize) {
    let has_too_few = || {
        files(history).iter().filter(|path| path.starts_with(folder) && !path.contains('#')).count() < count
    };
    until(folder, WAIT_TIMEOUT, || async { has_too_few().then(String::new) }).await;
}
