//! Random numbers of a simulation.

use std::ops::Range;
use std::time::Duration;
use tidemark_history::store::retry::SplitMix64;

/// Seeded generator.
#[derive(Clone, Debug)]
pub(crate) struct Random(SplitMix64);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(SplitMix64::new(seed))
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0.next()
    }

    /// Returns an independent generator.
    pub(crate) fn fork(&mut self) -> Self {
        Self::new(self.next())
    }

    /// Returns true with probability `share`. Draws no number if it is 0.
    pub(crate) fn happens(&mut self, share: f64) -> bool {
        share > 0.0 && self.0.next_share() < share
    }

    /// Returns a number from 0 to `most`.
    pub(crate) fn up_to(&mut self, most: u64) -> u64 {
        match most.checked_add(1) {
            Some(count) => self.next() % count,
            None => self.next(),
        }
    }

    /// Returns a duration in whole microseconds, the resolution of traces.
    pub(crate) fn between(&mut self, range: &Range<Duration>) -> Duration {
        let span = range.end.saturating_sub(range.start).as_micros() as u64;
        range.start + Duration::from_micros(self.up_to(span))
    }
}
