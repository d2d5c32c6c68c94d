//! Blocks that arrive or leave while their bucket is flushed.

use super::priority::block;
use super::test_cluster::{NOW_MS, TestCluster, manual_merges, until};
use crate::flush::Flusher;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::events::event::GRACE;
use tidemark_model::data::time::{BucketStart, Clock, EventTime};

struct StoppedClock(EventTime);

impl Clock for StoppedClock {
    fn now(&self) -> EventTime {
        self.0
    }
}

/// Returns the commits of a flush that meets one straggler, this long after the bucket's end. The node's own clock stays within the bucket.
async fn commits_of_flush(cluster: &TestCluster, after_end: Duration) -> usize {
    let node = &cluster.nodes[0].context;
    until(|| node.history.committed().is_loaded()).await;
    let bucket = BucketStart::containing(EventTime::from_unix_ms(NOW_MS));
    let shards: Vec<_> = node.resources.rules.shards.shards().collect();
    let clock = Arc::new(StoppedClock(bucket.end().plus(after_end)));
    let flusher = Flusher { clock, ..Flusher::new(node) };
    cluster.blocks(0, vec![block(1)]).await;

    let reader = flusher.reader.lock().await;
    let straggle = async {
        // The flush has chosen its blocks when it waits for the reader.
        until(|| Arc::strong_count(&flusher.reader) > 1).await;
        cluster.blocks(0, vec![block(2)]).await;
        drop(reader);
    };
    let (flushed, ()) = tokio::join!(Box::pin(flusher.flush(bucket, &shards)), Box::pin(straggle));
    flushed.unwrap();
    let commits = node.history.committed().history().unwrap().bucket(bucket).commits.len();
    assert_eq!(cluster.views().await, 2);

    Box::pin(flusher.flush(bucket, &shards)).await.unwrap();
    let committed = node.history.committed();
    assert_eq!((committed.tables().of(bucket).unwrap().events(), cluster.views().await), (2, 2));
    commits
}

#[tokio::test]
async fn a_flush_leaves_stragglers_to_the_next_one_until_its_bucket_closes() {
    for (after_end, commits) in [(GRACE.saturating_sub(Duration::from_millis(1)), 1), (GRACE, 2)] {
        assert_eq!(commits_of_flush(&TestCluster::of(&["a"], |_| {}).await, after_end).await, commits);
    }
}

#[tokio::test]
async fn a_query_leaves_a_partly_committed_bucket_in_memory_after_an_earlier_hour_is_merged() {
    let cluster = TestCluster::of(&["a"], manual_merges).await;
    cluster.merge_hour(5).await;
    assert_eq!(commits_of_flush(&cluster, Duration::ZERO).await, 1);
}

#[tokio::test]
async fn a_block_that_another_flush_commits_first_is_not_lost() {
    let cluster = TestCluster::of(&["a"], |_| {}).await;
    let node = &cluster.nodes[0].context;
    until(|| node.history.committed().is_loaded()).await;
    let bucket = BucketStart::containing(EventTime::from_unix_ms(NOW_MS));
    let shards: Vec<_> = node.resources.rules.shards.shards().collect();
    let [slow, fast] = [node; 2].map(Flusher::new);
    cluster.blocks(0, vec![block(1)]).await;

    let reader = slow.reader.lock().await;
    let overtake = async {
        until(|| Arc::strong_count(&slow.reader) > 1).await;
        fast.flush(bucket, &shards).await.unwrap();
        until(|| node.resources.journal.usage().files == 0).await;
        cluster.blocks(0, vec![block(2)]).await;
        drop(reader);
    };
    let (flushed, ()) = tokio::join!(Box::pin(slow.flush(bucket, &shards)), Box::pin(overtake));
    flushed.unwrap();
    assert_eq!(node.resources.metrics.journal_blocks_lost.since_start(), 0);
    assert_eq!((cluster.metric("tidemark_committed_blocks_total"), cluster.views().await), (Some(2), 2));
}
