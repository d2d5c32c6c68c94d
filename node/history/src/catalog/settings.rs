//! Settings of a catalog, and the scope of a refresh.

use crate::day::DayStart;
use crate::store::retry::Backoff;
use std::time::Duration;
use tidemark_model::data::time::BucketStart;

/// Settings of a catalog.
#[derive(Clone, Copy, Debug)]
pub struct CatalogSettings {
    /// Objects read at once. More is faster over a distance, and takes more connections.
    pub parallel: usize,
    /// Backoff between retries of an object.
    pub backoff: Backoff,
    /// Time limit for all attempts at one object. After it the refresh fails.
    pub give_up: Duration,
    /// Seed for the jitter of the backoff. Each process needs its own.
    pub seed: u64,
}

impl CatalogSettings {
    /// Returns settings for 64 objects at once, with a time limit of 30 s each.
    pub const fn new(seed: u64) -> Self {
        let backoff = Backoff { first: Duration::from_millis(50), most: Duration::from_secs(5) };
        Self { parallel: 64, backoff, give_up: Duration::from_secs(30), seed }
    }
}

/// Times whose commits a refresh reads.
#[derive(Clone, Copy, Debug)]
pub enum RefreshScope<'a> {
    /// All days.
    All,
    /// Some days.
    Days(&'a [DayStart]),
    /// Some buckets. Each takes a request, however many commits its day has.
    Buckets(&'a [BucketStart]),
}

impl RefreshScope<'_> {
    pub(super) fn includes(&self, day: DayStart) -> bool {
        match self {
            Self::All => true,
            Self::Days(days) => days.contains(&day),
            Self::Buckets(buckets) => buckets.iter().any(|&bucket| DayStart::of(bucket) == day),
        }
    }

    pub(super) fn includes_bucket(&self, bucket: BucketStart) -> bool {
        match self {
            Self::All | Self::Days(_) => self.includes(DayStart::of(bucket)),
            Self::Buckets(buckets) => buckets.contains(&bucket),
        }
    }
}
