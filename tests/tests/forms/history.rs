//! The same answers from memory, the journal, segments and compacted days, and after a rebuild.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use super::runner::{Case, Form};
use super::support::{clock, on_history, relax_timeouts, restart};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidemark_history::store::StoreLocation;
use tidemark_model::data::schema::Schema;
use tidemark_proto::v1;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::clusters::processes::run;
use tidemark_tests::traffic::logs::{KnownLog, assert_answers, stored_events};

/// Differs from the log's own site, whose pages would not count as referrers.
const SITE: &str = "log.example";

/// Recounts the raw events, and asserts that there is no difference.
async fn verify(cluster: &Cluster, shards: u32, log: &KnownLog) -> Value {
    let output = on_history(cluster, shards, &["verify", "--json"]).await;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{text} {}", String::from_utf8_lossy(&output.stderr));
    let report: Value = serde_json::from_str(&text).unwrap();
    assert_eq!((&report["equal"], &report["withoutRaw"]), (&json!(true), &json!(0)), "{report}");
    // Rows of days count the events of their buckets again.
    let events = report["events"].as_u64().unwrap();
    assert!(events >= log.number("totals.hits"), "{report}");
    report
}

async fn receipt(cluster: &Cluster) -> Value {
    let url = cluster.url(0);
    let range = ["--from", "2010-01-01T00:00:00Z", "--to", "2026-01-01T00:00:00Z"];
    let arguments = ["receipt", "--site", SITE, "--node", &url, "--json"];
    let output = run(&arguments.into_iter().chain(range).collect::<Vec<_>>()).await;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Asserts that a second replay into this node is recognized, and changes no answer. Returns the facts of the total.
async fn replay_again(cluster: &Cluster, node: usize, log: &KnownLog) -> v1::Facts {
    let hits = log.number("totals.hits");
    let again = log.replay(SITE, &cluster.url(node), 1, clock().as_ref()).await;
    assert_eq!((again.totals.duplicate, again.totals.accepted), (hits, hits));
    assert_answers(log, SITE, &format!("http://{}", cluster.http_address)).await
}

/// Asserts that receipts have each event once, and after a second replay once more as a duplicate.
async fn assert_receipts(cluster: &Cluster, log: &KnownLog) {
    let events = stored_events(log, SITE, &format!("http://{}", cluster.http_address)).await;
    let total = receipt(cluster).await["total"].clone();
    assert_eq!((&total["received"], &total["counted"]), (&json!(events), &json!(events)), "{total}");
    let facts = replay_again(cluster, cluster.node_count() - 1, log).await;
    assert_eq!(facts.from_memory, 0, "{facts:?}");
    let expected = json!({"received": 2 * events, "counted": events, "duplicate": events, "late": events, "rejected": {}});
    assert_eq!(receipt(cluster).await["total"], expected);
}

async fn through_all_stages(nodes: usize, shards: u32, log: &KnownLog) {
    let clock = clock();
    let mut cluster = Cluster::start(nodes, shards, clock.clone(), relax_timeouts).await;
    let at = format!("http://{}", cluster.http_address);
    let report = log.replay(SITE, &cluster.url(0), 1, clock.as_ref()).await;
    assert_eq!(report.totals.accepted, log.number("totals.hits"));
    let check = async |cluster: &Cluster, form: Form| {
        let facts = assert_answers(log, SITE, &at).await;
        if matches!(form, Form::Commits | Form::NewDays) {
            assert!(facts.from_memory == 0 && facts.from_history > 0, "{facts:?}");
            verify(cluster, shards, log).await;
        }
        match form {
            Form::Shards => assert!(facts.from_memory > 0, "{facts:?}"),
            Form::Commits => assert_receipts(cluster, log).await,
            Form::NewDays => _ = replay_again(cluster, 0, log).await,
            _ => {}
        }
    };
    let days = log.answers["utc_days"].as_object().unwrap().len();
    let case =
        Case { forms: &[Form::Shards, Form::Recovered, Form::Commits, Form::NewDays], days, months: 0 };
    case.run(&mut cluster, check).await;

    // From rows that are rebuilt from raw events.
    let rebuilt = on_history(&cluster, shards, &["rebuild", "--site", SITE]).await;
    assert!(rebuilt.status.success(), "{}", String::from_utf8_lossy(&rebuilt.stderr));
    restart(&mut cluster, nodes, |_| {}).await;
    assert_answers(log, SITE, &at).await;
    verify(&cluster, shards, log).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_sample_log_gives_its_answers_in_every_stage_of_storage() {
    through_all_stages(1, 8, &KnownLog::sample()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: `tests/long` runs it"]
async fn the_sample_log_gives_its_answers_in_every_stage_of_storage_on_three_nodes() {
    through_all_stages(3, 64, &KnownLog::sample()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: `tests/long` runs it"]
async fn the_real_logs_give_their_answers_in_every_stage_of_storage() {
    for log in KnownLog::real() {
        through_all_stages(1, 64, &log).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rebuild_adds_a_dimension_and_a_measure_to_the_past() {
    let clock = clock();
    let log = KnownLog::sample();
    let old = Schema::new(vec!["status".to_owned()], vec!["views=count(view)".parse().unwrap()]).unwrap();
    let old = Arc::new(old);
    let mut before = Cluster::start(1, 8, clock.clone(), |node, coordinator| {
        relax_timeouts(node, coordinator);
        (node.schema, coordinator.schema) = (Arc::clone(&old), Arc::clone(&old));
    })
    .await;
    log.replay(SITE, &before.url(0), 1, clock.as_ref()).await;
    before.until_committed().await;
    before.stop_node(0).await;

    let history = StoreLocation::Folder(before.folder.path().join("history"));
    let after = Cluster::start(1, 8, clock.clone(), |node, coordinator| {
        relax_timeouts(node, coordinator);
        node.store = Some(history.clone());
    })
    .await;
    let query = log.query(SITE, &["views", "visitors"]);
    let by_browser = json!({"site": SITE, "from": query.from, "to": query.to, "groupBy": ["browser"], "measures": ["views", "visitors"]});
    let rows = after.http.rows(by_browser.clone()).await;
    assert!(rows.len() >= 3, "the raw events have it: {rows:?}");
    assert_answers(&log, SITE, &format!("http://{}", after.http_address)).await;
    let rebuilt = on_history(&before, 8, &["rebuild", "--site", SITE]).await;
    assert!(rebuilt.status.success(), "{}", String::from_utf8_lossy(&rebuilt.stderr));
    let deadline = Instant::now() + tidemark_tests::WAIT_TIMEOUT;
    // Cold tables answer only if they have the column.
    let mut by_day = by_browser.clone();
    by_day["granularity"] = json!("1d");
    while after.http.query(by_day.clone()).await["facts"]["fromTables"][0].is_null() {
        assert!(Instant::now() < deadline, "the node does not take up the rebuild");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    assert_eq!(after.http.rows(by_browser).await, rows);
    assert_answers(&log, SITE, &format!("http://{}", after.http_address)).await;
    verify(&before, 8, &log).await;

    // A dry run lists the affected data and deletes nothing.
    let store = before.folder.path().join("history");
    let arguments = ["retain", "--store", store.to_str().unwrap(), "--shards", "8"];
    let text = String::from_utf8(run(&arguments).await.stdout).unwrap();
    assert!(text.starts_with("0 days"), "the nodes keep everything: {text}");
    let listed = run(&[&arguments[..], &["--keep-raw", "30d", "--keep-five-minutes", "9d"]].concat()).await;
    let text = String::from_utf8(listed.stdout).unwrap();
    let days = log.answers["utc_days"].as_object().unwrap();
    assert!(days.keys().all(|day| text.contains(&format!("{day}: "))), "{text}");
    assert!(text.contains("would expire"), "{text}");
    verify(&before, 8, &log).await;
}
