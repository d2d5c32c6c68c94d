//! Quotas for the queries of a single site.
//!
//! The cost of a query is the number of rows that nodes scanned, and is known only afterwards. So a query is admitted while any
//! quota remains, and charged when it is answered. Subscriptions are not charged: nodes scan only changes for them, and
//! `max_subscriptions` limits their number.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::quota::{OverQuota, Quota};
use tidemark_model::cluster::rates::{Rate, RateLimiter, RateMultipliers};
use tidemark_model::data::time::EventTime;
use tidemark_server::settings::Flag;

/// Burst size of the scan quota, in seconds of its rate.
const BURST_SECONDS: u32 = 10;
/// Maximum number of sites whose use is tracked. All others share one quota.
const MAX_SITES: usize = 100_000;
/// Time after which to retry if too many queries of a site are running. Queries take milliseconds.
const RETRY: Duration = Duration::from_millis(200);

tidemark_server::settings! {
    /// Quotas of each site on a coordinator.
    #[derive(Clone, Debug)]
    pub struct SiteQuotas {
        /// Queries about a site at a time; further ones are refused until one ends; 0 is unlimited
        ///
        /// Queries about all sites (*) count like queries about one site.
        pub queries: u32 => Flag::count().key("site_queries").under("Limits of each site"),

        /// Rows per second that queries about a site may read; 0 is unlimited
        ///
        /// Bursts may read ten times as many. A query runs while any quota is left, and its rows are subtracted afterwards.
        pub rows_per_second: u64 => Flag::count().key("site_scan").under("Limits of each site"),

        /// Sites with a multiple of these quotas.
        pub times: RateMultipliers,
    }
}

const fn quota(setting: &'static str, unit: &'static str) -> Quota {
    Quota { setting, unit, of: "coordinator", again: "ask again" }
}

const SCAN: Quota = quota("site_scan", "rows scanned per second");
const QUERIES: Quota = quota("site_queries", "concurrent queries");

/// Quotas of all sites, with their current use.
#[derive(Debug)]
pub(crate) struct QuotaTracker {
    queries: u32,
    rows: RateLimiter<String>,
    times: RateMultipliers,
    /// Number of running queries, by site. Sites without queries have no entry.
    running: Mutex<HashMap<String, u32>>,
}

/// Permit for one query of a site. Released when dropped.
#[derive(Debug)]
pub(crate) struct QuotaPermit {
    quotas: Arc<QuotaTracker>,
    site: String,
}

impl QuotaTracker {
    pub(crate) fn new(quotas: SiteQuotas) -> Self {
        Self {
            queries: quotas.queries,
            rows: RateLimiter::new(Rate::new(quotas.rows_per_second, BURST_SECONDS), MAX_SITES),
            times: quotas.times,
            running: Mutex::default(),
        }
    }

    /// Admits a query of a site.
    ///
    /// # Errors
    /// If too many queries of the site are running, or earlier ones have used up its scan quota.
    pub(crate) fn admit(self: &Arc<Self>, site: &str, now: EventTime) -> Result<QuotaPermit, OverQuota> {
        let times = self.times.of(site);
        SCAN.check(&self.rows, times, site, now)?;
        let mut running = self.running.lock();
        let of_site = running.entry(site.to_owned()).or_default();
        let limit = u64::from(self.queries) * u64::from(times.get());
        let used = u64::from(*of_site);
        if self.queries > 0 && used >= limit {
            return Err(QUERIES.over(site, limit, used, RETRY));
        }
        *of_site += 1;
        Ok(QuotaPermit { quotas: Arc::clone(self), site: site.to_owned() })
    }

    /// Charges the cost of a query to its site.
    pub(crate) fn charge(&self, site: &str, rows: u64, now: EventTime) {
        self.rows.charge(site, rows as f64 / f64::from(self.times.of(site).get()), now);
    }
}

impl Drop for QuotaPermit {
    fn drop(&mut self) {
        let mut running = self.quotas.running.lock();
        if let Some(of_site) = running.get_mut(&self.site) {
            *of_site -= 1;
            if *of_site == 0 {
                running.remove(&self.site);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::num::NonZeroU32;

    const NOW: EventTime = EventTime::from_unix_ms(1_700_000_000_000);

    fn quotas(queries: u32, rows_per_second: u64) -> Arc<QuotaTracker> {
        let times = RateMultipliers::new([("large.example".to_owned(), NonZeroU32::new(3).unwrap())]);
        Arc::new(QuotaTracker::new(SiteQuotas { queries, rows_per_second, times }))
    }

    #[test]
    fn a_site_over_its_quota_is_refused_and_others_are_admitted() {
        let quotas = quotas(2, 0);
        let mut permits: Vec<QuotaPermit> = (0..2).map(|_| quotas.admit("a.example", NOW).unwrap()).collect();
        let over = quotas.admit("a.example", NOW).unwrap_err();
        assert_eq!(
            over.to_string(),
            "site a.example is over its quota site_queries of this coordinator: 2 concurrent queries, limit 2; \
             ask again in 200ms"
        );
        permits.extend((0..6).map(|_| quotas.admit("large.example", NOW).unwrap()));
        assert!(quotas.admit("large.example", NOW).is_err());
        permits.clear();
        assert!(quotas.admit("a.example", NOW).is_ok());
        assert!(quotas.running.lock().is_empty(), "sites without queries have no entry");
    }

    #[test]
    fn scanned_rows_are_charged_afterwards() {
        let quotas = quotas(0, 1_000);
        assert!(quotas.admit("a.example", NOW).is_ok());
        quotas.charge("a.example", 11_000, NOW);
        let over = quotas.admit("a.example", NOW).unwrap_err();
        assert_eq!((over.quota, over.limit, over.used), (SCAN, 1_000, 2_001));
        assert!(quotas.admit("b.example", NOW).is_ok());
        assert!(quotas.admit("a.example", NOW.plus(over.retry_after)).is_ok());
    }
}
