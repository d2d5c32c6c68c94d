//! Number of visits at a time: days and nights, weekends, growth, quiet and busy days, and stories that everybody shares.
//!
//! Owns: the rates. Does not own: drawing the arrivals.

use super::mix;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;

/// Countries of readers: code, share, and distance of its clocks from UTC in hours.
pub(super) const COUNTRIES: [(&str, f64, i64); 12] = [
    ("GB", 0.46, 0),
    ("IE", 0.11, 0),
    ("US", 0.16, -6),
    ("DE", 0.06, 1),
    ("FR", 0.04, 1),
    ("CA", 0.04, -5),
    ("AU", 0.04, 10),
    ("ES", 0.03, 1),
    ("NL", 0.02, 1),
    ("IN", 0.02, 5),
    ("PL", 0.01, 1),
    ("NZ", 0.01, 12),
];

/// Visits by hour of the reader's day. Their average is 1.
const HOURS: [f64; 24] = [
    0.36, 0.20, 0.13, 0.10, 0.13, 0.30, 0.74, 1.22, 1.42, 1.28, 1.17, 1.20, 1.47, 1.33, 1.17, 1.12, 1.17,
    1.31, 1.42, 1.56, 1.70, 1.60, 1.17, 0.73,
];
/// Visits by day of the week, from Monday on.
const WEEKDAYS: [f64; 7] = [1.10, 1.08, 1.07, 1.06, 1.02, 0.78, 0.89];
/// Growth per day.
const GROWTH: f64 = 0.004;

/// Times before the start of the demo at which a story goes viral, and its additional visits at the peak as a multiple of the average.
const SHARED_STORIES: [(i64, f64); 3] =
    [(19 * DAY_MS + 5 * HOUR_MS, 3.0), (8 * DAY_MS + 2 * HOUR_MS, 4.5), (100 * 60_000, 2.2)];
/// Time in which a story reaches most of its visits.
const RISE_MS: f64 = 25.0 * 60_000.0;
/// Time in which the interest in a story halves.
const HALVES_MS: f64 = 3.5 * HOUR_MS as f64;

/// Rates of arrivals as a function of time.
pub(super) struct Rhythm {
    seed: u64,
    now_ms: i64,
    /// Times at which stories go viral.
    pub(super) shared: Vec<i64>,
    visits: f64,
    bots: f64,
}

/// Arrivals per second.
pub(super) struct Rates {
    pub(super) bots: f64,
    /// Visits to a story that everybody shares.
    pub(super) shared: f64,
    /// All other visits, by country.
    pub(super) by_country: [f64; COUNTRIES.len()],
}

impl Rates {
    pub(super) fn total(&self) -> f64 {
        self.bots + self.shared + self.by_country.iter().sum::<f64>()
    }
}

impl Rhythm {
    pub(super) fn new(seed: u64, now_ms: i64) -> Self {
        let shared = SHARED_STORIES.iter().map(|(before_ms, _)| now_ms - before_ms).collect();
        Self { seed, now_ms, shared, visits: 1.0, bots: 0.0 }
    }

    /// Sets the average numbers of visits and of bots' requests per second.
    pub(super) fn with_rate(self, visits: f64, bots: f64) -> Self {
        Self { visits, bots, ..self }
    }

    pub(super) fn at(&self, time_ms: i64) -> Rates {
        let day = time_ms.div_euclid(DAY_MS);
        let busy = 0.92 + 0.16 * (mix([self.seed, 1, day as u64]) as f64 / u64::MAX as f64);
        let growth = (1.0 + GROWTH).powf((time_ms - self.now_ms) as f64 / DAY_MS as f64);
        let visits = self.visits * busy * growth;
        let by_country = COUNTRIES.map(|(_, share, utc_offset)| {
            let local_ms = time_ms + utc_offset * HOUR_MS;
            // The first day of Unix time was a Thursday.
            let weekday = (local_ms.div_euclid(DAY_MS) + 3).rem_euclid(7);
            visits * share * hour_factor(local_ms) * WEEKDAYS[weekday as usize]
        });
        let awake = 0.35 + 0.65 * (by_country.iter().sum::<f64>() / visits).min(1.0);
        let shared = SHARED_STORIES.iter().zip(&self.shared).map(|((_, peak), start_ms)| {
            let age_ms = (time_ms - start_ms) as f64;
            if age_ms < 0.0 {
                0.0
            } else {
                peak * (1.0 - (-age_ms / RISE_MS).exp()) * 0.5_f64.powf(age_ms / HALVES_MS)
            }
        });
        Rates { bots: self.bots, shared: self.visits * awake * shared.sum::<f64>(), by_country }
    }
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

    fn people(rates: &Rates) -> f64 {
        rates.total() - rates.bots
    }

    #[test]
    fn days_differ_from_nights_and_weekends() {
        let rhythm = Rhythm::new(1, NOON_MS + 15 * DAY_MS).with_rate(1.0, 0.1);
        let at = |hours: i64| people(&rhythm.at(NOON_MS + hours * HOUR_MS));
        assert!(at(0) > 2.0 * at(-9), "{} by day, {} by night", at(0), at(-9));
        assert!(at(0) > 1.1 * at(-24), "{} on Monday, {} on Sunday", at(0), at(-24));
        let week = (0..7 * 24).map(at).sum::<f64>() / (7.0 * 24.0);
        assert!((0.8..1.1).contains(&week), "the average is {week}");
    }

    #[test]
    fn a_story_goes_viral_before_now() {
        let rhythm = Rhythm::new(1, NOON_MS).with_rate(1.0, 0.1);
        let before = people(&rhythm.at(NOON_MS - 2 * HOUR_MS));
        let now = people(&rhythm.at(NOON_MS));
        assert!(now > 1.8 * before, "{before} before, {now} now");
        let tomorrow = people(&rhythm.at(NOON_MS + DAY_MS));
        assert!(tomorrow < 0.7 * now, "{now} now, {tomorrow} a day later");
    }
}
