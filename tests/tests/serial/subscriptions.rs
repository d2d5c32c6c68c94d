//! Subscriptions on whole clusters: subscribers always converge to the answer of a new query, within a time limit.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidemark_client::QueryClient;
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::time::Clock as _;
use tidemark_model::query::change::apply;
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;
use tidemark_proto::v1::analytics_client::AnalyticsClient;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::traffic::history_support::{advance, noon, quick, seeds};
use tokio::time::timeout;
use tonic::Streaming;
use v1::update::Kind;

/// Timeout of a wait on a machine that runs other tests.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
const SITE: &str = "example.com";

fn texts(list: &[&str]) -> Vec<String> {
    list.iter().map(|&text| text.to_owned()).collect()
}

/// Returns queries of many kinds.
fn questions() -> Vec<v1::Query> {
    let question = |site: &str, from: &str, measures: &[&str], group_by: &[&str]| v1::Query {
        site: site.into(),
        from: from.into(),
        measures: texts(measures),
        group_by: texts(group_by),
        ..v1::Query::default()
    };
    let desktop =
        v1::Filter { dimension: "device".into(), r#in: texts(&["desktop", ""]), ..v1::Filter::default() };
    vec![
        question(SITE, "-1h", &["views", "visitors"], &[]),
        v1::Query { limit: 3, ..question(SITE, "-6h", &["views", "visitors", "load_ms.p95"], &["url"]) },
        v1::Query {
            granularity: "5m".into(),
            versus: "1h".into(),
            ..question(SITE, "-1h", &["views", "visitors"], &[])
        },
        v1::Query { limit: 4, filters: vec![desktop], ..question(SITE, "-1d", &["views"], &["country"]) },
        v1::Query {
            granularity: "1h".into(),
            limit: 2,
            ..question(SITE, "-1d", &["views"], &["url", "device"])
        },
        question("*", "-1d", &["views", "bytes"], &["site"]),
        v1::Query { limit: 5, ..question(SITE, "-5m", &["active"], &["url"]) },
        question(SITE, "-1d", &["views", "active"], &[]),
        question("quiet.org", "-1d", &["views"], &["url"]),
    ]
}

/// Subscriber to several queries, with its current answers.
struct Subscriber {
    stream: Streaming<v1::Update>,
    has: BTreeMap<u32, v1::Answer>,
    changes: u64,
}

impl Subscriber {
    async fn of(at: &str, questions: &[v1::Query]) -> Self {
        let subscription = |query: &v1::Query| v1::Subscription {
            query: Some(query.clone()),
            every_ms: 100,
            ..v1::Subscription::default()
        };
        let mut client = AnalyticsClient::connect(format!("http://{at}")).await.unwrap();
        let subscriptions = questions.iter().map(subscription).collect();
        let stream = client
            .subscribe(v1::SubscribeRequest { subscriptions, screen: false })
            .await
            .unwrap()
            .into_inner();
        Self { stream, has: BTreeMap::new(), changes: 0 }
    }

    async fn next(&mut self) {
        let update = timeout(WAIT_TIMEOUT, self.stream.message()).await.expect("something").unwrap().unwrap();
        match update.kind.unwrap() {
            Kind::Answer(answer) => _ = self.has.insert(update.subscription, answer),
            Kind::Change(change) => {
                apply(self.has.get_mut(&update.subscription).expect("an answer first"), change).unwrap();
                self.changes += 1;
            }
        }
    }

    /// Waits until the subscriber's answers equal those of new queries.
    async fn until_fresh(&mut self, client: &QueryClient, questions: &[v1::Query], when: &str) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        for (at, question) in questions.iter().enumerate() {
            loop {
                let fresh = told(client.query(question.clone()).await.unwrap());
                let has = self.has.get(&(at as u32)).cloned().map(told);
                if has.as_ref() == Some(&fresh) {
                    break;
                }
                assert!(Instant::now() < deadline, "{when}: question {at}\nhas   {has:?}\nfresh {fresh:?}");
                let _ = timeout(Duration::from_millis(150), self.next()).await;
            }
        }
    }
}

/// Returns an answer without its freshness and data sources.
fn told(answer: v1::Answer) -> v1::Answer {
    let still = |facts| v1::Facts { freshness_ms: None, from_memory: 0, from_history: 0, ..facts };
    v1::Answer { facts: answer.facts.map(still), ..answer }
}

/// Small random generator: SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (z ^ (z >> 31)) % end
    }
}

/// Returns current events as lines of JSON. If `late`, some are from the last few hours.
fn lines(random: &mut Random, count: u64, late: bool, clock: &TestClock) -> String {
    let now_ms = clock.now().as_unix_ms();
    let mut lines = String::new();
    for _ in 0..count {
        let age_ms = match random.below(10) {
            0 if late => random.below(3 * 3_600_000),
            1..4 if late => random.below(600_000),
            _ => random.below(20_000),
        };
        let site = if random.below(4) == 0 { "other.org" } else { SITE };
        let time = now_ms - age_ms as i64;
        let url = random.below(12);
        let visitor = random.below(60);
        let country = random.below(7);
        let device = ["desktop", "mobile", ""][random.below(3) as usize];
        let load_ms = random.below(3_000);
        lines.push_str(&format!(
            r#"{{"site":"{site}","url":"/{url}","time":{time},"visitor":"v{visitor}","dimensions":{{"country":"c{country}","device":"{device}"}},"values":{{"load_ms":{load_ms},"bytes":7}}}}"#
        ));
        lines.push('\n');
    }
    lines
}

async fn post(cluster: &Cluster, path: &str, lines: String) {
    let (status, reply) = cluster.http.post(path, lines).await;
    assert_eq!(status, 200, "{reply}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscribers_always_converge_to_a_new_answer() {
    let _turn = crate::TURN.read().await;
    let questions = questions();
    for seed in seeds("subscriptions").into_iter().take(2) {
        let clock = noon();
        let mut random = Random(seed);
        let cluster = Cluster::start(3, 8, Arc::clone(&clock) as _, |node, coordinator| {
            quick(node, coordinator);
            node.replication = Replication::DEFAULT;
            coordinator.replication = Replication::DEFAULT;
        })
        .await;
        cluster.until_active(0, 3).await;
        let client = QueryClient::connect(&format!("http://{}", cluster.http_address)).await.unwrap();
        let mut subscriber = Subscriber::of(&cluster.http_address, &questions).await;
        for round in 0..25 {
            let repeatable = format!(
                "/v1/events?producer={:032x}&seq={round}&sealedAt={}",
                seed,
                clock.now().as_unix_ms()
            );
            // Late events are committed immediately, and then all answers are computed again.
            let count = 1 + random.below(60);
            let late = random.below(3) == 0;
            let events = lines(&mut random, count, late, &clock);
            post(&cluster, &repeatable, events.clone()).await;
            if random.below(4) == 0 {
                // A repeated post counts once.
                post(&cluster, &repeatable, events).await;
            }
            let when = format!("seed {seed}, round {round}");
            subscriber.until_fresh(&client, &questions, &when).await;
            match random.below(4) {
                0 => advance(&clock, Duration::from_secs(1 + random.below(20))),
                1 => advance(&clock, Duration::from_secs(60)),
                2 if round % 3 == 0 => advance(&clock, Duration::from_secs(330)),
                _ => {}
            }
        }
        assert!(subscriber.changes > 30, "{} changes", subscriber.changes);
        for read in ["since", "everything", "nothing"] {
            let parts = cluster.metric_where("tidemark_live_queries_total", &format!("read=\"{read}\""));
            assert!(parts > 10, "{parts} parts for which {read} was read");
        }
    }
}

/// Measures the time from acknowledgements to updates, while other pages change every few milliseconds. Returns the times in ascending
/// order.
async fn delays(every_ms: u32, probes: usize) -> Vec<Duration> {
    let clock = Arc::new(SystemClock);
    let cluster = Cluster::start(3, 16, Arc::clone(&clock) as _, |node, coordinator| {
        node.replication = Replication::DEFAULT;
        coordinator.replication = Replication::DEFAULT;
    })
    .await;
    cluster.until_active(0, 3).await;
    let probe =
        v1::Filter { dimension: "url".into(), prefix: Some("/probe/".into()), ..v1::Filter::default() };
    let question = v1::Query {
        site: SITE.into(),
        group_by: texts(&["url"]),
        filters: vec![probe],
        limit: 10_000,
        ..v1::Query::default()
    };
    let mut client = AnalyticsClient::connect(format!("http://{}", cluster.http_address)).await.unwrap();
    let subscription = v1::Subscription { query: Some(question), every_ms, ..v1::Subscription::default() };
    let request = v1::SubscribeRequest { subscriptions: vec![subscription], screen: false };
    let mut stream = client.subscribe(request).await.unwrap().into_inner();
    stream.message().await.unwrap().unwrap();

    let (sent, mut acknowledged) = tokio::sync::mpsc::unbounded_channel();
    let http = cluster.http.clone();
    let sending = tokio::spawn(async move {
        let mut random = Random(1);
        for probe in 0..probes {
            for _ in 0..random.below(8) {
                let other = format!(r#"{{"site":"{SITE}","url":"/{}","visitor":"v"}}"#, random.below(50));
                assert_eq!(http.post("/v1/events", other).await.0, 200);
            }
            let url = format!("/probe/{probe}");
            let event = format!(r#"{{"site":"{SITE}","url":"{url}"}}"#);
            assert_eq!(http.post("/v1/events", event).await.0, 200);
            sent.send((url, Instant::now())).unwrap();
            tokio::time::sleep(Duration::from_millis(random.below(60))).await;
        }
    });
    let mut shown: BTreeMap<String, Instant> = BTreeMap::new();
    while shown.len() < probes {
        let update = timeout(WAIT_TIMEOUT, stream.message()).await.expect("goes on").unwrap().unwrap();
        let now = Instant::now();
        let rows: Vec<v1::Row> = match update.kind.unwrap() {
            Kind::Answer(answer) => answer.rows,
            Kind::Change(change) => change.added.into_iter().filter_map(|placed| placed.row).collect(),
        };
        for row in rows {
            let Some(v1::value::Kind::Text(url)) = row.values[0].kind.clone() else { panic!("a URL") };
            shown.entry(url).or_insert(now);
        }
    }
    sending.await.unwrap();
    let mut delays = Vec::new();
    while let Some((url, acknowledged)) = acknowledged.recv().await {
        delays.push(shown[&url].saturating_duration_since(acknowledged));
    }
    delays.sort_unstable();
    delays
}

async fn assert_within(every_ms: u32, probes: usize, limit: Duration) {
    let delays = delays(every_ms, probes).await;
    let at = |share: usize| delays[(delays.len() * share).div_ceil(100) - 1];
    // Written to the terminal directly, because the test runner hides the output of passing tests.
    let _ = writeln!(
        std::io::stderr().lock(),
        "acknowledged to shown, every_ms {every_ms}, {} probes: p50 {:?}, p99 {:?}, most {:?}",
        delays.len(),
        at(50),
        at(99),
        delays[delays.len() - 1]
    );
    // Other programs on the machine delay single updates by seconds, but not a tenth of them.
    assert!(at(90) < limit, "p90 is {:?}", at(90));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_events_appear_within_a_second() {
    let _turn = crate::TURN.read().await;
    assert_within(0, 300, Duration::from_secs(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_events_appear_within_a_quarter_second_if_requested() {
    let _turn = crate::TURN.read().await;
    assert_within(100, 300, Duration::from_millis(250)).await;
}
