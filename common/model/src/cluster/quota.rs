//! Refusal of a site that exceeds a quota.

pub mod fair_tables;

use crate::cluster::rates::{Rate, RateLimiter};
use crate::data::time::EventTime;
use std::num::NonZeroU32;
use std::time::Duration;
use tidemark_proto::v1;
use tidemark_proto::v1::RefusalReason;

/// Quota that applies to each site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quota {
    /// Setting that limits it.
    pub setting: &'static str,
    /// Unit of the limit, as in "10 events per second".
    pub unit: &'static str,
    /// Server that enforces it: "node" or "coordinator".
    pub of: &'static str,
    /// Action after the wait, as in "ask again".
    pub again: &'static str,
}

/// A site exceeds a quota. Nothing of its request was executed or counted. Repeat the request after `retry_after`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "site {site} is over its quota {} of this {}: {used} {}, limit {limit}; {} in {:?}",
    quota.setting,
    quota.of,
    quota.unit,
    quota.again,
    Duration::from_millis(retry_after.as_millis() as u64)
)]
pub struct OverQuota {
    /// The site.
    pub site: String,
    /// The exceeded quota.
    pub quota: Quota,
    /// Limit, in the quota's unit.
    pub limit: u64,
    /// Usage, in the quota's unit.
    pub used: u64,
    /// Time until the site may try again.
    pub retry_after: Duration,
}

impl Quota {
    /// Creates the error for a site that exceeds this quota.
    pub fn over(self, site: &str, limit: u64, used: u64, retry_after: Duration) -> OverQuota {
        OverQuota { site: site.to_owned(), quota: self, limit, used, retry_after }
    }

    /// Checks that a site has some of its rate left, without using any. `times` multiplies the rate for this site.
    ///
    /// # Errors
    /// If nothing is left.
    pub fn check(
        self,
        rates: &RateLimiter<String>,
        times: NonZeroU32,
        site: &str,
        now: EventTime,
    ) -> Result<(), OverQuota> {
        rates.check(site, now).map_err(|retry_after| {
            let limit = rates.rate().map_or(0, Rate::per_second).saturating_mul(u64::from(times.get()));
            let too_much = (retry_after.as_secs_f64() * limit as f64).round() as u64;
            self.over(site, limit, limit.saturating_add(too_much), retry_after)
        })
    }
}

impl From<OverQuota> for v1::Refusal {
    fn from(over: OverQuota) -> Self {
        let limit = v1::Limit { setting: over.quota.setting.to_owned(), limit: over.limit, used: over.used };
        Self {
            reason: RefusalReason::OverQuota.into(),
            // 0 would mean that a retry does not help.
            retry_after_ms: u32::try_from(over.retry_after.as_millis()).unwrap_or(u32::MAX).max(1),
            message: over.to_string(),
            limit: Some(limit),
        }
    }
}
