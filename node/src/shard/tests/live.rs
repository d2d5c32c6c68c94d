//! Live partials equal those that are asked once, and are not read again without need.

use super::test_cluster::{NOW_MS, PATIENCE, TestCluster, batch, event};
use std::time::Duration;
use tidemark_model::data::dictionary::mix;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::Query;
use tidemark_model::query::answer::answer;
use tidemark_model::query::partial::Partial;
use tidemark_proto::v1;
use tidemark_proto::v1::cluster_client::ClusterClient;
use tidemark_proto::v1::event::DimensionsEntry;
use tonic::transport::Channel;

const MINUTE_MS: i64 = 60_000;

fn query(from: &str, granularity: &str, group_by: &str, measures: &str) -> v1::Query {
    let words = |text: &str| text.split_whitespace().map(str::to_owned).collect();
    v1::Query {
        site: "example.com".into(),
        from: from.into(),
        granularity: granularity.into(),
        group_by: words(group_by),
        measures: words(measures),
        limit: 3,
        ..v1::Query::default()
    }
}

/// A node, and what a coordinator keeps of its replies.
struct Follower {
    cluster: TestCluster,
    client: ClusterClient<Channel>,
    queries: Vec<v1::Query>,
    /// The last reply to each query, and the sum of all.
    known: Vec<(v1::PartialReply, Option<Partial>)>,
    batches: u64,
    /// Name of the first query.
    name: u64,
}

impl Follower {
    async fn new(queries: Vec<v1::Query>, settle_ms: u64) -> Self {
        let cluster = TestCluster::of(&["a"], |config| {
            config.settle = Duration::from_millis(settle_ms);
            config.compact_after = Duration::from_hours(100);
            config.dimension_values = 64;
        })
        .await;
        let client = ClusterClient::connect(cluster.url(0)).await.unwrap();
        let follower = Self {
            cluster,
            client,
            known: vec![Default::default(); queries.len()],
            queries,
            batches: 0,
            name: 1,
        };
        follower.until_committed(0).await;
        follower
    }

    /// Sends 20 events of the minute that ended this long ago.
    async fn send(&mut self, minutes_ago: i64, countries: u64) {
        self.batches += 1;
        let events = (0..20).map(|at| {
            let below = |end: u64| mix(mix(self.batches * 100 + at) ^ end) % end;
            let dimension = |key: &'static str, end| DimensionsEntry {
                key: key.into(),
                value: below(end).to_string().into(),
            };
            v1::Event {
                time_ms: NOW_MS - minutes_ago * MINUTE_MS - below(60_000) as i64,
                visitor: below(200).to_string().into(),
                dimensions: vec![dimension("country", countries), dimension("colour", 3)],
                ..event(&format!("/{}", below(40)))
            }
        });
        assert_eq!(self.cluster.rows(0, vec![batch(self.batches, events.collect())]).await[0].accepted, 20);
    }

    async fn until_committed(&self, events: usize) {
        let mut snapshots = self.cluster.nodes[0].context.history.hand_over.watch();
        let committed = snapshots.wait_for(|snapshot| {
            snapshot.is_loaded()
                && snapshot.tables().iter().map(|(_, tables)| tables.events()).sum::<usize>() >= events
        });
        tokio::time::timeout(PATIENCE, committed).await.unwrap().unwrap();
    }

    /// Updates all queries in one call, and compares each with its answer when it is asked once.
    async fn check(&mut self, as_of_ms: i64) {
        let now = EventTime::from_unix_ms(as_of_ms);
        let queries: Vec<Query> =
            self.queries.iter().map(|wire| Query::parse(wire, &Schema::default(), now).unwrap()).collect();
        let once = |query: &Query| v1::PartialRequest {
            query: Some(query.to_node_wire()),
            shards: (0..8).collect(),
            shard_count: 8,
            as_of_ms,
            ..Default::default()
        };
        let requests =
            (self.name..).zip(queries.iter().zip(&self.known)).map(|(follower, (query, (last, _)))| {
                v1::PartialRequest { live: true, follower, known_version: last.version, ..once(query) }
            });
        let call = v1::PartialsRequest { requests: requests.collect(), patience_ms: 0 };
        let outcomes = self.client.query_partials(call).await.unwrap().into_inner().outcomes;
        for ((query, (last, sum)), outcome) in queries.iter().zip(&mut self.known).zip(outcomes) {
            let decode = |wire| Partial::from_wire(wire, query).unwrap();
            *last = outcome.reply.unwrap();
            match last.partial.take().map(decode) {
                Some(new) if last.is_increment => _ = sum.as_mut().unwrap().add_increment(&new),
                Some(whole) => *sum = Some(whole),
                None => assert!(last.unchanged),
            }
            let fresh =
                self.client.query_partial(once(query)).await.unwrap().into_inner().partial.map(decode);
            let [live, fresh] = [sum.clone(), fresh].map(|partial| {
                let v1::Answer { rows, facts, .. } = answer(partial.unwrap(), query, now);
                (rows, v1::Facts { from_memory: 0, from_history: 0, ..facts.unwrap() })
            });
            assert_eq!(live, fresh, "{:?} at {now}", query.to_wire());
        }
    }

    fn full_reads(&self) -> u64 {
        self.cluster.metric(r#"tidemark_live_queries_total{node="a",read="everything"}"#).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn live_partials_equal_fresh_ones_while_late_events_are_committed_and_time_moves_both_ways() {
    let compared = |query| v1::Query { versus: "1h".into(), ..query };
    let queries = vec![
        query("-3h", "all", "", "views visitors"),
        query("today", "all", "url", "visitors views active"),
        query("-20m", "5m", "url country", "views"),
        query("-7m", "1m", "more.colour", "visitors"),
        query("-1m", "all", "url", "active"),
        query("-5m", "all", "url", "reading views"),
        compared(query("-2h", "1h", "country", "views")),
        compared(query("-10m", "1m", "", "views")),
        compared(v1::Query { to: "-5m".into(), ..query("today", "all", "url", "views") }),
    ];
    let mut follower = Follower::new(queries, 5).await;
    let mut as_of_ms = NOW_MS - 10 * MINUTE_MS;
    for round in 0..60 {
        follower.send([0, 0, 1, 4, 11, 24, 66, 130, 178][mix(round) as usize % 9], 5).await;
        as_of_ms += [0, 0, 1_000, 10_000, -20_000, 150_000][mix(round + 100) as usize % 6];
        follower.check(as_of_ms).await;
    }
    // It is 22:13 in UTC, so this passes midnight.
    for minutes in [60, 105, 115, 120] {
        follower.check(NOW_MS + minutes * MINUTE_MS).await;
    }
}

#[tokio::test]
async fn commits_and_moves_of_the_range_do_not_read_everything_again() {
    let mut follower = Follower::new(vec![query("-3h", "all", "country", "visitors")], 100).await;
    for minutes_ago in [180, 175, 100] {
        follower.send(minutes_ago, 5).await;
    }
    follower.until_committed(60).await;
    follower.check(NOW_MS).await;
    follower.send(0, 5).await;
    follower.check(NOW_MS).await;
    assert!(follower.known[0].0.is_increment);
    // The first loss of events divides the range into pieces.
    follower.check(NOW_MS + 5 * MINUTE_MS).await;
    assert_eq!(follower.full_reads(), 2);

    follower.check(NOW_MS + 10 * MINUTE_MS).await;
    follower.send(30, 5).await;
    follower.check(NOW_MS + 10 * MINUTE_MS).await;
    follower.until_committed(80).await;
    follower.check(NOW_MS + 10 * MINUTE_MS).await;
    assert_eq!(follower.full_reads(), 2);
}

#[tokio::test]
async fn only_distinct_values_count_towards_the_limit() {
    let mut follower = Follower::new(vec![query("-1h", "all", "country", "views")], 100).await;
    for (countries, is_over) in [(60, false), (10_000, true)] {
        for _ in 0..8 {
            follower.send(0, countries).await;
            follower.check(NOW_MS).await;
        }
        assert_eq!(follower.known[0].0.distinct_values.iter().any(|values| values.at_most > 64), is_over);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_caller_goes_on_from_the_rows_of_an_equal_large_query() {
    let mut follower = Follower::new(vec![query("-1h", "all", "url", "views")], 100).await;
    let pages = (0..2_000).map(|page| event(&format!("/{page:0100}"))).collect();
    follower.batches += 1;
    assert_eq!(follower.cluster.rows(0, vec![batch(1, pages)]).await[0].accepted, 2_000);
    for name in [1, 2, 1] {
        follower.name = name;
        follower.known = vec![Default::default()];
        for _ in 0..2 {
            follower.send(0, 5).await;
            follower.check(NOW_MS).await;
        }
    }
    assert_eq!(follower.full_reads(), 1);
}
