//! LRU cache of cluster configurations that differ from a member's own and are compatible with it.

use std::collections::VecDeque;

/// Most fingerprints in the cache. A rollout of a new schema needs one. The owner of an evicted fingerprint sends its
/// configuration again.
const MAX_CONFIGS: usize = 16;

/// Fingerprints of compatible configurations, the most recently used first.
#[derive(Debug, Default)]
pub(crate) struct CompatibleConfigs(VecDeque<u64>);

impl CompatibleConfigs {
    /// Returns `true` if the configuration of this fingerprint is known to be compatible, and marks it as used.
    pub(crate) fn contains(&mut self, fingerprint: u64) -> bool {
        let at = self.0.iter().position(|candidate| *candidate == fingerprint);
        if let Some(at) = at.filter(|at| *at > 0) {
            self.0.remove(at);
            self.0.push_front(fingerprint);
        }
        at.is_some()
    }

    /// Adds a compatible configuration. Returns `false` if the cache had it.
    pub(crate) fn insert(&mut self, fingerprint: u64) -> bool {
        if self.contains(fingerprint) {
            return false;
        }
        self.0.push_front(fingerprint);
        self.0.truncate(MAX_CONFIGS);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_fingerprint_is_evicted_first() {
        let mut configs = CompatibleConfigs::default();
        assert!((0..16).all(|fingerprint| configs.insert(fingerprint)));
        assert!(configs.contains(0) && !configs.insert(3));
        assert!(configs.insert(16));
        assert!(!configs.contains(1) && configs.contains(0) && configs.contains(16));
        assert_eq!(configs.0.len(), MAX_CONFIGS);
    }
}
