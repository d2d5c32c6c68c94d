//! The measure `active`, with and without all data of its window in memory.

use super::test_cluster::{NOW_MS, PATIENCE, TestCluster, batch, event, manual_merges};
use crate::upkeep::recall::recall_last_minutes;
use futures::FutureExt as _;
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_history::store::StoreLocation;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::Query;
use tidemark_model::query::answer::answer;
use tidemark_model::query::partial::Partial;
use tidemark_proto::v1;
use tidemark_proto::v1::cluster_client::ClusterClient;
use tidemark_proto::v1::value::Kind;

/// One visitor per page, at this time before now.
fn visits(pages: usize, ago: Duration) -> Vec<v1::Event> {
    let visit = |page: usize| v1::Event {
        time_ms: NOW_MS - ago.as_millis() as i64,
        visitor_hash: page as u64 + 1,
        ..event(&format!("/{page}"))
    };
    (0..pages).map(visit).collect()
}

/// Returns a measure of the whole site from node `a`, this long after the fixed time, with the gaps.
async fn ask(cluster: &TestCluster, measure: &str, after: Duration) -> (u64, BTreeSet<String>) {
    let mut client = ClusterClient::connect(cluster.url(0)).await.unwrap();
    let as_of = EventTime::from_unix_ms(NOW_MS).plus(after);
    let wire =
        v1::Query { site: "example.com".into(), measures: vec![measure.to_owned()], ..v1::Query::default() };
    let query = Query::parse(&wire, &Schema::default(), as_of).unwrap();
    let request = v1::PartialRequest {
        query: Some(query.to_wire()),
        shards: (0..8).collect(),
        shard_count: 8,
        as_of_ms: as_of.as_unix_ms(),
        ..v1::PartialRequest::default()
    };
    let partial = client.query_partial(request).await.unwrap().into_inner().partial.unwrap();
    let partial = Partial::from_wire(partial, &query).unwrap();
    let gaps = partial.facts.gaps.texts().into_iter().collect();
    let number = answer(partial, &query, as_of).rows.first().map_or(0, |row| match row.values[0].kind {
        Some(Kind::Integer(number)) => number,
        _ => panic!("{measure} is not an integer"),
    });
    (number, gaps)
}

async fn until_active(cluster: &TestCluster, expected: (u64, BTreeSet<String>)) {
    let deadline = tokio::time::Instant::now() + PATIENCE;
    loop {
        let actual = ask(cluster, "active", Duration::ZERO).await;
        if actual == expected {
            return;
        }
        assert!(tokio::time::Instant::now() < deadline, "{actual:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn a_start_loads_the_commits_of_the_window_or_reports_their_gap() {
    // The time is 22:13:20. Events of 250 seconds ago are in a bucket that has ended and is committed soon.
    let store = tempfile::tempdir().unwrap();
    let change = |config: &mut crate::NodeConfig| {
        config.settle = Duration::from_millis(100);
        config.store = Some(StoreLocation::Folder(store.path().into()));
    };
    let cluster = TestCluster::of(&["a"], change).await;
    cluster.rows(0, vec![batch(1, visits(100, Duration::from_secs(250)))]).await;
    cluster.rows(0, vec![batch(2, visits(40, Duration::from_secs(5)))]).await;
    let now = Duration::ZERO;
    assert_eq!(ask(&cluster, "active", now).await, (100, BTreeSet::new()));

    // The bucket of 22:10 is open: its blocks, in at most eight shards, stay in the journal.
    let deadline = tokio::time::Instant::now() + PATIENCE;
    loop {
        let rows = cluster.metric("tidemark_committed_rows_total");
        // Other metrics have names with the same start.
        let blocks = ["tidemark_journal_blocks ", "tidemark_journal_blocks{"];
        let blocks = blocks.into_iter().find_map(|line_start| cluster.metric(line_start));
        if rows == Some(100) && blocks.is_some_and(|blocks| blocks <= 8) {
            break;
        }
        assert!(
            tokio::time::Instant::now() < deadline,
            "{rows:?} rows are committed, {blocks:?} blocks are left"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(
        ask(&cluster, "active", now).await,
        (100, BTreeSet::new()),
        "memory has all that is committed"
    );
    assert_eq!(ask(&cluster, "active", Duration::from_secs(55)).await, (40, BTreeSet::new()), "by itself");
    assert_eq!(ask(&cluster, "active", Duration::from_secs(310)).await, (0, BTreeSet::new()));

    // A new node knows the previous bucket only by its commits.
    drop(cluster);
    let cluster = TestCluster::of(&["a"], change).await;
    until_active(&cluster, (100, BTreeSet::new())).await;
    for measure in ["reading", "views"] {
        assert_eq!(ask(&cluster, measure, now).await, (100, BTreeSet::new()));
    }

    drop(cluster);
    let without_room = |config: &mut crate::NodeConfig| {
        change(config);
        config.memory_budget_bytes = 100 * tidemark_history::jobs::merge::BYTES_PER_EVENT;
    };
    let cluster = TestCluster::of(&["a"], without_room).await;
    cluster.rows(0, vec![batch(3, visits(40, Duration::from_secs(5)))]).await;
    let gap = |minutes: u32| {
        let text = "active: some visitors of the last five minutes are only in history; complete again in";
        BTreeSet::from([format!("{text} {minutes}m")])
    };
    until_active(&cluster, (40, gap(2))).await;
    assert_eq!(ask(&cluster, "active", Duration::from_secs(90)).await, (40, gap(1)));
    assert_eq!(
        ask(&cluster, "active", Duration::from_secs(100)).await,
        (40, BTreeSet::new()),
        "22:15 has passed"
    );
    assert_eq!(ask(&cluster, "visitors", now).await, (100, BTreeSet::new()), "history has them all the same");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_window_is_loaded_although_a_shard_is_changing() {
    let cluster = TestCluster::of(&["a"], manual_merges).await;
    let node = &cluster.nodes[0].context;
    let ago = Duration::from_secs(250);
    let bucket = BucketStart::containing(EventTime::from_unix_ms(NOW_MS).minus(ago));
    cluster.rows(0, vec![batch(1, visits(100, ago))]).await;
    cluster.commit(bucket).await;
    node.history.hand_over.drop_tables(bucket.next()).await;
    assert_eq!(ask(&cluster, "active", Duration::ZERO).await.0, 0);

    let state = node.shards[0].reader().mailbox.state().unwrap();
    let change = state.hold().await;
    let mut recall = Box::pin(recall_last_minutes(node.clone()));
    assert!(recall.as_mut().now_or_never().is_none());
    drop(change);
    recall.await;
    assert_eq!(ask(&cluster, "active", Duration::ZERO).await, (100, BTreeSet::new()));
}
