//! Planted causes on a simulated newspaper, whose stories are new each day, and whose sources drift.

use super::*;
use crate::data::schema::Schema;
use crate::query::Query;
use crate::usual::columns::{integer_cell, text_cell};
use crate::usual::{DAY, Mode, WEEK};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rand_distr::{LogNormal, Poisson};

const FIELDS: [&str; 4] = ["visit_source", URL, COUNTRY, DEVICE];
const WEEKS: u32 = 4;
const TRIALS: usize = 40;
const VIEWS_PER_VISIT: f64 = 1.8;

/// A value for each of the fields.
type Key = [String; 4];
/// Expected views.
type Rates = Vec<(Key, f64)>;
/// Views and visitors.
type Day = Vec<(Key, [f64; 2])>;

fn drift(deviation: f64, random: &mut StdRng) -> f64 {
    random.sample(LogNormal::new(0.0, deviation).unwrap())
}

fn ordinary_rates(views: f64, random: &mut StdRng) -> Rates {
    let mut shares: [Vec<(String, f64)>; 4] = [
        &[("Google", 0.45), ("", 0.35), ("Facebook", 0.13), ("Bing", 0.06), ("Reddit", 0.01)][..],
        &[("/", 0.3), ("/weather", 0.05)],
        &[("GB", 0.8), ("US", 0.19), ("SG", 0.01)],
        &[("mobile", 0.65), ("desktop", 0.35)],
    ]
    .map(|values| {
        values.iter().map(|&(value, share)| (value.to_owned(), share * drift(0.1, random))).collect()
    });
    for rank in 1..=20 {
        shares[1].push((
            format!("/story/{}", random.random::<u32>()),
            0.24 / f64::from(rank + 1) * drift(0.3, random),
        ));
    }
    let mut rates = vec![(Key::default(), views * drift(0.05, random))];
    for (at, values) in shares.iter().enumerate() {
        let sum: f64 = values.iter().map(|(_, share)| share).sum();
        for (mut key, rate) in std::mem::take(&mut rates) {
            for (value, share) in values {
                key[at].clone_from(value);
                rates.push((key.clone(), rate * share / sum));
            }
        }
    }
    rates
}

fn draw(rates: Rates, random: &mut StdRng) -> Day {
    let mut poisson = |mean: f64| Poisson::new(mean).map_or(0.0, |poisson| random.sample(poisson));
    let cells = rates.into_iter().map(|(key, rate)| {
        let visits = poisson(rate / VIEWS_PER_VISIT);
        (key, [visits + poisson(visits * (VIEWS_PER_VISIT - 1.0)), visits])
    });
    cells.collect()
}

fn position(field: &str) -> usize {
    FIELDS.iter().position(|&known| known == field).unwrap()
}

fn yesterday() -> EventTime {
    EventTime::parse_rfc3339("2026-11-21T00:00:00Z").unwrap()
}

fn complete(columns: Vec<String>, rows: impl Iterator<Item = Vec<v1::Value>>) -> v1::Answer {
    let facts = Some(v1::Facts { complete: true, ..v1::Facts::default() });
    v1::Answer { columns, rows: rows.map(|values| v1::Row { values }).collect(), facts }
}

/// `days` has yesterday, and the same day of the weeks before.
fn ask(days: &[Day], queries: &[v1::Query]) -> Vec<v1::Answer> {
    let mut answers = Vec::new();
    for query in queries {
        let weeks_ago =
            yesterday().since(EventTime::parse_rfc3339(&query.from).unwrap()).div_duration_f64(WEEK);
        let mut sums: BTreeMap<Option<&str>, [f64; 2]> = BTreeMap::new();
        for (key, [views, visitors]) in &days[weeks_ago as usize] {
            if query.filters.iter().all(|filter| filter.r#in.contains(&key[position(&filter.dimension)])) {
                let sum = sums
                    .entry(query.group_by.first().map(|field| key[position(field)].as_str()))
                    .or_default();
                *sum = [sum[0] + views, sum[1] + visitors];
            }
        }
        let rows = sums.into_iter().map(|(group, sums)| {
            group
                .map(|_| text_cell(group))
                .into_iter()
                .chain(sums.map(|sum| integer_cell(Some(sum))))
                .collect()
        });
        answers.push(complete(
            [query.group_by.clone(), vec!["views".to_owned(), "visitors".to_owned()]].concat(),
            rows,
        ));
    }
    answers
}

/// Returns the reason for a day that `plant` has changed; `None` if it has no verdict.
fn explain(views: f64, random: &mut StdRng, plant: impl Fn(&mut Rates, &mut StdRng)) -> Option<v1::Why> {
    let mut rates = ordinary_rates(views, random);
    plant(&mut rates, random);
    let mut days = vec![draw(rates, random)];
    days.extend((0..WEEKS).map(|_| draw(ordinary_rates(views, random), random)));

    let schema = Schema::default();
    let site = v1::Query { site: "a.example".to_owned(), ..v1::Query::default() };
    let wire = with_range(&site, &(yesterday()..yesterday().plus(DAY)));
    let query = Query::parse(&wire, &schema, yesterday().plus(DAY * 3 / 2)).unwrap();
    let period = Period::new(Mode::Weeks, &wire, &query, &schema).unwrap();
    let counted = (0..=7 * WEEKS + 1).rev().map(|ago| {
        vec![text_cell(Some(&yesterday().minus(DAY * ago).to_string())), integer_cell(Some(views))]
    });
    let own = ask(&days, &[period.own_query()]).remove(0);
    let plan = period.plan(&own, &complete(Vec::new(), counted));
    let earlier = period.read(&own, &plan, &ask(&days, &plan.queries()));
    let unusual = period.unusual_counts(&period.finish(own, &plan, &earlier), &earlier).pop()?;
    let changes =
        FIELDS.map(|field| unusual.largest_change(field, &ask(&days, &unusual.list_queries(field))));
    let changes = Vec::from_iter(changes.into_iter().flatten());
    Some(unusual.reason(unusual.culprits(&changes, &ask(&days, &unusual.overlap_queries(&changes)))))
}

/// Asserts that nine of ten unusual days get these culprits, on a small site and on a large one.
fn assert_named(expected: &[(&str, &str)], plant: impl Fn(&mut Rates, &mut StdRng)) {
    for views in [3_000.0, 300_000.0] {
        let mut random = StdRng::seed_from_u64(96);
        let reasons = (0..3 * TRIALS).filter_map(|_| explain(views, &mut random, &plant)).take(TRIALS);
        let (right, wrong): (Vec<_>, Vec<_>) = reasons.partition(|why| {
            why.culprits
                .iter()
                .map(|culprit| (culprit.dimension.as_str(), culprit.value.as_str()))
                .eq(expected.iter().copied())
        });
        println!("{views} views, {expected:?}: {} of {TRIALS}", right.len());
        assert!(right.len() * 10 >= TRIALS * 9, "{:#?}", Vec::from_iter(wrong.iter().map(|why| &why.text)));
    }
}

#[test]
fn a_planted_surge_is_named() {
    for cause in [
        &[("visit_source", "Reddit"), (URL, "/whale")][..],
        &[("visit_source", "Google"), (URL, "/whale")],
        &[("visit_source", "Google")],
        &[("visit_source", "")],
        &[(URL, "/whale")],
        &[(URL, "/weather")],
        &[(COUNTRY, "SG")],
        &[(DEVICE, "desktop")],
    ] {
        assert_named(cause, |rates, random| {
            let size = random.random_range(0.3..1.5);
            for (mut key, rate) in rates.clone() {
                for &(field, value) in cause {
                    value.clone_into(&mut key[position(field)]);
                }
                rates.push((key, rate * size));
            }
        });
    }
}

#[test]
fn a_planted_loss_is_named() {
    for (field, value) in [("visit_source", "Google"), (URL, "/"), (COUNTRY, "GB"), (DEVICE, "mobile")] {
        assert_named(&[(field, value)], |rates, random| {
            let left = random.random_range(0.0..0.3);
            for (_, rate) in rates.iter_mut().filter(|(key, _)| key[position(field)] == value) {
                *rate *= left;
            }
        });
    }
}

#[test]
fn a_broad_change_has_no_culprit() {
    for factors in [0.3..0.75, 1.3..1.6, 1.6..4.0] {
        assert_named(&[], |rates, random| {
            let factor = random.random_range(factors.clone());
            for (_, rate) in rates {
                *rate *= factor;
            }
        });
    }
}

#[test]
fn a_field_that_is_no_longer_sent_is_no_culprit() {
    assert_named(&[], |rates, _| {
        for (key, rate) in rates {
            key[0].clear();
            *rate *= 1.5;
        }
    });
}

#[test]
fn an_ordinary_day_has_no_reason() {
    assert_eq!(explain(3_000.0, &mut StdRng::seed_from_u64(1), |_, _| {}), None);
}
