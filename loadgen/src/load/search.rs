//! Searches for the highest rate that keeps latency within a bound.
//!
//! The search doubles the rate until one fails, and then bisects between the highest rate that passed and the lowest that failed.

use std::time::Duration;

/// The search ends when the lowest failed rate is at most this multiple of the highest passed one.
const CLOSE: f64 = 1.05;

/// Search for the highest sustainable rate.
#[derive(Clone, Debug)]
pub struct RateSearch {
    held: Option<f64>,
    failed: Option<f64>,
    first: f64,
    most: f64,
}

impl RateSearch {
    /// Starts at a rate, in events per second. Rates above `most` are not tried.
    pub fn new(first: f64, most: f64) -> Self {
        Self { held: None, failed: None, first: first.min(most), most }
    }

    /// Returns the next rate to try; `None` when the search is over.
    pub fn next_rate(&self) -> Option<f64> {
        match (self.held, self.failed) {
            (None, None) => Some(self.first),
            (Some(held), None) if held >= self.most => None,
            (Some(held), None) => Some((held * 2.0).min(self.most)),
            // Rates below a hundredth of an event per second are pointless.
            (None, Some(failed)) => Some(failed / 2.0).filter(|&rate| rate >= 0.01),
            (Some(held), Some(failed)) => (failed / held > CLOSE).then(|| (held * failed).sqrt()),
        }
    }

    /// Records the result of a rate.
    pub fn note(&mut self, rate: f64, holds: bool) {
        if holds {
            self.held = Some(self.held.map_or(rate, |held| held.max(rate)));
        } else {
            self.failed = Some(self.failed.map_or(rate, |failed| failed.min(rate)));
        }
    }

    /// Returns the highest rate that passed.
    pub fn held(&self) -> Option<f64> {
        self.held
    }
}

/// Returns true if the p99 latency of acknowledgements is within the bound, and all due events were acknowledged.
pub fn holds(report: &super::run::RunReport, p99: Duration) -> bool {
    let quantile = report.total().acknowledged.quantile(0.99);
    report.is_good() && quantile.is_some_and(|latency| latency <= p99)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_search_ends_within_five_percent_below_the_limit(limit in 1.0..1e7_f64, first in 1.0..1e6_f64) {
            let mut search = RateSearch::new(first, 1e8);
            let mut tried = 0;
            while let Some(rate) = search.next_rate() {
                search.note(rate, rate <= limit);
                tried += 1;
                prop_assert!(tried < 60);
            }
            let held = search.held().unwrap();
            prop_assert!(held <= limit && held * CLOSE * 1.001 >= limit, "{held} of {limit}");
        }
    }

    #[test]
    fn a_search_without_failures_ends_at_the_highest_rate() {
        let mut search = RateSearch::new(1_000.0, 5_000.0);
        let mut tried = Vec::new();
        while let Some(rate) = search.next_rate() {
            search.note(rate, true);
            tried.push(rate);
        }
        assert_eq!((tried, search.held()), (vec![1_000.0, 2_000.0, 4_000.0, 5_000.0], Some(5_000.0)));
    }

    #[test]
    fn a_search_without_success_ends_without_a_rate() {
        let mut search = RateSearch::new(1_000.0, 5_000.0);
        while let Some(rate) = search.next_rate() {
            search.note(rate, false);
        }
        assert_eq!(search.held(), None);
    }
}
