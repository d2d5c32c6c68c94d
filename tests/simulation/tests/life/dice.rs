//! Random choices.

use tidemark_history::store::retry::SplitMix64;

/// Seeded generator.
pub(crate) struct Dice(SplitMix64);

impl Dice {
    pub(crate) fn new(seed: u64) -> Self {
        Self(SplitMix64::new(seed))
    }

    pub(crate) fn seed(&mut self) -> u64 {
        self.0.next()
    }

    /// Returns a number from `low` to `high`, both included.
    pub(crate) fn between(&mut self, low: i64, high: i64) -> i64 {
        low + (self.0.next() % (high - low + 1) as u64) as i64
    }

    pub(crate) fn index(&mut self, len: usize) -> usize {
        (self.0.next() % len as u64) as usize
    }

    pub(crate) fn one_in(&mut self, times: usize) -> bool {
        self.index(times) == 0
    }

    pub(crate) fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.index(choices.len())].clone()
    }

    /// Returns up to `most` different choices.
    pub(crate) fn several<T: Clone + PartialEq>(&mut self, choices: &[T], most: usize) -> Vec<T> {
        let mut picked = Vec::new();
        for _ in 0..most {
            let choice = self.pick(choices);
            if !picked.contains(&choice) {
                picked.push(choice);
            }
        }
        picked
    }
}
