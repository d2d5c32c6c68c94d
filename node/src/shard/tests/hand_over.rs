//! Hand-overs while a shard waits for its disk, and after their caller has given up.

use super::test_cluster::{PATIENCE, TestCluster, batch, pages};
use futures::FutureExt as _;
use tokio::time::timeout;

#[tokio::test]
async fn a_shard_that_waits_for_the_journal_delays_its_other_messages_but_no_hand_over() {
    let cluster = TestCluster::of(&["a"], |_| {}).await;
    cluster.rows(0, vec![batch(1, pages(200))]).await;
    let node = &cluster.nodes[0].context;
    let slots = &node.resources.rebuild_slots;
    let all_slots = slots.try_acquire_many(slots.available_permits() as u32).unwrap();
    let shard = &node.shards[0];
    shard.release();
    shard.restore();
    let mut usage = Box::pin(shard.usage(None, PATIENCE));
    assert!(usage.as_mut().now_or_never().is_none());

    let before = node.history.committed().version();
    let hand_over = node.history.hand_over.apply_commits(|commits| Some(commits.next_version()));
    timeout(PATIENCE / 2, hand_over).await.expect("the hand-over waits for the shard");
    assert!(node.history.committed().version() > before);
    assert!(usage.as_mut().now_or_never().is_none(), "the shard answered without its blocks");

    drop(all_slots);
    assert!(usage.await.unwrap().rows > 0);
    cluster.views_become(200).await;
}

#[tokio::test]
async fn a_hand_over_is_published_although_its_caller_was_cancelled() {
    let cluster = TestCluster::of(&["a"], |_| {}).await;
    cluster.rows(0, vec![batch(1, pages(200))]).await;
    let history = &cluster.nodes[0].context.history;
    let (began, version) = tokio::sync::oneshot::channel();
    let hand_over = history.hand_over.apply_commits(|commits| {
        began.send(commits.version() + 1).unwrap();
        Some(commits.next_version())
    });
    let version = tokio::select! {
        biased;
        () = hand_over => panic!("no shard has replied yet"),
        version = version => version.unwrap(),
    };
    assert!(history.committed_after_hand_over().await.version() >= version);
    cluster.views_become(200).await;
}
