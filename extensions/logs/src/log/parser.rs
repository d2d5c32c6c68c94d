//! Parser that detects the format of each line.
//!
//! Invariant: the result for a line does not depend on earlier lines, except in W3C logs, where a directive names the columns.

use super::cache::LineCache;
use super::definition::{Definition, DefinitionError};
use super::json::{self, JsonLine};
use super::{LineFault, LogEvent, LogFormat, ParseOptions, bitly, combined, w3c, web};
use memchr::memchr;
use regex::bytes::Regex;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Servers whose format is fixed or rarely changed, in the language of nginx. To support another one, add a line.
const DEFINITIONS: [(&str, &str); 5] = [
    (
        "amazon-alb",
        r#"$type $time $elb $client_and_port $target_ip $request_processing_time $duration $response_processing_time $status $target_status $received $bytes "$absolute_request" "$user_agent" $rest"#,
    ),
    (
        "amazon-elb",
        r#"$time $elb $client_and_port $backend $request_processing_time $duration $response_processing_time $status $backend_status $received $bytes "$absolute_request" "$user_agent" $rest"#,
    ),
    (
        "haproxy",
        r#"$client_and_port [$time] $frontend $backend $idle/$queue/$connect/$response/$duration_ms $status $bytes $cookies $captured $state $connections $queues $headers"$request""#,
    ),
    // With `option httpslog`. The host is the one that the client named for TLS.
    (
        "haproxy",
        r#"$client_and_port [$time] $frontend $backend $idle/$queue/$connect/$response/$duration_ms $status $bytes $cookies $captured $state $connections $queues $headers"$request" $tls_errors $host/$tls"#,
    ),
    // A long request is cut off before its last quote.
    (
        "haproxy",
        r#"$client_and_port [$time] $frontend $backend $idle/$queue/$connect/$response/$duration_ms $status $bytes $cookies $captured $state $connections $queues $headers"$request"#,
    ),
];

/// Prefixes of a line: syslog in both forms, Kubernetes, Docker Compose.
static PREFIX: LazyLock<Regex> = LazyLock::new(|| {
    web::constant_pattern(concat!(
        r"(?-u)^(?:<\d+>1(?: \S+){5} (?:-|\[[^\]]*\]) ?",
        r"|(?:<\d+>)?(?:[A-Z][a-z]{2} [ \d]\d \d\d:\d\d:\d\d|\d{4}-\d\d-\d\dT\S+) \S+ [^ :]+: ?",
        r"|\d{4}-\d\d-\d\dT\S+ std(?:out|err) [FP] ",
        r"|\d{4}-\d\d-\d\dT\S+ ",
        r"|\[pod/[^\]]+\] ",
        r"|[\w.-]+ +\| )",
    ))
});

/// Largest number of prefixes and wrappers removed from one line.
const DEEPEST: u8 = 3;
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

#[derive(Clone, Debug)]
enum LineFormat {
    Combined,
    Bitly,
    Json,
    W3c,
    Defined(&'static str, Definition),
}

impl LineFormat {
    fn name(&self) -> &'static str {
        match self {
            Self::Combined => LogFormat::Combined.name(),
            Self::Bitly => LogFormat::Bitly.name(),
            Self::Json => "json",
            Self::W3c => "w3c",
            Self::Defined(name, _) => name,
        }
    }
}

/// Parser for the lines of a log.
#[derive(Clone, Debug)]
pub struct LineParser {
    options: ParseOptions,
    /// Formats to try. The one that parsed the latest line comes first.
    formats: Vec<LineFormat>,
    columns: w3c::Columns,
    read: BTreeMap<&'static str, u64>,
    cache: LineCache,
}

impl LineParser {
    /// Makes a parser for `options.definition` or, without it, for `options.format`.
    ///
    /// # Errors
    /// If the definition is invalid.
    pub fn new(options: ParseOptions) -> Result<Self, DefinitionError> {
        let formats = match (&options.definition, options.format) {
            (Some(text), _) => {
                vec![LineFormat::Defined("log-format", Definition::new(text, options.client.as_deref())?)]
            }
            (None, LogFormat::Combined) => vec![LineFormat::Combined],
            (None, LogFormat::Bitly) => vec![LineFormat::Bitly],
            (None, LogFormat::Auto) => {
                let mut formats = vec![LineFormat::Combined, LineFormat::Json, LineFormat::W3c];
                for (name, text) in DEFINITIONS {
                    formats
                        .push(LineFormat::Defined(name, Definition::new(text, options.client.as_deref())?));
                }
                formats
            }
        };
        Ok(Self {
            options,
            formats,
            columns: w3c::Columns::default(),
            read: BTreeMap::new(),
            cache: LineCache::default(),
        })
    }

    /// Parses one line, given without its line feed. See [`parse_line`](super::parse_line).
    ///
    /// # Errors
    /// If the line should have an event, but has none.
    pub fn parse<'a>(&mut self, line: &'a [u8]) -> Result<Option<LogEvent<'a>>, LineFault> {
        let line = without_carriage_return(line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line));
        if is_blank(line) {
            return Ok(None);
        }
        if memchr(b'\r', line).is_some() {
            // Lines that end with a carriage return only, as on old Macs, would be read as one.
            return Err(LineFault::UnmatchedLine);
        }
        if line.starts_with(b"#") && self.formats.iter().any(|form| matches!(form, LineFormat::W3c)) {
            self.columns.read(line, &self.options);
            return Ok(None);
        }
        self.read(line, DEEPEST)
    }

    /// Returns the number of lines by format.
    pub fn formats(&self) -> &BTreeMap<&'static str, u64> {
        &self.read
    }

    fn read<'a>(&mut self, line: &'a [u8], depth: u8) -> Result<Option<LogEvent<'a>>, LineFault> {
        for at in 0..self.formats.len() {
            let hit = match &self.formats[at] {
                LineFormat::Combined => combined::parse(line, &self.options),
                LineFormat::Bitly => {
                    *self.read.entry(LogFormat::Bitly.name()).or_default() += 1;
                    return bitly::parse(line, &self.options);
                }
                LineFormat::W3c => self.columns.parse(line),
                LineFormat::Defined(_, definition) => definition.parse(line),
                LineFormat::Json => match json::parse(line, &self.options) {
                    Ok(JsonLine::Hit(hit)) => Ok(hit),
                    Ok(JsonLine::Line(inner)) if depth > 0 => {
                        let event = self.read(inner.as_bytes(), depth - 1)?;
                        return Ok(event.map(LogEvent::into_owned));
                    }
                    Ok(JsonLine::Line(_)) => Err(LineFault::UnmatchedLine),
                    Err(fault) => Err(fault),
                },
            };
            if !matches!(hit, Err(LineFault::UnmatchedLine)) {
                self.formats[..=at].rotate_right(1);
                *self.read.entry(self.formats[0].name()).or_default() += 1;
                return hit.map(|hit| Some(hit.into_event(&self.options, &mut self.cache)));
            }
        }
        match PREFIX.find(line) {
            Some(prefix) if depth > 0 && self.formats.len() > 1 => {
                self.read(&line[prefix.end()..], depth - 1)
            }
            _ => Err(LineFault::UnmatchedLine),
        }
    }
}

pub(super) fn without_carriage_return(line: &[u8]) -> &[u8] {
    line.strip_suffix(b"\r").unwrap_or(line)
}

pub(super) fn is_blank(line: &[u8]) -> bool {
    // Includes the vertical tab, which `is_ascii_whitespace` leaves out.
    line.iter().all(|byte| matches!(byte, b' ' | b'\t'..=b'\r'))
}

#[cfg(test)]
mod tests;
