//! Facts of pages: the same from every form of the events, and up to date although they are cached.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::runner::{Case, Form};
use super::support::{assert_same_answers, clock, days_before, relax_timeouts, restart};
use serde_json::{Value, json};
use std::ops::Range;
use std::time::Duration;
use tidemark_client::Subscription;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_proto::v1;
use tidemark_proto::v1::value::Kind;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::clusters::processes::run;
use tidemark_tests::http::Http;
use tidemark_tests::traffic::history_support::{DAY, MINUTE};

const SITE: &str = "news.example";
/// Enough for a day to get totals.
const MANY_VIEWS: usize = 17_000;

fn views(url: &str, time: EventTime, readers: Range<u32>, facts: &Value) -> Vec<Value> {
    let time = time.as_unix_ms();
    readers
        .map(|reader| json!({"site": SITE, "url": url, "visitor": format!("v{reader}"), "time": time, "dimensions": facts}))
        .collect()
}

/// Returns an event without facts, which puts a page into the range of a query.
fn share(url: &str, time: EventTime) -> Value {
    json!({"site": SITE, "url": url, "kind": "share", "time": time.as_unix_ms()})
}

async fn post(http: &Http, events: &[Value]) {
    assert_eq!(http.post("/v1/events", json!(events).to_string()).await.1["accepted"], events.len());
}

async fn assert_shared_pages(http: &Http, from: EventTime, facts: &[&str], rows: Value) {
    let group_by = [&["url"], facts].concat();
    let question =
        json!({"site": SITE, "from": from.to_string(), "measures": ["shares"], "groupBy": group_by});
    assert_same_answers(http, &[question], &[rows]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_form_of_the_views_before_the_range_gives_the_same_facts() {
    let clock = clock();
    let day = days_before(clock.now(), 40);
    let evening = day.plus(DAY - 60 * MINUTE);
    let mut cluster = Cluster::start(2, 8, clock, |node, coordinator| {
        relax_timeouts(node, coordinator);
        node.verify_every = None;
    })
    .await;
    let forged = views("/flooded", day.plus(DAY / 2), 9..10, &json!({"title": "Fake", "author": "Eve"}));
    let events = [
        views("/corrected", day, 0..30, &json!({"title": "Tpyo", "author": "Ann Lee"})),
        views("/corrected", day.plus(60 * MINUTE), 30..40, &json!({"title": "Typo", "author": "Bo Chen"})),
        views("/flooded", day, 0..2, &json!({"title": "Real"})),
        vec![forged[0].clone(); MANY_VIEWS],
        views("/joint", day, 0..1, &json!({"title": "Tides", "author": ["Bo Chen", "Ann Lee"]})),
        ["/corrected", "/flooded", "/joint", "/unseen"].map(|url| share(url, evening)).to_vec(),
    ];
    post(&cluster.http, &events.concat()).await;

    let check = async |cluster: &Cluster, _: Form| {
        let rows = json!([
            ["/corrected", "Typo", "Bo Chen", 1],
            ["/flooded", "Real", "", 1],
            ["/joint", "Tides", "Ann Lee, Bo Chen", 1],
            ["/unseen", "", "", 1],
        ]);
        assert_shared_pages(&cluster.http, evening, &["url.title", "url.author"], rows).await;
    };
    let forms = &[Form::Shards, Form::NewDays, Form::Months];
    Case { forms, ..Case::ONE_DAY }.run(&mut cluster, check).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cached_facts_follow_late_events_a_forgotten_reader_and_a_live_correction() {
    let clock = clock();
    let now = clock.now();
    let day = days_before(now, 2);
    let mut cluster = Cluster::start(1, 4, clock, relax_timeouts).await;
    let yesterday = day.plus(DAY);
    post(&cluster.http, &[share("/a", yesterday)]).await;
    for (time, readers, title) in [(day, 0..10, "First"), (day.plus(DAY / 2), 10..20, "Late")] {
        post(&cluster.http, &views("/a", time, readers, &json!({"title": title}))).await;
        assert_shared_pages(&cluster.http, yesterday, &["url.title"], json!([["/a", title, 1]])).await;
    }

    cluster.until_committed().await;
    assert_shared_pages(&cluster.http, yesterday, &["url.title"], json!([["/a", "Late", 1]])).await;
    let store = cluster.folder.path().join("history");
    let store = store.to_str().unwrap();
    let forgotten =
        run(&["forget", "--site", SITE, "--visitor", "v10", "--store", store, "--shards", "4"]).await;
    assert!(forgotten.status.success(), "{forgotten:?}");
    restart(&mut cluster, 1, |_| {}).await;
    assert_shared_pages(&cluster.http, yesterday, &["url.title"], json!([["/a", "First", 1]])).await;

    let group_by = vec!["url".to_owned(), "url.title".to_owned()];
    let query = v1::Query { site: SITE.to_owned(), group_by, ..v1::Query::default() };
    let address = format!("http://{}", cluster.http_address);
    let mut live = Subscription::new(vec![address], vec![query], Duration::from_millis(100), 1).unwrap();
    for (readers, title) in [(0..9, "First"), (9..10, "Corrected")] {
        let values =
            [Kind::Text("/a".to_owned()), Kind::Text(title.to_owned()), Kind::Integer(readers.end.into())];
        let expected = [v1::Row { values: values.map(|kind| v1::Value { kind: Some(kind) }).into() }];
        post(&cluster.http, &views("/a", now, readers, &json!({"title": "Corrected"}))).await;
        let following = async {
            while live.answer(0).is_none_or(|answer| answer.rows != expected) {
                live.next().await.unwrap();
            }
        };
        tokio::time::timeout(WAIT_TIMEOUT, following).await.unwrap();
    }
}
