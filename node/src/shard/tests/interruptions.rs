//! A shard that leaves the node during a call. The reply has all of its events, or tells that it lacks them.

use super::test_cluster::{FixedClock, NOW_MS, PATIENCE, TestCluster, batch, event, pages};
use crate::query::cursor::watermark::SnapshotName;
use crate::query::part_readers::PartReaders;
use crate::query::{NodeAnswer, NodeQuery, QueryExecutor};
use crate::shard::{ShardError, ShardHandle};
use crate::upkeep::TaskContext;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, Clock as _};
use tidemark_model::query::Query;
use tidemark_model::query::answer::answer;
use tidemark_proto::v1;
use tidemark_proto::v1::admin_client::AdminClient;
use tidemark_server::explain::Step;

/// Returns the number of shards that have answered, their late events, and their rows.
async fn ask(node: &TaskContext, shards: &[ShardHandle], query: &Query) -> (usize, u64, Vec<v1::Row>) {
    let now = FixedClock.now();
    let TaskContext { query_budgets, meter, history, resources, .. } = node.clone();
    let job = query_budgets.start(None);
    let snapshot = SnapshotName { number: 0, routing: Arc::clone(&resources.routing.borrow()) };
    let asked = NodeQuery {
        job: job.clone(),
        shards: shards.iter().map(ShardHandle::reader).collect(),
        query: query.clone(),
        part_readers: PartReaders::Owners,
        shares_totals: false,
        repetition: None,
        steps: Step::default(),
    };
    let executor = QueryExecutor::new(query_budgets, PATIENCE, meter, history, resources, now);
    let NodeAnswer { partial, answered, .. } =
        executor.answer(&job, snapshot, vec![asked], now, None).await.remove(0).unwrap();
    let partial = partial.unwrap();
    (answered.len(), partial.facts.late, answer(partial, query, now).rows)
}

async fn release(shard: &ShardHandle) {
    shard.release();
    // The actor answers in order.
    shard.reader().sites(PATIENCE).await.unwrap();
}

/// Runs a future until it has waited this often. Returns false if it ends before.
async fn advance(mut future: impl Future + Unpin, mut waits: usize) -> bool {
    poll_fn(|context| {
        let Some(left) = waits.checked_sub(1) else { return Poll::Ready(true) };
        waits = left;
        Pin::new(&mut future).poll(context).map(|_| false)
    })
    .await
}

/// On a single thread, a query would never wait for its scans.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_has_all_or_nothing_of_a_shard_that_leaves_at_any_moment() {
    let cluster = TestCluster::of(&["a"], |config| config.settle = 100 * PATIENCE).await;
    let late_view = |page: u64| v1::Event {
        time_ms: NOW_MS - 1_800_000,
        visitor_hash: page << 32,
        ..event(&format!("/{page}"))
    };
    cluster.rows(0, vec![batch(1, (1..=60).map(late_view).collect())]).await;
    let node = &cluster.nodes[0].context;
    let (leaving, staying) = node.shards.split_first().unwrap();
    let mut interrupted = 0;
    for (group_by, measures) in [
        (&["url"][..], ["views", "visitors"]),
        (&["url"], ["visitors", "views"]),
        (&["url", "country"], ["views", "visitors"]),
        (&["country"], ["views", "visitors"]),
    ] {
        let wire = v1::Query {
            site: "example.com".into(),
            from: "-2h".into(),
            group_by: group_by.iter().map(|&name| name.to_owned()).collect(),
            measures: measures.map(str::to_owned).into(),
            limit: 30,
            ..v1::Query::default()
        };
        let query = Query::parse(&wire, &Schema::default(), FixedClock.now()).unwrap();
        let expected = [ask(node, &node.shards, &query).await, ask(node, staying, &query).await];
        assert_ne!(expected[0].2, expected[1].2, "the shard has some of the first rows");
        // The number of waits varies, because a scan may end before the query looks for its result.
        for waits in (1..=8).cycle().take(32) {
            let mut asking = Box::pin(ask(node, &node.shards, &query));
            if !advance(&mut asking, waits).await {
                continue;
            }
            interrupted += 1;
            release(leaving).await;
            let actual = asking.await;
            assert!(
                expected.contains(&actual),
                "{group_by:?} by {measures:?} after {waits} waits: {actual:?}"
            );
            leaving.restore();
            cluster.views_become(60).await;
        }
    }
    assert!(interrupted > 0, "no query has waited");
}

/// The routing still names the node, as it does for a call that began before the shard left.
async fn cluster_with_released_shard() -> TestCluster {
    let cluster = TestCluster::of(&["a"], |_| {}).await;
    cluster.rows(0, vec![batch(1, pages(60))]).await;
    release(&cluster.nodes[0].context.shards[0]).await;
    cluster
}

#[tokio::test]
async fn receipts_name_a_shard_that_has_left() {
    let cluster = cluster_with_released_shard().await;
    let now_s = BucketStart::containing(FixedClock.now()).as_unix_seconds();
    let request = v1::ReceiptsRequest {
        site: "example.com".into(),
        from_s: now_s - 600,
        to_s: now_s + 600,
        ..Default::default()
    };
    let mut client = AdminClient::connect(cluster.url(0)).await.unwrap();
    let reply = client.receipts(request).await.unwrap().into_inner();
    assert!(reply.receipts[0].counted < 60);
    assert!(reply.gaps.contains(&ShardError::NotOwned.to_string()), "{:?}", reply.gaps);
}
