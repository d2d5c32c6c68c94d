//! Conditions as text: `device=mobile,tablet`, for URL parameters, settings and the command line.
//!
//! Commas separate the values of a list. A value with a comma is in quotes, as in CSV: `title="Berlin, Germany"`.

use crate::data::excerpt::quoted;
use tidemark_proto::v1;

/// Invalid condition.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConditionError {
    /// The text is not a condition. Use one of the forms.
    #[error(
        "{} is not a condition: write dimension=value,value or dimension!=value,value, or ^= for a prefix, $= for an end, *= for a part \
         of the value, and !^=, !$= or !*= for the opposite",
        quoted(.0)
    )]
    Malformed(String),
    /// A space follows a comma. Put the text in quotes if it is one value, or leave out the space.
    #[error("a space after a comma: write {one} for one value, or {several} for several")]
    Ambiguous {
        /// The condition on one value, which contains the comma.
        one: String,
        /// The condition on several values.
        several: String,
    },
}

/// Parses a condition that a person wrote for a query.
///
/// # Errors
/// If the text has another form, or if a space follows a comma: `title=Berlin, Germany` means one title, and would select another one.
pub fn parse_query_filter(text: &str) -> Result<v1::Filter, ConditionError> {
    let filter = parse_filter(text)?;
    let is_list = !filter.r#in.is_empty() || !filter.not_in.is_empty();
    if let Some((left, values)) = text.split_once('=').filter(|_| is_list) {
        check_spaces(left, values)?;
    }
    Ok(filter)
}

/// Parses the values of a condition `dimension=value,value` that a person wrote for a query.
///
/// # Errors
/// If a space follows a comma.
pub fn parse_query_values(dimension: &str, values: &str) -> Result<Vec<String>, ConditionError> {
    check_spaces(dimension, values)?;
    Ok(read_list(values))
}

fn check_spaces(left: &str, values: &str) -> Result<(), ConditionError> {
    let listed = split_list(values);
    let is_continued = |value: &&str| value.starts_with(char::is_whitespace) && quoted_len(value).is_none();
    if !listed.iter().skip(1).any(is_continued) {
        return Ok(());
    }
    let several: Vec<&str> = listed.iter().map(|value| value.trim()).collect();
    Err(ConditionError::Ambiguous {
        one: format!("{left}={}", quote_value(values)),
        several: format!("{left}={}", several.join(",")),
    })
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

fn read_list(text: &str) -> Vec<String> {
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
    let malformed = || ConditionError::Malformed(text.to_owned());
    let (left, value) = text.split_once('=').ok_or_else(malformed)?;
    let dimension = left.trim_end_matches(['!', '^', '$', '*']);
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
    fn a_space_after_a_comma_is_an_error_with_both_meanings() {
        let error = parse_query_filter("title!=Berlin, Germany").unwrap_err().to_string();
        assert!(error.contains(r#"title!="Berlin, Germany" for one"#), "{error}");
        assert!(error.contains("title!=Berlin,Germany for several"), "{error}");
        assert!(parse_query_values("url", "/a, b").is_err());
        assert_eq!(parse_query_values("url", "/a,/b"), Ok(vec!["/a".to_owned(), "/b".to_owned()]));
        // Settings of earlier versions stay valid.
        assert_eq!(parse_filter("title=a, b").unwrap().r#in, ["a", " b"]);
    }

    #[test]
    fn other_forms_are_errors() {
        for text in ["", "device", "=mobile", "!=mobile", "device^!=x", "device**=x"] {
            assert!(parse_filter(text).expect_err(text).to_string().contains("dimension!=value"));
        }
    }
}
