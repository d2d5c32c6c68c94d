//! One person on several days: as daily visitors, and as the reader of a week.

use super::rig::{NOW, TestEdge};
use serde_json::{Value, json};
use tidemark_edge::VisitorMode;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::traffic::history_support::{DAY, advance, quick};

/// The random salts of a test edge are all the same.
const KEY: &str = "sixteen characters";

/// Returns an edge that one browser with storage has posted to on Saturday 7 March, on Sunday and on Monday. Weeks begin on Sunday.
async fn read_on_three_days(visitors: VisitorMode) -> TestEdge {
    let clock = TestClock::at(NOW.minus(3 * DAY));
    let cluster = Cluster::start(1, 2, clock.clone(), |node, coordinator| {
        quick(node, coordinator);
        node.calendars = SiteCalendars::new([], [("*".to_owned(), "sunday".parse().unwrap())]);
        coordinator.calendars = node.calendars.clone();
    })
    .await;
    let rig =
        TestEdge::start_on(cluster.url(0), Some(cluster), clock.clone(), |edge| edge.visitor = visitors);
    let rig = rig.await.ready().await;
    let mut known = json!("");
    for (day, visitor_type) in ["new", "returning", "returning"].into_iter().enumerate() {
        let view = json!({
            "url": "/", "referrer": "https://www.google.com/", "session": { "id": day.to_string(), "ms": 0 },
            "dimensions": { "visitor_type": visitor_type },
        });
        let post =
            json!({ "site": "shop.example", "events": [view], "trail": { "known": known, "steps": [] } });
        known = rig.beacon(&post).send().await.unwrap().json::<Value>().await.unwrap()["known"].take();
        rig.rows(1, &["views"], &[]).await;
        advance(&clock, DAY);
    }
    rig
}

async fn ask(rig: &TestEdge, path: &str, question: &str) -> Value {
    let (_, text) =
        rig.cluster.as_ref().unwrap().http.get(&format!("{path}v1/query?site=shop.example&{question}")).await;
    serde_json::from_str(&text).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_says_if_it_adds_up_daily_visitors() {
    let daily = read_on_three_days(VisitorMode::Daily { key: Some(KEY.to_owned()) }).await;
    let lasting = read_on_three_days(VisitorMode::Fixed { key: KEY.to_owned() }).await;
    for (rig, question, number, is_added_up) in [
        (&daily, "from=-7d&measures=visitors", json!(3), true),
        (&daily, "from=-7d&measures=views/visitors", json!(1.0), true),
        (&daily, "from=yesterday&to=today&measures=visitors", json!(1), false),
        (&daily, "from=-7d&measures=views", json!(3), false),
        (&lasting, "from=-7d&measures=visitors", json!(1), false),
    ] {
        let answer = ask(rig, "/", question).await;
        assert_eq!(answer["rows"][0][0].as_f64(), number.as_f64(), "{question}: {answer}");
        assert_eq!(answer["facts"]["dailyVisitors"] == true, is_added_up, "{question}: {answer}");
    }
    let by_day = ask(&daily, "/", "from=-7d&measures=visitors&granularity=1d").await;
    assert!(by_day["facts"]["dailyVisitors"].is_null(), "{by_day}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_counts_once_in_each_week_of_the_site_and_no_link_shows_the_cohort() {
    let rig = read_on_three_days(VisitorMode::Daily { key: Some(KEY.to_owned()) }).await;
    let weeks = "from=-7d&granularity=1w&measures=weekly_readers";
    let cohorts = format!("{weeks}&groupBy=reader_cohort&filter=reader_cohort!=");
    let rows =
        ["2026-03-01", "2026-03-08"].map(|week| json!([format!("{week}T00:00:00Z"), "2026-03-01 search", 1]));
    assert_eq!(ask(&rig, "/", &cohorts).await["rows"], json!(rows));
    let months = ask(&rig, "/", "from=-7d&granularity=1month&measures=monthly_readers").await;
    assert_eq!(months["rows"], json!([["2026-03-01T00:00:00Z", 1]]));

    let link = json!({ "name": "Board", "expires": "2026-04-01" }).to_string();
    let (_, link) = rig.cluster.as_ref().unwrap().http.post("/v1/shared-links?site=shop.example", link).await;
    let path = link["path"].as_str().unwrap();
    assert_eq!(ask(&rig, path, weeks).await["rows"], ask(&rig, "/", weeks).await["rows"]);
    assert_eq!(ask(&rig, path, "from=-7d&measures=visitors").await["facts"]["dailyVisitors"], true);
    for question in [cohorts, format!("{weeks}&filter=reader_cohort^=2026-03-01")] {
        assert_eq!(ask(&rig, path, &question).await["code"], "invalid_argument", "{question}");
    }
}
