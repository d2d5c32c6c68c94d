//! A cluster answers random questions the same from memory, from cold days and from months.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use super::runner::{Case, Form, compact};
use super::support::{ask_all, assert_same_answers, clock, days_before, relax_timeouts, restart};
use crate::access::tenants::until;
use serde_json::{Value, json};
use std::time::Duration;
use tidemark_history::format::cold::OldEvents;
use tidemark_history::store::retry::SplitMix64;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::http::Http;
use tidemark_tests::traffic::history_support::DAY;

/// Its days are those of New York, and so is the salt of its visitors.
pub(crate) const DAILY: &str = "daily.example";
/// Its visitors come back.
pub(crate) const RETURNING: &str = "returning.example";
const NEW_YORK: &str = "America/New_York";

pub(crate) const DAYS: u32 = 6;

fn pick<T: Clone>(random: &mut SplitMix64, choices: &[T]) -> T {
    choices[random.next() as usize % choices.len()].clone()
}

/// Posts events of some days. The second day has `large` more events of one site, half of them for one URL.
pub(crate) async fn post_days(http: &Http, first: EventTime, large: usize) {
    let mut random = SplitMix64::new(1);
    for day in 0..DAYS {
        let event = |at: usize| {
            // The first two are in the evening of the day before in New York.
            let minute: u32 = if at < 200 { pick(&mut random, &[0, 130, 720, 1_435]) } else { 720 };
            let site = if at < 200 { pick(&mut random, &[DAILY, RETURNING]) } else { DAILY };
            let salt = if site == DAILY { day + u32::from(minute > 300) } else { 100 };
            json!({
                "site": site,
                "url": format!("/{}", if at.is_multiple_of(2) { 0 } else { random.next() % 30 }),
                "time": first.plus(day * DAY + minute * Duration::from_secs(60)).to_string(),
                "kind": pick(&mut random, &["view", "view", "share"]),
                "visitor": format!("{salt}-{}", random.next() % 150),
                "dimensions": { "country": pick(&mut random, &["DE", "US", "FR"]), "device": pick(&mut random, &["mobile", "desktop"]) },
                "values": { "load_ms": random.next() % 400, "engaged_ms": random.next() % 9_000 },
            })
        };
        let events: Vec<Value> = (0..200 + if day == 1 { large } else { 0 }).map(event).collect();
        for events in events.chunks(6_000) {
            assert_eq!(http.post("/v1/events", json!(events).to_string()).await.1["accepted"], events.len());
        }
    }
}

pub(crate) fn questions(first: EventTime) -> Vec<Value> {
    let mut random = SplitMix64::new(2);
    let date = |day: u32| first.plus(day * DAY).to_string()[..10].to_owned();
    let question = |_| {
        let filters = [
            json!([]),
            json!([]),
            json!([]),
            json!([{ "dimension": "url", "in": ["/0"] }]),
            json!([{ "dimension": "country", "in": ["US"] }]),
        ];
        let mut question = json!({
            "site": pick(&mut random, &[DAILY, DAILY, DAILY, RETURNING, "*"]),
            "from": date(pick(&mut random, &[0, 0, 1])),
            "to": date(pick(&mut random, &[3, DAYS + 1])),
            "granularity": pick(&mut random, &["all", "all", "1d", "1d", "1w", "1h", "5m"]),
            "groupBy": pick(&mut random, &[&[][..], &[], &["url"], &["url"], &["country"], &["url", "device"]]),
            "measures": pick(&mut random, &[&["views"][..], &["visitors", "views"], &["engaged_ms", "visitors"], &["shares", "load_ms.p95"]]),
            "filters": pick(&mut random, &filters),
            "limit": pick(&mut random, &[3, 1_000]),
        });
        if random.next().is_multiple_of(5) && question["granularity"] != "1w" {
            question["versus"] = json!("1d");
        }
        question
    };
    (0..60).map(question).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_url_that_is_small_on_each_day_can_be_the_first_of_all_days() {
    let clock = clock();
    let first = days_before(clock.now(), 10);
    let mut cluster = Cluster::start(1, 2, clock, relax_timeouts).await;
    for day in 0..2 {
        let event = |url: String, engaged_ms: u64| json!({"site": DAILY, "url": url, "time": first.plus(day * DAY).to_string(), "values": {"engaged_ms": engaged_ms}});
        // More pages than a cold table adds to a ranking at first.
        let mut events: Vec<Value> = (0..4_200).map(|page| event(format!("/{day}-{page}"), 10)).collect();
        events.push(event("/steady".to_owned(), 9));
        events.extend(vec![event("/popular".to_owned(), 0); 50]);
        assert_eq!(
            cluster.http.post("/v1/events", json!(events).to_string()).await.1["accepted"],
            events.len()
        );
    }
    compact(&mut cluster, 2).await;

    let top = |measure: &str| json!({"site": DAILY, "from": first.to_string(), "to": first.plus(2 * DAY).to_string(), "groupBy": ["url"], "measures": [measure], "limit": 1});
    // The plan shows the fallback, and that only the first query reads files.
    for is_cached in [false, true] {
        let (_, reply) = cluster.http.post("/v1/explain", top("engaged_ms").to_string()).await;
        let step =
            |name: &str| reply["plan"].as_array().unwrap().iter().find(|step| step["name"] == name).unwrap();
        assert_eq!(reply["answer"]["rows"], json!([["/steady", 18]]));
        assert_eq!(
            step("rank 4096 URLs per cold table")["note"],
            "failed: a dropped URL may be among the first"
        );
        assert_eq!(step("rank all URLs")["rows"], 2 * 4_202, "{reply}");
        assert_eq!(step("read all groups")["timeUs"], Value::Null);
        assert_eq!(step("query")["bytes"] == 0, is_cached, "{reply}");
        assert_eq!(step("store: cold tables")["counts"]["cache hits"] == 2, is_cached, "{reply}");
    }
    let (rows, tables) = ask_all(&cluster.http, &[top("views"), top("engaged_ms")]).await;
    assert_eq!(rows, [json!([["/popular", 100]]), json!([["/steady", 18]])]);
    assert_eq!(Vec::from_iter(tables), ["events"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_answer_the_same_from_memory_days_and_months() {
    let clock = clock();
    // The days are in January and February.
    let first = days_before(clock.now(), 40);
    let calendars = SiteCalendars::new([(DAILY.to_owned(), NEW_YORK.parse().unwrap())], []);
    let mut cluster = Cluster::start(3, 8, clock, |node, coordinator| {
        relax_timeouts(node, coordinator);
        node.verify_every = None;
        node.calendars = calendars.clone();
        coordinator.calendars = calendars.clone();
    })
    .await;
    post_days(&cluster.http, first, 17_000).await;
    let questions = questions(first);
    let (expected, _) = ask_all(&cluster.http, &questions).await;
    assert!(expected.iter().filter(|rows| rows[0].is_array()).count() > 50);
    let check = async |cluster: &Cluster, form: Form| {
        let tables = assert_same_answers(&cluster.http, &questions, &expected).await;
        if form == Form::Months {
            assert_eq!(Vec::from_iter(tables), ["events", "totals", "totals by country", "totals by url"]);
        }
    };
    let case = Case { forms: &[Form::NewDays, Form::Months], days: DAYS as usize, months: 2 };
    case.run(&mut cluster, check).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_visitor_who_comes_late_to_an_anonymous_day_counts_twice_only_with_a_gap() {
    let day = days_before(clock().now(), 40);
    let mut cluster = Cluster::start(1, 2, clock(), |node, coordinator| {
        relax_timeouts(node, coordinator);
        node.old_events = [(DAILY.to_owned(), OldEvents::Anonymous)].into();
    })
    .await;
    let view = json!([{"site": DAILY, "url": "/", "visitor": "ann", "time": day.to_string()}]).to_string();
    let ask = async |cluster: &Cluster, measure: &str| {
        cluster.http.query(json!({"site": DAILY, "from": day.to_string(), "measures": [measure]})).await
    };
    cluster.http.post("/v1/events", view.clone()).await;
    Case { forms: &[Form::NewDays, Form::Months], ..Case::ONE_DAY }.run(&mut cluster, async |_, _| {}).await;
    assert_eq!(ask(&cluster, "visitors").await["facts"]["complete"], true);

    cluster.http.post("/v1/events", view).await;
    cluster.until_committed().await;
    restart(&mut cluster, 1, |node| (node.compact_after, node.retention.raw) = (Duration::ZERO, Some(DAY)))
        .await;
    until("the answer names its doubt", async || {
        ask(&cluster, "visitors").await["facts"]["missing"].to_string().contains("visitors may be too high")
    })
    .await;
    let views = ask(&cluster, "views").await;
    assert_eq!((&views["rows"], &views["facts"]["complete"]), (&json!([[2]]), &json!(true)));
}
