//! Incidents that wait for a message.
//!
//! Invariants:
//! * The first incident after a calm time is sent at once.
//! * No incident is lost: those that wait are in the next message, or counted in it. Only a stop of days ends them.

use super::incident::{Incident, IncidentId};
use super::quiet_hours::QuietHours;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use xxhash_rust::xxh3::Xxh3;

/// Shortest time between two messages. Incidents that follow each other are joined.
const PAUSE: Duration = Duration::from_secs(60);
/// Most messages in an hour.
const PER_HOUR: usize = 10;
/// Time since the last message after which the ends of incidents are worth one of their own. Until then they wait for the next incident.
const PAUSE_BEFORE_ENDS: Duration = Duration::from_secs(900);
const HOUR: Duration = Duration::from_secs(3600);
/// Age at which an incident that has waited during a stop is no news. It exceeds any quiet hours.
const MAX_AGE: Duration = Duration::from_hours(48);
/// Most incidents that wait. Further ones are only counted.
const MAX_WAITING: usize = 1_000;

/// Queue of the incidents of an alert.
#[derive(Debug)]
pub struct Outbox {
    pub(crate) calendar: Calendar,
    quiet: Option<QuietHours>,
    waiting: BTreeMap<IncidentId, Incident>,
    left_out: u64,
    /// Times of the messages of the last hour.
    sent: VecDeque<EventTime>,
    /// Time of the last message about an incident that had begun.
    last_urgent: Option<EventTime>,
}

/// Incidents of one message.
#[derive(Clone, Debug, PartialEq)]
pub struct IncidentReport {
    /// Incidents, those that last first, then the most viewed first.
    pub incidents: Vec<Incident>,
    /// Further incidents, of which only the number is known.
    pub left_out: u64,
}

impl IncidentReport {
    /// Returns the identity of the message: the same for the same incidents in the same state.
    pub fn id(&self) -> IncidentId {
        let mut states: Vec<(u64, bool)> =
            self.incidents.iter().map(|incident| (incident.id.0, incident.until.is_some())).collect();
        states.sort_unstable();
        let mut hash = Xxh3::new();
        for (id, has_ended) in states {
            hash.update(&id.to_le_bytes());
            hash.update(&[u8::from(has_ended)]);
        }
        IncidentId(hash.digest())
    }
}

impl Outbox {
    /// Returns an empty queue.
    pub fn new(quiet: Option<QuietHours>, calendar: Calendar) -> Self {
        Self {
            calendar,
            quiet,
            waiting: BTreeMap::new(),
            left_out: 0,
            sent: VecDeque::new(),
            last_urgent: None,
        }
    }

    /// Adds the begin or the end of an incident. An end replaces a begin that was not sent yet.
    pub fn push(&mut self, incident: Incident) {
        if self.waiting.len() < MAX_WAITING || self.waiting.contains_key(&incident.id) {
            self.waiting.insert(incident.id, incident);
        } else {
            self.left_out += 1;
        }
    }

    /// Writes the waiting incidents into the state of the alert.
    pub(crate) fn save(&self, state: &mut v1::Deliveries) {
        state.waiting = self.waiting.values().map(Incident::to_stored).collect();
        state.left_out = self.left_out;
    }

    pub(crate) fn has(&self, incident: &Incident) -> bool {
        self.waiting.contains_key(&incident.id)
    }

    /// Keeps the incidents that begin before the state of the earlier sender is known, and their ends. That sender may have reported other ends.
    pub(crate) fn hold(&mut self, changes: Vec<Incident>) {
        for incident in changes {
            if incident.until.is_none() || self.has(&incident) {
                self.push(incident);
            }
        }
    }

    /// Adds the waiting incidents of an earlier sender, and drops the held ones that it knows.
    pub(crate) fn resume(&mut self, site: &str, state: &v1::Deliveries) {
        self.waiting.retain(|_, held| {
            let held = held.to_stored();
            !state.lasting.iter().any(|lasting| is_same_subject(lasting, &held))
        });
        self.left_out += state.left_out;
        for stored in &state.waiting {
            self.push(Incident::from_stored(site, stored));
        }
    }

    /// Drops all incidents, because another member reports them.
    pub(crate) fn clear(&mut self) {
        self.waiting.clear();
        self.left_out = 0;
    }

    /// Returns whether no message may be sent at this time of the day.
    pub fn is_quiet(&self, now: EventTime) -> bool {
        self.quiet.is_some_and(|quiet| quiet.contain(now, &self.calendar))
    }

    /// Returns the incidents to send now, in one message.
    pub fn due(&mut self, now: EventTime) -> Option<IncidentReport> {
        while self.sent.front().is_some_and(|&sent| sent > now || now.since(sent) >= HOUR) {
            self.sent.pop_front();
        }
        let is_urgent = self.waiting.values().any(|incident| incident.until.is_none());
        // A message about ends does not delay the next incident.
        let (last, pause) = if is_urgent {
            (self.last_urgent, PAUSE)
        } else {
            (self.sent.back().copied(), PAUSE_BEFORE_ENDS)
        };
        let has_paused = last.is_none_or(|last| last > now || now.since(last) >= pause);
        if self.waiting.is_empty() || !has_paused || self.sent.len() >= PER_HOUR || self.is_quiet(now) {
            return None;
        }
        self.sent.push_back(now);
        if is_urgent {
            self.last_urgent = Some(now);
        }
        let mut incidents: Vec<Incident> = std::mem::take(&mut self.waiting).into_values().collect();
        incidents.sort_by_key(|incident| (incident.until.is_some(), std::cmp::Reverse(incident.views)));
        Some(IncidentReport { incidents, left_out: std::mem::take(&mut self.left_out) })
    }
}

/// Removes the incidents that have waited too long from the state of an alert. One that still lasts begins again.
pub(crate) fn forget_old(state: &mut v1::Deliveries, now: EventTime) {
    let is_old = |waiting: &mut v1::StoredIncident| {
        now.since(EventTime::from_unix_ms(waiting.until_ms.unwrap_or(waiting.since_ms))) > MAX_AGE
    };
    for old in state.waiting.extract_if(.., is_old) {
        state.lasting.retain(|lasting| !is_same_subject(lasting, &old) || lasting.since_ms != old.since_ms);
    }
    if state.waiting.is_empty() {
        state.left_out = 0;
    }
}

fn is_same_subject(one: &v1::StoredIncident, other: &v1::StoredIncident) -> bool {
    (&one.dimension, &one.subject, one.has_fewer) == (&other.dimension, &other.subject, other.has_fewer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::detection::incident::Direction;

    fn at(text: &str) -> EventTime {
        EventTime::parse_rfc3339(text).unwrap()
    }

    fn incident(id: u64, since: EventTime) -> Incident {
        Incident {
            id: IncidentId(id),
            dimension: "url".to_owned(),
            subject: format!("/{id}"),
            direction: Direction::More,
            views: 100 + id,
            usual: 1.0,
            length: Duration::from_secs(20),
            since,
            until: None,
        }
    }

    #[test]
    fn the_first_incident_is_sent_at_once_and_those_after_it_are_joined() {
        let mut outbox = Outbox::new(None, Calendar::default());
        let start = at("2026-12-22T12:00:00Z");
        outbox.push(incident(1, start));
        assert_eq!(outbox.due(start).unwrap().incidents.len(), 1);
        assert_eq!(outbox.due(start.plus(PAUSE)), None);
        for id in 2..5 {
            outbox.push(incident(id, start));
        }
        assert_eq!(outbox.due(start.plus(PAUSE / 2)), None);
        let subjects: Vec<_> =
            outbox.due(start.plus(PAUSE)).unwrap().incidents.into_iter().map(|one| one.subject).collect();
        assert_eq!(subjects, ["/4", "/3", "/2"]);
    }

    #[test]
    fn an_incident_that_has_waited_for_days_is_forgotten_so_that_it_can_begin_again() {
        let start = at("2026-12-22T12:00:00Z");
        let [unsent, sent] = [1, 2].map(|id| incident(id, start).to_stored());
        for (stop, expected) in [(MAX_AGE, (1, 2)), (MAX_AGE + PAUSE, (0, 1))] {
            let (waiting, lasting) = (vec![unsent.clone()], vec![unsent.clone(), sent.clone()]);
            let mut state = v1::Deliveries { waiting, lasting, ..v1::Deliveries::default() };
            forget_old(&mut state, start.plus(stop));
            assert_eq!((state.waiting.len(), state.lasting.len()), expected);
        }
    }

    #[test]
    fn incidents_during_an_outage_of_the_store_are_sent_unless_the_earlier_sender_knows_them() {
        let start = at("2026-12-22T12:00:00Z");
        let ended = |id| Incident { until: Some(start), ..incident(id, start) };
        let mut outbox = Outbox::new(None, Calendar::default());
        outbox.hold(vec![incident(1, start), incident(2, start), incident(3, start)]);
        outbox.hold(vec![ended(2), ended(4)]);
        let lasting = vec![incident(3, start).to_stored()];
        outbox.resume("example.com", &v1::Deliveries { lasting, ..v1::Deliveries::default() });
        assert_eq!(outbox.due(start).unwrap().incidents, [incident(1, start), ended(2)]);
    }

    #[test]
    fn a_storm_causes_ten_messages_an_hour_that_lose_nothing() {
        let mut outbox = Outbox::new(None, Calendar::default());
        let start = at("2026-12-22T12:00:00Z");
        let mut messages = 0;
        let mut told = 0;
        for second in 0..3_600 {
            outbox.push(incident(second, start));
            if let Some(report) = outbox.due(start.plus(Duration::from_secs(second))) {
                messages += 1;
                told += report.incidents.len() as u64 + report.left_out;
            }
        }
        assert_eq!(messages, PER_HOUR);
        let rest = outbox.due(start.plus(HOUR)).unwrap();
        assert_eq!(told + rest.incidents.len() as u64 + rest.left_out, 3_600);
    }

    #[test]
    fn incidents_wait_for_the_end_of_quiet_hours_and_one_that_has_ended_is_told_once() {
        let mut outbox = Outbox::new(Some("22:00-07:00".parse().unwrap()), Calendar::default());
        let night = at("2026-12-22T03:00:00Z");
        outbox.push(incident(1, night));
        assert_eq!(outbox.due(night), None);
        outbox.push(Incident { until: Some(night), ..incident(1, night) });
        let report = outbox.due(at("2026-12-22T07:00:00Z")).unwrap();
        assert_eq!(report.incidents.len(), 1);
        assert!(report.incidents[0].until.is_some());
    }
}
