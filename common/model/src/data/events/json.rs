//! Lenient parsing of events in JSON.
//!
//! A value with one possible meaning is accepted. Any other value is an error, which names the field and its valid values.

use crate::data::events::timestamp;
use serde_json::Value;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

/// Number of characters of an invalid value that a message shows.
const SHOWN_CHARACTERS: usize = 60;
/// Number of bytes before the place of a syntax error that a message shows.
const SHOWN_BEFORE_ERROR: usize = 10;

/// Returns the beginning of a text, for a message.
pub fn shortened(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(SHOWN_CHARACTERS) {
        Some((end, _)) => Cow::Owned(format!("{}…", &text[..end])),
        None => Cow::Borrowed(text),
    }
}

/// Error of a value that its field does not accept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrongValue {
    field: String,
    value: String,
    takes: &'static str,
}

impl WrongValue {
    /// Makes the error of a field, such as `dimensions.section`. `takes` describes the valid values.
    pub fn new(field: impl Into<String>, value: &Value, takes: &'static str) -> Self {
        Self { field: field.into(), value: shortened(&value.to_string()).into_owned(), takes }
    }
}

impl fmt::Display for WrongValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is {}: give {}", self.field, self.value, self.takes)
    }
}

impl std::error::Error for WrongValue {}

/// Fields of a JSON object, each as it was sent. The last of repeated names counts.
pub type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// Parses an object without its fields, so that one of them can be nested deeper than the parser accepts. `example` is a valid object.
///
/// # Errors
/// If it is not an object. The message shows the place of the error, or the value.
pub fn fields<'a>(element: &'a str, example: &'static str) -> Result<Fields<'a>, String> {
    serde_json::from_str(element).map_err(|error| match serde_json::from_str::<Value>(element) {
        Ok(other) if !other.is_object() => WrongValue::new("the element", &other, example).to_string(),
        _ => syntax_error(element, &error),
    })
}

/// Describes an error of the parser, with the text around its place.
fn syntax_error(json: &str, error: &serde_json::Error) -> String {
    let line = json.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
    let at = line.floor_char_boundary(error.column().saturating_sub(1 + SHOWN_BEFORE_ERROR));
    match line[at..].trim() {
        "" => format!("it is not valid JSON: {error}"),
        rest => format!("it is not valid JSON: {error}, near {}", shortened(rest)),
    }
}

/// Parses the value of a field. Numbers with an exponent become texts, because [`number`] needs the digits as they were written.
///
/// # Errors
/// If the value is nested too deep, or has a text with an invalid escape.
pub fn value(field: &str, raw: &RawValue) -> Result<Value, WrongValue> {
    let text = raw.get();
    if text.starts_with(|first: char| first == '-' || first.is_ascii_digit()) && text.contains(['e', 'E']) {
        return Ok(Value::String(text.to_owned()));
    }
    plain_value(field, raw)
}

/// Parses the value of a field, and keeps every number a number. Java writes times like `1.7978202E9`.
pub(super) fn plain_value(field: &str, raw: &RawValue) -> Result<Value, WrongValue> {
    let text = raw.get();
    serde_json::from_str(text).map_err(|_| WrongValue {
        field: field.to_owned(),
        value: shortened(text).into_owned(),
        takes: "valid escapes, and at most 127 levels",
    })
}

/// Converts a string, number or boolean to text.
///
/// # Errors
/// For arrays and objects.
pub fn text(field: &str, value: Value) -> Result<String, WrongValue> {
    match value {
        Value::String(text) => Ok(text),
        Value::Number(number) => Ok(number.to_string()),
        Value::Bool(is_true) => Ok(is_true.to_string()),
        other => Err(WrongValue::new(field, &other, "a text")),
    }
}

/// Whole number that was read from a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Number {
    /// The number.
    pub whole: i64,
    /// True if the value had a fraction, an exponent that hides its last digits, or a point that may separate thousands.
    pub is_rounded: bool,
}

/// Converts a value to a whole number. Numbers may be strings, `true` is 1, and decimals are rounded.
///
/// # Errors
/// For any other value, and for numbers beyond 64 bits.
pub fn number(field: &str, value: &Value) -> Result<Number, WrongValue> {
    let exact = |whole| Number { whole, is_rounded: false };
    let parsed = match value {
        Value::Bool(is_true) => Some(exact(i64::from(*is_true))),
        Value::Number(number) => match number.as_i64() {
            Some(whole) => Some(exact(whole)),
            None => number.as_f64().and_then(rounded),
        },
        Value::String(text) => number_in_text(text.trim()),
        _ => None,
    };
    parsed.ok_or_else(|| WrongValue::new(field, value, "a number"))
}

/// Returns true if rounding would change a value by over a twentieth, such as a layout shift of 0.31. Its event counts without it.
/// A part of a millisecond does not matter.
pub fn needs_smaller_unit(name: &str, value: &Value) -> bool {
    let sent: Option<f64> = value.as_f64().or_else(|| value.as_str()?.trim().parse().ok());
    sent.is_some_and(|sent| (sent - sent.round()).abs() > sent.abs() / 20.0) && !name.ends_with("_ms")
}

/// Returns true for a text like `1.000`, which spreadsheets of many countries write for 1000.
fn may_have_separator(text: &str) -> bool {
    let Some((whole, fraction)) = text.trim_start_matches(['+', '-']).split_once('.') else { return false };
    let are_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    (1..=3).contains(&whole.len())
        && !whole.starts_with('0')
        && fraction.len() == 3
        && are_digits(whole)
        && are_digits(fraction)
}

fn number_in_text(text: &str) -> Option<Number> {
    if let Ok(whole) = text.parse() {
        return Some(Number { whole, is_rounded: false });
    }
    // Rust also parses `inf` and `nan` as numbers.
    let is_plain = text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'-' | b'+' | b'e' | b'E'));
    let number = rounded(text.parse().ok().filter(|_| is_plain)?)?;
    Some(Number { is_rounded: number.is_rounded || hides_digits(text) || may_have_separator(text), ..number })
}

/// Returns true if a number was shortened like `1.24E+05`: it has two decimals or more, but not all that its exponent needs.
fn hides_digits(text: &str) -> bool {
    let Some((mantissa, exponent)) = text.split_once(['e', 'E']) else { return false };
    let decimals = mantissa.split_once('.').map_or(0, |(_, decimals)| decimals.len());
    decimals >= 2 && exponent.parse::<usize>().is_ok_and(|exponent| exponent > decimals)
}

fn rounded(number: f64) -> Option<Number> {
    // 2^63 itself is the first float that is too large.
    let fits = (-(2_f64.powi(63))..2_f64.powi(63)).contains(&number);
    fits.then(|| Number { whole: number.round() as i64, is_rounded: number.fract() != 0.0 })
}

/// Smallest number that is read as seconds since the Unix epoch: a time in 1973. Smaller numbers are milliseconds.
const FIRST_SECONDS: f64 = 1e8;

/// Converts a value to milliseconds since the Unix epoch. The result is never 0, which means "not set" on the wire. It is 1 instead, a time in the
/// same bucket.
///
/// Times are strings, as in [`timestamp::parse_unix_ms`], or numbers since the Unix epoch.
///
/// # Errors
/// For any other value, such as a date as spreadsheets store it.
pub fn time_ms(field: &str, value: &Value) -> Result<i64, WrongValue> {
    let takes = "a time like 2026-12-21T02:30:00Z, or milliseconds since 1970";
    let ms = match value {
        Value::String(text) => match text.trim().parse::<i64>() {
            Ok(number) => time_of_number(&number.into()),
            Err(_) => timestamp::parse_unix_ms(text.as_bytes()),
        },
        Value::Number(number) => time_of_number(number),
        _ => None,
    };
    let ms = ms.ok_or_else(|| WrongValue::new(field, value, takes))?;
    Ok(if ms == 0 { 1 } else { ms })
}

fn time_of_number(number: &serde_json::Number) -> Option<i64> {
    match (number.as_i64(), number.as_f64()) {
        // Days since 1900, from 1954 to 2173, and dates without separators.
        (Some(20_000..=99_999 | 19_000_101..=21_001_231), _) => None,
        // Milliseconds from 2001 to 2286, as browsers send them.
        (Some(ms @ 1_000_000_000_000..10_000_000_000_000), _) => Some(ms),
        (_, Some(float)) if float >= FIRST_SECONDS => timestamp::parse_unix_ms(number.to_string().as_bytes()),
        (Some(whole), _) => Some(whole),
        (None, Some(float)) if float.fract() == 0.0 => rounded(float).map(|number| number.whole),
        _ => None,
    }
}

/// Converts a body to UTF-8 without a byte order mark. Bytes that are not valid become U+FFFD, so that they affect only their own text.
pub fn utf8(body: &[u8]) -> Cow<'_, str> {
    let utf16 = |from: &[u8], decode_unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = from.as_chunks::<2>().0.iter().map(|&pair| decode_unit(pair)).collect();
        Cow::Owned(String::from_utf16_lossy(&units))
    };
    match body {
        [0xef, 0xbb, 0xbf, rest @ ..] => String::from_utf8_lossy(rest),
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        // JSON begins with two ASCII characters.
        [b' '..=b'~', 0, b' '..=b'~', 0, ..] => utf16(body, u16::from_le_bytes),
        [0, b' '..=b'~', 0, b' '..=b'~', ..] => utf16(body, u16::from_be_bytes),
        _ => String::from_utf8_lossy(body),
    }
}

/// Reason for which an array cannot be split into its elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BrokenArray {
    /// Send the rest as well.
    #[error("it breaks off at element {0}")]
    Truncated(usize),
    /// Remove the text, or the bracket before it.
    #[error("more text follows its end, after element {0}")]
    TextAfterEnd(usize),
}

/// Elements of a JSON array, as texts.
///
/// They are not parsed, so an invalid one does not affect the others. Commas between objects may be missing.
#[derive(Clone, Debug)]
pub struct Elements<'a> {
    rest: &'a str,
    /// Closing bracket.
    last: char,
    /// Number of elements so far.
    count: usize,
    is_closed: bool,
}

impl<'a> Elements<'a> {
    /// Splits an array; `None` if the text does not begin with a bracket.
    pub fn of_array(text: &'a str) -> Option<Self> {
        Self::between('[', ']', text)
    }

    fn between(first: char, last: char, text: &'a str) -> Option<Self> {
        let rest = text.trim_start().strip_prefix(first)?;
        Some(Self { rest, last, count: 0, is_closed: false })
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Result<&'a str, BrokenArray>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.is_closed {
            let (element, rest) = self.rest.split_at(end_of_value(self.rest));
            let element = element.trim();
            self.rest = rest.strip_prefix([',', self.last]).unwrap_or(rest);
            self.is_closed = rest.is_empty() || rest.starts_with([']', '}']);
            if rest.is_empty() {
                return Some(Err(BrokenArray::Truncated(self.count + 1)));
            }
            if !element.is_empty() {
                self.count += 1;
                return Some(Ok(element));
            }
        }
        let rest = std::mem::take(&mut self.rest);
        (!rest.trim().is_empty()).then_some(Err(BrokenArray::TextAfterEnd(self.count)))
    }
}

/// Number of fields from which an object is no post.
const MAX_POST_FIELDS: usize = 64;

/// Separates a post like `{"site": "example.com", "events": [...]}` from its events, so that an invalid event does not affect the others. Returns the post
/// without the field `events`, and the array. `None` if the text has no such field.
pub(super) fn separate_events(post: &str) -> Option<(String, &str)> {
    let members = Elements::between('{', '}', post)?.take(MAX_POST_FIELDS);
    let members: Vec<&str> = members.collect::<Result<_, BrokenArray>>().ok()?;
    if members.len() == MAX_POST_FIELDS {
        return None;
    }
    let events = members.iter().rev().find_map(|member| events_in(member))?;
    let others: Vec<&str> = members.into_iter().filter(|member| events_in(member).is_none()).collect();
    Some((format!("{{{}}}", others.join(",")), events))
}

/// Returns the array of a member like `"events": [...]`.
fn events_in(member: &str) -> Option<&str> {
    let value = member.strip_prefix("\"events\"")?.trim_start().strip_prefix(':')?.trim_start();
    value.starts_with('[').then_some(value)
}

/// Returns true if a text is a single JSON value, as far as its brackets show.
pub(super) fn is_one_value(text: &str) -> bool {
    end_of_value(text) == text.len()
}

/// Returns the end of the first JSON value: the position after its closing bracket, or that of the next comma or bracket.
fn end_of_value(text: &str) -> usize {
    let mut depth = 0_usize;
    let mut in_text = false;
    let mut is_escaped = false;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            _ if in_text => {
                (in_text, is_escaped) = (is_escaped || byte != b'"', !is_escaped && byte == b'\\');
            }
            b'"' => in_text = true,
            b'[' | b'{' => depth += 1,
            b',' | b']' | b'}' if depth == 0 => return at,
            b']' | b'}' if depth == 1 => return at + 1,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
    }
    text.len()
}

/// Words that programs write for a missing number, which JSON does not have.
const NO_NUMBERS: [&str; 5] = ["-Infinity", "Infinity", "NaN", "undefined", "None"];

/// Repairs JSON with one possible meaning: removes commas before closing brackets, replaces `NaN` by `null` and half of an emoji by U+FFFD, and escapes
/// control characters in texts. Returns `None` if there is nothing to repair.
pub fn repaired(json: &str) -> Option<String> {
    repaired_with(json, Some("null"))
}

/// Same as [`repaired`], with another replacement for `NaN` and `Infinity`. Without one, they stay.
pub fn repaired_with(json: &str, for_nan: Option<&'static str>) -> Option<String> {
    let mut repaired = String::with_capacity(json.len());
    let mut rest = json;
    let mut is_changed = false;
    let mut in_text = false;
    while let Some(next) = rest.chars().next() {
        let (taken, replacement) = match next {
            '\\' if in_text => escape(rest),
            '\0'..' ' if in_text => (1, Some(Cow::Owned(format!("\\u{:04x}", u32::from(next))))),
            ',' if !in_text && rest[1..].trim_start().starts_with([']', '}']) => (1, Some("".into())),
            '-' | 'I' | 'N' | 'u' if !in_text => missing_number(rest, for_nan),
            _ => (next.len_utf8(), None),
        };
        in_text ^= next == '"';
        is_changed |= replacement.is_some();
        repaired.push_str(replacement.as_deref().unwrap_or(&rest[..taken]));
        rest = &rest[taken..];
    }
    is_changed.then_some(repaired)
}

/// Returns the length of the word at the start of a text, and its replacement if it stands for a missing number.
fn missing_number(text: &str, for_nan: Option<&'static str>) -> (usize, Option<Cow<'static, str>>) {
    match NO_NUMBERS.iter().find(|word| text.starts_with(**word)) {
        Some(&word @ ("undefined" | "None")) => (word.len(), Some("null".into())),
        Some(word) => (word.len(), for_nan.map(Cow::Borrowed)),
        None => (1, None),
    }
}

/// Returns the length of the escape at the start of a text, and its replacement if it is half of a pair.
fn escape(text: &str) -> (usize, Option<Cow<'static, str>>) {
    let unit = |text: &str| {
        let digits = text.strip_prefix("\\u")?.get(..4)?;
        u16::from_str_radix(digits, 16).ok()
    };
    match unit(text) {
        Some(0xd800..0xdc00) if matches!(unit(&text[6..]), Some(0xdc00..0xe000)) => (12, None),
        Some(0xd800..0xe000) => (6, Some("\\ufffd".into())),
        Some(_) => (6, None),
        None => (1 + text[1..].chars().next().map_or(0, char::len_utf8), None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    fn whole(value: Value) -> Option<(i64, bool)> {
        number("values.x", &value).ok().map(|number| (number.whole, number.is_rounded))
    }

    #[test]
    fn a_value_with_one_meaning_is_accepted() {
        for (value, expected) in [
            (json!(7), (7, false)),
            (json!(2.0), (2, false)),
            (json!("42"), (42, false)),
            (json!(" 1.5e3 "), (1500, false)),
            (json!(123.4), (123, true)),
            (json!("0.5"), (1, true)),
            (json!(true), (1, false)),
        ] {
            assert_eq!(whole(value.clone()), Some(expected), "{value}");
        }
        for value in
            [json!("soon"), json!(""), json!([1]), json!(9_223_372_036_854_775_808_u64), json!("inf")]
        {
            assert_eq!(whole(value.clone()), None, "{value}");
        }
        assert_eq!(text("x", json!(4711)).as_deref(), Ok("4711"));
        assert_eq!(text("x", json!(false)).as_deref(), Ok("false"));
        let error = text("dimensions.section", json!(["news", "sport"])).unwrap_err();
        assert_eq!(error.to_string(), r#"dimensions.section is ["news","sport"]: give a text"#);
    }

    #[test]
    fn numbers_of_spreadsheets_are_read_or_refused() {
        for (value, expected) in [
            ("1.240E+03", (1240, false)),
            ("1.24E+05", (124_000, true)),
            ("123.45", (123, true)),
            ("0.125", (0, true)),
            ("1.240", (1, true)),
            ("1.000", (1, true)),
            ("-98.765", (-99, true)),
        ] {
            assert_eq!(whole(json!(value)), Some(expected), "{value}");
        }
        for value in ["1,240", "1.240.000", "1 240", "12 KB", "12 %", "n/a", "#VALUE!"] {
            let error = number("values.x", &json!(value)).expect_err(value).to_string();
            assert!(error.starts_with(&format!("values.x is \"{value}\": give a number")), "{error}");
        }
    }

    #[test]
    fn a_time_is_accepted_in_each_of_its_forms() {
        for value in [
            json!("2026-12-21T02:30:00Z"),
            json!("2026-12-21 02:30:00"),
            json!("2026-12-21T03:30:00+01:00"),
            json!(1_797_820_200_000_i64),
            json!(1_797_820_200),
            json!(1_797_820_200.0),
            json!("1797820200"),
        ] {
            assert_eq!(time_ms("time", &value), Ok(1_797_820_200_000), "{value}");
        }
        assert_eq!((time_ms("time", &json!(0)), time_ms("time", &json!(-5))), (Ok(1), Ok(-5)));
        assert_eq!(time_ms("time", &json!("+010026-12-21T02:30:00Z")), Ok(254_253_436_200_000));
        let of_spreadsheets =
            [json!(45363), json!("45363"), json!(45363.4), json!(20240312), json!("1.79782E+12")];
        let others = [json!("yesterday"), json!(1.5), json!(true), json!("")];
        for value in of_spreadsheets.iter().chain(&others) {
            assert!(time_ms("time", value).unwrap_err().to_string().starts_with("time is "), "{value}");
        }
    }

    #[test]
    fn each_field_is_parsed_by_itself() {
        let deep = "[".repeat(300) + &"]".repeat(300);
        let object = format!(r#"{{"a": 1.50, "b": 1.240E+03, "a": {deep}, "c": "x"}}"#);
        let fields = fields(&object, "{}").unwrap();
        assert_eq!(fields["a"].get(), deep, "the last of repeated names");
        assert!(value("a", fields["a"]).unwrap_err().to_string().contains("at most 127 levels"));
        assert_eq!(value("b", fields["b"]), Ok(json!("1.240E+03")));
        assert_eq!(value("c", fields["c"]), Ok(json!("x")));
    }

    #[test]
    fn an_element_that_is_no_object_is_an_error_with_its_place() {
        let error = |element: &str| fields(element, r#"{"url": "/"}"#).unwrap_err();
        assert_eq!(error("[1]"), r#"the element is [1]: give {"url": "/"}"#);
        let quotes = error(r#"{"url": "/", "title": "He said "hi""}"#);
        assert!(quotes.ends_with(r#"column 33, near "He said "hi""}"#), "{quotes}");
    }

    #[test]
    fn a_body_in_any_encoding_becomes_utf_8_without_a_mark() {
        let text = "{\"url\":\"/é\"}";
        let units = |mark: &[u16]| mark.iter().copied().chain(text.encode_utf16()).collect::<Vec<u16>>();
        for body in [
            text.as_bytes().to_vec(),
            [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            units(&[0xfeff]).into_iter().flat_map(u16::to_le_bytes).collect(),
            units(&[0xfeff]).into_iter().flat_map(u16::to_be_bytes).collect(),
            units(&[]).into_iter().flat_map(u16::to_le_bytes).collect(),
            units(&[]).into_iter().flat_map(u16::to_be_bytes).collect(),
        ] {
            assert_eq!(utf8(&body), text);
        }
        assert_eq!(utf8(b"Stra\xdfe"), "Stra\u{fffd}e");
    }

    #[test]
    fn an_array_is_split_without_parsing_its_elements() {
        let split = |array: &str| {
            Elements::of_array(array)
                .unwrap()
                .collect::<Result<Vec<_>, _>>()
                .map(|elements| elements.join("|"))
        };
        for (array, elements) in [
            (" [ ] ", ""),
            (r#"[{"a":[1,2]} , 7,"],}",{"b":"\"}"}]"#, r#"{"a":[1,2]}|7|"],}"|{"b":"\"}"}"#),
            ("[{\"a\": NaN},\n{\"a\":1}\n{\"a\":2},]", r#"{"a": NaN}|{"a":1}|{"a":2}"#),
        ] {
            assert_eq!(split(array).as_deref(), Ok(elements), "{array}");
        }
        for (array, error) in [
            ("[", BrokenArray::Truncated(1)),
            ("[{},", BrokenArray::Truncated(2)),
            ("[{}, {\"a\": [1}", BrokenArray::Truncated(2)),
            ("[{}] {}", BrokenArray::TextAfterEnd(1)),
            ("[{}}", BrokenArray::TextAfterEnd(1)),
        ] {
            assert_eq!(split(array), Err(error), "{array}");
        }
        assert!(Elements::of_array("{}").is_none());
    }

    #[test]
    fn a_post_is_separated_from_its_events() {
        let events = r#"[{"url": "/", "events": [1]}, {"a": NaN}]"#;
        let post = format!(r#" {{"site": "a, b", "events" : {events}, "sent": 5 }}"#);
        assert_eq!(separate_events(&post), Some((r#"{"site": "a, b","sent": 5}"#.to_owned(), events)));
        for other in [r#"{"url": "/", "events": 7}"#, r#"{"url": "/"}"#, events, "{", ""] {
            assert_eq!(separate_events(other), None, "{other}");
        }
        assert!(is_one_value("{\n}") && !is_one_value("{}\n{}"));
    }

    #[test]
    fn json_with_one_meaning_is_repaired() {
        for (json, expected) in [
            (r#"[{"a":",]\",}", } , ]"#, r#"[{"a":",]\",}" }  ]"#),
            (
                r#"{"a": NaN, "b": [-Infinity, undefined], "c": "NaN"}"#,
                r#"{"a": null, "b": [null, null], "c": "NaN"}"#,
            ),
            (r#""Party \ud83c""#, r#""Party \ufffd""#),
            (r#""\ud83c\ud83c\udf89 \udf89""#, r#""\ufffd\ud83c\udf89 \ufffd""#),
            ("\"a\tb\"\t", "\"a\\u0009b\"\t"),
        ] {
            assert_eq!(repaired(json).as_deref(), Some(expected), "{json}");
            assert!(serde_json::from_str::<Value>(expected).is_ok(), "{expected}");
        }
        assert_eq!(repaired(r#"[{"a": -1, "b": "\ud83c\udf89 é \\"}]"#), None);
    }

    proptest! {
        #[test]
        fn valid_json_is_unchanged(text in r#"[\[\]{}:,"\\a1 ]{0,40}"#) {
            if let Ok(value) = serde_json::from_str::<Value>(&text) {
                prop_assert!(repaired(&text).is_none(), "{value}");
            }
        }

        #[test]
        fn an_array_has_the_elements_that_a_parser_finds(text in r#"\[([\[\]{}:,"\\a1 ]|\{"a":1\}){0,20}\]"#) {
            if let Ok(parsed) = serde_json::from_str::<Vec<&RawValue>>(&text) {
                let parsed: Vec<&str> = parsed.into_iter().map(RawValue::get).collect();
                let split: Result<Vec<&str>, BrokenArray> = Elements::of_array(&text).unwrap().collect();
                prop_assert_eq!(split, Ok(parsed));
            }
        }

        #[test]
        fn any_text_is_repaired_without_a_panic(text in r#"([\[{"\\u,}]|ud83c|é|NaN|-){0,30}"#) {
            let _ = repaired(&text);
            if let Some(elements) = Elements::of_array(&text) {
                prop_assert!(elements.count() <= text.len());
            }
        }
    }
}
