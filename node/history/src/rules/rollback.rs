//! Traces of the earlier releases that have used a store.
//!
//! After an upgrade, new files must stay readable for 0.5.0 for a while. A command, or a node with a new data folder, cannot know of the
//! upgrade by itself. So each node records with its rules when it has last seen such a release. 0.5.0 does not write that field, and neither
//! does a node that still sees one. So if the newest record lacks it, that release may run at this moment.

use super::{RulesError, RulesRecord, current_records};
use crate::catalog::History;
use crate::store::probe::{ClusterError, store_facts};
use crate::store::{Store, StoreError};
use tidemark_model::data::time::EventTime;

/// Times that concern earlier releases. Each is [`EventTime::EPOCH`] if there never was such a release, and `None` if one may still run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct UpgradeTimes {
    /// Last time at which a node of 0.5.0 or earlier has run.
    pub old_node_until: Option<EventTime>,
    /// Time from which 0.5.0 need not read the store.
    pub rollback_end: Option<EventTime>,
    /// Time up to which identities are stored as releases up to 0.4.0 did.
    pub unscoped_until: Option<EventTime>,
}

impl UpgradeTimes {
    /// Times of a store that no earlier release has used.
    pub const NEVER: Self = Self {
        old_node_until: Some(EventTime::EPOCH),
        rollback_end: Some(EventTime::EPOCH),
        unscoped_until: Some(EventTime::EPOCH),
    };

    /// Reads the times from the rules of the nodes that have used the store last.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn read(store: &Store, history: &History) -> Result<Self, StoreError> {
        let nodes = current_records(store).await?;
        if nodes.is_empty() {
            return Self::without_rules(store, history).await;
        }
        let mut records = Vec::new();
        for (modified, node) in nodes {
            match RulesRecord::read(store, &node).await {
                Ok(Some(record)) => {
                    records.push((record.recorded_at.map_or(modified, |at| at.min(modified)), record.upgrade))
                }
                Ok(None) | Err(RulesError::Record(_)) => {}
                Err(RulesError::Store(error)) => return Err(error),
            }
        }
        let latest = |time: fn(&Self) -> Option<EventTime>| {
            let (_, newest) = records.iter().max()?;
            time(newest).and(records.iter().filter_map(|(_, times)| time(times)).max())
        };
        Ok(Self {
            old_node_until: latest(|times| times.old_node_until),
            rollback_end: latest(|times| times.rollback_end),
            unscoped_until: latest(|times| times.unscoped_until),
        })
    }

    /// Releases up to 0.3.0 record no rules. But a new store, too, can get its first events before its first rules.
    async fn without_rules(store: &Store, history: &History) -> Result<Self, StoreError> {
        if history.all_days().next().is_none() {
            return Ok(Self::NEVER);
        }
        match store_facts(store).await {
            Ok(facts) if facts.is_since_0_6 => Ok(Self { unscoped_until: None, ..Self::NEVER }),
            Err(ClusterError::Store(error)) if !error.is_not_found() => Err(error),
            _ => Ok(Self::default()),
        }
    }

    /// Returns true if a program of 0.5.0 may still read the store.
    pub fn may_go_back(self, now: EventTime) -> bool {
        self.rollback_end.is_none_or(|end| now < end)
    }
}
