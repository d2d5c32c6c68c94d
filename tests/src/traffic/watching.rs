//! Live answers of many kinds, events that change them, and their comparison with the same queries asked once.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tidemark_client::QueryClient;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::change::apply;
use tidemark_proto::v1;
use tidemark_proto::v1::analytics_client::AnalyticsClient;
use tokio::time::timeout;
use tonic::Streaming;
use v1::update::Kind;

/// Timeout of a wait on a machine that runs other tests.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// Site of most events.
pub const SITE: &str = "example.com";

fn texts(list: &[&str]) -> Vec<String> {
    list.iter().map(|&text| text.to_owned()).collect()
}

/// Returns queries of many kinds.
pub fn questions() -> Vec<v1::Query> {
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
    ]
}

/// Subscriber to several queries, with its current answers.
pub struct Subscriber {
    stream: Streaming<v1::Update>,
    has: BTreeMap<u32, v1::Answer>,
    /// Number of changes received.
    pub changes: u64,
}

impl Subscriber {
    /// Subscribes at a coordinator, `host:port`.
    pub async fn open(at: &str, questions: &[v1::Query], screen: bool) -> Self {
        let subscription = |query: &v1::Query| v1::Subscription {
            query: Some(query.clone()),
            every_ms: 100,
            ..v1::Subscription::default()
        };
        let mut client = AnalyticsClient::connect(format!("http://{at}")).await.unwrap();
        let subscriptions = questions.iter().map(subscription).collect();
        let stream =
            client.subscribe(v1::SubscribeRequest { subscriptions, screen }).await.unwrap().into_inner();
        Self { stream, has: BTreeMap::new(), changes: 0 }
    }

    async fn next(&mut self) {
        let update = timeout(WAIT_TIMEOUT, self.stream.message()).await.expect("something").unwrap().unwrap();
        match update.kind.unwrap_or_else(|| panic!("{:?}", update.failure)) {
            Kind::Answer(answer) => _ = self.has.insert(update.subscription, answer),
            Kind::Change(change) => {
                apply(self.has.get_mut(&update.subscription).expect("an answer first"), change).unwrap();
                self.changes += 1;
            }
        }
    }

    /// Waits until the subscriber's answers equal complete ones of new queries.
    pub async fn until_fresh(&mut self, client: &QueryClient, questions: &[v1::Query], when: &str) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        for (at, question) in questions.iter().enumerate() {
            loop {
                let fresh = told(client.query(question.clone()).await.unwrap());
                let has = self.has.get(&(at as u32)).cloned().map(told);
                if has.as_ref() == Some(&fresh) && has_all_events(&fresh) {
                    break;
                }
                assert!(Instant::now() < deadline, "{when}: question {at}\nhas   {has:?}\nfresh {fresh:?}");
                let mut patience = Duration::from_millis(150);
                while timeout(patience, self.next()).await.is_ok() {
                    patience = Duration::ZERO;
                }
            }
        }
    }
}

/// After a restart, a node rightly says for some minutes that it lacks active visitors.
fn has_all_events(answer: &v1::Answer) -> bool {
    answer.facts.as_ref().unwrap().missing.iter().all(|gap| gap.reason.starts_with("active:"))
}

/// Returns an answer without its freshness and data sources.
fn told(answer: v1::Answer) -> v1::Answer {
    let still = |facts| v1::Facts { freshness_ms: None, from_memory: 0, from_history: 0, ..facts };
    v1::Answer { facts: answer.facts.map(still), ..answer }
}

/// Small random generator: SplitMix64.
pub struct Random(pub u64);

impl Random {
    /// Returns the next number below `end`.
    pub fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (z ^ (z >> 31)) % end
    }
}

/// Returns current events as lines of JSON. If `late`, some are from the last few hours.
pub fn lines(random: &mut Random, count: u64, late: bool, now: EventTime) -> String {
    let now_ms = now.as_unix_ms();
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
            r#"{{"site":"{site}","url":"/{url}","time":{time},"visitor":"v{visitor}","dimensions":{{"country":"C{country}","device":"{device}"}},"values":{{"load_ms":{load_ms},"bytes":7}}}}"#
        ));
        lines.push('\n');
    }
    lines
}
