//! Rate limits per sender, site or caller, with a token bucket for each key.
//!
//! A bucket fills at the key's rate, up to a burst. A request succeeds while the bucket is above zero, and takes its whole
//! amount. The level may drop below zero, so that a large request is possible and paid for afterwards. A full bucket equals that
//! of an unknown key. Therefore full buckets are evicted when the table is full.

use crate::data::time::EventTime;
use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;
use std::num::NonZeroU32;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Rate of one key, and its burst after a pause.
#[derive(Clone, Copy, Debug)]
pub struct Rate {
    per_second: f64,
    burst: f64,
}

impl Rate {
    /// Rate with a burst of `burst_seconds`. `None` if `per_second` is 0, which means no limit.
    pub fn new(per_second: u64, burst_seconds: u32) -> Option<Self> {
        let per_second = per_second as f64;
        (per_second > 0.0).then(|| Self { per_second, burst: per_second * f64::from(burst_seconds) })
    }

    /// Amount per second.
    pub fn per_second(self) -> u64 {
        self.per_second as u64
    }
}

#[derive(Clone, Copy, Debug)]
struct TokenBucket {
    left: f64,
    at: EventTime,
}

impl TokenBucket {
    fn full(rate: Rate, now: EventTime) -> Self {
        Self { left: rate.burst, at: now }
    }

    /// Returns the time until something can be taken, as an error if nothing can be taken now.
    fn wait(&self, rate: Rate) -> Result<(), Duration> {
        if self.left > 0.0 {
            return Ok(());
        }
        // Time until the level is 1 again.
        let seconds = (1.0 - self.left) / rate.per_second;
        Err(Duration::from_secs_f64(seconds.min(3_600.0)))
    }

    /// Adds what accrued until `now`. A clock that was set back adds nothing.
    fn fill(&mut self, rate: Rate, now: EventTime) {
        let passed_ms = now.as_unix_ms().saturating_sub(self.at.as_unix_ms()).max(0);
        self.left = (self.left + rate.per_second * passed_ms as f64 / 1_000.0).min(rate.burst);
        self.at = now;
    }
}

/// Sites with a multiple of the normal rate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RateMultipliers(HashMap<String, NonZeroU32>);

impl RateMultipliers {
    /// Multipliers by site.
    pub fn new(multipliers: impl IntoIterator<Item = (String, NonZeroU32)>) -> Self {
        Self(multipliers.into_iter().collect())
    }

    /// Factor of a site; 1 if it has none of its own.
    pub fn of(&self, site: &str) -> NonZeroU32 {
        self.0.get(site).copied().unwrap_or(NonZeroU32::MIN)
    }
}

/// Token buckets of recent keys, up to a maximum.
#[derive(Debug)]
pub struct RateLimiter<K> {
    rate: Option<Rate>,
    most: usize,
    table: Mutex<TokenBuckets<K>>,
}

#[derive(Debug)]
struct TokenBuckets<K> {
    known: HashMap<K, TokenBucket>,
    /// Shared by all keys that do not fit, so that a flood from changing addresses counts as one client.
    others: Option<TokenBucket>,
    swept: EventTime,
}

/// Shortest interval between two evictions.
const SWEEP_EVERY_MS: i64 = 1_000;

impl<K: Hash + Eq> RateLimiter<K> {
    /// Limiter for at most `most` keys at a time.
    pub fn new(rate: Option<Rate>, most: usize) -> Self {
        let table = TokenBuckets { known: HashMap::new(), others: None, swept: EventTime::EPOCH };
        Self { rate, most, table: Mutex::new(table) }
    }

    /// Rate of each key; `None` if there is no limit.
    pub fn rate(&self) -> Option<Rate> {
        self.rate
    }

    /// Takes `amount` from the bucket of `who`.
    ///
    /// # Errors
    /// The time until the next attempt can succeed. Nothing was taken.
    pub fn take<Q>(&self, who: &Q, amount: f64, now: EventTime) -> Result<(), Duration>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        self.with(who, now, |bucket, rate| {
            bucket.wait(rate)?;
            bucket.left -= amount;
            Ok(())
        })
    }

    /// Checks that something can be taken, without taking it.
    ///
    /// # Errors
    /// The time until something can be taken.
    pub fn check<Q>(&self, who: &Q, now: EventTime) -> Result<(), Duration>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        self.with(who, now, |bucket, rate| bucket.wait(rate))
    }

    /// Takes `amount` even if the bucket is empty, for usage that has already happened.
    pub fn charge<Q>(&self, who: &Q, amount: f64, now: EventTime)
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        // The closure never fails.
        _ = self.with(who, now, |bucket, _| {
            bucket.left -= amount;
            Ok(())
        });
    }

    fn with<Q>(
        &self,
        who: &Q,
        now: EventTime,
        act: impl FnOnce(&mut TokenBucket, Rate) -> Result<(), Duration>,
    ) -> Result<(), Duration>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        let Some(rate) = self.rate else { return Ok(()) };
        let mut table = self.table.lock().unwrap_or_else(PoisonError::into_inner);
        let bucket = match table.known.get_mut(who) {
            Some(bucket) => bucket,
            None => table.add(who.to_owned(), rate, self.most, now),
        };
        bucket.fill(rate, now);
        act(bucket, rate)
    }

    /// Number of keys with a bucket of their own.
    #[cfg(test)]
    fn known(&self) -> usize {
        self.table.lock().unwrap().known.len()
    }
}

impl<K: Hash + Eq> TokenBuckets<K> {
    /// Returns the bucket for a new key.
    fn add(&mut self, who: K, rate: Rate, most: usize, now: EventTime) -> &mut TokenBucket {
        if self.known.len() >= most {
            self.sweep(rate, now);
        }
        if self.known.len() >= most {
            return self.others.get_or_insert_with(|| TokenBucket::full(rate, now));
        }
        self.known.entry(who).or_insert_with(|| TokenBucket::full(rate, now))
    }

    fn sweep(&mut self, rate: Rate, now: EventTime) {
        let since_ms = now.as_unix_ms().saturating_sub(self.swept.as_unix_ms());
        if (0..SWEEP_EVERY_MS).contains(&since_ms) {
            return;
        }
        self.swept = now;
        self.known.retain(|_, bucket| {
            bucket.fill(rate, now);
            bucket.left < rate.burst
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const fn at(ms: i64) -> EventTime {
        EventTime::from_unix_ms(1_700_000_000_000 + ms)
    }

    fn rates(per_second: u64, burst_seconds: u32, most: usize) -> RateLimiter<u32> {
        RateLimiter::new(Rate::new(per_second, burst_seconds), most)
    }

    #[test]
    fn a_burst_is_taken_and_then_as_much_as_the_rate_says() {
        let rates = rates(10, 2, 100);
        let taken = (0..100).filter(|_| rates.take(&1, 1.0, at(0)).is_ok()).count();
        assert_eq!(taken, 20);
        let taken = (0..1_000).filter(|&tenth| rates.take(&1, 1.0, at(10 * tenth)).is_ok()).count();
        assert!((99..=101).contains(&taken), "{taken}");
    }

    #[test]
    fn a_flood_from_one_key_does_not_affect_others() {
        let rates = rates(10, 2, 100);
        while rates.take(&1, 1.0, at(0)).is_ok() {}
        assert_eq!(rates.take(&2, 20.0, at(0)), Ok(()));
    }

    #[test]
    fn a_large_post_is_taken_once_and_paid_for_afterwards() {
        let rates = rates(10, 2, 100);
        assert_eq!(rates.take(&1, 120.0, at(0)), Ok(()));
        let wait = rates.take(&1, 1.0, at(0)).unwrap_err();
        assert_eq!(wait, Duration::from_millis(10_100));
        assert!(rates.take(&1, 1.0, at(9_900)).is_err());
        assert_eq!(rates.take(&1, 1.0, at(10_100)), Ok(()));
    }

    #[test]
    fn a_full_table_evicts_full_buckets_and_gives_new_keys_a_shared_one() {
        let rates = rates(10, 2, 3);
        for who in 1..=3 {
            rates.take(&who, 5.0, at(0)).unwrap();
        }
        // The three keys are known. All further ones share a bucket.
        for who in 4..=23 {
            rates.take(&who, 1.0, at(0)).unwrap();
        }
        assert!(rates.take(&24, 1.0, at(0)).is_err());
        assert_eq!(rates.take(&1, 1.0, at(0)), Ok(()), "known keys keep their buckets");
        assert_eq!(rates.known(), 3);
        assert_eq!(rates.take(&25, 1.0, at(2_000)), Ok(()));
        assert_eq!(rates.known(), 1, "the three full buckets were evicted");
    }

    #[test]
    fn without_a_rate_there_is_no_limit() {
        let rates = rates(0, 2, 1);
        assert!((0..10_000).all(|who| rates.take(&who, 1_000.0, at(0)).is_ok()));
        assert_eq!(rates.known(), 0);
    }

    proptest! {
        #[test]
        fn no_jump_of_the_clock_raises_the_rate_above_its_limit(steps in prop::collection::vec(-500..2_000_i64, 1..200)) {
            let rates = rates(5, 2, 4);
            let (mut now, mut forward, mut taken) = (0, 0, 0_i64);
            for step in steps {
                now += step;
                forward += step.max(0);
                taken += i64::from(rates.take(&1, 1.0, at(now)).is_ok());
            }
            prop_assert!(taken * 1_000 <= 10_000 + 1_000 + 5 * forward, "{taken} within {forward} ms");
        }
    }
}
