//! Gossip protocol without I/O: messages, timers and commands go in, actions come out.
//!
//! Invariants:
//! * A view with a new identity of this member is published before anything is sent under that identity.
//! * This member never stops announcing itself, even if it knows others. `foca` falls silent for good if two sides take new
//!   identities at the same moment, and two members that gave each other up do not look for each other.

pub(crate) mod address_throttle;
pub(crate) mod compatible_configs;
pub(crate) mod config_handshake;
mod inbound;
mod other_protocols;
mod state_changes;
pub(crate) mod timers;

use crate::actor::state_folder::KnownNode;
use crate::config::{MembershipConfig, Timing};
use crate::event::MembershipEvent;
use crate::failure::MembershipFailure;
use crate::view::{FailureTiming, Roster};
use crate::wire::drop_reason::DropReason;
use crate::wire::identity::{Identity, Phase};
use crate::wire::message::{Envelope, MAX_NAMES, MAX_PACKET_BYTES, Message};
use config_handshake::ConfigHandshake;
use foca::{AccumulatingRuntime, Foca, NoCustomBroadcast, OwnedNotification, PostcardCodec};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::{BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::num::{NonZeroU8, NonZeroUsize};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::{Incarnation, NodeId, View};
use timers::Timers;
use tokio::time::Instant;

/// Interval at which `foca` spreads updates while there are any.
const GOSSIP_INTERVAL: Duration = Duration::from_millis(200);
/// Longest interval between announcements of a member that gets no answer.
const ISOLATED_ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);
/// Delay of the announcement after the member lost its connections or took a new identity because of others.
const REJOIN_DELAY: Duration = Duration::from_millis(20);
/// Delay of the announcement after the member changed its state, which shows if others noticed the change.
const CONFIRM_DELAY: Duration = Duration::from_millis(300);
/// Time after the start in which a member announces itself to all members that it meets. One reply names a few dozen members at most.
const GREET_FOR: Duration = Duration::from_secs(10);
const GREET_INTERVAL: Duration = Duration::from_millis(50);
const MAX_GREETINGS: usize = 1024;
/// Most forgotten nodes that are remembered for members that ask for them later.
const MAX_FORGOTTEN: usize = 1024;

/// Current time on the monotonic clock and on the wall clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    pub(crate) instant: Instant,
    pub(crate) unix_ms: u64,
}

/// Output of the protocol. The actor carries actions out in order.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    Log(MembershipEvent),
    PersistIncarnation(Incarnation),
    PersistNodes(Vec<KnownNode>),
    Publish(Arc<View>),
    Send {
        to: SocketAddr,
        envelope: Envelope,
    },
    /// Resolves a seed, then calls [`Protocol::seed_resolved`].
    ResolveSeed(String),
    /// This member cannot stay in the cluster.
    Fail(MembershipFailure),
    Count(MetricUpdate),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MetricUpdate {
    Dropped(DropReason),
    Rejoined,
    /// This member heard that it is suspected.
    Suspected,
    /// Number of members that `foca` suspects now.
    Suspects(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lifecycle {
    Running,
    /// The member repeats that it leaves, for this many further rounds.
    Leaving {
        rounds: u32,
        next_at: Instant,
    },
    Stopped,
}

pub(crate) struct Protocol {
    foca: Foca<Identity, PostcardCodec, StdRng, NoCustomBroadcast>,
    runtime: AccumulatingRuntime<Identity>,
    timers: Timers,
    roster: Roster,
    handshake: ConfigHandshake,
    rng: StdRng,
    seeds: Vec<String>,
    announce_every: Duration,
    announce_at: Instant,
    /// Number of announcements. Selects the next seed, absent node and present member in turn.
    announcements: usize,
    /// Addresses of members that this one has yet to announce itself to.
    greet: VecDeque<SocketAddr>,
    greet_at: Instant,
    greet_until: Instant,
    /// Another member knows this one by its current identity.
    is_connected: bool,
    /// No member has answered the last announcement of the current identity.
    is_unanswered: bool,
    started: Instant,
    /// Time of the first contact with another member.
    established: Option<Instant>,
    lifecycle: Lifecycle,
    /// Failed nodes that the operator gave up, until they are back.
    forgotten: BTreeSet<NodeId>,
    suspects: usize,
    /// Actions that must come before anything is sent.
    urgent: Vec<Action>,
    sends: Vec<Action>,
}

fn foca_config(timing: &Timing) -> foca::Config {
    foca::Config {
        probe_period: timing.probe_every,
        probe_rtt: timing.probe_timeout,
        suspect_to_down_after: timing.suspect_for,
        // Long enough for all members to forget rumours about earlier incarnations, and for members that were away to learn which
        // nodes left.
        remove_down_after: Some(Duration::from_secs(24 * 60 * 60)),
        max_transmissions: NonZeroU8::MIN.saturating_add(9),
        num_indirect_probes: NonZeroUsize::MIN.saturating_add(2),
        max_packet_size: NonZeroUsize::MIN.saturating_add(MAX_PACKET_BYTES - 1),
        notify_down_members: true,
        // The announcements of `foca` stop when they are needed most; see `Protocol::announce`.
        periodic_announce: None,
        periodic_announce_to_down_members: None,
        periodic_gossip: Some(foca::PeriodicParams {
            frequency: GOSSIP_INTERVAL,
            num_members: NonZeroUsize::MIN.saturating_add(2),
        }),
    }
}

impl Protocol {
    /// Creates the protocol for a member that starts. `seed` must be different for each incarnation.
    pub(crate) fn new(
        config: &MembershipConfig,
        incarnation: Incarnation,
        remembered: Vec<KnownNode>,
        seed: [u8; 32],
        now: Instant,
    ) -> Self {
        let own = Identity {
            incarnation,
            gossip: config.gossip,
            id: config.id.clone(),
            role: config.role,
            phase: Phase::Is(Identity::first_state(config.role)),
            zone: config.zone.clone(),
            address: config.address.clone(),
            version: config.version.clone(),
            is_read_only: false,
        };
        let timing = &config.timing;
        let failure_timing =
            FailureTiming { silent: timing.probe_every + timing.suspect_for, suspect: timing.doubt_for };
        let mut rng = StdRng::from_seed(seed);
        let foca_rng = StdRng::from_seed(rng.random());
        Self {
            roster: Roster::new(own.clone(), remembered, failure_timing, now),
            foca: Foca::new(own, foca_config(timing), foca_rng, PostcardCodec),
            runtime: AccumulatingRuntime::new(),
            timers: Timers::default(),
            handshake: ConfigHandshake::new(config.id.clone(), config.cluster.clone()),
            rng,
            seeds: config.seeds.clone(),
            announce_every: timing.announce_every,
            announce_at: now,
            announcements: 0,
            greet: VecDeque::new(),
            greet_at: now,
            greet_until: now + GREET_FOR,
            is_connected: false,
            is_unanswered: false,
            started: now,
            established: None,
            lifecycle: Lifecycle::Running,
            forgotten: BTreeSet::new(),
            suspects: 0,
            urgent: Vec::new(),
            sends: Vec::new(),
        }
    }

    pub(crate) fn own(&self) -> &Identity {
        self.foca.identity()
    }

    pub(crate) fn view(&self) -> View {
        self.roster.view()
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.lifecycle == Lifecycle::Stopped
    }

    /// Returns the time at which [`tick`](Self::tick) has something to do.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        let timers = match self.lifecycle {
            Lifecycle::Stopped => return None,
            Lifecycle::Leaving { next_at, .. } => return Some(next_at),
            Lifecycle::Running => {
                let timers = self.timers.next_due();
                let handshake = self.handshake.next_due();
                [Some(self.announce_at), timers, self.roster.next_due(), handshake]
            }
        };
        let greet = (!self.greet.is_empty()).then_some(self.greet_at);
        timers.into_iter().chain([greet]).flatten().min()
    }

    /// Handles all timers that are due.
    pub(crate) fn tick(&mut self, now: Now) {
        match self.lifecycle {
            Lifecycle::Stopped => return,
            Lifecycle::Leaving { .. } => return self.continue_leaving(now.instant),
            Lifecycle::Running => {}
        }
        while let Some(timer) = self.timers.pop(now.instant) {
            if self.is_refuted(&timer) {
                continue;
            }
            if let Err(error) = self.foca.handle_timer(timer, &mut self.runtime) {
                tracing::debug!(%error, "gossip timer failed");
            }
            self.process_foca_output(now.instant);
        }
        self.roster.tick(now.instant);
        if self.greet_at <= now.instant
            && let Some(address) = self.greet.pop_front()
        {
            self.greet_at = now.instant + GREET_INTERVAL;
            self.announce_to(address);
        }
        if self.announce_at <= now.instant {
            self.announce(now.instant);
        }
        if let Some(failure) = self.handshake.take_failure(now.instant) {
            self.fail(failure);
        }
    }

    /// Returns `true` for the end of a suspicion that the member has refuted. `foca` 2.0.0 keeps such a member, but still tells
    /// it that it is down, so that it would take a new incarnation.
    fn is_refuted(&self, timer: &foca::Timer<Identity>) -> bool {
        let foca::Timer::ChangeSuspectToDown { member_id, incarnation, .. } = timer else { return false };
        !self.foca.iter_members().any(|member| {
            member.id() == member_id
                && member.incarnation() == *incarnation
                && member.state() == foca::State::Suspect
        })
    }

    /// Announces this member to a seed, or to all seeds while it is not connected, and to one absent node, which may be back.
    fn announce(&mut self, now: Instant) {
        if std::mem::replace(&mut self.is_unanswered, !self.is_connected) && !self.is_connected {
            self.resume_probes(now);
        }
        let interval = if self.is_connected {
            self.announce_every
        } else {
            self.announce_every.min(ISOLATED_ANNOUNCE_INTERVAL)
        };
        // The jitter separates members that started together.
        self.announce_at = now + interval.mul_f64(self.rng.random_range(0.9..1.1));
        self.announcements = self.announcements.wrapping_add(1);
        let seeds = if self.is_connected {
            self.seeds.get(self.announcements % self.seeds.len().max(1)).cloned().into_iter().collect()
        } else {
            self.seeds.clone()
        };
        for seed in seeds {
            match seed.parse() {
                Ok(address) => self.announce_to(address),
                Err(_) => self.sends.push(Action::ResolveSeed(seed)),
            }
        }
        let absent: Vec<(NodeId, SocketAddr)> =
            self.roster.absent().map(|(id, gossip)| (id.clone(), gossip)).collect();
        if absent.is_empty() {
            return;
        }
        let at = self.announcements % absent.len();
        if !self.roster.has_member_at(absent[at].1) {
            self.announce_to(absent[at].1);
        }
        // Absent nodes may have left while this member was away.
        let present: Vec<SocketAddr> = self.foca.iter_members().map(|member| member.id().gossip).collect();
        if !present.is_empty() {
            let ids = absent.iter().cycle().skip(at).take(absent.len().min(MAX_NAMES));
            let ids = ids.map(|(id, _)| id.clone()).collect();
            self.send(present[self.announcements % present.len()], Message::WhoLeft(ids));
        }
    }

    /// Makes `foca` probe the members that it knows. After a change of identity it waits for their answer, so it would never notice that all of
    /// them have failed.
    fn resume_probes(&mut self, now: Instant) {
        if let Err(error) = self.foca.apply_many(std::iter::empty(), false, &mut self.runtime) {
            tracing::debug!(%error, "cannot resume probes");
        }
        self.process_foca_output(now);
    }

    /// Announces this member to whichever member is at an address.
    fn announce_to(&mut self, to: SocketAddr) {
        if to == self.own().gossip || self.lifecycle != Lifecycle::Running {
            return;
        }
        self.collect_packets();
        // The identity at the address is unknown. The receiver replaces this placeholder with its own.
        let placeholder = Identity { gossip: to, ..self.own().clone() };
        if let Err(error) = self.foca.announce(placeholder, &mut self.runtime) {
            tracing::debug!(%error, "cannot announce this member");
        }
        while let Some((_, packet)) = self.runtime.to_send() {
            self.send(to, Message::Announce(packet.to_vec()));
        }
    }

    pub(crate) fn seed_resolved(&mut self, addresses: &[SocketAddr]) {
        for &address in addresses {
            self.announce_to(address);
        }
    }

    fn send(&mut self, to: SocketAddr, message: Message) {
        let envelope = Envelope { fingerprint: self.handshake.fingerprint(), message };
        self.sends.push(Action::Send { to, envelope });
    }

    fn collect_packets(&mut self) {
        while let Some((to, packet)) = self.runtime.to_send() {
            self.send(to.gossip, Message::Gossip(packet.to_vec()));
        }
    }

    fn fail(&mut self, failure: MembershipFailure) {
        self.lifecycle = Lifecycle::Stopped;
        self.sends.clear();
        self.urgent.push(Action::Fail(failure));
    }

    fn count(&mut self, update: MetricUpdate) {
        self.urgent.push(Action::Count(update));
    }

    fn announce_by(&mut self, at: Instant) {
        self.announce_at = self.announce_at.min(at);
    }

    /// Takes the output of `foca`: notifications first, because they may change the identity, then timers and packets.
    fn process_foca_output(&mut self, now: Instant) {
        while let Some(notification) = self.runtime.to_notify() {
            self.handle_notification(notification, now);
        }
        while let Some((after, timer)) = self.runtime.to_schedule() {
            self.timers.add(now + after, timer);
        }
        self.collect_packets();
    }

    fn handle_notification(&mut self, notification: OwnedNotification<Identity>, now: Instant) {
        match notification {
            OwnedNotification::MemberUp(identity) => {
                self.forgotten.remove(&identity.id);
                self.roster.up(&identity);
                let is_new =
                    now < self.greet_until && !identity.is_gone() && self.greet.len() < MAX_GREETINGS;
                if is_new && !self.greet.contains(&identity.gossip) {
                    self.greet.push_back(identity.gossip);
                }
            }
            OwnedNotification::MemberDown(identity) => self.roster.down(&identity, now),
            // A member has restarted before `foca` learned that its departed identity is down, so `MemberUp` may not follow.
            OwnedNotification::Rename(before, identity)
                if before.is_gone() && self.foca.iter_members().any(|member| *member.id() == identity) =>
            {
                self.roster.up(&identity);
            }
            OwnedNotification::Rename(_, identity) => self.roster.renamed(&identity),
            OwnedNotification::Active => {
                self.is_connected = true;
                self.established.get_or_insert(now);
                self.handshake.met_compatible();
            }
            OwnedNotification::Idle | OwnedNotification::Defunct => {
                self.is_connected = false;
                self.announce_by(now + REJOIN_DELAY);
            }
            OwnedNotification::Rejoin(identity) => {
                self.is_connected = false;
                self.announce_by(now + REJOIN_DELAY);
                self.greet_until = self.greet_until.max(now + GREET_FOR);
                let incarnation = identity.incarnation;
                let state = identity.state();
                self.roster.add_event(MembershipEvent::OwnRejoined { incarnation, state });
                self.count(MetricUpdate::Rejoined);
                self.identity_changed(identity);
            }
        }
    }

    /// Persists and publishes a new identity of this member.
    fn identity_changed(&mut self, identity: Identity) {
        self.urgent.push(Action::PersistIncarnation(identity.incarnation));
        self.roster.set_own(identity);
        self.is_unanswered = false;
    }

    /// Returns everything that has to be done now, in order.
    pub(crate) fn take_actions(&mut self, now: Instant) -> Vec<Action> {
        self.process_foca_output(now);
        self.remove_departed();
        let suspects =
            self.foca.iter_members().filter(|member| member.state() == foca::State::Suspect).count();
        if std::mem::replace(&mut self.suspects, suspects) != suspects {
            self.count(MetricUpdate::Suspects(suspects));
        }
        let mut actions: Vec<Action> = self.roster.take_events().into_iter().map(Action::Log).collect();
        actions.append(&mut self.urgent);
        actions.extend(self.roster.take_known().map(Action::PersistNodes));
        actions.extend(self.roster.take_view().map(|view| Action::Publish(Arc::new(view))));
        actions.append(&mut self.sends);
        actions
    }

    /// Removes absent nodes that have left. `foca` does not notify of a member that left before it was up here, but it has the
    /// member's state.
    fn remove_departed(&mut self) {
        let absent: Vec<NodeId> = self.roster.absent().map(|(id, _)| id.clone()).collect();
        for id in absent {
            if self.has_left(&id) {
                self.roster.left(&id);
            }
        }
    }

    fn has_left(&self, id: &NodeId) -> bool {
        let has_left =
            self.foca.iter_membership_state().any(|member| member.id().id == *id && member.id().is_gone());
        has_left || self.forgotten.contains(id)
    }

    /// Handles a node that failed like one that left. Other members ask for it by themselves. Returns `false` if the node is present.
    pub(crate) fn forget(&mut self, id: &NodeId) -> bool {
        let is_present =
            self.foca.iter_members().any(|member| member.id().id == *id && !member.id().is_gone());
        if is_present || *id == self.own().id {
            return false;
        }
        if self.forgotten.len() < MAX_FORGOTTEN {
            self.forgotten.insert(id.clone());
        }
        self.roster.left(id);
        true
    }
}

#[cfg(test)]
mod tests;
