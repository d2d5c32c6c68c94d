//! Simulated site: planted spikes must be told soon, and ordinary noise must not.
//!
//! The simulation has no events or queries. It draws the views as counts, and lists them as answers do.
//!
//! Only the [`DRAWN`] most viewed of all URLs are drawn one by one. The others have at most a few views per bucket, which can never be
//! unusual, and are below the end of every list.

use super::counts::Sample;
use super::detector::Detector;
use super::outbox::Outbox;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rand_distr::{Distribution as _, Poisson};
use std::collections::HashMap;
use std::time::Duration;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::time::EventTime;
use tidemark_model::usual::surges::{Counts, DAYS, Past};
use xxhash_rust::xxh3::xxh3_64_with_seed;

const URLS: u32 = 200_000;
const DRAWN: u32 = 3_000;
const SITE_VIEWS_PER_SECOND: f64 = 300.0;
/// Rows of an answer, as the coordinator asks for them.
const LISTED: usize = 1_000;

const BUCKET: i64 = 300;
const HOUR: i64 = 3_600;
const DAY: i64 = 24 * HOUR;
const WEEK: i64 = 7 * DAY;
/// Seconds between two answers.
const STEP: i64 = 10;
const STEPS: usize = (BUCKET / STEP) as usize;

/// First page that is an article. Articles are numbered by their time of publication.
const ARTICLES: i64 = 1 << 40;
const ARTICLE_EVERY: i64 = 72 * 60;
const ARTICLE_LIFE: i64 = 2 * DAY;

const SPIKE_SECONDS: i64 = 600;
/// Views per second of a planted spike: those of the eighth page.
const SPIKE_RATE: f64 = 3.0;

/// Returns a number of the standard normal distribution that depends on the arguments only.
fn normal(kind: u64, page: i64, step: i64) -> f64 {
    let bytes = [page.to_le_bytes(), step.to_le_bytes()].concat();
    let hash = xxh3_64_with_seed(&bytes, kind);
    let uniform = |bits: u64| (bits as u32 as f64 + 0.5) / f64::from(u32::MAX);
    (-2.0 * uniform(hash).ln()).sqrt() * (std::f64::consts::TAU * uniform(hash >> 32)).cos()
}

/// Returns the ordinary views of the site per second. Weekends have two thirds of them.
fn site_rate(at: i64) -> f64 {
    let time_of_day = (at % DAY) as f64 / DAY as f64;
    let day = if (at / DAY) % 7 < 2 { 0.67 } else { 1.0 };
    let site = day * (1.0 - 0.7 * (std::f64::consts::TAU * time_of_day).cos());
    SITE_VIEWS_PER_SECOND * site * (0.1 * normal(1, 0, at / DAY)).exp()
}

/// Returns the ordinary views of a page per second.
fn rate(page: i64, at: i64) -> f64 {
    let noise = (0.25 * normal(2, page, at / HOUR) + 0.1 * normal(3, page, at / BUCKET)).exp();
    let share = if page >= ARTICLES {
        let age = (at - (page - ARTICLES) * ARTICLE_EVERY) as f64;
        let peak = 0.005 * (0.5 * normal(4, page, 0)).exp();
        peak * (age / 1800.0).clamp(0.0, 1.0) * (-age / (6.0 * HOUR as f64)).exp()
    } else {
        1.0 / (f64::from(URLS).ln() + 0.577) / (page + 1) as f64
    };
    site_rate(at) * share * noise
}

fn articles(at: i64) -> impl Iterator<Item = i64> {
    ((at - ARTICLE_LIFE) / ARTICLE_EVERY..=at / ARTICLE_EVERY).map(|number| ARTICLES + number)
}

fn draw(random: &mut StdRng, mean: f64) -> u64 {
    Poisson::new(mean.max(1e-9)).unwrap().sample(random) as u64
}

/// Returns an answer with the largest counts.
fn listed(mut views: Vec<(u64, i64)>) -> Counts {
    views.retain(|&(views, _)| views > 0);
    let is_cut_off = views.len() > LISTED;
    if is_cut_off {
        views.select_nth_unstable_by(LISTED - 1, |one, other| other.cmp(one));
        views.truncate(LISTED);
    }
    Counts::new(views.into_iter().map(|(views, page)| (page.to_string(), views)), is_cut_off)
}

/// Returns the views of pages around the same time of the last seven days.
fn former_days(random: &mut StdRng, pages: Option<&[i64]>, at: i64, length: i64) -> [Counts; DAYS] {
    std::array::from_fn(|day| {
        let middle = at - (day as i64 + 1) * DAY;
        let all = || (0..i64::from(DRAWN)).chain(articles(middle)).collect();
        let pages: Vec<i64> = pages.map_or_else(all, <[i64]>::to_vec);
        let views = pages.into_iter().map(|page| (draw(random, rate(page, middle) * length as f64), page));
        listed(views.collect())
    })
}

fn past(random: &mut StdRng, at: i64) -> Past {
    let weekday = |weeks: i64| (site_rate(at - weeks * WEEK) * DAY as f64) as u64;
    Past {
        length: Duration::from_secs(HOUR as u64),
        hours: former_days(random, None, at, HOUR),
        weekdays: (1..=4).map(weekday).collect(),
    }
}

#[derive(Debug, Default)]
struct Outcome {
    told_in_time: usize,
    /// Seconds until the others were told.
    told_late: Vec<i64>,
    false_alerts: usize,
    messages: usize,
}

/// Watches the site for some hours, with planted spikes of random URLs at random times.
fn simulate(hours: i64, planted: usize, seed: u64) -> Outcome {
    let mut random = StdRng::seed_from_u64(seed);
    // Noon, when most people read.
    let start = 2_900 * WEEK + DAY / 2;
    let mut spikes: HashMap<i64, i64> = HashMap::new();
    while spikes.len() < planted {
        let begin = start + random.random_range(BUCKET * 2..hours * HOUR - SPIKE_SECONDS);
        spikes.insert(random.random_range(0..i64::from(URLS)), begin);
    }
    let mut detector = Detector::new("example.com", "url");
    let mut outbox = Outbox::new(None, Calendar::default());
    let mut outcome = Outcome::default();
    let mut previous = Counts::default();
    for bucket in (start..start + hours * HOUR).step_by(BUCKET as usize) {
        if bucket % (3 * BUCKET) == 0 {
            detector.set_usual(&past(&mut random, bucket));
        }
        let spiking =
            spikes.iter().filter(|&(_, &begin)| begin < bucket + BUCKET && begin + SPIKE_SECONDS > bucket);
        let spiking: HashMap<i64, i64> = spiking.map(|(&page, &begin)| (page, begin)).collect();
        let rare = spiking.keys().copied().filter(|&page| page >= i64::from(DRAWN));
        let pages: Vec<i64> = (0..i64::from(DRAWN)).chain(articles(bucket)).chain(rare).collect();
        let mut steps = vec![vec![0_u64; pages.len()]; STEPS];
        for (at, &page) in pages.iter().enumerate() {
            let mean = rate(page, bucket) * BUCKET as f64;
            if mean > 100.0 {
                for step in &mut steps {
                    step[at] = draw(&mut random, mean / STEPS as f64);
                }
            } else {
                for _ in 0..draw(&mut random, mean) {
                    steps[random.random_range(0..STEPS)][at] += 1;
                }
            }
            let Some(&begin) = spiking.get(&page) else { continue };
            for (step, views) in steps.iter_mut().enumerate() {
                let from = (bucket + step as i64 * STEP).max(begin);
                let to = (bucket + (step as i64 + 1) * STEP).min(begin + SPIKE_SECONDS);
                views[at] += draw(&mut random, SPIKE_RATE * (to - from).max(0) as f64);
            }
        }
        let mut open = vec![0_u64; pages.len()];
        for (step, views) in steps.iter().enumerate() {
            for (open, views) in open.iter_mut().zip(views) {
                *open += views;
            }
            let now = bucket + (step as i64 + 1) * STEP;
            let answer = listed(open.iter().copied().zip(pages.iter().copied()).collect());
            if step + 1 == STEPS {
                // The next bucket has begun.
                detector.observe(Sample { at: time(now), previous: answer.clone(), open: Counts::default() });
                previous = answer;
            } else {
                detector.observe(Sample { at: time(now), previous: previous.clone(), open: answer });
            }
            let unknown = detector.unknown();
            if !unknown.is_empty() {
                let pages: Vec<i64> = unknown.iter().map(|page| page.parse().unwrap()).collect();
                let days = former_days(&mut random, Some(&pages), now, DAY);
                detector.add_usual(&unknown, &days);
            }
            for incident in detector.judge() {
                outbox.push(incident);
            }
            let Some(report) = outbox.due(time(now)) else { continue };
            outcome.messages += 1;
            for incident in report.incidents.iter().filter(|incident| incident.until.is_none()) {
                match spikes.get(&incident.subject.parse::<i64>().unwrap()) {
                    Some(begin) if (*begin..=begin + 30).contains(&now) => outcome.told_in_time += 1,
                    Some(begin) if (*begin..=begin + SPIKE_SECONDS + BUCKET).contains(&now) => {
                        outcome.told_late.push(now - begin);
                    }
                    _ => outcome.false_alerts += 1,
                }
            }
        }
    }
    outcome
}

fn time(seconds: i64) -> EventTime {
    EventTime::from_unix_ms(seconds * 1000)
}

#[test]
fn planted_spikes_are_told_within_30_seconds_and_noise_is_not() {
    let outcome = simulate(2, 8, 7);
    assert!(outcome.told_in_time >= 7, "{outcome:?}");
    assert!(outcome.false_alerts == 0, "{outcome:?}");
}

#[test]
#[ignore = "takes minutes: `tests/long` runs it"]
fn of_100_spikes_in_a_week_95_are_told_within_30_seconds_and_at_most_five_alerts_are_false() {
    let outcome = simulate(7 * 24, 100, 8);
    println!("{outcome:?}");
    assert!(outcome.told_in_time >= 95, "{outcome:?}");
    assert!(outcome.false_alerts <= 5, "{outcome:?}");
}
