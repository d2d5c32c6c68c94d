//! Reasons for which a member drops a datagram.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DropReason {
    TooLarge,
    Version,
    Seal,
    Replay,
    /// The sender has an unknown or incompatible cluster configuration.
    Config,
    Undecodable,
    Rejected,
}

impl DropReason {
    pub(crate) const ALL: [Self; 7] = [
        Self::TooLarge,
        Self::Version,
        Self::Seal,
        Self::Replay,
        Self::Config,
        Self::Undecodable,
        Self::Rejected,
    ];

    /// Value of the `reason` label.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::TooLarge => "too_large",
            Self::Version => "version",
            Self::Seal => "seal",
            Self::Replay => "replay",
            Self::Config => "facts",
            Self::Undecodable => "undecodable",
            Self::Rejected => "rejected",
        }
    }
}
