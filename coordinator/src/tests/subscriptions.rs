//! Subscriptions, with paused time.

mod increments;
mod shortlists;

use super::support::fake_node::{Behavior, NodeCall};
use super::support::paused_cluster::PausedCluster;
use super::support::test_cluster::event;
use axum::body::BodyDataStream;
use futures::StreamExt as _;
use proptest::prelude::*;
use serde_json::{Value, json};
use std::time::Duration;
use tidemark_model::query::change::apply;
use tidemark_proto::v1;
use tidemark_proto::v1::analytics_client::AnalyticsClient;
use tidemark_server::net::link::Link;
use tokio::runtime::Builder;
use tokio::time::{Instant, timeout};
use tonic::{Code, Status, Streaming};
use v1::update::Kind;

const EVERY: Duration = Duration::from_secs(1);

fn by_url(limit: u32) -> v1::Query {
    let group_by = vec!["url".into()];
    v1::Query { site: "s.de".into(), group_by, limit, from: "-1h".into(), ..v1::Query::default() }
}

fn subscription(query: v1::Query) -> v1::Subscription {
    v1::Subscription { query: Some(query), ..v1::Subscription::default() }
}

fn views(pages: impl IntoIterator<Item = u32>) -> Vec<v1::Event> {
    pages.into_iter().map(|page| event("s.de", &format!("/{page}"), &format!("v{page}"), &[])).collect()
}

/// Subscriber with its current answer.
struct Subscriber {
    stream: Streaming<v1::Update>,
    has: Option<v1::Answer>,
    resume: String,
    updates: usize,
}

impl Subscriber {
    async fn of(cluster: &PausedCluster, query: v1::Query) -> Self {
        Self::at(&mut cluster.analytics(), subscription(query)).await.unwrap()
    }

    async fn at(client: &mut AnalyticsClient<Link>, subscription: v1::Subscription) -> Result<Self, Status> {
        let request = v1::SubscribeRequest { subscriptions: vec![subscription], screen: false };
        let stream = client.subscribe(request).await?.into_inner();
        Ok(Self { stream, has: None, resume: String::new(), updates: 0 })
    }

    /// Receives and applies the next update.
    async fn next(&mut self) -> v1::Update {
        let update = self.stream.message().await.unwrap().expect("goes on");
        match update.kind.clone().unwrap() {
            Kind::Answer(answer) => self.has = Some(answer),
            Kind::Change(change) => apply(self.has.as_mut().expect("an answer first"), change).unwrap(),
        }
        self.resume.clone_from(&update.resume);
        self.updates += 1;
        update
    }

    /// Applies all updates until none arrives for two intervals.
    async fn settle(&mut self) {
        while timeout(2 * EVERY, self.next()).await.is_ok() {}
    }

    fn json(&self) -> Value {
        without_age(crate::answer_to_json(self.has.as_ref().unwrap()))
    }
}

/// Removes the age of the newest event, which grows with time.
fn without_age(mut answer: Value) -> Value {
    answer["facts"]["freshnessMs"].take();
    answer
}

fn run(test: impl Future<Output = ()>) {
    Builder::new_current_thread().enable_all().start_paused(true).build().unwrap().block_on(test);
}

#[tokio::test(start_paused = true)]
async fn the_first_update_is_the_answer_and_later_ones_are_changes() {
    let cluster = PausedCluster::of(3).await;
    cluster.ingest(views([1, 1, 2]));
    let mut subscriber = Subscriber::of(&cluster, by_url(10)).await;
    assert!(matches!(subscriber.next().await.kind, Some(Kind::Answer(_))));
    assert_eq!(subscriber.json()["rows"], json!([["/1", 2], ["/2", 1]]));
    tokio::time::sleep(Duration::from_secs(3)).await;

    let start = Instant::now();
    cluster.ingest(views([2, 2, 3]));
    let Some(Kind::Change(change)) = subscriber.next().await.kind else { panic!("a change") };
    assert_eq!((change.added.len(), change.changed.len(), change.gone.len()), (1, 1, 0));
    assert_eq!(subscriber.json()["rows"], json!([["/2", 3], ["/1", 2], ["/3", 1]]));
    assert!(start.elapsed() < EVERY / 10, "a change after a pause shows at once: {:?}", start.elapsed());
}

/// Subscribes to a range while the node takes some seconds. Returns the seconds until the first answer, and whether it is complete.
async fn first_answer(cluster: &PausedCluster, from: &str, node_seconds: u64) -> (u64, bool) {
    cluster.nodes[0].set_behavior(Behavior::Slow(Duration::from_secs(node_seconds)));
    let start = Instant::now();
    let mut subscriber = Subscriber::of(cluster, v1::Query { from: from.into(), ..by_url(10) }).await;
    subscriber.next().await;
    (start.elapsed().as_secs(), subscriber.json()["facts"]["complete"] == true)
}

#[tokio::test(start_paused = true)]
async fn a_long_range_may_take_longer_and_keeps_no_short_one_waiting() {
    let cluster = PausedCluster::of(1).await;
    cluster.ingest(views([1]));
    assert_eq!(first_answer(&cluster, "-13d", 5).await, (2, false));
    assert_eq!(first_answer(&cluster, "-15d", 5).await, (5, true));
    assert_eq!(first_answer(&cluster, "-16d", 21).await, (20, false));

    let mut years = Vec::new();
    for limit in 1..=9 {
        years.push(Subscriber::of(&cluster, v1::Query { from: "-365d".into(), ..by_url(limit) }).await);
    }
    tokio::time::sleep(EVERY).await;
    assert_eq!(first_answer(&cluster, "-1h", 0).await, (0, true));
}

#[tokio::test(start_paused = true)]
async fn a_short_range_gets_more_time_if_its_first_answer_has_no_numbers() {
    let cluster = PausedCluster::of(1).await;
    cluster.ingest(views([1]));
    cluster.nodes[0].set_behavior(Behavior::Slow(Duration::from_secs(5)));
    let mut subscriber = Subscriber::of(&cluster, by_url(10)).await;
    subscriber.next().await;
    assert_eq!(subscriber.json()["facts"]["complete"], false);
    subscriber.next().await;
    assert_eq!(subscriber.json()["rows"], json!([["/1", 1]]));
}

#[tokio::test(start_paused = true)]
async fn each_attempt_at_a_first_answer_gets_more_time_up_to_five_minutes() {
    for (node_seconds, is_complete) in [(299, true), (301, false)] {
        let cluster = PausedCluster::of(1).await;
        cluster.ingest(views([1]));
        cluster.nodes[0].set_behavior(Behavior::Slow(Duration::from_secs(node_seconds)));
        let mut subscriber = Subscriber::of(&cluster, by_url(10)).await;
        let start = Instant::now();
        while start.elapsed() < Duration::from_mins(20) {
            subscriber.next().await;
        }
        assert_eq!(subscriber.json()["facts"]["complete"], is_complete);
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_range_that_was_fast_shows_an_outage_at_the_usual_time() {
    let cluster = PausedCluster::of(1).await;
    let mut subscriber = Subscriber::of(&cluster, v1::Query { from: "-365d".into(), ..by_url(10) }).await;
    subscriber.settle().await;
    cluster.nodes[0].set_behavior(Behavior::HangsOn(NodeCall::Partial));
    let start = Instant::now();
    cluster.ingest(views([1]));
    subscriber.next().await;
    assert_eq!((start.elapsed().as_secs(), &subscriber.json()["facts"]["complete"]), (2, &json!(false)));
}

#[tokio::test(start_paused = true)]
async fn under_steady_events_updates_are_a_little_less_than_the_interval_apart() {
    let cluster = PausedCluster::of(2).await;
    let mut subscriber = Subscriber::of(&cluster, by_url(10)).await;
    subscriber.settle().await;
    let start = Instant::now();
    let before = subscriber.updates;
    for page in 0..100 {
        cluster.ingest(views([page % 5]));
        let _ = timeout(Duration::from_millis(80), subscriber.next()).await;
    }
    let periods = start.elapsed().as_secs_f64() / 0.95;
    let updates = (subscriber.updates - before) as f64;
    assert!((periods - 1.5..=periods + 1.5).contains(&updates), "{updates} updates in {periods} periods");
}

#[tokio::test(start_paused = true)]
async fn subscribers_of_the_same_query_share_the_requests_to_nodes() {
    let cluster = PausedCluster::of(1).await;
    let mut subscribers = Vec::new();
    for _ in 0..20 {
        subscribers.push(Subscriber::of(&cluster, by_url(10)).await);
    }
    for subscriber in &mut subscribers {
        subscriber.settle().await;
    }
    cluster.nodes[0].take_calls();
    cluster.ingest(views([1]));
    for subscriber in &mut subscribers {
        subscriber.next().await;
    }
    let partials =
        cluster.nodes[0].take_calls().into_iter().filter(|call| *call == NodeCall::Partial).count();
    assert_eq!(partials, 1);
    assert_eq!(cluster.metric("tidemark_subscriptions").await, 20);
    drop(subscribers);
    tokio::time::sleep(Duration::from_millis(10)).await;
    assert_eq!(cluster.metric("tidemark_subscriptions").await, 0);
    // Without subscribers, no node is queried.
    cluster.ingest(views([1]));
    tokio::time::sleep(Duration::from_secs(600)).await;
    assert!(!cluster.nodes[0].take_calls().contains(&NodeCall::Partial));
}

#[tokio::test(start_paused = true)]
async fn separate_subscriptions_of_a_site_share_one_call_for_64_queries() {
    for count in [20, 64, 65] {
        let cluster = PausedCluster::of(1).await;
        cluster.nodes[0].set_behavior(Behavior::KeepsQueries);
        let mut subscribers = Vec::new();
        for hours in 1..=count {
            let query = v1::Query { from: format!("-{hours}h"), ..by_url(10) };
            let mut subscriber = Subscriber::of(&cluster, query).await;
            subscriber.next().await;
            subscribers.push(subscriber);
        }
        tokio::time::sleep(2 * EVERY).await;
        cluster.nodes[0].take_calls();
        cluster.ingest(views([1]));
        for subscriber in &mut subscribers {
            subscriber.next().await;
            assert_eq!(subscriber.json()["rows"], json!([["/1", 1]]));
        }
        let calls = cluster.nodes[0].take_calls();
        assert!(calls.contains(&NodeCall::Partials(count.min(64))), "{calls:?}");
        assert_eq!(calls.iter().filter(|call| **call == NodeCall::Partial).count(), count);
    }
}

#[tokio::test(start_paused = true)]
async fn on_a_busy_node_updates_slow_down_and_say_so_until_they_have_caught_up() {
    let cluster = PausedCluster::of(1).await;
    let mut subscriber = Subscriber::of(&cluster, by_url(10)).await;
    subscriber.settle().await;
    cluster.nodes[0].set_behavior(Behavior::Slow(Duration::from_millis(1_200)));
    cluster.nodes[0].take_calls();
    for _ in 0..90 {
        cluster.ingest(views([1]));
        tokio::time::sleep(EVERY / 5).await;
    }
    let rounds = cluster.nodes[0].take_calls().into_iter().filter(|call| *call == NodeCall::Partial).count();
    assert!((6..=8).contains(&rounds), "{rounds} of the 15 rounds that fit into 18 s");
    subscriber.next().await;
    assert_eq!(subscriber.json()["facts"]["delayMs"], 5_000);

    tokio::time::sleep(6 * EVERY).await;
    subscriber.settle().await;
    assert_eq!(subscriber.json()["rows"], json!([["/1", 90]]));
    assert_eq!(subscriber.json()["facts"]["delayMs"], Value::Null);
}

#[tokio::test(start_paused = true)]
async fn a_list_with_titles_also_says_that_it_is_delayed() {
    let cluster = PausedCluster::of(1).await;
    cluster.ingest(views([1]));
    cluster.nodes[0].set_behavior(Behavior::Slow(Duration::from_millis(1_200)));
    let query = v1::Query { group_by: vec!["url".into(), "url.title".into()], ..by_url(10) };
    let mut subscriber = Subscriber::of(&cluster, query).await;
    subscriber.next().await;
    for _ in 0..50 {
        cluster.ingest(views([1]));
        tokio::time::sleep(EVERY / 5).await;
    }
    subscriber.next().await;
    assert_eq!(subscriber.json()["facts"]["delayMs"], 5_000);
}

#[tokio::test(start_paused = true)]
async fn a_page_returns_to_a_list_without_a_lookup_and_gets_its_new_headline_with_the_next_check() {
    let cluster = PausedCluster::of(1).await;
    let read = |url: &str, title: &str, readers: u32| {
        cluster.ingest(
            (0..readers)
                .map(|reader| event("s.de", url, &format!("v{reader}"), &[("title", title)]))
                .collect(),
        );
    };
    // Checks are 50 times as far apart as a lookup takes.
    cluster.nodes[0].set_behavior(Behavior::Slow(Duration::from_millis(200)));
    read("/a", "Ferry", 10);
    let query = v1::Query { group_by: vec!["url".into(), "url.title".into()], ..by_url(1) };
    let mut subscriber = Subscriber::of(&cluster, query).await;
    subscriber.settle().await;
    read("/b", "Storm", 11);
    tokio::time::sleep(60 * EVERY).await;
    read("/b", "Storm", 1);
    subscriber.settle().await;
    assert_eq!(subscriber.json()["rows"], json!([["/b", "Storm", 12]]));

    read("/a", "Ferry is late", 20);
    subscriber.settle().await;
    assert_eq!(subscriber.json()["rows"], json!([["/a", "Ferry", 30]]));
    tokio::time::sleep(30 * EVERY).await;
    subscriber.settle().await;
    assert_eq!(subscriber.json()["rows"], json!([["/a", "Ferry is late", 30]]));

    cluster.nodes[0].take_calls();
    tokio::time::sleep(30 * EVERY).await;
    assert_eq!(cluster.nodes[0].take_calls(), [], "a list without new events asks nothing");

    // After ten minutes, an entering page needs a lookup.
    tokio::time::sleep(600 * EVERY).await;
    read("/a", "Ferry is late", 1);
    subscriber.settle().await;
    read("/b", "Storm is over", 40);
    subscriber.settle().await;
    assert_eq!(subscriber.json()["rows"], json!([["/b", "Storm is over", 52]]));
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_that_reconnects_to_another_coordinator_gets_only_the_changes() {
    let cluster = PausedCluster::of(2).await;
    cluster.ingest(views(0..100));
    let mut subscriber = Subscriber::of(&cluster, by_url(1_000)).await;
    subscriber.next().await;
    cluster.ingest(views([7, 200]));

    let mut other = cluster.another_coordinator().await;
    let resumed = v1::Subscription { resume: subscriber.resume.clone(), ..subscription(by_url(1_000)) };
    let mut again = Subscriber::at(&mut other, resumed).await.unwrap();
    again.has = subscriber.has.take();
    let Some(Kind::Change(change)) = again.next().await.kind else { panic!("no reload") };
    assert!(change.added.len() < 20, "{} rows", change.added.len());
    let fresh = cluster.query(&json!({"site": "s.de", "groupBy": ["url"], "limit": 1000})).await;
    assert_eq!(again.json(), without_age(fresh));
}

#[tokio::test(start_paused = true)]
async fn with_a_token_of_another_query_the_subscription_starts_with_the_answer() {
    let cluster = PausedCluster::of(1).await;
    cluster.ingest(views([1, 2]));
    let mut one = Subscriber::of(&cluster, by_url(10)).await;
    one.next().await;
    for resume in [one.resume.clone(), "no token".to_owned()] {
        let other = v1::Subscription { resume, ..subscription(by_url(11)) };
        let mut other = Subscriber::at(&mut cluster.analytics(), other).await.unwrap();
        assert!(matches!(other.next().await.kind, Some(Kind::Answer(_))));
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_subscriber_goes_straight_to_the_newest_answer() {
    let cluster = PausedCluster::of(1).await;
    let mut quick = Subscriber::of(&cluster, by_url(10)).await;
    quick.settle().await;
    let mut slow = Subscriber::of(&cluster, by_url(10)).await;
    slow.settle().await;
    // Each answer is larger than the buffers of a connection.
    for round in 0..60 {
        let pages = 0..10;
        let long = |page: u32| format!("/{page}-{round}-{}", "x".repeat(1_900));
        cluster.ingest(pages.map(|page| event("s.de", &long(page), "", &[])).collect());
        for other in 0..=round {
            cluster.ingest((0..10).map(|page| event("s.de", &format!("/{page}-{other}"), "", &[])).collect());
        }
        quick.settle().await;
    }
    let before = slow.updates;
    slow.settle().await;
    assert_eq!(slow.json(), quick.json());
    assert!(slow.updates - before < 60, "{} updates were waiting", slow.updates - before);
}

#[tokio::test(start_paused = true)]
async fn a_partial_answer_is_marked_and_completed_automatically() {
    let cluster = PausedCluster::of(2).await;
    cluster.ingest(views(0..40));
    for node in &cluster.nodes {
        node.set_behavior(Behavior::Fails(Status::internal("broken")));
    }
    let mut subscriber = Subscriber::of(&cluster, by_url(100)).await;
    subscriber.next().await;
    assert_eq!(subscriber.json()["facts"]["complete"], false);
    for node in &cluster.nodes {
        node.set_behavior(Behavior::Healthy);
    }
    timeout(Duration::from_secs(5), subscriber.next()).await.expect("retried");
    assert_eq!(subscriber.json()["facts"]["complete"], true);
    assert_eq!(subscriber.has.as_ref().unwrap().rows.len(), 40);
}

#[tokio::test(start_paused = true)]
async fn an_idle_subscriber_gets_a_heartbeat_every_ten_seconds() {
    let cluster = PausedCluster::of(1).await;
    let mut subscriber = Subscriber::of(&cluster, by_url(10)).await;
    subscriber.next().await;
    for _ in 0..3 {
        let start = Instant::now();
        let Some(Kind::Change(change)) = subscriber.next().await.kind else { panic!("a change") };
        assert!(change.added.is_empty() && change.facts.is_some());
        assert!((9.0..11.0).contains(&start.elapsed().as_secs_f64()), "{:?}", start.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn an_invalid_subscription_is_refused_with_its_index_and_field() {
    let cluster = PausedCluster::of(1).await;
    let mut client = cluster.analytics();
    let good = || subscription(by_url(10));
    let with = |subscription: v1::Subscription| vec![good(), subscription];
    for (subscriptions, hint) in [
        (with(v1::Subscription { query: Some(by_url(10_001)), ..good() }), "subscriptions[1].limit"),
        (with(v1::Subscription { every_ms: 99, ..good() }), "subscriptions[1].every"),
        (with(v1::Subscription { query: None, ..good() }), "subscriptions[1].site"),
        (Vec::new(), "1 to 32"),
        (vec![good(); 33], "1 to 32"),
    ] {
        let status =
            client.subscribe(v1::SubscribeRequest { subscriptions, screen: false }).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument);
        assert!(status.message().contains(hint), "{}", status.message());
    }
}

#[tokio::test(start_paused = true)]
async fn subscriptions_above_the_limit_are_refused() {
    let max = std::num::NonZeroUsize::new(3).unwrap();
    let cluster = PausedCluster::with(
        1,
        crate::CoordinatorConfig {
            max_subscriptions: max,
            ..super::support::paused_cluster::paused_config()
        },
    )
    .await;
    let mut client = cluster.analytics();
    let request =
        |count| v1::SubscribeRequest { subscriptions: vec![subscription(by_url(10)); count], screen: false };
    let held = client.subscribe(request(2)).await.unwrap();
    assert_eq!(client.subscribe(request(2)).await.unwrap_err().code(), Code::ResourceExhausted);
    drop(held);
    tokio::time::sleep(Duration::from_millis(10)).await;
    client.subscribe(request(3)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn one_stream_carries_several_queries() {
    let cluster = PausedCluster::of(2).await;
    cluster.ingest(views([1, 2]));
    let total = v1::Query { site: "s.de".into(), ..v1::Query::default() };
    let subscriptions = vec![subscription(by_url(10)), subscription(total)];
    let request = v1::SubscribeRequest { subscriptions, screen: false };
    let mut stream = cluster.analytics().subscribe(request).await.unwrap().into_inner();
    let mut rows = [None, None];
    for _ in 0..2 {
        let update = stream.message().await.unwrap().unwrap();
        let Some(Kind::Answer(answer)) = update.kind else { panic!("an answer") };
        rows[update.subscription as usize] = Some(answer.rows.len());
    }
    assert_eq!(rows, [Some(2), Some(1)]);
}

/// Returns the next server-sent event: name, id and data.
async fn next_event(body: &mut BodyDataStream) -> (String, String, Value) {
    let chunk = body.next().await.expect("goes on").unwrap();
    let text = String::from_utf8(chunk.to_vec()).unwrap();
    let field = |name: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
        line.to_owned()
    };
    assert!(text.ends_with("\n\n"), "{text}");
    (field("event: "), field("id: "), serde_json::from_str(&field("data: ")).unwrap())
}

#[tokio::test(start_paused = true)]
async fn server_sent_events_have_the_answer_its_changes_and_ids_to_resume_from() {
    let cluster = PausedCluster::of(2).await;
    cluster.ingest(views([1, 1, 2]));
    let path = "/v1/watch?site=s.de&measures=views&groupBy=url&every=200ms";
    let reply = cluster.get(path, &[]).await;
    assert_eq!(reply.headers()["content-type"], "text/event-stream");
    let mut body = reply.into_body().into_data_stream();
    let (name, id, answer) = next_event(&mut body).await;
    assert_eq!((name.as_str(), &answer["columns"]), ("answer", &json!(["url", "views"])));
    assert_eq!(answer["rows"], json!([["/1", 2], ["/2", 1]]));
    assert_eq!(answer["facts"]["complete"], true);

    cluster.ingest(views([2]));
    let (name, _, change) = next_event(&mut body).await;
    assert_eq!((name.as_str(), &change["changed"]), ("change", &json!([{"at": 1, "row": ["/2", 2]}])));
    drop(body);

    // Reconnects like a browser.
    let mut again = cluster.get(path, &[("last-event-id", &id)]).await.into_body().into_data_stream();
    let (name, _, change) = next_event(&mut again).await;
    assert_eq!(name, "change");
    assert_eq!(change["added"], json!([{"at": 1, "row": ["/2", 2]}]));
    assert!(change["replaced"]["of"].is_u64(), "{change}");
}

#[tokio::test(start_paused = true)]
async fn an_invalid_live_query_is_an_error_with_its_field() {
    let cluster = PausedCluster::of(1).await;
    for (query, field) in
        [("every=1", "every"), ("every=50ms&site=s.de", "every"), ("site=", "site"), ("a=b", "a")]
    {
        let (status, body) =
            cluster.request(axum::http::Method::GET, &format!("/v1/watch?{query}"), String::new()).await;
        let error: Value = serde_json::from_slice(&body).unwrap();
        assert_eq!((status.as_u16(), error["field"].as_str()), (400, Some(field)), "{query}: {error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stopping_coordinator_ends_its_streams_with_the_reason() {
    let cluster = PausedCluster::of(1).await;
    let mut subscriber = Subscriber::of(&cluster, by_url(10)).await;
    subscriber.next().await;
    cluster.stop.cancel();
    let status = subscriber.stream.message().await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    assert!(status.message().contains("resume"), "{status}");
}

async fn check_updates(batches: Vec<Vec<u32>>, limit: u32, with_time: bool) {
    let cluster = PausedCluster::of(3).await;
    let mut query = by_url(limit);
    query.measures = vec!["views".into(), "visitors".into()];
    if with_time {
        query.granularity = "5m".into();
    }
    let json_query = json!({
        "site": "s.de", "groupBy": ["url"], "limit": limit, "measures": query.measures, "from": "-1h",
        "granularity": if with_time { "5m" } else { "all" },
    });
    let mut subscriber = Subscriber::of(&cluster, query).await;
    subscriber.settle().await;
    for pages in batches {
        cluster.ingest(views(pages));
        subscriber.settle().await;
        assert_eq!(subscriber.json(), without_age(cluster.query(&json_query).await));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn all_changes_applied_to_the_first_answer_equal_a_fresh_answer(
        batches in prop::collection::vec(prop::collection::vec(0..40_u32, 1..30), 1..8),
        limit in 1..30_u32,
        with_time in any::<bool>(),
    ) {
        run(check_updates(batches, limit, with_time));
    }
}

#[tokio::test(start_paused = true)]
async fn answers_in_csv_have_a_header_for_completeness() {
    let cluster = PausedCluster::of(2).await;
    cluster.ingest(views([1, 1, 2]));
    let path = "/v1/query?site=s.de&groupBy=url";
    for (behavior, complete) in
        [(Behavior::Healthy, "true"), (Behavior::Fails(Status::internal("broken")), "false")]
    {
        for node in &cluster.nodes {
            node.set_behavior(behavior.clone());
        }
        let reply = cluster.get(path, &[("accept", "text/csv")]).await;
        assert_eq!(reply.headers()["x-tidemark-complete"], complete);
        assert!(reply.headers()["content-type"].to_str().unwrap().starts_with("text/csv"));
        let body = axum::body::to_bytes(reply.into_body(), usize::MAX).await.unwrap();
        let rows = if complete == "true" { "/1,2\r\n/2,1\r\n" } else { "" };
        assert_eq!(body, format!("url,views\r\n{rows}"));
    }
}
