//! Groups of sites: their goals, verdicts, reasons and days, once and live.
#![allow(clippy::unwrap_used, reason = "tests")]

use super::newsroom::{columns, events, post};
use super::notes::{delete, listed};
use serde_json::{Value, json};
use std::time::Duration;
use tidemark_client::Subscription;
use tidemark_coordinator::answer_to_json;
use tidemark_model::data::time::Clock as _;
use tidemark_proto::v1;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::traffic::history_support::{DAY, MINUTE, noon, quick};
use tokio::time::timeout;

pub(crate) const GROUP: &str = "a.example+b.example+c.example";

pub(crate) fn on_site(site: &str, mut events: Vec<Value>) -> Vec<Value> {
    for event in &mut events {
        event["site"] = json!(site);
        event["visitor"] = json!(format!("{site} {}", event["visitor"]));
    }
    events
}

/// Returns yesterday's conversions of a story's first readers. Each pays 10 euros.
fn sales(kind: &str, story: &str, source: &str, readers: usize) -> Vec<Value> {
    let mut sales = events(
        kind,
        story,
        readers,
        1,
        &json!({ "visit_story": story, "visit_source": source, "currency": "EUR" }),
    );
    for sale in &mut sales {
        sale["url"] = json!("/order/secret");
        sale["values"] = json!({ "revenue_cents": 1_000 });
    }
    sales
}

fn story(url: &str, source: &str, readers: usize, days_ago: u32) -> Vec<Value> {
    let tag = if url == "/storm" { "acme" } else { "other" };
    events("view", url, readers, days_ago, &json!({ "title": &url[1..], "visit_source": source, "tag": tag }))
}

/// Returns four sites whose two stories had 40 readers each in earlier weeks. Yesterday, `a` had 200 more from one source.
///
/// `a` and `b` count "Paid" by different events. `c` has another goal, and `d` is not in the group.
pub(crate) async fn start() -> Cluster {
    let cluster = Cluster::start(1, 2, noon(), |node, coordinator| {
        quick(node, coordinator);
        node.times.accept_late = 25 * DAY;
        coordinator.ingest_timeout = WAIT_TIMEOUT;
    })
    .await;
    cluster.until_history_is_read().await;
    let mut usual = Vec::new();
    for days_ago in [1, 8, 15, 22, 23] {
        usual.extend(
            [story("/storm", "search", 40, days_ago), story("/derby", "letter", 40, days_ago)].concat(),
        );
    }
    let mut refund = sales("refund", "/storm", "search", 1);
    refund[0]["values"] = json!({ "revenue_cents": 300 });
    let surge = story("/flood", "forum", 200, 1);
    for (site, goal, kind, own) in [
        (
            "a",
            "Paid",
            "purchase",
            [
                sales("purchase", "/storm", "search", 3),
                sales("purchase", "/derby", "letter", 2),
                refund,
                surge,
            ]
            .concat(),
        ),
        (
            "b",
            "paid",
            "subscribe",
            [sales("subscribe", "/derby", "letter", 2), sales("subscribe", "/x", "ad", 3)].concat(),
        ),
        (
            "c",
            "Letter",
            "signup",
            [sales("signup", "/storm", "search", 7), sales("purchase", "/storm", "search", 9)].concat(),
        ),
        ("d", "Paid", "purchase", sales("purchase", "/storm", "search", 20)),
    ] {
        let site = format!("{site}.example");
        post(&cluster, &on_site(&site, [usual.clone(), own].concat())).await;
        let goal = json!({ "name": goal, "kind": kind });
        assert_eq!(cluster.http.post(&format!("/v1/goals?site={site}"), goal.to_string()).await.0, 200);
    }
    cluster.until_committed().await;
    cluster
}

async fn ask(cluster: &Cluster, question: &str) -> Value {
    listed(cluster, &format!("/v1/query?site={GROUP}&from=yesterday&to=today&{question}")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn goals_of_the_same_name_add_up() {
    let cluster = start().await;
    for (question, rows) in [
        // `c` has no such goal, so its 80 visitors could not convert.
        ("measures=conversions,reached_visitors", json!([[10, 363]])),
        ("measures=revenue&groupBy=currency", json!([["EUR", 9_700]])),
        // No site has this source first.
        ("measures=conversions&groupBy=visit_source&limit=1", json!([["letter", 4]])),
        (
            "measures=conversions,reached_visitors&groupBy=visit_source&filter=visit_source=search",
            json!([["search", 3, 80]]),
        ),
        ("measures=conversions&groupBy=site", json!([["a.example", 5], ["b.example", 5]])),
        (
            "measures=conversions&groupBy=site,visit_story,visit_story.title&limit=1",
            json!([["a.example", "/storm", "storm", 3]]),
        ),
        ("measures=conversions&filter=visit_story.tag=acme", json!([[3]])),
        ("measures=conversions&filter=site=b.example", json!([[5]])),
        ("measures=conversions&versus=week", json!([[10, 0]])),
    ] {
        let answer = ask(&cluster, &format!("filter=goal=Paid&{question}")).await;
        assert_eq!(
            (&answer["rows"], &answer["facts"]["complete"]),
            (&rows, &json!(true)),
            "{question}: {answer}"
        );
    }
    let firsts = ask(&cluster, "filter=goal.position=1&groupBy=site").await;
    assert_eq!(firsts["rows"], json!([["c.example", 7], ["a.example", 5], ["b.example", 5]]));
    let all = listed(&cluster, "/v1/query?site=*&from=yesterday&filter=goal=Paid").await;
    assert_eq!((&all["rows"], &all["facts"]["goal"]), (&json!([[30]]), &json!("Paid")));

    // Lists of pages count the same goal as their total, although `c` has another first one.
    let stories =
        ask(&cluster, "filter=goal.position=1&groupBy=site,visit_story&filter=visit_story=/storm").await;
    assert_eq!(stories["rows"], json!([["a.example", "/storm", 3]]));
    assert_eq!(ask(&cluster, "filter=goal=PAID").await["rows"], json!([[10]]));

    let goals = listed(&cluster, &format!("/v1/goals?site={GROUP}")).await;
    let names = Vec::from_iter(goals["goals"].as_array().unwrap().iter().map(|goal| &goal["name"]));
    assert_eq!(names, ["Paid", "Letter"]);
    for (question, message) in [
        ("filter=goal=Paid&measures=load_ms.p95", "does not add up"),
        ("filter=goal=Paid&groupBy=goal.step", "belong to one site"),
        ("filter=goal=Typo", "is not a goal"),
        ("groupBy=url&limitPerSite=1", "needs the group site"),
        ("groupBy=site&limitPerSite=1&versus=usual", "nor with the usual"),
        ("groupBy=site&limitPerSite=10001", "between 1 and 10000"),
    ] {
        let answer = ask(&cluster, question).await;
        assert!(
            answer["message"].as_str().is_some_and(|text| text.contains(message)),
            "{question}: {answer}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_site_has_its_verdict_its_reason_and_its_top_story() {
    let cluster = start().await;
    let question = "measures=views,visitors&versus=usual:why";
    let answer = ask(&cluster, &format!("groupBy=site&{question}")).await;
    let verdicts = json!([["a.example", "better"], ["b.example", "usual"], ["c.example", "usual"]]);
    assert_eq!(columns(&answer, "site verdict.views"), verdicts);
    let alone =
        listed(&cluster, &format!("/v1/query?site=a.example&from=yesterday&to=today&{question}")).await;
    let mut reasons = alone["facts"]["why"].as_array().unwrap().clone();
    assert_eq!(reasons.len(), 2, "{alone}");
    for reason in &mut reasons {
        assert!(reason["text"].as_str().unwrap().contains("forum"), "{alone}");
        reason["site"] = json!("a.example");
    }
    assert_eq!(answer["facts"]["why"], json!(reasons));

    let top = ask(&cluster, "groupBy=site,url.title&filter=url!=/storm&limitPerSite=1").await;
    assert_eq!(
        top["rows"],
        json!([["a.example", "flood", 200], ["b.example", "derby", 40], ["c.example", "derby", 40]])
    );
    for (sites, rows) in [("b.example", json!([["b.example", 80]])), ("d.example", json!([]))] {
        assert_eq!(
            ask(&cluster, &format!("groupBy=site&filter=site={sites}&limitPerSite=1")).await["rows"],
            rows
        );
    }
    let mistyped = listed(&cluster, "/v1/query?site=a.example+e.example&from=yesterday").await;
    assert_eq!(mistyped["facts"]["hints"], json!(["e.example has no events: check its spelling."]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_has_a_reason_for_a_goal_that_another_site_names() {
    let cluster = start().await;
    let mut subscriptions = events("subscribe", "/join", 200, 1, &json!({ "visit_source": "forum" }));
    for days_ago in [1, 8, 15, 22, 23] {
        subscriptions.extend(events("subscribe", "/join", 30, days_ago, &json!({ "visit_source": "post" })));
    }
    post(&cluster, &on_site("b.example", subscriptions)).await;
    let goals = listed(&cluster, "/v1/goals?site=a.example").await;
    for goal in ["goal=Paid".to_owned(), format!("goal.id={}", goals["goals"][0]["id"].as_str().unwrap())] {
        let answer = ask(&cluster, &format!("filter={goal}&groupBy=site&versus=usual:why")).await;
        let why = &answer["facts"]["why"][0];
        assert_eq!(why["site"], "b.example", "{answer}");
        assert!(why["text"].as_str().unwrap().contains("forum"), "{answer}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_of_sites_has_only_their_goals_and_shows_a_change_at_once() {
    let cluster = Cluster::start(1, 2, noon(), quick).await;
    cluster.until_history_is_read().await;
    let add = async |site: &str, name: &str| {
        let goal = json!({ "name": name, "kind": "signup" }).to_string();
        assert_eq!(cluster.http.post(&format!("/v1/goals?site={site}"), goal).await.0, 200);
    };
    for site in ["0.example", "0.example.org", "1.example"] {
        post(&cluster, &on_site(site, story("/storm", "search", 1, 0))).await;
    }
    add("0.example", "First").await;
    add("0.example.org", "Foreign").await;
    // A node lists the folders of few sites one by one, and those of many together.
    for count in [2, 40] {
        let sites = Vec::from_iter((0..count).map(|number| format!("{number}.example")));
        let goals = async || listed(&cluster, &format!("/v1/goals?site={}", sites.join("+"))).await;
        let names = |goals: &Value| {
            Value::from_iter(goals["goals"].as_array().unwrap().iter().map(|goal| goal["name"].clone()))
        };
        assert_eq!(names(&goals().await), json!(["First"]));
        add("1.example", "Second").await;
        let both = goals().await;
        assert_eq!(names(&both), json!(["First", "Second"]));
        delete(&cluster, "/v1/goals?site=1.example", &both["goals"][1]["id"]).await;
        assert_eq!(names(&goals().await), json!(["First"]));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_story_is_judged_within_its_own_site() {
    let cluster = start().await;
    // The same story has 30 readers on a site whose stories have 3, and on one whose stories have 300.
    for (site, usual) in [("a.example", 3), ("b.example", 300)] {
        for (number, days_ago) in (0..18).zip([2, 3, 4].into_iter().cycle()).chain([(99, 1)]) {
            let published = noon().now().minus(days_ago * DAY + MINUTE).to_string();
            let readers = if number == 99 { 30 } else { usual };
            let views = events(
                "view",
                &format!("/story-{number}"),
                readers,
                days_ago,
                &json!({ "published_at": published }),
            );
            post(&cluster, &on_site(site, views)).await;
        }
    }
    let question = "from=yesterday&to=today&groupBy=site,url&filter=url=/story-99&versus=usual:age";
    let names = "site verdict.views usual.views reason.views";
    let mut alone = Vec::new();
    for site in ["a.example", "b.example"] {
        alone.push(
            columns(&listed(&cluster, &format!("/v1/query?site={site}&{question}")).await, names)[0].clone(),
        );
    }
    assert_eq!([&alone[0][1], &alone[1][1]], ["better", "weaker"], "{alone:?}");
    assert_eq!(
        columns(&listed(&cluster, &format!("/v1/query?site={GROUP}&{question}")).await, names),
        json!(alone)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_live_answer_follows_each_site_of_its_list_and_no_other() {
    let cluster = Cluster::start(2, 4, noon(), quick).await;
    cluster.until_history_is_read().await;
    let query = v1::Query {
        site: "a.example c.example".to_owned(),
        from: "today".to_owned(),
        group_by: vec!["url".to_owned()],
        ..v1::Query::default()
    };
    let mut live = Subscription::new(
        vec![format!("http://{}", cluster.http_address)],
        vec![query],
        Duration::from_millis(100),
        1,
    )
    .unwrap();
    for (views, site) in (1..).zip(["c.example", "a.example", "www.c.example"]) {
        let time = noon().now().minus(MINUTE).to_string();
        post(&cluster, &["b.example", site].map(|site| json!({ "site": site, "url": "/", "time": time })))
            .await;
        while live.answer(0).is_none_or(|answer| answer_to_json(answer)["rows"] != json!([["/", views]])) {
            let update = timeout(WAIT_TIMEOUT, live.next()).await;
            assert!(update.is_ok_and(|update| update.is_ok()), "{:?} lacks view {views}", live.answer(0));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_saved_group_gives_its_sites_one_time_zone() {
    let cluster = start().await;
    let path = format!("/v1/saved-views?site={GROUP}");
    let zone = async || ask(&cluster, "").await["facts"]["timezone"].clone();
    assert_eq!(zone().await, "UTC");
    let (status, reply) =
        cluster.http.post(&path, json!({ "name": "North", "timezone": "Asia/Tokyo" }).to_string()).await;
    assert_eq!(
        (status, &reply["views"][0]["sites"]),
        (200, &json!(["a.example", "b.example", "c.example"])),
        "{reply}"
    );
    assert_eq!(zone().await, "Asia/Tokyo");
    assert_eq!(listed(&cluster, "/v1/saved-views?site=*").await, reply);
    assert_eq!(listed(&cluster, "/v1/saved-views?site=a.example").await, json!({ "views": [] }));
    for (path, view, message) in [
        (path.as_str(), json!({ "name": "South", "timezone": "UTC" }), "have the time zone Asia/Tokyo"),
        (&path, json!({ "name": "South", "timezone": "Mars" }), "Mars"),
        ("/v1/saved-views?site=a.example+e.example", json!({ "name": "South" }), "has no events"),
        (
            "/v1/saved-views?site=a.example",
            json!({ "name": "South", "timezone": "UTC" }),
            "only for several sites",
        ),
        ("/v1/saved-views?site=*", json!({ "name": "South" }), "is not a site"),
    ] {
        let (status, reply) = cluster.http.post(path, view.to_string()).await;
        assert!(
            status == 400 && reply["message"].as_str().unwrap().contains(message),
            "{path} {view}: {reply}"
        );
    }
    assert_eq!(delete(&cluster, &path, &reply["views"][0]["id"]).await, json!({ "views": [] }));
    assert_eq!(zone().await, "UTC");
}
