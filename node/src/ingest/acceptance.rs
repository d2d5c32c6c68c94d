//! Rules of acceptance that this node knows: its own, those of its peers, and earlier ones.
//!
//! The node keeps the rules in the file `acceptance-rules`, and exchanges them with the other nodes.

use crate::config::NodeConfig;
use crate::ingest::refusal::refusal;
use crate::replication::peers::Peers;
use futures::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use prost::Message as _;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::acceptance::{AcceptanceRules, RuleHistory};
use tidemark_model::cluster::identity_scope::SiteSet;
use tidemark_model::cluster::member::{Incarnation, Member, NodeId, View};
use tidemark_model::cluster::scope_history::ScopeHistory;
use tidemark_model::data::events::event::check_seal_time;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_proto::v1;
use tidemark_server::work;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const FILE: &str = "acceptance-rules";
/// Timeout of an exchange, and the pause before a failed one is repeated.
const EXCHANGE_WITHIN: Duration = Duration::from_secs(2);
/// The oldest names are kept, because a start that fails rarely records rules. Those of further names lapse after a day.
const MAX_FORMER_IDS: usize = 16;

#[derive(Debug)]
pub(crate) struct Acceptance {
    id: NodeId,
    /// Other names under which the data folder was used. The default name changes with the address. The lock also orders writes of the file.
    former_ids: Mutex<Vec<NodeId>>,
    data: PathBuf,
    history: watch::Sender<Arc<RuleHistory>>,
    scopes: watch::Sender<Arc<ScopeHistory>>,
    /// True once this run has tried an exchange with other nodes.
    has_met_peers: watch::Sender<bool>,
}

impl Acceptance {
    /// Reads the rules that the node knew when it stopped, and records the present ones. `was_used`: a node has run in the folder. Blocks.
    pub(crate) fn open(config: &NodeConfig, was_used: bool, now: EventTime) -> Self {
        let own = AcceptanceRules { times: config.times, keep_params: config.row_params().lines() };
        let stored = read(&config.data).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, file = FILE, "cannot read a file of the data folder");
            }
            v1::NodeRules::default()
        });
        let history = watch::Sender::new(Arc::new(RuleHistory::new(own, &stored.rules, now)));
        let names = stored.former_nodes.into_iter().chain([stored.node]).flat_map(NodeId::new);
        let former_ids = Mutex::new(names.filter(|id| *id != config.id).take(MAX_FORMER_IDS).collect());
        let mut scopes = ScopeHistory::default();
        if let Some(stored) = &stored.scopes {
            scopes.merge(stored);
        } else if was_used {
            // The journal of a folder without scopes has identities as they were sent.
            scopes.postpone(now);
        }
        if was_used && stored.scopes.is_none_or(|scopes| scopes.unvoted_until_ms.is_none()) {
            scopes.note_unvoted(now);
        }
        let acceptance = Self {
            id: config.id.clone(),
            former_ids,
            data: config.data.clone(),
            history,
            scopes: watch::Sender::new(Arc::new(scopes)),
            has_met_peers: watch::Sender::new(false),
        };
        acceptance.save();
        acceptance
    }

    pub(crate) fn former_ids(&self) -> MutexGuard<'_, Vec<NodeId>> {
        self.former_ids.lock()
    }

    /// Removes the earlier names from the file. Blocks.
    pub(crate) fn forget_former_ids(&self) {
        let forgotten = std::mem::take(&mut *self.former_ids());
        if !forgotten.is_empty() {
            self.save();
        }
    }

    pub(crate) fn rules(&self) -> Arc<RuleHistory> {
        Arc::clone(&self.history.borrow())
    }

    pub(crate) fn scopes(&self) -> Arc<ScopeHistory> {
        Arc::clone(&self.scopes.borrow())
    }

    /// Waits for the first exchange with other nodes. Before it, this node may choose other identities than they do.
    pub(crate) async fn until_peers_are_met(&self, views: &watch::Receiver<Arc<View>>) {
        if *self.has_met_peers.borrow() || views.borrow().nodes().all(|node| node.id == self.id) {
            return;
        }
        let mut has_met_peers = self.has_met_peers.subscribe();
        _ = timeout(EXCHANGE_WITHIN, has_met_peers.wait_for(|has_met| *has_met)).await;
    }

    pub(crate) fn to_wire(&self) -> v1::NodeRules {
        v1::NodeRules {
            node: self.id.to_string(),
            rules: self.rules().to_wire(),
            scopes: Some(self.scopes().to_wire()),
            former_nodes: Vec::new(),
        }
    }

    /// Adds the rules of another node.
    pub(crate) fn add_peer(&self, theirs: &v1::NodeRules, now: EventTime) {
        if let Ok(peer) = NodeId::new(&*theirs.node) {
            self.change(|history| history.add_peer(peer, &theirs.rules, now));
        }
        if let Some(theirs) = &theirs.scopes {
            self.change_scopes(|scopes| scopes.merge(theirs));
        }
        self.has_met_peers.send_replace(true);
    }

    /// Adds the moment from which another region scopes identities. A retry may go there.
    pub(crate) fn add_region(&self, scoped_from_ms: i64) {
        self.change_scopes(|scopes| scopes.postpone(EventTime::from_unix_ms(scoped_from_ms)));
    }

    /// Checks the seal time of a batch or block. One that has waited unusually long is noted, because it makes older answers depend on journals.
    ///
    /// Its sender may have acknowledged the events before a long outage, and commits recognise a repetition at any age. So it may be as old as
    /// `keep_days`. That is `None` if a receiver's clock has a part in the times, which then differ in a repetition.
    pub(crate) fn admit_seal_time(
        &self,
        sealed_at: EventTime,
        now: EventTime,
        keep_days: Option<Duration>,
    ) -> Result<(), v1::Refusal> {
        let limits = self.history.borrow().limits_since(now);
        let max_age = keep_days.map_or(limits.accept_late, |days| days.max(limits.oldest()));
        check_seal_time(sealed_at, now, max_age)
            .map_err(|wrong| refusal(v1::RefusalReason::BadSealTime, wrong.to_owned()))?;
        if now.since(sealed_at) > limits.oldest() {
            self.change(|history| history.note_long_wait(sealed_at, now));
        }
        Ok(())
    }

    /// Notes that a token for these sites sends blocks.
    pub(crate) fn note_sender(&self, sites: &SiteSet, now: EventTime) {
        self.change_scopes(|scopes| scopes.note_sender(sites, now));
    }

    fn change_scopes(&self, change: impl FnOnce(&mut ScopeHistory) -> bool) {
        self.scopes.send_if_modified(|scopes| change(Arc::make_mut(scopes)));
    }

    fn change(&self, change: impl FnOnce(&mut RuleHistory)) {
        self.history.send_if_modified(|history| {
            let before = Arc::clone(history);
            change(Arc::make_mut(history));
            *history != before
        });
    }

    /// Writes the file. Blocks.
    fn save(&self) {
        let former_ids = self.former_ids();
        let former_nodes = former_ids.iter().map(NodeId::to_string).collect();
        if let Err(error) = write(&self.data, &v1::NodeRules { former_nodes, ..self.to_wire() }) {
            tracing::warn!(%error, file = FILE, "cannot write a file of the data folder");
        }
    }

    /// Exchanges rules with each node that appears or restarts, and with all when rules or scopes change. Saves every change, until the task is aborted.
    pub(crate) async fn run(
        self: Arc<Self>,
        peers: Arc<Peers>,
        mut views: watch::Receiver<Arc<View>>,
        clock: Arc<dyn Clock>,
    ) {
        let mut changes = self.history.subscribe();
        let mut exchanged: BTreeMap<NodeId, Incarnation> = BTreeMap::new();
        let mut scope_changes = self.scopes.subscribe();
        if *self.scopes() != ScopeHistory::default() {
            // Calls may have changed them before this task began.
            scope_changes.mark_changed();
        }
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            self.change(|history| history.retain_peers(|peer| view.member(peer).is_some(), clock.now()));
            exchanged.retain(|id, incarnation| {
                view.member(id).is_some_and(|node| node.incarnation == *incarnation)
            });
            let due: Vec<&Member> =
                view.nodes().filter(|node| node.id != self.id && !exchanged.contains_key(&node.id)).collect();
            let outcomes =
                join_all(due.iter().map(|node| self.exchange_with(node, &peers, clock.as_ref()))).await;
            for (node, _) in due.iter().zip(&outcomes).filter(|(_, has_answered)| **has_answered) {
                exchanged.insert(node.id.clone(), node.incarnation);
            }
            if !due.is_empty() {
                self.has_met_peers.send_replace(true);
            }
            tokio::select! {
                biased;
                Ok(()) = changes.changed() => {
                    exchanged.clear();
                    let acceptance = Arc::clone(&self);
                    work::run(move || acceptance.save()).await;
                }
                Ok(()) = scope_changes.changed() => {
                    exchanged.clear();
                    let acceptance = Arc::clone(&self);
                    work::run(move || acceptance.save()).await;
                }
                Ok(()) = views.changed() => {}
                () = sleep(EXCHANGE_WITHIN), if outcomes.contains(&false) => {}
            }
        }
    }

    /// Returns true if the node has answered.
    async fn exchange_with(&self, node: &Member, peers: &Peers, clock: &dyn Clock) -> bool {
        let Ok(mut client) = peers.acceptance_client(node) else { return false };
        let Ok(Ok(theirs)) = timeout(EXCHANGE_WITHIN, client.exchange_rules(self.to_wire())).await else {
            return false;
        };
        self.add_peer(theirs.get_ref(), clock.now());
        true
    }
}

fn read(data: &Path) -> io::Result<v1::NodeRules> {
    v1::NodeRules::decode(&*fs::read(data.join(FILE))?).map_err(io::Error::other)
}

fn write(data: &Path, rules: &v1::NodeRules) -> io::Result<()> {
    let new = data.join(format!("{FILE}.new"));
    let mut file = fs::File::create(&new)?;
    file.write_all(&rules.encode_to_vec())?;
    file.sync_all()?;
    fs::rename(&new, data.join(FILE))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: usize) -> NodeId {
        NodeId::new(format!("n{number}")).unwrap()
    }

    fn open(data: &Path, number: usize) -> Acceptance {
        let config = NodeConfig::new(id(number), "127.0.0.1:0".parse().unwrap(), data.to_owned());
        Acceptance::open(&config, false, EventTime::EPOCH)
    }

    #[test]
    fn earlier_names_outlast_restarts_until_they_are_forgotten() {
        let folder = tempfile::tempdir().unwrap();
        open(folder.path(), 0);
        open(folder.path(), 1);
        assert_eq!(*open(folder.path(), 1).former_ids(), [id(0)]);
        assert_eq!(*open(folder.path(), 2).former_ids(), [id(0), id(1)]);
        assert_eq!(*open(folder.path(), 0).former_ids(), [id(1), id(2)]);
        open(folder.path(), 0).forget_former_ids();
        assert_eq!(*open(folder.path(), 0).former_ids(), []);
    }

    #[test]
    fn beyond_the_limit_the_oldest_names_stay() {
        let folder = tempfile::tempdir().unwrap();
        for number in 0..=MAX_FORMER_IDS {
            open(folder.path(), number);
        }
        let oldest: Vec<NodeId> = (0..MAX_FORMER_IDS).map(id).collect();
        assert_eq!(*open(folder.path(), MAX_FORMER_IDS + 1).former_ids(), oldest);
    }
}
