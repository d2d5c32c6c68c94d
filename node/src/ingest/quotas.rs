//! Quotas: limits how much of this node a single site may use.
//!
//! A batch or block is refused as a whole, so that a retry sends the same data: its identity stands for its events. A refusal consumes no
//! allowance. Each node has quotas of its own, for data from senders. Blocks from other nodes were checked there.

use parking_lot::RwLock;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::quota::{OverQuota, Quota};
use tidemark_model::cluster::rates::{Rate, RateLimiter, RateMultipliers};
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_server::settings::Flag;

/// Burst after a pause, in seconds of the rate.
const BURST_SECONDS: u32 = 2;
/// Sites with a rate limiter of their own. All others share one.
const MAX_SITES: usize = 100_000;

tidemark_server::settings! {
    /// Quotas of each site on a node.
    #[derive(Clone, Debug)]
    pub struct SiteQuotas {
        /// Events per second of a site, with bursts of twice as many; 0 is unlimited
        ///
        /// Each node counts the events that it receives from senders. A batch or block with events of a site over its quota is refused as a
        /// whole (over_quota), with the time to wait. If you send events of many sites, send those of each site separately, so that no site
        /// waits for another.
        pub events_per_second: u64 => Flag::count().key("site_rate").under("Limits of each site"),

        /// Bytes per second of a site, with bursts of twice as many; 0 is unlimited
        pub bytes_per_second: u64 => Flag::size().key("site_bytes").under("Limits of each site"),

        /// URLs of a site per bucket, over the shards of this node; 0 is unlimited
        ///
        /// Measured every second. A site that has reached the limit must wait until the bucket ends.
        pub urls: u64 => Flag::count().key("site_urls").under("Limits of each site"),

        /// Rows of a site per bucket, over the shards of this node; 0 is unlimited
        ///
        /// A row is a URL with one combination of dimension values. Memory grows with events, even equal ones: --site-rate limits those.
        /// Measured every second; a site at the limit must wait as with --site-urls.
        pub rows: u64 => Flag::count().key("site_rows").under("Limits of each site"),

        /// Sites with a multiple of these quotas.
        pub times: RateMultipliers,
    }
}

const fn quota(setting: &'static str, unit: &'static str) -> Quota {
    Quota { setting, unit, of: "node", again: "send the same again" }
}

const RATE: Quota = quota("site_rate", "events per second");
const BYTES: Quota = quota("site_bytes", "bytes per second");
const URLS: Quota = quota("site_urls", "URLs per five minutes");
const ROWS: Quota = quota("site_rows", "rows per five minutes");

/// Size of a site in a bucket, in some shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SiteUsage {
    /// Distinct URLs.
    pub urls: u64,
    /// Combinations of a URL and values of dimensions.
    pub rows: u64,
}

impl SiteUsage {
    /// Adds the size in another shard.
    pub(crate) fn add(&mut self, other: Self) {
        self.urls += other.urls;
        self.rows += other.rows;
    }
}

/// Tracks the use of the quotas.
#[derive(Debug)]
pub(crate) struct QuotaTracker {
    events: RateLimiter<String>,
    bytes: RateLimiter<String>,
    urls: u64,
    rows: u64,
    times: RateMultipliers,
    /// Sites over a size quota in an open bucket, and the end of that bucket.
    full: RwLock<Arc<BTreeMap<String, (OverQuota, EventTime)>>>,
}

impl QuotaTracker {
    pub(crate) fn new(quotas: SiteQuotas) -> Self {
        let rates = |per_second| RateLimiter::new(Rate::new(per_second, BURST_SECONDS), MAX_SITES);
        Self {
            events: rates(quotas.events_per_second),
            bytes: rates(quotas.bytes_per_second),
            urls: quotas.urls,
            rows: quotas.rows,
            times: quotas.times,
            full: RwLock::default(),
        }
    }

    pub(crate) fn are_set(&self) -> bool {
        self.events.rate().is_some() || self.bytes.rate().is_some() || self.limit_size()
    }

    /// Returns whether shards have to be measured by site.
    pub(crate) fn limit_size(&self) -> bool {
        self.urls > 0 || self.rows > 0
    }

    /// Consumes the allowances for a batch or block, which has these numbers of events by site.
    ///
    /// # Errors
    /// If a site is over its quota. Nothing is consumed then.
    pub(crate) fn take(
        &self,
        by_site: &BTreeMap<Cow<'_, str>, u32>,
        size_bytes: usize,
        now: EventTime,
    ) -> Result<(), OverQuota> {
        for site in by_site.keys() {
            self.judge(site, now)?;
        }
        let events: u32 = by_site.values().sum();
        for (site, &of_site) in by_site {
            let times = f64::from(self.times.of(site).get());
            let share = f64::from(of_site) / f64::from(events.max(1));
            self.events.charge(&**site, f64::from(of_site) / times, now);
            self.bytes.charge(&**site, size_bytes as f64 * share / times, now);
        }
        Ok(())
    }

    fn judge(&self, site: &str, now: EventTime) -> Result<(), OverQuota> {
        let full = Arc::clone(&self.full.read());
        if let Some((over, until)) = full.get(site).filter(|(_, until)| now < *until) {
            return Err(OverQuota { retry_after: until.since(now), ..over.clone() });
        }
        let times = self.times.of(site);
        RATE.check(&self.events, times, site, now)?;
        BYTES.check(&self.bytes, times, site, now)
    }

    /// Updates the sizes of sites in open buckets.
    pub(crate) fn measured(&self, usage: BTreeMap<(BucketStart, String), SiteUsage>) {
        let mut full = BTreeMap::new();
        for ((bucket, site), SiteUsage { urls, rows }) in usage {
            let times = self.times.of(&site);
            let judged = [(URLS, urls, self.urls), (ROWS, rows, self.rows)];
            let over = judged.into_iter().find(|&(_, used, limit)| is_over(used, limit, times));
            if let Some((quota, used, limit)) = over {
                let over = quota.over(&site, limit * u64::from(times.get()), used, Duration::ZERO);
                full.insert(site, (over, bucket.end()));
            }
        }
        *self.full.write() = Arc::new(full);
    }
}

fn is_over(used: u64, limit: u64, times: NonZeroU32) -> bool {
    limit > 0 && used >= limit.saturating_mul(u64::from(times.get()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(ms: i64) -> EventTime {
        EventTime::from_unix_ms(1_700_000_000_000 + ms)
    }

    fn quotas(limits: SiteQuotas) -> QuotaTracker {
        let times = RateMultipliers::new([("large.example".to_owned(), NonZeroU32::new(20).unwrap())]);
        QuotaTracker::new(SiteQuotas { times, ..limits })
    }

    fn take(quotas: &QuotaTracker, site: &str, events: u32, now: EventTime) -> Result<(), OverQuota> {
        quotas.take(&[(site.into(), events)].into(), 100 * events as usize, now)
    }

    #[test]
    fn the_error_of_a_site_over_its_rate_has_quota_excess_and_wait_and_other_sites_are_unaffected() {
        let quotas = quotas(SiteQuotas { events_per_second: 10, ..SiteQuotas::default() });
        assert_eq!(take(&quotas, "a.example", 30, at(0)), Ok(()));
        let over = take(&quotas, "a.example", 1, at(0)).unwrap_err();
        assert_eq!((over.quota, over.limit, over.used), (RATE, 10, 21));
        assert_eq!(over.retry_after, Duration::from_millis(1_100));
        assert_eq!(
            over.to_string(),
            "site a.example is over its quota site_rate of this node: 21 events per second, limit 10; send the same \
             again in 1.1s"
        );
        assert_eq!(take(&quotas, "b.example", 20, at(0)), Ok(()));
        assert_eq!(take(&quotas, "a.example", 1, at(1_100)), Ok(()));
    }

    #[test]
    fn a_batch_with_one_site_over_its_quota_consumes_nothing_of_the_others() {
        let quotas = quotas(SiteQuotas { events_per_second: 10, ..SiteQuotas::default() });
        assert_eq!(take(&quotas, "a.example", 30, at(0)), Ok(()));
        let both = [("a.example".into(), 1), ("b.example".into(), 1_000)].into();
        assert_eq!(quotas.take(&both, 0, at(0)).unwrap_err().site, "a.example");
        assert_eq!(take(&quotas, "b.example", 1, at(0)), Ok(()));
    }

    #[test]
    fn a_site_may_have_a_multiple_of_the_quota() {
        let quotas = quotas(SiteQuotas { events_per_second: 10, ..SiteQuotas::default() });
        let taken = (0..1_000).take_while(|_| take(&quotas, "large.example", 1, at(0)).is_ok()).count();
        assert_eq!(taken, 400);
        assert_eq!(take(&quotas, "large.example", 1, at(0)).unwrap_err().limit, 200);
    }

    #[test]
    fn bytes_are_limited_too_and_divided_by_the_events_of_each_site() {
        let quotas = quotas(SiteQuotas { bytes_per_second: 1_000, ..SiteQuotas::default() });
        assert_eq!(
            quotas.take(&[("a.example".into(), 9), ("b.example".into(), 1)].into(), 4_000, at(0)),
            Ok(())
        );
        assert_eq!(take(&quotas, "a.example", 1, at(0)).unwrap_err().quota, BYTES);
        assert_eq!(take(&quotas, "b.example", 1, at(0)), Ok(()), "400 of 2,000 bytes are used");
    }

    #[test]
    fn a_site_with_too_many_urls_in_a_bucket_waits_until_the_bucket_ends() {
        let quotas = quotas(SiteQuotas { urls: 100, rows: 1_000, ..SiteQuotas::default() });
        let bucket = BucketStart::containing(at(0));
        let has = |site: &str, urls, rows| ((bucket, site.to_owned()), SiteUsage { urls, rows });
        quotas.measured(
            [has("a.example", 100, 100), has("b.example", 99, 999), has("large.example", 1_999, 1)].into(),
        );
        let over = take(&quotas, "a.example", 1, at(0)).unwrap_err();
        assert_eq!((over.quota, over.limit, over.used), (URLS, 100, 100));
        assert_eq!(at(0).plus(over.retry_after), bucket.end());
        assert_eq!(take(&quotas, "b.example", 1, at(0)), Ok(()));
        assert_eq!(take(&quotas, "large.example", 1, at(0)), Ok(()));
        assert_eq!(take(&quotas, "a.example", 1, bucket.end()), Ok(()));
        quotas.measured([has("b.example", 1, 1_000)].into());
        assert_eq!(take(&quotas, "a.example", 1, at(0)), Ok(()));
        assert_eq!(take(&quotas, "b.example", 1, at(0)).unwrap_err().quota, ROWS);
    }

    #[test]
    fn without_quotas_nothing_is_refused() {
        let quotas = quotas(SiteQuotas::default());
        assert!(!quotas.are_set());
        assert!((0..100).all(|_| take(&quotas, "a.example", 1_000_000, at(0)).is_ok()));
    }
}
