//! Keeps members of different protocols apart.
//!
//! A member that starts beside one of another protocol stops at once, even if it has met others of its own, because both sides would write to
//! the same store. A member that has run for a while refuses the other one, and goes on.

use super::{MetricUpdate, Protocol};
use crate::failure::MembershipFailure;
use crate::wire::drop_reason::DropReason;
use std::net::SocketAddr;
use std::time::Duration;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::cluster::protocol::ProtocolNumber;
use tokio::time::Instant;

/// Time after its start in which a member hears of all others.
pub(super) const STARTS_FOR: Duration = Duration::from_secs(10);

impl Protocol {
    pub(super) fn refuse_protocol(
        &mut self,
        id: &NodeId,
        protocol: ProtocolNumber,
        from: SocketAddr,
        now: Instant,
    ) {
        self.count(MetricUpdate::Dropped(DropReason::Version));
        if now < self.started + STARTS_FOR {
            self.fail(MembershipFailure::OtherProtocol { id: id.clone(), address: from, protocol });
            // The other member logs this one. A challenge could stop it, too.
            return self.send(from, self.handshake.own_config());
        }
        let outcome = self.handshake.refuse_protocol(id, protocol, from, now);
        if let Some(event) = outcome.event {
            self.roster.add_event(event);
        }
        if let Some(reply) = outcome.reply {
            self.send(from, reply);
        }
    }
}
