//! Seeded randomness.

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt as _, SeedableRng as _};
use rand_distr::StandardNormal;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(crate) type Random = Xoshiro256PlusPlus;

/// Returns a hash that is never 0, which stands for an unknown visitor. Hashes of different purposes are independent.
pub(super) fn hash(seed: u64, purpose: &str, number: u64) -> u64 {
    xxh3_64_with_seed(&number.to_le_bytes(), xxh3_64_with_seed(purpose.as_bytes(), seed)).max(1)
}

/// Returns a generator that depends only on the arguments.
pub(crate) fn stream(seed: u64, purpose: &str, number: u64) -> Random {
    Random::seed_from_u64(hash(seed, purpose, number))
}

/// Converts a hash to a number from 0 to 1.
pub(super) fn fraction(hash: u64) -> f64 {
    hash as f64 / u64::MAX as f64
}

/// Draws a log-normal factor with median 1.
pub(super) fn vary(random: &mut Random, sigma: f64) -> f64 {
    (sigma * random.sample::<f64, _>(StandardNormal)).exp()
}

pub(super) fn pick<T: Clone>(random: &mut Random, choices: &[T]) -> T {
    choices[random.random_range(0..choices.len())].clone()
}

/// Returns the position of the weight that lies at `fraction` of their sum.
pub(super) fn by_weight(fraction: f64, weights: impl Iterator<Item = f64> + Clone) -> usize {
    let mut remaining = fraction * weights.clone().sum::<f64>();
    let mut last = 0;
    for (position, weight) in weights.enumerate() {
        if remaining < weight {
            return position;
        }
        remaining -= weight;
        last = position;
    }
    last
}

/// Series of decisions by error diffusion: the number of yeses differs from the sum of the probabilities by less than one.
#[derive(Clone, Copy, Default)]
pub(super) struct EvenChance {
    owed: f64,
}

impl EvenChance {
    pub(super) fn decide(&mut self, probability: f64) -> bool {
        self.owed += probability.min(1.0);
        let is_yes = self.owed >= 1.0;
        self.owed = self.owed.fract();
        is_yes
    }
}
