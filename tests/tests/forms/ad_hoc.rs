//! Measures and fields that a query defines: the same numbers from every form of the events, or a gap that says what is lacking.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::runner::{Case, Form};
use super::support::{assert_same_answers, clock, days_before, relax_timeouts, restart, until_files};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::Subscription;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_proto::v1;
use tidemark_proto::v1::value::Kind;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::http::Http;
use tidemark_tests::traffic::history_support::DAY;
use tidemark_tests::traffic::owner_records::hide;

const SITE: &str = "shop.example";
const REVENUE: &str = "sum(price_cents, purchase)";

/// Posts 100 views of 10 pages by 20 visitors, two sign-ups, three purchases and a refund.
async fn post_sales(http: &Http, time: EventTime) {
    let mut events: Vec<Value> = (0..100)
        .map(|at| json!({"url": format!("/{}", at % 10), "visitor": format!("v{}", at % 20), "values": {"engaged_ms": at + 1}}))
        .collect();
    for (kind, url, visitor, plan, cents) in [
        ("purchase", "/1", "v1", "pro", 900),
        ("purchase", "/2", "v1", "pro", 1_100),
        ("purchase", "/3", "v3", "trial \"ü\"", 0),
        ("refund", "/1", "v1", "pro", 900),
    ] {
        events.push(json!({"kind": kind, "url": url, "visitor": visitor, "dimensions": {"plan": plan, "till": url, "user_id": visitor}, "values": {"price_cents": cents}}));
    }
    events.extend(["v7", "v17"].map(|visitor| json!({"kind": "signup", "url": "/7", "visitor": visitor})));
    events.push(json!({"kind": "view_continued", "url": "/7"}));
    for event in &mut events {
        event["site"] = json!(SITE);
        event["time"] = json!(time.to_string());
    }
    assert_eq!(http.post("/v1/events", json!(events).to_string()).await.1["accepted"], events.len());
}

/// Questions about one day, and their rows.
struct Questions {
    questions: Vec<Value>,
    rows: Vec<Value>,
}

impl Questions {
    fn new(day: EventTime, cases: impl IntoIterator<Item = (Value, Value)>) -> Self {
        let (mut questions, rows): (Vec<Value>, _) = cases.into_iter().unzip();
        for question in &mut questions {
            question["site"] = json!(SITE);
            question["from"] = json!(day.to_string());
            question["to"] = json!(day.plus(DAY).to_string());
        }
        Self { questions, rows }
    }

    /// Questions about the columns of the default schema, and about the site's own dimensions.
    fn lasting(day: EventTime) -> Self {
        let pro = json!([{"dimension": "more.plan", "in": ["pro"]}]);
        let purchases = json!([{"dimension": "kind", "in": ["purchase"]}]);
        Self::new(
            day,
            [
                (
                    json!({"measures": ["count(signup)", "unique(visitor, purchase)", "count(signup)/visitors"]}),
                    json!([[2, 2, 0.1]]),
                ),
                (
                    json!({"measures": ["count()"], "groupBy": ["kind"]}),
                    json!([["view", 100], ["purchase", 3], ["signup", 2], ["refund", 1]]),
                ),
                (
                    json!({"measures": ["count()", "visitors", "views"], "filters": purchases}),
                    json!([[3, 2, 0]]),
                ),
                (
                    json!({"measures": ["distribution(engaged_ms).p75", "count(signup)/count(none)"]}),
                    json!([[75, null]]),
                ),
                (
                    json!({"measures": ["unique(visitor, signup)"], "groupBy": ["url"], "limit": 1}),
                    json!([["/7", 2]]),
                ),
                (
                    json!({"measures": ["unique(visitor, purchase)/views"], "groupBy": ["url"], "limit": 2}),
                    json!([["/1", 0.1], ["/2", 0.1]]),
                ),
                (
                    json!({"measures": ["count(view_continued)"], "groupBy": ["kind"], "limit": 1}),
                    json!([["view_continued", 1]]),
                ),
                (
                    json!({"measures": ["count()"], "groupBy": ["more.plan"]}),
                    json!([["", 102], ["pro", 3], ["trial \"ü\"", 1]]),
                ),
                (
                    json!({"measures": ["count()"], "groupBy": ["kind"], "filters": pro}),
                    json!([["purchase", 2], ["refund", 1]]),
                ),
                (
                    json!({"measures": ["count()", "visitors"], "groupBy": ["more.till"], "filters": pro}),
                    json!([["/1", 2, 1], ["/2", 1, 1]]),
                ),
            ],
        )
    }

    /// Questions that need raw events.
    fn raw(day: EventTime) -> Self {
        Self::new(
            day,
            [
                (
                    json!({"measures": [REVENUE, "views", "distribution(price_cents).count"]}),
                    json!([[2_000, 100, 4]]),
                ),
                (
                    json!({"measures": [REVENUE, "views"], "groupBy": ["url"], "limit": 2}),
                    json!([["/2", 1_100, 10], ["/1", 900, 10]]),
                ),
                (
                    json!({"measures": ["views", REVENUE], "groupBy": ["url"], "limit": 2}),
                    json!([["/0", 10, 0], ["/1", 10, 900]]),
                ),
                (
                    json!({"measures": ["count()"], "groupBy": ["more.user_id"]}),
                    json!([["", 102], ["v1", 3], ["v3", 1]]),
                ),
            ],
        )
    }

    async fn check(&self, http: &Http) {
        assert_same_answers(http, &self.questions, &self.rows).await;
    }

    /// Asserts that each answer names the day as one without raw events.
    async fn check_gaps(&self, http: &Http, day: EventTime) {
        for question in &self.questions {
            let answer = http.query(question.clone()).await;
            let reason = answer["facts"]["missing"][0]["reason"].as_str().unwrap_or_default();
            assert_eq!(answer["facts"]["complete"], false, "{answer}");
            assert!(
                reason.starts_with(&day.to_string()[..10]) && reason.contains("no raw events"),
                "{answer}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_form_of_a_day_gives_the_same_numbers_or_a_gap() {
    let clock = clock();
    let day = days_before(clock.now(), 40);
    let mut cluster = Cluster::start(2, 8, clock, |node, coordinator| {
        relax_timeouts(node, coordinator);
        node.verify_every = None;
        node.keep = 50 * DAY;
    })
    .await;
    let lasting = Questions::lasting(day);
    let raw = Questions::raw(day);
    post_sales(&cluster.http, day).await;
    let check = async |cluster: &Cluster, form: Form| {
        lasting.check(&cluster.http).await;
        let names = if form == Form::Months { "plan,till" } else { "plan,till,user_id" };
        let by_names = json!({"measures": ["count()"], "groupBy": ["more.(names)"]});
        Questions::new(day, [(by_names, json!([["", 102], [names, 4]]))]).check(&cluster.http).await;
        if form == Form::Months {
            raw.check_gaps(&cluster.http, day).await;
        } else {
            raw.check(&cluster.http).await;
        }
    };
    Case::ONE_DAY.run(&mut cluster, check).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_names_of_the_schema_reach_back_without_a_rebuild() {
    let clock = clock();
    let day = days_before(clock.now(), 5);
    let defaults = Schema::default();
    let added =
        ["signups=count(signup)", "revenue=sum(price_cents, purchase)"].map(|line| line.parse().unwrap());
    let dimensions = [defaults.dimensions(), &["plan".to_owned()]].concat();
    let schema = Arc::new(Schema::new(dimensions, [defaults.measures(), &added].concat()).unwrap());
    let mut cluster = Cluster::start(1, 4, clock, |node, coordinator| {
        relax_timeouts(node, coordinator);
        node.compact_after = Duration::ZERO;
        coordinator.schema = Arc::clone(&schema);
    })
    .await;
    post_sales(&cluster.http, day).await;
    cluster.until_committed().await;
    until_files(&cluster.folder.path().join("history"), "replacements", 1).await;

    restart(&mut cluster, 1, |node| node.schema = Arc::clone(&schema)).await;
    let cases = [
        (json!({"measures": ["signups"]}), json!([[2]])),
        (json!({"measures": ["revenue"], "groupBy": ["plan"], "limit": 1}), json!([["pro", 2_000]])),
    ];
    Questions::new(day, cases).check(&cluster.http).await;
    Questions::raw(day).check(&cluster.http).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_dimension_of_the_schema_reaches_back_to_months_and_can_correct_them() {
    let day = days_before(clock().now(), 40);
    let defaults = Schema::default();
    let dimensions = [defaults.dimensions(), &["plan".to_owned()]].concat();
    let schema = Arc::new(Schema::new(dimensions, defaults.measures().to_vec()).unwrap());
    let mut cluster = Cluster::start(1, 4, clock(), |node, coordinator| {
        relax_timeouts(node, coordinator);
        coordinator.schema = Arc::clone(&schema);
    })
    .await;
    post_sales(&cluster.http, day).await;
    Case { forms: &[Form::NewDays, Form::Months], ..Case::ONE_DAY }.run(&mut cluster, async |_, _| {}).await;
    restart(&mut cluster, 1, |node| node.schema = Arc::clone(&schema)).await;

    let by_plan = |rows| Questions::new(day, [(json!({"measures": ["count()"], "groupBy": ["plan"]}), rows)]);
    by_plan(json!([["", 102], ["pro", 3], ["trial \"ü\"", 1]])).check(&cluster.http).await;
    cluster.set_records(SITE, vec![hide(SITE, day..day.plus(DAY), &[("plan", "pro")], None)]).await;
    by_plan(json!([["", 102], ["trial \"ü\"", 1]])).check(&cluster.http).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_live_answer_follows_a_value_and_a_dimension_that_the_schema_lacks() {
    let clock = clock();
    let now = clock.now().minus(Duration::from_secs(1));
    let cluster = Cluster::start(1, 4, clock, relax_timeouts).await;
    let query = v1::Query {
        site: SITE.to_owned(),
        measures: vec![REVENUE.to_owned(), format!("{REVENUE}/count(purchase)")],
        group_by: vec!["more.plan".to_owned()],
        ..v1::Query::default()
    };
    let at = vec![format!("http://{}", cluster.http_address)];
    let mut live = Subscription::new(at, vec![query], Duration::from_millis(100), 1).unwrap();
    for round in 1..=3 {
        post_sales(&cluster.http, now).await;
        let values = [Kind::Text("pro".to_owned()), Kind::Integer(round * 2_000), Kind::Number(1_000.0)];
        let expected = v1::Row { values: values.map(|kind| v1::Value { kind: Some(kind) }).into() };
        let following = async {
            while live.answer(0).and_then(|answer| answer.rows.first()) != Some(&expected) {
                live.next().await.unwrap();
            }
        };
        tokio::time::timeout(WAIT_TIMEOUT, following).await.unwrap();
    }
    let ignored = format!("{:?}", live.answer(0).unwrap().facts.as_ref().unwrap().ignored);
    assert!(!ignored.contains("plan") && !ignored.contains("price_cents"), "{ignored}");

    let (_, csv) = cluster
        .http
        .get(&format!("/v1/query?site={SITE}&measures=sum(price_cents,refund),views&format=csv&bom=false"))
        .await;
    assert_eq!(csv.lines().collect::<Vec<_>>(), ["\"sum(price_cents,refund)\",views", "2700,300"]);
}
