//! Changes of this member's own identity.

use super::{CONFIRM_DELAY, Lifecycle, Now, Protocol, REJOIN_DELAY};
use crate::event::MembershipEvent;
use crate::wire::identity::{Identity, Phase};
use std::time::Duration;
use tidemark_model::cluster::member::{Incarnation, MemberState, Role};
use tokio::time::Instant;

/// Number of times that a member repeats that it leaves.
const LEAVE_ROUNDS: u32 = 6;
const LEAVE_INTERVAL: Duration = Duration::from_millis(80);

impl Protocol {
    /// Changes the state of this member. With an `incarnation`, changes it only if the member still has that one. Returns `true`
    /// if the member is in that state now.
    pub(crate) fn set_state(
        &mut self,
        state: MemberState,
        incarnation: Option<Incarnation>,
        now: Instant,
    ) -> bool {
        let own = self.own();
        if self.lifecycle != Lifecycle::Running
            || incarnation.is_some_and(|incarnation| incarnation != own.incarnation)
        {
            return false;
        }
        if own.state() == state && !own.is_read_only {
            return true;
        }
        // A coordinator has no shards to fetch or to hand over.
        if own.role == Role::Coordinator {
            return false;
        }
        let next = Identity { is_read_only: false, ..own.next(Phase::Is(state)) };
        self.roster.add_event(MembershipEvent::OwnState { state });
        self.change_identity(next);
        self.announce_by(now + CONFIRM_DELAY);
        true
    }

    /// Makes this node read-only, so that other nodes own its shards. Returns `false` for a coordinator and while the member
    /// leaves. The node takes part again with [`set_state`](Self::set_state).
    pub(crate) fn set_read_only(&mut self, now: Instant) -> bool {
        let own = self.own();
        if self.lifecycle != Lifecycle::Running || own.role == Role::Coordinator {
            return false;
        }
        if !own.is_read_only {
            // It starts in the first state, because it lacks the blocks that others accept meanwhile.
            let next =
                Identity { is_read_only: true, ..own.next(Phase::Is(Identity::first_state(own.role))) };
            self.roster.add_event(MembershipEvent::OwnReadOnly);
            self.change_identity(next);
            self.announce_by(now + CONFIRM_DELAY);
        }
        true
    }

    /// Takes an incarnation above one that other members know, in one step.
    pub(super) fn jump_above(&mut self, heard: Incarnation, now: Now) {
        let incarnation = Incarnation(now.unix_ms.max(heard.0.saturating_add(1)));
        let own = self.own();
        let next = own.at(incarnation, Phase::Is(Identity::first_state(own.role)));
        self.roster.add_event(MembershipEvent::OwnOutdated { heard, incarnation });
        self.change_identity(next);
        self.announce_by(now.instant + REJOIN_DELAY);
    }

    /// Starts to leave the cluster for good.
    pub(crate) fn leave(&mut self, now: Instant) {
        if self.lifecycle != Lifecycle::Running {
            return;
        }
        self.lifecycle = Lifecycle::Leaving { rounds: LEAVE_ROUNDS, next_at: now };
        let departed = self.own().next(Phase::Gone);
        self.change_identity(departed);
        if let Err(error) = self.foca.leave_cluster(&mut self.runtime) {
            tracing::debug!(%error, "cannot announce the departure");
        }
        self.process_foca_output(now);
    }

    pub(super) fn continue_leaving(&mut self, now: Instant) {
        let Lifecycle::Leaving { rounds, next_at } = self.lifecycle else { return };
        if next_at > now {
            return;
        }
        if rounds == 0 || self.foca.num_members() == 0 {
            self.lifecycle = Lifecycle::Stopped;
            return;
        }
        self.lifecycle = Lifecycle::Leaving { rounds: rounds - 1, next_at: now + LEAVE_INTERVAL };
        if let Err(error) = self.foca.gossip(&mut self.runtime) {
            tracing::debug!(%error, "cannot repeat the departure");
        }
    }

    fn change_identity(&mut self, identity: Identity) {
        if let Err(error) = self.foca.change_identity(identity.clone(), &mut self.runtime) {
            tracing::debug!(%error, "cannot change the identity");
        }
        // No member has answered to the new identity yet, and `foca` is silent until one does.
        self.is_connected = false;
        self.identity_changed(identity);
    }
}
