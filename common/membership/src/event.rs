//! Log lines about members.

use crate::cluster_config::ConfigDifference;
use std::net::SocketAddr;
use std::time::Duration;
use tidemark_model::cluster::member::{Incarnation, MemberState, NodeId, Role};
use tidemark_model::cluster::protocol::ProtocolNumber;

/// Event that is worth a line in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MembershipEvent {
    Joined {
        id: NodeId,
        role: Role,
        address: String,
        state: MemberState,
    },
    StateChanged {
        id: NodeId,
        state: MemberState,
    },
    Restarted {
        id: NodeId,
        address: String,
        state: MemberState,
    },
    Suspected {
        id: NodeId,
        role: Role,
        silent: Duration,
        fails_in: Duration,
    },
    Returned {
        id: NodeId,
        state: MemberState,
    },
    Failed {
        id: NodeId,
    },
    /// A node was known before this member started. It did not leave, and did not come back in time.
    AbsentAfterStart {
        id: NodeId,
    },
    Recovered {
        id: NodeId,
    },
    Left {
        id: NodeId,
    },
    TooManyNodes {
        limit: usize,
    },
    ReadOnly {
        id: NodeId,
    },
    OwnState {
        state: MemberState,
    },
    OwnReadOnly,
    OwnRejoined {
        incarnation: Incarnation,
        state: MemberState,
    },
    OwnOutdated {
        heard: Incarnation,
        incarnation: Incarnation,
    },
    Refused {
        from: SocketAddr,
        id: NodeId,
        difference: ConfigDifference,
    },
    OtherProtocol {
        from: SocketAddr,
        id: NodeId,
        protocol: ProtocolNumber,
    },
    Compatible {
        from: SocketAddr,
        id: NodeId,
    },
    RefusedBy {
        from: SocketAddr,
        id: NodeId,
        difference: ConfigDifference,
    },
}

impl MembershipEvent {
    /// Logs the event for the member `own`. Events that an operator should look at are warnings.
    pub(crate) fn log(&self, own: &NodeId) {
        match self {
            Self::Joined { id, role, address, state } => {
                let role = role.name();
                let state = state.name();
                tracing::info!(member = %own, peer = %id, address, role, state, "another member joined");
            }
            Self::StateChanged { id, state } => {
                tracing::info!(member = %own, peer = %id, state = state.name(), "another member changed its state");
            }
            Self::Restarted { id, address, state } => {
                tracing::info!(member = %own, peer = %id, address, state = state.name(), "another member restarted");
            }
            Self::Suspected { id, role: Role::Node, silent, fails_in } => {
                tracing::warn!(member = %own, peer = %id, ?silent, shards_move_in = ?fails_in, "node does not answer");
            }
            Self::Suspected { id, role: Role::Coordinator, silent, .. } => {
                tracing::warn!(member = %own, peer = %id, ?silent, "coordinator does not answer");
            }
            Self::Returned { id, state } => {
                tracing::info!(member = %own, peer = %id, state = state.name(), "another member is back");
            }
            Self::Failed { id } => {
                tracing::warn!(member = %own, peer = %id, "node failed; it may hold unreplicated blocks");
            }
            Self::AbsentAfterStart { id } => {
                tracing::warn!(member = %own, peer = %id, "previously known node is absent");
            }
            Self::Recovered { id } => {
                tracing::info!(member = %own, peer = %id, "failed node is active again");
            }
            Self::Left { id } => tracing::info!(member = %own, peer = %id, "another member left"),
            Self::TooManyNodes { limit } => {
                tracing::warn!(member = %own, limit, "too many nodes; further ones are not remembered");
            }
            Self::ReadOnly { id } => {
                tracing::warn!(member = %own, peer = %id, "node is read-only; other nodes own its shards");
            }
            Self::OwnState { state } => {
                tracing::info!(member = %own, state = state.name(), "this member changed its state");
            }
            Self::OwnReadOnly => {
                tracing::warn!(member = %own, "this node is read-only; others own its shards");
            }
            Self::OwnRejoined { incarnation, state } => {
                let incarnation = incarnation.0;
                let state = state.name();
                tracing::warn!(member = %own, incarnation, state, "others declared this member failed; rejoining");
            }
            Self::OwnOutdated { heard, incarnation } => {
                let heard = heard.0;
                let incarnation = incarnation.0;
                tracing::warn!(member = %own, heard, incarnation, "clock went back; continuing with a later incarnation");
            }
            Self::Refused { from, id, difference: ConfigDifference { setting, ours, theirs } } => {
                tracing::warn!(member = %own, peer = %id, %from, setting, ours, theirs, "refused a member with another configuration");
            }
            Self::OtherProtocol { from, id, protocol } => {
                let ours = ProtocolNumber::OWN;
                let remedy = "stop all nodes and coordinators, and then start them with the new program";
                tracing::warn!(member = %own, peer = %id, %from, %ours, theirs = %protocol, remedy, "refused a member with another protocol");
            }
            Self::Compatible { from, id } => {
                tracing::info!(member = %own, peer = %id, %from, "another member has a different, compatible schema");
            }
            Self::RefusedBy { from, id, difference: ConfigDifference { setting, ours, theirs } } => {
                tracing::warn!(member = %own, peer = %id, %from, setting, ours, theirs, "refused by a member with another configuration");
            }
        }
    }
}
