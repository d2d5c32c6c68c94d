//! The time for which a program of 0.5.0 may still read the store.
//!
//! Files must stay readable for that release while one of its nodes runs here or in another region, and for `--keep-rollback` afterwards.
//! Three sources tell when such a node has last run, and the latest time counts: the members that this node sees, the data folders of
//! the cluster (`ingest::acceptance`), and the rules in the store, which a node with a new folder needs.
//!
//! Invariant: going back is possible until the store and all regions have answered.

use crate::committed::history::NodeHistory;
use crate::config::NodeConfig;
use crate::ingest::acceptance::{Acceptance, VOTES_SINCE};
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tidemark_history::catalog::part::is_part;
use tidemark_history::rules::UpgradeTimes;
use tidemark_model::cluster::member::{MemberState, View};
use tidemark_model::data::time::{Clock, EventTime};
use tokio::sync::watch;

pub(crate) struct Rollback {
    acceptance: Arc<Acceptance>,
    history: Arc<NodeHistory>,
    clock: Arc<dyn Clock>,
    keep: Duration,
    in_store: OnceLock<UpgradeTimes>,
    old_nodes: Mutex<OldNodes>,
}

/// Nodes of 0.5.0 that this process has seen.
#[derive(Default)]
struct OldNodes {
    /// One for each region, including this one.
    views: Vec<watch::Receiver<Arc<View>>>,
    are_running: bool,
    until: Option<EventTime>,
}

impl OldNodes {
    fn look(&mut self, now: EventTime) {
        let are_running = self.views.iter().any(|view| view.borrow().has_node_before(VOTES_SINCE));
        // A node that is gone may have run until a moment ago.
        if std::mem::replace(&mut self.are_running, are_running) {
            self.until = Some(now);
        }
    }

    /// A region that has not answered has no nodes, and a node that joins may still take itself for the only one.
    fn are_known(&self) -> bool {
        self.views.iter().all(|view| view.borrow().nodes().any(|node| node.state != MemberState::Joining))
    }
}

impl Rollback {
    pub(crate) fn new(
        config: &NodeConfig,
        acceptance: &Arc<Acceptance>,
        history: &Arc<NodeHistory>,
        clock: &Arc<dyn Clock>,
    ) -> Self {
        Self {
            acceptance: Arc::clone(acceptance),
            history: Arc::clone(history),
            clock: Arc::clone(clock),
            keep: config.keep_rollback,
            in_store: OnceLock::new(),
            old_nodes: Mutex::default(),
        }
    }

    /// Adds the members of a region, before the node's tasks start.
    pub(crate) fn watch(&self, view: watch::Receiver<Arc<View>>) {
        self.old_nodes.lock().views.push(view);
    }

    /// Returns the times to record; `None` until the store has answered once.
    pub(crate) async fn load(&self) -> Option<UpgradeTimes> {
        if self.in_store.get().is_none() {
            let history = self.history.catalog()?.current();
            let mut times = UpgradeTimes::read(self.history.store(), &history).await.ok()?;
            let now = self.clock.now();
            if times.unscoped_until != Some(EventTime::EPOCH) {
                self.acceptance.note_upgraded_store(times.unscoped_until, now);
            }
            times.unscoped_until.get_or_insert(now.plus(self.keep));
            times.old_node_until.get_or_insert(now);
            self.in_store.get_or_init(|| times);
        }
        self.times()
    }

    fn times(&self) -> Option<UpgradeTimes> {
        let in_store = self.in_store.get()?;
        let scopes = self.acceptance.scopes();
        let mut old_nodes = self.old_nodes.lock();
        old_nodes.look(self.clock.now());
        let latest = in_store.old_node_until.max(scopes.unvoted_until()).max(old_nodes.until);
        let old_node_until = latest.filter(|_| !old_nodes.are_running);
        Some(UpgradeTimes {
            old_node_until,
            rollback_end: old_node_until
                .map(|until| if until == EventTime::EPOCH { until } else { until.plus(self.keep) }),
            unscoped_until: in_store
                .unscoped_until
                .max(Some(EventTime::from_unix_ms(scopes.scoped_from_ms()))),
        })
    }

    /// Parts show that all regions have answered before. So the loss of one does not stop the merge of hours.
    fn has_parts(&self) -> bool {
        let history = self.history.catalog().map(|catalog| catalog.current()).unwrap_or_default();
        history.all_days().rev().any(|day| day.form().cold_tables().iter().any(is_part))
    }

    /// Returns true if a program of 0.5.0 may still read the store, or if that is not known yet.
    pub(crate) fn may_go_back(&self) -> bool {
        let are_known = self.old_nodes.lock().are_known() || self.has_parts();
        !are_known || self.times().is_none_or(|times| times.may_go_back(self.clock.now()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::cluster::member::{Member, NodeId};

    #[test]
    fn a_region_is_unknown_until_it_answers_and_old_until_its_upgrade_is_seen() {
        let (region, view) = watch::channel(Arc::new(View::new(Vec::new()).unwrap()));
        let mut old_nodes = OldNodes { views: vec![view], ..OldNodes::default() };
        assert!(!old_nodes.are_known());
        for (now, version, are_running, until) in
            [(1, "0.5.0", true, None), (2, "0.6.0", false, Some(2)), (3, "0.6.0", false, Some(2))]
        {
            let node = Member { version: version.into(), ..Member::node(NodeId::new("n").unwrap(), "n:1") };
            region.send_replace(Arc::new(View::new(vec![node]).unwrap()));
            old_nodes.look(EventTime::from_unix_ms(now));
            assert!(old_nodes.are_known());
            assert_eq!(
                (old_nodes.are_running, old_nodes.until.map(EventTime::as_unix_ms)),
                (are_running, until)
            );
        }
    }
}
