//! Nodes that a member remembers after a restart.

use crate::net::{Cluster, FINE, id, node, pass};
use std::path::Path;

async fn cluster_of_three(folder: &Path) -> Cluster {
    let mut cluster = Cluster::empty(1, FINE);
    for name in ["n0", "n1", "n2"] {
        // The only seed of n0 is itself. After a restart, the others find it.
        cluster.start(name, node(name).with_seeds(&["n0"]).in_folder(folder.join(name)));
    }
    cluster.settle().await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_node_that_crashed_while_this_one_was_down_is_failed_after_the_grace() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = cluster_of_three(folder.path()).await;
    assert!(!cluster.member("n0").membership.expects_others(), "its only seed is itself");
    cluster.crash("n0");
    cluster.crash("n2");
    pass(10.0).await;
    cluster.start("n0", node("n0").with_seeds(&["n0"]).in_folder(folder.path().join("n0")));
    assert!(cluster.member("n0").membership.expects_others(), "it knew others");
    pass(2.5).await;
    assert!(cluster.member("n0").view().failed().is_empty(), "it may still come back");
    pass(1.0).await;
    assert_eq!(cluster.member("n0").view().failed(), [id("n2")]);
    cluster.start("n2", node("n2").in_folder(folder.path().join("n2")));
    assert!(cluster.until(10, || cluster.agree()).await.is_some());
    cluster.settle().await;
    assert!(cluster.running.values().all(|of| of.view().failed().is_empty()));
}

#[tokio::test(start_paused = true)]
async fn a_normal_restart_of_all_nodes_makes_none_failed() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = cluster_of_three(folder.path()).await;
    for name in ["n0", "n1", "n2"] {
        cluster.crash(name);
    }
    pass(5.0).await;
    for name in ["n0", "n1", "n2"] {
        cluster.start(name, node(name).in_folder(folder.path().join(name)));
    }
    for _ in 0..100 {
        assert!(cluster.running.values().all(|of| of.view().failed().is_empty()));
        pass(0.1).await;
    }
    assert!(cluster.agree());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_left_while_this_one_was_down_is_not_failed_for_long() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = cluster_of_three(folder.path()).await;
    cluster.crash("n0");
    pass(5.0).await;
    cluster.member("n2").membership.leave().await;
    cluster.crash("n2");
    pass(30.0).await;
    cluster.start("n0", node("n0").in_folder(folder.path().join("n0")));
    pass(15.0).await;
    assert!(cluster.agree());
    assert!(cluster.member("n0").view().failed().is_empty(), "n1 knows that it left");
}

#[tokio::test(start_paused = true)]
async fn without_a_folder_no_node_is_remembered() {
    let mut cluster = Cluster::of(3, 1, FINE).await;
    cluster.crash("n0");
    cluster.crash("n2");
    pass(10.0).await;
    cluster.start("n0", node("n0"));
    pass(10.0).await;
    assert!(cluster.member("n0").view().failed().is_empty());
    assert_eq!(cluster.member("n1").view().failed(), [id("n0"), id("n2")]);
}

#[cfg(target_os = "linux")]
#[tokio::test(start_paused = true)]
async fn a_member_starts_on_a_full_disk_and_stores_its_state_once_there_is_room() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::empty(1, FINE);
    cluster.start("n0", node("n0").in_folder(folder.path().to_owned()));
    cluster.crash("n0");
    let stored = || -> u64 {
        std::fs::read_to_string(folder.path().join("incarnation")).unwrap().trim().parse().unwrap()
    };
    let first = stored();
    // All writes to this device fail like those to a full disk.
    let written = folder.path().join("incarnation.new");
    std::os::unix::fs::symlink("/dev/full", &written).unwrap();
    pass(1.0).await;
    cluster.start("n0", node("n0").in_folder(folder.path().to_owned()));
    let second = cluster.member("n0").view().member(&id("n0")).unwrap().incarnation.0;
    assert!(second > first, "{second} after {first}");
    pass(10.0).await;
    assert_eq!(stored(), first);
    std::fs::remove_file(written).unwrap();
    pass(10.0).await;
    assert_eq!(stored(), second);
}
