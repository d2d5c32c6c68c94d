//! Changes of the sites that are bound to regions.

use super::{ALL_TIMES, Exchange, ExchangeError, OtherRegion, POLL_EVERY};
use std::sync::Arc;
use tidemark_history::catalog::{History, KnownSites};
use tidemark_history::regions::bindings;
use tidemark_model::cluster::binding_log::BindingLog;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::{is_same_site, lists_site};
use tidemark_server::log_throttle::LogThrottle;
use tokio::time::sleep;

impl Exchange {
    /// Records the bindings of this node, and later that the region has caught up under them.
    pub(super) async fn follow_bindings(&self) {
        // The sender lives as long as the node.
        _ = self.node.history.watch().wait_for(|committed| committed.is_loaded()).await;
        let failures = LogThrottle::default();
        loop {
            match self.record_bindings().await {
                Ok(is_settled) if is_settled => return,
                Ok(_) => {}
                Err(error) => {
                    if let Some(left_out) = failures.due() {
                        tracing::warn!(%error, left_out, "cannot record the bindings of sites; retrying");
                    }
                }
            }
            sleep(POLL_EVERY).await;
        }
    }

    /// Adds the record that is due. Returns true if no further one will be.
    async fn record_bindings(&self) -> Result<bool, ExchangeError> {
        let store = self.node.history.store();
        let now = self.node.clock.now();
        let known = self.binding_log();
        let mut log = known.as_deref().cloned().unwrap_or_default();
        if known.is_none() {
            bindings::append(store, &mut log, |log| log.record_of_start(&self.bindings, now)).await?;
        } else if self.others.iter().all(|region| self.has_caught_up(region)) {
            bindings::append(store, &mut log, |log| log.record_of_catch_up(&self.bindings, now)).await?;
        }
        let is_settled = log.is_settled(&self.bindings);
        if known.as_deref() != Some(&log) {
            *self.binding_log.lock() = Some(Arc::new(log));
            self.node.resources.changes.mark_all();
        }
        Ok(is_settled)
    }

    /// Returns true if this region has everything of another one. Regions exchange events only while their bindings are equal.
    fn has_caught_up(&self, region: &OtherRegion) -> bool {
        let own_shards = self.own_shards();
        let all_shards: Vec<ShardId> = self.node.resources.rules.shards.shards().collect();
        let has_gap = own_shards.is_empty() || self.gap(region, &own_shards, &ALL_TIMES).is_some();
        let progress = region.progress();
        !has_gap && !progress.is_given_up() && progress.lacking_buckets(&all_shards) == 0
    }

    fn binding_log(&self) -> Option<Arc<BindingLog>> {
        self.binding_log.lock().clone()
    }

    /// Returns the time from which no other region has events of a bound site that this one must pull.
    pub(super) fn exclusive_since(&self, site: &str) -> Option<EventTime> {
        let region = self.bindings.region_of(site)?;
        if self.foreign_sites.is_bound(site) {
            return Some(EventTime::EPOCH);
        }
        self.binding_log()?.exclusive_since(site, region)
    }

    /// Returns true if a site was bound to another region only after this time; `None` until the log is read.
    pub(crate) fn was_bound_after(&self, site: &str, time: EventTime) -> Option<bool> {
        let Some(own) = self.node.config.region.as_ref().filter(|_| !self.others.is_empty()) else {
            return Some(false);
        };
        Some(self.binding_log()?.foreign_since(site, own).is_some_and(|since| time < since))
    }

    /// Returns the bound sites of which this region may have events.
    pub(super) fn stored_bound_sites(&self, history: &History) -> Vec<String> {
        if self.bindings.is_empty() {
            return Vec::new();
        }
        let KnownSites { named, complete } = history.sites();
        let is_stored = |site: &&str| !complete || named.iter().any(|stored| is_same_site(stored, site));
        self.bindings.iter().map(|(site, _)| site).filter(is_stored).map(str::to_owned).collect()
    }

    /// Returns the reasons for which an answer may lack events that stayed in the region of an earlier binding.
    pub(super) fn gaps_of_bindings(
        &self,
        site: Option<&str>,
        ranges: &[(EventTime, EventTime)],
    ) -> Vec<String> {
        let Some(own) = self.node.config.region.as_ref().filter(|_| !self.others.is_empty()) else {
            return Vec::new();
        };
        let Some(log) = self.binding_log() else {
            return vec![
                "may lack events of sites whose binding has changed: ask again when the store answers"
                    .to_owned(),
            ];
        };
        let mut gaps = Vec::new();
        for withheld in log.withheld(own, &self.bindings) {
            let is_asked = site.is_none_or(|site| lists_site(site, &withheld.site))
                && ranges.iter().any(|range| range.0 < withheld.until);
            if is_asked && self.other(withheld.region.as_str()).is_some() {
                gaps.push(format!(
                    "lacks earlier events of {}, which was bound to region {}: ask there, or empty the store of this region to copy them",
                    withheld.site, withheld.region
                ));
            }
        }
        gaps
    }
}
