//! Memory and permits of readers: no site takes all of them, and all come back.

use super::support::fake_node::{Behavior, NodeCall};
use super::support::paused_cluster::{PausedCluster, paused_config};
use super::support::test_cluster::event;
use crate::CoordinatorConfig;
use axum::body::to_bytes;
use axum::http::Method;
use axum::response::Response;
use futures::StreamExt as _;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_model::cluster::placement::Replication;
use tidemark_model::query::partial::ASK_FOR_LESS;
use tidemark_proto::v1;
use tokio::time::sleep;
use tonic::{Code, Status};

const SERIES: &str = "site=b.de&granularity=5m&fill=true";
const NEIGHBOUR: &str = "/v1/query?site=a.de";

async fn small_cluster() -> PausedCluster {
    let config = CoordinatorConfig { memory_budget_bytes: 1 << 20, ..paused_config() };
    let cluster = PausedCluster::with(1, config).await;
    cluster.ingest(vec![event("a.de", "/", "ann", &[]), event("b.de", "/", "ben", &[])]);
    cluster
}

fn long_urls(count: usize) -> Vec<v1::Event> {
    (0..count).map(|page| event("b.de", &format!("/{page:0500}"), "ben", &[])).collect()
}

async fn text(response: Response) -> String {
    String::from_utf8(to_bytes(response.into_body(), usize::MAX).await.unwrap().to_vec()).unwrap()
}

async fn reserved(cluster: &PausedCluster) -> u64 {
    // Time is paused, so this waits until all tasks are idle.
    sleep(Duration::from_millis(1)).await;
    cluster.metric("tidemark_reader_memory_bytes").await
}

#[tokio::test(start_paused = true)]
async fn live_answers_and_unread_replies_take_only_the_share_of_their_site() {
    let cluster = small_cluster().await;
    for route in ["watch?", "query?", "query?format=csv&", "query?format=csv&limit=all&", "explain?"] {
        let mut unread = Vec::new();
        let refused = loop {
            let response =
                cluster.get(&format!("/v1/{route}{SERIES}&from=-{}h", 96 + unread.len()), &[]).await;
            if response.status() != 200 {
                break response;
            }
            unread.push(response);
            assert!(unread.len() < 30, "{route}");
        };
        assert_eq!(refused.status(), 429, "{route}");
        assert!(!unread.is_empty() && text(refused).await.contains("memory_budget"), "{route}");
        assert_eq!(cluster.get(NEIGHBOUR, &[]).await.status(), 200);
        assert_eq!(cluster.get("/v1/watch?site=a.de", &[]).await.status(), 200);
        drop(unread);
        assert_eq!(reserved(&cluster).await, 0, "{route}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_query_that_can_never_fit_gets_the_remedy() {
    let cluster = small_cluster().await;
    cluster.ingest(long_urls(1_000));
    // The first has a small partial and many rows. The second fails while its partial arrives.
    for query in [&format!("{SERIES}&from=-30d"), "site=b.de&groupBy=url"] {
        for route in ["query", "watch"] {
            let response = cluster.get(&format!("/v1/{route}?{query}"), &[]).await;
            assert_eq!(response.status(), 400, "{route} {query}");
            let error = text(response).await;
            assert!(error.contains("memory_budget") && error.contains(ASK_FOR_LESS), "{error}");
        }
    }
    assert_eq!(cluster.metric("tidemark_query_asked_next_total").await, 0, "the node is not at fault");
    assert_eq!(reserved(&cluster).await, 0);
}

#[tokio::test(start_paused = true)]
async fn an_export_beyond_the_budget_has_all_rows() {
    let cluster = small_cluster().await;
    cluster.ingest(long_urls(2_000));
    for format in ["csv", "arrow"] {
        let response =
            cluster.get(&format!("/v1/query?site=b.de&groupBy=url&limit=all&format={format}"), &[]).await;
        let mut pieces = response.into_body().into_data_stream();
        let mut file = Vec::new();
        while let Some(piece) = pieces.next().await {
            file.extend_from_slice(&piece.unwrap());
        }
        let urls: BTreeSet<&[u8]> = file.windows(501).filter(|url| url.starts_with(b"/0000")).collect();
        assert_eq!(urls.len(), 2_000, "{format}");
    }
    assert_eq!(reserved(&cluster).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_live_answer_that_outgrows_the_budget_ends_with_an_error() {
    let cluster = small_cluster().await;
    let query = v1::Query { site: "b.de".into(), group_by: vec!["url".into()], ..v1::Query::default() };
    let subscriptions = vec![v1::Subscription { query: Some(query), ..v1::Subscription::default() }];
    let mut updates = cluster
        .analytics()
        .subscribe(v1::SubscribeRequest { subscriptions, screen: false })
        .await
        .unwrap()
        .into_inner();
    updates.message().await.unwrap().unwrap();
    cluster.ingest(long_urls(1_000));
    assert_eq!(updates.message().await.unwrap_err().code(), Code::InvalidArgument);
    drop(updates);
    assert_eq!(reserved(&cluster).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_live_answer_catches_up_once_memory_is_free() {
    let cluster = small_cluster().await;
    let series = format!("{SERIES}&from=-96h");
    let mut events = cluster.get(&format!("/v1/watch?{series}"), &[]).await.into_body().into_data_stream();
    assert!(events.next().await.unwrap().unwrap().starts_with(b"event: answer"));
    let mut unread = Vec::new();
    // These answers are smaller, so the rest of the share is too small for the live one.
    for _ in 0..60 {
        unread.push(cluster.get(&format!("/v1/query?{SERIES}&from=-24h"), &[]).await);
    }
    assert_eq!(unread[59].status(), 429);
    cluster.ingest(vec![event("b.de", "/", "bo", &[])]);
    assert!(tokio::time::timeout(Duration::from_secs(3), events.next()).await.is_err());
    drop(unread);
    let change = events.next().await.unwrap().unwrap();
    assert!(String::from_utf8_lossy(&change).contains(r#"11:55:00Z",2"#), "{change:?}");
}

#[tokio::test(start_paused = true)]
async fn a_small_request_that_would_grow_beyond_the_budget_is_not_decoded() {
    let cluster = small_cluster().await;
    let body = format!(r#"{{"site":"b.de","filters":[{}{{}}]}}"#, "{},".repeat(5_000));
    let (status, error) = cluster.request(Method::POST, "/v1/query", body).await;
    assert!(status == 400 && String::from_utf8_lossy(&error).contains("memory_budget"));
    let query = v1::Query {
        site: "b.de".into(),
        filters: vec![v1::Filter::default(); 5_000],
        ..v1::Query::default()
    };
    let status = cluster.analytics().query(query).await.unwrap_err();
    assert!(status.code() == Code::InvalidArgument && status.message().contains("memory_budget"), "{status}");
}

#[tokio::test(start_paused = true)]
async fn a_site_leaves_a_quarter_of_the_queries_and_subscriptions() {
    let max = 64.try_into().unwrap();
    let config = CoordinatorConfig { max_queries: max, max_subscriptions: max, ..paused_config() };
    let cluster = PausedCluster::with(1, config).await;
    cluster.nodes[0].set_behavior(Behavior::Slow(Duration::from_millis(100)));
    for route in ["query", "watch"] {
        let mut paths = vec![format!("/v1/{route}?site=b.de"); 49];
        paths.push(format!("/v1/{route}?site=a.de"));
        let responses = join_all(paths.iter().map(|path| cluster.get(path, &[]))).await;
        assert_eq!(responses.iter().filter(|response| response.status() == 429).count(), 1);
        assert_eq!(responses[49].status(), 200);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_live_answers_of_one_site_do_not_delay_those_of_another() {
    let cluster = PausedCluster::of(1).await;
    cluster.nodes[0].set_behavior(Behavior::HangsOn(NodeCall::Partial));
    let paths: Vec<String> = (1..40).map(|limit| format!("/v1/watch?site=b.de&limit={limit}")).collect();
    let _slow = join_all(paths.iter().map(|path| cluster.get(path, &[]))).await;
    cluster.nodes[0].set_behavior(Behavior::Healthy);
    let start = tokio::time::Instant::now();
    let mut events = cluster.get("/v1/watch?site=a.de", &[]).await.into_body().into_data_stream();
    assert!(events.next().await.unwrap().unwrap().starts_with(b"event: answer"));
    assert_eq!(start.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_busy_node_makes_no_partial_answer() {
    for (replication, status) in [(Replication::ONE, 429), (Replication::DEFAULT, 200)] {
        let cluster = PausedCluster::with(2, CoordinatorConfig { replication, ..paused_config() }).await;
        cluster.nodes[0].set_behavior(Behavior::Fails(Status::resource_exhausted("busy")));
        assert_eq!(cluster.get(NEIGHBOUR, &[]).await.status(), status);
    }
}
