//! Visits, bounces, entry and exit pages of a log, compared with an independent count in Python, in every stage of storage. The script
//! `local_days.py` compares them in several time zones.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use crate::forms::support::{clock, on_history, relax_timeouts, restart};
use serde_json::{Value, json};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tidemark_logs::import::{ImportOptions, import};
use tidemark_logs::log::{LogFormat, ParseOptions};
use tidemark_logs::replay::{ReplayOptions, Speed, replay};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};

const SITE: &str = "visits.example";
const SHARDS: u32 = 8;
/// Id of the producer for the next chunk of a log.
static NEXT_PRODUCER: AtomicU64 = AtomicU64::new(1);

/// Runs the script that makes logs and counts them.
fn script(arguments: &[&str]) -> Vec<u8> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("recounts/visits.py");
    let output = Command::new("python3").arg(script).args(arguments).output().expect("python3 is installed");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

/// Log with its independent count.
struct CountedLog {
    folder: tempfile::TempDir,
    path: PathBuf,
    expected: Value,
}

impl CountedLog {
    fn new(lines: u32, days: u32) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("access.log");
        let file = path.to_str().unwrap();
        script(&["make", &lines.to_string(), &days.to_string(), file]);
        let expected = serde_json::from_slice(&script(&["count", file])).unwrap();
        Self { folder, path, expected }
    }

    async fn import(&self, cluster: &Cluster, clock: &TestClock) {
        let options = ImportOptions {
            lines: ParseOptions::new(LogFormat::Combined, SITE),
            to: cluster.url(0),
            dial: std::sync::Arc::new(tidemark_client::Dialer::default()),
            known: self.folder.path().join("known"),
            again: false,
            accepted_since: None,
            skip_older: false,
            erased_ms: 0,
        };
        let report = import(&options, &self.path, clock, |_| {}).await.unwrap();
        assert_eq!(report.totals.accepted, report.tally.lines, "marks of visits are not in the totals");
    }

    async fn replay(&self, cluster: &Cluster, clock: &TestClock) {
        let options = ReplayOptions {
            path: self.path.clone(),
            site: SITE.to_owned(),
            to: cluster.url(0),
            dial: Default::default(),
            format: LogFormat::Combined,
            keep_query: false,
            client: None,
            definition: None,
            salt: None,
            shift_ms: 0,
            speed: Speed::Max,
            producer: ProducerId::from_u128(NEXT_PRODUCER.fetch_add(2, Ordering::Relaxed).into()),
        };
        let report = replay(&options, clock, |_| {}).await.unwrap();
        assert_eq!(report.totals.accepted, report.tally.lines, "marks of visits are not in the totals");
    }

    /// Asserts that the cluster has the same numbers.
    async fn check(&self, cluster: &Cluster) {
        let measures = ["visits", "bounces", "exits"];
        let ask = async |more: Value| {
            let mut query = json!({"site": SITE, "from": "2025-01-01T00:00:00Z", "to": "2026-01-01T00:00:00Z",
                "measures": measures, "limit": 1_000});
            query.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            cluster.http.rows(query).await
        };
        let numbers = |counts: &Value| measures.map(|name| counts[name].as_u64().unwrap_or_default());
        let found = |row: &[Value]| {
            measures.iter().zip(row).map(|(_, value)| value.as_u64().unwrap()).collect::<Vec<_>>()
        };
        assert_eq!(found(&ask(json!({})).await[0]), numbers(&self.expected["total"]));
        let days = ask(json!({"granularity": "1d"})).await;
        assert_eq!(days.len(), self.expected["days"].as_object().unwrap().len());
        for row in days {
            let day = &row[0].as_str().unwrap()[..10];
            assert_eq!(found(&row[1..]), numbers(&self.expected["days"][day]), "{day}");
        }
        // Entry pages, and exit pages in their order.
        let pages = ask(json!({"groupBy": ["url"], "orderBy": "exits"})).await;
        let exits: Vec<u64> = pages.iter().map(|row| row[3].as_u64().unwrap()).collect();
        assert!(exits.is_sorted_by(|a, b| a >= b), "{exits:?}");
        let urls = self.expected["urls"].as_object().unwrap();
        let of_pages = pages.iter().filter(|row| urls.contains_key(row[0].as_str().unwrap()));
        assert_eq!(of_pages.clone().count(), urls.len());
        for row in of_pages {
            let url = row[0].as_str().unwrap();
            assert_eq!(found(&row[1..]), numbers(&urls[url]), "{url}");
        }
    }
}

async fn verify(cluster: &Cluster) {
    let output = on_history(cluster, SHARDS, &["verify", "--json"]).await;
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["equal"], true, "{report}");
}

async fn through_all_stages(log: &CountedLog) {
    let clock = clock();
    let mut cluster = Cluster::start(1, SHARDS, clock.clone(), relax_timeouts).await;
    log.import(&cluster, &clock).await;
    log.check(&cluster).await;

    restart(&mut cluster, 1, |_| {}).await;
    log.check(&cluster).await;

    // From segments alone.
    restart(&mut cluster, 1, |node| node.keep = Duration::ZERO).await;
    cluster.until_committed().await;
    cluster.until("memory is empty", |cluster| cluster.metric("tidemark_buckets_in_memory") == 0).await;
    log.check(&cluster).await;
    verify(&cluster).await;

    // From compacted days.
    let days = log.expected["days"].as_object().unwrap().len() as u64;
    restart(&mut cluster, 1, |node| node.compact_after = Duration::ZERO).await;
    cluster
        .until("days are compacted", |cluster| cluster.metric("tidemark_replaced_days_total") >= days)
        .await;
    log.check(&cluster).await;

    // From rows that are rebuilt from raw events.
    let rebuilt = on_history(&cluster, SHARDS, &["rebuild", "--site", SITE]).await;
    assert!(rebuilt.status.success(), "{}", String::from_utf8_lossy(&rebuilt.stderr));
    restart(&mut cluster, 1, |_| {}).await;
    log.check(&cluster).await;
    verify(&cluster).await;
}

fn has_python() -> bool {
    let is_there = Command::new("python3").arg("--version").output().is_ok();
    if !is_there {
        // Written to the terminal directly, because the test runner hides the output of passing tests.
        let _ = writeln!(std::io::stderr().lock(), "SKIPPED: the independent count needs python3");
    }
    is_there
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_independent_count_of_visits_agrees_in_every_stage_of_storage() {
    if has_python() {
        through_all_stages(&CountedLog::new(6_000, 3)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replayed_log_has_the_same_visits_as_an_imported_one() {
    if has_python() {
        // More lines than a batch.
        let log = CountedLog::new(9_000, 3);
        let clock = clock();
        let cluster = Cluster::start(1, SHARDS, clock.clone(), relax_timeouts).await;
        log.replay(&cluster, &clock).await;
        log.check(&cluster).await;
    }
}
