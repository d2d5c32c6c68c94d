//! Delivery of messages.
//!
//! Messages to one destination keep their order. A message is repeated for a day. Then it is dropped, logged and counted.

pub(crate) mod email;
pub(crate) mod incidents;
pub(crate) mod message;

use crate::config::{AlertConfig, AlertError, Destination, Secret};
use crate::metrics::{AlertMetrics, DELIVERED, UNDELIVERED};
use email::EmailSender;
use futures::future::join_all;
use message::AlertMessage;
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode, Url};
use serde_json::{Value, json};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tidemark_server::backoff::Backoff;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

/// Time after which a message gets no further attempt.
const GIVE_UP_AFTER: Duration = Duration::from_hours(24);
const BACKOFF: Backoff = Backoff { first: Duration::from_secs(1), most: Duration::from_mins(5) };
/// Interval of attempts to store deliveries.
pub(crate) const STORE_AGAIN_AFTER: Duration = Duration::from_secs(10);
/// Time limit of a request, and of a test.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit of a mail, as in RFC 5321. A sender that gives up sooner makes copies.
const MAIL_TIMEOUT: Duration = Duration::from_mins(10);
/// Attempts at the same time for the mailboxes of a destination. Some mail servers accept only three connections of a sender.
const MAX_CONNECTIONS: usize = 2;

/// Failed attempt. The text has no URL, because URLs of webhooks are secret.
#[derive(Debug)]
pub(crate) struct SendError {
    pub(crate) message: String,
    /// Another attempt would fail as well.
    pub(crate) is_final: bool,
}

/// Permits of the queues that send to one server.
#[derive(Clone)]
pub(crate) struct Connections(Arc<Semaphore>);

impl Default for Connections {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(MAX_CONNECTIONS)))
    }
}

enum Sender {
    Webhook(Client, Url),
    Slack(Client, Url),
    Email(EmailSender),
}

/// Way to one receiver: a webhook, a channel or a mailbox.
#[derive(Clone)]
pub(crate) struct Delivery {
    alert: String,
    /// Unique within the alert, and not secret.
    pub(crate) receiver: String,
    sender: Arc<Sender>,
    /// Shared by the mailboxes of a destination.
    connections: Connections,
    metrics: AlertMetrics,
}

impl Delivery {
    /// Returns the ways to all receivers of an alert. Its mails share the `connections`.
    pub(crate) fn for_alert(
        alert: &AlertConfig,
        connections: &Connections,
        metrics: &AlertMetrics,
    ) -> Result<Vec<Self>, AlertError> {
        let mut all = Vec::new();
        for (position, destination) in alert.destinations.iter().enumerate() {
            for sender in Sender::for_alert(destination).map_err(|message| alert.error(message))? {
                let (receiver, connections) = match &sender {
                    Sender::Email(email) => (email.receiver().to_string(), connections.clone()),
                    other => (format!("{other} {position}"), Connections::default()),
                };
                let (alert, sender, metrics) = (alert.name.clone(), Arc::new(sender), metrics.clone());
                all.push(Self { alert, receiver, sender, connections, metrics });
            }
        }
        Ok(all)
    }

    /// Repeats a message until the receiver has it, or a day has passed. `on_delay` gets the error of the first attempt if others follow.
    pub(crate) async fn deliver<F: Future<Output = ()>>(
        &self,
        message: &AlertMessage,
        on_delay: impl Fn(String) -> F,
    ) -> Result<(), String> {
        let Self { alert, sender, connections: Connections(connections), metrics, .. } = self;
        let limit = if matches!(**sender, Sender::Email(_)) { MAIL_TIMEOUT } else { TIMEOUT };
        let deadline = Instant::now() + GIVE_UP_AFTER;
        let mut attempt = 1;
        loop {
            match sender.attempt(message, connections, limit).await {
                Ok(()) => {
                    metrics.alert_messages.with([DELIVERED]).inc();
                    return Ok(());
                }
                Err(SendError { message: error, is_final }) if is_final || Instant::now() >= deadline => {
                    tracing::warn!(alert, to = %sender, id = message.id, error, "cannot deliver a message: dropped");
                    metrics.alert_messages.with([UNDELIVERED]).inc();
                    return Err(error);
                }
                Err(SendError { message: error, .. }) => {
                    tracing::info!(alert, to = %sender, attempt, error, "retrying a message");
                    if attempt == 1 {
                        on_delay(error).await;
                    }
                    // Few senders share a destination, and these take turns. So they need no jitter.
                    sleep(BACKOFF.delay(attempt, 1.0)).await;
                    attempt += 1;
                }
            }
        }
    }
}

/// Makes one attempt for each receiver of an alert. Returns their names, each with the reason if it failed.
pub(crate) async fn send_once(alert: &AlertConfig, message: &AlertMessage) -> Vec<(String, Option<String>)> {
    let mut results = Vec::new();
    for destination in &alert.destinations {
        let senders = match Sender::for_alert(destination) {
            Ok(senders) => senders,
            Err(error) => {
                results.push(("destination".to_owned(), Some(error)));
                continue;
            }
        };
        let connections = Semaphore::new(MAX_CONNECTIONS);
        let mut attempts = Vec::new();
        for sender in &senders {
            attempts.push(sender.attempt(message, &connections, TIMEOUT));
        }
        for (sender, outcome) in senders.iter().zip(join_all(attempts).await) {
            results.push((sender.to_string(), outcome.err().map(|error| error.message)));
        }
    }
    results
}

impl fmt::Display for Sender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Webhook(..) => f.write_str("webhook"),
            Self::Slack(..) => f.write_str("slack"),
            Self::Email(email) => write!(f, "email {}", email.receiver()),
        }
    }
}

impl Sender {
    fn for_alert(destination: &Destination) -> Result<Vec<Self>, String> {
        Ok(match destination {
            Destination::Webhook(url) => vec![Self::Webhook(client()?, http_url("webhook", url)?)],
            Destination::Slack(url) => vec![Self::Slack(client()?, http_url("slack", url)?)],
            Destination::Email(email) => {
                EmailSender::for_each_receiver(email)?.into_iter().map(Self::Email).collect()
            }
        })
    }

    async fn attempt(
        &self,
        message: &AlertMessage,
        connections: &Semaphore,
        limit: Duration,
    ) -> Result<(), SendError> {
        // The semaphore is never closed.
        let _permit = connections.acquire().await;
        let sent = timeout(limit, self.send(message)).await;
        sent.unwrap_or_else(|_| {
            Err(SendError { message: format!("no reply within {limit:?}"), is_final: false })
        })
    }

    async fn send(&self, message: &AlertMessage) -> Result<(), SendError> {
        match self {
            Self::Webhook(client, url) => post(client, url, &message.json, &message.id).await,
            Self::Slack(client, url) => post(client, url, &slack_json(message), &message.id).await,
            Self::Email(sender) => sender.send(message).await,
        }
    }
}

pub(crate) fn client() -> Result<Client, String> {
    tidemark_server::crypto::install_provider();
    // A redirect could lead a message to another receiver.
    let client = Client::builder().redirect(Policy::none()).timeout(TIMEOUT).build();
    client.map_err(|error| format!("cannot prepare requests: {error}"))
}

fn http_url(field: &str, Secret(text): &Secret) -> Result<Url, String> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https") && url.has_host());
    url.ok_or_else(|| format!("{field} is not a URL: give one that begins with https:// or http://"))
}

async fn post(client: &Client, url: &Url, body: &Value, id: &str) -> Result<(), SendError> {
    let request = client.post(url.clone()).header("Idempotency-Key", id).json(body);
    let reply = request.send().await.map_err(|error| {
        let causes = std::iter::successors(std::error::Error::source(&error), |error| error.source());
        let cause = causes.last().map(ToString::to_string);
        SendError { message: cause.unwrap_or_else(|| error.without_url().to_string()), is_final: false }
    })?;
    match reply.status() {
        status if status.is_success() => Ok(()),
        status => Err(SendError {
            message: format!("the reply is {status}"),
            is_final: !status.is_server_error()
                && ![StatusCode::TOO_MANY_REQUESTS, StatusCode::REQUEST_TIMEOUT].contains(&status),
        }),
    }
}

/// Returns a message in the format of Slack's incoming webhooks. Its text has no markup, so that subjects cannot mention or link anything.
fn slack_json(message: &AlertMessage) -> Value {
    let text = htmlize::escape_text(message.text());
    let mut json = json!({ "text": text, "mrkdwn": false, "unfurl_links": false, "unfurl_media": false });
    if let Some(blocks) = &message.slack_blocks {
        json["blocks"] = blocks.clone();
    }
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_url_is_refused_without_showing_it() {
        for bad in ["", "hooks.example/secret", "ftp://hooks.example/secret", "https://"] {
            let error = http_url("slack", &Secret(bad.to_owned())).unwrap_err();
            assert!(error.starts_with("slack is not a URL") && !error.contains("secret"), "{error}");
        }
        assert!(http_url("slack", &Secret("https://hooks.example/secret".to_owned())).is_ok());
    }

    #[test]
    fn a_page_cannot_mention_anybody_on_slack() {
        let message = AlertMessage {
            id: String::new(),
            at: tidemark_model::data::time::EventTime::EPOCH,
            title: "a & b".to_owned(),
            lines: vec!["/<!channel>: 7 views".to_owned()],
            json: Value::Null,
            html: None,
            slack_blocks: None,
        };
        assert_eq!(slack_json(&message)["text"], "a &amp; b\n/&lt;!channel&gt;: 7 views");
    }
}
