//! Damaged files: answers that lack data name the missing parts, all others are complete, and restored data is available again.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use serde_json::json;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::catalog::known_records::KnownRecords;
use tidemark_history::day::DayStart;
use tidemark_history::jobs::{self, JobContext};
use tidemark_history::store::{Store, StoreLocation};
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::clusters::processes::{Process, free_port, run};
use tidemark_tests::traffic::history_support::{
    Counts, DAY, Damage, DamagedFile, MINUTE, SITE, Stream, advance, ask, ask_in_steps, ask_until,
    assert_sound, catalog, files, job_settings, noon, quick, until_all_is_history, verify_catalog,
};

const SHARDS: u32 = 4;

/// Three days of history in a folder. The first day is compacted, the third has not ended. The node is stopped.
struct Site {
    cluster: Cluster,
    clock: Arc<TestClock>,
    stream: Stream,
    days: [DayStart; 3],
}

impl Site {
    async fn new() -> Self {
        let clock = noon();
        let mut cluster = Cluster::start(1, SHARDS, clock.clone(), |node, coordinator| {
            quick(node, coordinator);
            node.keep = Duration::ZERO;
            node.times.accept_late = 7 * DAY;
        })
        .await;
        let now = clock.now();
        let mut stream = Stream::connect(&cluster.url(0), 1, &clock).await;
        let ages = [40 * MINUTE, 50 * MINUTE, DAY, DAY + 10 * MINUTE, 2 * DAY, 2 * DAY + 10 * MINUTE];
        for _ in 0..5 {
            stream.send(120, &ages).await;
        }
        stream.acknowledged().await;
        until_all_is_history(&cluster, (now.minus(3 * DAY), now), &stream.all()).await;
        cluster.until_committed().await;
        cluster.stop_node(0).await;
        let days = [2, 1, 0].map(|ago| DayStart::containing(now.minus(ago * DAY)));
        let site = Self { cluster, clock, stream, days };
        site.compact(days[0]).await;
        assert_sound(&site.store(), SHARDS, site.stream.len()).await;
        site
    }

    /// Returns the path of the day's new coverage.
    async fn compact(&self, day: DayStart) -> String {
        let store = self.store();
        let context =
            JobContext::new(store.clone(), catalog(&store).await, job_settings(SHARDS), self.clock.clone());
        let record = jobs::compact(&context, day).await.unwrap().expect("there is something to compact");
        record.message().days[0].coverage.clone().unwrap().path
    }

    fn folder(&self) -> PathBuf {
        self.cluster.folder.path().join("history")
    }

    fn data(&self) -> PathBuf {
        self.cluster.folder.path().join("n0")
    }

    fn store(&self) -> Store {
        Store::open(&StoreLocation::Folder(self.folder())).unwrap()
    }

    /// Returns the first object whose path has this prefix.
    fn object(&self, prefix: &str) -> String {
        let all = files(&self.folder());
        all.iter()
            .find(|path| path.starts_with(prefix))
            .unwrap_or_else(|| panic!("{prefix}: {all:?}"))
            .clone()
    }

    async fn raw_table(&self, day: DayStart) -> String {
        catalog(&self.store()).await.current().day(day).unwrap().form().five_minutes()[0].path.clone()
    }

    fn damage(&self, path: &str, damage: Damage) -> DamagedFile {
        DamagedFile::new(self.folder().join(path), damage)
    }

    async fn start(&mut self) {
        self.cluster.start_node(0).await;
    }

    async fn stop(&mut self) {
        self.cluster.stop_node(0).await;
    }

    fn counts(&self, day: DayStart) -> Counts {
        self.stream.counts(day.time(), day.end())
    }

    /// Asserts that the answer for each day is correct, in days and in steps of five minutes. Answers for `damaged` days must be partial
    /// and name `path`.
    async fn assert_only(&self, damaged: &[DayStart], granularity: Option<&str>, path: &str) {
        for day in self.days {
            // A whole compacted day comes from its cold table, and a part of it from its raw events.
            for (step, from) in [("1d", day.time()), ("5m", day.time().plus(5 * MINUTE))] {
                let views = ask_in_steps(&self.cluster.http, from, day.end(), step).await;
                if damaged.contains(&day) && granularity.is_none_or(|only| only == step) {
                    views.assert_honest(&self.counts(day));
                    assert!(!views.is_complete(), "{path}: {day} in {step}: {}", views.facts);
                    assert!(views.missing().contains(path), "{path}: {day} in {step}: {}", views.facts);
                } else {
                    views.assert_right(&self.counts(day));
                }
            }
        }
    }

    async fn assert_verify_names(&self, path: &str) {
        let store = self.store();
        let identity = store.identity().await.unwrap().expect("a node has joined it");
        let catalog = catalog(&store).await;
        catalog.expect(&KnownRecords::read(&self.data(), identity).unwrap());
        let report = verify_catalog(&store, catalog, SHARDS).await;
        let told: Vec<String> = report.differences.iter().map(ToString::to_string).collect();
        assert!(!report.is_equal() && told.iter().any(|told| told.contains(path)), "{path}: {told:#?}");
    }

    /// Damages an object in several ways while the node is stopped, and restores it.
    async fn go_through(
        &mut self,
        path: &str,
        harms: &[Damage],
        damaged: &[DayStart],
        granularity: Option<&str>,
    ) {
        for &damage in harms {
            let harmed = self.damage(path, damage);
            self.assert_verify_names(path).await;
            self.start().await;
            self.assert_only(damaged, granularity, path).await;
            self.stop().await;
            harmed.restore();
            self.start().await;
            self.assert_only(&[], None, path).await;
            self.stop().await;
        }
        assert_sound(&self.store(), SHARDS, self.stream.len()).await;
    }
}

const ALL: [Damage; 3] = [Damage::Truncate, Damage::Flip, Damage::Delete];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_segment_makes_answers_about_its_bucket_partial_and_no_others() {
    let mut site = Site::new().await;
    let day = site.days[1];
    let path = site.object(&format!("raw/{day}/"));
    site.go_through(&path, &ALL, &[day], None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_segment_of_a_compacted_day_makes_answers_that_read_it_partial_and_no_others() {
    let mut site = Site::new().await;
    let day = site.days[0];
    // Segments of single buckets are in subfolders; those of whole days are not.
    let of_day = files(&site.folder())
        .into_iter()
        .find(|path| path.strip_prefix(&format!("raw/{day}/")).is_some_and(|name| !name.contains('/')));
    site.go_through(&of_day.unwrap(), &ALL, &[day], Some("5m")).await;
    let path = site.object(&format!("days/{day}/"));
    site.go_through(&path, &ALL, &[day], Some("1d")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_commit_makes_answers_about_its_bucket_partial_and_no_others() {
    let mut site = Site::new().await;
    let day = site.days[1];
    let path = site.object(&format!("commits/{day}/"));
    site.go_through(&path, &ALL, &[day], None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_replacement_may_be_of_any_day_and_makes_all_answers_partial() {
    let mut site = Site::new().await;
    let path = site.object("replacements/");
    let days = site.days;
    site.go_through(&path, &[Damage::Truncate, Damage::Flip], &days, None).await;
    // The node knows the days of a replacement that it has read before.
    site.go_through(&path, &[Damage::Delete], &days[..1], None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_coverage_of_a_day_matters_to_late_events_and_is_named_by_answers_about_its_day() {
    let mut site = Site::new().await;
    let day = site.days[0];
    let path = site.object(&format!("coverage/{day}/"));
    // Segments alone suffice for answers.
    site.go_through(&path, &ALL, &[], None).await;

    // Without all raw events, the node cannot restore it.
    site.damage(&path, Damage::Flip);
    let harmed = site.damage(&site.raw_table(day).await, Damage::Flip);
    site.start().await;
    site.stream.send(40, &[2 * DAY]).await;
    site.stream.acknowledged().await;
    site.assert_only(&[day], None, &path).await;
    let from = site.clock.now().minus(3 * DAY);
    let to = site.clock.now();
    let views = ask(&site.cluster.http, from, to).await;
    views.assert_honest(&site.stream.all());
    assert!(!views.is_complete() && views.missing().contains(&path), "{}", views.facts);
    harmed.restore();
    ask_until("it is complete", &site.cluster.http, (from, to), &site.stream.all(), |views| {
        views.is_complete()
    })
    .await;
    until_all_is_history(&site.cluster, (from, to), &site.stream.all()).await;
    site.stop().await;
    assert_sound(&site.store(), SHARDS, site.stream.len()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_with_an_id_counts_once_although_the_coverage_of_its_day_is_damaged() {
    let mut site = Site::new().await;
    let today = site.days[2];
    let order = json!([{ "site": SITE, "url": "/thanks", "id": "order 1" }]).to_string();
    for (duplicate, damage) in [0, 1, 1].into_iter().zip(ALL) {
        site.start().await;
        site.cluster.until_history_is_read().await;
        let (_, reply) = site.cluster.http.post("/v1/events", order.clone()).await;
        assert_eq!(reply["duplicate"], duplicate, "{reply}");
        // The flushes of today go on.
        site.stream.send(40, &[MINUTE]).await;
        site.stream.acknowledged().await;
        advance(&site.clock, 20 * MINUTE);
        site.cluster.until_committed().await;
        site.stop().await;
        site.damage(&site.compact(today).await, damage);
    }
    site.start().await;
    site.cluster.until_history_is_read().await;
    assert_sound(&site.store(), SHARDS, site.stream.len() + 1).await;
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_node_notices_damage_and_restoration() {
    let mut site = Site::new().await;
    let [_, yesterday, today] = site.days;
    site.start().await;
    let segment = site.object(&format!("raw/{today}/"));
    let harmed = site.damage(&segment, Damage::Delete);
    site.assert_only(&[today], None, &segment).await;
    harmed.restore();
    site.assert_only(&[], None, &segment).await;

    let commit = site.object(&format!("commits/{yesterday}/"));
    let harmed = site.damage(&commit, Damage::Delete);
    let range = (yesterday.time(), yesterday.end());
    let expected = site.counts(yesterday);
    let names_it =
        |views: &tidemark_tests::traffic::history_support::Views| views.missing().contains(&commit);
    ask_until("the commit is missed", &site.cluster.http, range, &expected, names_it).await;
    harmed.restore();
    ask_until("the commit is back", &site.cluster.http, range, &expected, |views| views.is_complete()).await;
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_verify_exits_with_one_and_names_what_is_damaged() {
    let site = Site::new().await;
    let folder = site.folder();
    let data = site.data();
    let shards = SHARDS.to_string();
    let arguments = [
        "verify",
        "--from",
        "2026-03-01T00:00:00Z",
        "--to",
        "2026-03-11T00:00:00Z",
        "--store",
        folder.to_str().unwrap(),
        "--data",
        data.to_str().unwrap(),
        "--shards",
        &shards,
        "--json",
    ];
    let sound = run(&arguments).await;
    assert_eq!(sound.status.code(), Some(0), "{}", String::from_utf8_lossy(&sound.stderr));
    let prefixes = [
        format!("raw/{}/", site.days[1]),
        format!("commits/{}/", site.days[1]),
        "replacements/".to_owned(),
        format!("coverage/{}/", site.days[0]),
    ];
    for prefix in prefixes {
        let path = site.object(&prefix);
        let harmed = site.damage(&path, Damage::Flip);
        let output = run(&arguments).await;
        assert_eq!(output.status.code(), Some(1), "{path}");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains(&path), "{path}: {text}");
        harmed.restore();
    }
    // Only the data folder of the node tells that this bucket had a commit.
    let path = site.object(&format!("commits/{}/", site.days[1]));
    site.damage(&path, Damage::Delete);
    let output = run(&arguments).await;
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.code() == Some(1) && text.contains(&path), "{path}: {text}");
}

/// Damages the middle of the newest non-empty file of a journal.
fn harm_journal(folder: &std::path::Path) -> DamagedFile {
    let all = files(folder);
    let longest = all.iter().max_by_key(|path| std::fs::metadata(folder.join(path)).unwrap().len());
    DamagedFile::new(folder.join(longest.unwrap()), Damage::Flip)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_journal_loses_only_the_damaged_block_and_reports_it() {
    let clock = noon();
    let mut cluster = Cluster::start(1, SHARDS, clock.clone(), quick).await;
    let mut stream = Stream::connect(&cluster.url(0), 1, &clock).await;
    for _ in 0..50 {
        stream.send(40, &[Duration::ZERO]).await;
    }
    stream.acknowledged().await;
    cluster.stop_node(0).await;
    let journal = cluster.folder.path().join("n0").join("journal");
    harm_journal(&journal);
    cluster.start_node(0).await;
    let from: EventTime = clock.now().minus(DAY);
    let to: EventTime = clock.now().plus(MINUTE);
    let deadline = tokio::time::Instant::now() + 2 * MINUTE;
    let views = loop {
        // Shards answer after they have read the journal. The answer stays partial, because a block is lost.
        let views = ask(&cluster.http, from, to).await;
        if views.facts["shardsAnswered"] == SHARDS {
            break views;
        }
        assert!(tokio::time::Instant::now() < deadline, "{}", views.facts);
    };
    let found = views.by_url.values().sum::<u64>();
    let sent = stream.len();
    // A block contains one shard's part of forty events.
    assert!(found < sent && found + 40 >= sent, "{found} of {sent} events are there");
    assert!(files(&journal).iter().any(|path| path.contains("quarantine")), "{:?}", files(&journal));
    assert!(cluster.metric("tidemark_journal_blocks_lost_total") > 0, "no metric tells of it");
    // The node still accepts events.
    let before = found;
    stream.send(40, &[Duration::ZERO]).await;
    stream.acknowledged().await;
    let views = ask(&cluster.http, from, to).await;
    assert_eq!(views.by_url.values().sum::<u64>(), before + 40);
    advance(&clock, 10 * MINUTE);
    cluster.until("all is flushed", |cluster| cluster.metric("tidemark_commits_total") > 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_logs_the_damaged_file_of_its_journal() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().to_str().unwrap();
    let [listen, http] = [0, 1].map(|_| format!("127.0.0.1:{}", free_port()));
    let arguments =
        ["node", "--single", "--listen", &listen, "--http", &http, "--data", data, "--shards", "4"];
    let node = Process::start(&arguments, "coordinator is listening").await.unwrap();
    let clock = TestClock::at(tidemark_node::clock::SystemClock.now());
    let mut stream = Stream::connect(&format!("http://{listen}"), 1, &clock).await;
    for _ in 0..20 {
        stream.send(40, &[Duration::ZERO]).await;
    }
    stream.acknowledged().await;
    // The kill prevents a flush.
    node.kill().await;
    harm_journal(&folder.path().join("journal"));
    let node = Process::start(&arguments, "journal has damaged bytes").await.unwrap();
    node.kill().await;
}
