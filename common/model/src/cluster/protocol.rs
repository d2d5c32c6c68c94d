//! Number of the protocol that nodes and coordinators speak with each other, within a region and between regions.

use std::fmt;

/// Number of a protocol. Programs with the same one can replace each other member by member, whatever their versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProtocolNumber(pub u32);

impl ProtocolNumber {
    /// Protocol of this program. Raise it with each change of calls, gossip or stored formats that a running member would misread.
    pub const OWN: Self = Self(7);
    /// Protocol of a member that sends no number.
    pub const NONE: Self = Self(0);
}

impl fmt::Display for ProtocolNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::NONE => f.write_str("a protocol without a number"),
            Self(number) => write!(f, "protocol {number}"),
        }
    }
}
