//! Errors that end the membership of a running member.

use crate::cluster_config::ConfigDifference;
use std::net::SocketAddr;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::cluster::protocol::ProtocolNumber;

/// Reason for which a member cannot stay in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipFailure {
    /// Give one of the two members another name, or stop one. The one that started later continues.
    #[error("another member is called {id}, at {address}: give each member a name of its own")]
    Duplicate {
        /// Name of both members.
        id: NodeId,
        /// Address of the other member.
        address: SocketAddr,
    },
    /// Stop all members, and start them with one program.
    #[error(
        "{id} ({address}) speaks {protocol}, and this member speaks {}: stop all nodes and coordinators, and then start them \
         with the new program. Edges keep events in their spools meanwhile",
        ProtocolNumber::OWN
    )]
    OtherProtocol {
        /// Name of that member.
        id: NodeId,
        /// Its address.
        address: SocketAddr,
        /// Its protocol.
        protocol: ProtocolNumber,
    },
    /// Give this member the cluster's value, or the seeds of another cluster.
    #[error(
        "{by} ({address}) refuses this member: its {} is {}, and here it is {}",
        difference.setting, difference.theirs, difference.ours
    )]
    Refused {
        /// Member that refused this one.
        by: NodeId,
        /// Address of that member.
        address: SocketAddr,
        /// Setting that is incompatible.
        difference: ConfigDifference,
    },
}

impl MembershipFailure {
    pub(crate) fn is_of_schemas(&self) -> bool {
        matches!(self, Self::Refused { difference, .. } if difference.is_of_schemas())
    }
}
