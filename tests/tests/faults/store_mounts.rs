//! Stores on an unmounted file system: nothing is written to the mount point, and no acknowledged event is lost.
//!
//! To simulate unmounting, the tests move the folder away and put an empty one in its place.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::store::{Store, StoreLocation};
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::traffic::history_support::{
    DAY, MINUTE, Stream, advance, ask, assert_sound, files, noon, quick, until_all_is_history,
};

const SHARDS: u32 = 4;

/// File system with the store of a cluster.
struct Mount {
    point: PathBuf,
    disk: PathBuf,
}

impl Mount {
    fn of(cluster: &Cluster) -> Self {
        let folder = cluster.folder.path();
        Self { point: folder.join("history"), disk: folder.join("disk") }
    }

    fn unmount(&self) {
        fs::rename(&self.point, &self.disk).unwrap();
        fs::create_dir(&self.point).unwrap();
    }

    fn mount(&self) {
        assert_eq!(files(&self.point), Vec::<String>::new(), "the mount point stays empty");
        fs::remove_dir_all(&self.point).unwrap();
        fs::rename(&self.disk, &self.point).unwrap();
    }

    fn store(&self) -> Store {
        Store::open(&StoreLocation::Folder(self.point.clone())).unwrap()
    }
}

fn everything(clock: &Arc<TestClock>) -> (EventTime, EventTime) {
    (clock.now().minus(3 * DAY), clock.now().plus(MINUTE))
}

/// Starts a node with committed events and nothing in memory.
async fn with_history(clock: &Arc<TestClock>) -> (Cluster, Stream) {
    let cluster = Cluster::start(1, SHARDS, clock.clone(), |node, coordinator| {
        quick(node, coordinator);
        node.keep = Duration::ZERO;
        // Limits the wait of a query for unavailable history.
        node.query_timeout = Duration::from_secs(3);
    })
    .await;
    let mut stream = Stream::connect(&cluster.url(0), 3, clock).await;
    send_and_close(&mut stream, clock).await;
    cluster.until_committed().await;
    cluster.until("memory is empty", |cluster| cluster.metric("tidemark_buckets_in_memory") == 0).await;
    (cluster, stream)
}

/// Sends a thousand events, and closes their buckets.
async fn send_and_close(stream: &mut Stream, clock: &Arc<TestClock>) {
    stream.send(1_000, &[Duration::ZERO, 6 * MINUTE]).await;
    stream.acknowledged().await;
    advance(clock, 15 * MINUTE);
}

/// Waits until the node has tried to commit, successfully or not.
async fn until_commit_attempted(cluster: &Cluster, (commits, failures): (u64, u64)) {
    let tried = |now: &Cluster| {
        now.metric("tidemark_commits_total") > commits
            || now.metric("tidemark_store_failures_total") > failures + 2
    };
    cluster.until("the node has tried to commit", tried).await;
}

fn tries(cluster: &Cluster) -> (u64, u64) {
    (cluster.metric("tidemark_commits_total"), cluster.metric("tidemark_store_failures_total"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_unmounted_under_a_running_node_costs_no_event() {
    let clock = noon();
    let (cluster, mut stream) = with_history(&clock).await;
    let mount = Mount::of(&cluster);
    mount.unmount();
    let before = tries(&cluster);
    send_and_close(&mut stream, &clock).await;
    until_commit_attempted(&cluster, before).await;
    let (from, to) = everything(&clock);
    let views = ask(&cluster.http, from, to).await;
    views.assert_honest(&stream.all());
    assert!(!views.is_complete(), "{}", views.facts);

    mount.mount();
    until_all_is_history(&cluster, everything(&clock), &stream.all()).await;
    assert_sound(&mount.store(), SHARDS, stream.len()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_started_before_its_store_is_mounted_costs_no_event() {
    let clock = noon();
    let (mut cluster, mut stream) = with_history(&clock).await;
    let mount = Mount::of(&cluster);
    cluster.stop_node(0).await;
    mount.unmount();
    cluster.start_node(0).await;
    let before = tries(&cluster);
    stream.send_again(&cluster.url(0)).await;
    send_and_close(&mut stream, &clock).await;
    until_commit_attempted(&cluster, before).await;
    let (from, to) = everything(&clock);
    let views = ask(&cluster.http, from, to).await;
    views.assert_honest(&stream.all());
    assert!(views.missing().contains("history cannot be read yet"), "{}", views.facts);

    mount.mount();
    until_all_is_history(&cluster, everything(&clock), &stream.all()).await;
    assert_sound(&mount.store(), SHARDS, stream.len()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn while_one_of_three_nodes_cannot_read_the_store_the_other_owners_answer() {
    let clock = noon();
    let mut cluster = Cluster::start(3, SHARDS, clock.clone(), |node, coordinator| {
        quick(node, coordinator);
        node.keep = Duration::ZERO;
        node.replication = Replication::DEFAULT;
    })
    .await;
    let mut stream = Stream::connect(&cluster.url(1), 3, &clock).await;
    send_and_close(&mut stream, &clock).await;
    until_all_is_history(&cluster, everything(&clock), &stream.all()).await;
    cluster.stop_node(0).await;
    let elsewhere = cluster.folder.path().join("not-mounted");
    cluster.start_node_with(0, |config| config.store = Some(StoreLocation::Folder(elsewhere))).await;
    let (from, to) = everything(&clock);
    for _ in 0..20 {
        ask(&cluster.http, from, to).await.assert_right(&stream.all());
    }
    assert!(cluster.metric_where("tidemark_store_failures_total", "n0") > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_that_was_emptied_on_purpose_is_used_when_the_old_one_is_forgotten() {
    let clock = noon();
    let (mut cluster, _) = with_history(&clock).await;
    let mount = Mount::of(&cluster);
    let old = mount.store().identity().await.unwrap();
    assert!(old.is_some());
    cluster.stop_node(0).await;
    mount.unmount();
    cluster.start_node_with(0, |config| config.forget_store = old).await;
    let (commits, _) = tries(&cluster);
    let mut stream = Stream::connect(&cluster.url(0), 4, &clock).await;
    send_and_close(&mut stream, &clock).await;
    cluster.until("it commits", |now| now.metric("tidemark_commits_total") > commits).await;
    let new = mount.store().identity().await.unwrap();
    assert!(new.is_some() && new != old, "{new:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_takes_no_other_store_than_that_of_the_others() {
    let clock = noon();
    let (mut cluster, _) = with_history(&clock).await;
    let elsewhere = cluster.folder.path().join("not-mounted");
    let node = cluster.add_node();
    let store = Some(StoreLocation::Folder(elsewhere.clone()));
    cluster.start_node_with(node, |config| config.store = store).await;
    let failures = |now: &Cluster| now.metric_where("tidemark_store_failures_total", "n1");
    cluster.until("it has asked for its store", |now| failures(now) > 0).await;
    assert!(!elsewhere.exists(), "{:?}", files(&elsewhere));
}
