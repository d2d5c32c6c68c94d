//! Queries whose rows are some texts and then some counts.
//!
//! Owns: repeating a query while the coordinator is busy, and reading its rows.
//! Does not own: the queries (`summary`, `most_read`, `pages`).

use std::time::Duration;
use tidemark_coordinator::{AnswerError, CoordinatorApi};
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tokio::time::sleep;
use v1::value::Kind;

const ATTEMPTS: u32 = 3;
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Rows of an answer, the largest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rows {
    pub(crate) rows: Vec<Row>,
    pub(crate) is_complete: bool,
    /// True if shards did not answer. Other gaps, such as days that are no longer kept, stay.
    pub(crate) lacks_shards: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Row {
    pub(crate) groups: Vec<String>,
    /// In the order of the query's measures.
    pub(crate) counts: Vec<u64>,
}

impl Rows {
    pub(crate) async fn read(api: &CoordinatorApi, query: &v1::Query) -> Result<Self, AnswerError> {
        let mut attempt = 1;
        let answer = loop {
            match api.answer(query, &Caller::Member).await {
                Ok(answer) => break answer,
                Err(error) => match error.retry_after() {
                    Some(pause) if attempt < ATTEMPTS => sleep(pause.min(MAX_PAUSE)).await,
                    _ => return Err(error),
                },
            }
            attempt += 1;
        };
        let facts = answer.facts.unwrap_or_default();
        let lacks_shards = facts.missing.iter().any(|missing| missing.shards > 0);
        let rows = answer.rows.into_iter().map(|row| Row::new(row, query.group_by.len())).collect();
        Ok(Self { rows, is_complete: facts.complete, lacks_shards })
    }

    /// Returns a count of an answer without groups.
    pub(crate) fn total(&self, measure: usize) -> u64 {
        self.rows.first().map_or(0, |row| row.count(measure))
    }

    /// Returns the first count of the row with this first group, or 0.
    pub(crate) fn count_of(&self, group: &str) -> u64 {
        self.rows.iter().find(|row| row.group(0) == group).map_or(0, |row| row.count(0))
    }
}

impl Row {
    fn new(row: v1::Row, groups: usize) -> Self {
        let mut parsed = Self::default();
        for (column, value) in row.values.into_iter().enumerate() {
            match value.kind {
                Some(Kind::Text(text)) => parsed.groups.push(text),
                Some(Kind::Integer(count)) => parsed.counts.push(count),
                Some(Kind::Number(count)) => parsed.counts.push(count.round() as u64),
                None if column < groups => parsed.groups.push(String::new()),
                None => parsed.counts.push(0),
            }
        }
        parsed
    }

    pub(crate) fn group(&self, at: usize) -> &str {
        self.groups.get(at).map_or("", String::as_str)
    }

    pub(crate) fn count(&self, measure: usize) -> u64 {
        self.counts.get(measure).copied().unwrap_or(0)
    }
}

pub(crate) fn one_of(dimension: &str, values: Vec<String>) -> v1::Filter {
    v1::Filter { dimension: dimension.to_owned(), r#in: values, ..v1::Filter::default() }
}

pub(crate) fn has_value(dimension: &str) -> v1::Filter {
    v1::Filter { dimension: dimension.to_owned(), not_in: vec![String::new()], ..v1::Filter::default() }
}
