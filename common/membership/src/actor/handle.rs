//! Handle of a running membership.

use crate::actor::persister::{self, PersistedState};
use crate::actor::{Actor, Command};
use crate::config::{MembershipConfig, MembershipParts, StartError};
use crate::failure::MembershipFailure;
use crate::metrics::MembershipMeter;
use crate::protocol::Protocol;
use crate::wire::seal::{Opener, Sealer};
use sha2::{Digest as _, Sha256};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::{Incarnation, MemberState, NodeId, View};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Time limit for leaving.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// Handle of a member. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Membership {
    id: NodeId,
    view: watch::Receiver<Arc<View>>,
    /// `None` without gossip.
    meter: Option<MembershipMeter>,
    source: ViewSource,
}

#[derive(Clone, Debug)]
enum ViewSource {
    Fixed(Arc<watch::Sender<Arc<View>>>),
    Gossip {
        commands: mpsc::Sender<Command>,
        failure: watch::Receiver<Option<MembershipFailure>>,
        expects_others: bool,
        begin: CancellationToken,
    },
}

impl Membership {
    /// Starts gossip, which runs until `shutdown`. Must be called inside a runtime. To other members, a `shutdown` without
    /// [`leave`](Self::leave) looks like a crash.
    ///
    /// # Errors
    /// If a setting is invalid or the folder cannot be used. A refusal by other members comes later: see [`failed`](Self::failed).
    pub fn start(
        config: MembershipConfig,
        parts: MembershipParts,
        shutdown: CancellationToken,
    ) -> Result<Self, StartError> {
        let membership = Self::prepare(config, parts, shutdown)?;
        membership.begin();
        Ok(membership)
    }

    /// Prepares gossip without sending anything until [`begin`](Self::begin). The view has only this member.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn prepare(
        config: MembershipConfig,
        parts: MembershipParts,
        shutdown: CancellationToken,
    ) -> Result<Self, StartError> {
        config.validate()?;
        let StartState { state, stored } = next_state(&config, &parts)?;
        // Random values that differ for each incarnation.
        let derive = |purpose: &str| -> [u8; 32] {
            let text = format!("{purpose}\0{}\0{}\0{}", parts.seed, config.id, state.incarnation.0);
            Sha256::digest(text.as_bytes()).into()
        };
        let mut nonce_prefix = [0; 16];
        nonce_prefix.copy_from_slice(&derive("nonces")[..16]);
        let seed = derive("gossip");
        let own_config = config.clone();
        let incarnation = state.incarnation;
        let nodes = state.nodes.clone();
        let protocol = move || Protocol::new(&own_config, incarnation, nodes.clone(), seed, Instant::now());
        let (view_sender, view) = watch::channel(Arc::new(protocol().view()));
        let (failure_sender, failure) = watch::channel(None);
        let (commands_sender, commands) = mpsc::channel(16);
        let knew_others = !state.nodes.is_empty();
        let persisted = config.folder.clone().map(|folder| {
            let (sender, receiver) = watch::channel(state);
            // The port stays taken until the last write, so that a successor in this process has the folder to itself.
            let port = Arc::clone(&parts.datagrams);
            tokio::spawn(async move {
                persister::run(folder, receiver, stored).await;
                drop(port);
            });
            sender
        });
        let own = config.gossip.to_string();
        let expects_others = config.seeds.iter().any(|seed| *seed != own) || knew_others;
        let meter = Some(parts.meter.clone());
        let sealer = Sealer::new(&config.key, nonce_prefix);
        let opener = Opener::new(&config.key);
        let begin = CancellationToken::new();
        let begun = begin.clone();
        tokio::spawn(async move {
            if shutdown.run_until_cancelled(begun.cancelled()).await.is_none() {
                return;
            }
            // A new protocol, because its timers start with it.
            let protocol = protocol();
            let view = view_sender;
            let failure = failure_sender;
            Actor { protocol, sealer, opener, parts, view, failure, commands, persisted, shutdown }
                .run()
                .await;
        });
        let source = ViewSource::Gossip { commands: commands_sender, failure, expects_others, begin };
        Ok(Self { id: config.id, view, meter, source })
    }

    /// Starts the gossip of a prepared member. Has no effect on a member that has begun.
    pub fn begin(&self) {
        if let ViewSource::Gossip { begin, .. } = &self.source {
            begin.cancel();
        }
    }

    /// Creates a membership without gossip, for a cluster of one node and for tests. The view must have the member itself.
    pub fn fixed(id: NodeId, view: View) -> Self {
        let (sender, view) = watch::channel(Arc::new(view));
        Self { id, view, meter: None, source: ViewSource::Fixed(Arc::new(sender)) }
    }

    /// Name of this member.
    pub fn id(&self) -> &NodeId {
        &self.id
    }

    /// Returns a receiver of the current and all later views. The member itself is always in the view.
    pub fn view(&self) -> watch::Receiver<Arc<View>> {
        self.view.clone()
    }

    /// Returns the number of received datagrams that were dropped, by reason.
    pub fn dropped(&self) -> Vec<(&'static str, u64)> {
        self.meter.as_ref().map(MembershipMeter::dropped_so_far).unwrap_or_default()
    }

    /// Returns how often this member was declared failed and has returned.
    pub fn rejoins(&self) -> u64 {
        self.meter.as_ref().map_or(0, |meter| meter.gossip_rejoins.since_start())
    }

    /// Returns `true` if there is a seed other than the member itself, or if the member knew other nodes before it restarted. It
    /// must not take itself for the whole cluster then.
    pub fn expects_others(&self) -> bool {
        match &self.source {
            ViewSource::Fixed(_) => false,
            ViewSource::Gossip { expects_others, .. } => *expects_others,
        }
    }

    /// Changes the state of this member. The view has the new state when this returns, and other members learn it soon. Has no
    /// effect on coordinators, which are always active, and on a member that has left.
    pub async fn set_state(&self, state: MemberState) {
        self.change(state, None).await;
    }

    /// Changes the state of this member if it still has this incarnation. Returns `true` if the member is in that state now.
    /// Conclusions of one incarnation do not hold for the next: a member that was given up in between lacks the blocks of that
    /// time.
    pub async fn set_state_in(&self, incarnation: Incarnation, state: MemberState) -> bool {
        self.change(state, Some(incarnation)).await
    }

    /// Makes this node read-only: other nodes own its shards until it sets a state again. Returns `true` once the view has the
    /// change, and `false` without gossip or while the member leaves.
    pub async fn set_read_only(&self) -> bool {
        let ViewSource::Gossip { commands, .. } = &self.source else { return false };
        ask(commands, |done| Command::SetReadOnly { done }).await.unwrap_or(false)
    }

    async fn change(&self, state: MemberState, incarnation: Option<Incarnation>) -> bool {
        match &self.source {
            ViewSource::Fixed(view) => self.change_fixed(view, state, incarnation),
            ViewSource::Gossip { commands, .. } => {
                ask(commands, |done| Command::SetState { state, incarnation, done }).await.unwrap_or(false)
            }
        }
    }

    fn change_fixed(
        &self,
        view: &watch::Sender<Arc<View>>,
        state: MemberState,
        incarnation: Option<Incarnation>,
    ) -> bool {
        let mut changed = false;
        view.send_modify(|view| {
            let mut members = view.members().to_vec();
            let own = members.iter_mut().filter(|member| member.id == self.id);
            for member in
                own.filter(|member| incarnation.is_none_or(|expected| expected == member.incarnation))
            {
                member.state = state;
                changed = true;
            }
            if let Ok(changed) = View::new(members) {
                *view = Arc::new(changed.with_failed(view.failed().to_vec()));
            }
        });
        changed
    }

    /// Gives up a node that failed. Members that ask for it later learn that it left. Returns `false` if the node is present.
    pub async fn forget(&self, id: NodeId) -> bool {
        match &self.source {
            ViewSource::Fixed(_) => id != self.id,
            ViewSource::Gossip { commands, .. } => {
                ask(commands, |done| Command::Forget { id, done }).await.unwrap_or(false)
            }
        }
    }

    /// Leaves the cluster for good. Returns once some members were told, or after a second. The member sends nothing afterwards.
    pub async fn leave(&self) {
        if let ViewSource::Gossip { commands, .. } = &self.source {
            let left = ask(commands, |done| Command::Leave { done });
            // After a timeout, the remaining members learn of it from others.
            let _ = tokio::time::timeout(LEAVE_TIMEOUT, left).await;
        }
    }

    /// Waits until this member cannot stay in the cluster, and returns the reason. It sends nothing from then on.
    pub async fn failed(&self) -> MembershipFailure {
        if let ViewSource::Gossip { failure, .. } = &self.source {
            let mut failure = failure.clone();
            if let Ok(failed) = failure.wait_for(Option::is_some).await
                && let Some(failed) = failed.clone()
            {
                return failed;
            }
        }
        std::future::pending().await
    }
}

/// Sends a command to the actor, and returns its reply. Returns `None` if membership has ended.
async fn ask<T>(
    commands: &mpsc::Sender<Command>,
    command: impl FnOnce(oneshot::Sender<T>) -> Command,
) -> Option<T> {
    let (done, mut reply) = oneshot::channel();
    commands.send(command(done)).await.ok()?;
    tokio::select! {
        biased;
        reply = &mut reply => reply.ok(),
        // A command that is queued while the actor ends stays in the channel, so its reply is neither sent nor dropped.
        () = commands.closed() => reply.try_recv().ok(),
    }
}

#[derive(Default)]
struct StartState {
    state: PersistedState,
    /// State that the folder has. It differs if the disk is full.
    stored: PersistedState,
}

/// Chooses the incarnation for this start and reads the nodes that the member knew. The incarnation is on disk before any other
/// member hears of it. On a full disk the member starts without that: the clock gives the next start a larger one.
fn next_state(config: &MembershipConfig, parts: &MembershipParts) -> Result<StartState, StartError> {
    let now = u64::try_from(parts.clock.now().as_unix_ms()).unwrap_or(0);
    let Some(folder) = &config.folder else {
        let state = PersistedState { incarnation: Incarnation(now), nodes: Vec::new() };
        return Ok(StartState { state, ..StartState::default() });
    };
    let unless_full = |error: io::Error| match error.kind() {
        // The persister reports it, and writes the state once there is room.
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Ok(()),
        _ => Err(StartError::Folder { folder: folder.clone(), source: error }),
    };
    let mut stored = match PersistedState::read(folder) {
        Ok(stored) => stored,
        Err(error) => unless_full(error).map(|()| PersistedState::default())?,
    };
    let incarnation = Incarnation(now.max(stored.incarnation.0.saturating_add(1)));
    let state = PersistedState { incarnation, nodes: stored.nodes.clone() };
    state.write(folder, &mut stored).or_else(unless_full)?;
    Ok(StartState { state, stored })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_command_that_outlives_the_actor_ends_without_a_reply() {
        let (commands, mut queue) = mpsc::channel(1);
        let asking =
            tokio::time::timeout(LEAVE_TIMEOUT, ask(&commands, |done| Command::SetReadOnly { done }));
        let (reply, unanswered) = tokio::join!(asking, async move { queue.recv().await });
        assert!(unanswered.is_some());
        assert_eq!(reply, Ok(None));
    }
}
