//! Measures of the model: the number that a list of events has.

use crate::life::calendar::{MINUTE, SECOND};
use crate::life::model::Counted;
use std::collections::BTreeSet;

/// Time by which the model may be wrong about the window of `active`. The window moves in steps, and some events get their time on arrival.
const ACTIVE_SLACK: i64 = 40 * SECOND;
/// Number of values up to which percentiles are exact.
const EXACT_VALUES: usize = 512;

/// Number that an answer must have.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Number {
    Null,
    /// Both ends are included. They are equal, except in the cases that the documentation leaves open.
    Between(f64, f64),
    /// Difference or ratio of numbers that are not exact.
    Any,
}

impl Number {
    fn exactly(number: f64) -> Self {
        Self::Between(number, number)
    }

    pub(crate) fn allows(self, actual: Option<f64>) -> bool {
        match (self, actual) {
            (Self::Any, _) | (Self::Null, None) => true,
            (Self::Between(low, high), Some(actual)) => low - 1e-6 <= actual && actual <= high + 1e-6,
            _ => false,
        }
    }

    /// Returns the share that these visitors have of all.
    pub(crate) fn share(self, all: Self) -> Self {
        let (Self::Between(low, high), Self::Between(fewest, most)) = (self, all) else { return Self::Null };
        if low > most {
            Self::Null
        } else if low > 0.0 && high <= fewest {
            Self::Between(low / most, high / fewest)
        } else {
            Self::Any
        }
    }

    pub(crate) fn lowest(self) -> Option<f64> {
        if let Self::Between(low, _) = self { Some(low) } else { None }
    }
}

/// Computes a measure of `events`. Any part of `partly` may count in counts and sums as well.
pub(crate) fn compute(measure: &str, events: &[&Counted], partly: &[&Counted], now: i64) -> Number {
    let all = [events, partly].concat();
    match measure {
        "visitors" => Number::Between(fewest_visitors(events, i64::MIN), most_visitors(&all, i64::MIN, now)),
        "conversions" => compute("count()", events, partly, now),
        // The model divides the rate afterwards.
        "converting_visitors" | "conversion_rate" => compute("visitors", events, partly, now),
        "unique(visitor, share)" => compute("visitors", &shares(events), &shares(partly), now),
        "distribution(load_ms, *).p75" => distribution("load_ms.p75", events),
        "active" => {
            let since = now - 5 * MINUTE;
            Number::Between(
                fewest_visitors(events, since + ACTIVE_SLACK),
                most_visitors(events, since - ACTIVE_SLACK, now),
            )
        }
        "views" | "shares" | "engaged_ms" | "bytes" | "visits" | "continued_views" | "load_ms.count"
        | "count()" | "sum(load_ms, view)" => Number::Between(sum(measure, events), sum(measure, &all)),
        _ if measure.starts_with("load_ms.") => distribution(measure, events),
        _ if partly.is_empty() => derived(measure, events),
        _ => Number::Any,
    }
}

fn shares<'a>(events: &[&'a Counted]) -> Vec<&'a Counted> {
    events.iter().copied().filter(|counted| counted.event.kind == "share").collect()
}

fn sum(measure: &str, events: &[&Counted]) -> f64 {
    let mut sum = 0;
    for Counted { event, copies, .. } in events {
        let amount = match measure {
            "views" => i64::from(event.kind == "view"),
            "shares" => i64::from(event.kind == "share"),
            "continued_views" => i64::from(event.kind == "engage"),
            "load_ms.count" => i64::from(event.values.contains_key("load_ms")),
            "count()" => 1,
            "sum(load_ms, view)" => {
                event.values.get("load_ms").filter(|_| event.kind == "view").copied().unwrap_or(0)
            }
            "visits" => event.values.get("entry").copied().unwrap_or(0),
            value => event.values.get(value).copied().unwrap_or(0),
        };
        sum += amount * *copies as i64;
    }
    sum as f64
}

fn fewest_visitors(events: &[&Counted], since: i64) -> f64 {
    let remembered =
        events.iter().filter(|counted| counted.visitor_gone_at.is_none() && counted.event.time >= since);
    let names = remembered.map(|counted| &counted.event.visitor).filter(|name| !name.is_empty());
    names.collect::<BTreeSet<_>>().len() as f64
}

fn most_visitors(events: &[&Counted], since: i64, now: i64) -> f64 {
    let mut names = BTreeSet::new();
    let mut anonymous = 0;
    for Counted { event, visitor_gone_at, may_be_anonymous, .. } in events {
        if event.visitor.is_empty() || event.time < since || visitor_gone_at.is_some_and(|at| at <= now) {
            continue;
        }
        // An anonymous visitor counts again on each day, and with each late event.
        if *may_be_anonymous {
            anonymous += 1;
        } else {
            names.insert(&event.visitor);
        }
    }
    (names.len() + anonymous) as f64
}

fn distribution(measure: &str, events: &[&Counted]) -> Number {
    let mut values: Vec<i64> =
        events.iter().filter_map(|counted| counted.event.values.get("load_ms").copied()).collect();
    assert!(values.len() <= EXACT_VALUES, "the model has no estimates");
    values.sort_unstable();
    if values.is_empty() {
        return Number::Null;
    }
    let percent = match measure {
        "load_ms.mean" => return Number::exactly(values.iter().sum::<i64>() as f64 / values.len() as f64),
        "load_ms.p50" => 50,
        "load_ms.p75" => 75,
        "load_ms.p95" => 95,
        "load_ms.p99" => 99,
        _ => 100,
    };
    Number::exactly(values[(values.len() * percent).div_ceil(100) - 1] as f64)
}

/// Computes a difference or a ratio, by the definitions of the schema in `settings`.
fn derived(measure: &str, events: &[&Counted]) -> Number {
    let visits = sum("visits", events);
    let views = sum("views", events);
    let bounces = (visits - sum("shares", events)).max(0.0);
    let exits = (views - sum("continued_views", events)).max(0.0);
    let (amount, per) = match measure {
        "bounces" => (bounces, 1.0),
        "exits" => (exits, 1.0),
        "bounce_rate" => (bounces, visits),
        "exit_rate" => (exits, views),
        "count(share)/views" => (sum("shares", events), views),
        "views_per_visit" => (views, visits),
        _ => (sum("engaged_ms", events), visits),
    };
    if per > 0.0 { Number::exactly(amount / per) } else { Number::Null }
}
