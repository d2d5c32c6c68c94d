//! Incident: the time during which a subject has far more or far fewer views than usual.

use std::fmt;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use xxhash_rust::xxh3::Xxh3;

const HOUR_MS: i64 = 3_600_000;

/// Direction of an incident.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Direction {
    /// Far more views than usual.
    More,
    /// Far fewer views than usual.
    Fewer,
}

impl Direction {
    /// Returns the name in messages.
    pub const fn name(self) -> &'static str {
        match self {
            Self::More => "more",
            Self::Fewer => "fewer",
        }
    }
}

/// Identity of an incident: the same from every coordinator that notices it in the same hour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct IncidentId(pub u64);

impl fmt::Display for IncidentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl IncidentId {
    /// Returns the identity of the incident that begins at `since`.
    pub fn new(site: &str, dimension: &str, subject: &str, direction: Direction, since: EventTime) -> Self {
        let mut hash = Xxh3::new();
        for text in [site, dimension, subject, direction.name()] {
            hash.update(text.as_bytes());
            // No UTF-8 text contains this byte.
            hash.update(&[0xff]);
        }
        hash.update(&since.as_unix_ms().div_euclid(HOUR_MS).to_le_bytes());
        Self(hash.digest())
    }
}

/// Incident, as messages describe it.
#[derive(Clone, Debug, PartialEq)]
pub struct Incident {
    /// Identity.
    pub id: IncidentId,
    /// Dimension of the subject: `url`, `site`, `section` and the like.
    pub dimension: String,
    /// Value of the dimension.
    pub subject: String,
    /// Direction.
    pub direction: Direction,
    /// Views during `length`, when the incident was noticed.
    pub views: u64,
    /// Usual views during `length`. 0 for a page that is new.
    pub usual: f64,
    /// Length of time of `views` and `usual`.
    pub length: Duration,
    /// Time at which the incident was noticed.
    pub since: EventTime,
    /// Time at which the views were as usual again. `None` while the incident lasts.
    pub until: Option<EventTime>,
}

impl Incident {
    pub(crate) fn to_stored(&self) -> v1::StoredIncident {
        v1::StoredIncident {
            dimension: self.dimension.clone(),
            subject: self.subject.clone(),
            has_fewer: self.direction == Direction::Fewer,
            views: self.views,
            usual: self.usual,
            length_ms: self.length.as_millis() as u64,
            since_ms: self.since.as_unix_ms(),
            until_ms: self.until.map(EventTime::as_unix_ms),
        }
    }

    pub(crate) fn from_stored(site: &str, stored: &v1::StoredIncident) -> Self {
        let direction = if stored.has_fewer { Direction::Fewer } else { Direction::More };
        let since = EventTime::from_unix_ms(stored.since_ms);
        Self {
            id: IncidentId::new(site, &stored.dimension, &stored.subject, direction, since),
            dimension: stored.dimension.clone(),
            subject: stored.subject.clone(),
            direction,
            views: stored.views,
            usual: stored.usual,
            length: Duration::from_millis(stored.length_ms),
            since,
            until: stored.until_ms.map(EventTime::from_unix_ms),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_identity_is_the_same_within_an_hour_and_differs_by_subject() {
        let at = |minute: i64| EventTime::from_unix_ms(minute * 60_000);
        let id = |subject: &str, direction, minute| {
            IncidentId::new("example.com", "url", subject, direction, at(minute))
        };
        assert_eq!(id("/a", Direction::More, 1), id("/a", Direction::More, 59));
        assert_ne!(id("/a", Direction::More, 1), id("/a", Direction::More, 61));
        assert_ne!(id("/a", Direction::More, 1), id("/b", Direction::More, 1));
        assert_ne!(id("/a", Direction::More, 1), id("/a", Direction::Fewer, 1));
        assert_eq!(IncidentId(10).to_string(), "000000000000000a");
    }
}
