//! Identity of a member in gossip.
//!
//! Invariants:
//! * The name is the address that `foca` uses. A member that restarts at another network address replaces its earlier identity.
//! * An identity is immutable. A member that changes its state takes a new identity, with a larger incarnation.
//! * `try_from` validates everything that comes from the wire.

use crate::wire::plain_text::{MAX_ADDRESS_BYTES, MAX_VERSION_BYTES, is_plain};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use tidemark_model::cluster::member::{Incarnation, Member, MemberState, NodeId, Role, Zone};

/// State that a member announces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Is(MemberState),
    /// The member has left for good. Because this is part of the identity, any update about its last identity tells that it left,
    /// whichever member sends it. A member that crashes while it is leaving has not announced this phase.
    Gone,
}

/// Member in one incarnation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "Wire", into = "Wire")]
pub(crate) struct Identity {
    // The first field, so that a later identity is greater.
    pub(crate) incarnation: Incarnation,
    pub(crate) gossip: SocketAddr,
    pub(crate) id: NodeId,
    pub(crate) role: Role,
    pub(crate) phase: Phase,
    pub(crate) zone: Option<Zone>,
    pub(crate) address: String,
    pub(crate) version: String,
    /// The node cannot write to its data disk, and owns no shard until it can.
    pub(crate) is_read_only: bool,
}

impl Identity {
    pub(crate) fn is_gone(&self) -> bool {
        self.phase == Phase::Gone
    }

    /// Returns the state for the view. A member that has left is leaving in its own view.
    pub(crate) fn state(&self) -> MemberState {
        match self.phase {
            Phase::Is(state) => state,
            Phase::Gone => MemberState::Leaving,
        }
    }

    /// Returns the state of a member that starts. A node must fetch the blocks of its shards first; a coordinator has none.
    pub(crate) fn first_state(role: Role) -> MemberState {
        match role {
            Role::Node => MemberState::Joining,
            Role::Coordinator => MemberState::Active,
        }
    }

    /// Returns a later identity of the same member.
    pub(crate) fn at(&self, incarnation: Incarnation, phase: Phase) -> Self {
        Self { incarnation, phase, ..self.clone() }
    }

    pub(crate) fn next(&self, phase: Phase) -> Self {
        self.at(Incarnation(self.incarnation.0.saturating_add(1)), phase)
    }

    pub(crate) fn member(&self, is_suspect: bool) -> Member {
        Member {
            id: self.id.clone(),
            role: self.role,
            state: self.state(),
            address: self.address.clone(),
            zone: self.zone.clone(),
            incarnation: self.incarnation,
            version: self.version.clone(),
            is_suspect,
        }
    }
}

impl foca::Identity for Identity {
    type Addr = NodeId;

    /// Returns the identity with which the member rejoins after others declared it down. A member that has left does not rejoin.
    fn renew(&self) -> Option<Self> {
        (!self.is_gone()).then(|| self.next(Phase::Is(Self::first_state(self.role))))
    }

    fn addr(&self) -> NodeId {
        self.id.clone()
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self > adversary
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct Wire {
    id: String,
    incarnation: u64,
    role: u8,
    phase: u8,
    gossip: SocketAddr,
    address: String,
    zone: Option<String>,
    version: String,
    is_read_only: bool,
}

impl From<Identity> for Wire {
    fn from(identity: Identity) -> Self {
        Self {
            id: identity.id.to_string(),
            incarnation: identity.incarnation.0,
            role: match identity.role {
                Role::Node => 0,
                Role::Coordinator => 1,
            },
            phase: match identity.phase {
                Phase::Is(MemberState::Joining) => 0,
                Phase::Is(MemberState::Active) => 1,
                Phase::Is(MemberState::Leaving) => 2,
                Phase::Gone => 3,
            },
            gossip: identity.gossip,
            address: identity.address,
            zone: identity.zone.map(|zone| zone.to_string()),
            version: identity.version,
            is_read_only: identity.is_read_only,
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("not an identity")]
pub(crate) struct InvalidIdentity;

impl TryFrom<Wire> for Identity {
    type Error = InvalidIdentity;

    fn try_from(wire: Wire) -> Result<Self, InvalidIdentity> {
        let plain = is_plain(&wire.address, MAX_ADDRESS_BYTES) && is_plain(&wire.version, MAX_VERSION_BYTES);
        // The largest incarnations are invalid, because a later one must always exist.
        if !plain || wire.gossip.port() == 0 || wire.incarnation > u64::MAX / 2 {
            return Err(InvalidIdentity);
        }
        Ok(Self {
            id: NodeId::new(wire.id).map_err(|_| InvalidIdentity)?,
            incarnation: Incarnation(wire.incarnation),
            role: match wire.role {
                0 => Role::Node,
                1 => Role::Coordinator,
                _ => return Err(InvalidIdentity),
            },
            phase: match wire.phase {
                0 => Phase::Is(MemberState::Joining),
                1 => Phase::Is(MemberState::Active),
                2 => Phase::Is(MemberState::Leaving),
                3 => Phase::Gone,
                _ => return Err(InvalidIdentity),
            },
            gossip: wire.gossip,
            address: wire.address,
            zone: wire.zone.map(|zone| zone.parse().map_err(|_| InvalidIdentity)).transpose()?,
            version: wire.version,
            is_read_only: wire.is_read_only,
        })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use foca::Identity as _;
    use proptest::prelude::*;

    pub(crate) fn node(name: &str, incarnation: u64, phase: Phase) -> Identity {
        Identity {
            incarnation: Incarnation(incarnation),
            gossip: "10.0.0.1:7000".parse().unwrap(),
            id: NodeId::new(name).unwrap(),
            role: Role::Node,
            phase,
            zone: None,
            address: format!("{name}:7100"),
            version: "1.2.3".into(),
            is_read_only: false,
        }
    }

    const ACTIVE: Phase = Phase::Is(MemberState::Active);

    #[test]
    fn a_member_declared_down_rejoins_with_a_larger_incarnation_and_one_that_left_does_not() {
        let renewed = node("a", 7, ACTIVE).renew().unwrap();
        assert_eq!((renewed.incarnation.0, renewed.state()), (8, MemberState::Joining));
        assert!(renewed.win_addr_conflict(&node("a", 7, ACTIVE)));
        assert_eq!(node("a", 7, Phase::Gone).renew(), None);
        let coordinator = Identity { role: Role::Coordinator, ..node("a", 7, ACTIVE) };
        assert_eq!(coordinator.renew().unwrap().state(), MemberState::Active);
    }

    #[test]
    fn a_typical_identity_is_small_and_the_largest_fits_three_times_into_a_datagram() {
        assert!(postcard::to_vec(&node("node-1", 1_700_000_000_000, ACTIVE)).unwrap().len() <= 48);
        let largest = Identity {
            id: NodeId::new("n".repeat(64)).unwrap(),
            zone: Some("z".repeat(64).parse().unwrap()),
            address: "a".repeat(MAX_ADDRESS_BYTES),
            version: "v".repeat(MAX_VERSION_BYTES),
            gossip: "[2001:db8:ffff:ffff:ffff:ffff:ffff:ffff]:65535".parse().unwrap(),
            ..node("a", u64::MAX / 2, ACTIVE)
        };
        assert!(postcard::to_vec(&largest).unwrap().len() * 3 + 16 < crate::wire::message::MAX_PACKET_BYTES);
    }

    proptest! {
        #[test]
        fn an_identity_survives_encoding(
            name in "[a-z0-9._:-]{1,64}", incarnation in 0..u64::MAX / 2, zone in proptest::option::of("[a-z]{1,64}"),
            address in "[!-~]{0,128}", version in "[!-~]{0,32}", phase in 0_usize..4, port in 1_u16..,
            is_read_only in any::<bool>(),
        ) {
            let phases = [Phase::Is(MemberState::Joining), ACTIVE, Phase::Is(MemberState::Leaving), Phase::Gone];
            let identity = Identity {
                zone: zone.map(|zone| zone.parse().unwrap()), address, version, is_read_only,
                gossip: SocketAddr::from(([1, 2, 3, 4], port)), ..node(&name, incarnation, phases[phase])
            };
            let bytes = postcard::to_vec(&identity).unwrap();
            prop_assert_eq!(postcard::from_bytes::<Identity>(&bytes).unwrap(), identity);
        }

        #[test]
        fn arbitrary_bytes_are_an_error_or_a_valid_identity(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            if let Ok(identity) = postcard::from_bytes::<Identity>(&bytes) {
                prop_assert!(is_plain(&identity.address, MAX_ADDRESS_BYTES));
            }
        }
    }
}
