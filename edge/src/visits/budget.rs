//! Divides `--memory-budget` among visits and the ids of posts, and reports when it is too small.
//!
//! An edge *needs* a visit until it ends, and an id while the tracker may repeat its post. Older entries are *spare*: they serve a late
//! sale, or a phone that was offline. Once a second, the edge trims spare entries to a small part of the budget, so a small site never
//! fills it. If the needed entries do not fit, the largest site loses its oldest ones. Such an eviction can change numbers, so it is reported.

use crate::metrics::EdgeMetrics;
use std::time::Duration;
use tidemark_model::cluster::quota::fair_tables::Evictions;
use tidemark_server::log_throttle::LogThrottle;

/// The tracker pauses for up to ten minutes between two attempts, and browsers delay the timers of hidden pages by up to one more.
pub(crate) const RETRY_WINDOW: Duration = Duration::from_mins(11);

/// Memory of an id with its outcome, and of a note for the day, in hash tables that are partly empty.
const POST_ID_BYTES: usize = 256;
const NOTE_BYTES: usize = 64;
const SPARE_VISIT_BYTES: usize = 48 << 20;
const SPARE_IDS: usize = 200_000;

/// Limits of one kind of entries, for all sites together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Share {
    pub(crate) limit: usize,
    /// Size above which spare entries are forgotten.
    pub(crate) spare: usize,
}

impl Share {
    fn new(limit: usize, most_spare: usize) -> Self {
        Self { limit, spare: most_spare.min(limit / 4) }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct MemoryBudget {
    pub(crate) visit_bytes: Share,
    pub(crate) post_ids: Share,
    pub(crate) notes: usize,
}

impl MemoryBudget {
    pub(crate) fn new(bytes: usize) -> Self {
        Self {
            visit_bytes: Share::new(bytes / 2, SPARE_VISIT_BYTES),
            post_ids: Share::new(bytes / 8 * 3 / POST_ID_BYTES, SPARE_IDS),
            notes: bytes / 8 / NOTE_BYTES,
        }
    }
}

#[cfg(test)]
impl Default for MemoryBudget {
    fn default() -> Self {
        Self::new(crate::EdgeConfig::default().memory_budget_bytes)
    }
}

#[derive(Default)]
pub(crate) struct EvictionLog {
    visits: LogThrottle,
    ids: LogThrottle,
}

impl EvictionLog {
    /// Counts and logs evictions. Returns their number.
    pub(crate) fn record(&self, visits: &[Evictions], ids: &[Evictions], metrics: &EdgeMetrics) -> u64 {
        let remedy = "raise --memory-budget";
        let mut total = 0;
        for visits in visits.iter().filter(|visits| visits.entries > 0) {
            total += visits.entries;
            metrics.visits_evicted.add(visits.entries);
            if let Some(left_out) = self.visits.due() {
                tracing::warn!(
                    site = visits.owner,
                    visits = visits.entries,
                    left_out,
                    remedy,
                    "memory is full: open visits are split"
                );
            }
        }
        for ids in ids.iter().filter(|ids| ids.entries > 0) {
            total += ids.entries;
            metrics.post_ids_evicted.add(ids.entries);
            if let Some(left_out) = self.ids.due() {
                tracing::warn!(
                    site = ids.owner,
                    ids = ids.entries,
                    left_out,
                    remedy,
                    "memory is full: retries may count twice"
                );
            }
        }
        total
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_holds_the_rates_of_posts_that_the_manual_names() {
        let budget = MemoryBudget::default();
        let seconds = RETRY_WINDOW.as_secs() as usize;
        assert!(budget.post_ids.limit >= 7_000 * seconds);
    }
}
