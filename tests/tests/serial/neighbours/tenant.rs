//! Requests of one site, through every door.

use super::cluster::SharedCluster;
use reqwest::{Method, RequestBuilder, Response};
use serde_json::{Value, json};
use std::time::Duration;
use tidemark_client::{Producer, ProducerConfig, ProducerParts, open};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1::ingest_client::IngestClient;
use tidemark_proto::v1::{self, RefusalReason, event};
use tidemark_tests::clusters::processes::run;
use tokio::time::{Instant, sleep};

const BROWSER: &str = "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0";
/// Time within which a retry must succeed after a 429.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);
pub(super) const PAUSE: Duration = Duration::from_millis(25);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Door {
    Plain,
    Key,
    Numbered,
    Ids,
    Edge,
    /// gRPC, to a node.
    Rows,
    /// The Rust client.
    Blocks,
    Log,
}

impl Door {
    pub(super) const ALL: [Self; 8] =
        [Self::Plain, Self::Key, Self::Numbered, Self::Ids, Self::Edge, Self::Rows, Self::Blocks, Self::Log];
}

/// Events in JSON, without their site.
#[derive(Clone)]
pub(super) struct Post {
    pub(super) door: Door,
    /// Source of the producer, the key and the ids.
    pub(super) identity: u64,
    pub(super) events: Vec<Value>,
    pub(super) sealed_at: EventTime,
}

impl Post {
    pub(super) fn event_id(&self, position: usize) -> String {
        format!("order-{}-{position}", self.identity)
    }

    fn producer(&self) -> ProducerId {
        ProducerId::from_u128(self.identity.into())
    }
}

pub(super) struct Tenant<'a> {
    pub(super) cluster: &'a SharedCluster,
    pub(super) site: String,
    pub(super) token: &'a str,
    pub(super) http: reqwest::Client,
}

/// Sends a request, and repeats it after a 429.
pub(super) async fn send_patiently(request: RequestBuilder) -> Response {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let reply = request.try_clone().unwrap().send().await.unwrap();
        if reply.status() != 429 || Instant::now() > deadline {
            return reply;
        }
        sleep(PAUSE).await;
    }
}

impl Tenant<'_> {
    pub(super) fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.http
            .request(method, format!("https://{}{path}", self.cluster.coordinator))
            .bearer_auth(self.token)
    }

    pub(super) fn get(&self, route: &str, parameters: &str) -> RequestBuilder {
        self.request(Method::GET, &format!("{route}?site={}&{parameters}", self.site))
    }

    /// Returns the reply as text.
    pub(super) async fn send(&self, post: &Post) -> String {
        match post.door {
            Door::Rows => self.send_rows(post).await,
            Door::Blocks => self.send_blocks(post).await,
            Door::Log => self.import(post).await,
            _ => {
                let reply = send_patiently(self.json_request(post)).await;
                format!("{} {}", reply.status(), reply.text().await.unwrap())
            }
        }
    }

    pub(super) fn json_request(&self, post: &Post) -> RequestBuilder {
        let mut body = json!({ "site": self.site, "events": post.events });
        let mut path = "/v1/events".to_owned();
        match post.door {
            Door::Key | Door::Edge => body["id"] = json!(format!("post-{}", post.identity)),
            Door::Numbered => path += &format!("?producer={:032x}&seq=1", post.identity),
            Door::Ids => {
                for position in 0..post.events.len() {
                    body["events"][position]["id"] = json!(post.event_id(position));
                }
            }
            _ => {}
        }
        let request = match post.door {
            Door::Edge => self.http.post(format!("http://{}/v1/collect", self.cluster.edge)),
            _ => self.request(Method::POST, &path),
        };
        request.header("user-agent", BROWSER).body(body.to_string())
    }

    fn node(&self, post: &Post) -> String {
        format!("https://{}", self.cluster.nodes[post.identity as usize % self.cluster.nodes.len()])
    }

    async fn send_rows(&self, post: &Post) -> String {
        let batch = v1::EventBatch {
            producer: post.producer().to_wire(),
            seq: 1,
            sealed_at_ms: post.sealed_at.as_unix_ms(),
            events: self.rows(post),
        };
        let link = open(&self.node(post), &self.cluster.secured.dial_with(Some(self.token))).await.unwrap();
        let mut client = IngestClient::new(link);
        let deadline = Instant::now() + PATIENCE;
        loop {
            let mut acks =
                client.send_rows(futures::stream::iter([batch.clone()])).await.unwrap().into_inner();
            let ack = acks.message().await.unwrap().unwrap();
            let is_busy =
                ack.refused.as_ref().is_some_and(|refusal| refusal.reason() == RefusalReason::Overloaded);
            if !is_busy || Instant::now() > deadline {
                return format!("{ack:?}");
            }
            sleep(PAUSE).await;
        }
    }

    async fn send_blocks(&self, post: &Post) -> String {
        let connect = std::sync::Arc::new(self.cluster.secured.dial_with(Some(self.token)));
        let parts = ProducerParts { connect, seed: post.identity };
        let config =
            ProducerConfig { retry_for: PATIENCE, timeout: PATIENCE, ..ProducerConfig::new(self.node(post)) };
        let mut producer = Producer::connect_with(config, post.producer(), parts).await.unwrap();
        format!("{:?}", producer.try_send(self.rows(post), post.sealed_at).unwrap().await)
    }

    fn rows(&self, post: &Post) -> Vec<v1::Event> {
        let mut rows = Vec::new();
        for event in &post.events {
            let dimensions = event["dimensions"].as_object().into_iter().flatten();
            let values = event["values"].as_object().into_iter().flatten();
            rows.push(v1::Event {
                site: self.site.clone().into(),
                url: text(&event["url"]).into(),
                kind: text(&event["kind"]).into(),
                visitor: text(&event["visitor"]).into(),
                time_ms: event["time"].as_i64().unwrap(),
                dimensions: dimensions
                    .map(|(name, value)| event::DimensionsEntry {
                        key: name.clone().into(),
                        value: text(value).into(),
                    })
                    .collect(),
                values: values
                    .map(|(name, value)| event::ValuesEntry {
                        key: name.clone().into(),
                        value: value.as_i64().unwrap(),
                    })
                    .collect(),
                ..v1::Event::default()
            });
        }
        rows
    }

    async fn import(&self, post: &Post) -> String {
        let folder = self.cluster.secured.folder().display();
        let site = &self.site;
        let log = format!("{folder}/{site}-{}.log", post.identity);
        let mut lines = String::new();
        for event in &post.events {
            let time = EventTime::from_unix_ms(event["time"].as_i64().unwrap());
            let line = json!({
                "time_iso8601": time.to_string(), "remote_addr": "192.0.2.1", "request_method": "GET",
                "request_uri": event["url"], "status": 200, "http_user_agent": BROWSER,
            });
            lines += &format!("{line}\n");
        }
        std::fs::write(&log, lines).unwrap();
        let command_line = format!(
            "import {log} --site {site} --node {} --state {log}.state --ca {folder}/certs/ca.crt --token-file {folder}/{site} \
             --visitor-key sixteen-random-characters",
            self.node(post)
        );
        let output = run(&Vec::from_iter(command_line.split_whitespace())).await;
        if output.status.success() { "imported".to_owned() } else { format!("{output:?}") }
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
