//! Truncation of lists while their data is still being read.
//!
//! Invariant: a step is cut only when no unread day can add to it, in the range or in the earlier range of a comparison.

pub(super) mod shortlist;

use super::Query;
use super::partial::Partial;
use crate::data::time::{EventTime, Granularity};
use std::time::Duration;

/// A stored day of another time zone counts on its date, which may begin this much before the UTC day that has its last rows.
const DATE_SHIFT: Duration = Duration::from_secs(86_400);

impl Query {
    /// Returns whether each UTC day has all rows of its steps, so that it can be cut alone.
    pub fn has_independent_days(&self) -> bool {
        let has_steps_within_utc_days = match self.granularity {
            Granularity::FiveMinutes => true,
            Granularity::Hour | Granularity::Day => self.calendar.is_utc(),
            Granularity::Week | Granularity::Month | Granularity::All => false,
        };
        has_steps_within_utc_days && self.versus.is_none() && self.has_shard_local_groups()
    }
}

impl Partial {
    /// Cuts the steps to which no bucket from `unread` on can add. The partial must have all earlier buckets of its shards.
    pub fn truncate_finished_steps(&mut self, unread: EventTime, query: &Query) {
        // A bucket of the earlier range adds to a later step than its own, so its own step is the first that it can affect.
        let first = unread.minus(DATE_SHIFT);
        if query.has_shard_local_groups() && query.granularity != Granularity::All && first > query.from {
            self.truncate_steps_before(query.step_of(first), query);
        }
    }
}
