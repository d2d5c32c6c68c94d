//! W3C Extended Log File Format, as written by IIS and CloudFront.

use super::hit::Hit;
use super::names::{Field, RequestFields, Unit, field};
use super::{LineFault, ParseOptions};
use std::borrow::Cow;

/// Column that only CloudFront has.
pub(super) const OF_CLOUDFRONT: &str = "x-edge-location";

/// Columns of the lines after a `#Fields:` directive.
#[derive(Clone, Debug, Default)]
pub(super) struct Columns {
    columns: Vec<Column>,
    is_iis: bool,
    is_cloudfront: bool,
    /// Date of the latest `#Date:` directive, for logs whose lines have only the time of day.
    date: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Column {
    Field(Field),
    /// Time of day in UTC, as the format prescribes.
    UtcTime,
    Ignored,
}

impl Columns {
    /// Parses a directive, given with its `#`.
    pub(super) fn read(&mut self, directive: &[u8], options: &ParseOptions) {
        let text = String::from_utf8_lossy(directive);
        if let Some(software) = text.strip_prefix("#Software:") {
            self.is_iis = software.contains("Internet Information Services");
        }
        if let Some(date) = text.strip_prefix("#Date:").and_then(|date| date.trim().get(..10)) {
            self.date = date.as_bytes().to_vec();
        }
        let Some(names) = text.strip_prefix("#Fields:") else { return };
        let is_cloudfront = names.contains(OF_CLOUDFRONT);
        self.is_cloudfront = is_cloudfront;
        let column = |name: &str| match name {
            "time" => Column::UtcTime,
            "time-taken" if self.is_iis => Column::Field(Field::Duration(Unit::Milliseconds)),
            "time-taken" if is_cloudfront => Column::Field(Field::Duration(Unit::Seconds)),
            // Other servers write seconds or milliseconds here, without naming the unit.
            "time-taken" => Column::Ignored,
            // The name of the distribution. That of the site is `x-host-header`.
            "cs(Host)" if is_cloudfront => Column::Ignored,
            name => field(name, options.client.as_deref()).map_or(Column::Ignored, Column::Field),
        };
        self.columns = names.split_whitespace().map(column).collect();
    }

    /// Parses a line that is not blank.
    pub(super) fn parse(&self, line: &[u8]) -> Result<Hit<'static>, LineFault> {
        if self.columns.is_empty() {
            return Err(LineFault::UnmatchedLine);
        }
        let line = line.trim_ascii_end();
        let delimiter = if line.contains(&b'\t') { b'\t' } else { b' ' };
        let mut values = quoted_values(line, delimiter);
        if values.len() != self.columns.len() {
            // Quotes may also be a part of texts without spaces.
            values = line.split(|&byte| byte == delimiter).map(Value::plain).collect();
        }
        if values.len() != self.columns.len() {
            return Err(LineFault::UnmatchedLine);
        }
        let mut found = RequestFields::default();
        if !self.date.is_empty() {
            found.set(Field::Date, Cow::Owned(self.date.clone()));
        }
        for (column, value) in std::iter::zip(&self.columns, values) {
            match column {
                Column::UtcTime => found.set(Field::Time, Cow::Owned([&value.text[..], b"Z"].concat())),
                Column::Field(field) => found.set(*field, Cow::Owned(self.text_of(*field, value))),
                Column::Ignored => {}
            }
        }
        found.into_hit()
    }

    /// Returns the text that the client sent.
    fn text_of(&self, field: Field, value: Value<'_>) -> Vec<u8> {
        match field {
            _ if self.is_cloudfront => sent_to_cloudfront(field, &value.text),
            // A referrer has no spaces, so a plus sign in it is one.
            Field::Agent if !value.is_quoted => replaced(&value.text, b"+", b" "),
            // IIS decodes the path. By default it serves none with a plus sign.
            Field::Target if self.is_iis => replaced(&value.text, b"+", b"%20"),
            _ => value.text.into_owned(),
        }
    }
}

/// Undoes the encoding of CloudFront, which writes `%` as `%25`, and spaces in user agents as `%20`, before 2020 as `%2520`.
pub(super) fn sent_to_cloudfront(field: Field, text: &[u8]) -> Vec<u8> {
    let sent = replaced(text, b"%25", b"%");
    if field != Field::Agent {
        return sent;
    }
    let agent = replaced(text, b"%20", b" ");
    let agent =
        if agent.contains(&b' ') { replaced(&agent, b"%25", b"%") } else { replaced(&sent, b"%20", b" ") };
    replaced(&agent, b"%22", b"\"")
}

fn replaced(text: &[u8], from: &[u8], to: &[u8]) -> Vec<u8> {
    let mut replaced = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((first, after)) = rest.split_first() {
        if let Some(after) = rest.strip_prefix(from) {
            replaced.extend(to);
            rest = after;
        } else {
            replaced.push(*first);
            rest = after;
        }
    }
    replaced
}

/// Value of a column. Without quotes, IIS writes spaces as plus signs.
struct Value<'a> {
    text: Cow<'a, [u8]>,
    is_quoted: bool,
}

impl<'a> Value<'a> {
    fn plain(text: &'a [u8]) -> Self {
        Self { text: Cow::Borrowed(text), is_quoted: false }
    }
}

/// Splits a line into its values. One in quotes may contain the delimiter, and quotes that are doubled.
fn quoted_values(line: &[u8], delimiter: u8) -> Vec<Value<'_>> {
    let mut values = Vec::new();
    let mut rest = line;
    loop {
        let quoted = rest.strip_prefix(b"\"").and_then(|text| {
            let end =
                end_of_quoted(text).filter(|&end| text.get(end + 1).is_none_or(|&next| next == delimiter))?;
            let value = Value { text: Cow::Owned(replaced(&text[..end], b"\"\"", b"\"")), is_quoted: true };
            Some((value, &text[end + 1..]))
        });
        let (value, after) = quoted.unwrap_or_else(|| {
            let end = rest.iter().position(|&byte| byte == delimiter).unwrap_or(rest.len());
            (Value::plain(&rest[..end]), &rest[end..])
        });
        values.push(value);
        match after.split_first() {
            Some((_, after)) => rest = after,
            None => return values,
        }
    }
}

/// Returns the position of the first quote that is not doubled.
fn end_of_quoted(text: &[u8]) -> Option<usize> {
    let mut at = 0;
    loop {
        at += text.get(at..)?.iter().position(|&byte| byte == b'"')?;
        if text.get(at + 1) != Some(&b'"') {
            return Some(at);
        }
        at += 2;
    }
}

#[cfg(test)]
mod tests;
