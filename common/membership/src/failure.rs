//! Errors that end the membership of a running member.
//!
//! Owns: the errors and their remedies.
//! Does not own: errors of the start (`config`), detecting them (`protocol`, `config_handshake`).

use crate::cluster_config::ConfigDifference;
use std::net::SocketAddr;
use tidemark_model::cluster::member::NodeId;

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
    /// Another member is more than one release behind.
    #[error(
        "{id} ({address}) runs {version}, which is too old for this release: first upgrade all members to {needed}, \
         or stop them all for the upgrade"
    )]
    OldRelease {
        /// Name of that member.
        id: NodeId,
        /// Its address.
        address: SocketAddr,
        /// Its version.
        version: String,
        /// Earliest release that works with this one.
        needed: String,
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
