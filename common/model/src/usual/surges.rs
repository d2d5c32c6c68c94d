//! The usual for alerts: views of the last seconds or minutes that are far from those of the last week.
//!
//! A verdict may be chance on one day in twenty, and needs three weeks. An alert is tested billions of times a year, and works after one week.
//! Invariant: beside the same usual number, views that are far from usual also get the verdict `better` or `weaker`.
//!
//! The hours around the same time of the last seven days show how the views spread over pages. Former weeks show how many views the weekday
//! has. So a page follows the news of the week, and the site its weekday; both need only data that nodes keep by default.
//!
//! Views of real pages vary more than by chance alone, by a share of their number. The share is a property of the site, measured on its
//! larger subjects.

mod counts;

pub use counts::{Bounds, Counts};

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

/// Days whose hours are compared. The last one is the same weekday.
pub const DAYS: usize = 7;

/// Negative logarithm of the probability at which chance does not explain a number of views.
const CHANCE: f64 = 25.0;
/// Smallest factor that counts as far from usual.
const MIN_FACTOR: f64 = 3.0;
/// Largest factor, for sites whose past is very uneven.
const MAX_FACTOR: f64 = 12.0;
/// Distance from usual, in standard deviations. It allows for all subjects and steps of a year, and for noise that differs by page.
const DEVIATIONS: f64 = 7.0;
/// Views in an hour from which chance plays no large part in the noise of a subject.
const NOISE_VIEWS: f64 = 100.0;
/// Rank of the subject whose usual views are the least that another must have to be worth a message.
const NOTABLE_RANK: usize = 100;

/// Views of the past, as queries return them.
#[derive(Clone, Debug, Default)]
pub struct Past {
    /// Length of each of `hours`.
    pub length: Duration,
    /// Views around the same time of former days: yesterday first, the same weekday last.
    pub hours: [Counts; DAYS],
    /// Views of all subjects on the same weekday of former weeks, the last week first.
    pub weekdays: Vec<u64>,
}

/// Usual views of one subject.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum UsualRate {
    /// The subject had views on most days.
    Known {
        /// Usual views per second.
        usual: f64,
        /// Smallest views per second of a day.
        least: f64,
    },
    /// The subject had no views on most days: it is new, or hardly viewed.
    New,
    /// The subject is not in the lists of the past, which were cut off.
    Unknown,
}

/// Usual views of a site's subjects.
#[derive(Clone, Debug)]
pub struct Usual {
    rates: HashMap<String, UsualRate>,
    has_past: bool,
    factor: f64,
    newcomer: f64,
    notable: f64,
}

impl Default for Usual {
    fn default() -> Self {
        Self { rates: HashMap::new(), has_past: false, factor: MIN_FACTOR, newcomer: 0.0, notable: 0.0 }
    }
}

impl UsualRate {
    /// Summarizes the rates of former days, the same weekday last.
    fn of(rates: &[f64]) -> Self {
        let mut sorted = rates.to_vec();
        sorted.sort_by(f64::total_cmp);
        match (sorted.first(), sorted.get(sorted.len() / 2), rates.last()) {
            (Some(&least), Some(&median), Some(&same_weekday)) if median > 0.0 => {
                Self::Known { usual: median.max(same_weekday), least }
            }
            _ => Self::New,
        }
    }
}

impl Usual {
    /// Computes the usual views. Without views a week ago, nothing is usual.
    pub fn new(past: &Past) -> Self {
        let mut usual = Self::default();
        let Some(seconds) = past.comparable_seconds() else { return usual };
        usual.has_past = true;
        let subjects: BTreeSet<&str> = past.hours.iter().flat_map(Counts::subjects).collect();
        let mut noise = Vec::new();
        let mut usual_rates = Vec::new();
        for subject in subjects {
            let views = past.hours.each_ref().map(|hour| hour.of(subject));
            let rates: Vec<f64> =
                views.iter().zip(seconds).map(|(views, seconds)| views.least as f64 / seconds).collect();
            if UsualRate::of(&rates) == UsualRate::New {
                usual.newcomer = rates.iter().copied().fold(usual.newcomer, f64::max);
            }
            if views.iter().any(|views| views.least < views.most) {
                continue;
            }
            let rate = UsualRate::of(&rates);
            if let UsualRate::Known { usual, .. } = rate {
                usual_rates.push(usual);
                noise.extend(relative_variance(&rates, past.length));
            }
            usual.rates.insert(subject.to_owned(), rate);
        }
        usual_rates.sort_by(|one, other| other.total_cmp(one));
        usual.notable = usual_rates.get(NOTABLE_RANK - 1).copied().unwrap_or(0.0);
        noise.sort_by(f64::total_cmp);
        // The upper quartile, because the variance of a few days is mostly too small.
        let deviation = noise.get(noise.len() * 3 / 4).copied().unwrap_or(0.0).sqrt();
        usual.factor = (DEVIATIONS * deviation).exp().clamp(MIN_FACTOR, MAX_FACTOR);
        usual
    }

    /// Adds subjects that were [unknown](UsualRate::Unknown), by their views on whole days, in the order of [`Past::hours`].
    pub fn add(&mut self, subjects: &[String], days: &[Counts; DAYS]) {
        const DAY_SECONDS: f64 = 86_400.0;
        for subject in subjects {
            let rates = days.each_ref().map(|day| day.of(subject).least as f64 / DAY_SECONDS);
            self.rates.insert(subject.clone(), UsualRate::of(&rates));
        }
    }

    /// Returns whether the site had views a week ago.
    pub fn has_past(&self) -> bool {
        self.has_past
    }

    /// Returns the usual views of a subject.
    pub fn of(&self, subject: &str) -> UsualRate {
        self.rates.get(subject).copied().unwrap_or(UsualRate::Unknown)
    }

    /// Returns the subjects that had views on each day, with their usual and their smallest rate.
    pub fn regular(&self) -> impl Iterator<Item = (&str, f64, f64)> {
        self.rates.iter().filter_map(|(subject, rate)| match *rate {
            UsualRate::Known { usual, least } if least > 0.0 => Some((subject.as_str(), usual, least)),
            _ => None,
        })
    }

    /// Returns the factor that is far from usual on this site.
    pub fn factor(&self) -> f64 {
        self.factor
    }

    /// Returns the largest rate that a new subject had in the past.
    pub fn newcomer(&self) -> f64 {
        self.newcomer
    }

    /// Returns the least rate that is worth a message.
    pub fn notable(&self) -> f64 {
        self.notable
    }
}

impl Past {
    /// Returns the seconds by which to divide the views of each hour, so that their rates are those of a usual hour of this weekday.
    fn comparable_seconds(&self) -> Option<[f64; DAYS]> {
        let same_weekday = self.hours.last().map_or(0, Counts::total) as f64;
        if same_weekday == 0.0 {
            return None;
        }
        // Last week may have had a holiday, or a very successful page.
        let mut weekdays: Vec<u64> = self.weekdays.iter().copied().filter(|&views| views > 0).collect();
        let last_week = weekdays.first().copied().unwrap_or(1) as f64;
        weekdays.sort_unstable();
        let median = weekdays.get(weekdays.len() / 2).map_or(last_week, |&views| views as f64);
        let expected = same_weekday * median / last_week;
        let length = self.length.as_secs_f64().max(1.0);
        // A day without views has none of any subject, whatever the divisor.
        Some(self.hours.each_ref().map(|hour| length * (hour.total() as f64).max(1.0) / expected))
    }
}

/// Returns the variance of the rates beyond chance, relative to the square of their mean. `None` for small numbers.
fn relative_variance(rates: &[f64], length: Duration) -> Option<f64> {
    let views: Vec<f64> = rates.iter().map(|rate| rate * length.as_secs_f64()).collect();
    let count = views.len() as f64;
    let mean = views.iter().sum::<f64>() / count;
    if mean < NOISE_VIEWS || views.contains(&0.0) {
        return None;
    }
    let variance = views.iter().map(|views| (views - mean).powi(2)).sum::<f64>() / (count - 1.0);
    Some((variance - mean).max(0.0) / mean.powi(2))
}

/// Returns true if chance does not explain such a high number of views, if `tolerated` are expected.
pub fn is_far_more(views: f64, tolerated: f64) -> bool {
    views > tolerated && surprise(views, tolerated) >= CHANCE
}

/// Returns true if chance does not explain such a low number of views, if `tolerated` are expected.
pub fn is_far_fewer(views: f64, tolerated: f64) -> bool {
    views < tolerated && surprise(views, tolerated) >= CHANCE
}

/// Returns the negative logarithm of the Chernoff bound for a Poisson distribution.
fn surprise(views: f64, expected: f64) -> f64 {
    match (views, expected) {
        (_, 0.0) => f64::INFINITY,
        (0.0, expected) => expected,
        (views, expected) => views * (views / expected).ln() - views + expected,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::usual::Verdict;
    use crate::usual::rule::{MIN_WEEKS, Observed, Place, Scale, against_weeks};

    const HOUR: Duration = Duration::from_secs(3600);

    fn counts(rows: &[(&str, u64)], is_cut_off: bool) -> Counts {
        Counts::new(rows.iter().map(|&(subject, views)| (subject.to_owned(), views)), is_cut_off)
    }

    fn past(views: [u64; DAYS]) -> Past {
        let hours = views.map(|views| counts(&[("/", views), ("/all", 36_000 - views)], false));
        Past { length: HOUR, hours, weekdays: vec![1_000_000; 4] }
    }

    fn usual_of(past: &Past, subject: &str) -> f64 {
        match Usual::new(past).of(subject) {
            UsualRate::Known { usual, .. } => usual,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_page_is_as_usual_as_on_most_days_or_on_the_same_weekday() {
        assert_eq!(usual_of(&past([360, 360, 360, 9_000, 360, 360, 360]), "/"), 0.1);
        assert_eq!(usual_of(&past([360, 360, 360, 360, 360, 360, 3_600]), "/"), 1.0);
        assert_eq!(Usual::new(&past([0, 0, 0, 360, 0, 0, 0])).of("/"), UsualRate::New);
    }

    #[test]
    fn the_smallest_difference_for_an_alert_also_gets_a_verdict() {
        for usual in [1_u32, 10, 75, 300, 300_000] {
            let level = f64::from(usual);
            let weeks = [Observed::new(level, level); MIN_WEEKS];
            let more =
                (usual..100 * usual).map(f64::from).find(|&views| is_far_more(views, level * MIN_FACTOR));
            let fewer = (0..usual).map(f64::from).rfind(|&views| is_far_fewer(views, level / MIN_FACTOR));
            let verdicts = [more, fewer].map(|views| {
                let own = views.map(|value| Observed::new(value, value));
                against_weeks(Scale::Count, Place::InList, own, &weeks, None).verdict.ok()
            });
            assert_eq!(
                verdicts,
                [Some(Verdict::Better), (usual >= 75).then_some(Verdict::Weaker)],
                "{usual}"
            );
        }
    }

    #[test]
    fn the_weekday_decides_about_the_level() {
        let mut past = past([360; DAYS]);
        // The other days had half the views of this weekday.
        past.hours[..6].fill(counts(&[("/", 180), ("/all", 17_820)], false));
        assert!((usual_of(&past, "/") - 0.1).abs() < 1e-9);
        // Last week had twice the usual views of the weekday.
        past.weekdays = vec![2_000_000, 1_000_000, 1_000_000, 1_000_000];
        assert!((usual_of(&past, "/") - 0.05).abs() < 1e-9);
    }

    #[test]
    fn without_views_a_week_ago_nothing_is_usual() {
        let mut past = past([360; DAYS]);
        assert!(Usual::new(&past).has_past());
        past.hours[DAYS - 1] = Counts::default();
        assert!(!Usual::new(&past).has_past());
    }

    #[test]
    fn a_page_outside_of_a_list_that_was_cut_off_is_unknown_until_it_is_looked_up() {
        let hours = std::array::from_fn(|_| counts(&[("/", 900), ("/a", 90)], true));
        let mut usual = Usual::new(&Past { length: HOUR, hours, weekdays: Vec::new() });
        assert_eq!(usual.of("/c"), UsualRate::Unknown);
        let days = std::array::from_fn(|_| counts(&[("/c", 86_400)], false));
        usual.add(&["/c".to_owned(), "/d".to_owned()], &days);
        assert_eq!(usual.of("/c"), UsualRate::Known { usual: 1.0, least: 1.0 });
        assert_eq!(usual.of("/d"), UsualRate::New);
    }

    #[test]
    fn a_site_with_uneven_days_needs_a_larger_factor() {
        let even = past([1000, 1010, 990, 1000, 1000, 1005, 1000]);
        let uneven = past([1000, 2000, 1500, 900, 1200, 2400, 1000]);
        assert_eq!(Usual::new(&even).factor(), MIN_FACTOR);
        assert!(Usual::new(&uneven).factor() > 6.0);
    }
}
