//! Limits on the texts and lists of queries and searches. They are checked before anything else reads a request.

use super::{MAX_FILTER_VALUES, MAX_PARTS, MINUTE_STEPS, Query, QueryError};
use tidemark_proto::v1;

/// Longest name, time or other setting, in bytes.
const MAX_NAME_BYTES: usize = 1 << 10;

/// Longest value of a filter, and longest name of a visitor, in bytes. A URL as it is sent has a quarter of this at most.
const MAX_VALUE_BYTES: usize = 64 << 10;

impl Query {
    /// Returns true if no text or list of a query is too long. Otherwise [`parse`](Self::parse) names it.
    pub fn is_within_limits(wire: &v1::Query) -> bool {
        check_query(wire).is_ok()
    }
}

pub(super) fn check_query(wire: &v1::Query) -> Result<(), QueryError> {
    for (field, text) in [
        ("from", &wire.from),
        ("to", &wire.to),
        ("granularity", &wire.granularity),
        ("orderBy", &wire.order_by),
        ("versus", &wire.versus),
    ] {
        check_name(field, text)?;
    }
    for (field, names) in [("measures", &wire.measures), ("groupBy", &wire.group_by)] {
        check_count(field, names.len())?;
        for (at, name) in names.iter().enumerate() {
            check_name(&format!("{field}[{at}]"), name)?;
        }
    }
    if wire.granularity == MINUTE_STEPS && wire.group_by.len() == MAX_PARTS {
        // The minute takes the place of a group.
        return Err(QueryError::new(
            "groupBy",
            format!("has {MAX_PARTS} entries: give fewer with steps of a minute"),
        ));
    }
    check_filters(&wire.filters)
}

pub(super) fn check_search(wire: &v1::EventsRequest) -> Result<(), QueryError> {
    for (field, text) in [("from", &wire.from), ("to", &wire.to), ("before", &wire.before)] {
        check_name(field, text)?;
    }
    check_length("visitor", &wire.visitor, MAX_VALUE_BYTES)?;
    check_length("order", &wire.order, MAX_VALUE_BYTES)?;
    check_filters(&wire.filters)
}

pub(super) fn check_name(field: &str, text: &str) -> Result<(), QueryError> {
    check_length(field, text, MAX_NAME_BYTES)
}

fn check_filters(filters: &[v1::Filter]) -> Result<(), QueryError> {
    check_count("filters", filters.len())?;
    let values: usize = filters.iter().map(|filter| filter.r#in.len() + filter.not_in.len()).sum();
    if values > MAX_FILTER_VALUES {
        let message = format!("have {values} values; at most {MAX_FILTER_VALUES} are possible");
        return Err(QueryError::new("filters", message));
    }
    for (at, filter) in filters.iter().enumerate() {
        let v1::Filter {
            dimension,
            r#in,
            not_in,
            prefix,
            suffix,
            contains,
            not_prefix,
            not_suffix,
            not_contains,
            part,
            rows_of,
            contains_any_case,
        } = filter;
        if rows_of.is_some() {
            let message = "needs the other query beside it: send both as a screen";
            return Err(QueryError::new(format!("filters[{at}].rowsOf"), message));
        }
        check_name(&format!("filters[{at}].dimension"), dimension)?;
        let field = format!("filters[{at}]");
        let texts = [prefix, suffix, contains, not_prefix, not_suffix, not_contains, part, contains_any_case];
        for value in r#in.iter().chain(not_in).chain(texts.into_iter().flatten()) {
            check_length(&field, value, MAX_VALUE_BYTES)?;
        }
    }
    Ok(())
}

fn check_count(field: &str, count: usize) -> Result<(), QueryError> {
    if count > MAX_PARTS {
        return Err(QueryError::new(field, format!("has {count} entries; at most {MAX_PARTS} are possible")));
    }
    Ok(())
}

fn check_length(field: &str, text: &str, max_bytes: usize) -> Result<(), QueryError> {
    if text.len() > max_bytes {
        return Err(QueryError::new(field, format!("has {} bytes: give at most {max_bytes}", text.len())));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::schema::Schema;
    use crate::data::time::EventTime;

    #[test]
    fn a_text_past_its_limit_is_refused_without_an_echo() {
        let parse = |wire: v1::Query| {
            let wire = v1::Query { site: "a.example".to_owned(), ..wire };
            Query::parse(&wire, &Schema::default(), EventTime::from_unix_ms(1_700_000_000_000))
        };
        let with_prefix = |bytes: usize| {
            let prefix = Some("x".repeat(bytes));
            let filter = v1::Filter { dimension: "url".to_owned(), prefix, ..v1::Filter::default() };
            v1::Query { filters: vec![filter], ..v1::Query::default() }
        };
        assert!(parse(with_prefix(MAX_VALUE_BYTES)).is_ok());
        let long = || format!("views.{}", "x".repeat(MAX_NAME_BYTES));
        for (field, wire) in [
            ("filters[0]", with_prefix(MAX_VALUE_BYTES + 1)),
            ("timezone", v1::Query { timezone: long(), ..v1::Query::default() }),
            ("from", v1::Query { from: long(), ..v1::Query::default() }),
            ("measures[0]", v1::Query { measures: vec![long()], ..v1::Query::default() }),
            ("groupBy[0]", v1::Query { group_by: vec![long()], ..v1::Query::default() }),
        ] {
            let error = parse(wire).unwrap_err();
            assert_eq!(error.field, field);
            assert!(error.message.contains("bytes: give at most") && error.message.len() < 50, "{error}");
        }
    }
}
