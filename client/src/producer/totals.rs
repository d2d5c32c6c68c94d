//! Totals of a producer.

use std::collections::BTreeMap;
use tidemark_proto::v1::Reason;

/// Number of events by outcome. After the producer was closed, `events + recovered = accepted + rejected + refused + given_up +
/// spooled`. Before that, the difference is in flight.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Events that the producer accepted.
    pub events: u64,
    /// Events that were in the spool at the start.
    pub recovered: u64,
    /// Events acknowledged as counted, including duplicates.
    pub accepted: u64,
    /// Accepted events that were counted before, because their block was sent again.
    pub duplicate: u64,
    /// Events that are not counted, by reason. Sending them again does not help.
    pub rejected: BTreeMap<Reason, u64>,
    /// Events of refused blocks.
    pub refused: u64,
    /// Events of blocks that were given up. They may be counted or not.
    pub given_up: u64,
    /// Events that are currently in the spool.
    pub spooled: u64,
    /// Blocks that are currently in the spool. Each takes a few hundred bytes of memory too, which limits a spool with many small
    /// blocks.
    pub spooled_blocks: u64,
    /// Number of retries.
    pub retries: u64,
}

impl Totals {
    /// Events with a final outcome, or on disk.
    pub fn settled(&self) -> u64 {
        self.accepted + self.rejected.values().sum::<u64>() + self.refused + self.given_up + self.spooled
    }
}
