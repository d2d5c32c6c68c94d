//! A cluster merges the hours of a large day while it is still running, and gives the same answers from their parts.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::support::{ask_all, assert_same_answers, clock, days_before, relax_timeouts, restart};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::Subscription;
use tidemark_coordinator::answer_to_json;
use tidemark_history::store::retry::SplitMix64;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_proto::v1;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::members::until;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::traffic::history_support::advance;
use tokio::time::timeout;

const MINUTE: Duration = Duration::from_secs(60);
const SMALL: &str = "7.example";

fn events(midnight: EventTime) -> Vec<Value> {
    let mut random = SplitMix64::new(1);
    let event = |at: u32| {
        json!({
            "site": format!("{}.example", if at.is_multiple_of(3) { 0 } else { at % 80 }),
            "url": format!("/{}", random.next() % 20),
            "time": midnight.plus(at / 240 * 20 * MINUTE).to_string(),
            "visitor": (random.next() % 90).to_string(),
            "dimensions": { "device": (random.next() % 3).to_string(), "plan": (at % 2).to_string() },
            "values": { "likes": at % 5 },
        })
    };
    (0..9 * 240).map(event).collect()
}

fn questions(midnight: EventTime) -> Vec<Value> {
    let mut questions = Vec::new();
    for site in ["0.example", SMALL, "*"] {
        for (from, to, granularity) in [(0, 1_440, "all"), (15, 130, "all"), (0, 180, "1h"), (35, 145, "1m")]
        {
            let [from, to] = [from, to].map(|minutes: u32| midnight.plus(minutes * MINUTE).to_string());
            for group_by in [&[][..], &["url"], &["device"]] {
                questions.push(json!({"site": site, "from": from, "to": to, "granularity": granularity, "groupBy": group_by, "measures": ["views", "visitors"]}));
            }
        }
    }
    questions
}

/// Returns the number of cold tables that all nodes together open for a question.
async fn opened_parts(cluster: &Cluster, question: &Value) -> u64 {
    let (_, reply) = cluster.http.post("/v1/explain", question.to_string()).await;
    let steps = reply["plan"].as_array().unwrap().iter().filter(|step| step["name"] == "store: cold tables");
    steps.map(|step| step["counts"]["files"].as_u64().unwrap()).sum()
}

/// Three nodes that have committed three hours.
struct Day {
    cluster: Cluster,
    clock: Arc<TestClock>,
    midnight: EventTime,
}

impl Day {
    async fn start() -> Self {
        // Each run is one bucket. Other cuts depend on the order of the commits, and can make runs too unequal to be joined.
        Self::start_with(250).await
    }

    async fn start_with(merged_events: u64) -> Self {
        let clock = clock();
        let midnight = days_before(clock.now(), 0);
        advance(&clock, 175 * MINUTE);
        let cluster = Cluster::start(3, 8, clock.clone(), |node, coordinator| {
            relax_timeouts(node, coordinator);
            node.compact_after = 60 * MINUTE;
            node.merged_events = merged_events;
        });
        let cluster = cluster.await;
        cluster.http.post("/v1/events", json!(events(midnight)).to_string()).await;
        cluster.until_committed().await;
        Self { cluster, clock, midnight }
    }

    /// The first two hours become due, and the third stays in memory.
    async fn merge(&self) {
        advance(&self.clock, 61 * MINUTE);
        let small = json!({"site": SMALL, "from": "today"});
        let is_merged = || async {
            Some(opened_parts(&self.cluster, &small).await)
                .filter(|&parts| parts != 2)
                .map(|parts| parts.to_string())
        };
        until("each hour is one part", WAIT_TIMEOUT, is_merged).await;
    }

    async fn post_late_view(&self, site: &str, url: &str) {
        let event = json!([{"site": site, "url": url, "time": self.midnight.plus(70 * MINUTE).to_string()}]);
        assert_eq!(self.cluster.http.post("/v1/events", event.to_string()).await.0, 200);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_reads_the_one_part_that_a_small_site_has_of_each_merged_hour() {
    let day = Day::start().await;
    let questions = questions(day.midnight);
    let (expected, _) = ask_all(&day.cluster.http, &questions).await;
    day.merge().await;
    assert!(assert_same_answers(&day.cluster.http, &questions, &expected).await.contains("events"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_part_of_a_large_day_answers_for_its_hours() {
    let clock = clock();
    let mut cluster = Cluster::start(1, 8, clock.clone(), relax_timeouts).await;
    let midnight = days_before(clock.now(), 7);
    for hour in 0..4 {
        let event = json!({"site": SMALL, "url": "/", "time": midnight.plus(hour * 60 * MINUTE).to_string()});
        cluster.http.post("/v1/events", json!(vec![event; 4_096]).to_string()).await;
    }
    cluster.until_committed().await;
    advance(&clock, MINUTE);
    restart(&mut cluster, 1, |node| node.compact_after = Duration::ZERO).await;
    let question =
        json!({"site": SMALL, "from": midnight.plus(30 * MINUTE).to_string(), "measures": ["views"]});
    let differs = || async {
        let answer = cluster.http.query(question.clone()).await;
        assert_eq!(answer["rows"], json!([[3 * 4_096]]));
        (answer["facts"]["fromTables"] != json!(["totals"])).then(|| answer.to_string())
    };
    until("totals answer", WAIT_TIMEOUT, differs).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn names_beside_the_schema_come_from_parts_unless_only_raw_events_have_them() {
    let day = Day::start().await;
    let cases = [
        ("device", "unique(visitor, view)", true),
        ("kind", "count()", true),
        ("device", "sum(likes)", false),
        ("more.plan", "views", false),
    ];
    let [from, to] = [15, 170].map(|minutes| day.midnight.plus(minutes * MINUTE).to_string());
    let questions = cases.map(|(field, measure, _)| json!({"site": SMALL, "from": from, "to": to, "groupBy": [field], "measures": [measure]}));
    let mut expected = Vec::new();
    for question in &questions {
        expected.push(day.cluster.http.rows(question.clone()).await);
    }
    day.merge().await;
    for ((question, rows), (.., reads_parts)) in questions.into_iter().zip(expected).zip(cases) {
        assert_eq!(opened_parts(&day.cluster, &question).await > 0, reads_parts, "{question}");
        assert_eq!(day.cluster.http.rows(question).await, rows);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_reads_each_part_for_the_rows_of_listed_urls() {
    let day = Day::start().await;
    let urls = Vec::from_iter((0..20).map(|page| format!("/{page}")));
    let ask = |group_by: &[&str], limit: u32| {
        let filters = json!([{"dimension": "url", "in": urls}]);
        json!({"site": "0.example", "from": "today", "groupBy": group_by, "filters": filters, "limit": limit, "measures": ["views"]})
    };
    // Nodes are asked for one row beyond the limit. If they could drop one, each reads all parts.
    let cases = [(ask(&["url"], 19), true), (ask(&["url"], 18), false), (ask(&["url", "device"], 20), false)];
    let questions = cases.clone().map(|(question, _)| question);
    let (expected, _) = ask_all(&day.cluster.http, &questions).await;
    day.merge().await;
    for (question, is_read_once) in &cases {
        let differs = || async {
            let parts = opened_parts(&day.cluster, &ask(&[], 1)).await;
            let opened = opened_parts(&day.cluster, question).await;
            ((opened == parts) != *is_read_once).then(|| format!("{opened} of {parts}: {question}"))
        };
        until("each part has its readers", WAIT_TIMEOUT, differs).await;
    }
    // Once for the rows, and once for their headlines.
    let parts = opened_parts(&day.cluster, &ask(&[], 1)).await;
    assert_eq!(opened_parts(&day.cluster, &ask(&["url", "url.title"], 19)).await, 2 * parts);
    assert_same_answers(&day.cluster.http, &questions, &expected).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_of_listed_urls_beyond_the_limit_are_ranked_over_all_parts() {
    let day = Day::start().await;
    // 2,500 pairs of an author and a tag for each page. Those of the last page are the largest, but in no single hour.
    let names = Vec::from_iter((0..50).map(|name| format!("n{name}")));
    let mut events = Vec::new();
    let mut urls = BTreeSet::new();
    for hour in 0..3 {
        for page in [0, 0, 1, 1, 2, 2, 3, 3]
            .map(|page| format!("/{hour}/{page}"))
            .into_iter()
            .chain(["/z".to_owned()])
        {
            let time = day.midnight.plus(hour * 60 * MINUTE).to_string();
            events.push(json!({"site": SMALL, "url": page, "time": time, "dimensions": {"author": names, "tag": names}}));
            urls.insert(page);
        }
    }
    day.cluster.http.post("/v1/events", json!(events).to_string()).await;
    day.cluster.until_committed().await;
    day.merge().await;
    let filters = json!([{"dimension": "url", "in": urls}]);
    let question = json!({"site": SMALL, "from": "today", "groupBy": ["url", "author", "tag"], "filters": filters, "limit": 10_000});
    let rows = day.cluster.http.rows(question).await;
    assert_eq!(rows.len(), 10_000);
    assert!(rows[..2_500].iter().all(|row| row[0] == "/z" && row[3] == 3), "{:?}", rows[0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_ranks_the_urls_of_merged_hours_unless_another_has_late_events() {
    let mut day = Day::start().await;
    day.merge().await;
    restart(&mut day.cluster, 3, |node| node.settle = 60 * MINUTE).await;
    let to = day.midnight.plus(120 * MINUTE).to_string();
    let top = |site: &str, limit: u32| json!({"site": site, "from": "today", "to": to, "groupBy": ["url"], "limit": limit});
    let is_shared = || async {
        Some(opened_parts(&day.cluster, &top(SMALL, 3)).await)
            .filter(|&parts| parts != 2)
            .map(|parts| parts.to_string())
    };
    until("one node reads both parts", WAIT_TIMEOUT, is_shared).await;
    // Each of the smallest pages in turn overtakes the largest. Some of them belong to other nodes than the reader.
    let rows = day.cluster.http.rows(top("0.example", 20)).await;
    let views = |row: &[Value]| row[1].as_u64().unwrap();
    for (most, row) in (views(&rows[0]) + 1..).zip(&rows[14..]) {
        for _ in views(row)..most {
            day.post_late_view("0.example", row[0].as_str().unwrap()).await;
        }
        assert_eq!(day.cluster.http.rows(top("0.example", 1)).await, [[row[0].clone(), json!(most)]]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn live_answers_follow_a_merge_and_a_range_that_moves_over_parts() {
    let day = Day::start().await;
    let urls = ["/1", "/2", "/3", "/late"];
    let fields = ["device", "url"];
    let queries = fields.map(|field| v1::Query {
        site: "0.example".to_owned(),
        from: "-4h".to_owned(),
        group_by: vec![field.to_owned()],
        filters: vec![v1::Filter {
            dimension: "url".to_owned(),
            r#in: urls.map(str::to_owned).into(),
            ..v1::Filter::default()
        }],
        measures: vec!["views".to_owned(), "visitors".to_owned()],
        ..v1::Query::default()
    });
    let address = format!("http://{}", day.cluster.http_address);
    let mut live = Subscription::new(vec![address], queries.into(), Duration::from_millis(100), 1).unwrap();
    live.next().await.unwrap();
    day.merge().await;
    for url in urls {
        day.post_late_view("0.example", url).await;
        for (at, field) in fields.into_iter().enumerate() {
            let filters = json!([{"dimension": "url", "in": urls}]);
            let question = json!({"site": "0.example", "from": "-4h", "groupBy": [field], "filters": filters, "measures": ["views", "visitors"]});
            let once = day.cluster.http.query(question).await;
            let is_equal = |live: Value| live["rows"] == once["rows"] && live["facts"]["complete"] == true;
            while !live.answer(at).map(answer_to_json).is_some_and(is_equal) {
                timeout(WAIT_TIMEOUT, live.next()).await.unwrap().unwrap();
            }
        }
        advance(&day.clock, 15 * MINUTE);
    }
}

fn top_list() -> Value {
    json!({"site": SMALL, "from": "today", "groupBy": ["url"], "measures": ["views", "visitors"], "limit": 3})
}

impl Day {
    /// Gives the site enough events for the stages of a top list. Each hour has its own first pages, and `/steady` is the first of all.
    async fn with_large_site() -> Self {
        let day = Self::start_with(20_000).await;
        for (hour, events) in [(0, 34_000_u32), (1, 34_000), (2, 2_000)] {
            let event = |at: u32| {
                let url = match at % 10 {
                    0 | 1 => "/steady".to_owned(),
                    2 => format!("/old/{at}"),
                    _ => format!("/{hour}/{}", (at / 10).trailing_ones()),
                };
                let time = day.midnight.plus(hour * 60 * MINUTE).to_string();
                json!({"site": SMALL, "url": url, "time": time, "visitor": (at % 700).to_string(), "dimensions": {"device": (at % 3).to_string()}})
            };
            for events in Vec::from_iter((0..events).map(event)).chunks(4_000) {
                assert_eq!(day.cluster.http.post("/v1/events", json!(events).to_string()).await.0, 200);
            }
        }
        day.cluster.until_committed().await;
        day
    }

    async fn merge_large_site(&self) {
        advance(&self.clock, 61 * MINUTE);
        let differs = || async {
            let parts = opened_parts(&self.cluster, &json!({"site": SMALL, "from": "today"})).await;
            let opened = opened_parts(&self.cluster, &top_list()).await;
            (parts == 0 || opened != 2 * parts).then(|| format!("{opened} of {parts}"))
        };
        until("each of two stages opens each part once", WAIT_TIMEOUT, differs).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_reads_each_large_part_for_each_stage_of_a_top_list() {
    let day = Day::with_large_site().await;
    let changes = [
        ("limit", json!(3)),
        ("limit", json!(100)),
        ("versus", json!("1h")),
        ("orderBy", json!("visitors")),
        ("filters", json!([{"dimension": "device", "in": ["1"]}])),
        ("filters", json!([{"dimension": "url", "prefix": "/1/"}])),
    ];
    let questions = changes.map(|(field, value)| {
        let mut question = top_list();
        question[field] = value;
        question["to"] = json!(day.midnight.plus(170 * MINUTE).to_string());
        question
    });
    let (expected, _) = ask_all(&day.cluster.http, &questions).await;
    day.merge_large_site().await;
    assert_eq!(day.cluster.http.rows(top_list()).await[0][..2], [json!("/steady"), json!(14_000)]);
    assert_same_answers(&day.cluster.http, &questions, &expected).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_live_top_list_of_large_parts_gains_a_url_that_was_on_no_shortlist() {
    let day = Day::with_large_site().await;
    day.merge_large_site().await;
    let query = v1::Query {
        site: SMALL.to_owned(),
        from: "today".to_owned(),
        group_by: vec!["url".to_owned()],
        measures: vec!["views".to_owned()],
        limit: 6,
        ..v1::Query::default()
    };
    let address = format!("http://{}", day.cluster.http_address);
    let mut live = Subscription::new(vec![address], vec![query], Duration::from_millis(100), 1).unwrap();
    live.next().await.unwrap();
    for (url, views, row, total) in
        [("/steady", 1, 0, 14_001), ("/steady", 1, 0, 14_002), ("/old/9992", 4_000, 5, 4_002)]
    {
        day.cluster
            .http
            .post("/v1/events", json!(vec![json!({"site": SMALL, "url": url}); views]).to_string())
            .await;
        let shows =
            |live: Value| live["rows"][row] == json!([url, total]) && live["facts"]["complete"] == true;
        while !live.answer(0).map(answer_to_json).is_some_and(shows) {
            timeout(WAIT_TIMEOUT, live.next()).await.unwrap().unwrap();
        }
    }
}
