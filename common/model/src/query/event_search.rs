//! Search for single events.

mod block;
mod newest;

pub use block::stored_event;
pub use newest::NewestEvents;

use crate::data::blocks::order::stored::SentId;
use crate::data::calendar::Calendar;
use crate::data::events::event::visitor_hash;
use crate::data::events::event_id::EventId;
use crate::data::schema::Schema;
use crate::data::time::EventTime;
use crate::data::web::canonical::KeepParams;
use crate::query::wire::{parse_field, parse_site};
use crate::query::{Field, Predicate, QueryError, SiteSelection, StoredUrls, limits};
use std::fmt;
use std::str::FromStr;
use tidemark_proto::v1;

/// Events of a reply if the request sets no limit.
pub const DEFAULT_EVENTS: usize = 100;
/// Largest limit.
pub const MAX_EVENTS: usize = 10_000;
const KIND: &str = "kind";

/// Valid search.
#[derive(Clone, Debug, PartialEq)]
pub struct EventSearch {
    /// Sites to search.
    pub site: SiteSelection,
    /// Start of the range.
    pub from: EventTime,
    /// End of the range, exclusive.
    pub to: EventTime,
    /// Conditions, all of which must hold.
    pub filters: Vec<(EventField, Predicate)>,
    /// Hashes of the visitor; empty for all visitors. A text can be a name and a hash.
    pub visitors: Vec<u64>,
    /// Id that the events were sent with.
    pub order: Option<SentId>,
    /// Only older events are found.
    pub before: Option<EventCursor>,
    /// Largest number of events.
    pub limit: usize,
}

/// Text of an event that conditions test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventField {
    /// The kind.
    Kind,
    /// A field that queries know as well.
    Query(Field),
}

/// Place of an event among all events: by time, and then by id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EventCursor {
    /// Time of the event in milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// Id of the event.
    pub id: EventId,
}

impl fmt::Display for EventCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.time_ms, self.id)
    }
}

impl FromStr for EventCursor {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let malformed = "is not a cursor: give `next` of the previous answer";
        let (time_ms, id) = text.split_once('-').ok_or(malformed)?;
        let time_ms = time_ms.parse().map_err(|_| malformed)?;
        let id = id.parse().map_err(|_| malformed)?;
        Ok(Self { time_ms, id })
    }
}

impl EventSearch {
    /// Checks a request. Relative times refer to `now`, and dates to the time zone of `calendar`.
    ///
    /// # Errors
    /// The first invalid field, and the values that would be valid.
    pub fn parse(
        wire: &v1::EventsRequest,
        schema: &Schema,
        calendar: &Calendar,
        now: EventTime,
    ) -> Result<Self, QueryError> {
        limits::check_search(wire)?;
        let time = |field: &str, text: &str| {
            EventTime::parse_in(text, now, calendar).map_err(|error| QueryError::new(field, error))
        };
        let from = if wire.from.is_empty() { "-1h" } else { &wire.from };
        let to = if wire.to.is_empty() { Ok(EventTime::MAX) } else { time("to", &wire.to) };
        let site = parse_site(&wire.site)?;
        if let SiteSelection::Several(_) = site {
            return Err(QueryError::new("site", "has several sites: give one for its single events"));
        }
        let from = time("from", from)?;
        let to = to?;
        if from >= to {
            return Err(QueryError::new("to", format!("{to} is not after from, {from}")));
        }
        let limit = match wire.limit as usize {
            0 => DEFAULT_EVENTS,
            limit @ 1..=MAX_EVENTS => limit,
            limit => {
                return Err(QueryError::new("limit", format!("{limit} is not between 1 and {MAX_EVENTS}")));
            }
        };
        let before = match wire.before.as_str() {
            "" => None,
            text => Some(text.parse().map_err(|error: &str| QueryError::new("before", error))?),
        };
        let filters = parse_filters(&wire.filters, schema)?;
        let order = match (wire.order.trim(), site.only()) {
            ("", _) => None,
            (id, Some(site)) => Some(SentId::new(site, id)),
            (_, None) => return Err(QueryError::new("order", "belongs to one site: name that site")),
        };
        Ok(Self { site, from, to, filters, visitors: visitors(&wire.visitor), order, before, limit })
    }

    /// Applies [`Predicate::match_urls`] to all conditions.
    pub fn match_urls(&mut self, keep: &KeepParams, stored: &StoredUrls) {
        for (field, predicate) in &mut self.filters {
            if let EventField::Query(field) = field {
                predicate.match_urls(field, &self.site, keep, stored);
            }
        }
    }

    /// Returns whether the time of an event is in the range, and not after the cursor.
    pub fn has_time(&self, time_ms: i64) -> bool {
        let is_after_cursor = self.before.is_some_and(|before| time_ms > before.time_ms);
        (self.from.as_unix_ms()..self.to.as_unix_ms()).contains(&time_ms) && !is_after_cursor
    }

    /// Returns whether the search includes an event of this visitor.
    pub fn has_visitor(&self, hash: u64) -> bool {
        self.visitors.is_empty() || self.visitors.contains(&hash)
    }

    /// Returns whether the event at `place` is older than the cursor.
    pub fn continues_at(&self, place: EventCursor) -> bool {
        self.before.is_none_or(|before| place < before)
    }
}

/// Returns the hashes that a text can stand for: the name that was sent with an event, or a hash.
fn visitors(text: &str) -> Vec<u64> {
    if text.is_empty() {
        return Vec::new();
    }
    let is_hash = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let hash = u64::from_str_radix(text, 16).ok().filter(|_| is_hash);
    hash.into_iter().chain([visitor_hash(text.as_bytes())]).collect()
}

fn parse_filters(
    filters: &[v1::Filter],
    schema: &Schema,
) -> Result<Vec<(EventField, Predicate)>, QueryError> {
    let parse = |(at, filter): (usize, &v1::Filter)| {
        let field = match filter.dimension.as_str() {
            KIND => EventField::Kind,
            name => EventField::Query(parse_field(name, schema, format!("filters[{at}].dimension"))?),
        };
        let mut predicate = Predicate::parse(filter);
        if let EventField::Query(field) = &field {
            predicate = predicate.map(|predicate| predicate.for_field(field));
        }
        Ok((field, predicate.map_err(|message| QueryError::new(format!("filters[{at}]"), message))?))
    };
    filters.iter().enumerate().map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(wire: v1::EventsRequest) -> Result<EventSearch, QueryError> {
        let now = EventTime::from_unix_ms(1_795_000_200_000);
        let wire = v1::EventsRequest { site: "example.com".into(), ..wire };
        EventSearch::parse(&wire, &Schema::default(), &Calendar::default(), now)
    }

    #[test]
    fn the_defaults_are_the_newest_hundred_events_of_an_hour() {
        let search = parse(v1::EventsRequest::default()).unwrap();
        assert_eq!((search.from.as_unix_ms(), search.to), (1_794_996_600_000, EventTime::MAX));
        assert_eq!((search.limit, search.has_visitor(7), search.before), (DEFAULT_EVENTS, true, None));
    }

    #[test]
    fn a_visitor_is_a_name_or_a_hash() {
        let visitors = |text: &str| {
            parse(v1::EventsRequest { visitor: text.into(), ..v1::EventsRequest::default() })
                .unwrap()
                .visitors
        };
        assert_eq!(visitors("ann"), [visitor_hash(b"ann")]);
        assert_eq!(visitors("00000000000000ff"), [255, visitor_hash(b"00000000000000ff")]);
    }

    #[test]
    fn errors_name_the_field() {
        let default = v1::EventsRequest::default;
        let filter =
            v1::Filter { dimension: "devise".into(), r#in: vec!["x".into()], ..v1::Filter::default() };
        for (wire, field) in [
            (v1::EventsRequest { from: "soon".into(), ..default() }, "from"),
            (v1::EventsRequest { to: "-2h".into(), ..default() }, "to"),
            (v1::EventsRequest { limit: 10_001, ..default() }, "limit"),
            (v1::EventsRequest { before: "7".into(), ..default() }, "before"),
            (v1::EventsRequest { filters: vec![filter], ..default() }, "filters[0].dimension"),
        ] {
            assert_eq!(parse(wire).unwrap_err().field, field);
        }
    }

    #[test]
    fn a_cursor_is_read_as_it_is_written() {
        let cursor = EventCursor { time_ms: 1_795_000_200_000, id: EventId::from_u128(7) };
        assert_eq!(cursor.to_string().parse(), Ok(cursor));
    }
}
