//! Filters on the command line, in the same form as in `GET /v1/query`.

use std::convert::Infallible;
use tidemark_model::query::condition::{format_value, parse_query_filter, parse_query_values};
use tidemark_proto::v1;

/// Parses a filter.
///
/// # Errors
/// If the text has another form. The message shows the valid ones.
pub(crate) fn parse(text: &str) -> Result<v1::Filter, String> {
    parse_query_filter(text).map_err(|error| error.to_string())
}

/// Parses URLs that are separated by commas. A URL with a comma is in quotes.
pub(crate) fn parse_urls(text: &str) -> Result<v1::Filter, Infallible> {
    Ok(v1::Filter { dimension: "url".to_owned(), r#in: parse_query_values(text), ..v1::Filter::default() })
}

/// Formats a filter as [`parse`] reads it.
pub(crate) fn format(filter: &v1::Filter) -> String {
    let texts = [
        ("^=", &filter.prefix),
        ("!^=", &filter.not_prefix),
        ("$=", &filter.suffix),
        ("!$=", &filter.not_suffix),
        ("*=", &filter.contains),
        ("!*=", &filter.not_contains),
        ("~=", &filter.contains_any_case),
    ];
    let text = texts.into_iter().find_map(|(operator, text)| Some(format!("{operator}{}", text.as_ref()?)));
    let list =
        |values: &[String]| values.iter().map(|value| format_value(value)).collect::<Vec<_>>().join(",");
    let values = || {
        if filter.not_in.is_empty() {
            format!("={}", list(&filter.r#in))
        } else {
            format!("!={}", list(&filter.not_in))
        }
    };
    format!("{}{}", filter.dimension, text.unwrap_or_else(values))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_is_formatted_as_it_is_parsed() {
        for text in [
            "device=mobile,tablet",
            "country!=DE",
            "title=\"Berlin, Germany\",Rome",
            "url^=/a",
            "url!^=/a",
            "url$=b",
            "url!$=b",
            "url*=c",
            "url!*=c",
        ] {
            assert_eq!(format(&parse(text).unwrap()), text);
        }
    }
}
