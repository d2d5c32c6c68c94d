//! Runs `docs/grow.md`, and checks that each event of its senders counts once.

use super::procedure::{Client, EVENTS_PER_POST, PAUSE, Shell, log};
use super::{missing_tools, print_notice};
use std::collections::BTreeMap;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::processes::{free_port, program};
use tokio::process::Command;
use tokio::time::{Instant, sleep};

const PAGE: &str = "docs/grow.md";
const PORTS: [u16; 8] = [7101, 7102, 7103, 8101, 8102, 8103, 8200, 8300];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_becomes_three_and_each_event_counts_once() {
    if let Some(why) = missing_tools() {
        return print_notice(&format!("SKIPPED: the commands of docs/grow.md: {why}"));
    }
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let ports: BTreeMap<u16, u16> = PORTS.map(|port| (port, free_port())).into();
    let mut shell = Shell::start(&[PAGE], folder, &ports, &[("TIDEMARK_SETTLE", "0s")]);
    shell.until_waiting().await;

    let mut client = Client::new(folder);
    client.send(ports[&8101], "/v1/events", "first").await;
    client.send(ports[&8200], "/v1/collect", "first").await;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !folder.join("data-1/history/commits").exists() {
        assert!(Instant::now() < deadline, "the node has no local history:\n{}", log(folder));
        sleep(PAUSE).await;
    }
    let (printed, sent) = shell.continue_under_load(PAGE, ports[&8200], ports[&8101]).await;
    let sent = sent + 2 * EVENTS_PER_POST;
    assert!(printed.contains("3 nodes, "), "{printed}");
    for coordinator in [8101, 8102, 8103] {
        assert_eq!(client.views(ports[&coordinator], "-2h", sent).await, sent);
    }
    let mut verify = Command::new(program());
    verify.args(["verify", "--config", "cluster.toml", "--from", "-2h"]).current_dir(folder);
    let verified = verify.output().await.unwrap();
    assert!(verified.status.success(), "{verified:?}");
}
