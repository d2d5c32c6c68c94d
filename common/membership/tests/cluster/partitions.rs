//! Network partitions.

use crate::net::{Cluster, FINE, ROUGH, address, names, node, pass};
use std::time::Duration;

#[tokio::test(start_paused = true)]
async fn a_cluster_of_five_heals_after_a_partition_of_a_minute() {
    let mut times = Vec::new();
    for seed in 0..10 {
        let mut cluster = Cluster::empty(seed, if seed % 2 == 0 { FINE } else { ROUGH });
        for name in names(5) {
            cluster.start(&name, node(&name));
            if seed % 4 >= 2 {
                pass(0.13).await;
            }
        }
        cluster.settle().await;
        let all = names(5);
        cluster.cut(&all[..2], &all[2..]);
        pass(60.0).await;
        assert!(cluster.all()[0].1.len() == 2 || seed % 2 == 1);
        cluster.net.heal();
        let took = cluster.until(60, || cluster.agree()).await;
        times.push(took.unwrap_or_else(|| panic!("seed {seed} did not heal: {:?}", cluster.all())));
        pass(10.0).await;
        assert!(cluster.agree() || seed % 2 == 1, "seed {seed} split again: {:?}", cluster.all());
    }
    times.sort();
    println!("2|3 apart for 60 s: whole again after {:?} (median), {:?} (most)", times[5], times[9]);
}

#[tokio::test(start_paused = true)]
async fn two_nodes_meet_again_after_a_partition_if_only_one_has_a_seed() {
    let mut times = Vec::new();
    for seed in 0..10 {
        let mut cluster = Cluster::empty(seed, FINE);
        cluster.start("n0", node("n0").with_seeds(&[]));
        cluster.start("n1", node("n1").with_seeds(&["n0"]));
        cluster.settle().await;
        cluster.cut(&["n0".into()], &["n1".into()]);
        pass(60.0).await;
        assert_eq!(cluster.member("n0").sees(), ["n0"]);
        assert_eq!(cluster.member("n1").view().failed().len(), 1);
        cluster.net.heal();
        let took = cluster.until(60, || cluster.agree()).await;
        times.push(took.unwrap_or_else(|| panic!("seed {seed} did not heal: {:?}", cluster.all())));
    }
    times.sort();
    println!("1|1 apart for 60 s: whole again after {:?} (median), {:?} (most)", times[5], times[9]);
    assert!(times[9] < Duration::from_secs(15));
}

#[tokio::test(start_paused = true)]
async fn a_member_without_seeds_finds_the_nodes_it_remembers() {
    let mut cluster = Cluster::empty(7, FINE);
    cluster.start("n0", node("n0").with_seeds(&[]));
    cluster.start("n1", node("n1").with_seeds(&["n0"]));
    cluster.settle().await;
    // The seed crashes for good. Only n1 remembers n2, which has no other seed.
    cluster.start("n2", node("n2").with_seeds(&["n1"]));
    cluster.settle().await;
    cluster.cut(&["n2".into()], &["n0".into(), "n1".into()]);
    pass(30.0).await;
    cluster.crash("n0");
    pass(30.0).await;
    cluster.net.heal();
    assert!(cluster.until(30, || cluster.agree()).await.is_some(), "{:?}", cluster.all());
}

#[tokio::test(start_paused = true)]
async fn a_link_that_is_cut_in_one_direction_splits_no_cluster() {
    for seed in 0..4 {
        let cluster = Cluster::of(4, seed, FINE).await;
        cluster.net.cut(address("n1"), address("n2"));
        pass(60.0).await;
        assert!(cluster.agree(), "seed {seed}: other members probe for them: {:?}", cluster.all());
        assert!(cluster.running.values().all(|of| of.metric(&["gossip_rejoins_total"]) == 0));
        cluster.net.heal();
        pass(5.0).await;
        assert!(cluster.agree());
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_can_only_receive_rejoins_once_it_can_send() {
    for seed in 0..4 {
        let cluster = Cluster::of(4, seed, FINE).await;
        for other in ["n0", "n2", "n3"] {
            cluster.net.cut(address("n1"), address(other));
        }
        pass(30.0).await;
        assert!(cluster.member("n0").member("n1").is_none());
        cluster.net.heal();
        assert!(cluster.until(30, || cluster.agree()).await.is_some(), "seed {seed}: {:?}", cluster.all());
    }
}
