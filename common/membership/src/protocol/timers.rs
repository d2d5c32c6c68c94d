//! Timers of `foca`.

use crate::wire::identity::Identity;
use foca::Timer;
use std::collections::BTreeMap;
use tidemark_model::cluster::member::NodeId;
use tokio::time::Instant;

type Key = (Instant, u64);

#[derive(Debug, Default)]
pub(crate) struct Timers {
    timers: BTreeMap<Key, Timer<Identity>>,
    /// Latest removal timer of each member. It replaces the earlier one: for a member that restarts often, a day of timers would
    /// pile up.
    removals: BTreeMap<NodeId, Key>,
    created: u64,
}

impl Timers {
    pub(crate) fn add(&mut self, at: Instant, timer: Timer<Identity>) {
        self.created += 1;
        let key = (at, self.created);
        if let Timer::RemoveDown(identity) = &timer
            && let Some(earlier) = self.removals.insert(identity.id.clone(), key)
        {
            self.timers.remove(&earlier);
        }
        self.timers.insert(key, timer);
    }

    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.timers.first_key_value().map(|((at, _), _)| *at)
    }

    /// Removes and returns the next timer that is due.
    pub(crate) fn pop(&mut self, now: Instant) -> Option<Timer<Identity>> {
        let due = self.timers.first_entry().filter(|entry| entry.key().0 <= now)?;
        let timer = due.remove();
        if let Timer::RemoveDown(identity) = &timer {
            self.removals.remove(&identity.id);
        }
        Some(timer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::identity::Phase;
    use crate::wire::identity::tests::node;
    use std::time::Duration;

    #[tokio::test]
    async fn timers_are_ordered_by_time_and_then_by_creation() {
        let mut timers = Timers::default();
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        for (ms, token) in [(20, 0), (10, 1), (20, 2)] {
            timers.add(at(ms), Timer::ProbeRandomMember(token));
        }
        assert_eq!(timers.next_due(), Some(at(10)));
        assert_eq!(timers.pop(at(9)), None);
        let order: Vec<_> = std::iter::from_fn(|| timers.pop(at(20))).collect();
        assert_eq!(order, [1, 0, 2].map(Timer::ProbeRandomMember));
    }

    #[tokio::test]
    async fn a_member_that_restarts_often_has_one_removal_timer() {
        let mut timers = Timers::default();
        let start = Instant::now();
        for incarnation in 0..100 {
            timers.add(start, Timer::RemoveDown(node("a", incarnation, Phase::Gone)));
        }
        assert_eq!(timers.timers.len(), 1);
        assert_eq!(timers.pop(start), Some(Timer::RemoveDown(node("a", 99, Phase::Gone))));
        assert!(timers.removals.is_empty());
    }
}
