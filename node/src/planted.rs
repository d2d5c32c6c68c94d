//! Defects that can be switched on, to prove that the tests find them.
//!
//! Owns: the list of defects. Without the feature `planted-bugs` there are none, and the checks cost nothing.
//! Does not own: the effect of a defect, which is implemented at the place of the possible mistake.

/// A defect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// Accepts blocks although their sender does not know all owners.
    SkipOwnersCheck,
    /// Acknowledges a block before the journal has it.
    AcknowledgeBeforeJournal,
    /// Acknowledges a block when one owner has it.
    AcknowledgeAfterOne,
    /// Trims the journal before the commit is made.
    TrimBeforeCommit,
    /// Treats a commit that another node made first as its own.
    IgnoreConflict,
    /// Commits the blocks of the journal without checking the coverage of commits.
    SkipCoverageCheck,
    /// Answers for a shard as soon as this node owns it.
    ReadyAtOnce,
    /// Compares with other owners, but does not pull missing blocks.
    DropRepair,
    /// Leaves the cluster without a handover.
    LeaveAtOnce,
    /// Does not report nodes that may have events which this node lacks.
    IgnoreAbsences,
    /// Moves a bucket to the closed tables although only some of its blocks are committed.
    HandOverUncommitted,
    /// Keeps a block in its shard that a commit covered before it arrived.
    CountCommittedBlocks,
}

impl Bug {
    /// All of them.
    pub const ALL: [Self; 12] = [
        Self::SkipOwnersCheck,
        Self::AcknowledgeBeforeJournal,
        Self::AcknowledgeAfterOne,
        Self::TrimBeforeCommit,
        Self::IgnoreConflict,
        Self::SkipCoverageCheck,
        Self::ReadyAtOnce,
        Self::DropRepair,
        Self::LeaveAtOnce,
        Self::IgnoreAbsences,
        Self::HandOverUncommitted,
        Self::CountCommittedBlocks,
    ];
}

/// Defect of a node, if it has one.
#[derive(Clone, Copy, Debug, Default)]
pub struct Planted {
    #[cfg(feature = "planted-bugs")]
    bug: Option<Bug>,
}

impl Planted {
    /// Plants a defect.
    #[cfg(feature = "planted-bugs")]
    pub const fn bug(bug: Bug) -> Self {
        Self { bug: Some(bug) }
    }

    #[cfg(feature = "planted-bugs")]
    pub(crate) fn has(self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    #[cfg(not(feature = "planted-bugs"))]
    #[allow(clippy::unused_self, reason = "with the feature it is used")]
    pub(crate) const fn has(self, _: Bug) -> bool {
        false
    }
}
