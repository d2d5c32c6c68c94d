//! Scopes under which the cluster may have stored the first attempt of a batch or block.
//!
//! A data folder can have blocks with unscoped identities, and a spool can still hold the same blocks. The folder then tells the moment from
//! which identities are scoped. A stored moment holds even if it is still to come: the other regions have it too, and a block that reaches two
//! regions counts once only if both give it the same identity.
//!
//! Invariant: the moment only grows, so nodes that have exchanged their histories agree on it.

use crate::cluster::identity_scope::{IdentityScope, SiteSet};
use crate::data::events::event::MAX_AHEAD;
use crate::data::time::EventTime;
use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_proto::v1;

/// Time after the moment for which earlier seal times stay unscoped, so that concurrent attempts agree. It ends, because senders choose seal times.
const GRACE: Duration = Duration::from_secs(600);
/// Number of sets of sites. Only operators make tokens. Beyond it, those that were used least recently are dropped.
const MAX_SENDERS: usize = 10_000;
/// Precision of the last use of a set of sites. Each change is stored and sent to all nodes.
const USE_PRECISION: Duration = Duration::from_secs(86_400);

/// Scopes that one node knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScopeHistory {
    /// `None` if identities were always scoped.
    scoped_from: Option<EventTime>,
    /// Time up to which orders may be stored without a vote.
    unvoted_until: Option<EventTime>,
    /// Sites of the tokens that have sent blocks, with their last use.
    senders: BTreeMap<SiteSet, EventTime>,
}

impl ScopeHistory {
    /// Encodes the history.
    pub fn to_wire(&self) -> v1::IdentityScopes {
        let senders = self.senders.iter().map(|(sites, used_at)| v1::SenderSites {
            sites: sites.iter().cloned().collect(),
            used_at_ms: used_at.as_unix_ms(),
        });
        v1::IdentityScopes {
            scoped_from_ms: self.scoped_from_ms(),
            senders: senders.collect(),
            unvoted_until_ms: Some(self.unvoted_until.map_or(0, EventTime::as_unix_ms)),
        }
    }

    /// Adds the output of [`to_wire`](Self::to_wire). Returns true if the history has changed.
    pub fn merge(&mut self, wire: &v1::IdentityScopes) -> bool {
        let mut has_changed = self.postpone(EventTime::from_unix_ms(wire.scoped_from_ms));
        if let Some(ms @ 1..) = wire.unvoted_until_ms {
            has_changed |= self.note_unvoted(EventTime::from_unix_ms(ms));
        }
        for sender in &wire.senders {
            let sites = sender.sites.iter().cloned().collect();
            has_changed |= self.note_sender(&sites, EventTime::from_unix_ms(sender.used_at_ms));
        }
        has_changed
    }

    /// Returns the moment from which identities are scoped, in milliseconds since the Unix epoch; 0 if they always were.
    pub fn scoped_from_ms(&self) -> i64 {
        self.scoped_from.map_or(0, EventTime::as_unix_ms)
    }

    /// Leaves identities unscoped until `time` at least. Returns true if the history has changed.
    pub fn postpone(&mut self, time: EventTime) -> bool {
        let is_later = time.as_unix_ms() > self.scoped_from_ms();
        if is_later {
            self.scoped_from = Some(time);
        }
        is_later
    }

    /// Notes that orders may have been stored without a vote until `time`. Returns true if the history has changed.
    pub fn note_unvoted(&mut self, time: EventTime) -> bool {
        let is_later = self.unvoted_until < Some(time);
        self.unvoted_until = self.unvoted_until.max(Some(time));
        is_later
    }

    /// Returns true if an order may have been stored without a vote at `time` or later.
    pub fn has_unvoted_since(&self, time: EventTime) -> bool {
        self.unvoted_until >= Some(time)
    }

    /// Notes that a token for these sites sends blocks. Returns true if the history has changed.
    pub fn note_sender(&mut self, sites: &SiteSet, now: EventTime) -> bool {
        if self.senders.get(sites).is_some_and(|used_at| now < used_at.plus(USE_PRECISION)) {
            return false;
        }
        self.senders.insert(sites.clone(), now);
        if self.senders.len() > MAX_SENDERS
            && let Some((oldest, _)) = self.senders.iter().min_by_key(|(_, used_at)| **used_at)
        {
            let oldest = oldest.clone();
            self.senders.remove(&oldest);
        }
        self.senders.contains_key(sites)
    }

    /// Returns true if a token with a list of sites has sent blocks.
    pub fn has_senders(&self) -> bool {
        !self.senders.is_empty()
    }

    /// Returns the scopes of all senders that could have sent a block with these sites.
    pub fn scopes_including(&self, sites: &SiteSet) -> Vec<IdentityScope> {
        let including = self.senders.keys().filter(|sender| !sites.is_empty() && sender.is_superset(sites));
        including.map(IdentityScope::for_sites).chain([IdentityScope::Unscoped]).collect()
    }

    /// Returns true if a new batch or block stays unscoped.
    pub fn stays_unscoped(&self, sealed_at: EventTime, now: EventTime) -> bool {
        self.scoped_from.is_some_and(|from| now < from || sealed_at < from && now < from.plus(GRACE))
    }

    /// Returns true if a first attempt that was sealed at `sealed_since` or later may have an unscoped identity.
    pub fn may_be_unscoped(&self, sealed_since: EventTime) -> bool {
        // Clocks of senders and of other nodes may be ahead.
        self.scoped_from.is_some_and(|from| sealed_since <= from.plus(MAX_AHEAD))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn minute(number: i64) -> EventTime {
        EventTime::from_unix_ms(1_773_144_000_000 + number * 60_000)
    }

    #[test]
    fn identities_are_scoped_from_the_latest_moment_that_a_node_knows() {
        let mut history = ScopeHistory::default();
        assert!(!history.stays_unscoped(minute(0), minute(0)) && !history.may_be_unscoped(minute(0)));
        assert!(history.postpone(minute(100)) && !history.postpone(minute(97)));
        let mut peer = ScopeHistory::default();
        assert!(peer.merge(&history.to_wire()) && !history.merge(&peer.to_wire()));
        for (sealed, now, expected) in [
            (50, 50, (true, true)),
            (99, 109, (true, true)),
            (99, 110, (false, true)),
            (101, 101, (false, true)),
            (102, 102, (false, false)),
        ] {
            let (sealed, now) = (minute(sealed), minute(now));
            assert_eq!((peer.stays_unscoped(sealed, now), peer.may_be_unscoped(sealed)), expected);
        }
    }

    #[test]
    fn one_sender_past_the_limit_drops_the_one_that_was_used_first() {
        let sites = |number: usize| SiteSet::from([number.to_string()]);
        let mut history = ScopeHistory::default();
        for number in 0..=MAX_SENDERS {
            assert!(history.note_sender(&sites(number), minute(number as i64)));
        }
        assert!(!history.note_sender(&sites(0), minute(0)), "a peer that still has it causes no exchange");
        assert_eq!([0, 1].map(|number| history.scopes_including(&sites(number)).len()), [1, 2]);
    }
}
