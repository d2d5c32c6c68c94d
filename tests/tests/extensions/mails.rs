//! An owner's mail reaches each receiver once, across restarts and while the mail server refuses it. It has only the numbers of its view.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::duties::CapturedApi;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_alerts::{Alerts, MailServer, Secret};
use tidemark_coordinator::{CoordinatorApi, Extension as _};
use tidemark_model::data::time::EventTime;
use tidemark_model::owner::{Content, alert_name};
use tidemark_model::query::condition::filter_by;
use tidemark_proto::v1;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::members::until;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

const SITE: &str = "example.com";

#[derive(Default)]
struct Mailboxes {
    /// Receiver of each accepted mail.
    accepted: Vec<String>,
    /// Texts by receiver.
    texts: BTreeMap<String, String>,
    /// Receiver who is told to come back later.
    deferred: Option<&'static str>,
}

async fn serve_mail(mut stream: TcpStream, mailboxes: Arc<Mutex<Mailboxes>>) -> std::io::Result<()> {
    let (reader, mut writer) = stream.split();
    let mut lines = BufReader::new(reader).lines();
    let (mut receiver, mut is_text) = (String::new(), false);
    writer.write_all(b"220 ready\r\n").await?;
    while let Some(line) = lines.next_line().await? {
        let named = line.strip_prefix("RCPT TO:<").and_then(|rest| rest.split('@').next());
        let reply = match (line.as_str(), named) {
            (".", _) => {
                mailboxes.lock().accepted.push(receiver.clone());
                "250 accepted"
            }
            _ if is_text => {
                // Quoted-printable ends a line that goes on with this sign.
                let line = line.strip_suffix('=').map_or_else(|| format!("{line}\n"), str::to_owned);
                mailboxes.lock().texts.entry(receiver.clone()).or_default().push_str(&line);
                continue;
            }
            ("DATA", _) => "354 go on",
            (_, Some("gone")) => "550 no such mailbox",
            (_, Some(name)) if mailboxes.lock().deferred == Some(name) => "451 try again later",
            (_, Some(name)) => {
                name.clone_into(&mut receiver);
                "250 ok"
            }
            _ => "250 ok",
        };
        is_text = line == "DATA";
        writer.write_all(format!("{reply}\r\n").as_bytes()).await?;
    }
    Ok(())
}

async fn start_mail_server(mailboxes: &Arc<Mutex<Mailboxes>>) -> Secret {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let smtp = Secret(format!("smtp://{}", listener.local_addr().unwrap()));
    let served = Arc::clone(mailboxes);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve_mail(stream, Arc::clone(&served)));
        }
    });
    smtp
}

/// Waits until the store has these receivers, each with its state.
async fn until_stored(api: &CoordinatorApi, alert: &str, expected: Value) {
    until("the deliveries", WAIT_TIMEOUT, || async {
        let state = |delivery: v1::Delivery| {
            let state = if delivery.is_pending {
                "pending"
            } else if delivery.error.is_empty() {
                "sent"
            } else {
                "failed"
            };
            (delivery.receiver.replace("@example.com", ""), state)
        };
        let stored: Value =
            api.deliveries(alert, None).await.unwrap().deliveries.into_iter().map(state).collect();
        (stored != expected).then(|| stored.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_weekly_mail_comes_once_although_its_sender_is_down_at_eight_and_restarts_later() {
    let on_monday = |time: &str| EventTime::parse_rfc3339(&format!("2026-03-02T{time}:00Z")).unwrap();
    let clock = TestClock::at(on_monday("07:00"));
    let mailboxes = Arc::new(Mutex::new(Mailboxes { deferred: Some("bo"), ..Mailboxes::default() }));
    let smtp = start_mail_server(&mailboxes).await;
    let captured = Arc::new(CapturedApi::default());
    let cluster = Cluster::start(1, 2, clock.clone(), |node, coordinator| {
        crate::forms::support::relax_timeouts(node, coordinator);
        coordinator.extensions = vec![Arc::clone(&captured) as _];
    })
    .await;
    let to = ["ann@example.com", "bo@example.com", "gone@example.com", "x@-example.com"]
        .map(str::to_owned)
        .to_vec();
    cluster
        .set_records(
            SITE,
            vec![Content::Mail(v1::Mail { interval: "weekly".to_owned(), to, ..v1::Mail::default() })],
        )
        .await;

    let api = captured.0.get().unwrap();
    let mail_server = Some(MailServer { smtp, from: "stats@example.com".to_owned(), dashboard: None });
    let alerts = Alerts { configs: Vec::new(), interval: Duration::from_millis(30), mail_server };
    let start = || {
        let stop = CancellationToken::new();
        drop(alerts.start(api, &stop).unwrap());
        stop.drop_guard()
    };
    let name = alert_name(&api.settings().unwrap().version.records[0]);
    let until_done = async |time: EventTime| {
        until("the record", WAIT_TIMEOUT, || async {
            let stored = api.deliveries(&name, None).await.unwrap();
            (stored.done_until_ms != time.as_unix_ms()).then(|| format!("{stored:?}"))
        })
        .await;
    };
    let before = start();
    until_done(on_monday("07:00")).await;
    drop(before);

    clock.set(on_monday("08:20"));
    let late = start();
    until_stored(api, &name, json!({"ann": "sent", "bo": "pending", "gone": "failed"})).await;
    drop(late);

    clock.set(on_monday("13:00"));
    mailboxes.lock().deferred = None;
    let _again = start();
    until_done(on_monday("13:00")).await;
    until_stored(api, &name, json!({"ann": "sent", "bo": "sent", "gone": "failed"})).await;
    assert_eq!(mailboxes.lock().accepted, ["ann", "bo"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_author_gets_only_their_own_numbers_of_a_saved_view() {
    let at = |time: &str| EventTime::parse_rfc3339(&format!("2026-{time}:00Z")).unwrap();
    let clock = TestClock::at(at("02-28T12:00"));
    let mailboxes = Arc::new(Mutex::new(Mailboxes::default()));
    let smtp = start_mail_server(&mailboxes).await;
    let captured = Arc::new(CapturedApi::default());
    let cluster = Cluster::start(1, 2, clock.clone(), |node, coordinator| {
        crate::forms::support::relax_timeouts(node, coordinator);
        coordinator.extensions = vec![Arc::clone(&captured) as _];
    })
    .await;
    cluster.until_history_is_read().await;
    let mut events = vec![json!({ "site": SITE, "url": "/thanks", "kind": "subscribe" })];
    for (url, author, section, views) in
        [("/derby", "Ann", "Sport", 3), ("/budget", "Ann", "Politics", 5), ("/rowing", "Bo", "Sport", 7)]
    {
        let dimensions = json!({ "author": author, "section": section });
        events.extend(vec![json!({ "site": SITE, "url": url, "dimensions": dimensions }); views]);
    }
    for (site, url) in [("other.example", "/ferry"), ("stranger.example", "/secret")] {
        events.extend([
            json!({ "site": site, "url": url }),
            json!({ "site": site, "url": "/thanks", "kind": "paid" }),
        ]);
    }
    assert_eq!(cluster.http.post("/v1/events", json!(events).to_string()).await.1["accepted"], 20);
    let goal = json!({ "name": "Subscriptions", "kind": "paid" });
    assert_eq!(cluster.http.post("/v1/goals?site=other.example", goal.to_string()).await.0, 200);
    let goal = json!({ "name": "Subscriptions", "kind": "subscribe" });
    assert_eq!(cluster.http.post("/v1/goals?site=example.com", goal.to_string()).await.0, 200);

    let monthly = |to: &[&str]| {
        let to = to.iter().map(|name| format!("{name}@example.com")).collect();
        v1::Mail { interval: "monthly".to_owned(), to, ..v1::Mail::default() }
    };
    let author = |name: &str| v1::MailAuthor {
        name: name.to_owned(),
        to: format!("{}@example.com", name.to_lowercase()),
    };
    let view = Some(v1::SavedView {
        name: "Sport".to_owned(),
        filters: vec![filter_by("section", ["Sport"])],
        timezone: String::new(),
    });
    let mails = [
        monthly(&["chief"]),
        v1::Mail { view: view.clone(), ..monthly(&["desk"]) },
        v1::Mail { view, authors: vec![author("Ann"), author("Bo")], ..monthly(&["ann", "bo"]) },
    ];
    let mut records = mails.map(|mail| (SITE, Content::Mail(mail))).to_vec();
    records.push(("example.com other.example", Content::Mail(monthly(&["board"]))));
    cluster.set_records_of_sites(records).await;
    let api = captured.0.get().unwrap();
    let mail_server = Some(MailServer { smtp, from: "stats@example.com".to_owned(), dashboard: None });
    let alerts = Alerts { configs: Vec::new(), interval: Duration::from_millis(30), mail_server };
    let stop = CancellationToken::new();
    drop(alerts.start(api, &stop).unwrap());
    let _running = stop.drop_guard();
    for record in &api.settings().unwrap().version.records[..4] {
        until("the record", WAIT_TIMEOUT, || async {
            let stored = api.deliveries(&alert_name(record), None).await.unwrap();
            (stored.done_until_ms == 0).then(String::new)
        })
        .await;
    }
    clock.set(at("03-01T08:20"));
    until("all mails", WAIT_TIMEOUT, || async {
        let accepted = mailboxes.lock().accepted.clone();
        (accepted.len() < 5).then(|| format!("{accepted:?}"))
    })
    .await;

    for (receiver, expected) in [
        ("chief", &["15 views", "/derby", "/budget", "/rowing", "Subscriptions"][..]),
        ("desk", &["10 views", "/derby", "/rowing"]),
        ("ann", &["3 views", "/derby"]),
        ("bo", &["7 views", "/rowing"]),
    ] {
        let text = mailboxes.lock().texts[receiver].clone();
        let words = [expected[0], "/derby", "/budget", "/rowing", "Subscriptions"];
        assert_eq!(Vec::from_iter(words.into_iter().filter(|word| text.contains(word))), expected, "{text}");
    }
    let text = mailboxes.lock().texts["board"].clone();
    for part in ["2 sites", "16 views", "/ferry (other.example)", "/rowing (example.com)", "2 conversions"] {
        assert!(text.contains(part) && !text.contains("secret"), "{part}: {text}");
    }
}
