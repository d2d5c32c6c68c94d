//! Each line of a log counts once, whatever changes between two imports.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use crate::forms::support::{clock, relax_timeouts, restart};
use serde_json::{Value, json};
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::Dialer;
use tidemark_history::imported_logs;
use tidemark_logs::import::{ImportOptions, ImportReport, find_own_host, import, share_states};
use tidemark_logs::log::{LogFormat, ParseOptions};
use tidemark_logs::replay::Progress;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::traffic::history_support::{DAY, advance};
use tokio::sync::Notify;

const SITE: &str = "a.example";
const HOUR: Duration = Duration::from_secs(3_600);
/// One more than a chunk has.
const MANY: usize = 65_537;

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
            erased_ms: 0,
        }
    }

    fn options_on(&self, machine: &str) -> ImportOptions {
        ImportOptions { known: self.folder.path().join(machine).join(SITE), ..self.options() }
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
        let store = self.cluster.history();
        for shared in store.list("logs").await.unwrap() {
            store.delete(&shared.path).await.unwrap();
        }
    }

    /// Imports a copy of the log as the command does on a machine that has never seen it. Returns the key for visitors.
    async fn import_on(&self, machine: &str, text: &str) -> String {
        let mut options = self.options_on(machine);
        let key = share_states(&mut options, Some(machine)).await.unwrap();
        fs::write(&self.log, text).unwrap();
        import(&options, &self.log, &*self.clock, |_| {}).await.unwrap();
        key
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
async fn other_machines_continue_a_log_with_the_same_key_for_visitors() {
    let world = World::start().await;
    let key = world.import_on("ann", &world.pages(1)).await;
    assert_ne!(key, "ann", "other sites use the key of the machine, too");
    for (machine, lines, views) in
        [("ann", 100, 100), ("job", 100, 100), ("new", 130, 130), ("ann", 140, 140)]
    {
        assert_eq!(world.import_on(machine, &world.pages(lines)).await, key);
        assert_eq!(world.count("views").await, views, "{machine}");
    }
    let logs =
        world.cluster.http.rows(json!({"site": SITE, "from": "-10d", "groupBy": ["access_log"]})).await;
    assert!(logs.len() == 1 && logs[0][0].as_str().unwrap().starts_with("access.log ("), "{logs:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_machine_completes_an_import_that_was_killed() {
    let world = World::start().await;
    fs::write(&world.log, world.pages(100)).unwrap();
    let first = world.options();
    let is_sending = Notify::new();
    tokio::select! {
        biased;
        () = is_sending.notified() => {}
        _ = import(&first, &world.log, &*world.clock, |_| is_sending.notify_one()) => panic!("not interrupted"),
    }
    world.import_on("job", &world.pages(105)).await;
    assert_eq!(world.count("views").await, 105);

    // The first machine sends its chunk after all.
    world.import(&world.pages(100)).await;
    assert_eq!(world.count("views").await, 105);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn machines_that_import_copies_of_a_log_at_once_count_each_line_once() {
    let world = World::start().await;
    for longest in [100, 200] {
        let mut machines = Vec::new();
        for (machine, lines) in [("ann", longest - 30), ("job", longest), ("new", longest - 10)] {
            let mut options = world.options_on(machine);
            share_states(&mut options, None).await.unwrap();
            let copy = world.folder.path().join(format!("{machine}.log"));
            fs::write(&copy, world.pages(lines)).unwrap();
            machines.push((options, copy));
        }
        let imports = machines.iter().map(|(options, copy)| import(options, copy, &*world.clock, |_| {}));
        futures::future::try_join_all(imports).await.unwrap();
        assert_eq!(world.count("views").await, longest);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_machine_that_followed_a_log_continues_it_after_a_crash() {
    let world = World::start().await;
    let pipe = world.folder.path().join("pipe");
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let mut writer = fs::OpenOptions::new().read(true).write(true).open(&pipe).unwrap();
    writer.write_all(world.pages(10).as_bytes()).unwrap();
    let has_sent_twice = Notify::new();
    let mut written = 10;
    // The import waits for lines without yielding, so it is interrupted within its third chunk.
    let write_on = |progress: Progress| {
        if progress.lines == written as u64 {
            writer.write_all(&world.pages(written + 10).as_bytes()[world.pages(written).len()..]).unwrap();
            written += 10;
        }
        if progress.lines >= 20 {
            has_sent_twice.notify_one();
        }
    };
    let follower = world.options_on("ann");
    tokio::select! {
        biased;
        () = has_sent_twice.notified() => {}
        outcome = import(&follower, &pipe, &*world.clock, write_on) => panic!("not interrupted: {outcome:?}"),
    }

    fs::write(&world.log, world.pages(50)).unwrap();
    let mut other = world.options_on("job");
    share_states(&mut other, None).await.unwrap();
    let refusal = import(&other, &world.log, &*world.clock, |_| {}).await.unwrap_err();
    assert!(refusal.to_string().contains("follows this log"), "{refusal}");
    for (machine, lines) in [("ann", 50), ("job", 60)] {
        world.import_on(machine, &world.pages(lines)).await;
        assert_eq!(world.count("views").await, lines);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_that_an_id_names_stay_apart_in_logs_and_posts() {
    let world = World::start().await;
    let targets = ["/?p=17&ref=home", "/?p=18", "/?s=ferry", "/checkout/order.php?id=7"];
    world.import(&targets.map(|target| line("", target, world.time)).concat()).await;
    let events = targets.map(|url| json!({"site": SITE, "url": url}));
    assert_eq!(world.cluster.http.post("/v1/events", json!(events).to_string()).await.0, 200);
    let pages = world.cluster.http.rows(json!({"site": SITE, "from": "-10d", "groupBy": ["url"]})).await;
    assert_eq!(json!(pages), json!([["/", 2], ["/?p=17", 2], ["/?p=18", 2], ["/checkout/order.php", 2]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_the_erasure_of_its_site_a_log_is_new() {
    let world = World::start().await;
    world.import_on("ann", &world.pages(100)).await;
    // The events stay here, so their identities would stop lines that came under the same ones.
    imported_logs::erase(&world.cluster.history(), SITE, world.clock.now()).await.unwrap();
    // An import that has begun before the erasure stores its state after it.
    fs::write(&world.log, world.pages(101)).unwrap();
    import(&world.options_on("ann"), &world.log, &*world.clock, |_| {}).await.unwrap();
    for machine in ["ann", "job"] {
        world.import_on(machine, &world.pages(100)).await;
        assert_eq!(world.count("views").await, 201, "{machine}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_chunk_is_sent_again_in_the_same_batches_when_some_of_its_lines_have_become_too_old() {
    let world = World::start().await;
    // More lines than a batch has.
    fs::write(&world.log, line("", "/old", world.time.minus(DAY)).repeat(5_000) + &world.pages(5_000))
        .unwrap();
    let first = world.options();
    let is_sending = Notify::new();
    tokio::select! {
        biased;
        () = is_sending.notified() => {}
        _ = import(&first, &world.log, &*world.clock, |_| is_sending.notify_one()) => panic!("not interrupted"),
    }
    let mut later = ImportOptions { accepted_since: Some(world.time.minus(HOUR)), ..world.options_on("job") };
    share_states(&mut later, None).await.unwrap();
    import(&later, &world.log, &*world.clock, |_| {}).await.unwrap();
    assert_eq!(world.count("views").await, 10_000);
}
