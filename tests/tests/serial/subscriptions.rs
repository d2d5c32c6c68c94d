//! Subscriptions on whole clusters: subscribers always converge to the answer of a new query, within a time limit.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidemark_client::QueryClient;
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;
use tidemark_proto::v1::analytics_client::AnalyticsClient;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::traffic::history_support::{advance, noon, quick, seeds};
use tidemark_tests::traffic::watching::{Random, SITE, Subscriber, WAIT_TIMEOUT, lines, questions};
use tokio::time::timeout;
use v1::update::Kind;

async fn post(cluster: &Cluster, path: &str, lines: String) {
    let (status, reply) = cluster.http.post(path, lines).await;
    assert_eq!(status, 200, "{reply}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscribers_always_converge_to_a_new_answer() {
    let _turn = crate::TURN.read().await;
    let mut questions = questions();
    questions.push(v1::Query {
        site: "quiet.org".into(),
        from: "-1d".into(),
        group_by: vec!["url".into()],
        ..v1::Query::default()
    });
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
        let mut subscriber = Subscriber::open(&cluster.http_address, &questions, false).await;
        for round in 0..25 {
            let repeatable = format!(
                "/v1/events?producer={:032x}&seq={round}&sealedAt={}",
                seed,
                clock.now().as_unix_ms()
            );
            // Late events are committed immediately.
            let count = 1 + random.below(60);
            let late = random.below(3) == 0;
            let events = lines(&mut random, count, late, clock.now());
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
        group_by: vec!["url".into()],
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
