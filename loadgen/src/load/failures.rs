//! Reasons of failures in a run, with their counts.

use serde::Serialize;
use std::collections::BTreeMap;
use tidemark_client::DeliveryError;

/// Number of distinct reasons. Further ones count as [`OTHERS`].
const MOST: usize = 20;
/// Name of all reasons above the limit.
const OTHERS: &str = "other reasons";
/// Characters of a reason.
const LONGEST: usize = 200;
/// Numbers with this many digits are removed from reasons: they are sizes, which differ from one message to the next. Ports are shorter.
const DIGITS: usize = 6;

/// Reasons with their counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ReasonCounts(BTreeMap<String, u64>);

impl ReasonCounts {
    /// Adds one occurrence.
    pub fn add(&mut self, reason: &str) {
        self.add_all(reason, 1);
    }

    /// Adds `count` occurrences.
    pub fn add_all(&mut self, reason: &str, count: u64) {
        let reason = shortened(reason);
        let has_room = self.0.len() < MOST || self.0.contains_key(&reason);
        *self.0.entry(if has_room { reason } else { OTHERS.to_owned() }).or_default() += count;
    }

    /// Adds the counts of another set.
    pub fn merge(&mut self, other: &Self) {
        for (reason, &count) in &other.0 {
            self.add_all(reason, count);
        }
    }

    /// Returns the sum of all counts.
    pub fn total(&self) -> u64 {
        self.0.values().sum()
    }

    /// Returns all reasons, the most frequent first.
    pub fn most_often_first(&self) -> Vec<(&str, u64)> {
        let mut all: Vec<(&str, u64)> =
            self.0.iter().map(|(reason, &count)| (reason.as_str(), count)).collect();
        all.sort_by_key(|&(_, count)| std::cmp::Reverse(count));
        all
    }
}

/// Removes long numbers and limits the length.
fn shortened(reason: &str) -> String {
    let mut out = String::new();
    let mut rest = reason;
    while let Some(begin) = rest.find(|char: char| char.is_ascii_digit()) {
        let (before, number) = rest.split_at(begin);
        let end = number.find(|char: char| !char.is_ascii_digit()).unwrap_or(number.len());
        out.push_str(before);
        out.push_str(if end < DIGITS { &number[..end] } else { "N" });
        rest = &number[end..];
    }
    out.push_str(rest);
    match out.char_indices().nth(LONGEST) {
        None => out,
        Some((end, _)) => format!("{}...", &out[..end]),
    }
}

/// Reasons of all kinds of failures.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Failures {
    /// Failed and refused blocks, or batches of rows. Includes batches that were never sent, and second copies.
    pub blocks: ReasonCounts,
    /// Rejected events.
    pub rejected: ReasonCounts,
    /// Failed queries.
    pub queries: ReasonCounts,
    /// Lost subscriptions.
    pub subscribers: ReasonCounts,
}

impl Failures {
    /// Adds the failures of another part of the run.
    pub fn merge(&mut self, other: &Self) {
        self.blocks.merge(&other.blocks);
        self.rejected.merge(&other.rejected);
        self.queries.merge(&other.queries);
        self.subscribers.merge(&other.subscribers);
    }
}

/// Returns the reason why a block was not delivered, without details that differ for each block.
pub(super) fn of_block(why: &DeliveryError) -> String {
    match why {
        DeliveryError::Refused { reason, message } => format!("refused ({}): {message}", reason.name()),
        DeliveryError::GivenUp { last, .. } => format!("given up: {last}"),
        DeliveryError::Spooled | DeliveryError::Unreadable(_) | DeliveryError::Abandoned => why.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn reasons_that_differ_only_in_long_numbers_count_together_and_ports_are_kept() {
        let mut reasons = ReasonCounts::default();
        reasons.add("refused (overloaded): the budget of 4294967296 bytes is used up (4294990001)");
        reasons.add("refused (overloaded): the budget of 4294967296 bytes is used up (4295000000)");
        reasons.add("no response from http://127.0.0.1:65535");
        let expected = [
            ("refused (overloaded): the budget of N bytes is used up (N)", 2),
            ("no response from http://127.0.0.1:65535", 1),
        ];
        assert_eq!(reasons.most_often_first(), expected);
    }

    #[test]
    fn reasons_beyond_the_limit_count_together() {
        let mut reasons = ReasonCounts::default();
        let mut merged = ReasonCounts::default();
        for number in 0..100 {
            reasons.add(&format!("reason {number}"));
            merged.merge(&reasons);
        }
        assert_eq!((reasons.0.len(), reasons.total()), (MOST + 1, 100));
        assert_eq!(reasons.most_often_first().first(), Some(&(OTHERS, 80)));
        assert_eq!((merged.0.len(), merged.total()), (MOST + 1, 5_050));
    }

    #[test]
    fn a_long_reason_is_cut_between_characters() {
        let mut reasons = ReasonCounts::default();
        reasons.add(&"\u{e9}".repeat(1_000));
        let (reason, _) = reasons.most_often_first()[0];
        assert_eq!((reason.chars().count(), reason.ends_with("\u{e9}...")), (LONGEST + 3, true));
    }

    #[test]
    fn the_wait_of_a_block_is_not_part_of_its_reason() {
        let given_up = |ms| {
            of_block(&DeliveryError::GivenUp { waited: Duration::from_millis(ms), last: "hung up".into() })
        };
        assert_eq!((given_up(1), given_up(2)), ("given up: hung up".to_owned(), given_up(1)));
    }
}
