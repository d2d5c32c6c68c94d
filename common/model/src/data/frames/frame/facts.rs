//! Facts about a site's events: the numbers of a frame that belong to no row.

use std::collections::BTreeMap;
use tidemark_proto::v1::Reason;

/// Facts about a site's events in a frame.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteFacts {
    /// Number of counted events.
    pub counted: u64,
    /// Number of counted events that were sealed after the bucket had closed.
    pub late: u64,
    /// Time of the newest counted event, in milliseconds since the Unix epoch.
    pub newest_event_ms: Option<i64>,
    /// Number of rejected events, by reason.
    pub rejected: BTreeMap<Reason, u64>,
    /// Number of repeated events. The only number here that is not a function of the blocks.
    pub duplicate: u64,
}

impl SiteFacts {
    /// Adds the facts of another part.
    pub fn merge(&mut self, other: &Self) {
        self.counted += other.counted;
        self.late += other.late;
        self.newest_event_ms = self.newest_event_ms.max(other.newest_event_ms);
        self.duplicate += other.duplicate;
        for (&reason, &events) in &other.rejected {
            *self.rejected.entry(reason).or_default() += events;
        }
    }

    /// Subtracts earlier facts of the same frame.
    pub(crate) fn since(&self, earlier: &Self) -> Self {
        let before = |reason| earlier.rejected.get(reason).copied().unwrap_or(0);
        let rejected = self.rejected.iter().map(|(reason, events)| (*reason, events - before(reason)));
        Self {
            counted: self.counted - earlier.counted,
            late: self.late - earlier.late,
            newest_event_ms: self.newest_event_ms,
            rejected: rejected.collect(),
            duplicate: self.duplicate - earlier.duplicate,
        }
    }

    /// Returns true if these facts of a growing bucket lack something that the others have.
    pub(crate) fn is_behind(&self, other: &Self) -> bool {
        self.counted < other.counted
            || self.duplicate < other.duplicate
            || self.rejected_total() < other.rejected_total()
    }

    /// Returns the number of counted and rejected events.
    pub(crate) fn events(&self) -> u64 {
        self.counted + self.rejected_total()
    }

    /// Returns the number of rejected events, for all reasons.
    pub fn rejected_total(&self) -> u64 {
        self.rejected.values().sum()
    }
}
