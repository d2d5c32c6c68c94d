//! This node's rules in the store, and those of the other nodes.
//!
//! Invariant: a node warns of a loss before it records the rules that allow it.

use crate::committed::history::NodeHistory;
use crate::ingest::acceptance::Acceptance;
use crate::upkeep::TaskContext;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::catalog::History;
use tidemark_history::convert::with_stored_forms;
use tidemark_history::retention::GivenRetention;
use tidemark_history::rules::{
    Loss, LossKind, RECORD_EVERY, RulesError, StoreRules, current_nodes, decide_own_names, kept_so_far,
    losses, losses_without_record, renew_after_stop,
};
use tidemark_history::store::StoreError;
use tidemark_model::cluster::member::{NodeId, View};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::Clock;
use tidemark_server::work;
use tokio::time::Instant;

const RECORD_AGAIN_AFTER: Duration = Duration::from_secs(10);

pub(super) struct RulesKeeper {
    history: Arc<NodeHistory>,
    clock: Arc<dyn Clock>,
    id: NodeId,
    /// Earlier names of this node, until their rules are withdrawn.
    former_ids: Vec<NodeId>,
    acceptance: Arc<Acceptance>,
    shards: ShardCount,
    given: GivenRetention,
    own: StoreRules,
    /// Not set until the node has warned of its losses.
    record_at: Option<Instant>,
}

impl RulesKeeper {
    pub(super) fn new(context: &TaskContext) -> Self {
        Self {
            history: Arc::clone(&context.history),
            clock: Arc::clone(&context.clock),
            id: context.config.id.clone(),
            former_ids: context.acceptance.former_ids().clone(),
            acceptance: Arc::clone(&context.acceptance),
            shards: context.config.shards,
            given: context.config.retention,
            own: StoreRules::clone(context.job_contexts.rules()),
            record_at: None,
        }
    }

    /// Warns once of what this node's settings delete or hide, and records them when that is due. Returns true once it has warned.
    pub(super) async fn announce(&mut self) -> bool {
        let Some(history) = self.history.catalog().map(|catalog| catalog.current()) else { return false };
        if self.record_at.is_none() {
            // After a start without the store, a presumption must not replace the recorded decision.
            let Ok(schema) = decide_own_names(self.history.store(), &self.own.schema).await else {
                return false;
            };
            let Ok(kept) = kept_so_far(self.history.store(), &history).await else { return false };
            self.own = StoreRules { schema, ..self.own.clone().completed(self.given, &kept) };
            let Some(losses) = self.find_losses(&history).await else { return false };
            for loss in losses {
                warn(&loss);
            }
        }
        if self.record_at.is_none_or(|at| at <= Instant::now()) {
            // Retention must go on if this fails: the store may be full.
            let pause = match self.record().await {
                Ok(()) => RECORD_EVERY,
                Err(error) => {
                    tracing::debug!(%error, "cannot record the rules; retrying later");
                    RECORD_AGAIN_AFTER
                }
            };
            self.record_at = Some(Instant::now() + pause);
        }
        true
    }

    async fn record(&self) -> Result<(), StoreError> {
        renew_after_stop(self.history.store(), &self.id, self.clock.now()).await?;
        self.own.record(self.history.store(), &self.id, self.clock.now()).await
    }

    /// Withdraws the rules of this node's earlier names. If a member has such a name, the data folder is a copy, and the rules are that member's.
    pub(super) async fn withdraw_former_rules(&mut self, view: &View) {
        if self.former_ids.is_empty() {
            return;
        }
        for former in self.former_ids.iter().filter(|former| view.member(former).is_none()) {
            if StoreRules::withdraw(self.history.store(), former).await.is_err() {
                return;
            }
        }
        self.former_ids.retain(|former| view.member(former).is_some());
        // A later start must not withdraw the rules of a member that is stopped at the time.
        let acceptance = Arc::clone(&self.acceptance);
        work::run(move || acceptance.forget_former_ids()).await;
    }

    /// Returns the losses against the rules that the stored data has had so far; `None` if the store does not answer.
    async fn find_losses(&self, history: &History) -> Option<Vec<Loss>> {
        let store = self.history.store();
        let recorded = match StoreRules::read_node(store, &self.id).await {
            Ok(None) => StoreRules::read_current(store).await,
            other => other,
        };
        let now = self.clock.now();
        match recorded {
            Ok(Some(before)) => Some(losses(&before, &self.own, history, now)),
            Err(RulesError::Store(_)) => None,
            Ok(None) | Err(RulesError::Record(_)) => {
                let stored = with_stored_forms(self.own.clone(), store, history, self.shards).await;
                Some(losses_without_record(stored, &self.own, history, now))
            }
        }
    }

    /// Returns the rules that keep what any node keeps: those of the view, failed ones, and those that have stopped recently.
    pub(super) async fn agreed(&self, view: &View) -> Result<StoreRules, RulesError> {
        // A node that restarts leaves the view.
        let current = current_nodes(self.history.store()).await?;
        let nodes = view.nodes().chain(view.read_only()).map(|node| &node.id).chain(view.absent());
        let others: BTreeSet<&NodeId> = nodes.chain(&current).filter(|id| **id != self.id).collect();
        let mut agreed = self.own.clone();
        for id in others {
            if let Some(theirs) = StoreRules::read_node(self.history.store(), id).await? {
                agreed = agreed.agreed_with(&theirs);
            }
        }
        Ok(agreed)
    }
}

fn warn(Loss { kind, setting, what, days, events, bytes }: &Loss) {
    match kind {
        LossKind::Deleted => {
            tracing::warn!(setting, what, days, events, bytes, "a setting will delete stored data")
        }
        LossKind::Hidden => tracing::warn!(setting, what, days, events, bytes, "a setting hides stored data"),
    }
}
