//! Conditions as text: `device=mobile,tablet`, for URL parameters, settings and the command line.
//!
//! Commas separate the values of a list. A value with a comma is in quotes, as in CSV: `title="Berlin, Germany"`.

use crate::data::excerpt::quoted;
use tidemark_proto::v1;

/// The text is not a condition. Use one of the forms.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{} is not a condition: write dimension=value,value or dimension!=value,value, or ^= for a prefix, $= for an end, *= for a part \
     of the value, and !^=, !$= or !*= for the opposite",
    quoted(.0)
)]
pub struct ConditionError(String);

/// Returns the filter for `dimension=value,value`.
pub fn filter_by(dimension: &str, values: impl IntoIterator<Item = impl Into<String>>) -> v1::Filter {
    let values = values.into_iter().map(Into::into).collect();
    v1::Filter { dimension: dimension.to_owned(), r#in: values, ..v1::Filter::default() }
}

/// Parses a condition that a person wrote for a query. Its values are those of [`parse_query_values`].
///
/// # Errors
/// If the text has another form.
pub fn parse_query_filter(text: &str) -> Result<v1::Filter, ConditionError> {
    let mut filter = parse_filter(text)?;
    let values = text.split_once('=').map_or("", |(_, values)| values);
    for list in [&mut filter.r#in, &mut filter.not_in] {
        if !list.is_empty() {
            *list = parse_query_values(values);
        }
    }
    Ok(filter)
}

/// Parses the values of a condition `dimension=value,value` that a person wrote for a query.
///
/// A space after a comma has two meanings: `de, fr` is a list, and `Berlin, Germany` is one title. The result has the values of both.
pub fn parse_query_values(values: &str) -> Vec<String> {
    let mut list = read_list(values);
    let mut after_commas = split_list(values).into_iter().skip(1);
    if after_commas.any(|value| value.starts_with(char::is_whitespace) && quoted_len(value).is_none()) {
        list.push(values.to_owned());
    }
    list
}

/// Writes a value as [`parse_filter`] reads it in a list.
pub fn format_value(value: &str) -> String {
    if needs_quotes(value) { quote_value(value) } else { value.to_owned() }
}

fn needs_quotes(value: &str) -> bool {
    value.contains([',', '"']) || value.starts_with(char::is_whitespace)
}

fn quote_value(value: &str) -> String {
    format!("\"{}\"", value.replace('"', "\"\""))
}

/// Splits a list at the commas that are not in quotes.
fn split_list(text: &str) -> Vec<&str> {
    let mut values = Vec::new();
    let mut rest = Some(text);
    while let Some(text) = rest {
        let end = quoted_len(text).or_else(|| text.find(',')).unwrap_or(text.len());
        values.push(&text[..end]);
        rest = text.get(end + 1..);
    }
    values
}

/// Returns the length of the value in quotes at the start of a list, with the spaces around it. Quotes within other texts have no meaning.
fn quoted_len(list: &str) -> Option<usize> {
    let start = list.len() - list.trim_start().len();
    let mut end = start + list[start..].starts_with('"').then_some(1)?;
    loop {
        end += list[end..].find('"')? + 1;
        // Two quotes stand for one.
        if !list[end..].starts_with('"') {
            break;
        }
        end += 1;
    }
    let rest = list[end..].trim_start();
    (rest.is_empty() || rest.starts_with(',')).then_some(list.len() - rest.len())
}

pub(super) fn read_list(text: &str) -> Vec<String> {
    let mut values = Vec::new();
    for value in split_list(text) {
        if quoted_len(value).is_some() {
            let inner = value.trim();
            let inner = inner[1..inner.len() - 1].replace("\"\"", "\"");
            // Before quotes had a meaning, this selected the text with them.
            if !needs_quotes(&inner) {
                values.push(value.to_owned());
            }
            values.push(inner);
        } else {
            values.push(value.to_owned());
        }
    }
    values
}

/// Parses a condition.
///
/// # Errors
/// If the text has another form. The message shows the valid ones.
pub fn parse_filter(text: &str) -> Result<v1::Filter, ConditionError> {
    let malformed = || ConditionError(text.to_owned());
    let (left, value) = text.split_once('=').ok_or_else(malformed)?;
    let dimension = left.trim_end_matches(['!', '^', '$', '*', '~']);
    if dimension.is_empty() {
        return Err(malformed());
    }
    // Without a value, the condition selects events on which the dimension is not set.
    let values = || read_list(value);
    let text = || Some(value.to_owned());
    let filter = v1::Filter { dimension: dimension.to_owned(), ..v1::Filter::default() };
    Ok(match &left[dimension.len()..] {
        "" => v1::Filter { r#in: values(), ..filter },
        "!" => v1::Filter { not_in: values(), ..filter },
        "^" => v1::Filter { prefix: text(), ..filter },
        "!^" => v1::Filter { not_prefix: text(), ..filter },
        "$" => v1::Filter { suffix: text(), ..filter },
        "!$" => v1::Filter { not_suffix: text(), ..filter },
        "*" => v1::Filter { contains: text(), ..filter },
        "~" => v1::Filter { contains_any_case: text(), ..filter },
        "!*" => v1::Filter { not_contains: text(), ..filter },
        _ => return Err(malformed()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_has_one_of_eight_forms() {
        let filter = || v1::Filter { dimension: "url".to_owned(), ..v1::Filter::default() };
        let list = |texts: &[&str]| texts.iter().map(|&text| text.to_owned()).collect();
        let some = |text: &str| Some(text.to_owned());
        for (text, expected) in [
            ("url=/a,/b", v1::Filter { r#in: list(&["/a", "/b"]), ..filter() }),
            ("url=", v1::Filter { r#in: list(&[""]), ..filter() }),
            ("url!=/a", v1::Filter { not_in: list(&["/a"]), ..filter() }),
            ("url^=/list?a=1,2", v1::Filter { prefix: some("/list?a=1,2"), ..filter() }),
            ("url!^=/a", v1::Filter { not_prefix: some("/a"), ..filter() }),
            ("url$=.html", v1::Filter { suffix: some(".html"), ..filter() }),
            ("url!$=.html", v1::Filter { not_suffix: some(".html"), ..filter() }),
            ("url*=sport", v1::Filter { contains: some("sport"), ..filter() }),
            ("url~=Sport", v1::Filter { contains_any_case: some("Sport"), ..filter() }),
            ("url!*=sport", v1::Filter { not_contains: some("sport"), ..filter() }),
        ] {
            assert_eq!(parse_filter(text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn a_value_in_quotes_may_contain_commas_and_quotes() {
        for (text, values) in [
            (r#"title="Berlin, Germany""#, &["Berlin, Germany"][..]),
            (r#"title="a,b",c,"d ""e"" f", "g,h""#, &["a,b", "c", r#"d "e" f"#, "g,h"]),
            (r#"title="""Yes, we can""""#, &[r#""Yes, we can""#]),
            // Other quotes belong to the value.
            (r#"title=5" screen,"Yes" they say"#, &[r#"5" screen"#, r#""Yes" they say"#]),
            (r#"title="open,b"#, &[r#""open"#, "b"]),
            (r#"title="Yes""#, &[r#""Yes""#, "Yes"]),
        ] {
            assert_eq!(parse_query_filter(text).unwrap().r#in, values, "{text}");
        }
        let prefix = parse_query_filter(r#"title^="Yes", "#).unwrap().prefix;
        assert_eq!(prefix.as_deref(), Some(r#""Yes", "#), "a prefix is no list");
    }

    #[test]
    fn a_value_reads_back_as_it_is_formatted() {
        for value in ["", "mobile", "a, b", r#""a""#, r#"a"b"#, r#""a", "b""#, r#" "x" y"#, " a", "\""] {
            for list in [format_value(value), format!("x,{}", format_value(value))] {
                let values = parse_query_filter(&format!("title={list}")).unwrap().r#in;
                assert_eq!(values.last().map(String::as_str), Some(value), "{list}");
                assert_eq!(values.len(), if list.starts_with("x,") { 2 } else { 1 }, "{list}");
            }
        }
    }

    #[test]
    fn a_space_after_a_comma_has_both_meanings() {
        assert_eq!(parse_query_filter("country=de, fr").unwrap().r#in, ["de", " fr", "de, fr"]);
        let excluded = parse_query_filter("title!=Berlin, Germany").unwrap().not_in;
        assert_eq!(excluded, ["Berlin", " Germany", "Berlin, Germany"]);
        assert_eq!(parse_query_values("/a,/b"), ["/a", "/b"]);
        // In settings, a comma always separates.
        assert_eq!(parse_filter("title=a, b").unwrap().r#in, ["a", " b"]);
    }

    #[test]
    fn other_forms_are_errors() {
        for text in ["", "device", "=mobile", "!=mobile", "device^!=x", "device**=x"] {
            assert!(parse_filter(text).expect_err(text).to_string().contains("dimension!=value"));
        }
    }
}
