//! Delivery to local servers: the requests and mails that receivers get.

use crate::config::{AlertConfig, Destination, EmailDestination, Secret};
use crate::delivery::message::{self, AlertMessage};
use crate::delivery::{Connections, Delivery};
use crate::detection::incident::{Direction, Incident, IncidentId};
use crate::detection::outbox::IncidentReport;
use crate::metrics::AlertMetrics;
use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use futures::future::ready;
use prometheus_client::registry::Registry;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) fn alert() -> AlertConfig {
    AlertConfig {
        name: "editors".to_owned(),
        site: "example.com".to_owned(),
        watch: vec!["url".to_owned()],
        destinations: Vec::new(),
        quiet: None,
        summary: None,
        dashboard: None,
    }
}

pub(crate) fn more_views_to(page: &str) -> v1::Why {
    let culprit = v1::Culprit {
        dimension: "url".to_owned(),
        value: page.to_owned(),
        label: page.to_owned(),
        difference: 400.0,
    };
    v1::Why {
        site: String::new(),
        measure: "views".to_owned(),
        kind: "culprit".to_owned(),
        text: format!("400 more views than usual, all of them to “{page}”"),
        difference: 400.0,
        culprits: vec![culprit],
    }
}

pub(crate) fn incident(subject: &str, until: Option<EventTime>) -> Incident {
    Incident {
        id: IncidentId(7),
        dimension: "url".to_owned(),
        subject: subject.to_owned(),
        direction: Direction::More,
        views: 12_340,
        usual: 12.34,
        length: Duration::from_secs(20),
        since: EventTime::parse_rfc3339("2026-12-22T12:00:00Z").unwrap(),
        until,
    }
}

fn message_of(incidents: Vec<Incident>) -> AlertMessage {
    let report = IncidentReport { incidents, left_out: 0 };
    let now = EventTime::parse_rfc3339("2026-12-22T12:00:05Z").unwrap();
    message::of_incidents(&alert(), &Calendar::default(), &report, &[], now)
}

/// Gives each receiver of a destination these messages, and returns the metrics.
async fn deliver(destination: Destination, messages: &[AlertMessage]) -> Registry {
    let mut registry = Registry::default();
    let metrics = AlertMetrics::new(&mut registry);
    let alert = AlertConfig { destinations: vec![destination], ..alert() };
    for delivery in Delivery::for_alert(&alert, &Connections::default(), &metrics).unwrap() {
        for message in messages {
            _ = delivery.deliver(message, |_| ready(())).await;
        }
    }
    registry
}

type Requests = mpsc::UnboundedReceiver<(String, Value)>;

/// Starts a server that refuses the first request with this status and accepts all others. Returns its URL, and the key and body of each
/// request.
async fn web_server(first: StatusCode) -> (Secret, Requests) {
    let (sender, requests) = mpsc::unbounded_channel();
    let is_first = Arc::new(AtomicBool::new(true));
    let accept = move |headers: HeaderMap, body: String| async move {
        let key = headers["idempotency-key"].to_str().unwrap().to_owned();
        sender.send((key, serde_json::from_str(&body).unwrap())).unwrap();
        if is_first.swap(false, Ordering::SeqCst) { first } else { StatusCode::OK }
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/hook", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, Router::new().route("/hook", post(accept))).await });
    (Secret(url), requests)
}

async fn next<T>(received: &mut mpsc::UnboundedReceiver<T>) -> T {
    timeout(WAIT_TIMEOUT, received.recv()).await.expect("in time").expect("the server runs")
}

fn assert_counted(registry: &Registry, delivered: u64, undelivered: u64) {
    let mut text = String::new();
    prometheus_client::encoding::text::encode(&mut text, registry).unwrap();
    for (outcome, count) in [("delivered", delivered), ("undelivered", undelivered)] {
        assert!(
            text.contains(&format!("tidemark_alert_messages_total{{outcome=\"{outcome}\"}} {count}\n")),
            "{text}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_webhook_that_is_away_is_tried_for_a_day() {
    // This receiver never replies.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = Secret(format!("http://{}/", silent.local_addr().unwrap()));
    let start = Instant::now();
    let registry = deliver(Destination::Webhook(url), &[message_of(vec![incident("/a", None)])]).await;
    assert_eq!(start.elapsed().as_secs() / 3_600, 24);
    assert_counted(&registry, 0, 1);
}

#[tokio::test]
async fn a_webhook_gets_a_message_in_json_again_if_it_is_unavailable() {
    let (url, mut requests) = web_server(StatusCode::SERVICE_UNAVAILABLE).await;
    let message = message_of(vec![incident("/news/a", None)]);
    let registry = deliver(Destination::Webhook(url), std::slice::from_ref(&message)).await;
    let first = next(&mut requests).await;
    let second = next(&mut requests).await;
    assert_eq!(first, second);
    assert_eq!(first.0, message.id);
    let expected = json!({
        "id": message.id, "kind": "incidents", "alert": "editors", "site": "example.com", "time": "2026-12-22T12:00:05Z",
        "text": "example.com: far more views than usual\n/news/a: 12,340 views in 20 seconds, usually 12",
        "incidents": [{
            "id": "0000000000000007", "dimension": "url", "subject": "/news/a", "direction": "more", "views": 12340,
            "usual": 12.3, "seconds": 20, "since": "2026-12-22T12:00:00Z", "until": null,
        }],
        "leftOut": 0,
    });
    assert_eq!(first.1, expected);
    assert_counted(&registry, 1, 0);
}

#[tokio::test]
async fn slack_gets_text_without_markup_and_a_refused_message_is_not_repeated() {
    let (url, mut requests) = web_server(StatusCode::NOT_FOUND).await;
    let until = EventTime::parse_rfc3339("2026-12-22T13:05:00Z").ok();
    let messages =
        [incident("/refused", None), incident("/<!channel>\n", until)].map(|one| message_of(vec![one]));
    let registry = deliver(Destination::Slack(url), &messages).await;
    assert!(next(&mut requests).await.1.to_string().contains("/refused"));
    let expected = json!({
        "text": "example.com: views are as usual again\n/&lt;!channel&gt; : as usual again since 13:05",
        "mrkdwn": false, "unfurl_links": false, "unfurl_media": false,
    });
    assert_eq!(next(&mut requests).await.1, expected);
    assert_counted(&registry, 1, 1);
}

/// Starts a mail server that does not know the mailbox `gone@example.com`. Returns its URL, and the commands and text of each connection.
async fn mail_server() -> (Secret, mpsc::UnboundedReceiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = Secret(format!("smtp://{}", listener.local_addr().unwrap()));
    let (sender, mails) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let sender = sender.clone();
            tokio::spawn(async move { sender.send(accept_mail(stream).await) });
        }
    });
    (url, mails)
}

async fn accept_mail(mut stream: TcpStream) -> String {
    let (reader, mut writer) = stream.split();
    let mut lines = BufReader::new(reader).lines();
    let mut mail = String::new();
    let mut is_text = false;
    writer.write_all(b"220 ready\r\n").await.unwrap();
    while let Ok(Some(line)) = lines.next_line().await {
        mail.push_str(&line);
        mail.push('\n');
        let reply: &[u8] = match line.as_str() {
            "." => b"250 accepted\r\n",
            _ if is_text => continue,
            "DATA" => b"354 go on\r\n",
            "QUIT" => b"221 bye\r\n",
            "RCPT TO:<gone@example.com>" => b"550 no such mailbox\r\n",
            _ => b"250 ok\r\n",
        };
        is_text = line == "DATA";
        if writer.write_all(reply).await.is_err() || line == "QUIT" {
            break;
        }
    }
    mail
}

#[tokio::test]
async fn a_refused_mailbox_keeps_a_mail_from_no_other() {
    let (smtp, mut mails) = mail_server().await;
    let to = ["gone", "one", "two"].map(|name| format!("{name}@example.com")).to_vec();
    let email = EmailDestination { smtp, from: "Tidemark <tidemark@example.com>".to_owned(), to };
    let message = message_of(vec![incident("/a\r\nBcc: x@example.com", None)]);
    let registry = deliver(Destination::Email(email), std::slice::from_ref(&message)).await;
    let mut received = [next(&mut mails).await, next(&mut mails).await, next(&mut mails).await];
    received.sort_by_key(|mail| mail.find("RCPT TO:").map(|at| mail[at..].to_owned()));
    assert!(!received[0].contains("DATA"), "{}", received[0]);
    for (mail, receiver) in received[1..].iter().zip(["one", "two"]) {
        for line in [
            "MAIL FROM:<tidemark@example.com>",
            &format!("RCPT TO:<{receiver}@example.com>"),
            "To: gone@example.com, one@example.com, two@example.com",
            "Subject: example.com: far more views than usual",
            "Date: Tue, 22 Dec 2026 12:00:05 +0000",
            &format!("Message-ID: <{}@example.com>", message.id),
            "/a  Bcc: x@example.com: 12,340 views in 20 seconds, usually 12",
        ] {
            assert!(mail.lines().any(|found| found.starts_with(line)), "{line} in {mail}");
        }
        assert_eq!(mail.matches("RCPT TO:").count(), 1, "{mail}");
    }
    assert_counted(&registry, 2, 1);
}

#[tokio::test]
async fn a_mail_has_only_full_domain_names_in_ascii() {
    let (smtp, mut mails) = mail_server().await;
    let email = EmailDestination {
        smtp,
        from: "stats@example.com".to_owned(),
        to: vec!["dora@müller.de".to_owned()],
    };
    deliver(Destination::Email(email), &[message_of(vec![incident("/a", None)])]).await;
    let mail = next(&mut mails).await;
    assert!(
        mail.starts_with("EHLO example.com\n") && mail.contains("RCPT TO:<dora@xn--mller-kva.de>"),
        "{mail}"
    );
}

#[tokio::test]
async fn a_test_reports_each_mailbox_and_its_mail_has_text_and_html() {
    let (smtp, mut mails) = mail_server().await;
    let to = ["gone", "one"].map(|name| format!("{name}@example.com")).to_vec();
    let email = EmailDestination { smtp, from: "tidemark@example.com".to_owned(), to };
    let alert = AlertConfig { destinations: vec![Destination::Email(email)], ..alert() };
    let message =
        AlertMessage { html: Some("<p>Storm</p>".to_owned()), ..message_of(vec![incident("/a", None)]) };
    let results = crate::delivery::send_once(&alert, &message).await;
    assert!(results[0].0 == "email gone@example.com" && results[0].1.as_ref().unwrap().contains("550"));
    assert_eq!(results[1..], [("email one@example.com".to_owned(), None)]);
    let mail = next(&mut mails).await + &next(&mut mails).await;
    for part in ["multipart/alternative", "text/plain", "/a: 12,340 views", "text/html", "<p>Storm</p>"] {
        assert!(mail.contains(part), "{part} in {mail}");
    }
}

#[test]
fn messages_are_written_for_people_and_their_json_for_programs() {
    let page = message_of(vec![incident("/%C3%BCber-uns", None)]);
    assert!(page.lines[0].starts_with("/über-uns: 12,340 views"), "{:?}", page.lines);
    assert_eq!(page.json["incidents"][0]["subject"], "/%C3%BCber-uns");

    let title =
        Incident { dimension: "title".to_owned(), ..incident("שלום עולם 123 مرحبا", None) };
    let report = IncidentReport { incidents: vec![title], left_out: 0 };
    let everywhere = AlertConfig { site: "*".to_owned(), ..alert() };
    let message =
        message::of_incidents(&everywhere, &Calendar::default(), &report, &[], report.incidents[0].since);
    assert_eq!(message.title, "All sites: far more views than usual");
    let expected = "title \u{2068}שלום עולם 123 مرحبا\u{2069}: 12,340 views in 20 seconds, usually 12";
    assert_eq!(message.lines, [expected]);
    assert_eq!(message.json["site"], "*");
}

#[test]
fn a_reason_follows_its_incident_once_and_in_one_line() {
    let incidents = ["/a", "/b", "/c"].map(|page| incident(page, None)).to_vec();
    let report = IncidentReport { incidents, left_out: 0 };
    let why = more_views_to("שלום\n1\u{202e}");
    let reasons = [None, Some(why.clone()), Some(why.clone())];
    let message = message::of_incidents(&alert(), &Calendar::default(), &report, &reasons, EventTime::EPOCH);
    assert_eq!(message.lines.len(), 4);
    assert_eq!(
        message.lines[2],
        "  Since 11:55: 400 more views than usual, all of them to “\u{2068}שלום 1\u{2069}”."
    );
    assert_eq!(message.json["incidents"][2]["why"]["text"], why.text);
}
