//! Retries with exponential backoff.

use std::fmt;
use std::time::Duration;
use tidemark_model::cluster::member::NodeId;
pub use tidemark_server::backoff::Backoff;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Small random number generator (splitmix64, Steele et al., 2014): equal seeds give equal numbers.
#[derive(Clone, Debug)]
pub struct SplitMix64(u64);

impl SplitMix64 {
    /// Creates a generator from a seed.
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns the next number.
    pub const fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns the next number, from 0 up to but not including 1.
    pub fn next_share(&mut self) -> f64 {
        (self.next() >> 11) as f64 / (1_u64 << 53) as f64
    }
}

/// Returns the seed for the attempts of a writer. Flushes within a table and the coverage of a day are named by their attempt alone, so two
/// writers must not draw the same numbers, even from the same seed.
pub fn writer_seed(seed: u64, writer: &NodeId) -> u64 {
    xxh3_64_with_seed(writer.to_string().as_bytes(), seed)
}

/// Error that knows whether a retry may help.
pub trait Retryable: fmt::Display {
    /// Returns whether the same call may succeed later.
    fn retry_may_help(&self) -> bool;
}

/// Operation that failed for good.
#[derive(Debug, thiserror::Error)]
pub enum RetryError<E: fmt::Display> {
    /// A retry does not help.
    #[error("{0}")]
    Failed(E),
    /// All attempts failed until the time limit. Try again later.
    #[error("gave up after {attempts} tries in {elapsed:?}: {last}")]
    GaveUp {
        /// Number of attempts.
        attempts: u32,
        /// Time since the first attempt.
        elapsed: Duration,
        /// Error of the last attempt.
        last: E,
    },
    /// The caller cancelled the operation. An attempt in progress may have had its effect.
    #[error("cancelled")]
    Cancelled,
}

/// Backoff and time limit of retries.
#[derive(Clone, Debug)]
pub struct RetryPolicy {
    /// Delays between attempts.
    pub backoff: Backoff,
    /// Time limit: no attempt starts later than this after the first. `None` retries until success or cancellation.
    pub give_up: Option<Duration>,
    /// Seed for the jitter. Give each caller its own.
    pub seed: u64,
}

/// Calls `operation` until it succeeds, until a retry does not help, until the time limit, or until `cancelled` completes
/// (`std::future::pending()` never does).
///
/// # Errors
/// The reason for the end, with the error of the last attempt.
pub async fn retry<T, E, Attempt>(
    retry: &RetryPolicy,
    cancelled: impl Future<Output = ()>,
    mut operation: impl FnMut() -> Attempt,
) -> Result<T, RetryError<E>>
where
    E: Retryable,
    Attempt: Future<Output = Result<T, E>>,
{
    let mut random = SplitMix64::new(retry.seed);
    let started = Instant::now();
    let attempts = async {
        let mut attempt = 0_u32;
        loop {
            attempt = attempt.saturating_add(1);
            let error = match operation().await {
                Ok(result) => return Ok(result),
                Err(error) if !error.retry_may_help() => return Err(RetryError::Failed(error)),
                Err(error) => error,
            };
            let delay = retry.backoff.delay(attempt, random.next_share());
            let elapsed = started.elapsed();
            if retry.give_up.is_some_and(|limit| elapsed + delay > limit) {
                return Err(RetryError::GaveUp { attempts: attempt, elapsed, last: error });
            }
            // The caller reports the outage, once.
            tracing::debug!(%error, attempt, ?delay, "retrying");
            tokio::time::sleep(delay).await;
        }
    };
    tokio::select! {
        // If a result is ready, cancellation does not discard it.
        biased;
        result = attempts => result,
        () = cancelled => Err(RetryError::Cancelled),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::future::pending;

    #[derive(Debug, thiserror::Error)]
    #[error("away")]
    struct StoreOutage {
        for_ever: bool,
    }

    impl Retryable for StoreOutage {
        fn retry_may_help(&self) -> bool {
            !self.for_ever
        }
    }

    fn settings(give_up: Option<Duration>) -> RetryPolicy {
        let backoff = Backoff { first: Duration::from_secs(1), most: Duration::from_secs(8) };
        RetryPolicy { backoff, give_up, seed: 7 }
    }

    #[tokio::test(start_paused = true)]
    async fn it_is_tried_until_it_succeeds() {
        let tries = Cell::new(0);
        let settings = settings(None);
        let result = retry(&settings, pending(), async || {
            tries.set(tries.get() + 1);
            if tries.get() < 100 { Err(StoreOutage { for_ever: false }) } else { Ok(tries.get()) }
        });
        assert_eq!(result.await.unwrap(), 100);
    }

    #[tokio::test(start_paused = true)]
    async fn it_is_tried_once_if_a_retry_does_not_help() {
        let tries = Cell::new(0);
        let result: Result<(), _> = retry(&settings(None), pending(), async || {
            tries.set(tries.get() + 1);
            Err(StoreOutage { for_ever: true })
        })
        .await;
        assert!(matches!(result, Err(RetryError::Failed(_))));
        assert_eq!(tries.get(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn it_gives_up_when_the_time_is_over_and_says_what_the_last_try_said() {
        let started = Instant::now();
        let result: Result<(), _> = retry(&settings(Some(Duration::from_secs(60))), pending(), async || {
            Err(StoreOutage { for_ever: false })
        })
        .await;
        assert!(started.elapsed() <= Duration::from_secs(60));
        let error = result.unwrap_err().to_string();
        assert!(error.starts_with("gave up after") && error.ends_with("away"), "{error}");
    }

    #[tokio::test(start_paused = true)]
    async fn it_stops_when_the_caller_says_so_even_in_the_middle_of_a_try() {
        let cancelled = tokio::time::sleep(Duration::from_secs(5));
        let result: Result<(), RetryError<StoreOutage>> = retry(&settings(None), cancelled, pending).await;
        assert!(matches!(result, Err(RetryError::Cancelled)));
    }

    #[test]
    fn equal_seeds_give_equal_numbers() {
        // The published first outputs for seed 1234567.
        let mut random = SplitMix64::new(1_234_567);
        assert_eq!([random.next(), random.next()], [6_457_827_717_110_365_317, 3_203_168_211_198_807_973]);
    }
}
