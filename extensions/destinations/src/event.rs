//! Archived events.

use serde_json::Value;
use std::borrow::Cow;
use std::fmt;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::events::event_id;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;
use xxhash_rust::xxh3::Xxh3;

/// Id of an event, the same each time that the event is exported, and the same that `tidemark events` shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct EventId(u128);

impl EventId {
    pub(crate) fn of(block: &v1::Block, bucket: BucketStart, position: u32) -> Self {
        // Archived blocks have valid producers.
        let producer = ProducerId::from_wire(&block.producer).unwrap_or(ProducerId::from_u128(0));
        Self(event_id::EventId::of((producer, block.shard, block.seq), bucket, position).as_u128())
    }

    /// Returns one of `parts` numbers, always the same for an event.
    pub(crate) const fn part(self, parts: usize) -> usize {
        (self.0 % parts as u128) as usize
    }

    /// Returns the id of a batch of events: equal batches have the same.
    pub(crate) fn of_batch(events: impl Iterator<Item = Self>) -> Self {
        let mut hash = Xxh3::new();
        for Self(id) in events {
            hash.update(&id.to_be_bytes());
        }
        Self(hash.digest128())
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct ArchivedEvent {
    pub(crate) id: EventId,
    pub(crate) fields: v1::Event,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Field {
    Id,
    Time,
    Site,
    Url,
    Kind,
    /// Hash of the visitor. It is personal data.
    Visitor,
    /// JSON of the sender.
    Properties,
    Dimension(String),
    Value(String),
}

impl Field {
    /// Fields that every event has, by name.
    pub(crate) const FIXED: [(&'static str, Self); 7] = [
        ("id", Self::Id),
        ("time", Self::Time),
        ("site", Self::Site),
        ("url", Self::Url),
        ("kind", Self::Kind),
        ("visitor", Self::Visitor),
        ("properties", Self::Properties),
    ];
}

impl ArchivedEvent {
    pub(crate) fn time(&self) -> EventTime {
        EventTime::from_unix_ms(self.fields.time_ms)
    }

    /// Returns the text of a field; `None` if it is not set. Values are numbers, so they have no text.
    pub(crate) fn text(&self, field: &Field) -> Option<Cow<'_, str>> {
        let dimensions = &self.fields.dimensions;
        match field {
            Field::Id => Some(self.id.to_string().into()),
            Field::Time => Some(self.time().to_string().into()),
            Field::Site => Some(text(&self.fields.site).into()),
            Field::Url => Some(text(&self.fields.url).into()),
            Field::Kind => Some(text(&self.fields.kind).into()),
            Field::Visitor => {
                (self.fields.visitor_hash != 0).then(|| format!("{:016x}", self.fields.visitor_hash).into())
            }
            Field::Dimension(name) => {
                let set = dimensions.iter().find(|set| set.key == name.as_bytes());
                set.map(|set| text(&set.value).into())
            }
            Field::Properties => {
                (!self.fields.properties.is_empty()).then(|| text(&self.fields.properties).into())
            }
            Field::Value(_) => None,
        }
    }

    pub(crate) fn properties(&self) -> Option<Value> {
        // Blocks have only valid JSON.
        serde_json::from_slice(&self.fields.properties).ok()
    }

    pub(crate) fn value(&self, name: &str) -> Option<i64> {
        self.fields.values.iter().find(|set| set.key == name.as_bytes()).map(|set| set.value)
    }
}

/// Returns a text of the archive, which has only valid UTF-8.
pub(crate) fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap_or_default()
}
