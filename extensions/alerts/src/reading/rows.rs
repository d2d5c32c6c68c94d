//! Answers whose cells are read by the names of their columns.

use std::time::Duration;
use tidemark_coordinator::{AnswerError, CoordinatorApi};
use tidemark_model::owner::correction::sentence;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tokio::time::sleep;
use v1::value::Kind;

const ATTEMPTS: u32 = 3;
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Rows of an answer, the largest first.
#[derive(Debug)]
pub(crate) struct Rows(pub(crate) v1::Answer);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Row<'a> {
    columns: &'a [String],
    values: &'a [v1::Value],
}

impl Rows {
    pub(crate) async fn read(api: &CoordinatorApi, query: &v1::Query) -> Result<Self, AnswerError> {
        let mut attempt = 1;
        loop {
            match api.answer(query, &Caller::Member).await {
                Ok(answer) => return Ok(Self(answer)),
                Err(error) => match error.retry_after() {
                    Some(pause) if attempt < ATTEMPTS => sleep(pause.min(MAX_PAUSE)).await,
                    _ => return Err(error),
                },
            }
            attempt += 1;
        }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.0.facts.as_ref().is_some_and(|facts| facts.complete)
    }

    /// Returns false if the earlier period of a `versus` is no basis for a comparison.
    pub(crate) fn is_earlier_counted(&self) -> bool {
        self.0.facts.as_ref().is_some_and(|facts| !facts.versus_hardly_counted)
    }

    pub(crate) fn has_daily_visitors(&self) -> bool {
        self.0.facts.as_ref().is_some_and(|facts| facts.daily_visitors)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Row<'_>> {
        self.0.rows.iter().map(|row| Row { columns: &self.0.columns, values: &row.values })
    }

    /// Returns a count of an answer without groups.
    pub(crate) fn total(&self, column: &str) -> u64 {
        self.iter().next().map_or(0, |row| row.count(column))
    }

    pub(crate) fn find(&self, group: &str, value: &str) -> Option<Row<'_>> {
        self.iter().find(|row| row.text(group) == value)
    }
}

impl<'a> Row<'a> {
    pub(crate) fn text(self, column: &str) -> &'a str {
        if let Some(Kind::Text(text)) = self.cell(column) { text } else { "" }
    }

    pub(crate) fn number(self, column: &str) -> Option<u64> {
        match self.cell(column)? {
            Kind::Integer(integer) => Some(*integer),
            Kind::Number(number) => Some(number.round() as u64),
            Kind::Text(_) => None,
        }
    }

    /// Returns a sum that refunds can make negative.
    pub(crate) fn amount(self, column: &str) -> i128 {
        match self.cell(column) {
            Some(Kind::Number(number)) => (number.round() as i64).into(),
            _ => self.count(column).into(),
        }
    }

    pub(crate) fn count(self, column: &str) -> u64 {
        self.number(column).unwrap_or(0)
    }

    fn cell(self, column: &str) -> Option<&'a Kind> {
        self.values.get(self.columns.iter().position(|name| name == column)?)?.kind.as_ref()
    }
}

/// Returns a sentence for each correction that has changed an answer.
pub(crate) fn corrections(answer: &v1::Answer) -> impl Iterator<Item = String> {
    answer
        .facts
        .iter()
        .flat_map(|facts| &facts.corrections)
        .map(|applied| format!("{}.", sentence(applied).trim_end_matches('.')))
}

pub(crate) fn has_value(dimension: &str) -> v1::Filter {
    v1::Filter { dimension: dimension.to_owned(), not_in: vec![String::new()], ..v1::Filter::default() }
}
