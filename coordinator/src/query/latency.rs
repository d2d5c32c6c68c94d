//! Latencies of recent replies of nodes, and the hedge delay that follows from them.

use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

const MAX_SITES: usize = 512;
const MAX_SAMPLES: usize = 256;
/// Minimum number of replies for an estimate.
const MIN_SAMPLES: usize = 20;
/// Hedge delay with fewer replies than [`MIN_SAMPLES`].
const DEFAULT_HEDGE_DELAY: Duration = Duration::from_millis(100);

/// Latencies of the most recent replies, oldest first. Each site has its own, because its expensive queries say nothing about a slow node.
#[derive(Debug, Default)]
pub(super) struct LatencyTracker(Mutex<BTreeMap<String, VecDeque<Duration>>>);

impl LatencyTracker {
    pub(super) fn record(&self, site: &str, latency: Duration) {
        let mut sites = self.0.lock();
        if sites.len() == MAX_SITES && !sites.contains_key(site) {
            let rarest = sites.iter().min_by_key(|(_, recent)| recent.len()).map(|(site, _)| site.clone());
            sites.remove(&rarest.unwrap_or_default());
        }
        let recent = sites.entry(site.to_owned()).or_default();
        if recent.len() == MAX_SAMPLES {
            recent.pop_front();
        }
        recent.push_back(latency);
    }

    /// Returns the 95th percentile of recent latencies, as the delay before a request is hedged.
    pub(super) fn hedge_delay(&self, site: &str) -> Duration {
        let sites = self.0.lock();
        let Some(recent) = sites.get(site).filter(|recent| recent.len() >= MIN_SAMPLES) else {
            return DEFAULT_HEDGE_DELAY;
        };
        let mut times: Vec<Duration> = recent.iter().copied().collect();
        drop(sites);
        let at = (times.len() * 19).div_ceil(20) - 1;
        *times.select_nth_unstable(at).1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hedge_delay_is_the_95th_percentile_of_recent_latencies() {
        let latencies = LatencyTracker::default();
        let ms = Duration::from_millis;
        for latency in 1..20 {
            latencies.record("a", ms(latency));
        }
        assert_eq!(latencies.hedge_delay("a"), DEFAULT_HEDGE_DELAY);
        latencies.record("a", ms(20));
        assert_eq!(latencies.hedge_delay("a"), ms(19));
        for _ in 0..MAX_SAMPLES {
            latencies.record("a", ms(7));
        }
        for other in 0..MAX_SITES {
            latencies.record(&other.to_string(), ms(900));
        }
        assert_eq!(latencies.0.lock().len(), MAX_SITES);
        assert_eq!(latencies.hedge_delay("a"), ms(7));
    }
}
