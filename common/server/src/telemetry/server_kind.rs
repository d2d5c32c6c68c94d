//! Kinds of servers, as the label `server` of metrics and spans.

/// Kind of a server. One process may run several.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(non_camel_case_types, reason = "the names are the label's values")]
pub enum ServerKind {
    /// Coordinator.
    coordinator,
    /// Edge collector.
    edge,
    /// Node.
    node,
}

impl ServerKind {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::coordinator => "coordinator",
            Self::edge => "edge",
            Self::node => "node",
        }
    }
}
