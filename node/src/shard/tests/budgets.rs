//! Expensive queries: their memory, their end, and their neighbours.

use super::test_cluster::{NOW_MS, PATIENCE, TestCluster, batch, event, pages};
use crate::query::job::JobOwner;
use std::time::Duration;
use tidemark_model::data::events::list::SEPARATOR;
use tidemark_model::query::partial::ASK_FOR_LESS;
use tidemark_proto::v1;
use tidemark_proto::v1::cluster_client::ClusterClient;
use tidemark_proto::v1::event::DimensionsEntry;
use tonic::{Code, Request, Status};

const SITE: &str = "lists.example";
const PAIRS: &[&str] = &["more.author", "more.tag"];

/// Sends events of distinct visitors, each with 50 authors and 50 tags. Two URLs have few of them in common.
async fn send_lists(cluster: &TestCluster, events: usize, urls: usize, age_ms: i64) {
    let list = |key: &'static str, first: usize| {
        let items: Vec<String> = (0..50).map(|at| ((first + at) % 300).to_string()).collect();
        DimensionsEntry { key: key.into(), value: items.join(&SEPARATOR.to_string()).into() }
    };
    let events = (0..events).map(|at| v1::Event {
        site: SITE.into(),
        visitor: at.to_string().into(),
        time_ms: NOW_MS - age_ms,
        dimensions: vec![list("author", at % urls), list("tag", at % urls / 17)],
        ..event(&format!("/{}", at % urls))
    });
    let count = events.len() as u32;
    assert_eq!(cluster.rows(0, vec![batch(1, events.collect())]).await[0].accepted, count);
}

fn request(group_by: &[&str], measure: &str, live: bool) -> Request<v1::PartialRequest> {
    let query = v1::Query {
        site: SITE.into(),
        from: "-2h".into(),
        group_by: group_by.iter().map(|&name| name.to_owned()).collect(),
        measures: vec![measure.to_owned()],
        limit: 2_500,
        ..v1::Query::default()
    };
    Request::new(v1::PartialRequest {
        query: Some(query),
        shards: (0..8).collect(),
        shard_count: 8,
        live,
        ..Default::default()
    })
}

async fn count_rows(url: String, request: Request<v1::PartialRequest>) -> Result<u32, Status> {
    let reply = ClusterClient::connect(url).await.unwrap().query_partial(request).await?;
    Ok(reply.into_inner().partial.unwrap().row_count)
}

async fn wait_for_query_bytes(cluster: &TestCluster, is_reached: fn(u64) -> bool) {
    let deadline = tokio::time::Instant::now() + PATIENCE;
    while !is_reached(cluster.nodes[0].context.query_budgets.used_bytes()) {
        assert!(tokio::time::Instant::now() < deadline);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sketches_beyond_the_budget_are_refused_with_the_remedy() {
    for (age_ms, live) in [(0, true), (1_200_000, false)] {
        let cluster = TestCluster::of(&["a"], |config| config.memory_budget_bytes = 128 << 20).await;
        // 2,500 rows with 1,500 visitors each take 30 MB.
        send_lists(&cluster, 1_500, 1, age_ms).await;
        let refused = count_rows(cluster.url(0), request(PAIRS, "visitors", live)).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
        assert!(refused.message().contains("21 MiB") && refused.message().contains(ASK_FOR_LESS));
        assert_eq!(refused.metadata().get("tidemark-cause").unwrap(), "query_too_large");
        wait_for_query_bytes(&cluster, |bytes| bytes == 0).await;
        assert_eq!(count_rows(cluster.url(0), request(PAIRS, "views", live)).await.unwrap(), 2_500);
    }
}

#[tokio::test]
async fn a_query_beyond_the_budget_leaves_the_others_of_its_call_their_answers() {
    let cluster = TestCluster::of(&["a"], |config| config.memory_budget_bytes = 128 << 20).await;
    send_lists(&cluster, 1_500, 1, 0).await;
    let requests =
        vec![request(PAIRS, "visitors", false).into_inner(), request(&[], "views", false).into_inner()];
    let mut client = ClusterClient::connect(cluster.url(0)).await.unwrap();
    let reply =
        client.query_partials(v1::PartialsRequest { requests, patience_ms: 0 }).await.unwrap().into_inner();
    assert!(reply.outcomes[0].over_limit.contains(ASK_FOR_LESS), "{reply:?}");
    assert!(reply.outcomes[1].reply.is_some());
    wait_for_query_bytes(&cluster, |bytes| bytes == 0).await;
}

#[tokio::test]
async fn a_site_that_holds_its_share_must_retry_and_others_need_not() {
    let cluster = TestCluster::of(&["a"], |config| config.memory_budget_bytes = 128 << 20).await;
    send_lists(&cluster, 1, 1, 0).await;
    cluster.rows(0, vec![batch(2, pages(10))]).await;
    let budgets = &cluster.nodes[0].context.query_budgets;
    let held = [(); 2].map(|()| budgets.start(Some(SITE)).reserve((12 << 20) - 10_000).unwrap());
    let refused = count_rows(cluster.url(0), request(PAIRS, "views", false)).await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused}");
    assert_eq!(cluster.views().await, 10);
    drop(held);
    assert_eq!(count_rows(cluster.url(0), request(PAIRS, "views", false)).await.unwrap(), 2_500);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_long_scan_lets_others_write_and_ask_and_ends_with_its_caller() {
    let cluster = TestCluster::of(&["a"], |_| {}).await;
    send_lists(&cluster, 5_000, 5_000, 0).await;
    let long = tokio::spawn(count_rows(cluster.url(0), request(PAIRS, "visitors", false)));
    wait_for_query_bytes(&cluster, |bytes| bytes > 1 << 20).await;
    assert_eq!(cluster.rows(0, vec![batch(2, pages(100))]).await[0].accepted, 100);
    assert_eq!(cluster.views().await, 100);
    assert!(!long.is_finished());
    long.abort();
    wait_for_query_bytes(&cluster, |bytes| bytes == 0).await;
    // The whole scan has 12.5 million hashes of 8 bytes.
    assert!(cluster.nodes[0].context.query_budgets.take_peak_bytes() < 100_000_000);
}

#[tokio::test]
async fn shared_links_that_hold_their_share_leave_that_of_the_editors() {
    let cluster = TestCluster::of(&["a"], |config| config.max_queries = 16.try_into().unwrap()).await;
    send_lists(&cluster, 1, 1, 0).await;
    let budgets = &cluster.nodes[0].context.query_budgets;
    let held: Vec<_> = std::iter::from_fn(|| budgets.admit(JobOwner::new(Some(SITE), true)).ok()).collect();
    assert_eq!(held.len(), 7);
    let from_link = request(&[], "views", false).map(|wire| v1::PartialRequest { is_for_link: true, ..wire });
    assert_eq!(count_rows(cluster.url(0), from_link).await.unwrap_err().code(), Code::ResourceExhausted);
    assert_eq!(count_rows(cluster.url(0), request(&[], "views", false)).await.unwrap(), 1);
}
