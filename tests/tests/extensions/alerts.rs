//! Alerts of a whole cluster: real events cause a real message.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

use super::mcp::McpProcess;
use axum::Router;
use axum::routing::post;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidemark_alerts::detection::summary::SummaryInterval;
use tidemark_alerts::{AlertConfig, Alerts, Destination, MailServer, Secret};
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_model::owner::Content;
use tidemark_proto::v1;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::clusters::processes::run;
use tidemark_tests::traffic::history_support::{DAY, MINUTE, advance, noon, quick};
use tidemark_tests::traffic::owner_records::hide;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

pub(super) const SITE: &str = "example.com";

/// Starts a server for webhooks. Returns its URL and the messages.
pub(super) async fn receiver() -> (String, mpsc::UnboundedReceiver<Value>) {
    let (sender, messages) = mpsc::unbounded_channel();
    let accept = move |body: String| async move {
        sender.send(serde_json::from_str(&body).unwrap()).unwrap();
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, Router::new().route("/", post(accept))).await });
    (url, messages)
}

/// Returns views of a page, all at the same time, each by another reader.
pub(super) fn views(url: &str, count: usize, time: EventTime) -> Vec<Value> {
    (0..count).map(|reader| json!({ "site": SITE, "url": url, "time": time.to_string(), "visitor": format!("{url} {reader}") })).collect()
}

pub(super) async fn post_all(cluster: &Cluster, events: Vec<Value>) {
    let count = events.len();
    let (status, reply) = cluster.http.post("/v1/events", Value::Array(events).to_string()).await;
    assert_eq!((status, &reply["accepted"]), (200, &json!(count)), "{reply}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_with_far_more_views_than_usual_causes_a_message_within_30_seconds() {
    let clock = noon();
    let (url, mut messages) = receiver().await;
    let alert = AlertConfig {
        name: "editors".to_owned(),
        site: SITE.to_owned(),
        watch: vec!["url".to_owned()],
        destinations: vec![Destination::Webhook(Secret(url.clone()))],
        quiet: None,
        summary: None,
        dashboard: None,
    };
    let cluster = Cluster::start(2, 8, clock.clone(), |node, coordinator| {
        quick(node, coordinator);
        node.times.accept_late = 30 * DAY;
        let alerts =
            Alerts { configs: vec![alert.clone()], interval: Duration::from_millis(30), mail_server: None };
        coordinator.extensions = vec![Arc::new(alerts)];
        coordinator.ingest_timeout = Duration::from_secs(60);
    })
    .await;
    let days = (1..=7).chain([14, 21, 22]).map(|day| clock.now().minus(day * DAY));
    post_all(
        &cluster,
        days.flat_map(|day| [views("/", 600, day), views("/quiet", 60, day)].concat()).collect(),
    )
    .await;
    cluster.until_committed().await;
    // Time runs in steps. Usual views are read after 15 minutes.
    for _ in 0..21 {
        advance(&clock, MINUTE);
        post_all(&cluster, views("/", 10, clock.now())).await;
        tokio::time::sleep(Duration::from_millis(60)).await;
    }
    assert!(messages.try_recv().is_err(), "usual views cause no message");
    let begin = Instant::now();
    let message = loop {
        let mut surge = views("/quiet", 100, clock.now());
        for view in &mut surge {
            view["dimensions"] = json!({ "source": "Reddit", "visit_source": "Reddit" });
        }
        post_all(&cluster, surge).await;
        if let Ok(message) = tokio::time::timeout(Duration::from_millis(300), messages.recv()).await {
            break message.unwrap();
        }
        advance(&clock, MINUTE);
    };
    assert!(begin.elapsed() < Duration::from_secs(30), "{:?}", begin.elapsed());
    let incident = &message["incidents"][0];
    assert_eq!((&message["site"], &incident["subject"]), (&json!(SITE), &json!("/quiet")), "{message}");
    assert_eq!(incident["direction"], "more");
    assert!(
        incident["views"].as_u64().unwrap() >= 100 && incident["usual"].as_f64().unwrap() < 20.0,
        "{message}"
    );
    assert_eq!(incident["why"]["culprits"][0]["value"], "Reddit", "{message}");
    assert!(message["text"].as_str().unwrap().contains("of them from Reddit"), "{message}");
    let mcp = McpProcess::start(&cluster.http_address, &[]).await;
    let result = mcp.call(&[], "alerts", json!({ "site": SITE })).await;
    assert_eq!(result["structuredContent"]["incidents"][0]["id"], incident["id"], "{result}");
    assert!(result["content"][0]["text"].as_str().unwrap().contains("UNUSUAL VIEWS"), "{result}");
    assert!(!result.to_string().contains(&url), "the webhook is a secret: {result}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_test_sends_yesterday_beside_the_same_weekdays_and_reports_each_receiver() {
    check_summary("source").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_summary_names_the_sources_of_visits_and_no_payment_provider() {
    check_summary("visit_source").await;
}

async fn check_summary(source: &str) {
    let clock = noon();
    let (url, mut messages) = receiver().await;
    let alert = AlertConfig {
        name: "editors".to_owned(),
        site: SITE.to_owned(),
        watch: Vec::new(),
        destinations: vec![
            Destination::Slack(Secret(format!("{url}secret"))),
            Destination::Webhook(Secret(url)),
        ],
        quiet: None,
        summary: Some(SummaryInterval::Daily),
        dashboard: Some("https://stats.example.com/".parse().unwrap()),
    };
    let cluster = Cluster::start(1, 2, clock.clone(), |node, coordinator| {
        quick(node, coordinator);
        node.times.accept_late = 40 * DAY;
        coordinator.extensions = vec![Arc::new(Alerts::new(vec![alert.clone()]))];
        coordinator.ingest_timeout = Duration::from_secs(60);
    })
    .await;
    let days_ago = |days: u32| clock.now().minus(days * DAY);
    let mut events = views("/storm", 180, days_ago(1));
    for event in &mut events {
        event["dimensions"] = json!({ "title": "Storm", "source": "bank.example" });
        event["dimensions"][source] = json!("Google");
    }
    // The views of two days ago are those of another weekday. Counting began 36 days ago, in the middle of the day.
    for (days, count) in [(1, 60), (2, 500), (8, 110), (15, 130), (29, 120), (36, 40)] {
        for mut event in views("/", count, days_ago(days)) {
            event["dimensions"] = json!({ source: "Bing", "published_at": "2026-02-01T08:00:00Z" });
            events.push(event);
        }
    }
    events.push(json!({
        "site": SITE, "url": "/thanks", "kind": "subscribe", "time": days_ago(1).to_string(),
        "dimensions": { "visit_story": "/storm" },
    }));
    post_all(&cluster, events).await;
    cluster.until_history_is_read().await;
    let goal = json!({ "name": "Subscriptions", "kind": "subscribe" });
    assert_eq!(cluster.http.post(&format!("/v1/goals?site={SITE}"), goal.to_string()).await.0, 200);

    let output = run(&["alerts", "--test", "--at", &cluster.http_address]).await;
    let report = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(1), "{report}");
    let has_line = |words: [&str; 2]| report.lines().any(|line| words.iter().all(|word| line.contains(word)));
    assert!(
        has_line(["slack", "404"]) && has_line(["webhook", "delivered"]) && !report.contains("secret"),
        "{report}"
    );
    let message = messages.recv().await.unwrap();
    let title = "Test: example.com, Monday, 9 March: 240 views, better than usual (+100%)\n";
    assert!(message["text"].as_str().unwrap().starts_with(title), "{message}");
    assert_eq!(
        message["totals"]["views"],
        json!({ "value": 240, "aWeekEarlier": 110, "usual": 120, "verdict": "better" })
    );
    let storm = json!({
        "url": "/storm", "views": 180, "aWeekEarlier": 0, "usual": null, "verdict": null,
        "title": "Storm", "link": "https://example.com/storm",
    });
    assert_eq!((&message["top"][0], &message["top"][1]["usual"]), (&storm, &json!(120)));
    let changes = json!([
        { "dimension": "source", "subject": "Google", "views": 180, "usual": 0, "verdict": "better" },
        { "dimension": "source", "subject": "Bing", "views": 60, "usual": 120, "verdict": "weaker" },
    ]);
    assert_eq!((&message["changes"], &message["earlierWeeks"]), (&changes, &json!(3)));
    assert_eq!(message["link"], "https://stats.example.com/?site=example.com&range=2026-03-09..2026-03-09");

    let won = "Goal\n- Subscriptions: 1 conversion\n- Won by “Storm”: 1 conversion";
    assert!(message["text"].as_str().unwrap().contains(won), "{message}");
    assert_eq!(message["goal"]["stories"], json!([{ "url": "/storm", "title": "Storm", "conversions": 1 }]));

    let mut yesterday = json!({ "site": SITE, "from": "yesterday", "to": "today", "versus": "usual:why" });
    let (_, answer) = cluster.http.post("/v1/query", yesterday.to_string()).await;
    let why = &answer["facts"]["why"];
    assert_eq!(why[0]["culprits"][0]["value"], "Google", "{answer}");
    let text = message["text"].as_str().unwrap();
    assert!(text.contains(why[0]["text"].as_str().unwrap()) && !text.contains("Bing"), "{message}");
    assert_eq!(&message["why"], why);
    yesterday["versus"] = json!("usual");
    let mcp = McpProcess::start(&cluster.http_address, &[]).await;
    let result = mcp.call(&[], "compare", yesterday).await;
    assert_eq!(&result["structuredContent"]["facts"]["why"], why, "{result}");

    let unknown = run(&["alerts", "--test", "sport", "--at", &cluster.http_address]).await;
    assert_eq!(unknown.status.code(), Some(2));
    assert!(String::from_utf8(unknown.stderr).unwrap().contains("editors"));
}

/// Starts a cluster on 10 March whose alert sends summaries to a webhook.
async fn with_summaries(interval: SummaryInterval, webhook: String) -> Cluster {
    let alert = AlertConfig {
        name: "owner".to_owned(),
        site: SITE.to_owned(),
        watch: Vec::new(),
        destinations: vec![Destination::Webhook(Secret(webhook))],
        quiet: None,
        summary: Some(interval),
        dashboard: None,
    };
    Cluster::start(1, 2, noon(), |node, coordinator| {
        quick(node, coordinator);
        node.times.accept_late = 80 * DAY;
        node.retention.raw = Some(90 * DAY);
        node.retention.five_minutes = Some(90 * DAY);
        coordinator.extensions = vec![Arc::new(Alerts::new(vec![alert.clone()]))];
        coordinator.ingest_timeout = Duration::from_secs(60);
    })
    .await
}

async fn summary_after(cluster: &Cluster, events: Vec<Value>) -> Value {
    post_all(cluster, events).await;
    cluster.until_history_is_read().await;
    let (status, reply) = cluster.http.post("/v1/alerts/test", String::new()).await;
    assert_eq!(status, 200, "{reply}");
    reply["message"].clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shop_gets_revenue_and_first_pages_in_its_summary_and_its_funnel_from_an_assistant() {
    let (url, _messages) = receiver().await;
    let cluster = with_summaries(SummaryInterval::Daily, url).await;
    let yesterday = noon().now().minus(DAY);
    let mut events = views("/products/mug", 4, yesterday);
    // Many themes name the shop as the author of each page.
    events[0]["dimensions"] = json!({ "author": "Acme" });
    for (buyer, currency) in ["EUR", "EUR", "JPY"].into_iter().enumerate() {
        events.push(json!({
            "site": SITE, "url": "/thanks", "kind": "purchase", "time": yesterday.plus(MINUTE).to_string(),
            "visitor": format!("/products/mug {buyer}"), "values": { "revenue_cents": 1_250 },
            "dimensions": { "visit_entry": "/products/mug", "currency": currency },
        }));
    }
    post_all(&cluster, events.split_off(1)).await;
    let goal = json!({ "name": "Orders", "kind": "purchase", "steps": [{ "url": "/products/*" }] });
    assert_eq!(cluster.http.post(&format!("/v1/goals?site={SITE}"), goal.to_string()).await.0, 200);
    let summary = summary_after(&cluster, events).await;
    let text = summary["text"].as_str().unwrap();
    let lines = "- Orders: 3 conversions\n- Revenue: 25.00 EUR\n- Revenue: 1,250 JPY\n- First page “/products/mug”: 3 conversions";
    assert!(text.contains(lines) && !text.contains("/thanks"), "{text}");
    assert_eq!(summary["goal"]["revenue"][0], json!({ "currency": "EUR", "amount": 2_500 }));
    assert_eq!(summary["goal"]["stories"], json!([]));

    let mcp = McpProcess::start(&cluster.http_address, &[]).await;
    let schema = mcp.call(&[], "schema", json!({ "site": SITE })).await;
    let listed = &schema["structuredContent"]["goals"][0];
    assert_eq!(listed["steps"], goal["steps"], "{schema}");
    let query =
        json!({ "site": SITE, "from": "yesterday", "filters": [listed["filter"]], "groupBy": ["goal.step"] });
    let funnel = mcp.call(&[], "query", query).await;
    let rows = json!([["/products/*", 4, 1, 0.25], ["purchase", 3, null, null]]);
    assert_eq!(funnel["structuredContent"]["rows"], rows, "{funnel}");

    let mut story = views("/storm", 1, yesterday);
    story[0]["dimensions"] = json!({ "published_at": "2026-02-01T08:00:00Z" });
    assert_eq!(summary_after(&cluster, story).await["goal"]["firstPages"], json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_month_is_compared_only_with_one_that_was_counted() {
    let (url, _messages) = receiver().await;
    let cluster = with_summaries(SummaryInterval::Monthly, url).await;
    let new_year = EventTime::parse_rfc3339("2026-01-01T12:00:00Z").unwrap();
    // Counting begins on 29 January, and then the days before are imported.
    for (days, title, earlier) in
        [(28..59, ": 28 views\n", None), (0..28, ": 28 views, after 31 a month before\n", Some(31))]
    {
        let events = days.flat_map(|day: u32| views("/", 1, new_year.plus(day * DAY))).collect();
        let summary = summary_after(&cluster, events).await;
        let text = summary["text"].as_str().unwrap();
        assert!(text.contains(&format!("February 2026{title}")), "{text}");
        assert_eq!(text.contains("hardly counted"), earlier.is_none(), "{text}");
        assert_eq!(summary["totals"]["views"]["aMonthEarlier"].as_u64(), earlier);
    }
}

/// Plays a mail server for one mail, and returns its lines.
async fn accept_mail(listener: &TcpListener) -> String {
    let (reader, mut writer) = listener.accept().await.unwrap().0.into_split();
    let mut lines = BufReader::new(reader).lines();
    let mut mail = String::new();
    writer.write_all(b"220 ready\r\n").await.unwrap();
    while let Some(line) = lines.next_line().await.unwrap().filter(|line| line != ".") {
        if !mail.contains("\nDATA\n") {
            writer.write_all(if line == "DATA" { b"354 on\r\n" } else { b"250 ok\r\n" }).await.unwrap();
        }
        mail += &format!("{line}\n");
    }
    mail.replace("=\n", "")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owners_monthly_mail_has_imported_days_and_names_its_corrections() {
    let at = |text: &str| EventTime::parse_rfc3339(&format!("2026-{text}:00:00Z")).unwrap();
    let clock = TestClock::at(at("03-01T07"));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let smtp = Secret(format!("smtp://{}", listener.local_addr().unwrap()));
    let server = MailServer { smtp, from: "stats@example.com".to_owned(), dashboard: None };
    let cluster = Cluster::start(1, 2, clock.clone(), |node, coordinator| {
        crate::forms::support::relax_timeouts(node, coordinator);
        let alerts = Alerts {
            configs: Vec::new(),
            interval: Duration::from_millis(30),
            mail_server: Some(server.clone()),
        };
        coordinator.extensions = vec![Arc::new(alerts)];
    })
    .await;
    let imported = |day| json!({"site": SITE, "url": "/before", "kind": "imported", "time": at(day).to_string(), "values": {"imported_views": 200}});
    let own = [views("/storm", 11, at("02-21T12")), views("/junk", 50, at("02-21T12"))].concat();
    post_all(
        &cluster,
        [own, vec![imported("01-10T12"), imported("02-20T12"), imported("02-21T12")]].concat(),
    )
    .await;
    let mail = Content::Mail(v1::Mail {
        interval: "monthly".to_owned(),
        to: vec!["ann@example.com".to_owned()],
        ..v1::Mail::default()
    });
    cluster
        .set_records(SITE, vec![mail, hide(SITE, at("02-21T00")..at("02-22T00"), &[("url", "/junk")], None)])
        .await;
    clock.set(at("03-01T08"));
    let mail = tokio::time::timeout(tidemark_tests::WAIT_TIMEOUT, accept_mail(&listener)).await.unwrap();
    for part in [
        "RCPT TO:<ann@example.com>",
        "211 views (200 imported), after 200 a month before",
        "Visitors, goals and the usual do not.",
        "/before: 200 views",
        "Left out: spam.",
    ] {
        assert!(mail.contains(part), "{part} in {mail}");
    }
    assert!(!mail.contains("/junk") && !mail.contains(": 0 views"), "{mail}");
}
