//! Top lists in two passes, with commits in the range, from memory; the same from history in one pass; and groups that are in many shards.

use super::test_cluster::{NOW_MS, PATIENCE, TestCluster, batch, event};
use std::time::Duration;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::answer::answer;
use tidemark_model::query::partial::Partial;
use tidemark_model::query::{MAX_LIMIT, Query};
use tidemark_proto::v1;
use tidemark_proto::v1::cluster_client::ClusterClient;
use tidemark_proto::v1::value::Kind;

/// Page `n` of 60 has `n` views and visitors, this many minutes ago.
fn visits(minutes: i64) -> Vec<v1::Event> {
    let visit = |page: u64, visitor: u64| v1::Event {
        time_ms: NOW_MS - minutes * 60_000,
        visitor_hash: page << 32 | visitor | 1 << 63,
        ..event(&format!("/{page}"))
    };
    (1..=60).flat_map(|page| (0..page).map(move |visitor| visit(page, visitor))).collect()
}

/// Query for the first five URLs of two hours.
fn query(measures: &[&str]) -> Query {
    let wire = v1::Query {
        site: "example.com".into(),
        from: "-2h".into(),
        group_by: vec!["url".to_owned()],
        measures: measures.iter().map(|&measure| measure.to_owned()).collect(),
        limit: 5,
        ..v1::Query::default()
    };
    Query::parse(&wire, &Schema::default(), EventTime::from_unix_ms(NOW_MS)).unwrap()
}

/// Returns the partial of node `a`.
async fn top(cluster: &TestCluster, measures: &[&str]) -> Partial {
    let query = query(measures);
    let request = v1::PartialRequest {
        query: Some(query.to_wire()),
        shards: (0..8).collect(),
        shard_count: 8,
        as_of_ms: NOW_MS,
        ..v1::PartialRequest::default()
    };
    let mut client = ClusterClient::connect(cluster.url(0)).await.unwrap();
    let reply = client.query_partial(request).await.unwrap().into_inner();
    assert_eq!(reply.answered.len(), 8);
    Partial::from_wire(reply.partial.unwrap(), &query).unwrap()
}

fn rows(partial: Partial, measures: &[&str]) -> Vec<v1::Row> {
    answer(partial, &query(measures), EventTime::from_unix_ms(NOW_MS)).rows
}

async fn until_committed(cluster: &TestCluster) {
    let deadline = tokio::time::Instant::now() + PATIENCE;
    // The events of two buckets. The open bucket is not committed.
    while cluster.metric("tidemark_committed_rows_total").is_none_or(|rows| rows < 2 * 1_830) {
        assert!(tokio::time::Instant::now() < deadline, "nothing is committed");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Creates a cluster with two committed buckets and an open one.
async fn filled(keep: Duration) -> TestCluster {
    let change = |config: &mut crate::NodeConfig| {
        config.settle = Duration::from_millis(100);
        config.keep = keep;
    };
    let cluster = TestCluster::of(&["a"], change).await;
    for (seq, minutes) in [(1, 60), (2, 30), (3, 0)] {
        cluster.rows(0, vec![batch(seq, visits(minutes))]).await;
    }
    until_committed(&cluster).await;
    cluster
}

#[tokio::test]
async fn committed_buckets_in_memory_give_the_same_answer_as_history() {
    let in_memory = filled(Duration::from_secs(86_400)).await;
    let in_history = filled(Duration::ZERO).await;
    for measures in [&["views"][..], &["views", "visitors"], &["visitors", "views", "load_ms.p95"]] {
        let from_memory = top(&in_memory, measures).await;
        assert!(from_memory.facts.rollups_from_memory > 0 && from_memory.facts.gaps.is_empty());
        assert_eq!(from_memory.facts.rollups_from_history, 0, "memory has all");
        assert_eq!(from_memory.len(), 5);
        let deadline = tokio::time::Instant::now() + PATIENCE;
        let from_history = loop {
            let top = top(&in_history, measures).await;
            if top.facts.rollups_from_history > 0 {
                break top;
            }
            assert!(tokio::time::Instant::now() < deadline, "no bucket is evicted");
            tokio::time::sleep(Duration::from_millis(10)).await;
        };
        assert_eq!(rows(from_memory, measures), rows(from_history, measures));
    }
}

#[tokio::test]
async fn evicted_buckets_are_answered_from_history_at_once() {
    let cluster = filled(Duration::ZERO).await;
    let deadline = tokio::time::Instant::now() + PATIENCE;
    loop {
        let top = top(&cluster, &["views", "visitors"]).await;
        let facts = top.facts.clone();
        let rows = rows(top, &["views", "visitors"]);
        // Each bucket has a third of the views.
        assert_eq!(rows[0].values[1].kind, Some(Kind::Integer(180)), "{facts:?}");
        if facts.rollups_from_history > 0 {
            return;
        }
        assert!(tokio::time::Instant::now() < deadline, "no bucket is evicted");
    }
}

#[tokio::test]
async fn committed_buckets_stay_in_memory_when_their_shards_are_rebuilt() {
    let cluster = filled(Duration::from_secs(86_400)).await;

    for shard in &cluster.nodes[0].context.shards {
        shard.panic();
    }
    cluster.views_become(3 * 1_830).await;
    let top = top(&cluster, &["views", "visitors"]).await;
    assert_eq!(top.facts.rollups_from_history, 0, "{:?}", top.facts);
    assert_eq!(rows(top, &["views", "visitors"])[0].values[1].kind, Some(Kind::Integer(180)));
}

/// Query for the five referrers with the most views in two hours.
fn referrers(measures: &[&str]) -> Query {
    let wire = v1::Query { group_by: vec!["referrer".to_owned()], ..query(measures).to_wire() };
    Query::parse(&wire, &Schema::default(), EventTime::from_unix_ms(NOW_MS)).unwrap()
}

/// Fills each of these buckets with 20 pages over all shards. Each page has a referrer of its own with 50 views, and five shared referrers
/// with three views each. The shared ones are first overall, but not among the pages of any half of the shards.
async fn filled_with_referrers(cluster: &TestCluster, minutes: &[i64]) {
    for (seq, minutes) in (1..).zip(minutes) {
        let visit = |page: u64, referrer: u64, visitor: u64| v1::Event {
            time_ms: NOW_MS - minutes * 60_000,
            visitor_hash: page << 48 | referrer << 32 | visitor | 1 << 63,
            dimensions: vec![v1::event::DimensionsEntry {
                key: "referrer".into(),
                value: format!("r{referrer}.example").into(),
            }],
            ..event(&format!("/{page}"))
        };
        let of_page = |page: u64| {
            let own = (0..50).map(move |visitor| visit(page, 100 + page, visitor));
            let shared =
                (1..=5).flat_map(move |referrer| (0..3).map(move |visitor| visit(page, referrer, visitor)));
            own.chain(shared)
        };
        cluster.rows(0, vec![batch(seq, (0..20).flat_map(of_page).collect())]).await;
    }
}

/// Returns the partial of these shards, and the number of shards that responded.
async fn part(cluster: &TestCluster, query: &Query, shards: std::ops::Range<u32>) -> (Partial, usize) {
    let request = v1::PartialRequest {
        query: Some(query.to_wire()),
        shards: shards.collect(),
        shard_count: 8,
        as_of_ms: NOW_MS,
        ..v1::PartialRequest::default()
    };
    let mut client = ClusterClient::connect(cluster.url(0)).await.unwrap();
    let reply = client.query_partial(request).await.unwrap().into_inner();
    (Partial::from_wire(reply.partial.unwrap(), query).unwrap(), reply.answered.len())
}

/// Creates one cluster without commits, and one with commits.
async fn both_with_referrers() -> [TestCluster; 2] {
    let without = TestCluster::of(&["a"], |_| {}).await;
    filled_with_referrers(&without, &[1, 0]).await;
    let with = TestCluster::of(&["a"], |config| config.settle = Duration::from_millis(100)).await;
    filled_with_referrers(&with, &[60, 30, 0]).await;
    let deadline = tokio::time::Instant::now() + PATIENCE;
    while with.metric("tidemark_commits_total").is_none_or(|commits| commits == 0) {
        assert!(tokio::time::Instant::now() < deadline, "nothing is committed");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    [without, with]
}

#[tokio::test]
async fn groups_in_many_shards_are_truncated_only_by_a_node_with_all_shards() {
    for cluster in both_with_referrers().await {
        for measures in [&["views", "visitors"][..], &["views", "visitors", "load_ms.p95"]] {
            let query = referrers(measures);
            let (whole, _) = part(&cluster, &query, 0..8).await;
            assert_eq!(whole.len(), 5);
            let (mut halves, _) = part(&cluster, &query, 0..4).await;
            let (others, _) = part(&cluster, &query, 4..8).await;
            assert!(
                halves.len().min(others.len()) > 5,
                "a small group of this half may be large in the other"
            );
            halves.merge(&others);
            // Both halves read the same merged tables.
            halves.facts.rollups_from_memory = whole.facts.rollups_from_memory;
            assert_eq!(whole.facts, halves.facts);
            let now = EventTime::from_unix_ms(NOW_MS);
            let of_whole = answer(whole, &query, now).rows;
            let of_halves = answer(halves, &query, now).rows;
            let first = of_whole.iter().map(|row| row.values[0].kind.clone());
            let shared = (1..=5).map(|referrer| Some(Kind::Text(format!("r{referrer}.example"))));
            assert_eq!(first.collect::<Vec<_>>(), shared.collect::<Vec<_>>());
            assert_eq!(of_whole, of_halves);
        }
    }
}

#[test]
fn a_node_with_all_shards_keeps_the_rows_that_the_coordinator_may_need() {
    let list = referrers(&["views"]);
    let changed = |change: fn(&mut Query)| {
        let mut query = list.clone();
        change(&mut query);
        query.can_be_cut()
    };
    assert!(changed(|query| query.limit = MAX_LIMIT - 1));
    assert!(!changed(|query| query.limit = MAX_LIMIT));
    assert!(!changed(|query| query.has_spread_urls = true));
    assert!(!changed(|query| query.versus = Some(Duration::from_hours(24))));
    assert!(!referrers(&["views", "reading"]).can_be_cut());
}

#[tokio::test]
async fn nothing_is_truncated_if_a_shard_does_not_respond() {
    for cluster in both_with_referrers().await {
        let shard = cluster.nodes[0].context.shards[3].clone();
        let deadline = tokio::time::Instant::now() + PATIENCE;
        while shard.is_up() {
            assert!(tokio::time::Instant::now() < deadline, "the shard is still up");
            shard.panic();
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        let (left, answered) = part(&cluster, &referrers(&["views", "visitors"]), 0..8).await;
        assert_eq!(answered, 7);
        assert!(left.len() > 5, "the missing shard may have more of any group");
    }
}

#[tokio::test]
async fn a_page_with_few_views_is_first_if_it_has_the_most_visitors() {
    // One visitor reloads each of 60 pages 100 times. Five other pages have ten views, each by another visitor.
    let view = |url: String, visitor: u64| v1::Event {
        time_ms: NOW_MS - 1_800_000,
        visitor_hash: visitor << 40,
        ..event(&url)
    };
    let reloaded = (0..6_000).map(|at| view(format!("/reloaded/{}", at % 60), 1));
    let widely_read = (0..50).map(|at| view(format!("/read/{}", at % 5), at + 2));
    let cluster = TestCluster::of(&["a"], |config| config.settle = Duration::from_millis(100)).await;
    cluster.rows(0, vec![batch(1, reloaded.chain(widely_read).collect())]).await;
    let expected: Vec<_> =
        (0..5).map(|page| [Kind::Text(format!("/read/{page}")), Kind::Integer(10)]).collect();
    for _ in ["before the commit", "after it"] {
        let top_rows = rows(top(&cluster, &["visitors"]).await, &["visitors"]);
        let actual: Vec<_> =
            top_rows.iter().map(|row| [0, 1].map(|at| row.values[at].kind.clone().unwrap())).collect();
        assert_eq!(actual, expected);
        until_committed(&cluster).await;
    }
}

#[tokio::test]
async fn shards_of_a_merged_table_answer_with_their_own_pages_only() {
    let cluster = filled(Duration::from_secs(86_400)).await;
    let deadline = tokio::time::Instant::now() + PATIENCE;
    // Two merged tables, and the open bucket of each shard.
    while top(&cluster, &["views"]).await.facts.rollups_from_memory > 2 + 8 {
        assert!(tokio::time::Instant::now() < deadline, "tables are not merged");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let mut all_pages = query(&["views"]);
    all_pages.limit = 100;
    let (first, _) = part(&cluster, &all_pages, 0..4).await;
    let (second, _) = part(&cluster, &all_pages, 4..8).await;
    assert_eq!(first.len() + second.len(), 60);
}

#[tokio::test]
async fn the_earlier_numbers_of_a_top_page_are_not_cut_with_their_own_day() {
    let cluster = TestCluster::of(&["a"], |_| {}).await;
    for (seq, minutes) in [(1, 30), (2, 30 + 24 * 60)] {
        cluster.rows(0, vec![batch(seq, visits(minutes))]).await;
    }
    let now = EventTime::from_unix_ms(NOW_MS);
    let mut client = ClusterClient::connect(cluster.url(0)).await.unwrap();
    for granularity in ["5m", "1h", "1d"] {
        for live in [false, true] {
            let wire = v1::Query {
                granularity: granularity.to_owned(),
                versus: "1d".to_owned(),
                limit: 1,
                ..query(&["views"]).to_wire()
            };
            let query = Query::parse(&wire, &Schema::default(), now).unwrap();
            let shards = (0..8).collect();
            let request = v1::PartialRequest {
                query: Some(wire),
                shards,
                shard_count: 8,
                as_of_ms: NOW_MS,
                live,
                ..Default::default()
            };
            let reply = client.query_partial(request).await.unwrap().into_inner();
            let rows = answer(Partial::from_wire(reply.partial.unwrap(), &query).unwrap(), &query, now).rows;
            let values: Vec<_> =
                rows[0].values[1..].iter().map(|value| value.kind.clone().unwrap()).collect();
            assert_eq!(
                values,
                [Kind::Text("/60".to_owned()), Kind::Integer(60), Kind::Integer(60)],
                "{granularity} {live}"
            );
        }
    }
}
