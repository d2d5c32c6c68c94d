//! Number of visits at a time: days and nights, weekends, growth, quiet and busy days, and viral stories.
//!
//! Owns: the rates. Does not own: drawing the arrivals.

use super::profile::{COUNTRIES, DAY_MS, GROWTH, HOUR_MS, HOURS, VIRAL_STORIES, ViralStory, WEEKDAYS};
use crate::traffic::random::{fraction, hash};

/// Time in which a story reaches most of its visits.
const RISE_MS: f64 = 25.0 * 60_000.0;
/// Time in which the interest in a story halves.
const HALVES_MS: f64 = 3.5 * HOUR_MS as f64;

/// Rates of arrivals as a function of time, around the given averages.
pub(super) struct Rhythm {
    pub(super) seed: u64,
    pub(super) now_ms: i64,
    pub(super) visits_per_second: f64,
    pub(super) bots_per_second: f64,
}

/// Arrivals per second.
pub(super) struct Rates {
    pub(super) bots: f64,
    /// Visits to a viral story.
    pub(super) viral: f64,
    /// All other visits.
    pub(super) by_country: [f64; COUNTRIES.len()],
}

impl Rates {
    pub(super) fn total(&self) -> f64 {
        self.bots + self.viral + self.by_country.iter().sum::<f64>()
    }
}

impl Rhythm {
    pub(super) fn at(&self, time_ms: i64) -> Rates {
        let day = time_ms.div_euclid(DAY_MS);
        let busy = 0.92 + 0.16 * fraction(hash(self.seed, "day", day as u64));
        let growth = (1.0 + GROWTH).powf((time_ms - self.now_ms) as f64 / DAY_MS as f64);
        let visits = self.visits_per_second * busy * growth;
        let by_country = COUNTRIES.map(|(_, share, utc_offset)| {
            let local_ms = time_ms + utc_offset * HOUR_MS;
            visits * share * hour_factor(local_ms) * WEEKDAYS[weekday(local_ms)]
        });
        let awake = 0.35 + 0.65 * (by_country.iter().sum::<f64>() / visits).min(1.0);
        let viral: f64 = VIRAL_STORIES.iter().map(|story| self.viral_factor(story, time_ms)).sum();
        Rates { bots: self.bots_per_second, viral: self.visits_per_second * awake * viral, by_country }
    }

    fn viral_factor(&self, story: &ViralStory, time_ms: i64) -> f64 {
        let age_ms = (time_ms - (self.now_ms - story.ago_ms)).max(0) as f64;
        story.peak * (1.0 - (-age_ms / RISE_MS).exp()) * 0.5_f64.powf(age_ms / HALVES_MS)
    }
}

/// Returns the day of the week; 0 is Monday.
pub(super) fn weekday(time_ms: i64) -> usize {
    // The first day of Unix time was a Thursday.
    (time_ms.div_euclid(DAY_MS) + 3).rem_euclid(7) as usize
}

/// Returns the visits at this local time, as a multiple of the average.
fn hour_factor(local_ms: i64) -> f64 {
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
        Rhythm { seed: 1, now_ms, visits_per_second: 1.0, bots_per_second: 0.1 }
    }

    fn people(rates: &Rates) -> f64 {
        rates.total() - rates.bots
    }

    #[test]
    fn days_differ_from_nights_and_weekends() {
        let rhythm = rhythm(NOON_MS + 15 * DAY_MS);
        let at = |hours: i64| people(&rhythm.at(NOON_MS + hours * HOUR_MS));
        assert!(at(0) > 2.0 * at(-9), "{} by day, {} by night", at(0), at(-9));
        assert!(at(0) > 1.1 * at(-24), "{} on Monday, {} on Sunday", at(0), at(-24));
        let week = (0..7 * 24).map(at).sum::<f64>() / (7.0 * 24.0);
        assert!((0.8..1.1).contains(&week), "the average is {week}");
    }

    #[test]
    fn a_story_goes_viral_before_now() {
        let rhythm = rhythm(NOON_MS);
        let before = people(&rhythm.at(NOON_MS - 2 * HOUR_MS));
        let now = people(&rhythm.at(NOON_MS));
        assert!(now > 1.8 * before, "{before} before, {now} now");
        let tomorrow = people(&rhythm.at(NOON_MS + DAY_MS));
        assert!(tomorrow < 0.7 * now, "{now} now, {tomorrow} a day later");
    }
}
