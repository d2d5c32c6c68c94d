//! Rules by which the nodes of a cluster accept events, now and recently.
//!
//! Settings change node by node, and events that were accepted under the old ones are still on their way: in spools, in retries, and in the
//! journals of absent nodes. So a node's own settings do not say what the cluster may have acknowledged.

use crate::cluster::member::NodeId;
use crate::data::events::event::TimeRules;
use crate::data::time::EventTime;
use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_proto::v1;

/// Longest time for which rules matter after their last use. Without it, a backfill of twenty years would have effects for twenty years.
const MAX_AFTERMATH: Duration = Duration::from_secs(7 * 86_400);
/// Number of earlier rules. Beyond it, those that were used least recently are dropped.
const MAX_EARLIER: usize = 32;
/// Precision of a [`LongWait`], so that a spool of many blocks changes it rarely.
const WAIT_STEP: Duration = Duration::from_hours(1);

/// Settings that decide which events of a batch count, and in which blocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcceptanceRules {
    /// Accepted times.
    pub times: TimeRules,
    /// Kept query parameters, as sorted lines.
    pub keep_params: Vec<String>,
}

impl AcceptanceRules {
    fn to_wire(&self, until: Option<EventTime>) -> v1::AcceptanceRules {
        v1::AcceptanceRules {
            accept_late_ms: u64::try_from(self.times.accept_late.as_millis()).unwrap_or(u64::MAX),
            accept_old_ms: u64::try_from(self.times.accept_old.as_millis()).unwrap_or(u64::MAX),
            keep_params: self.keep_params.clone(),
            until_ms: until.map_or(0, EventTime::as_unix_ms),
            waited_ms: 0,
        }
    }

    fn from_wire(wire: &v1::AcceptanceRules) -> Self {
        let times = TimeRules {
            accept_late: Duration::from_millis(wire.accept_late_ms),
            accept_old: Duration::from_millis(wire.accept_old_ms),
        };
        Self { times, keep_params: wire.keep_params.clone() }
    }
}

/// Longest time between the seal time of a batch and its arrival, if that was more than the rules expect, as after a long outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LongWait {
    waited: Duration,
    /// No such batch has arrived after this time.
    until: EventTime,
}

/// Rules that one node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleHistory {
    own: AcceptanceRules,
    /// Present nodes whose rules differ.
    peers: BTreeMap<NodeId, AcceptanceRules>,
    /// Other rules with the time of their last use, the latest first.
    earlier: Vec<(AcceptanceRules, EventTime)>,
    long_wait: Option<LongWait>,
}

impl RuleHistory {
    /// Creates the history of a node that starts at `now`. `stored` are the rules that it knew when it stopped.
    pub fn new(own: AcceptanceRules, stored: &[v1::AcceptanceRules], now: EventTime) -> Self {
        let mut history = Self { own, peers: BTreeMap::new(), earlier: Vec::new(), long_wait: None };
        for wire in stored {
            let until = if wire.until_ms == 0 { now } else { EventTime::from_unix_ms(wire.until_ms) };
            history.add_earlier(wire, until);
        }
        history
    }

    /// Encodes all rules, the own ones first.
    pub fn to_wire(&self) -> Vec<v1::AcceptanceRules> {
        let in_use = [&self.own].into_iter().chain(self.peers.values()).map(|rules| rules.to_wire(None));
        let earlier = self.earlier.iter().map(|(rules, until)| rules.to_wire(Some(*until)));
        let long_wait = self.long_wait.map(|LongWait { waited, until }| v1::AcceptanceRules {
            waited_ms: u64::try_from(waited.as_millis()).unwrap_or(u64::MAX),
            until_ms: until.as_unix_ms(),
            ..v1::AcceptanceRules::default()
        });
        in_use.chain(earlier).chain(long_wait).collect()
    }

    /// Adds the output of another node's [`to_wire`](Self::to_wire).
    pub fn add_peer(&mut self, peer: NodeId, wire: &[v1::AcceptanceRules], now: EventTime) {
        let Some((theirs, others)) = wire.split_first() else { return };
        let theirs = AcceptanceRules::from_wire(theirs);
        if self.peers.get(&peer) != Some(&theirs) {
            if let Some(before) = self.peers.remove(&peer) {
                self.retire(before, now);
            }
            if theirs != self.own {
                self.peers.insert(peer, theirs);
            }
        }
        // Third nodes report the rules that they use themselves.
        for wire in others.iter().filter(|wire| wire.until_ms != 0) {
            self.add_earlier(wire, EventTime::from_unix_ms(wire.until_ms));
        }
    }

    /// Notes that only these peers still accept events.
    pub fn retain_peers(&mut self, is_present: impl Fn(&NodeId) -> bool, now: EventTime) {
        for (peer, rules) in std::mem::take(&mut self.peers) {
            if is_present(&peer) {
                self.peers.insert(peer, rules);
            } else {
                self.retire(rules, now);
            }
        }
    }

    /// Notes that a batch arrives so long after its seal time that its events can be older than the rules expect.
    pub fn note_long_wait(&mut self, sealed_at: EventTime, now: EventTime) {
        let waited = now.since(sealed_at);
        if self.long_wait.is_none_or(|known| known.waited < waited || known.until < now) {
            self.add_long_wait(LongWait {
                waited: waited.saturating_add(WAIT_STEP),
                until: now.plus(WAIT_STEP),
            });
        }
    }

    fn add_long_wait(&mut self, new: LongWait) {
        let known = self.long_wait.unwrap_or(new);
        let until = known.until.max(new.until);
        let recent = [known, new].into_iter().filter(|wait| until <= wait.until.plus(MAX_AFTERMATH));
        self.long_wait = recent.map(|wait| wait.waited).max().map(|waited| LongWait { waited, until });
    }

    fn add_earlier(&mut self, wire: &v1::AcceptanceRules, until: EventTime) {
        match wire.waited_ms {
            0 => self.retire(AcceptanceRules::from_wire(wire), until),
            ms => self.add_long_wait(LongWait { waited: Duration::from_millis(ms), until }),
        }
    }

    fn retire(&mut self, rules: AcceptanceRules, until: EventTime) {
        if rules == self.own {
            return;
        }
        match self.earlier.iter_mut().find(|(earlier, _)| *earlier == rules) {
            Some((_, last_use)) => *last_use = until.max(*last_use),
            None => self.earlier.push((rules, until)),
        }
        self.earlier.sort_by_key(|(_, until)| std::cmp::Reverse(*until));
        self.earlier.truncate(MAX_EARLIER);
    }

    /// Returns the other rules that have effects at `time` or later, each with its last use.
    fn others_since(&self, time: EventTime) -> impl Iterator<Item = (&AcceptanceRules, EventTime)> {
        let recent = self.earlier.iter().filter(move |(rules, until)| {
            let aftermath = rules.times.or(self.own.times).dedup_window().min(MAX_AFTERMATH);
            time <= until.plus(aftermath)
        });
        let in_use = self.peers.values().map(|rules| (rules, EventTime::MAX));
        in_use.chain(recent.map(|(rules, until)| (rules, *until)))
    }

    /// Returns the other rules under which the first attempt of a batch may have been accepted.
    pub fn alternatives(&self, now: EventTime) -> Vec<&AcceptanceRules> {
        let mut distinct = Vec::new();
        for (rules, _) in self.others_since(now) {
            if !distinct.contains(&rules) {
                distinct.push(rules);
            }
        }
        distinct
    }

    /// Returns the widest limits that any node has used since `time`. They apply to a block that arrives then: an edge has acknowledged its
    /// events under the last rules that it has learned, and it may have been cut off since.
    pub fn limits_since(&self, time: EventTime) -> TimeRules {
        self.others_since(time).fold(self.own.times, |times, (rules, _)| times.or(rules.times))
    }

    /// Returns times that include everything that any node has accepted since `time`.
    pub fn times_since(&self, time: EventTime) -> TimeRules {
        let long_wait = self.long_wait.filter(|wait| time <= wait.until.plus(MAX_AFTERMATH));
        let accept_old = long_wait.map_or(Duration::ZERO, |wait| wait.waited);
        self.limits_since(time).or(TimeRules { accept_late: Duration::ZERO, accept_old })
    }

    /// Returns the oldest time of an event that any node has acknowledged since `time`.
    pub fn oldest_event_since(&self, time: EventTime) -> EventTime {
        time.minus(self.times_since(time).oldest_on_arrival())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    fn day(number: u32) -> EventTime {
        EventTime::from_unix_ms(1_773_144_000_000).plus(DAY * number)
    }

    fn rules(days: u32) -> AcceptanceRules {
        let times = TimeRules { accept_late: DAY * days, ..TimeRules::default() };
        AcceptanceRules { times, keep_params: Vec::new() }
    }

    fn restarted(history: &RuleHistory, days: u32, now: EventTime) -> RuleHistory {
        RuleHistory::new(rules(days), &history.to_wire(), now)
    }

    #[test]
    fn a_block_meets_the_earlier_limit_for_some_time_after_it_was_lowered() {
        let lowered = restarted(&RuleHistory::new(rules(30), &[], day(0)), 1, day(100));
        let history = restarted(&lowered, 1, day(101));
        assert_eq!(history.limits_since(day(102)).accept_late, 30 * DAY);
        assert_eq!(history.oldest_event_since(day(99)), day(39));
        assert_eq!(history.alternatives(day(107)), [&rules(30)]);

        let after = day(107).plus(Duration::from_millis(1));
        assert!(history.alternatives(after).is_empty());
        assert_eq!(history.limits_since(after).accept_late, DAY);
        assert_eq!(history.oldest_event_since(day(108)), day(106));
    }

    #[test]
    fn a_long_wait_widens_what_may_be_missing_at_all_nodes_but_no_limit() {
        let mut history = RuleHistory::new(rules(2), &[], day(0));
        history.note_long_wait(day(90), day(100));
        let noted = history.clone();
        history.note_long_wait(day(91), day(100).plus(WAIT_STEP));
        assert_eq!(history, noted);

        let mut peer = RuleHistory::new(rules(2), &[], day(0));
        peer.add_peer(NodeId::new("a").unwrap(), &history.to_wire(), day(100));
        for history in [restarted(&history, 2, day(101)), peer] {
            assert!(history.oldest_event_since(day(101)) <= day(88));
            assert_eq!(history.oldest_event_since(day(108)), day(104));
            assert_eq!(history.limits_since(day(101)), rules(2).times);
            assert!(history.alternatives(day(101)).is_empty());
        }
    }

    #[test]
    fn the_rules_of_a_peer_apply_while_it_uses_them_and_then_become_earlier_ones() {
        let peer = NodeId::new("b").unwrap();
        let mut history = RuleHistory::new(rules(3), &[], day(0));
        history.add_peer(peer.clone(), &RuleHistory::new(rules(30), &[], day(0)).to_wire(), day(0));
        assert_eq!(history.limits_since(day(500)).accept_late, 30 * DAY);
        let mut left = history.clone();
        left.retain_peers(|_| false, day(500));
        history.add_peer(peer.clone(), &RuleHistory::new(rules(3), &[], day(0)).to_wire(), day(500));
        assert_eq!(history, left);
        assert_eq!(history.limits_since(day(507)).accept_late, 30 * DAY);
        assert_eq!(history.limits_since(day(508)).accept_late, 3 * DAY);

        let mut newcomer = RuleHistory::new(rules(3), &[], day(501));
        newcomer.add_peer(peer, &history.to_wire(), day(501));
        assert_eq!(newcomer.alternatives(day(501)), [&rules(30)]);
    }

    #[test]
    fn one_change_past_the_limit_drops_the_rules_that_were_used_first() {
        let mut history = RuleHistory::new(rules(100), &[], day(0));
        for change in 1..=MAX_EARLIER as u32 + 1 {
            history = restarted(&history, 100 + change, day(0).plus(Duration::from_secs(change.into())));
        }
        let alternatives = history.alternatives(day(1));
        assert_eq!((alternatives.len(), alternatives.last()), (MAX_EARLIER, Some(&&rules(101))));
    }
}
