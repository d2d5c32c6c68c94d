//! Queries of a screen that run only in place of an empty card, like authors for a site without sections.

use crate::query::AnswerError;
use crate::screen::CheckedQuery;
use tidemark_model::query::QueryError;
use tidemark_proto::v1;
use tidemark_proto::v1::value::Kind;

/// Checks that a subscription is the fallback for an earlier query with groups, if for any.
pub(super) fn check(
    subscription: &v1::Subscription,
    earlier: &[Result<CheckedQuery, AnswerError>],
) -> Result<(), AnswerError> {
    let Some(position) = subscription.fallback_for else { return Ok(()) };
    match earlier.get(position as usize) {
        Some(Ok(query)) if !query.wire().group_by.is_empty() => Ok(()),
        _ => {
            let message = format!(
                "{position} is not an earlier, valid query with groups: send both as a screen, and count from 0"
            );
            Err(QueryError::new("fallbackFor", message).into())
        }
    }
}

/// Returns true if an answer has events, but counts none with a value in its first group.
pub(super) fn is_needed(answer: &v1::Answer) -> bool {
    let group = usize::from(answer.columns.first().is_some_and(|column| column == "time"));
    !answer.rows.is_empty() && !answer.rows.iter().any(|row| counts_a_value(row, group))
}

fn counts_a_value(row: &v1::Row, group: usize) -> bool {
    let mut values = row.values.iter().skip(group).map(|value| &value.kind);
    let has_value = matches!(values.next(), Some(Some(Kind::Text(text))) if !text.is_empty());
    match values.find(|kind| !matches!(kind, Some(Kind::Text(_)))) {
        Some(Some(Kind::Integer(count))) => has_value && *count > 0,
        Some(Some(Kind::Number(number))) => has_value && *number > 0.0,
        _ => false,
    }
}

/// Returns the answer of a fallback that is not needed.
pub(super) fn unneeded() -> v1::Answer {
    v1::Answer { facts: Some(v1::Facts { complete: true, ..v1::Facts::default() }), ..v1::Answer::default() }
}
