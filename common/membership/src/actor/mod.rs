//! Task that runs the membership protocol.

pub(crate) mod handle;
pub(crate) mod persister;
pub(crate) mod state_folder;

use crate::config::MembershipParts;
use crate::failure::MembershipFailure;
use crate::protocol::address_throttle::AddressThrottle;
use crate::protocol::{Action, MetricUpdate, Now, Protocol};
use crate::wire::drop_reason::DropReason;
use crate::wire::message::Envelope;
use crate::wire::seal::{Opener, Sealer};
use bytes::Bytes;
use persister::PersistedState;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::{Incarnation, MemberState, NodeId, View};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Most datagrams that are handled in a row while timers are due. After a pause of this process, replies of other members wait in
/// the socket. Handling them first keeps the timers from declaring those members failed.
const MAX_IN_A_ROW: u32 = 64;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_ADDRESSES: usize = 8;
/// Pause after the system failed to receive.
const RECEIVE_RETRY_DELAY: Duration = Duration::from_millis(10);
/// Shortest interval between two log lines about an address that uses another key.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) enum Command {
    /// Changes the member's state, and replies once the view has it. With an `incarnation`, changes it only if the member still
    /// has that one.
    SetState { state: MemberState, incarnation: Option<Incarnation>, done: oneshot::Sender<bool> },
    /// Makes the node read-only, and replies once the view has it.
    SetReadOnly { done: oneshot::Sender<bool> },
    /// Gives up a node that failed, and replies `false` if it is present.
    Forget { id: NodeId, done: oneshot::Sender<bool> },
    /// Leaves the cluster, and replies once other members were told several times.
    Leave { done: oneshot::Sender<()> },
}

type ResolvedSeed = (String, Vec<SocketAddr>);

pub(crate) struct Actor {
    pub(crate) protocol: Protocol,
    pub(crate) sealer: Sealer,
    pub(crate) opener: Opener,
    pub(crate) parts: MembershipParts,
    pub(crate) view: watch::Sender<Arc<View>>,
    pub(crate) failure: watch::Sender<Option<MembershipFailure>>,
    pub(crate) commands: mpsc::Receiver<Command>,
    pub(crate) persisted: Option<watch::Sender<PersistedState>>,
    pub(crate) shutdown: CancellationToken,
}

impl Actor {
    pub(crate) async fn run(self) {
        let (resolved_sender, mut resolved) = mpsc::channel(16);
        let mut state = ActorState {
            protocol: self.protocol,
            sealer: self.sealer,
            opener: self.opener,
            parts: self.parts,
            view: self.view,
            failure: self.failure,
            persisted: self.persisted,
            resolving: BTreeSet::new(),
            resolved: resolved_sender,
            leave_callers: Vec::new(),
            seal_errors: AddressThrottle::new(LOG_INTERVAL),
        };
        let mut commands = self.commands;
        let datagrams = Arc::clone(&state.parts.datagrams);
        let mut in_a_row = 0;
        state.tick();
        loop {
            let next = state.protocol.next_due();
            if in_a_row >= MAX_IN_A_ROW {
                in_a_row = 0;
                state.tick();
            }
            tokio::select! {
                biased;
                () = self.shutdown.cancelled() => break,
                Some(command) = commands.recv() => state.handle_command(command),
                Some((seed, addresses)) = resolved.recv() => state.seed_resolved(&seed, &addresses),
                datagram = datagrams.receive() => match datagram {
                    Ok((bytes, from)) => {
                        in_a_row += 1;
                        state.handle_datagram(&bytes, from);
                    }
                    Err(error) => {
                        tracing::debug!(%error, "cannot receive gossip");
                        tokio::time::sleep(RECEIVE_RETRY_DELAY).await;
                    }
                },
                () = sleep_until(next) => {
                    in_a_row = 0;
                    state.tick();
                }
            }
        }
    }
}

async fn sleep_until(next: Option<Instant>) {
    match next {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

struct ActorState {
    protocol: Protocol,
    sealer: Sealer,
    opener: Opener,
    parts: MembershipParts,
    view: watch::Sender<Arc<View>>,
    failure: watch::Sender<Option<MembershipFailure>>,
    persisted: Option<watch::Sender<PersistedState>>,
    resolving: BTreeSet<String>,
    resolved: mpsc::Sender<ResolvedSeed>,
    leave_callers: Vec<oneshot::Sender<()>>,
    seal_errors: AddressThrottle,
}

impl ActorState {
    fn now(&self) -> Now {
        let unix_ms = u64::try_from(self.parts.clock.now().as_unix_ms()).unwrap_or(0);
        Now { instant: Instant::now(), unix_ms }
    }

    fn tick(&mut self) {
        self.protocol.tick(self.now());
        self.run_actions();
    }

    fn handle_command(&mut self, command: Command) {
        match command {
            // A reply fails if the caller stopped waiting.
            Command::SetState { state, incarnation, done } => {
                let has_state = self.protocol.set_state(state, incarnation, Instant::now());
                self.run_actions();
                let _ = done.send(has_state);
            }
            Command::SetReadOnly { done } => {
                let is_read_only = self.protocol.set_read_only(Instant::now());
                self.run_actions();
                let _ = done.send(is_read_only);
            }
            Command::Forget { id, done } => {
                let is_forgotten = self.protocol.forget(&id);
                self.run_actions();
                let _ = done.send(is_forgotten);
            }
            Command::Leave { done } => {
                self.leave_callers.push(done);
                self.protocol.leave(Instant::now());
                self.run_actions();
            }
        }
    }

    fn seed_resolved(&mut self, seed: &str, addresses: &[SocketAddr]) {
        self.resolving.remove(seed);
        self.protocol.seed_resolved(addresses);
        self.run_actions();
    }

    fn handle_datagram(&mut self, datagram: &Bytes, from: SocketAddr) {
        self.parts.meter.gossip_received.inc();
        self.parts.meter.gossip_received_bytes.add(datagram.len() as u64);
        let now = self.now();
        let opened = self
            .opener
            .open(datagram)
            .and_then(|message| Envelope::decode(&message).ok_or(DropReason::Undecodable));
        match opened {
            Ok(envelope) => {
                self.protocol.receive(&envelope, from, now);
                self.run_actions();
            }
            Err(reason) => {
                self.parts.meter.dropped(reason);
                if reason == DropReason::Seal && self.seal_errors.allows(from, now.instant) {
                    tracing::warn!(%from, "dropped gossip with another cluster key");
                }
            }
        }
    }

    fn run_actions(&mut self) {
        for action in self.protocol.take_actions(Instant::now()) {
            match action {
                Action::Log(event) => event.log(&self.protocol.own().id),
                Action::PersistIncarnation(incarnation) => {
                    self.persist(|state| state.incarnation = incarnation)
                }
                Action::PersistNodes(nodes) => self.persist(|state| state.nodes = nodes),
                Action::Publish(view) => self.publish(view),
                Action::Send { to, envelope } => self.send(to, &envelope),
                Action::ResolveSeed(seed) => self.resolve_seed(seed),
                Action::Fail(failure) => {
                    tracing::error!(member = %self.protocol.own().id, error = %failure, "member cannot stay in the cluster");
                    self.failure.send_replace(Some(failure));
                }
                Action::Count(MetricUpdate::Dropped(reason)) => self.parts.meter.dropped(reason),
                Action::Count(MetricUpdate::Rejoined) => self.parts.meter.gossip_rejoins.inc(),
                Action::Count(MetricUpdate::Suspected) => self.parts.meter.gossip_suspicions.inc(),
                Action::Count(MetricUpdate::Suspects(members)) => {
                    self.parts.meter.members_suspected.set(members)
                }
            }
        }
        if self.protocol.is_stopped() {
            // A reply fails if the caller stopped waiting.
            for done in self.leave_callers.drain(..) {
                let _ = done.send(());
            }
        }
    }

    fn persist(&self, change: impl FnOnce(&mut PersistedState)) {
        if let Some(persisted) = &self.persisted {
            persisted.send_modify(change);
        }
    }

    fn publish(&self, view: Arc<View>) {
        if **self.view.borrow() != *view {
            self.parts.meter.view(&view);
            self.view.send_replace(view);
        }
    }

    fn send(&mut self, to: SocketAddr, envelope: &Envelope) {
        let Some(sealed) = self.sealer.seal(&envelope.encode()) else {
            return self.parts.meter.dropped(DropReason::TooLarge);
        };
        match self.parts.datagrams.send(&sealed, to) {
            Ok(()) => {
                self.parts.meter.gossip_sent.inc();
                self.parts.meter.gossip_sent_bytes.add(sealed.len() as u64);
            }
            // Gossip tolerates lost datagrams.
            Err(error) => {
                self.parts.meter.gossip_unsent.inc();
                tracing::debug!(%error, %to, "cannot send gossip");
            }
        }
    }

    fn resolve_seed(&mut self, seed: String) {
        if !self.resolving.insert(seed.clone()) {
            return;
        }
        let resolved = self.resolved.clone();
        tokio::spawn(async move {
            let lookup = async {
                let addresses = tokio::net::lookup_host(&seed).await?;
                std::io::Result::Ok(addresses.take(MAX_ADDRESSES).collect())
            };
            let addresses = match tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await {
                Ok(Ok(addresses)) => addresses,
                Ok(Err(error)) => {
                    tracing::debug!(%error, seed, "cannot resolve a seed");
                    Vec::new()
                }
                Err(_) => Vec::new(),
            };
            // Sending fails if membership has ended.
            let _ = resolved.send((seed, addresses)).await;
        });
    }
}
