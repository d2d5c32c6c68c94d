//! Filters that refer to the rows of another query.
//!
//! Invariant: a query refers only to earlier ones, so there are no cycles.

use crate::query::AnswerError;
use std::collections::BTreeSet;
use tidemark_model::data::excerpt::quoted;
use tidemark_model::data::frames::cardinality::OTHER;
use tidemark_model::query::QueryError;
use tidemark_proto::v1;
use tidemark_proto::v1::value::Kind;

/// Any value would do. A rare one is cheap.
const PLACEHOLDER: &str = "/no-rows";

/// Valid `rows_of`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Reference {
    /// Position of the other query in the request.
    pub(crate) source: usize,
    dimension: String,
    column: String,
    first: usize,
}

/// Takes the references out of a query. It then selects no events, until they are [resolved](Reference::resolve).
pub(super) fn take(
    query: &mut v1::Query,
    earlier: &[Result<&v1::Query, &AnswerError>],
) -> Result<Vec<Reference>, AnswerError> {
    let mut references = Vec::new();
    for at in 0..query.filters.len() {
        let filter = &mut query.filters[at];
        let Some(v1::RowsOf { query: source, column, first }) = filter.rows_of.take() else { continue };
        let dimension = std::mem::take(&mut filter.dimension);
        if *filter != v1::Filter::default() {
            return Err(QueryError::new(
                format!("filters[{at}]"),
                "has rowsOf and another condition: give each a filter of its own",
            )
            .into());
        }
        let reference = Reference {
            source: source as usize,
            column: if column.is_empty() { dimension.clone() } else { column },
            dimension,
            first: if first == 0 { usize::MAX } else { first as usize },
        };
        reference.check(&format!("filters[{at}].rowsOf"), earlier)?;
        let [including, excluding] = reference.without_rows();
        *filter = including;
        query.filters.push(excluding);
        references.push(reference);
    }
    Ok(references)
}

/// Returns the error of a query that refers to one with this error.
pub(crate) fn source_failed(error: &AnswerError) -> AnswerError {
    match error {
        AnswerError::Invalid(_) => {
            QueryError::new("filters", "refer to a query that is invalid: correct that one").into()
        }
        error => error.clone(),
    }
}

impl Reference {
    fn check(&self, field: &str, earlier: &[Result<&v1::Query, &AnswerError>]) -> Result<(), AnswerError> {
        let Some(source) = earlier.get(self.source) else {
            let message = format!(
                "{} is not an earlier query: send both as a screen, the other one first, and count from 0",
                self.source
            );
            return Err(QueryError::new(format!("{field}.query"), message).into());
        };
        if source.map_err(source_failed)?.group_by.contains(&self.column) {
            return Ok(());
        }
        let message = format!(
            "query {} does not group by {}: give one of its groups",
            self.source,
            quoted(&self.column)
        );
        Err(QueryError::new(format!("{field}.column"), message).into())
    }

    /// Returns two filters that contradict each other, because an empty list is no valid condition.
    fn without_rows(&self) -> [v1::Filter; 2] {
        let filter = v1::Filter { dimension: self.dimension.clone(), ..v1::Filter::default() };
        let values = vec![PLACEHOLDER.to_owned()];
        [v1::Filter { r#in: values.clone(), ..filter.clone() }, v1::Filter { not_in: values, ..filter }]
    }

    /// Puts the values of the other query's answer into the query from which this reference was taken.
    pub(super) fn resolve(&self, query: &mut v1::Query, source: &v1::Answer) {
        let values = self.values(source);
        if values.is_empty() {
            return;
        }
        let [including, excluding] = self.without_rows();
        if let Some(at) = query.filters.iter().rposition(|filter| *filter == excluding) {
            query.filters.remove(at);
        }
        if let Some(filter) = query.filters.iter_mut().find(|filter| **filter == including) {
            filter.r#in = values.into_iter().map(str::to_owned).collect();
        }
    }

    /// The values are sorted, so that the query stays the same while rows only change places.
    fn values<'a>(&self, source: &'a v1::Answer) -> BTreeSet<&'a str> {
        let mut values = BTreeSet::new();
        let Some(at) = source.columns.iter().position(|column| *column == self.column) else { return values };
        for value in source.rows.iter().filter_map(|row| row.values.get(at)) {
            let Some(Kind::Text(text)) = &value.kind else { continue };
            // "No story" and "all further stories" name no page.
            if self.column == self.dimension || !["", OTHER].contains(&text.as_str()) {
                values.insert(text.as_str());
            }
            if values.len() == self.first {
                break;
            }
        }
        values
    }
}
