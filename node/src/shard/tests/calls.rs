//! Calls with several queries, and what stays valid between calls.

use super::test_cluster::{NOW_MS, PATIENCE, TestCluster, batch, event, pages};
use std::time::Duration;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::Query;
use tidemark_model::query::answer::answer;
use tidemark_model::query::partial::Partial;
use tidemark_proto::v1::cluster_client::ClusterClient;
use tidemark_proto::v1::value::Kind;
use tidemark_proto::{MAX_QUERIES_PER_CALL, MAX_STAMPED_RANGES, v1};
use tonic::transport::Channel;
use tonic::{Code, Status};

const HOUR_MS: i64 = 3_600_000;

fn request(group_by: &[&str], live: bool) -> v1::PartialRequest {
    let query = v1::Query {
        site: "example.com".into(),
        from: "-2h".into(),
        group_by: group_by.iter().map(|&name| name.to_owned()).collect(),
        // With a second measure, a list takes two passes.
        measures: vec!["views".to_owned(), "visitors".to_owned()],
        ..v1::Query::default()
    };
    v1::PartialRequest {
        query: Some(query),
        shards: (0..8).collect(),
        shard_count: 8,
        live,
        ..Default::default()
    }
}

async fn connect(cluster: &TestCluster) -> ClusterClient<Channel> {
    ClusterClient::connect(cluster.url(0)).await.unwrap()
}

/// Returns the sum of the views in each answer.
async fn views(cluster: &TestCluster, requests: &[v1::PartialRequest]) -> Result<Vec<Option<u64>>, Status> {
    let call = v1::PartialsRequest { requests: requests.to_vec(), patience_ms: 0 };
    let outcomes = connect(cluster).await.query_partials(call).await?.into_inner().outcomes;
    Ok(requests
        .iter()
        .zip(outcomes)
        .map(|(request, outcome)| Some(sum_views(request, outcome.reply?)))
        .collect())
}

fn sum_views(request: &v1::PartialRequest, reply: v1::PartialReply) -> u64 {
    let now = EventTime::from_unix_ms(NOW_MS);
    let query = Query::parse(request.query.as_ref().unwrap(), &Schema::default(), now).unwrap();
    let partial = Partial::from_wire(reply.partial.unwrap(), &query).unwrap();
    let mut sum = 0;
    for row in answer(partial, &query, now).rows {
        let Some(Kind::Integer(views)) = row.values[query.group_by.len()].kind else { panic!("{row:?}") };
        sum += views;
    }
    sum
}

async fn send_late(cluster: &TestCluster, seq: u64, site: &'static str, hours: i64) {
    let late = v1::Event { site: site.into(), time_ms: NOW_MS - hours * HOUR_MS, ..event("/") };
    assert_eq!(cluster.rows(0, vec![batch(seq, vec![late])]).await[0].accepted, 1);
}

async fn until_commits(cluster: &TestCluster, count: usize) {
    let mut snapshots = cluster.nodes[0].context.history.hand_over.watch();
    let committed = snapshots.wait_for(|snapshot| {
        snapshot
            .history()
            .is_some_and(|history| history.all_days().flat_map(|day| day.commits()).count() >= count)
    });
    tokio::time::timeout(PATIENCE, committed).await.unwrap().unwrap();
}

/// Returns the stamps of ranges, which are in hours from now.
async fn stamps(cluster: &TestCluster, hours: &[(i64, i64)]) -> Result<Vec<u64>, Status> {
    let mut request = v1::StampsRequest { site: "example.com".into(), ..Default::default() };
    for (from, to) in hours {
        request
            .ranges
            .push(v1::StampedRange { from_ms: NOW_MS + from * HOUR_MS, to_ms: NOW_MS + to * HOUR_MS });
    }
    Ok(connect(cluster).await.stamp_ranges(request).await?.into_inner().stamps)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_answers_of_a_call_add_up_while_events_arrive() {
    const BATCHES: u64 = 60;
    let cluster = TestCluster::of(&["a"], |_| {}).await;
    until_commits(&cluster, 0).await;
    let read = async |requests: Vec<v1::PartialRequest>| loop {
        let sums = views(&cluster, &requests).await.unwrap();
        assert!(sums.iter().all(|sum| *sum == sums[0]), "{sums:?}");
        if sums[0].unwrap() >= BATCHES * 40 {
            break sums[0];
        }
    };
    let write = async {
        for seq in 1..=BATCHES {
            assert_eq!(cluster.rows(0, vec![batch(seq, pages(40))]).await[0].accepted, 40);
        }
    };
    let once = vec![request(&[], false), request(&["url"], false), request(&["country"], false)];
    let live = vec![request(&[], true), request(&["url"], true), request(&["country"], true)];
    // This screen shares two cached partials with the one before, in the other order.
    let mixed = vec![request(&["url"], true), request(&["url"], false), request(&[], true)];
    let all = async { tokio::join!(write, read(once), read(live), read(mixed)) };
    let ((), once, live, mixed) = tokio::time::timeout(6 * PATIENCE, all).await.unwrap();
    assert_eq!([once, live, mixed], [Some(BATCHES * 40); 3]);
}

#[tokio::test]
async fn later_calls_of_a_snapshot_read_and_stamp_the_events_of_its_first_call() {
    let cluster = TestCluster::of(&["a"], |_| {}).await;
    until_commits(&cluster, 0).await;
    let ask = async |snapshot: u64, group_by: &[&str], live: bool| {
        views(&cluster, &[v1::PartialRequest { snapshot, ..request(group_by, live) }]).await.unwrap()[0]
    };
    let stamp = async |snapshot: u64| {
        let ranges = vec![v1::StampedRange { from_ms: NOW_MS - HOUR_MS, to_ms: NOW_MS + HOUR_MS }];
        let request = v1::StampsRequest { site: "example.com".into(), ranges, snapshot };
        connect(&cluster).await.stamp_ranges(request).await.unwrap().into_inner().stamps
    };
    cluster.rows(0, vec![batch(1, pages(10))]).await;
    assert_eq!(ask(7, &[], false).await, Some(10));
    let first_stamp = stamp(0).await;

    cluster.rows(0, vec![batch(2, pages(10))]).await;
    assert_eq!(ask(7, &["url"], false).await, Some(10));
    assert_eq!(stamp(7).await, first_stamp);
    assert_ne!(stamp(8).await, first_stamp);
    // Screens share a cached partial, which is ahead of the older snapshot.
    for (snapshot, expected) in [(8, 20), (7, 10), (0, 20)] {
        assert_eq!(ask(snapshot, &[], true).await, Some(expected));
    }
}

#[tokio::test]
async fn a_call_takes_one_permit_and_an_invalid_query_fails_alone() {
    let cluster = TestCluster::of(&["a"], |config| config.max_queries = 4.try_into().unwrap()).await;
    cluster.rows(0, vec![batch(1, pages(10))]).await;
    let mut requests = vec![request(&[], true); MAX_QUERIES_PER_CALL];
    let mut expected = vec![Some(10); MAX_QUERIES_PER_CALL];
    requests[1] = request(&["unknown"], false);
    expected[1] = None;
    assert_eq!(views(&cluster, &requests).await.unwrap(), expected);

    requests.push(request(&[], false));
    assert_eq!(views(&cluster, &requests).await.unwrap_err().code(), Code::InvalidArgument);
    assert_eq!(views(&cluster, &[]).await.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn a_stamp_changes_only_with_the_events_of_its_site_and_range() {
    let cluster = TestCluster::of(&["a"], |config| config.settle = Duration::from_millis(50)).await;
    until_commits(&cluster, 0).await;
    assert_eq!(cluster.views().await, 0);
    let ranges = [(-3, -1), (-1, 1)];
    let empty = stamps(&cluster, &ranges).await.unwrap();

    send_late(&cluster, 1, "other.example", 2).await;
    until_commits(&cluster, 1).await;
    assert_eq!(stamps(&cluster, &ranges).await.unwrap(), empty);

    cluster.rows(0, vec![batch(2, pages(1))]).await;
    let open = stamps(&cluster, &ranges).await.unwrap();
    assert!(open[0] == empty[0] && open[1] != empty[1]);

    send_late(&cluster, 3, "example.com", 2).await;
    for commits in [1, 2] {
        until_commits(&cluster, commits).await;
        let late = stamps(&cluster, &ranges).await.unwrap();
        assert!(late[0] != open[0] && late[1] == open[1]);
    }

    let too_many = vec![(0, 1); MAX_STAMPED_RANGES + 1];
    assert!(stamps(&cluster, &too_many[1..]).await.is_ok());
    assert_eq!(stamps(&cluster, &too_many).await.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn a_live_partial_outlasts_commits_of_other_days() {
    let cluster = TestCluster::of(&["a"], |config| {
        config.settle = Duration::from_millis(50);
        config.compact_after = Duration::from_hours(100);
    })
    .await;
    send_late(&cluster, 1, "example.com", 1).await;
    until_commits(&cluster, 1).await;
    let mut client = connect(&cluster).await;
    let mut live = request(&[], true);
    live.known_version = client.query_partial(live.clone()).await.unwrap().into_inner().version;
    // It is 22:13 in UTC.
    for (commits, hours, is_unchanged) in [(2, 23, true), (3, 1, false)] {
        send_late(&cluster, commits as u64, "example.com", hours).await;
        until_commits(&cluster, commits).await;
        assert_eq!(client.query_partial(live.clone()).await.unwrap().into_inner().unchanged, is_unchanged);
    }
}
