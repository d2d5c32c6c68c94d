//! Choice of the format that flushes write.
//!
//! Owns: the time from which a store gets tables. Pure: times are arguments.
//! Does not own: writing (`tidemark-node`).
//!
//! Version 0.1.0 cannot read tables. A store that it has created gets none while it runs, and for a while afterwards, so that an operator can go back.

use std::time::Duration;
use tokio::time::Instant;

/// Segments that a commit names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitFormat {
    /// Format 2: a segment of rows and one of raw events.
    RowsAndRaw,
    /// Format 3: a table.
    Table,
}

/// State of the cluster that the choice depends on.
#[derive(Clone, Copy, Debug)]
pub struct FormatFacts {
    /// A node of version 0.1.0 is a member.
    pub has_old_node: bool,
    /// The store has tables already, or a version with tables has created it.
    pub store_has_tables: bool,
}

/// Format of the next flush, from poll to poll.
#[derive(Debug)]
pub struct FormatChoice {
    keep_rollback: Duration,
    /// Time since which no old node was seen, while the store has no tables.
    waiting_since: Option<Instant>,
    format: CommitFormat,
}

impl FormatChoice {
    /// Begins with format 2. `keep_rollback` is the time for which an old store keeps that format without an old node.
    pub fn new(keep_rollback: Duration) -> Self {
        Self { keep_rollback, waiting_since: None, format: CommitFormat::RowsAndRaw }
    }

    /// Returns the format of the next flush.
    pub fn format(&self) -> CommitFormat {
        self.format
    }

    /// Updates the format. Returns the time until the first table if that wait has just begun.
    pub fn update(&mut self, facts: FormatFacts, now: Instant) -> Option<Duration> {
        if facts.has_old_node {
            *self = Self::new(self.keep_rollback);
            return None;
        }
        let begins = !facts.store_has_tables && self.waiting_since.is_none();
        let since = *self.waiting_since.get_or_insert(now);
        if facts.store_has_tables || now.duration_since(since) >= self.keep_rollback {
            self.format = CommitFormat::Table;
        }
        begins.then_some(self.keep_rollback)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);
    const OLD_STORE: FormatFacts = FormatFacts { has_old_node: false, store_has_tables: false };

    #[test]
    fn a_new_store_gets_tables_at_once_unless_an_old_node_runs() {
        let mut choice = FormatChoice::new(HOUR);
        assert_eq!(choice.update(FormatFacts { store_has_tables: true, ..OLD_STORE }, Instant::now()), None);
        assert_eq!(choice.format(), CommitFormat::Table);
        choice.update(FormatFacts { store_has_tables: true, has_old_node: true }, Instant::now());
        assert_eq!(choice.format(), CommitFormat::RowsAndRaw);
    }

    #[test]
    fn an_old_store_gets_tables_after_a_notice_and_the_time_without_old_nodes() {
        let mut choice = FormatChoice::new(HOUR);
        let start = Instant::now();
        assert_eq!(choice.update(OLD_STORE, start), Some(HOUR));
        assert_eq!(choice.update(FormatFacts { has_old_node: true, ..OLD_STORE }, start + HOUR / 2), None);
        assert_eq!(choice.update(OLD_STORE, start + HOUR), Some(HOUR), "the wait begins again");
        assert_eq!(choice.update(OLD_STORE, start + HOUR * 3 / 2), None);
        assert_eq!(choice.format(), CommitFormat::RowsAndRaw);
        choice.update(OLD_STORE, start + HOUR * 2);
        assert_eq!(choice.format(), CommitFormat::Table);
    }
}
