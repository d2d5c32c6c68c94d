//! Aborted transactions in a response to Fetch.
//!
//! A broker withholds open transactions, but sends aborted ones, with a list of them. The list includes those that began before the
//! requested offset, so no state outlasts a response.

use std::collections::{BTreeSet, HashSet};

#[derive(Default)]
pub(super) struct AbortedTransactions {
    /// First offsets and producers of the transactions that no batch has reached.
    ahead: BTreeSet<(i64, i64)>,
    /// Producers whose current transaction was aborted.
    producers: HashSet<i64>,
}

impl AbortedTransactions {
    pub(super) fn insert(&mut self, producer: i64, first_offset: i64) {
        self.ahead.insert((first_offset, producer));
    }

    /// Advances to the batch that ends before the offset `end`.
    pub(super) fn advance(&mut self, end: i64) {
        while let Some(&(first_offset, producer)) = self.ahead.first()
            && first_offset < end
        {
            self.ahead.pop_first();
            self.producers.insert(producer);
        }
    }

    /// Ends the current transaction of a producer, which has one at a time.
    pub(super) fn finish(&mut self, producer: i64) {
        self.producers.remove(&producer);
    }

    pub(super) fn contains(&self, producer: i64) -> bool {
        self.producers.contains(&producer)
    }
}
