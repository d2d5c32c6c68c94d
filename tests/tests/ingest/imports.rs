//! Each line of a log counts once, whatever changes between two imports.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use super::decided_once::blocks_with;
use crate::forms::support::{clock, relax_timeouts, restart};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tidemark_client::Dialer;
use tidemark_logs::import::{ImportOptions, ImportReport, find_own_host, import};
use tidemark_logs::log::{LogFormat, ParseOptions};
use tidemark_model::data::block::ProducerId;
use tidemark_model::data::sharding::{ShardCount, page_hash};
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_proto::v1;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::traffic::history_support::{DAY, advance, send_blocks};
use tokio::sync::Notify;

const SITE: &str = "a.example";
const HOUR: Duration = Duration::from_secs(3_600);
/// One more than a chunk has.
const MANY: usize = 65_537;
static NEXT_PRODUCER: AtomicU64 = AtomicU64::new(1);

fn line(host: &str, target: &str, time: EventTime) -> String {
    let agent = "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0";
    let time = time.to_string();
    let month = 3 * time[5..7].parse::<usize>().unwrap();
    let month = &"JanFebMarAprMayJunJulAugSepOctNovDec"[month - 3..month];
    let time = format!("{}/{month}/{}:{}", &time[8..10], &time[..4], &time[11..19]);
    format!("{host}192.0.2.1 - - [{time} +0000] \"GET {target} HTTP/1.1\" 200 512 \"-\" \"{agent}\"\n")
}

struct World {
    cluster: Cluster,
    clock: Arc<TestClock>,
    folder: tempfile::TempDir,
    log: PathBuf,
    /// Time of most lines.
    time: EventTime,
}

impl World {
    async fn start() -> Self {
        let clock = clock();
        let cluster = Cluster::start(1, 4, clock.clone(), |node, coordinator| {
            relax_timeouts(node, coordinator);
            (node.times.accept_late, node.times.accept_old) = (2 * DAY, 100 * DAY);
        })
        .await;
        let folder = tempfile::tempdir().unwrap();
        Self {
            cluster,
            log: folder.path().join("access.log"),
            folder,
            time: clock.now().minus(2 * HOUR),
            clock,
        }
    }

    fn options(&self) -> ImportOptions {
        ImportOptions {
            lines: ParseOptions::new(LogFormat::Auto, SITE),
            to: self.cluster.url(0),
            dial: Arc::new(Dialer::default()),
            known: self.folder.path().join(SITE),
            again: false,
            accepted_since: None,
            skip_older: false,
            producer: || {
                Ok(ProducerId::from_u128(
                    u128::MAX / 2 + u128::from(NEXT_PRODUCER.fetch_add(2, Ordering::Relaxed)),
                ))
            },
        }
    }

    async fn import(&self, text: &str) -> ImportReport {
        fs::write(&self.log, text).unwrap();
        import(&self.options(), &self.log, &*self.clock, |_| {}).await.unwrap()
    }

    /// Imports the log, and leaves the state of an import that was killed before the acknowledgements arrived.
    async fn import_without_acknowledgement(&self, options: &ImportOptions) {
        let mut state = Vec::new();
        let keep_state = |_| {
            let files = fs::read_dir(&options.known).unwrap().map(|entry| entry.unwrap().path());
            state = files.map(|file| (fs::read(&file).unwrap(), file)).collect();
        };
        import(options, &self.log, &*self.clock, keep_state).await.unwrap();
        for (bytes, file) in state {
            fs::write(file, bytes).unwrap();
        }
    }

    async fn count(&self, measure: &str) -> Value {
        let query = json!({"site": SITE, "from": "-10d", "measures": [measure]});
        self.cluster.http.rows(query).await[0][0].clone()
    }

    fn pages(&self, count: usize) -> String {
        (0..count).map(|page| line("", &format!("/{page}?a=1"), self.time)).collect()
    }
}

fn state_files(folder: &Path, ending: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|file| file.extension().is_some_and(|extension| extension == ending)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_import_sends_the_events_that_it_has_decided() {
    let world = World::start().await;
    fs::write(&world.log, line("", "/old", world.time.minus(DAY)).repeat(10) + &world.pages(100)).unwrap();
    let first = world.options();
    let is_sending = Notify::new();
    tokio::select! {
        biased;
        () = is_sending.notified() => {}
        _ = import(&first, &world.log, &*world.clock, |_| is_sending.notify_one()) => panic!("not interrupted"),
    }
    let mut second = ImportOptions { accepted_since: Some(world.time.minus(HOUR)), ..world.options() };
    second.lines.keep_query = true;
    let report = import(&second, &world.log, &*world.clock, |_| {}).await.unwrap();
    assert_eq!((report.resumed, report.totals.accepted), (110, 110));
    let by_url = json!({"site": SITE, "from": "-10d", "groupBy": ["url"], "limit": 1_000});
    let pages = world.cluster.http.rows(by_url).await;
    assert_eq!((pages.len(), world.count("views").await), (101, json!(110)));
    assert!(pages.iter().all(|page| !page[0].as_str().unwrap().contains('?')), "{pages:?}");
    assert!(state_files(&second.known, "events").is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_continues_after_its_seal_time_has_become_too_old() {
    let mut world = World::start().await;
    fs::write(&world.log, world.pages(100)).unwrap();
    world.import_without_acknowledgement(&world.options()).await;
    world.cluster.until_committed().await;
    advance(&world.clock, 49 * HOUR);
    restart(&mut world.cluster, 1, |_| {}).await;
    let report = world.import(&world.pages(105)).await;
    assert_eq!((report.totals.duplicate, world.count("views").await), (100, json!(105)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_that_an_earlier_release_began_has_the_lines_that_were_accepted_then() {
    let world = World::start().await;
    fs::write(&world.log, line("", "/old", world.time.minus(DAY)).repeat(10) + &world.pages(100)).unwrap();
    let since = world.time.minus(DAY + HOUR);
    world
        .import_without_acknowledgement(&ImportOptions { accepted_since: Some(since), ..world.options() })
        .await;
    let file = state_files(&world.options().known, "json").remove(0);
    let mut state: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    state["pending"].as_object_mut().unwrap().remove("events_checksum").unwrap();
    fs::write(file, state.to_string()).unwrap();
    advance(&world.clock, 2 * HOUR);
    let later = ImportOptions { accepted_since: Some(since.plus(2 * HOUR)), ..world.options() };
    let report = import(&later, &world.log, &*world.clock, |_| {}).await.unwrap();
    assert_eq!((report.totals.duplicate, world.count("views").await), (110, json!(110)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_that_grows_by_parts_of_lines_counts_each_line_once() {
    let world = World::start().await;
    let json = format!(r#"{{"time":"{}","request":{{"method":"GET","uri":"/"}},"status":200}}"#, world.time);
    let text = world.pages(3) + &json + "\n" + &world.pages(1);
    let ends =
        (world.pages(1).len()..text.len()).filter(|&end| end % 13 == 0 || text[..end].ends_with(['"', '}']));
    for end in ends {
        world.import(&text[..end]).await;
    }
    assert!(!world.import(&text).await.has_half_line);
    assert!(world.import(&text[..200]).await.has_half_line, "a copy in progress");
    assert_eq!(world.count("requests").await, 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_host_of_the_site_decides_wherever_its_first_line_is() {
    let world = World::start().await;
    let other = line("big.example:443 ", "/", world.time);
    let own = line("www.a.example:443 ", "/", world.time);
    let report = world.import(&(other.repeat(MANY) + &own)).await;
    assert_eq!((report.totals.accepted, report.tally.other_hosts), (1, MANY as u64));

    let options = ImportOptions { known: world.folder.path().join("new").join(SITE), ..world.options() };
    let files = [("quiet.log", other), ("busy.log", own)].map(|(name, text)| {
        fs::write(world.folder.path().join(name), text).unwrap();
        world.folder.path().join(name)
    });
    find_own_host(&options, &files).unwrap();
    assert_eq!(import(&options, &files[0], &*world.clock, |_| {}).await.unwrap().totals.events, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_visit_continues_after_any_number_of_known_lines() {
    let world = World::start().await;
    let known = line("", "/first", world.time) + &"\n".repeat(MANY) + &line("", "/a.png", world.time);
    world.import(&known).await;
    world.import(&(known + &line("", "/second", world.time.plus(HOUR / 6)))).await;
    assert_eq!((world.count("views").await, world.count("visits").await), (json!(2), json!(1)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_that_an_earlier_release_stopped_at_an_address_without_a_path_counts_each_line_once() {
    const BATCH: usize = 8_192;
    let world = World::start().await;
    let shards = ShardCount::new(4).unwrap();
    let refused = shards.shard_of(page_hash(SITE, ""));
    assert_ne!(refused, shards.shard_of(page_hash(SITE, "/")));
    // The address was alone in the refused block. The second batch has a block in each shard.
    let pages = (0..).map(|page| format!("/{page}"));
    let first: Vec<String> = pages
        .clone()
        .filter(|url| shards.shard_of(page_hash(SITE, url)) != refused)
        .take(BATCH - 1)
        .collect();
    let second: Vec<String> = pages.take(100).collect();
    let mut log = line("", "capacitor://a.example", world.time);
    for (seq, urls) in (0..).zip([first, second]) {
        log.extend(urls.iter().map(|url| line("", url, world.time)));
        let time_ms = world.time.as_unix_ms();
        let events = urls.into_iter().map(|url| v1::Event {
            site: SITE.into(),
            url: url.into(),
            time_ms,
            ..v1::Event::default()
        });
        send_blocks(&world.cluster.url(0), blocks_with(events.collect(), seq, world.clock.now(), 4)).await;
    }
    fs::write(&world.log, log).unwrap();
    let options = ImportOptions {
        producer: || Ok(ProducerId::from_u128(u128::from_be_bytes([7; 16]))),
        ..world.options()
    };
    let totals = import(&options, &world.log, &*world.clock, |_| {}).await.unwrap().totals;
    assert_eq!((totals.accepted - totals.duplicate, world.count("requests").await), (1, json!(BATCH + 100)));
}
