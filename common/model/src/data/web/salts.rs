//! Salts of a site: one for each of its local days, on which all edges agree.
//!
//! Edges draw the salts of the next week, and a node confirms the first one that it sees for a day. So edges agree about tomorrow even if the
//! nodes are away at midnight.
//!
//! Invariants:
//! * Each salt is random. Once all copies of it are forgotten, nothing brings it back.
//! * Merging is commutative and idempotent, so the order in which edges and nodes meet does not matter.

use super::visitor::Salt;
use crate::data::calendar::{Timezone, WeekStart};
use crate::data::time::EventTime;
use std::collections::BTreeMap;
use tidemark_proto::v1;

const DAYS_AHEAD: i64 = 7;
/// Date of the secret that never expires.
const PERMANENT: i64 = i64::MAX;
const UNCONFIRMED: i64 = i64::MAX;

/// Calendar and salts of a site.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteSalts {
    /// Decides when a day ends.
    pub timezone: Timezone,
    /// Decides when a week ends.
    pub week_start: WeekStart,
    by_date: BTreeMap<i64, Candidate>,
}

/// Of two salts for one day, the smaller candidate wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    confirmed_ms: i64,
    salt: Salt,
}

impl std::fmt::Debug for Candidate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "a salt that was confirmed at {}", self.confirmed_ms)
    }
}

impl SiteSalts {
    /// Returns the salt of a [local date](Timezone::date).
    pub fn get(&self, date: i64) -> Option<&Salt> {
        self.by_date.get(&date).map(|candidate| &candidate.salt)
    }

    /// Returns the site's secret that never changes. No visitor is hashed with it.
    pub fn permanent(&self) -> Option<&Salt> {
        self.get(PERMANENT)
    }

    /// Returns the number of days with a salt.
    pub fn days(&self) -> usize {
        self.by_date.range(..PERMANENT).count()
    }

    /// Draws the salts that are lacking from today on. Returns true if there was one.
    ///
    /// # Errors
    /// Those of `draw`.
    pub fn fill<E>(&mut self, now: EventTime, draw: impl Fn() -> Result<Salt, E>) -> Result<bool, E> {
        let today = self.timezone.date(now);
        let before = self.by_date.len();
        for date in (today..=today + DAYS_AHEAD).chain([PERMANENT]) {
            if self.get(date).is_none() {
                self.offer(date, draw()?, UNCONFIRMED);
            }
        }
        Ok(self.by_date.len() > before)
    }

    /// Takes a salt for a date, unless another one was confirmed earlier.
    pub fn offer(&mut self, date: i64, salt: Salt, confirmed_ms: i64) {
        let offered = Candidate { confirmed_ms, salt };
        let known = self.by_date.entry(date).or_insert(offered);
        *known = offered.min(*known);
    }

    /// Takes the winning salts of a message, and its calendar if it has one. Ignores days that no clock can need yet.
    pub fn merge(&mut self, other: &v1::SiteSalts, now: EventTime) {
        if other.timezone != self.timezone.name()
            && !other.timezone.is_empty()
            && let Ok(timezone) = other.timezone.parse()
        {
            self.timezone = timezone;
        }
        if !other.timezone.is_empty() {
            self.week_start = other.week_start.parse().unwrap_or_default();
        }
        let today = self.timezone.date(now);
        for v1::DatedSalt { date, salt, confirmed_ms } in &other.salts {
            let is_near = date.abs_diff(today) <= 2 * DAYS_AHEAD as u64 || *date == PERMANENT;
            if let Some(salt) = Salt::try_from(&salt[..]).ok().filter(|_| is_near) {
                self.offer(*date, salt, *confirmed_ms);
            }
        }
    }

    /// Makes the present salts win over those that edges draw later.
    pub fn confirm(&mut self, now: EventTime) {
        for candidate in self.by_date.values_mut().filter(|candidate| candidate.confirmed_ms == UNCONFIRMED) {
            candidate.confirmed_ms = now.as_unix_ms();
        }
    }

    /// Forgets the salts of the days that had ended at a time.
    pub fn forget_before(&mut self, time: EventTime) {
        self.by_date = self.by_date.split_off(&self.timezone.date(time));
    }

    /// Returns the message with the salts of the days that had not ended at a time.
    pub fn to_wire(&self, site: &str, time: EventTime) -> v1::SiteSalts {
        let dated = |(&date, candidate): (&i64, &Candidate)| v1::DatedSalt {
            date,
            salt: candidate.salt.to_vec().into(),
            confirmed_ms: candidate.confirmed_ms,
        };
        v1::SiteSalts {
            site: site.to_owned(),
            timezone: self.timezone.name().to_owned(),
            week_start: self.week_start.to_string(),
            salts: self.by_date.range(self.timezone.date(time)..).map(dated).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    fn at(text: &str) -> EventTime {
        EventTime::from_unix_ms(text.parse::<jiff::Timestamp>().unwrap().as_millisecond())
    }

    fn drawn(zone: &str, now: EventTime, first: u8) -> SiteSalts {
        let mut salts = SiteSalts { timezone: zone.parse().unwrap(), ..SiteSalts::default() };
        let next = Cell::new(first);
        assert_eq!(salts.fill(now, || Ok::<_, ()>([next.replace(next.get() + 1); 32])), Ok(true));
        salts
    }

    #[test]
    fn the_salt_changes_at_local_midnight_also_when_clocks_change() {
        for (zone, midnights) in [
            ("America/New_York", ["2025-03-09T05:00Z", "2025-03-10T04:00Z"]),
            ("Europe/Berlin", ["2025-10-25T22:00Z", "2025-10-26T23:00Z"]),
            // This day begins at one o'clock.
            ("America/Havana", ["2025-03-09T05:00Z", "2025-03-10T04:00Z"]),
            ("Asia/Kathmandu", ["2025-03-08T18:15Z", "2025-03-09T18:15Z"]),
        ] {
            let [start, end] = midnights.map(|text| at(text).as_unix_ms());
            let mut salts = drawn(zone, EventTime::from_unix_ms(start - 1), 0);
            let number = |ms| salts.get(salts.timezone.date(EventTime::from_unix_ms(ms))).unwrap()[0];
            assert_eq!([start - 1, start, end - 1, end].map(number), [0, 1, 1, 2], "{zone}");
            salts.forget_before(EventTime::from_unix_ms(end));
            assert_eq!((salts.days(), salts.permanent().is_some()), (6, true));
        }
    }

    #[test]
    fn the_salts_that_were_confirmed_first_win_in_any_order() {
        let now = at("2027-03-14T05:00Z");
        let [mut first, mut later, unconfirmed] = [100, 50, 0].map(|seed| drawn("UTC", now, seed));
        first.confirm(now);
        later.confirm(at("2027-03-14T06:00Z"));
        let all = [&first, &later, &unconfirmed];
        for order in [[0, 1, 2], [2, 1, 0], [1, 0, 2]] {
            let mut merged = SiteSalts::default();
            for at in order {
                merged.merge(&all[at].to_wire("a.example", now), now);
            }
            assert_eq!(merged, first);
        }
    }
}
