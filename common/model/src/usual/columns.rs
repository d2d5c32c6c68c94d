//! Cells of the answers that a comparison reads, and the columns that it adds.

use super::measures::{JudgedMeasure, JudgedMeasures};
use super::{Judgement, Reason, Verdict};
use crate::data::time::EventTime;
use std::ops::Range;
use tidemark_proto::v1;
use v1::value::Kind;

/// Last columns of an answer that judges stories: the views since publication, the age in seconds, and the section of the other stories.
pub const STORY_COLUMNS: [&str; 3] = ["story.views", "story.age_s", "story.section"];

/// Column that a comparison adds for each measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// Median: an integer for counts and sums, otherwise a number.
    Usual,
    /// Lower end of the usual range, of the same type.
    Low,
    /// Upper end of the usual range, of the same type.
    High,
    /// Name of a [`Verdict`].
    Verdict,
    /// Name of a [`Reason`].
    Reason,
    /// Number of the weeks or stories that were compared.
    Samples,
}

impl Part {
    /// All parts, in the order of their columns.
    pub const ALL: [Self; 6] =
        [Self::Usual, Self::Low, Self::High, Self::Verdict, Self::Reason, Self::Samples];

    /// Returns the name of the column for a measure: `verdict.views`.
    pub fn column(self, measure: &str) -> String {
        format!("{}{measure}", self.prefix())
    }

    /// Splits the name of a column into its part and its measure.
    pub fn parse(column: &str) -> Option<(Self, &str)> {
        Self::ALL.into_iter().find_map(|part| Some((part, column.strip_prefix(part.prefix())?)))
    }

    const fn prefix(self) -> &'static str {
        match self {
            Self::Usual => "usual.",
            Self::Low => "low.",
            Self::High => "high.",
            Self::Verdict => "verdict.",
            Self::Reason => "reason.",
            Self::Samples => "samples.",
        }
    }
}

/// Worth of an answer for a comparison. Missing views would look like fewer views, so only complete answers are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Completeness {
    /// Nothing is missing.
    Complete,
    /// The store no longer has all of it. The comparison does without this period.
    Gone,
    /// A part cannot be read at the moment. There is no verdict meanwhile.
    Unavailable,
}

impl From<&v1::Answer> for Completeness {
    fn from(answer: &v1::Answer) -> Self {
        let Some(facts) = answer.facts.as_ref().filter(|facts| !facts.complete) else {
            return Self::Complete;
        };
        let is_gone = facts
            .missing
            .iter()
            .all(|gap| matches!(gap.cause(), v1::Cause::NotKept | v1::Cause::WholeDaysOnly));
        if is_gone && !facts.missing.is_empty() { Self::Gone } else { Self::Unavailable }
    }
}

pub(super) fn is_complete(answer: &v1::Answer) -> bool {
    Completeness::from(answer) == Completeness::Complete
}

pub(super) fn is_truncated(answer: &v1::Answer) -> bool {
    answer.facts.as_ref().is_some_and(|facts| facts.truncated)
}

pub(super) fn number(row: &v1::Row, column: usize) -> Option<f64> {
    match row.values.get(column)?.kind {
        Some(Kind::Integer(integer)) => Some(integer as f64),
        Some(Kind::Number(number)) => Some(number),
        _ => None,
    }
}

pub(super) fn named_number(columns: &[String], row: &v1::Row, measure: &str) -> Option<f64> {
    // A user's dimension may have the name of a derived measure.
    number(row, columns.iter().rposition(|column| column == measure)?)
}

pub(super) fn text(row: &v1::Row, column: usize) -> &str {
    match row.values.get(column).and_then(|value| value.kind.as_ref()) {
        Some(Kind::Text(text)) => text,
        _ => "",
    }
}

pub(super) fn texts(row: &v1::Row, columns: Range<usize>) -> Vec<String> {
    columns.map(|column| text(row, column).to_owned()).collect()
}

/// Returns the start of the time step of a row.
pub(super) fn time(row: &v1::Row) -> Option<EventTime> {
    EventTime::parse_rfc3339(text(row, 0)).ok()
}

pub(super) fn text_cell(text: Option<&str>) -> v1::Value {
    v1::Value { kind: text.map(|text| Kind::Text(text.to_owned())) }
}

pub(super) fn integer_cell(number: Option<f64>) -> v1::Value {
    // Refunds can exceed the sales, and integers have no sign on the wire.
    let kind = |whole: f64| if whole < 0.0 { Kind::Number(whole) } else { Kind::Integer(whole as u64) };
    v1::Value { kind: number.map(f64::round).map(kind) }
}

impl JudgedMeasure {
    /// Returns the cells for [`Part::ALL`].
    pub(super) fn cells(&self, judgement: Judgement) -> [v1::Value; 6] {
        let numbers =
            judgement.range.map_or([None; 3], |range| [range.median, range.low, range.high].map(Some));
        let [median, low, high] = numbers.map(|number| {
            if self.is_total() { integer_cell(number) } else { v1::Value { kind: number.map(Kind::Number) } }
        });
        let verdict = judgement.verdict.map(|verdict| match verdict {
            Verdict::Better if self.is_less_better() => Verdict::Weaker,
            Verdict::Weaker if self.is_less_better() => Verdict::Better,
            verdict => verdict,
        });
        let reason = text_cell(verdict.err().map(Reason::name));
        [
            median,
            low,
            high,
            text_cell(verdict.ok().map(Verdict::name)),
            reason,
            integer_cell(Some(judgement.samples as f64)),
        ]
    }
}

impl JudgedMeasures {
    /// Puts the columns of the comparison after the `keys` and the user's measures, in the place of any further ones.
    pub(super) fn set_columns(&self, answer: &mut v1::Answer, keys: usize) {
        for input in answer.columns.drain(answer.columns.len().min(keys + self.0.len())..) {
            if let Some(facts) = &mut answer.facts {
                facts.errors.remove(&input);
            }
        }
        for measure in &self.0 {
            answer.columns.extend(Part::ALL.map(|part| part.column(&measure.name)));
        }
    }

    /// Does the same for a row, with a judgement for each measure.
    pub(super) fn set_cells(
        &self,
        row: &mut v1::Row,
        keys: usize,
        judgements: impl IntoIterator<Item = Judgement>,
    ) {
        row.values.truncate(keys + self.0.len());
        row.values.reserve_exact(self.0.len() * Part::ALL.len() + STORY_COLUMNS.len());
        for (measure, judgement) in self.0.iter().zip(judgements) {
            row.values.extend(measure.cells(judgement));
        }
    }

    /// Returns the row of a group without events.
    pub(super) fn empty_row(&self, group: &[String]) -> v1::Row {
        let keys = group.iter().map(|value| text_cell(Some(value)));
        let numbers = self.0.iter().map(|measure| integer_cell(measure.is_total().then_some(0.0)));
        v1::Row { values: keys.chain(numbers).collect() }
    }
}
