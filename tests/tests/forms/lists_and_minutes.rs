//! Lists of authors and tags, and steps of a minute: the same numbers from every form of the events, and live.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::runner::{Case, Form};
use super::support::{assert_same_answers, clock, days_before, relax_timeouts, restart, until_files};
use serde_json::{Value, json};
use std::time::Duration;
use tidemark_client::Subscription;
use tidemark_history::format::cold::OldEvents;
use tidemark_model::data::time::{BucketStart, Clock as _, EventTime};
use tidemark_proto::v1;
use tidemark_proto::v1::value::Kind;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::http::Http;
use tidemark_tests::traffic::history_support::{DAY, MINUTE, advance};

const SITE: &str = "news.example";
/// Enough for a day to get totals.
const PLAIN_VIEWS: usize = 17_000;

/// Posts four views in the minutes 0, 1, 1 and 6. One reader has read both stories of Ann Lee.
async fn post_stories(http: &Http, start: EventTime) {
    let events = [
        (
            59_999,
            "/joint",
            "v1",
            json!({"author": ["Ann Lee", "Bo Chen"], "tag": ["sea", " storm", "sea", null], "title": "Tides"}),
        ),
        (60_000, "/joint", "v2", json!({"author": "Ann Lee, Bo Chen", "tag": "sea\u{1f}storm"})),
        (119_999, "/solo", "v1", json!({"author": "Ann Lee", "tag": ["sea"], "title": "Tides | News"})),
        (360_000, "/desk", "", json!({"author": "Diaz, Cy", "tag": []})),
    ];
    let events = events.map(|(ms, url, visitor, dimensions)| {
        json!({"site": SITE, "url": url, "visitor": visitor, "time": start.as_unix_ms() + ms, "dimensions": dimensions})
    });
    assert_eq!(http.post("/v1/events", json!(events).to_string()).await.1["accepted"], 4);
}

fn during(from: EventTime, length: Duration, mut question: Value) -> Value {
    question["site"] = json!(SITE);
    question["from"] = json!(from.to_string());
    question["to"] = json!(from.plus(length).to_string());
    question
}

async fn check_lists(http: &Http, day: EventTime) {
    let author = |test: &str, value: Value| json!([{"dimension": "author", test: value}]);
    let named = author("notIn", json!([""]));
    for (mut question, rows) in [
        (json!({}), json!([[PLAIN_VIEWS + 4, 2]])),
        (
            json!({"groupBy": ["author"], "filters": named}),
            json!([["Ann Lee", 3, 2], ["Bo Chen", 2, 2], ["Diaz, Cy", 1, 0]]),
        ),
        (json!({"groupBy": ["tag"]}), json!([["", PLAIN_VIEWS + 1, 0], ["sea", 3, 2], ["storm", 2, 2]])),
        (
            json!({"groupBy": ["author", "tag"], "filters": named, "limit": 3}),
            json!([["Ann Lee", "sea", 3, 2], ["Ann Lee", "storm", 2, 2], ["Bo Chen", "sea", 2, 2]]),
        ),
        (
            json!({"groupBy": ["url", "tag"], "filters": named, "limit": 2}),
            json!([["/joint", "sea", 2, 2], ["/joint", "storm", 2, 2]]),
        ),
        (json!({"filters": author("in", json!(["Ann Lee"]))}), json!([[3, 2]])),
        (json!({"filters": author("in", json!(["Ann Lee, Bo Chen"]))}), json!([[2, 2]])),
        (json!({"filters": author("in", json!(["By Ann Lee and Bo Chen"]))}), json!([[2, 2]])),
        (json!({"filters": [{"dimension": "title", "in": ["Tides"]}]}), json!([[2, 1]])),
        (json!({"filters": author("prefix", json!("Bo"))}), json!([[2, 2]])),
        (json!({"filters": author("notIn", json!(["Bo Chen", ""]))}), json!([[2, 1]])),
    ] {
        question["measures"] = json!(["views", "visitors"]);
        assert_same_answers(http, &[during(day, DAY, question)], &[rows]).await;
    }

    let mut exported = Vec::new();
    for part in ["0/3", "1/3", "2/3"] {
        let page = json!({"groupBy": ["author"], "filters": author("part", json!(part))});
        exported.extend(http.query(during(day, DAY, page)).await["rows"].as_array().unwrap().clone());
    }
    exported.sort_by_key(Value::to_string);
    assert_eq!(json!(exported), json!([["", PLAIN_VIEWS], ["Ann Lee", 3], ["Bo Chen", 2], ["Diaz, Cy", 1]]));
}

async fn check_minutes(http: &Http, day: EventTime) {
    let at = |minute: u32| day.plus(minute * MINUTE).to_string();
    let solo = json!([{"dimension": "url", "in": ["/solo"]}]);
    for (first, count, mut question, rows) in [
        (
            0,
            60,
            json!({"measures": ["views", "visitors"]}),
            json!([[at(0), 1, 1], [at(1), 2, 2], [at(6), 1, 0]]),
        ),
        (1, 2, json!({"fill": true}), json!([[at(1), 2], [at(2), 0]])),
        (0, 6, json!({"groupBy": ["url"], "limit": 1}), json!([[at(0), "/joint", 1], [at(1), "/joint", 1]])),
        (0, 9, json!({"groupBy": ["tag"], "filters": solo}), json!([[at(1), "sea", 1]])),
        (6, 1, json!({"versus": "5m"}), json!([[at(6), 1, 2]])),
    ] {
        question["granularity"] = json!("1m");
        assert_same_answers(http, &[during(day.plus(first * MINUTE), count * MINUTE, question)], &[rows])
            .await;
    }
    let export =
        format!("/v1/query?site={SITE}&granularity=1m&from={}&to={}&limit=all&format=csv", at(0), at(1));
    assert_eq!(http.get(&export).await.1.lines().count(), 2, "the header and one minute");
}

async fn assert_gap(http: &Http, question: Value, reason: &str) {
    let facts = &http.query(question).await["facts"];
    assert!(facts["complete"] == false && facts["missing"].to_string().contains(reason), "{facts}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_form_of_a_day_has_the_same_lists_and_raw_events_have_minutes() {
    let clock = clock();
    let day = days_before(clock.now(), 40);
    let mut cluster = Cluster::start(2, 8, clock, |node, coordinator| {
        relax_timeouts(node, coordinator);
        node.verify_every = None;
        node.keep = 50 * DAY;
    })
    .await;
    let plain = json!({"site": SITE, "url": "/", "time": day.plus(DAY / 2).as_unix_ms()});
    assert_eq!(
        cluster.http.post("/v1/events", json!(vec![plain; PLAIN_VIEWS]).to_string()).await.1["accepted"],
        PLAIN_VIEWS
    );
    post_stories(&cluster.http, day).await;
    let check = async |cluster: &Cluster, form: Form| {
        check_lists(&cluster.http, day).await;
        if form == Form::Months {
            assert_gap(&cluster.http, during(day, DAY, json!({"granularity": "1m"})), "steps of a minute")
                .await;
        } else {
            check_minutes(&cluster.http, day).await;
        }
    };
    Case::ONE_DAY.run(&mut cluster, check).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn totals_alone_have_the_views_of_co_authors_but_not_their_visitors() {
    let clock = clock();
    let day = days_before(clock.now(), 40);
    let mut cluster = Cluster::start(1, 2, clock, relax_timeouts).await;
    post_stories(&cluster.http, day).await;
    cluster.until_committed().await;
    restart(&mut cluster, 1, |node| {
        node.compact_after = Duration::ZERO;
        node.retention.raw = Some(DAY);
        node.old_events = [(SITE.to_owned(), OldEvents::Totals)].into();
    })
    .await;
    until_files(&cluster.folder.path().join("history"), "replacements", 3).await;
    restart(&mut cluster, 1, |_| {}).await;

    let by_author =
        |measure: &str| during(day, DAY, json!({"groupBy": ["author"], "measures": [measure], "limit": 2}));
    assert_same_answers(&cluster.http, &[by_author("views")], &[json!([["Ann Lee", 3], ["Bo Chen", 2]])])
        .await;
    assert_gap(&cluster.http, by_author("visitors"), "can be too high").await;
    let both_forms = json!({"measures": ["visitors"], "filters": [{"dimension": "title", "in": ["Tides"]}]});
    assert_gap(&cluster.http, during(day, DAY, both_forms), "can be too high").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_live_answer_follows_the_minutes_of_the_open_bucket() {
    let clock = clock();
    let start = BucketStart::containing(clock.now()).end();
    advance(&clock, start.since(clock.now()) + 7 * MINUTE);
    let cluster = Cluster::start(1, 4, clock, relax_timeouts).await;
    let query = v1::Query { site: SITE.to_owned(), granularity: "1m".to_owned(), ..v1::Query::default() };
    let at = vec![format!("http://{}", cluster.http_address)];
    let mut live = Subscription::new(at, vec![query], Duration::from_millis(100), 1).unwrap();
    for round in 1..=3 {
        post_stories(&cluster.http, start).await;
        let expected = [(0, round), (1, 2 * round), (6, round)].map(|(minute, views)| {
            let values = [Kind::Text(start.plus(minute * MINUTE).to_string()), Kind::Integer(views)];
            v1::Row { values: values.map(|kind| v1::Value { kind: Some(kind) }).into() }
        });
        let following = async {
            while live.answer(0).is_none_or(|answer| answer.rows != expected) {
                live.next().await.unwrap();
            }
        };
        tokio::time::timeout(WAIT_TIMEOUT, following).await.unwrap();
    }
}
