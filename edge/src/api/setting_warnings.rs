//! Log messages about settings that make numbers wrong.

use crate::sites::{SANDBOX_ORIGIN, origin_of};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use tidemark_model::data::time::EventTime;
use tidemark_server::log_throttle::LogThrottle;

/// Interval between two messages about refused origins.
const EVERY_MS: i64 = 60_000;

/// Messages that were logged before.
#[derive(Debug, Default)]
pub(crate) struct SettingWarnings {
    ignored_proxy: AtomicBool,
    cloudfront_agent: AtomicBool,
    fastly_address: AtomicBool,
    refused_origin_ms: AtomicI64,
    bot: AtomicBool,
    new_values: LogThrottle,
}

impl SettingWarnings {
    /// Logs once that requests come through a proxy whose header is ignored. All clients of that proxy are one visitor.
    pub(crate) fn ignored_proxy(&self, header: &str) {
        if !self.ignored_proxy.swap(true, Ordering::Relaxed) {
            let remedy = "list all proxies, also private ones, in --proxy-networks, and remove --trusted-proxies 0 if it is set; \
                          for a CDN or proxies with unknown addresses, see docs/edge.md#behind-a-proxy";
            tracing::warn!(header, remedy, "proxy header ignored: its clients count as one visitor");
        }
    }

    /// Logs once that devices and bots are unknown behind CloudFront.
    pub(crate) fn cloudfront_agent(&self) {
        if !self.cloudfront_agent.swap(true, Ordering::Relaxed) {
            let remedy = "let the origin request policy pass on all viewer headers, with User-Agent, and all query strings";
            tracing::warn!(remedy, "CloudFront hides the user agents of readers");
        }
    }

    /// Logs once that readers share the address, the place and the rate limit of a server of Fastly.
    pub(crate) fn fastly_address(&self) {
        if !self.fastly_address.swap(true, Ordering::Relaxed) {
            let remedy = "give --client Fastly-Client-IP; with shielding, set that header only if fastly.ff.visits_this_service == 0";
            tracing::warn!(remedy, "Fastly hides the addresses of readers");
        }
    }

    /// Logs once that a bot runs the tracker. Otherwise a test with a headless browser would show no views, without an explanation.
    pub(crate) fn bot(&self, name: &str) {
        if !self.bot.swap(true, Ordering::Relaxed) {
            let remedy = "to count a headless browser, give it the user agent of an ordinary one, and open the page with #tidemark-count";
            tracing::info!(name, remedy, "events of a bot count as requests, not as views");
        }
    }

    pub(crate) fn new_values(&self, site: &str, dimension: &str) {
        if self.new_values.due().is_some() {
            let remedy = "further ones become (other); if the sender is your server, raise --address-rate";
            tracing::warn!(site, dimension, remedy, "an address sends too many new values");
        }
    }

    /// Logs an origin whose events are refused, at most once a minute.
    pub(crate) fn refused_origin(&self, site: &str, origin: &str, now: EventTime) {
        let last_ms = self.refused_origin_ms.load(Ordering::Relaxed);
        let now_ms = now.as_unix_ms();
        let is_due = now_ms - last_ms >= EVERY_MS;
        let swap = |last| {
            self.refused_origin_ms.compare_exchange(last, now_ms, Ordering::Relaxed, Ordering::Relaxed)
        };
        if is_due && swap(last_ms).is_ok() {
            let remedy = origin_remedy(site, origin);
            tracing::warn!(site, origin, remedy, "refused events from this origin");
        }
    }
}

fn origin_remedy(site: &str, origin: &str) -> String {
    if origin == SANDBOX_ORIGIN {
        format!("to allow sandboxed frames, which any page can make, give --sites {site}={origin}")
    } else if origin_of(origin).is_some() {
        format!("to allow it, give --sites {site}={origin}, or {site}=* for all origins")
    } else {
        format!("to allow it, give --sites {site}=* for all origins")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sites::Sites;

    #[test]
    fn the_advised_setting_allows_the_refused_origin() {
        for origin in ["https://shop.example", "null", "capacitor://localhost", "file://"] {
            let remedy = origin_remedy("a.example", origin);
            let setting = remedy.split([' ', ',']).find(|word| word.contains('='));
            assert!(Sites::parse(setting).unwrap().allow("a.example", origin), "{remedy}");
        }
    }
}
