//! Schedule of events.
//!
//! The load is open: the clock alone decides when an event is due, whether or not earlier events are acknowledged. Real visitors do not
//! wait for each other's pages to be counted either.

use crate::traffic::profile::seconds;
use serde::Serialize;
use std::time::Duration;

/// Rate of events over time.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase", tag = "mode")]
pub enum Shape {
    /// Constant rate.
    Constant {
        /// Events per second.
        rate: f64,
    },
    /// Linear increase or decrease.
    Ramp {
        /// Events per second at the beginning.
        from: f64,
        /// Events per second at the end.
        to: f64,
    },
    /// One rate after another, each for an equal part of the time.
    Steps {
        /// Events per second.
        rates: Vec<f64>,
    },
    /// Constant rate with a peak in the third fifth of the time.
    Spike {
        /// Events per second outside of the peak.
        rate: f64,
        /// Events per second during the peak.
        peak: f64,
    },
}

/// Schedule of events.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Schedule {
    /// Rate over time.
    #[serde(flatten)]
    pub shape: Shape,
    /// Length of the schedule.
    #[serde(rename = "durationS", serialize_with = "seconds")]
    pub duration: Duration,
}

impl Schedule {
    /// Returns the number of events that are due within the first `elapsed`. It never decreases.
    pub fn due(&self, elapsed: Duration) -> u64 {
        self.events(elapsed.min(self.duration).as_secs_f64()).floor() as u64
    }

    /// Returns the number of all events.
    pub fn total(&self) -> u64 {
        self.due(self.duration)
    }

    /// Returns the time at which the event with this number, from 0, is due: the first one at which [`due`](Self::due) exceeds the number,
    /// to a microsecond.
    pub fn due_at(&self, number: u64) -> Duration {
        let mut early = 0;
        let mut late = self.duration.as_micros() as u64;
        while early < late {
            let middle = early + (late - early) / 2;
            if self.due(Duration::from_micros(middle)) > number {
                late = middle;
            } else {
                early = middle + 1;
            }
        }
        Duration::from_micros(early)
    }

    /// Returns the rate at a given time, in events per second.
    pub fn rate_at(&self, elapsed: Duration) -> f64 {
        let at = elapsed.as_secs_f64();
        let total = self.duration.as_secs_f64();
        let part = (at / total).clamp(0.0, 1.0);
        match &self.shape {
            Shape::Constant { rate } => *rate,
            Shape::Ramp { from, to } => from + (to - from) * part,
            Shape::Steps { rates } => {
                let step = ((part * rates.len() as f64) as usize).min(rates.len().saturating_sub(1));
                rates.get(step).copied().unwrap_or(0.0)
            }
            Shape::Spike { rate, peak } => {
                if (0.4..0.6).contains(&part) {
                    *peak
                } else {
                    *rate
                }
            }
        }
    }

    /// Returns the integral of the rate.
    fn events(&self, at: f64) -> f64 {
        let total = self.duration.as_secs_f64();
        match &self.shape {
            Shape::Constant { rate } => rate * at,
            Shape::Ramp { from, to } => from * at + (to - from) * at * at / (2.0 * total),
            Shape::Steps { rates } => {
                let step = total / rates.len().max(1) as f64;
                let events_in_step =
                    |(number, rate): (usize, &f64)| rate * (at - number as f64 * step).clamp(0.0, step);
                rates.iter().enumerate().map(events_in_step).sum()
            }
            Shape::Spike { rate, peak } => {
                let meanwhile = (at - 0.4 * total).clamp(0.0, 0.2 * total);
                rate * (at - meanwhile) + peak * meanwhile
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn schedule(shape: Shape) -> Schedule {
        Schedule { shape, duration: Duration::from_secs(10) }
    }

    fn shapes() -> impl Strategy<Value = Shape> {
        let rate = || 1.0..100_000.0_f64;
        prop_oneof![
            rate().prop_map(|rate| Shape::Constant { rate }),
            (rate(), rate()).prop_map(|(from, to)| Shape::Ramp { from, to }),
            prop::collection::vec(rate(), 1..6).prop_map(|rates| Shape::Steps { rates }),
            (rate(), rate()).prop_map(|(rate, peak)| Shape::Spike { rate, peak }),
        ]
    }

    #[test]
    fn each_shape_has_the_events_that_its_rates_make() {
        let totals = [
            Shape::Constant { rate: 100.0 },
            Shape::Ramp { from: 0.0, to: 200.0 },
            Shape::Steps { rates: vec![50.0, 150.0] },
            Shape::Spike { rate: 50.0, peak: 300.0 },
        ];
        assert_eq!(totals.map(|shape| schedule(shape).total()), [1000, 1000, 1000, 1000]);
        let spike = schedule(Shape::Spike { rate: 50.0, peak: 300.0 });
        assert_eq!((spike.due(Duration::from_secs(4)), spike.due(Duration::from_secs(6))), (200, 800));
    }

    proptest! {
        #[test]
        fn the_number_of_due_events_never_decreases_and_follows_the_rate(shape in shapes(), at in 0_u64..9_900_000) {
            let schedule = schedule(shape);
            let (at, step) = (Duration::from_micros(at), Duration::from_millis(100));
            let due = schedule.due(at + step) as f64 - schedule.due(at) as f64;
            prop_assert!(due >= 0.0);
            let rates = [at, at + step / 2, at + step].map(|at| schedule.rate_at(at) * 0.1);
            let (least, most) = (rates.iter().copied().fold(f64::MAX, f64::min), rates.iter().copied().fold(0.0, f64::max));
            prop_assert!((least - 1.01..=most + 1.01).contains(&due), "{due} of {rates:?}");
        }

        #[test]
        fn an_event_is_due_when_more_are_due_than_its_number(shape in shapes(), share in 0.0..1.0_f64) {
            let schedule = schedule(shape);
            let number = (schedule.total() as f64 * share) as u64;
            prop_assume!(number < schedule.total());
            let at = schedule.due_at(number);
            prop_assert!(schedule.due(at) > number);
            prop_assert!(schedule.due(at.saturating_sub(Duration::from_micros(1))) <= number);
        }
    }
}
