//! Datadog: a metric with the counts of events.
//!
//! The request follows the pages *Submit metrics*, *Historical Metrics Ingestion* and *Getting started with tags* of Datadog's documentation.
//!
//! The metric `tidemark.events` has a point for each bucket, at the start of the bucket. The mapping gives the tags. Datadog keeps the last value
//! of a time and its tags, so a repetition changes nothing. A bucket can have several commits, each with other events: the tag `commit` keeps
//! their counts apart, and sums include all of them.

use crate::batch::{Batch, BatchLimits};
use crate::destination::{Destination, SendError};
use crate::event::{ArchivedEvent, Field};
use crate::mapping::Mapping;
use crate::secret::Secret;
use crate::services::http;
use reqwest::StatusCode;
use reqwest::header::CONTENT_TYPE;
use serde_json::{Value, json};
use tidemark_model::data::time::{BUCKET_SECONDS, EventTime};
use url::Url;

/// Address of the site US1.
pub(crate) const ADDRESS: &str = "https://api.datadoghq.com";
const METRIC: &str = "tidemark.events";
/// The type "count" on the wire.
const COUNT: u32 = 1;
/// The documentation allows 512,000 bytes. The frame of a request needs the rest.
const MAX_REQUEST_BYTES: usize = 500_000;
/// Longest tag in characters.
const TAG_CHARS: usize = 200;

#[derive(Debug)]
pub(crate) struct Datadog {
    client: reqwest::Client,
    series: Url,
    key: Secret,
    mapping: Mapping,
}

impl Datadog {
    /// Creates a destination. `key` is an API key.
    ///
    /// # Errors
    /// If the address cannot be used.
    pub(crate) fn new(address: &Url, key: Secret, mapping: Mapping) -> Result<Self, String> {
        let series = address.join("/api/v2/series").map_err(|error| error.to_string())?;
        Ok(Self { client: http::client()?, series, key, mapping })
    }

    async fn post(&self, series: &[Value], now: EventTime) -> Result<(), SendError> {
        let request = self
            .client
            .post(self.series.clone())
            .header("DD-API-KEY", self.key.expose())
            .header(CONTENT_TYPE, "application/json")
            .body(json!({ "series": series }).to_string());
        let reply = http::send(request, now).await?;
        match reply.status {
            StatusCode::ACCEPTED => Ok(()),
            // A part of the counts would replace the others.
            StatusCode::PAYLOAD_TOO_LARGE => {
                Err(SendError::unavailable("the service refuses the size of a request"))
            }
            _ => Err(reply.into_error()),
        }
    }
}

/// Returns a tag as Datadog stores it: in lower case, with an underscore for each run of special characters, and cut.
///
/// Different texts can become one tag. Their events are then counted together, because Datadog keeps only the last of two counts.
fn stored_tag(tag: &str) -> String {
    let mut stored = String::new();
    for letter in tag.chars().take(TAG_CHARS).flat_map(char::to_lowercase) {
        if letter.is_alphanumeric() || ":./-".contains(letter) {
            stored.push(letter);
        } else if !stored.ends_with('_') {
            stored.push('_');
        }
    }
    stored.truncate(stored.trim_end_matches('_').len());
    stored
}

#[async_trait::async_trait]
impl Destination for Datadog {
    fn limits(&self) -> BatchLimits {
        BatchLimits { events: usize::MAX, bytes: usize::MAX }
    }

    fn wants_counts(&self) -> bool {
        true
    }

    /// Encodes the tags of an event.
    fn encode(&self, event: &ArchivedEvent) -> Vec<u8> {
        let tags = if self.mapping.is_empty() {
            [("site", Field::Site), ("kind", Field::Kind)]
                .into_iter()
                .filter_map(|(name, field)| Some((name.to_owned(), event.text(&field)?.into())))
                .collect()
        } else {
            self.mapping.object(event)
        };
        let tag = |(name, value): (String, Value)| {
            let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            stored_tag(&format!("{name}:{value}"))
        };
        json!(tags.into_iter().map(tag).collect::<Vec<_>>()).to_string().into_bytes()
    }

    async fn send(&self, batch: &Batch, now: EventTime) -> Result<u64, SendError> {
        let timestamp = batch.segment.name.bucket.as_unix_seconds();
        let mut series = Vec::new();
        let mut bytes = 0;
        for record in &batch.records {
            let mut tags: Vec<String> = serde_json::from_slice(&record.body).unwrap_or_default();
            tags.push(format!("commit:{}", batch.segment.commit));
            let one = json!({
                "metric": METRIC, "type": COUNT, "interval": BUCKET_SECONDS, "tags": tags,
                "points": [{ "timestamp": timestamp, "value": record.count }],
            });
            let size = one.to_string().len() + 1;
            if bytes + size > MAX_REQUEST_BYTES {
                self.post(&std::mem::take(&mut series), now).await?;
                bytes = 0;
            }
            bytes += size;
            series.push(one);
        }
        self.post(&series, now).await.map(|()| 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::segment_events::tests::event;
    use std::collections::BTreeMap;
    use tidemark_model::data::schema::Schema;

    #[test]
    fn tags_have_the_form_that_datadog_gives_them() {
        for (tag, stored) in [
            ("kind:Signup", "kind:signup"),
            ("page:/a~b", "page:/a_b"),
            ("page:/%C3%BCber-uns/?a=1", "page:/_c3_bcber-uns/_a_1"),
            ("title:Straße  &  Verkehr!", "title:straße_verkehr"),
            ("title:東京.jp", "title:東京.jp"),
        ] {
            assert_eq!(stored_tag(tag), stored);
        }
        assert_eq!(stored_tag(&"x".repeat(300)).len(), TAG_CHARS);
    }

    #[test]
    fn events_whose_tags_datadog_takes_for_the_same_are_counted_together() {
        let tags =
            BTreeMap::from([("kind", "kind"), ("page", "url")].map(|(a, b)| (a.to_owned(), b.to_owned())));
        let mapping = Mapping::parse(&tags, &Schema::default()).unwrap();
        let datadog = Datadog::new(&ADDRESS.parse().unwrap(), Secret::of("key"), mapping).unwrap();
        let encode = |url, kind| datadog.encode(&event(url, kind, &[]));
        assert_eq!(encode("/a~b", "Signup"), encode("/a_b", "signup"));
        assert_ne!(encode("/a/b", "signup"), encode("/a_b", "signup"));
    }
}
