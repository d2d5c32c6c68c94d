//! Events with borrowed texts, as the input of splitting.
//!
//! Decoding copies nothing. It gives the result of a protobuf decoder, except that it trims white space around names. `split` validates the fields, including
//! their UTF-8.

use crate::data::wire::{key, skip, take_bytes, take_varint};
use bytes::Bytes;
use prost::encoding::WireType;
use tidemark_proto::v1;
use tidemark_proto::v1::Reason;

/// Event with borrowed fields. It is reused for all events of a batch, so decoding rarely allocates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventRef<'a> {
    /// Bytes as received, which may not be valid UTF-8. The same applies to all other texts.
    pub site: &'a [u8],
    /// Path or absolute URL.
    pub url: &'a [u8],
    /// Time in milliseconds since the Unix epoch; 0 means "when the batch was sealed".
    pub time_ms: i64,
    /// Empty means "view".
    pub kind: &'a [u8],
    /// Name of the visitor. Empty if `visitor_hash` is set, or if there is no visitor.
    pub visitor: &'a [u8],
    /// Hash of the visitor; 0 means "no visitor".
    pub visitor_hash: u64,
    /// Pairs of name and text, in the order of the event. A name may occur twice.
    pub dimensions: Vec<(&'a [u8], &'a [u8])>,
    /// Pairs of name and number, in the order of the event. A name may occur twice.
    pub values: Vec<(&'a [u8], i64)>,
    /// Id that makes retries idempotent; empty if the event has none.
    pub id: &'a [u8],
    /// JSON that is kept with the raw event; empty if the event has none.
    pub properties: &'a [u8],
    /// True if the id names an order; `None` if the sender does not say.
    pub order: Option<bool>,
    /// A [`v1::OrderSender`].
    pub order_sender: i32,
}

impl<'a> EventRef<'a> {
    /// Borrows the fields of an event.
    pub fn of(event: &'a v1::Event) -> Self {
        let mut borrowed = Self::default();
        borrowed.borrow_fields(event);
        borrowed
    }

    /// Decodes an event into this one.
    ///
    /// # Errors
    /// `unreadable` if the bytes are not an `Event`. The fields are then incomplete.
    pub fn read(&mut self, encoded: &'a [u8]) -> Result<(), Reason> {
        self.try_read(encoded).ok_or(Reason::Unreadable)
    }

    /// Returns an empty event that reuses the lists of this one.
    fn cleared(&mut self) -> Self {
        let mut dimensions = std::mem::take(&mut self.dimensions);
        let mut values = std::mem::take(&mut self.values);
        dimensions.clear();
        values.clear();
        Self { dimensions, values, ..Self::default() }
    }

    fn try_read(&mut self, mut input: &'a [u8]) -> Option<()> {
        *self = self.cleared();
        while !input.is_empty() {
            match take_varint(&mut input)? {
                SITE => self.site = take_bytes(&mut input)?,
                URL => self.url = take_bytes(&mut input)?,
                TIME_MS => self.time_ms = take_varint(&mut input)? as i64,
                KIND => self.kind = trimmed(take_bytes(&mut input)?),
                VISITOR => self.visitor = take_bytes(&mut input)?,
                VISITOR_HASH => {
                    let (bytes, rest) = input.split_first_chunk()?;
                    (self.visitor_hash, input) = (u64::from_le_bytes(*bytes), rest);
                }
                DIMENSIONS => self.dimensions.push(dimension(take_bytes(&mut input)?)?),
                VALUES => self.values.push(value(take_bytes(&mut input)?)?),
                ID => self.id = take_bytes(&mut input)?,
                PROPERTIES => self.properties = take_bytes(&mut input)?,
                ORDER => self.order = Some(take_varint(&mut input)? != 0),
                ORDER_SENDER => self.order_sender = take_varint(&mut input)? as i32,
                other => skip(other, 12, &mut input)?,
            }
        }
        Some(())
    }

    /// Replaces all fields by those of an event.
    fn borrow_fields(&mut self, event: &'a v1::Event) {
        let v1::Event { site, url, kind, visitor, dimensions, values, id, properties, .. } = event;
        let v1::Event { time_ms, visitor_hash, order, order_sender, .. } = *event;
        let kind = trimmed(kind);
        *self = Self {
            site,
            url,
            time_ms,
            kind,
            visitor,
            visitor_hash,
            id,
            properties,
            order,
            order_sender,
            ..self.cleared()
        };
        self.dimensions.extend(dimensions.iter().map(|entry| (trimmed(&entry.key), trimmed(&entry.value))));
        self.values.extend(values.iter().map(|entry| (trimmed(&entry.key), entry.value)));
    }
}

/// Trims a name. People and spreadsheets leave white space around names, where it is invisible.
fn trimmed(text: &[u8]) -> &[u8] {
    let is_visible = |byte: Option<&u8>| byte.is_none_or(u8::is_ascii_graphic);
    if is_visible(text.first()) && is_visible(text.last()) {
        return text;
    }
    std::str::from_utf8(text).map_or(text, |text| text.trim().as_bytes())
}

const SITE: u64 = key(1, WireType::LengthDelimited);
const URL: u64 = key(2, WireType::LengthDelimited);
const TIME_MS: u64 = key(3, WireType::Varint);
const KIND: u64 = key(4, WireType::LengthDelimited);
const VISITOR: u64 = key(5, WireType::LengthDelimited);
const VISITOR_HASH: u64 = key(6, WireType::SixtyFourBit);
const DIMENSIONS: u64 = key(7, WireType::LengthDelimited);
const VALUES: u64 = key(8, WireType::LengthDelimited);
const ID: u64 = key(9, WireType::LengthDelimited);
const PROPERTIES: u64 = key(10, WireType::LengthDelimited);
const ORDER: u64 = key(11, WireType::Varint);
const ORDER_SENDER: u64 = key(12, WireType::Varint);
/// Fields of an entry in `dimensions` and `values`, as in every protobuf map.
const NAME: u64 = key(1, WireType::LengthDelimited);
const TEXT: u64 = key(2, WireType::LengthDelimited);
const NUMBER: u64 = key(2, WireType::Varint);

/// Reads the site of an encoded event, and skips all other fields. `None` if the bytes are malformed.
pub fn site_of(encoded: &[u8]) -> Option<&[u8]> {
    let mut input: &[u8] = encoded;
    let mut site: &[u8] = &[];
    while !input.is_empty() {
        match take_varint(&mut input)? {
            SITE => site = take_bytes(&mut input)?,
            other => skip(other, 1, &mut input)?,
        }
    }
    Some(site)
}

/// Returns bytes of an event as text.
///
/// # Errors
/// `invalid_utf8` if they are not valid UTF-8.
pub(crate) fn as_text(bytes: &[u8]) -> Result<&str, Reason> {
    std::str::from_utf8(bytes).map_err(|_| Reason::InvalidUtf8)
}

pub(crate) trait AsEventRef {
    /// Reads this event into `event`.
    ///
    /// # Errors
    /// `unreadable` if the event cannot be decoded.
    fn read_into<'a>(&'a self, event: &mut EventRef<'a>) -> Result<(), Reason>;
}

/// Encoded event.
impl AsEventRef for Bytes {
    fn read_into<'a>(&'a self, event: &mut EventRef<'a>) -> Result<(), Reason> {
        event.read(self)
    }
}

impl AsEventRef for v1::Event {
    fn read_into<'a>(&'a self, event: &mut EventRef<'a>) -> Result<(), Reason> {
        event.borrow_fields(self);
        Ok(())
    }
}

fn dimension(mut input: &[u8]) -> Option<(&[u8], &[u8])> {
    let (mut name, mut text): (&[u8], &[u8]) = Default::default();
    while !input.is_empty() {
        match take_varint(&mut input)? {
            NAME => name = take_bytes(&mut input)?,
            TEXT => text = take_bytes(&mut input)?,
            other => skip(other, 2, &mut input)?,
        }
    }
    Some((trimmed(name), trimmed(text)))
}

fn value(mut input: &[u8]) -> Option<(&[u8], i64)> {
    let (mut name, mut value): (&[u8], i64) = Default::default();
    while !input.is_empty() {
        match take_varint(&mut input)? {
            NAME => name = take_bytes(&mut input)?,
            NUMBER => value = take_varint(&mut input)? as i64,
            other => skip(other, 2, &mut input)?,
        }
    }
    Some((trimmed(name), value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use prost::Message as _;
    use tidemark_proto::v1::event::{DimensionsEntry, ValuesEntry};

    prop_compose! {
            fn any_event()(
                texts in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..200), 6),
                time_ms: i64,
                visitor_hash: u64,
                dimensions in prop::collection::vec((prop::collection::vec(any::<u8>(), 0..5), "[a-z]{0,9}"), 0..4),
                values in prop::collection::vec(("[a-z]{0,3}", any::<i64>()), 0..4),
            ) -> v1::Event {
                let [site, url, kind, visitor, id, properties] = [0, 1, 2, 3, 4, 5].map(|at| texts[at].clone().into());
                let dimensions = dimensions.into_iter();
                let dimensions = dimensions.map(|(key, value)| DimensionsEntry { key: key.into(), value: value.into() });
                let values = values.into_iter().map(|(key, value)| ValuesEntry { key: key.into(), value });
                v1::Event {
    order: None, order_sender: 0,
                    site, url, kind, visitor, time_ms, visitor_hash, id, properties,
                    dimensions: dimensions.collect(),
                    values: values.collect(),
                }
            }
        }

    /// Checks that the result is the same as that of prost.
    fn read_as_prost_reads(encoded: &[u8]) -> Result<(), TestCaseError> {
        let decoded = v1::Event::decode(encoded);
        let mut event_ref = EventRef::default();
        let mut borrowed = EventRef::default();
        let outcome = event_ref.read(encoded);
        match &decoded {
            Err(_) => prop_assert_eq!(outcome, Err(Reason::Unreadable)),
            Ok(event) => {
                prop_assert_eq!(event.read_into(&mut borrowed), Ok(()));
                prop_assert_eq!(site_of(encoded), Some(event_ref.site));
                prop_assert_eq!((outcome, event_ref), (Ok(()), borrowed));
            }
        }
        Ok(())
    }

    proptest! {
        #[test]
        fn encoded_events_decode_as_with_prost(event in any_event(), again in any_event()) {
            let bytes = event.encode_to_vec();
            read_as_prost_reads(&bytes)?;
            // If a field occurs twice, the last one counts, and lists are continued.
            read_as_prost_reads(&[bytes, again.encode_to_vec()].concat())?;
        }

        #[test]
        fn broken_and_unknown_fields_decode_as_with_prost(
            event in any_event(),
            at in any::<prop::sample::Index>(),
            put in prop::collection::vec(any::<u8>(), 0..4),
            cut in 0..4_usize,
        ) {
            let mut bytes = event.encode_to_vec();
            let at = at.index(bytes.len() + 1);
            bytes.splice(at..(at + cut).min(bytes.len()), put);
            read_as_prost_reads(&bytes)?;
        }

        #[test]
        fn arbitrary_bytes_decode_as_with_prost(bytes in prop::collection::vec(0..90_u8, 0..12)) {
            read_as_prost_reads(&bytes)?;
        }
    }

    #[test]
    fn names_lose_the_white_space_around_them_and_other_texts_keep_it() {
        let sent = v1::Event {
            kind: " purchase\t".into(),
            visitor: " ann ".into(),
            dimensions: vec![DimensionsEntry {
                key: " section ".into(),
                value: "\u{a0}Über uns \u{3000}".into(),
            }],
            values: vec![ValuesEntry { key: "bytes ".into(), value: 5 }],
            ..v1::Event::default()
        };
        let event = EventRef::of(&sent);
        assert_eq!((event.kind, event.visitor), (&b"purchase"[..], &b" ann "[..]));
        assert_eq!(event.dimensions, [(&b"section"[..], "Über uns".as_bytes())]);
        assert_eq!(event.values, [(&b"bytes"[..], 5)]);
        assert_eq!(trimmed(b" \xff "), b" \xff ", "no text");
    }

    #[test]
    fn a_reused_event_has_no_fields_of_the_previous_one() {
        let full = v1::Event {
            site: "a.example".into(),
            visitor_hash: 9,
            id: "order 1".into(),
            properties: "7".into(),
            order: Some(false),
            order_sender: 2,
            dimensions: vec![DimensionsEntry { key: "device".into(), value: "tv".into() }],
            values: vec![ValuesEntry { key: "bytes".into(), value: 5 }],
            ..v1::Event::default()
        };
        let bytes = full.encode_to_vec();
        let mut event = EventRef::default();
        event.read(&bytes).expect("an event");
        event.read(&[]).expect("an event of nothing");
        assert_eq!(event, EventRef::default());
        full.read_into(&mut event).expect("an event");
        let nothing = v1::Event::default();
        nothing.read_into(&mut event).expect("an event of nothing");
        assert_eq!(event, EventRef::default());
    }
}
