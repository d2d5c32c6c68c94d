//! Dimensions with more values than the limit, spread over several nodes.

use super::support::fake_node::{Behavior, NodeCall};
use super::support::test_cluster::{MAX_ANSWER_TIME, TestCluster, config, event};
use crate::CoordinatorConfig;
use serde_json::{Value, json};
use tidemark_model::data::sharding::ShardCount;
use tidemark_proto::v1;
use tokio::time::Instant;

/// Returns settings with 4 shards and 8 values, so that shards with more than 2 values report a count.
fn small() -> CoordinatorConfig {
    CoordinatorConfig { shards: ShardCount::new(4).unwrap(), dimension_values: 8, ..config() }
}

/// Returns views from this number of countries on 40 URLs, so that every shard has some.
fn views_by_country(countries: usize) -> Vec<v1::Event> {
    let visit = |at: usize| {
        let url = format!("/{}", at % 40);
        let visitor = format!("v{at}");
        let country = format!("c{}", at % countries);
        event("s.de", &url, &visitor, &[("country", &country)])
    };
    (0..600).map(visit).collect()
}

fn by_country() -> Value {
    json!({"site": "s.de", "groupBy": ["country"], "measures": ["views", "visitors"]})
}

#[tokio::test]
async fn two_nodes_agree_on_the_cutoff_of_a_single_node() {
    let two = TestCluster::with(2, Vec::new(), small()).await;
    let one = TestCluster::with(
        1,
        Vec::new(),
        CoordinatorConfig { shards: ShardCount::new(1).unwrap(), ..small() },
    )
    .await;
    for cluster in [&one, &two] {
        // At most 7 countries per URL, 13 in total.
        cluster.ingest(views_by_country(13));
    }
    for query in [
        by_country(),
        json!({"site": "s.de", "groupBy": ["country", "url"], "limit": 1000}),
        json!({"site": "s.de", "measures": ["visitors"], "filters": [{"dimension": "country", "in": ["(other)", "c1"]}]}),
        json!({"site": "*", "groupBy": ["country"], "granularity": "5m", "versus": "5m"}),
    ] {
        let one = one.query(&query).await;
        let two = two.query(&query).await;
        assert_eq!(one["rows"], two["rows"], "{query}");
        assert_eq!((&two["facts"]["complete"], &two["facts"]["capped"]), (&json!(true), &json!(["country"])));
    }
    for node in &two.nodes {
        assert_eq!(
            node.take_calls(),
            [NodeCall::Partial, NodeCall::Census, NodeCall::FoldedPartial].repeat(4)
        );
    }
    let metrics = two.get("/metrics").await.text();
    assert!(metrics.contains("tidemark_query_census_rounds_total 4"), "{metrics}");
}

#[tokio::test]
async fn the_rows_are_the_limit_and_the_rest() {
    let cluster = TestCluster::with(2, Vec::new(), small()).await;
    cluster.ingest(views_by_country(50));
    let answer = cluster.query(&by_country()).await;
    let rows = answer["rows"].as_array().unwrap();
    assert_eq!(rows.len(), 9);
    assert_eq!(rows[0][0], "(other)");
    assert_eq!(rows.iter().map(|row| row[1].as_u64().unwrap()).sum::<u64>(), 600);
}

#[tokio::test]
async fn a_census_that_finds_no_more_than_the_limit_changes_nothing() {
    let cluster = TestCluster::with(2, Vec::new(), small()).await;
    cluster.ingest(views_by_country(8));
    let answer = cluster.query(&by_country()).await;
    assert_eq!(answer["rows"].as_array().unwrap().len(), 8);
    assert_eq!(answer["facts"]["capped"], json!([]));
    assert_eq!(cluster.nodes[0].take_calls(), [NodeCall::Partial, NodeCall::Census]);
}

#[tokio::test]
async fn a_node_without_a_census_is_missing_even_if_the_limit_is_not_exceeded() {
    let cluster = TestCluster::with(2, Vec::new(), small()).await;
    cluster.ingest(views_by_country(8));
    cluster.nodes[1].set_behavior(Behavior::HangsOn(NodeCall::Census));
    let facts = cluster.query(&by_country()).await["facts"].take();
    let lost = cluster.shards_of(&cluster.nodes[1].member.id);
    assert_eq!((&facts["complete"], &facts["missing"][0]["shards"]), (&json!(false), &json!(lost)));
    assert_eq!(facts["shardsAnswered"], 4 - lost);
}

#[tokio::test]
async fn few_values_need_no_census() {
    let cluster = TestCluster::with(2, Vec::new(), small()).await;
    cluster.ingest(views_by_country(2));
    cluster.query(&by_country()).await;
    assert_eq!(cluster.nodes[0].take_calls(), [NodeCall::Partial]);
}

#[tokio::test]
async fn a_node_that_fails_in_a_later_round_is_missing_and_the_others_agree_without_it() {
    let more_shards =
        CoordinatorConfig { shards: ShardCount::new(16).unwrap(), dimension_values: 32, ..config() };
    let cluster = TestCluster::with(3, Vec::new(), more_shards).await;
    cluster.ingest(views_by_country(50));
    for call in [NodeCall::Census, NodeCall::FoldedPartial] {
        cluster.nodes[2].set_behavior(Behavior::HangsOn(call));
        let start = Instant::now();
        let answer = cluster.query(&by_country()).await;
        assert!(start.elapsed() < MAX_ANSWER_TIME, "{:?}", start.elapsed());
        let missing = answer["facts"]["missing"].as_array().unwrap();
        assert_eq!(missing.len(), 1, "{missing:?}");
        assert!(missing[0]["node"].as_str().unwrap().starts_with("n2 "), "{missing:?}");
        assert_eq!(answer["rows"].as_array().unwrap().len(), 33);
        assert_eq!(
            cluster.nodes[0].take_calls(),
            [NodeCall::Partial, NodeCall::Census, NodeCall::FoldedPartial]
        );
    }
}

#[tokio::test]
async fn a_node_that_hangs_leaves_the_others_the_time_to_agree() {
    let cluster = TestCluster::with(2, Vec::new(), small()).await;
    cluster.ingest(views_by_country(50));
    cluster.nodes[1].set_behavior(Behavior::HangsOn(NodeCall::Partial));
    let start = Instant::now();
    let answer = cluster.query(&by_country()).await;
    assert!(start.elapsed() < MAX_ANSWER_TIME, "{:?}", start.elapsed());
    assert_eq!(cluster.nodes[0].take_calls(), [NodeCall::Partial, NodeCall::Census, NodeCall::FoldedPartial]);
    assert_eq!(answer["rows"].as_array().unwrap().len(), 9);
    assert_eq!(answer["facts"]["missing"].as_array().unwrap().len(), 1);
}
