//! Log formats as a server's configuration defines them: nginx's `log_format` and Apache's `LogFormat`.

use super::LineFault;
use super::hit::Hit;
use super::names::{Field, RequestFields, Unit, field};
use regex::bytes::{Regex, RegexBuilder};
use std::borrow::Cow;
use std::fmt::Write as _;

/// Memory limit of a compiled pattern, in bytes.
const LARGEST_PATTERN: usize = 4 << 20;

/// Parsed definition of a log format.
#[derive(Clone, Debug)]
pub struct Definition {
    pattern: Regex,
    /// Meaning of each group of the pattern.
    fields: Vec<Option<Field>>,
}

/// Error in the definition of a log format.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DefinitionError {
    /// The definition has no field for the time.
    #[error("the format has no time: $time_local, $time_iso8601 or $msec in nginx, %t in Apache")]
    NoTime,
    /// The definition has no field for the request.
    #[error("the format has no request: $request or $request_uri in nginx, %r or %U in Apache")]
    NoRequest,
    /// Two fields have no separator between them, or the definition is too long.
    #[error("the format cannot be read: {0}")]
    Unreadable(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Field { meaning: Option<Field>, name: String },
}

impl Definition {
    /// Parses a definition as written in the server's configuration, with or without `log_format name` or `LogFormat`.
    ///
    /// # Errors
    /// See [`DefinitionError`].
    pub fn new(text: &str, client: Option<&str>) -> Result<Self, DefinitionError> {
        let text = bare(text);
        let parts = if text.contains('$') { nginx(&text, client) } else { apache(&text, client) };
        let fields: Vec<Option<Field>> = parts
            .iter()
            .filter_map(|part| match part {
                Part::Field { meaning, .. } => Some(*meaning),
                Part::Text(_) => None,
            })
            .collect();
        let has = |wanted: &[Field]| fields.iter().flatten().any(|field| wanted.contains(field));
        if !has(&[Field::Time, Field::Date]) {
            return Err(DefinitionError::NoTime);
        }
        if !has(&[Field::Request, Field::AbsoluteRequest, Field::Target, Field::SentTarget]) {
            return Err(DefinitionError::NoRequest);
        }
        let unreadable = |why: regex::Error| DefinitionError::Unreadable(why.to_string());
        let pattern =
            RegexBuilder::new(&pattern(&parts)).size_limit(LARGEST_PATTERN).build().map_err(unreadable)?;
        Ok(Self { pattern, fields })
    }

    pub(super) fn parse<'a>(&self, line: &'a [u8]) -> Result<Hit<'a>, LineFault> {
        let groups = self.pattern.captures(line).ok_or(LineFault::UnmatchedLine)?;
        let mut found = RequestFields::default();
        for (at, field) in self.fields.iter().enumerate() {
            if let (Some(field), Some(value)) = (field, groups.get(at + 1)) {
                found.set(*field, Cow::Borrowed(value.as_bytes()));
            }
        }
        found.into_hit()
    }
}

/// Strips the directive, name, quotes and line breaks that surround a definition in a configuration.
fn bare(text: &str) -> String {
    let text = text.trim().trim_end_matches(';').trim();
    if let Some(rest) = text.strip_prefix("LogFormat") {
        let quoted = rest.trim().trim_start_matches('"');
        return quoted.rsplit_once('"').map_or(quoted, |(format, _)| format).replace("\\\"", "\"");
    }
    if text.starts_with("log_format") {
        // Quoted pieces, after the name and `escape=...`.
        let first = text.find('\'').unwrap_or(text.len());
        return text[first..].split('\'').skip(1).step_by(2).collect();
    }
    text.replace("\\\"", "\"")
}

/// Parses `$variable` and `${variable}`.
fn nginx(text: &str, client: Option<&str>) -> Vec<Part> {
    let mut parts = Vec::new();
    let mut pieces = text.split('$');
    parts.extend(pieces.next().filter(|text| !text.is_empty()).map(|text| Part::Text(text.to_owned())));
    for piece in pieces {
        let is_of_name = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
        let (name, after) = match piece.strip_prefix('{').and_then(|piece| piece.split_once('}')) {
            Some(braced) => braced,
            None => piece.split_at(piece.find(|letter| !is_of_name(letter)).unwrap_or(piece.len())),
        };
        parts.push(Part::Field { meaning: field(name, client), name: name.to_owned() });
        if !after.is_empty() {
            parts.push(Part::Text(after.to_owned()));
        }
    }
    parts
}

/// Parses `%h`, `%>s`, `%{Referer}i`, `%400,501{User-agent}i` and the like.
fn apache(text: &str, client: Option<&str>) -> Vec<Part> {
    let mut parts = vec![Part::Text(String::new())];
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('%') {
        push_text(&mut parts, before);
        let after =
            after.trim_start_matches(|letter: char| letter.is_ascii_digit() || "<>!,".contains(letter));
        let (argument, after) = match after.strip_prefix('{').and_then(|after| after.split_once('}')) {
            Some((argument, after)) => (argument, after),
            None => ("", after),
        };
        let after = after.strip_prefix('^').unwrap_or(after);
        let mut letters = after.chars();
        let directive = letters.next().unwrap_or('%');
        rest = letters.as_str();
        if directive == '%' {
            push_text(&mut parts, "%");
            continue;
        }
        let meaning = match (directive, argument) {
            ('t', "") => {
                push_text(&mut parts, "[");
                Some(Field::Time)
            }
            ('t', "sec" | "msec" | "usec") => Some(Field::Time),
            ('h' | 'a', _) => Some(Field::Peer),
            ('r', _) => Some(Field::Request),
            ('m', _) => Some(Field::Method),
            ('v' | 'V', _) => Some(Field::Host),
            ('U', _) => Some(Field::Target),
            ('q', _) => Some(Field::Query),
            ('s', _) => Some(Field::Status),
            ('b' | 'B' | 'O', _) => Some(Field::Bytes),
            ('i', header) => field(&format!("http_{header}"), client),
            ('D', _) | ('T', "us") => Some(Field::Duration(Unit::Microseconds)),
            ('T', "ms") => Some(Field::Duration(Unit::Milliseconds)),
            ('T', _) => Some(Field::Duration(Unit::Seconds)),
            _ => None,
        };
        let name = if directive == 'u' { "remote_user" } else { "" };
        parts.push(Part::Field { meaning, name: name.to_owned() });
        if (directive, argument) == ('t', "") {
            push_text(&mut parts, "]");
        }
    }
    push_text(&mut parts, rest);
    parts.retain(|part| *part != Part::Text(String::new()));
    parts
}

fn push_text(parts: &mut Vec<Part>, text: &str) {
    match parts.last_mut() {
        Some(Part::Text(last)) => last.push_str(text),
        _ => parts.push(Part::Text(text.to_owned())),
    }
}

/// Returns a pattern with a group for each field.
fn pattern(parts: &[Part]) -> String {
    let text_at = |at: Option<usize>| match at.and_then(|at| parts.get(at)) {
        Some(Part::Text(text)) => text.as_str(),
        _ => "",
    };
    let mut pattern = String::from("(?s-u)^");
    for (at, part) in parts.iter().enumerate() {
        let before = text_at(at.checked_sub(1));
        let after = text_at(Some(at + 1));
        match part {
            Part::Text(text) => {
                for (word, piece) in text.split(' ').enumerate() {
                    pattern.push_str(if word > 0 { " +" } else { "" });
                    pattern.push_str(&regex::escape(piece));
                }
            }
            Part::Field { .. } if before.ends_with('"') && after.starts_with('"') => {
                pattern.push_str(r#"((?:[^"\\]|\\.)*)"#);
            }
            // User names may contain spaces.
            Part::Field { name, .. } if name == "remote_user" => pattern.push_str("(.*?)"),
            Part::Field { .. } => match after.chars().next() {
                // Lists, as with several upstreams: `0.010, 0.020 : 0.030`.
                Some(' ') => pattern.push_str(r"((?:[^ ,]|,[^ ])*(?:(?:,| :) (?:[^ ,]|,[^ ])+)*)"),
                Some(end) => {
                    // Writing to a string does not fail.
                    let _ = write!(pattern, "([^{}]*)", regex::escape(&end.to_string()));
                }
                // The line ends within the quotes.
                None if before.ends_with('"') => pattern.push_str(r#"([^"]*)"#),
                None => pattern.push_str("(.*)"),
            },
        }
    }
    pattern.push_str(r"\s*$");
    pattern
}

#[cfg(test)]
mod tests;
