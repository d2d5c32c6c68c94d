//! Event of a log line.

use bytes::Bytes;
use std::borrow::Cow;
use std::net::IpAddr;
use tidemark_model::data::web::visits;
use tidemark_proto::v1::{self, event};

/// Request from a log line. Borrows from the line if possible.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEvent<'a> {
    /// Time in milliseconds since the Unix epoch; the line's time zone is applied.
    pub time_ms: i64,
    /// False if the line's time has no time zone.
    pub has_zone: bool,
    /// Virtual host, perhaps with a port. Empty if the log does not have it.
    pub host: Cow<'a, [u8]>,
    /// Path or absolute URL as the line has it, neither decoded nor normalized.
    pub url: Cow<'a, [u8]>,
    /// `view` if a person looked at a page, otherwise [`OTHER_REQUEST`](tidemark_model::data::events::event::OTHER_REQUEST).
    pub kind: &'static str,
    /// Hash of the visitor, never 0. Equal for lines with the same client address and user agent.
    pub visitor_hash: u64,
    /// Dimensions by name, each name at most once, in a fixed order.
    pub dimensions: Vec<(&'static str, Cow<'a, [u8]>)>,
    /// Address of the client, if it is from a private network.
    pub private_client: Option<IpAddr>,
    /// Values by name: `bytes`, and `load_ms` in milliseconds if the line has a duration.
    pub values: Vec<(&'static str, i64)>,
}

impl<'a> LogEvent<'a> {
    pub(super) fn new(time_ms: i64, url: Cow<'a, [u8]>, visitor_hash: u64) -> Self {
        // Capacity for every dimension that a format has.
        let dimensions = Vec::with_capacity(12);
        let values = Vec::with_capacity(2);
        Self {
            time_ms,
            has_zone: true,
            host: Cow::default(),
            url,
            kind: "view",
            visitor_hash,
            private_client: None,
            dimensions,
            values,
        }
    }

    /// Returns the value of a dimension, if the line has it.
    pub fn dimension(&self, name: &str) -> Option<&[u8]> {
        self.dimensions.iter().find(|(key, _)| *key == name).map(|(_, value)| value.as_ref())
    }

    /// Returns a value by name, if the line has it.
    pub fn value(&self, name: &str) -> Option<i64> {
        self.values.iter().find(|(key, _)| *key == name).map(|&(_, value)| value)
    }

    /// Returns the event as a protobuf message for `site`, with room for what its log and its visit add.
    pub fn to_event(&self, site: &Bytes) -> v1::Event {
        // All texts share one allocation.
        let mut texts = Vec::with_capacity(
            self.url.len() + self.dimensions.iter().map(|(_, value)| value.len()).sum::<usize>(),
        );
        for (_, value) in &self.dimensions {
            texts.extend_from_slice(value);
        }
        texts.extend_from_slice(&self.url);
        let mut texts = Bytes::from(texts);
        let mut dimensions = Vec::with_capacity(self.dimensions.len() + 1 + visits::DIMENSIONS);
        dimensions.extend(self.dimensions.iter().map(|(name, value)| event::DimensionsEntry {
            key: Bytes::from_static(name.as_bytes()),
            value: texts.split_to(value.len()),
        }));
        let mut values = Vec::with_capacity(self.values.len() + visits::VALUES);
        let entry = |&(name, value): &(&'static str, i64)| event::ValuesEntry {
            key: Bytes::from_static(name.as_bytes()),
            value,
        };
        values.extend(self.values.iter().map(entry));
        v1::Event {
            site: site.clone(),
            url: texts,
            time_ms: self.time_ms,
            kind: Bytes::from_static(self.kind.as_bytes()),
            visitor: Bytes::new(),
            visitor_hash: self.visitor_hash,
            dimensions,
            values,
            ..v1::Event::default()
        }
    }

    pub(super) fn into_owned(self) -> LogEvent<'static> {
        let owned = |value: Cow<'_, [u8]>| Cow::Owned(value.into_owned());
        LogEvent {
            time_ms: self.time_ms,
            has_zone: self.has_zone,
            host: owned(self.host),
            url: owned(self.url),
            kind: self.kind,
            visitor_hash: self.visitor_hash,
            private_client: self.private_client,
            dimensions: self.dimensions.into_iter().map(|(name, value)| (name, owned(value))).collect(),
            values: self.values,
        }
    }

    pub(super) fn set(&mut self, name: &'static str, value: impl Into<Cow<'a, [u8]>>) {
        self.dimensions.push((name, value.into()));
    }
}
