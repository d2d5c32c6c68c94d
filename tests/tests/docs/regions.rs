//! Runs `docs/add-region.md` on two years of history, and then `docs/leave-region.md` for the region that had it.

use super::procedure::{Client, EVENTS_PER_POST, PAUSE, Shell, log};
use super::{missing_tools, print_notice};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::processes::{free_port, program};
use tidemark_tests::traffic::history_support::{DAY, files};
use tokio::process::Command;
use tokio::time::{Instant, sleep};

const PAGES: [&str; 2] = ["docs/add-region.md", "docs/leave-region.md"];
const PORTS: [u16; 5] = [7101, 7201, 8101, 8201, 8300];
/// Days between two days with events. More days would only take longer.
const STEP: usize = 24;
const EVENTS_PER_DAY: u32 = 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_region_gets_two_years_and_keeps_them_when_the_first_one_leaves() {
    if let Some(why) = missing_tools() {
        return print_notice(&format!("SKIPPED: the commands of {PAGES:?}: {why}"));
    }
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let ports: BTreeMap<u16, u16> = PORTS.map(|port| (port, free_port())).into();
    let settings = [("TIDEMARK_SETTLE", "0s"), ("TIDEMARK_COMPACT_AFTER", "0s")];
    let mut shell = Shell::start(&PAGES, folder, &ports, &settings);
    shell.until_waiting().await;

    let mut client = Client::new(folder);
    client.send(ports[&8101], "/v1/events", "first").await;
    let views_of = |days_ago: u32| {
        let time = SystemClock.now().minus(days_ago * DAY).to_string();
        (0..EVENTS_PER_DAY)
            .map(move |n| json!({ "url": format!("/{n}"), "time": time, "visitor": format!("v{n}") }))
    };
    let old: Vec<Value> = (5..730).step_by(STEP).flat_map(views_of).collect();
    let days = old.len() / EVENTS_PER_DAY as usize;
    let mut sent = EVENTS_PER_POST + old.len() as u64;
    client.post(ports[&8101], "/v1/events", &json!({ "site": "example.com", "events": old })).await.unwrap();
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while files(&folder.join("store-eu")).iter().filter(|path| path.starts_with("replacements")).count()
        < days
    {
        assert!(Instant::now() < deadline, "old days are not compacted:\n{}", log(folder));
        sleep(PAUSE).await;
    }

    let (printed, while_adding) = shell.continue_under_load(PAGES[0], ports[&8300], ports[&8101]).await;
    println!("{printed}");
    sent += while_adding;
    for coordinator in [8101, 8201] {
        assert_eq!(client.views(ports[&coordinator], "-730d", sent).await, sent);
    }
    sent += shell.continue_under_load(PAGES[1], ports[&8300], ports[&8201]).await.1;
    assert!(!folder.join("store-eu").exists());
    assert_eq!(client.views(ports[&8201], "-730d", sent).await, sent);
    let mut verify = Command::new(program());
    verify.args(["verify", "--config", "us.toml", "--from", "-730d"]).current_dir(folder);
    let verified = verify.output().await.unwrap();
    assert!(verified.status.success(), "{verified:?}");
}
