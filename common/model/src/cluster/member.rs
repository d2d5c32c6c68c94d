//! Members of a cluster.

use std::fmt;
use std::str::FromStr;
use tidemark_proto::v1;

/// Name of a member, unique in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(String);

impl NodeId {
    /// Length of the longest name.
    pub const MAX_BYTES: usize = 64;

    /// Checks a name: 1 to 64 letters, digits, `-`, `_`, `.` or `:`.
    ///
    /// # Errors
    /// If the text is not a valid name.
    pub fn new(name: impl Into<String>) -> Result<Self, NodeIdError> {
        let name = name.into();
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.' | b':');
        if (1..=Self::MAX_BYTES).contains(&name.len()) && name.bytes().all(allowed) {
            Ok(Self(name))
        } else {
            Err(NodeIdError(name))
        }
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Hash of the name, `xxh3_64`, for lists of names that are sent with every block.
    pub fn key(&self) -> u64 {
        xxhash_rust::xxh3::xxh3_64(self.0.as_bytes())
    }
}

impl FromStr for NodeId {
    type Err = NodeIdError;

    fn from_str(name: &str) -> Result<Self, NodeIdError> {
        Self::new(name)
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Text that cannot be the name of a node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a node name: use 1 to 64 letters, digits, -, _, . and :")]
pub struct NodeIdError(String);

/// Failure domain of a member: a rack, a building, a region. Members of one zone tend to fail together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Zone(NodeId);

impl FromStr for Zone {
    type Err = ZoneError;

    fn from_str(name: &str) -> Result<Self, ZoneError> {
        NodeId::new(name).map(Self).map_err(|_| ZoneError(name.to_owned()))
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Text that cannot be the name of a zone.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a zone name: use 1 to 64 letters, digits, -, _, . and :")]
pub struct ZoneError(String);

/// Role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Owns shards.
    Node,
    /// Answers queries, and owns no shard.
    Coordinator,
}

impl Role {
    /// Name on the wire and in output.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Coordinator => "coordinator",
        }
    }
}

/// State of a member, as it announces it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MemberState {
    /// Written to, but not read from: it still synchronizes with other owners.
    Joining,
    /// Written to and read from.
    Active,
    /// Written to and read from until other nodes have its blocks.
    Leaving,
}

impl MemberState {
    /// Name on the wire and in output.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Joining => "joining",
            Self::Active => "active",
            Self::Leaving => "leaving",
        }
    }
}

/// Number of a member's current run; later runs have larger numbers. It grows whenever the member starts, changes its state, or
/// learns that others had given it up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation(pub u64);

/// A member of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    /// Its name.
    pub id: NodeId,
    /// Its role.
    pub role: Role,
    /// Its state.
    pub state: MemberState,
    /// Its address, `host:port`: gRPC of a node, HTTP and gRPC of a coordinator.
    pub address: String,
    /// Its zone, if configured.
    pub zone: Option<Zone>,
    /// Number of its current run.
    pub incarnation: Incarnation,
    /// Version of the program that it runs.
    pub version: String,
    /// It does not answer at the moment, but has not failed yet. It keeps its shards, and is queried last.
    pub is_suspect: bool,
}

impl Member {
    /// An active node of this name at this address, in its first incarnation.
    pub fn node(id: NodeId, address: impl Into<String>) -> Self {
        Self {
            id,
            role: Role::Node,
            state: MemberState::Active,
            address: address.into(),
            zone: None,
            incarnation: Incarnation::default(),
            version: String::new(),
            is_suspect: false,
        }
    }

    /// The member on the wire, without its status.
    pub fn to_wire(&self) -> v1::Member {
        v1::Member {
            id: self.id.to_string(),
            address: self.address.clone(),
            role: self.role.name().to_owned(),
            state: self.state.name().to_owned(),
            zone: self.zone.as_ref().map(ToString::to_string).unwrap_or_default(),
            incarnation: self.incarnation.0,
            version: self.version.clone(),
            doubtful: self.is_suspect,
            status: None,
        }
    }

    /// Decodes a node of a placement; `None` if it is malformed.
    pub fn node_from_wire(wire: &v1::Member) -> Option<Self> {
        let states = [MemberState::Joining, MemberState::Active, MemberState::Leaving];
        Some(Self {
            id: wire.id.parse().ok()?,
            role: Role::Node,
            state: states.into_iter().find(|state| state.name() == wire.state)?,
            address: wire.address.clone(),
            zone: wire.zone.parse().ok(),
            incarnation: Incarnation(wire.incarnation),
            version: wire.version.clone(),
            is_suspect: wire.doubtful,
        })
    }
}

/// Cluster as one member sees it. An immutable value that is replaced on every change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    members: Vec<Member>,
    failed: Vec<NodeId>,
    awaited: Vec<NodeId>,
    read_only: Vec<Member>,
}

impl View {
    /// Creates a view of these members.
    ///
    /// # Errors
    /// If two have the same name.
    pub fn new(mut members: Vec<Member>) -> Result<Self, DuplicateMember> {
        members.sort();
        match members.windows(2).find(|pair| pair[0].id == pair[1].id) {
            Some(pair) => Err(DuplicateMember(pair[0].id.clone())),
            None => Ok(Self { members, ..Self::default() }),
        }
    }

    /// Adds nodes that disappeared without leaving. They may hold the only copy of some blocks.
    #[must_use]
    pub fn with_failed(self, mut failed: Vec<NodeId>) -> Self {
        failed.sort_unstable();
        failed.dedup();
        Self { failed, ..self }
    }

    /// Adds nodes that the member knew before it started, and has not seen since.
    #[must_use]
    pub fn with_awaited(self, awaited: Vec<NodeId>) -> Self {
        Self { awaited, ..self }
    }

    /// Adds nodes that cannot write to their disks.
    #[must_use]
    pub fn with_read_only(self, mut read_only: Vec<Member>) -> Self {
        read_only.sort();
        Self { read_only, ..self }
    }

    /// Members that are present, by name.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// Returns the nodes that are active or leaving, and not suspect. A node must have reconciled with all of them before it answers.
    pub fn settled_nodes(&self) -> Vec<v1::SeenNode> {
        let settled = self.nodes().filter(|node| node.state != MemberState::Joining && !node.is_suspect);
        settled.map(|node| v1::SeenNode { key: node.id.key(), incarnation: node.incarnation.0 }).collect()
    }

    /// Nodes that are present, by name.
    pub fn nodes(&self) -> impl Iterator<Item = &Member> + Clone {
        self.members.iter().filter(|member| member.role == Role::Node)
    }

    /// The member of this name, if it is present.
    pub fn member(&self, id: &NodeId) -> Option<&Member> {
        self.members.binary_search_by(|member| member.id.cmp(id)).ok().map(|at| &self.members[at])
    }

    /// Nodes that disappeared without leaving, by name. A node that comes back stays in the list until it is active.
    pub fn failed(&self) -> &[NodeId] {
        &self.failed
    }

    /// Nodes that are not present and did not leave: failed ones, and for a moment after the start those that may still come back. They may
    /// hold the only copy of some blocks.
    pub fn absent(&self) -> impl Iterator<Item = &NodeId> {
        let is_present = |id: &&NodeId| self.member(id).is_some();
        self.failed.iter().chain(&self.awaited).filter(move |id| !is_present(id))
    }

    /// Nodes that answer but cannot write to their data disks, by name. They own no shard and do not count as members. Other members count
    /// them as failed, because they may hold the only copy of some blocks.
    pub fn read_only(&self) -> &[Member] {
        &self.read_only
    }
}

/// Two members have the same name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("two members are called {0}: every member needs a name of its own")]
pub struct DuplicateMember(NodeId);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_plain() {
        let member = Member::node(NodeId::new("a").unwrap(), "h:1");
        assert!(View::new(vec![member.clone(), member]).is_err());
        for name in ["", "a b", &"a".repeat(65)] {
            assert!(NodeId::new(name).is_err());
            assert!(name.parse::<Zone>().is_err());
        }
    }

    #[test]
    fn a_member_is_found_by_its_name() {
        let node = |name: &str| Member::node(NodeId::new(name).unwrap(), "h:1");
        let view = View::new(vec![node("c"), node("a"), node("b")]).unwrap();
        assert_eq!(view.member(&NodeId::new("b").unwrap()), Some(&node("b")));
        assert_eq!(view.member(&NodeId::new("d").unwrap()), None);
    }
}
