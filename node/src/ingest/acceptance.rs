//! Rules of acceptance that this node knows: its own, those of its peers, and earlier ones.
//!
//! Owns: the file `acceptance-rules`, and the exchange of rules with the other nodes.
//! Does not own: their consequences (`tidemark_model::cluster::acceptance`), applying them (`grpc::ingest`).

use crate::config::NodeConfig;
use crate::replication::peers::Peers;
use futures::future::join_all;
use prost::Message as _;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::acceptance::{AcceptanceRules, RuleHistory};
use tidemark_model::cluster::member::{Incarnation, Member, NodeId, View};
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_proto::v1;
use tidemark_server::work;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::Code;

const FILE: &str = "acceptance-rules";
/// Timeout of an exchange, and the pause before a failed one is repeated.
const EXCHANGE_WITHIN: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct Acceptance {
    id: NodeId,
    /// Name under which the data folder was used last, if that was another one. The default name changes with the address.
    pub(crate) former_id: Option<NodeId>,
    data: PathBuf,
    history: watch::Sender<Arc<RuleHistory>>,
}

impl Acceptance {
    /// Reads the rules that the node knew when it stopped, and records the present ones. Blocks.
    pub(crate) fn open(config: &NodeConfig, now: EventTime) -> Self {
        let own = AcceptanceRules { times: config.times, keep_params: config.keep_params.lines() };
        let stored = read(&config.data).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, file = FILE, "cannot read a file of the data folder");
            }
            v1::NodeRules::default()
        });
        let history = watch::Sender::new(Arc::new(RuleHistory::new(own, &stored.rules, now)));
        let former_id = NodeId::new(stored.node).ok().filter(|id| *id != config.id);
        let acceptance = Self { id: config.id.clone(), former_id, data: config.data.clone(), history };
        acceptance.save();
        acceptance
    }

    /// Returns true if the data folder has the file. Releases up to 0.3.0 did not write it.
    pub(crate) fn is_recorded(data: &Path) -> bool {
        data.join(FILE).exists()
    }

    pub(crate) fn rules(&self) -> Arc<RuleHistory> {
        Arc::clone(&self.history.borrow())
    }

    pub(crate) fn to_wire(&self) -> v1::NodeRules {
        v1::NodeRules { node: self.id.to_string(), rules: self.rules().to_wire() }
    }

    /// Adds the rules of another node.
    pub(crate) fn add_peer(&self, theirs: &v1::NodeRules, now: EventTime) {
        if let Ok(peer) = NodeId::new(&*theirs.node) {
            self.change(|history| history.add_peer(peer, &theirs.rules, now));
        }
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
        if let Err(error) = write(&self.data, &self.to_wire()) {
            tracing::warn!(%error, file = FILE, "cannot write a file of the data folder");
        }
    }

    /// Exchanges rules with each node that appears or restarts, and saves every change, until the task is aborted.
    pub(crate) async fn run(
        self: Arc<Self>,
        peers: Arc<Peers>,
        mut views: watch::Receiver<Arc<View>>,
        clock: Arc<dyn Clock>,
    ) {
        let mut changes = self.history.subscribe();
        let mut exchanged: BTreeMap<NodeId, Incarnation> = BTreeMap::new();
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
            for (node, _) in due.iter().zip(&outcomes).filter(|(_, is_done)| **is_done) {
                exchanged.insert(node.id.clone(), node.incarnation);
            }
            tokio::select! {
                biased;
                Ok(()) = changes.changed() => {
                    let acceptance = Arc::clone(&self);
                    work::run(move || acceptance.save()).await;
                }
                Ok(()) = views.changed() => {}
                () = sleep(EXCHANGE_WITHIN), if outcomes.contains(&false) => {}
            }
        }
    }

    /// Returns false if the exchange must be repeated.
    async fn exchange_with(&self, node: &Member, peers: &Peers, clock: &dyn Clock) -> bool {
        let Ok(mut client) = peers.acceptance_client(node) else { return false };
        match timeout(EXCHANGE_WITHIN, client.exchange_rules(self.to_wire())).await {
            Ok(Ok(theirs)) => {
                self.add_peer(theirs.get_ref(), clock.now());
                true
            }
            // Releases up to 0.3.0 do not have the call.
            Ok(Err(status)) => status.code() == Code::Unimplemented,
            Err(_) => false,
        }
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
