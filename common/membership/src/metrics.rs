//! Metrics of membership.

use crate::wire::drop_reason::DropReason;
use tidemark_model::cluster::member::{MemberState, NodeId, View};
use tidemark_server::metrics::{Counter, Family, Gauge, Registered, Registry};

tidemark_server::metrics! {
    /// Metrics of one member.
    pub struct MembershipMeter { prefix: "tidemark", from: "members", scope: [node] }
    "Membership" {
        /// Dropped datagrams. `seal`: another key; `facts`: other settings; `version`: another protocol; `replay`: a copy.
        gossip_dropped: Family<Counter> [reason],
        /// Received datagrams.
        gossip_received: Counter,
        /// Received bytes, encrypted.
        gossip_received_bytes: Counter,
        /// Times this member was given up and rejoined.
        gossip_rejoins: Counter,
        /// Sent datagrams.
        gossip_sent: Counter,
        /// Sent bytes, encrypted.
        gossip_sent_bytes: Counter,
        /// Times this member was suspected and objected.
        gossip_suspicions: Counter,
        /// Datagrams that the system refused to send.
        gossip_unsent: Counter,
        /// Members in view.
        members: Family<Gauge> [state],
        /// Nodes that are gone without having left. They may hold the only copy of events.
        members_missing: Gauge,
        /// Suspected members.
        members_suspected: Gauge,
        /// Changes of membership.
        view_changes: Counter,
    }
}

/// Metrics of all members of a process. Create them once per registry.
#[derive(Clone, Debug)]
pub struct MembershipMetrics(Registered<MembershipMeter>);

impl MembershipMetrics {
    /// Registers the metrics.
    pub fn new(registry: &mut Registry) -> Self {
        Self(MembershipMeter::register(registry))
    }

    /// Returns the metrics of one member.
    pub fn of(&self, node: &NodeId) -> MembershipMeter {
        let meter = self.0.of([node.as_str()]);
        meter.gossip_dropped.start_at_zero(DropReason::ALL.map(DropReason::name));
        meter
    }
}

impl Default for MembershipMetrics {
    fn default() -> Self {
        Self::new(&mut Registry::default())
    }
}

impl MembershipMeter {
    pub(crate) fn dropped(&self, reason: DropReason) {
        self.gossip_dropped.with([reason.name()]).inc();
    }

    /// Returns the number of dropped datagrams, by reason.
    pub(crate) fn dropped_so_far(&self) -> Vec<(&'static str, u64)> {
        DropReason::ALL.map(|reason| (reason.name(), self.gossip_dropped.with([reason.name()]).get())).into()
    }

    pub(crate) fn view(&self, view: &View) {
        self.view_changes.inc();
        self.members_missing.set(view.failed().len());
        for state in [MemberState::Joining, MemberState::Active, MemberState::Leaving] {
            let members = view.members().iter().filter(|member| !member.is_suspect && member.state == state);
            self.members.with([state.name()]).set(members.count());
        }
        self.members.with(["doubtful"]).set(view.members().iter().filter(|member| member.is_suspect).count());
    }
}
