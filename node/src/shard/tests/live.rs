//! Live partials equal those that are asked once, and are not read again without need.

use super::test_cluster::{NOW_MS, PATIENCE, TestCluster, batch, event, manual_merges};
use crate::NodeConfig;
use object_store::memory::InMemory;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::store::Store;
use tidemark_history::store::faults::{Action, FaultyStore};
use tidemark_model::cluster::site_mask::SiteMask;
use tidemark_model::data::frames::dictionary::mix;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::Query;
use tidemark_model::query::answer::answer;
use tidemark_model::query::partial::{FollowedRows, Partial};
use tidemark_proto::v1::cluster_client::ClusterClient;
use tidemark_proto::v1::event::DimensionsEntry;
use tidemark_proto::v1::note_store_client::NoteStoreClient;
use tidemark_proto::{MAX_FOLLOWED_SITES, MAX_QUERIES_PER_CALL, v1};
use tokio::sync::Notify;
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

fn bucket_before(minutes: i64) -> BucketStart {
    BucketStart::containing(EventTime::from_unix_ms(NOW_MS - minutes * MINUTE_MS))
}

#[derive(Clone, Default)]
struct Known {
    version: u64,
    sum: Option<Partial>,
    rows: FollowedRows,
}

fn once(query: &Query) -> v1::PartialRequest {
    v1::PartialRequest {
        query: Some(query.to_node_wire()),
        shards: (0..8).collect(),
        shard_count: 8,
        as_of_ms: query.as_of.as_unix_ms(),
        ..Default::default()
    }
}

fn follow_request(sites: Vec<v1::FollowedSite>, as_of_ms: i64) -> v1::FollowRequest {
    v1::FollowRequest { shards: (0..8).collect(), shard_count: 8, nodes: Vec::new(), as_of_ms, sites }
}

/// A node, and what a coordinator keeps of its replies.
struct Follower {
    cluster: TestCluster,
    client: ClusterClient<Channel>,
    queries: Vec<v1::Query>,
    known: Vec<Known>,
    wholes: usize,
    batches: u64,
    /// Name of the first query.
    name: u64,
}

impl Follower {
    async fn new(queries: Vec<v1::Query>, settle_ms: u64) -> Self {
        let change = |config: &mut NodeConfig| {
            config.settle = Duration::from_millis(settle_ms);
            config.compact_after = Duration::from_hours(100);
        };
        Self::with_config(queries, change).await
    }

    async fn with_config(queries: Vec<v1::Query>, change: impl Fn(&mut NodeConfig)) -> Self {
        Self::on(TestCluster::of(&["a"], change).await, queries).await
    }

    async fn on(cluster: TestCluster, queries: Vec<v1::Query>) -> Self {
        let client = ClusterClient::connect(cluster.url(0)).await.unwrap();
        let follower = Self {
            cluster,
            client,
            known: vec![Default::default(); queries.len()],
            queries,
            wholes: 0,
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

    /// Commits the bucket of this long ago, and drops it from memory.
    async fn commit_and_evict(&self, minutes_ago: i64) {
        let node = &self.cluster.nodes[0].context;
        let bucket = bucket_before(minutes_ago);
        self.cluster.commit(bucket).await;
        node.history.hand_over.drop_tables(bucket.next()).await;
    }

    fn site(&self) -> v1::FollowedSite {
        v1::FollowedSite {
            site: "example.com".into(),
            followers: (self.name..).take(self.known.len()).collect(),
            known_versions: self.known.iter().map(|known| known.version).collect(),
            ..Default::default()
        }
    }

    async fn changes(&mut self, site: v1::FollowedSite, as_of_ms: i64) -> Vec<v1::FollowedQuery> {
        let mut replies =
            self.client.follow(follow_request(vec![site], as_of_ms)).await.unwrap().into_inner();
        replies.message().await.unwrap().unwrap().queries
    }

    async fn follow(&mut self, queries: &[Query], as_of_ms: i64) {
        let changes = self.changes(self.site(), as_of_ms).await;
        for ((query, known), change) in queries.iter().zip(&mut self.known).zip(changes) {
            if ![0, known.version].contains(&change.version) {
                known
                    .sum
                    .as_mut()
                    .unwrap()
                    .add_increments(query, [(&mut known.rows, &change.increment[..])])
                    .unwrap();
                known.version = change.version;
            }
        }
    }

    /// Updates all queries, and compares each with its answer when it is asked once.
    async fn check(&mut self, as_of_ms: i64) {
        let now = EventTime::from_unix_ms(as_of_ms);
        let queries: Vec<Query> =
            self.queries.iter().map(|wire| Query::parse(wire, &Schema::default(), now).unwrap()).collect();
        self.follow(&queries, as_of_ms).await;
        // Those that were followed are unchanged, unless a commit has come between.
        let requests =
            (self.name..).zip(queries.iter().zip(&self.known)).map(|(follower, (query, known))| {
                v1::PartialRequest { live: true, follower, known_version: known.version, ..once(query) }
            });
        let call = v1::PartialsRequest { requests: requests.collect(), patience_ms: 0 };
        let outcomes = self.client.query_partials(call).await.unwrap().into_inner().outcomes;
        for ((query, known), outcome) in queries.iter().zip(&mut self.known).zip(outcomes) {
            let decode = |wire| Partial::from_wire(wire, query).unwrap();
            let reply = outcome.reply.unwrap();
            assert_eq!(reply.unchanged, reply.partial.is_none());
            if let Some(whole) = reply.partial.map(decode) {
                known.rows = known.sum.insert(Partial::new(query)).merge_followed(&whole);
                known.version = reply.version;
                self.wholes += 1;
            }
            let fresh =
                self.client.query_partial(once(query)).await.unwrap().into_inner().partial.map(decode);
            let [live, fresh] = [known.sum.clone(), fresh].map(|partial| {
                let v1::Answer { rows, facts, .. } = answer(partial.unwrap(), query, now);
                let mut facts = facts.unwrap();
                // Only memory knows the ignored names.
                facts.ignored.retain(|_| facts.from_history == 0);
                (rows, v1::Facts { from_memory: 0, from_history: 0, ..facts })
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
    assert_eq!(follower.wholes, 1);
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
async fn a_commit_of_late_events_that_a_query_has_needs_no_whole_although_memory_lacks_their_bucket() {
    let mut follower = Follower::new(vec![query("-1h", "all", "country", "views visitors")], 3_600_000).await;
    for _ in 0..5 {
        follower.send(30, 5).await;
    }
    follower.commit_and_evict(30).await;
    for (has_unseen_events, wholes) in [(false, 1), (false, 1), (true, 2)] {
        follower.send(30, 5).await;
        follower.check(NOW_MS).await;
        if has_unseen_events {
            follower.send(30, 5).await;
        }
        follower.commit_and_evict(30).await;
        follower.check(NOW_MS).await;
        assert_eq!(follower.wholes, wholes);
    }
}

#[tokio::test]
async fn a_bucket_is_read_again_if_the_last_read_may_have_met_the_events_after_its_commit() {
    let mut follower = Follower::new(vec![query("-1h", "all", "country", "views")], 3_600_000).await;
    follower.send(30, 5).await;
    follower.check(NOW_MS).await;
    follower.cluster.commit(bucket_before(30)).await;
    follower.send(30, 5).await;
    follower.check(NOW_MS).await;
    assert_eq!(follower.wholes, 2);
}

#[tokio::test]
async fn the_merge_of_an_hour_concerns_only_the_queries_that_read_it() {
    let queries = [("-30m", "all"), ("-4h", "all"), ("-183m", "1m")]
        .map(|(from, steps)| query(from, steps, "url", "views"));
    let mut follower = Follower::with_config(queries.to_vec(), manual_merges).await;
    follower.cluster.merge_hour(6).await;
    follower.send(0, 5).await;
    follower.check(NOW_MS).await;
    let [recent, long] = [0, 1].map(|at| follower.known[at].version);
    follower.cluster.merge_hour(3).await;
    follower.check(NOW_MS).await;
    assert_eq!(follower.known[0].version, recent);
    assert_ne!(follower.known[1].version, long);
    let history = &follower.cluster.nodes[0].context.history;
    let is_replaced =
        |minutes| history.newest_replacement(&[(bucket_before(minutes).time(), EventTime::MAX)]) > 0;
    assert_eq!([180, 175].map(is_replaced), [true, false]);
    for minutes in 1..6 {
        follower.check(NOW_MS + minutes * MINUTE_MS).await;
    }
}

#[tokio::test]
async fn the_window_of_active_visitors_and_readers_moves_without_a_whole() {
    let queries = vec![
        query("-5m", "all", "", "active reading"),
        query("-5m", "all", "url", "active views"),
        query("-1h", "all", "country", "reading active"),
    ];
    let mut follower = Follower::new(queries, 5).await;
    // It is 22:13:20, so these events are committed, and leave the window while the bucket of 22:10 lasts.
    follower.send(4, 5).await;
    follower.until_committed(20).await;
    for round in 0..14 {
        follower.send(round % 3, 5).await;
        follower.check(NOW_MS + round * 7_000).await;
    }
    assert_eq!(follower.wholes, 3);
}

#[tokio::test]
async fn visitors_and_readers_stay_while_the_range_loses_its_first_rows() {
    let with_filter = |query| {
        let filter =
            v1::Filter { dimension: "country".into(), not_in: vec!["1".into()], ..Default::default() };
        v1::Query { filters: vec![filter], ..query }
    };
    let queries = [
        query("-5m", "all", "country", "active"),
        query("-10m", "all", "url", "active views"),
        query("-10m", "all", "url country", "reading visitors active"),
        with_filter(query("-5m", "all", "url", "views reading")),
    ];
    let queries = queries.map(|query| v1::Query { limit: 500, ..query });
    let mut follower = Follower::new(queries.to_vec(), 3_600_000).await;
    // These countries and pages come first in the rows, and most of them leave at 22:15.
    for minutes_ago in [9, 9, 5, 4] {
        follower.send(minutes_ago, 50).await;
    }
    for round in 0..45 {
        follower.send(round % 2, 5).await;
        follower.check(NOW_MS + round * 9_500).await;
    }
}

#[tokio::test]
async fn a_lost_increment_is_made_up_for_by_a_whole_without_a_read() {
    let mut follower = Follower::new(vec![query("-1h", "all", "url", "views")], 100).await;
    follower.send(0, 5).await;
    follower.check(NOW_MS).await;
    follower.send(0, 5).await;
    let other_site = v1::FollowedSite { site: "other.example".into(), ..follower.site() };
    assert!(follower.changes(other_site, NOW_MS).await.is_empty());
    assert!(!follower.changes(follower.site(), NOW_MS).await[0].increment.is_empty());
    follower.check(NOW_MS).await;
    assert_eq!((follower.wholes, follower.full_reads()), (2, 1));
}

#[tokio::test]
async fn each_site_of_several_batches_gets_its_own_events() {
    let mut follower = Follower::new(Vec::new(), 100).await;
    let now = EventTime::from_unix_ms(NOW_MS);
    let name = |site: usize| format!("site{site}.example");
    let view = |site: usize, page: usize| v1::Event { site: name(site).into(), ..event(&format!("/{page}")) };
    let events: Vec<v1::Event> =
        (0..20).flat_map(|site| (0..=site).map(move |page| view(site, page))).collect();
    follower.cluster.rows(0, vec![batch(1, events.clone())]).await;
    let mut sites = Vec::new();
    let mut wholes = Vec::new();
    for site in 0..20 {
        let wire = v1::Query { site: name(site), ..query("-1h", "all", "", "views") };
        let query = Query::parse(&wire, &Schema::default(), now).unwrap();
        let number = site as u64 + 1;
        let request = v1::PartialRequest { live: true, follower: number, ..once(&query) };
        let reply = follower.client.query_partial(request).await.unwrap().into_inner();
        sites.push(v1::FollowedSite {
            site: name(site),
            followers: vec![number],
            known_versions: vec![reply.version],
            ..Default::default()
        });
        wholes.push((Partial::from_wire(reply.partial.unwrap(), &query).unwrap(), query));
    }
    follower.cluster.rows(0, vec![batch(2, events)]).await;
    let mut replies = follower.client.follow(follow_request(sites, NOW_MS)).await.unwrap().into_inner();
    for _ in 0..wholes.len() {
        let reply = replies.message().await.unwrap().unwrap();
        let (whole, query) = &wholes[reply.site as usize];
        let mut sum = Partial::new(query);
        let mut rows = sum.merge_followed(whole);
        sum.add_increments(query, [(&mut rows, &reply.queries[0].increment[..])]).unwrap();
        let views = v1::value::Kind::Integer(2 * (u64::from(reply.site) + 1));
        assert_eq!(answer(sum, query, now).rows[0].values[0].kind, Some(views));
    }
}

#[tokio::test]
async fn a_call_follows_a_limited_number_of_sites_and_queries() {
    let mut follower = Follower::new(Vec::new(), 100).await;
    for (sites, queries, versions, is_valid) in [
        (MAX_FOLLOWED_SITES, MAX_QUERIES_PER_CALL, MAX_QUERIES_PER_CALL, true),
        (MAX_FOLLOWED_SITES + 1, 1, 1, false),
        (1, MAX_QUERIES_PER_CALL + 1, MAX_QUERIES_PER_CALL + 1, false),
        (1, 2, 1, false),
    ] {
        let site = v1::FollowedSite {
            followers: vec![1; queries],
            known_versions: vec![1; versions],
            ..follower.site()
        };
        assert_eq!(follower.client.follow(follow_request(vec![site; sites], NOW_MS)).await.is_ok(), is_valid);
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

#[tokio::test]
async fn a_query_whose_caller_gives_up_goes_on_from_the_hours_that_it_has_read() {
    let faulty = FaultyStore::new(Arc::new(InMemory::new()), 0);
    let store = Store::of(Arc::new(faulty.clone()));
    let cluster = TestCluster::start(&["a"], Vec::new(), Some(store), |config| {
        config.settle = Duration::from_hours(1);
        config.compact_after = Duration::from_hours(100);
    });
    let mut follower = Follower::on(cluster.await, vec![query("-5h", "all", "country", "visitors")]).await;
    for minutes_ago in [240, 30] {
        follower.send(minutes_ago, 5).await;
        follower.commit_and_evict(minutes_ago).await;
    }
    let committed = follower.cluster.nodes[0].context.history.committed();
    let last_commit = &committed.history().unwrap().bucket(bucket_before(30)).commits[0];
    let query =
        Query::parse(&follower.queries[0], &Schema::default(), EventTime::from_unix_ms(NOW_MS)).unwrap();
    for _ in 0..2 {
        let reached = Arc::new(Notify::new());
        let bell = Arc::clone(&reached);
        let slow_file = last_commit.message().raw.as_ref().unwrap().path.clone();
        faulty.set_hook(move |_, path| {
            if path != slow_file {
                return Action::Pass;
            }
            bell.notify_one();
            Action::Hang
        });
        let request = v1::PartialRequest { live: true, follower: follower.name, ..once(&query) };
        tokio::select! {
            biased;
            () = reached.notified() => {}
            reply = follower.client.query_partial(request) => panic!("the slow file was not needed: {reply:?}"),
        }
    }
    faulty.set_hook(|_, _| Action::Pass);
    follower.check(NOW_MS).await;
    assert_eq!(follower.cluster.metric(r#"tidemark_live_queries_total{node="a",read="since"}"#), Some(1));
}

#[tokio::test]
async fn a_new_goal_is_a_change_of_its_site() {
    let mut follower = Follower::new(Vec::new(), 100).await;
    let mut changes = follower.client.watch_changes(v1::ChangesRequest {}).await.unwrap().into_inner();
    let goal = v1::Goal { name: "Sales".into(), kind: "purchase".into(), ..Default::default() };
    let request = v1::GoalsRequest { site: "example.com".into(), add: Some(goal), delete: None };
    NoteStoreClient::connect(follower.cluster.url(0)).await.unwrap().exchange_goals(request).await.unwrap();
    // The start of the node may still change all sites.
    let mut sites = SiteMask::ALL;
    while sites == SiteMask::ALL {
        let change = tokio::time::timeout(PATIENCE, changes.message()).await.unwrap().unwrap().unwrap();
        sites = SiteMask::from_wire(&change.sites);
    }
    assert!(sites.may_hold("example.com"));
}
