//! Ways in which events reach a cluster: one attempt to send a post, and its reply.

use crate::life::Checked;
use crate::life::calendar::{HOUR, SECOND, duration};
use crate::life::cluster::link;
use crate::life::members::url;
use crate::life::settings::keep_params;
use crate::life::traffic::Event;
use serde_json::{Value, json};
use tidemark_client::{Producer, ProducerConfig, ProducerParts};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1::ingest_client::IngestClient;
use tidemark_proto::v1::{self, event};
use tidemark_simulation::HostContext;
use tower::ServiceExt as _;

pub(crate) const DESKTOP: &str = "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0";
/// Error of the clock of a sender that gives `sent`.
const CLOCK_ERROR: i64 = -30 * HOUR;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Door {
    /// The Rust client.
    Blocks,
    /// gRPC, to a node.
    Rows,
    /// JSON, to a coordinator.
    Json(Identity, Times),
    Edge,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Identity {
    None,
    Key,
    Ids,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Times {
    Given,
    /// The times are those of a wrong clock, and the post has `sent`.
    Sent,
    Absent,
}

/// Events that are sent together. Each attempt sends the same bytes.
#[derive(Clone)]
pub(crate) struct Post {
    /// Source of the post's identities.
    pub(crate) number: usize,
    pub(crate) door: Door,
    pub(crate) events: Vec<Event>,
    /// Number of times that the post has each event.
    pub(crate) copies: usize,
    pub(crate) sealed_at: i64,
    /// Setting of the sender of blocks.
    pub(crate) keeps_page: bool,
}

impl Post {
    /// Sends the post to the member with this IP address. Returns the positions of the rejected events.
    pub(crate) async fn send(self, host: HostContext, member: String) -> Checked<Vec<usize>> {
        match self.door {
            Door::Blocks => self.send_blocks(&host, &member).await,
            Door::Rows => self.send_rows(&host, &member).await,
            Door::Json(identity, times) => {
                self.send_json(&host, &member, "/v1/events", identity, times).await
            }
            Door::Edge => self.send_json(&host, &member, "/v1/collect", Identity::Key, Times::Given).await,
        }
    }

    fn producer(&self) -> ProducerId {
        ProducerId::from_u128(self.number as u128 + 1)
    }

    fn rows(&self) -> Vec<v1::Event> {
        self.events.iter().flat_map(|event| std::iter::repeat_n(to_row(event), self.copies)).collect()
    }

    /// The outcome of blocks has no positions. So a post of several events counts as rejected if one of them is.
    async fn send_blocks(&self, host: &HostContext, node: &str) -> Checked<Vec<usize>> {
        let config = ProducerConfig {
            keep_params: keep_params(self.keeps_page),
            retry_for: duration(10 * SECOND),
            ..ProducerConfig::new(url(node))
        };
        let parts = ProducerParts { connect: host.connect(), seed: host.seed() };
        let mut producer = Producer::connect_with(config, self.producer(), parts).await.map_err(text)?;
        let outcome =
            producer.try_send(self.rows(), EventTime::from_unix_ms(self.sealed_at)).map_err(text)?.await;
        if !outcome.is_delivered() {
            return Err(format!("{outcome:?}"));
        }
        Ok(if outcome.rejected.is_empty() { Vec::new() } else { (0..self.events.len()).collect() })
    }

    async fn send_rows(&self, host: &HostContext, node: &str) -> Checked<Vec<usize>> {
        let batch = v1::EventBatch {
            producer: self.producer().to_wire(),
            seq: 1,
            sealed_at_ms: self.sealed_at,
            events: self.rows(),
        };
        let mut client = IngestClient::new(link(host, node));
        let mut acks = client.send_rows(futures::stream::iter([batch])).await.map_err(text)?.into_inner();
        let ack = acks.message().await.map_err(text)?.ok_or("no acknowledgement")?;
        match ack.refused {
            Some(refusal) => Err(format!("{refusal:?}")),
            None => Ok(ack.rejected.iter().map(|rejection| rejection.index as usize).collect()),
        }
    }

    async fn send_json(
        &self,
        host: &HostContext,
        member: &str,
        path: &str,
        identity: Identity,
        times: Times,
    ) -> Checked<Vec<usize>> {
        let mut events = Vec::new();
        for (position, event) in self.events.iter().enumerate() {
            let Event { site, url, time, kind, visitor, dimensions, values } = event;
            let mut json = json!({"url": url, "kind": kind, "visitor": visitor, "dimensions": dimensions, "values": values});
            if self.door != Door::Edge {
                json["site"] = json!(site);
            }
            if identity == Identity::Ids {
                json["id"] = json!(format!("event-{}-{position}", self.number));
            }
            match times {
                Times::Given => json["time"] = json!(time),
                Times::Sent => json["time"] = json!(time + CLOCK_ERROR),
                Times::Absent => {}
            }
            events.push(json);
        }
        let mut body = json!({"site": self.events[0].site, "events": events});
        if identity == Identity::Key {
            body["id"] = json!(format!("post-{}", self.number));
        }
        if times == Times::Sent {
            body["sent"] = json!(self.sealed_at + CLOCK_ERROR);
        }
        let body = tonic::body::Body::new(axum::body::Body::from(body.to_string()));
        let request = http::Request::post(path).header("user-agent", DESKTOP).body(body).unwrap();
        let (head, body) = link(host, member).oneshot(request).await.map_err(text)?.into_parts();
        let body = axum::body::to_bytes(axum::body::Body::new(body), usize::MAX).await.map_err(text)?;
        let reply: Value = serde_json::from_slice(&body).unwrap_or_default();
        if !head.status.is_success() {
            return Err(format!("{} {reply}", head.status));
        }
        let rejected = reply["rejected"].as_array().into_iter().flatten();
        Ok(rejected.map(|rejection| rejection["index"].as_u64().unwrap() as usize).collect())
    }
}

fn to_row(event: &Event) -> v1::Event {
    let dimensions = event
        .dimensions
        .iter()
        .map(|(&name, value)| event::DimensionsEntry { key: name.into(), value: value.clone().into() });
    let values = event.values.iter().map(|(&name, &value)| event::ValuesEntry { key: name.into(), value });
    v1::Event {
        site: event.site.clone().into(),
        url: event.url.clone().into(),
        time_ms: event.time,
        kind: event.kind.into(),
        visitor: event.visitor.clone().into(),
        dimensions: dimensions.collect(),
        values: values.collect(),
        ..v1::Event::default()
    }
}

pub(crate) fn text(error: impl std::fmt::Display) -> String {
    format!("{error:#}")
}
