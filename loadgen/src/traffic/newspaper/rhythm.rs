//! Number of visits at a time: days and nights, weekends, growth, a good last week, and a surge today.

use super::profile::{COUNTRIES, DAY_MS, GROWTH, HOUR_MS, HOURS, WEEKDAYS};
use crate::traffic::random::{fraction, hash};
use std::ops::Range;

/// Factors for the habits of readers.
pub(super) struct Mood {
    visits: f64,
    pub(super) reading_on: f64,
    pub(super) reading_time: f64,
    pub(super) subscribing: f64,
}

/// Begins seven days before the present. So it has all of today and of this week, and none of the periods that they are compared with.
const GOOD_WEEK: Mood = Mood { visits: 1.0, reading_on: 1.035, reading_time: 1.1, subscribing: 1.1 };
/// A verdict needs a quarter more views than these weeks have.
const EARLIER_WEEKS: Mood = Mood { visits: 0.78, reading_on: 1.0, reading_time: 1.0, subscribing: 1.0 };

/// Today, other readers are as many as in the earlier weeks, and a surge comes on top. So the day has a reason that names its source and story.
const SURGE_DAY: Mood = Mood { visits: EARLIER_WEEKS.visits / (1.0 - SURGE_SHARE), ..GOOD_WEEK };
/// Fraction of that day's visits that the surge brings.
pub(super) const SURGE_SHARE: f64 = 0.28;

/// Returns the time of the surge. It begins at midnight, so that it explains today at whatever hour the present is.
pub(super) fn surge_ms(now_ms: i64) -> Range<i64> {
    now_ms - now_ms.rem_euclid(DAY_MS)..now_ms + DAY_MS
}

/// Rate of visits as a function of time, around the given average.
pub(super) struct Rhythm {
    pub(super) seed: u64,
    pub(super) now_ms: i64,
    pub(super) visits_per_second: f64,
}

impl Rhythm {
    /// Returns the visits per second from each country.
    pub(super) fn at(&self, time_ms: i64) -> [f64; COUNTRIES.len()] {
        let day = time_ms.div_euclid(DAY_MS);
        let busy = 0.985 + 0.03 * fraction(hash(self.seed, "day", day as u64));
        let growth = (1.0 + GROWTH).powf((time_ms - self.now_ms) as f64 / DAY_MS as f64);
        let visits = self.visits_per_second * busy * growth * self.mood(time_ms).visits;
        COUNTRIES.map(|(_, share, utc_offset)| {
            let local_ms = time_ms + utc_offset * HOUR_MS;
            visits * share * hour_factor(local_ms) * WEEKDAYS[weekday(local_ms)]
        })
    }

    pub(super) fn mood(&self, time_ms: i64) -> &'static Mood {
        if surge_ms(self.now_ms).contains(&time_ms) {
            &SURGE_DAY
        } else if time_ms > self.now_ms - 7 * DAY_MS {
            &GOOD_WEEK
        } else {
            &EARLIER_WEEKS
        }
    }
}

/// Returns the day of the week; 0 is Monday.
pub(super) fn weekday(time_ms: i64) -> usize {
    // The first day of Unix time was a Thursday.
    (time_ms.div_euclid(DAY_MS) + 3).rem_euclid(7) as usize
}

/// Returns the visits at this local time, as a multiple of the average.
pub(in crate::traffic) fn hour_factor(local_ms: i64) -> f64 {
    let hours = local_ms.rem_euclid(DAY_MS) as f64 / HOUR_MS as f64;
    let hour = hours as usize;
    let part = hours.fract();
    HOURS[hour % 24] * (1.0 - part) + HOURS[(hour + 1) % 24] * part
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A Monday.
    const NOON_MS: i64 = 1_710_158_400_000;

    fn rhythm(now_ms: i64) -> Rhythm {
        Rhythm { seed: 1, now_ms, visits_per_second: 1.0 }
    }

    #[test]
    fn days_differ_from_nights_and_weekends() {
        // All these hours are in the good week or after it, for which the rate is given.
        let rhythm = rhythm(NOON_MS + 5 * DAY_MS);
        let at = |hours: i64| rhythm.at(NOON_MS + hours * HOUR_MS).iter().sum::<f64>();
        assert!(at(0) > 2.0 * at(-9), "{} by day, {} by night", at(0), at(-9));
        assert!(at(0) > 1.1 * at(-24), "{} on Monday, {} on Sunday", at(0), at(-24));
        let week = (0..7 * 24).map(at).sum::<f64>() / (7.0 * 24.0);
        assert!((0.8..1.1).contains(&week), "the average is {week}");
    }
}
