//! A number that adds up over time.

use crate::data::time::EventTime;
use std::ops::Range;

/// Running sum of time steps. The events of a step are taken as evenly spread.
#[derive(Clone, Debug, Default)]
pub struct Curve {
    /// Steps in ascending order, each with the sum at its end.
    steps: Vec<(Range<EventTime>, f64)>,
}

impl Curve {
    /// Appends a step, which begins at or after the end of the last one. It may have no length.
    pub fn push(&mut self, step: Range<EventTime>, amount: f64) {
        let sum = self.sum_before(self.steps.len()) + amount;
        self.steps.push((step, sum));
    }

    /// Returns the sum until a time.
    pub fn until(&self, time: EventTime) -> f64 {
        let ended = self.steps.partition_point(|(step, _)| step.end <= time);
        let before = self.sum_before(ended);
        match self.steps.get(ended) {
            Some((step, sum)) if step.start < time => {
                before + (sum - before) * time.since(step.start).div_duration_f64(step.end.since(step.start))
            }
            _ => before,
        }
    }

    /// Returns true if no step is negative.
    pub(super) fn never_falls(&self) -> bool {
        (0..=self.steps.len()).map(|step| self.sum_before(step)).is_sorted()
    }

    fn sum_before(&self, step: usize) -> f64 {
        step.checked_sub(1).map_or(0.0, |previous| self.steps[previous].1)
    }

    pub(super) fn bytes(&self) -> usize {
        self.steps.capacity() * size_of::<(Range<EventTime>, f64)>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_spread_over_their_step() {
        let at = EventTime::from_unix_ms;
        let mut curve = Curve::default();
        curve.push(at(10)..at(10), 1.0);
        curve.push(at(10)..at(20), 4.0);
        curve.push(at(40)..at(60), 8.0);
        assert_eq!([9, 10, 15, 30, 45, 99].map(|ms| curve.until(at(ms))), [0.0, 1.0, 3.0, 5.0, 7.0, 13.0]);
        assert!(curve.never_falls());
        curve.push(at(60)..at(70), -1.0);
        assert!(!curve.never_falls());
    }
}
