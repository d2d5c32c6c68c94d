//! Exports of any number of rows, page by page.
//!
//! The first page is the query itself. A page with too many rows, or that takes too long, is dropped and replaced by smaller ones: each has
//! a part of the values of one group ([`ValuePart`]). So a small export keeps the order of the query, and a large one needs the memory of
//! one page.
//!
//! Nodes scan the whole range for each page, so the time of an export depends on the number of pages. Values are spread evenly over the
//! parts. When one part has too many rows, its siblings are split as well, without asking for them first.

use super::{MAX_LIMIT, MAX_PART_LIMIT, MAX_PARTS, ValuePart};
use std::time::Duration;
use tidemark_proto::v1::{self, Cause};

/// Rows per time step of the first page. Nodes return one more, so that a truncated page is detected.
const FIRST_PAGE_ROWS: u32 = MAX_LIMIT as u32 - 1;
/// Rows per time step of a page that has a part of the values.
const PAGE_ROWS: u32 = MAX_PART_LIMIT as u32 - 1;
/// Pages that replace a page with too many rows.
const SPLIT: u32 = 4;
/// Largest number of parts. Then the page has a single value, and another group is split.
const MAX_VALUE_PARTS: u32 = 1 << 24;
/// Pauses before a page with missing data is asked for again.
const PAUSES: [Duration; 3] = [Duration::from_millis(500), Duration::from_secs(2), Duration::from_secs(5)];

/// Pages of a query that are still to be answered.
#[derive(Clone, Debug)]
pub struct Pages {
    query: v1::Query,
    /// Groups in the order in which they are split: URLs first, because they have the most values.
    groups: Vec<String>,
    /// Parts of each group in `groups`. The last page is next.
    pages: Vec<Vec<ValuePart>>,
    /// For each group the fewest parts that have few enough rows, as far as known.
    min_parts: Vec<u32>,
    /// Number of answers that lacked data, since the last complete one.
    attempts: usize,
}

/// Use of the answer to a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PageOutcome {
    /// The answer has all rows. Write them.
    Complete,
    /// Data is missing, also after several attempts. The answer has the other rows, and the reason is for people.
    Partial(String),
    /// Drop the answer, and ask for the next page after this pause.
    Repeat(Duration),
    /// Drop the answer. Smaller pages replace the page.
    Split,
}

/// A page cannot be split further. Narrow the range, or group by less.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a single value has more than {PAGE_ROWS} rows per time step: narrow the range, filter, or group by less"
)]
pub struct PageTooLarge;

impl Pages {
    /// Pages of all rows of `query`, whatever its limit. Its times have to be absolute, so that all pages have the same range.
    pub fn of(query: v1::Query) -> Self {
        let mut groups = query.group_by.clone();
        groups.sort_by_key(|group| match group.as_str() {
            "url" => 0,
            "site" => 2,
            _ => 1,
        });
        // A query has a limited number of filters.
        groups.truncate(MAX_PARTS.saturating_sub(query.filters.len()));
        let first = vec![ValuePart::ALL; groups.len()];
        let min_parts = vec![1; groups.len()];
        Self { query, groups, pages: vec![first], min_parts, attempts: 0 }
    }

    /// Returns the query of the next page, or `None` after the last one.
    pub fn next_query(&mut self) -> Option<v1::Query> {
        while let Some(at) = self.too_large_group() {
            self.replace_page(at);
        }
        let page = self.pages.last()?;
        let mut query = self.query.clone();
        let parts = self.groups.iter().zip(page).filter(|(_, part)| **part != ValuePart::ALL);
        query.filters.extend(parts.map(|(group, part)| v1::Filter {
            dimension: group.clone(),
            part: Some(format!("{}/{}", part.index, part.count)),
            ..v1::Filter::default()
        }));
        if self.is_first() {
            query.limit = FIRST_PAGE_ROWS;
        } else {
            query.limit = PAGE_ROWS;
            // A page cannot tell whether the whole answer is small enough for rows without events.
            query.fill = None;
        }
        Some(query)
    }

    /// Judges the answer to the next page. After [`PageOutcome::Complete`] and [`PageOutcome::Partial`] that page is done.
    ///
    /// # Errors
    /// If the page has too many rows, and no group can be split.
    pub fn judge(&mut self, answer: &v1::Answer) -> Result<PageOutcome, PageTooLarge> {
        let default = v1::Facts::default();
        let facts = answer.facts.as_ref().unwrap_or(&default);
        let is_slow = facts.missing.iter().any(|missing| missing.cause() == Cause::TimedOut);
        if !facts.complete && is_slow && self.is_first() && !self.groups.is_empty() {
            self.split_page(None)?;
            return Ok(PageOutcome::Split);
        }
        if !facts.complete
            && let Some(&pause) = PAUSES.get(self.attempts).filter(|_| !self.is_first())
        {
            self.attempts += 1;
            return Ok(PageOutcome::Repeat(pause));
        }
        if facts.truncated {
            self.split_page(Some(answer))?;
            return Ok(PageOutcome::Split);
        }
        self.pages.pop();
        if facts.complete {
            self.attempts = 0;
            return Ok(PageOutcome::Complete);
        }
        let reason = facts.missing.first().map(|missing| missing.reason.clone());
        Ok(PageOutcome::Partial(reason.unwrap_or_default()))
    }

    /// Replaces the next page, which has too many groups for an answer, by smaller ones.
    ///
    /// # Errors
    /// If no group can be split.
    pub fn split(&mut self) -> Result<(), PageTooLarge> {
        self.split_page(None)
    }

    /// Returns whether the next page is the query itself.
    fn is_first(&self) -> bool {
        self.pages.last().is_some_and(|page| page.iter().all(|part| *part == ValuePart::ALL))
    }

    /// Returns a group of which the next page has too large a part.
    fn too_large_group(&self) -> Option<usize> {
        let page = self.pages.last()?;
        // A group that is not split yet may be one that need not be.
        (0..page.len()).find(|&at| page[at].count > 1 && page[at].count < self.min_parts[at])
    }

    /// Replaces the next page. `answer` has some of its rows, if there are any.
    fn split_page(&mut self, answer: Option<&v1::Answer>) -> Result<(), PageTooLarge> {
        let page = self.pages.last().ok_or(PageTooLarge)?;
        let can_split = |&at: &usize| {
            page[at].count < MAX_VALUE_PARTS
                && answer.is_none_or(|answer| has_several_values(answer, &self.groups[at]))
        };
        let at = (0..self.groups.len()).find(can_split).ok_or(PageTooLarge)?;
        let count = page[at].count * SPLIT;
        self.min_parts[at] = self.min_parts[at].max(count);
        self.replace_page(at);
        Ok(())
    }

    fn replace_page(&mut self, at: usize) {
        let Some(page) = self.pages.pop() else { return };
        let part = page[at];
        self.pages.extend((0..SPLIT).rev().map(|n| {
            let mut smaller = page.clone();
            smaller[at] = ValuePart { index: part.index + n * part.count, count: part.count * SPLIT };
            smaller
        }));
    }
}

fn has_several_values(answer: &v1::Answer, group: &str) -> bool {
    let Some(at) = answer.columns.iter().position(|column| column == group) else { return false };
    let mut values = answer.rows.iter().filter_map(|row| row.values.get(at));
    let first = values.next();
    values.any(|value| Some(value) != first)
}

#[cfg(test)]
mod tests {
    use super::*;
    use v1::value::Kind;

    fn answer(rows: &[(&str, &str)], facts: v1::Facts) -> v1::Answer {
        let value = |text: &str| v1::Value { kind: Some(Kind::Text(text.to_owned())) };
        let row = |&(url, country): &(&str, &str)| v1::Row { values: vec![value(country), value(url)] };
        v1::Answer {
            columns: vec!["country".to_owned(), "url".to_owned()],
            rows: rows.iter().map(row).collect(),
            facts: Some(facts),
        }
    }

    fn truncated(rows: &[(&str, &str)]) -> v1::Answer {
        answer(rows, v1::Facts { truncated: true, complete: true, ..v1::Facts::default() })
    }

    fn missing(cause: Cause, reason: &str) -> v1::Answer {
        let missing =
            v1::Missing { reason: reason.to_owned(), cause: cause.into(), ..v1::Missing::default() };
        answer(&[("/a", "DE")], v1::Facts { missing: vec![missing], ..v1::Facts::default() })
    }

    fn complete() -> v1::Answer {
        answer(&[("/a", "DE")], v1::Facts { complete: true, ..v1::Facts::default() })
    }

    fn pages() -> Pages {
        let group_by = ["country", "url"].map(str::to_owned).to_vec();
        let fill = Some(true);
        Pages::of(v1::Query { site: "example.com".into(), group_by, limit: 5, fill, ..v1::Query::default() })
    }

    fn part_of(query: &v1::Query) -> ValuePart {
        let (index, count) = query.filters[0].part.as_ref().unwrap().split_once('/').unwrap();
        ValuePart { index: index.parse().unwrap(), count: count.parse().unwrap() }
    }

    #[test]
    fn the_parts_of_a_split_page_include_each_value_once() {
        let mut pages = pages();
        let whole = pages.next_query().unwrap();
        assert_eq!((whole.filters.len(), whole.limit, whole.fill), (0, FIRST_PAGE_ROWS, Some(true)));
        let several = truncated(&[("/a", "DE"), ("/b", "DE")]);
        assert_eq!(pages.judge(&several), Ok(PageOutcome::Split));
        let mut parts = Vec::new();
        while let Some(query) = pages.next_query() {
            let page = (query.filters[0].dimension.as_str(), query.filters.len(), query.limit, query.fill);
            assert_eq!(page, ("url", 1, PAGE_ROWS, None));
            // The second part is too large, so the later ones are split without an answer.
            if parts.len() == 1 && part_of(&query).count == SPLIT {
                assert_eq!(pages.judge(&several), Ok(PageOutcome::Split));
                continue;
            }
            parts.push(part_of(&query));
            assert_eq!(pages.judge(&complete()), Ok(PageOutcome::Complete));
        }
        let counts: Vec<u32> = parts.iter().map(|part| part.count).collect();
        assert_eq!(counts, [&[4][..], &[16; 12]].concat());
        for n in 0..2_000 {
            let url = format!("/{n}");
            assert_eq!(parts.iter().filter(|part| part.includes(&url)).count(), 1);
        }
    }

    #[test]
    fn a_slow_page_is_split_at_first_and_repeated_afterwards() {
        let mut pages = pages();
        let slow = missing(Cause::TimedOut, "did not answer within 2s");
        assert_eq!(pages.judge(&slow), Ok(PageOutcome::Split));
        let query = pages.next_query();
        for pause in PAUSES {
            assert_eq!(pages.judge(&slow), Ok(PageOutcome::Repeat(pause)));
            assert_eq!(pages.next_query(), query);
        }
        let partial = PageOutcome::Partial("did not answer within 2s".into());
        assert_eq!(pages.judge(&slow), Ok(partial.clone()));
        assert_eq!(pages.judge(&slow), Ok(partial), "the data stays away, and further pauses would add up");
        assert_eq!(pages.judge(&complete()), Ok(PageOutcome::Complete));
        assert_eq!(pages.judge(&slow), Ok(PageOutcome::Repeat(PAUSES[0])));
    }

    #[test]
    fn an_export_of_incomplete_data_begins_without_delay() {
        let unreachable = missing(Cause::Unavailable, "cannot be reached: connection refused");
        let partial = PageOutcome::Partial("cannot be reached: connection refused".into());
        assert_eq!(pages().judge(&unreachable), Ok(partial));
    }

    #[test]
    fn a_page_of_a_single_url_is_split_by_the_next_group() {
        let mut pages = pages();
        assert_eq!(pages.judge(&truncated(&[("/a", "DE"), ("/a", "FR")])), Ok(PageOutcome::Split));
        assert_eq!(pages.next_query().unwrap().filters[0].dimension, "country");
        assert_eq!(pages.judge(&truncated(&[("/a", "DE"), ("/a", "DE")])), Err(PageTooLarge));
    }

    #[test]
    fn the_cause_of_a_gap_decides_whatever_its_text() {
        for (cause, reason, outcome) in [
            (Cause::TimedOut, "was slow", PageOutcome::Split),
            (Cause::Unavailable, "did not answer", PageOutcome::Partial("did not answer".into())),
        ] {
            assert_eq!(pages().judge(&missing(cause, reason)), Ok(outcome));
        }
    }
}
