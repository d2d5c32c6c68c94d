//! Keeps members apart whose releases are more than one apart.
//!
//! A release has only the formats and calls that its predecessor needs. Earlier programs do not know this rule, so the later one applies it for
//! both sides. If it starts beside such a member, it stops, and the cluster goes on as it was. If it has run for a while, it refuses that member.

use super::{Action, MetricUpdate, Protocol};
use crate::event::MembershipEvent;
use crate::failure::MembershipFailure;
use crate::wire::drop_reason::DropReason;
use crate::wire::identity::Identity;
use std::time::Duration;
use tidemark_model::cluster::member::minor_version;
use tokio::time::Instant;

/// Time after its start in which a member hears of all others.
const STARTS_FOR: Duration = Duration::from_secs(10);

impl Protocol {
    pub(super) fn is_starting(&self, now: Instant) -> bool {
        now < self.started + STARTS_FOR
    }

    /// Returns false if the packets of a sender must be ignored.
    pub(super) fn admit_release(&mut self, sender: &Identity, now: Instant) -> bool {
        let Some(needed) = self.needed_release(sender) else { return true };
        self.count(MetricUpdate::Dropped(DropReason::Version));
        let Identity { id, gossip: address, version, .. } = sender.clone();
        if self.is_starting(now) {
            self.fail(MembershipFailure::OldRelease { id, address, version, needed });
            return false;
        }
        // An old program understands only the refusal by another cluster, and prints the name of that cluster.
        let envelope = self.handshake.refusal(format!("only-for-{needed}-or-later:upgrade-this-member"));
        self.sends.push(Action::Send { to: address, envelope });
        if self.handshake.may_log(address, now) {
            self.roster.add_event(MembershipEvent::OldRelease { from: address, id, version, needed });
        }
        false
    }

    /// Returns the release before this member's own, if the other member runs a still earlier one.
    fn needed_release(&self, other: &Identity) -> Option<String> {
        let previous = minor_version(&self.own().version)?.checked_sub(1)?;
        (minor_version(&other.version)? < previous).then(|| format!("0.{previous}.0"))
    }
}
