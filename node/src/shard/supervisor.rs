//! Starts the actors of shards, and restarts them after a failure.

use super::actor::ShardActor;
use super::handle::ShardHandle;
use super::lock;
use super::mailbox::{CurrentActor, Mailbox};
use super::resources::ShardResources;
use super::state::ShardState;
use ractor::{Actor, ActorCell, ActorId, ActorProcessingErr, ActorRef, SpawnErr, SupervisionEvent};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::{Clock, EventTime};
use tokio::sync::{oneshot, watch};

/// Restarts of a shard within [`RESTART_WINDOW`]. After one more failure the shard stays down, and answers report it as missing.
const MAX_RESTARTS: usize = 10;
const RESTART_WINDOW: Duration = Duration::from_secs(60);

/// Parent of all shard actors of a node.
#[derive(Debug)]
pub struct Supervisor {
    actor: ActorRef<()>,
}

impl Supervisor {
    /// Starts an actor for each of these shards. Returns the handles in the same order.
    ///
    /// # Errors
    /// If an actor cannot be started.
    pub async fn start(
        shards: Vec<ShardId>,
        resources: Arc<ShardResources>,
        clock: Arc<dyn Clock>,
    ) -> Result<(Self, Vec<ShardHandle>), SpawnErr> {
        let (started, handles) = oneshot::channel();
        let arguments = SupervisorArguments { shards, resources, clock, started };
        // Without a name: names are global to the process, and a process may run several nodes.
        let (actor, _) = Actor::spawn(None, SupervisorActor, arguments).await?;
        let handles = handles.await.map_err(|_| SpawnErr::StartupFailed("no handles".into()))?;
        Ok((Self { actor }, handles))
    }

    /// Stops all shards. Queued messages are dropped.
    pub async fn stop(&self) {
        self.actor.stop_children(None);
        let _ = self.actor.stop_and_wait(None, Some(Duration::from_secs(5))).await;
    }
}

struct SupervisorActor;

struct SupervisorArguments {
    shards: Vec<ShardId>,
    resources: Arc<ShardResources>,
    clock: Arc<dyn Clock>,
    started: oneshot::Sender<Vec<ShardHandle>>,
}

struct SupervisorState {
    resources: Arc<ShardResources>,
    clock: Arc<dyn Clock>,
    shards: HashMap<ActorId, SupervisedShard>,
}

/// A shard, whichever actor runs it.
struct SupervisedShard {
    id: ShardId,
    actor: watch::Sender<Option<CurrentActor>>,
    /// Recent failures of its actors.
    failures: VecDeque<EventTime>,
}

impl Actor for SupervisorActor {
    type Msg = ();
    type State = SupervisorState;
    type Arguments = SupervisorArguments;

    async fn pre_start(
        &self,
        me: ActorRef<()>,
        arguments: SupervisorArguments,
    ) -> Result<SupervisorState, ActorProcessingErr> {
        let SupervisorArguments { shards: ids, resources, clock, started } = arguments;
        let mut shards = HashMap::new();
        let mut handles = Vec::new();
        for id in ids {
            let (actor_id, actor) = spawn(id, &resources, me.get_cell()).await?;
            let (actor, receiver) = watch::channel(Some(actor));
            handles.push(ShardHandle { id, mailbox: Mailbox(receiver) });
            shards.insert(actor_id, SupervisedShard { id, actor, failures: VecDeque::new() });
        }
        let _ = started.send(handles);
        Ok(SupervisorState { resources, clock, shards })
    }

    // The default would stop the supervisor, and all shards with it.
    async fn handle_supervisor_evt(
        &self,
        me: ActorRef<()>,
        event: SupervisionEvent,
        state: &mut SupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        if let SupervisionEvent::ActorFailed(failed, error) = event {
            state.restart(failed.get_id(), &error, me.get_cell()).await;
        }
        Ok(())
    }
}

impl SupervisorState {
    async fn restart(&mut self, failed: ActorId, error: &ActorProcessingErr, me: ActorCell) {
        let Some(mut shard) = self.shards.remove(&failed) else { return };
        let now = self.clock.now();
        shard.failures.push_back(now);
        while shard.failures.front().is_some_and(|&at| at < now.minus(RESTART_WINDOW)) {
            shard.failures.pop_front();
        }
        self.resources.metrics.shard_restarts.inc();
        self.resources.changes.mark_all();
        if shard.failures.len() > MAX_RESTARTS {
            tracing::error!(shard = %shard.id, %error, "shard failed too often and stays down");
            shard.actor.send_replace(None);
            return;
        }
        tracing::error!(shard = %shard.id, %error, "shard failed; restarting it");
        match spawn(shard.id, &self.resources, me).await {
            Ok((actor_id, actor)) => {
                shard.actor.send_replace(Some(actor));
                self.shards.insert(actor_id, shard);
            }
            Err(error) => {
                tracing::error!(shard = %shard.id, %error, "cannot restart the shard; it stays down");
                shard.actor.send_replace(None);
            }
        }
    }
}

async fn spawn(
    id: ShardId,
    resources: &Arc<ShardResources>,
    supervisor: ActorCell,
) -> Result<(ActorId, CurrentActor), SpawnErr> {
    let (writer, reader) = lock::share(ShardState::new(id, Arc::clone(resources)));
    let (actor, _) = Actor::spawn_linked(None, ShardActor, writer, supervisor).await?;
    Ok((actor.get_id(), CurrentActor { actor, state: reader }))
}
