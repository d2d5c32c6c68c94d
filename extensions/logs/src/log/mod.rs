//! Parses log lines into events.
//!
//! Invariants:
//! * Every line is an event, a skip or a fault; no input panics.
//! * Bytes are passed on unchanged. A line that is not UTF-8 still becomes an event, and the node that receives it rejects it by name
//!   (`invalid_utf8`), so that receipts show it.
//! * The same line yields the same event everywhere: parsers use neither the clock nor random numbers.

mod bitly;
mod cache;
mod client;
mod combined;
mod definition;
mod event;
mod fault;
mod hit;
mod hosts;
mod json;
mod names;
mod options;
mod parser;
mod time;
mod w3c;
mod web;

pub use definition::{Definition, DefinitionError};
pub use event::LogEvent;
pub use fault::LineFault;
pub use hosts::LogHosts;
pub use options::{Countries, LogFormat, ParseOptions};
pub use parser::LineParser;

use parser::{is_blank, without_carriage_return};

/// Parses one line, given without its line feed.
///
/// `None` means that the line is valid but has no event: it is blank, or a heartbeat of the bitly feed. A fault means that the line should
/// have had an event.
pub fn parse_line<'a>(line: &'a [u8], options: &ParseOptions) -> Result<Option<LogEvent<'a>>, LineFault> {
    let line = without_carriage_return(line);
    if is_blank(line) {
        return Ok(None);
    }
    match options.format {
        LogFormat::Combined => {
            Ok(Some(combined::parse(line, options)?.into_event(options, &mut cache::LineCache::default())))
        }
        LogFormat::Bitly => bitly::parse(line, options),
        LogFormat::Auto => match LineParser::new(options.clone()) {
            Ok(mut parser) => parser.parse(line),
            Err(_) => Err(LineFault::UnmatchedLine),
        },
    }
}

/// Returns the time of a line in milliseconds since the Unix epoch, or `None` if [`parse_line`] finds no event.
///
/// It is cheaper than [`parse_line`], for a first pass over a whole log.
pub fn line_time_ms(line: &[u8], format: LogFormat) -> Option<i64> {
    let line = without_carriage_return(line);
    match format {
        LogFormat::Combined => combined::time_ms(line),
        LogFormat::Bitly => bitly::time_ms(line),
        LogFormat::Auto => {
            let options = ParseOptions::new(format, "");
            parse_line(line, &options).ok().flatten().map(|event| event.time_ms)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    #[test]
    fn blank_lines_are_skipped_in_both_formats() {
        for format in [LogFormat::Combined, LogFormat::Bitly] {
            let options = ParseOptions::new(format, "example.com");
            for line in ["", "\r", "  \t", "\x0b\x0c \r"] {
                assert_eq!(parse_line(line.as_bytes(), &options), Ok(None));
                assert_eq!(line_time_ms(line.as_bytes(), format), None);
            }
        }
    }

    #[test]
    fn a_format_is_read_by_the_name_it_prints() {
        for format in [LogFormat::Combined, LogFormat::Bitly] {
            assert_eq!(format.to_string().parse(), Ok(format));
        }
        assert!("clf".parse::<LogFormat>().is_err());
    }

    #[test]
    fn fault_names_are_distinct_and_each_has_a_message() {
        let names: std::collections::HashSet<_> = LineFault::ALL.iter().map(|fault| fault.name()).collect();
        assert_eq!(names.len(), LineFault::ALL.len());
        assert!(LineFault::ALL.iter().all(|fault| fault.to_string().starts_with("the ")));
    }

    #[test]
    fn an_event_is_converted_with_all_its_fields() {
        let options = ParseOptions::new(LogFormat::Combined, "example.com");
        let line = br#"192.0.2.1 - - [12/Mar/2024:10:00:00 +0000] "GET /a HTTP/1.1" 200 5 "-" "Firefox/128.0" 0.002"#;
        let parsed = parse_line(line, &options).unwrap().unwrap();
        let event = parsed.to_event(&Bytes::from_static(b"example.com"));
        assert_eq!(event.site, "example.com");
        assert_eq!(event.url, "/a");
        assert_eq!(event.kind, "view");
        assert_eq!(event.time_ms, 1_710_237_600_000);
        assert_eq!(event.visitor_hash, parsed.visitor_hash);
        assert_eq!(event.dimensions.len(), parsed.dimensions.len());
        assert!(event.dimensions.iter().any(|entry| entry.key == "status" && entry.value == "2xx"));
        assert!(event.values.iter().any(|entry| entry.key == "load_ms" && entry.value == 2));
    }
}
