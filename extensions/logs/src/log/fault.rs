//! Reasons why a log line is not an event.

use crate::reader::MAX_LINE_BYTES;
use std::fmt;

/// Reason why a line is not an event. Reports count lines by reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum LineFault {
    /// The line is not in the log format. It may be cut off, or in another format.
    UnmatchedLine,
    /// The line's time is invalid.
    BadTime,
    /// The line is not a JSON object, or one of its fields has a wrong type.
    BadJson,
    /// The JSON object has no time or no URL.
    MissingField,
    /// The line is longer than [`MAX_LINE_BYTES`](crate::reader::MAX_LINE_BYTES).
    LineTooLong,
}

impl LineFault {
    /// Every fault, in the order of reports.
    pub const ALL: [Self; 5] =
        [Self::UnmatchedLine, Self::BadTime, Self::BadJson, Self::MissingField, Self::LineTooLong];

    /// Returns the name in reports and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::UnmatchedLine => "unmatched_line",
            Self::BadTime => "bad_time",
            Self::BadJson => "bad_json",
            Self::MissingField => "missing_field",
            Self::LineTooLong => "line_too_long",
        }
    }
}

impl fmt::Display for LineFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnmatchedLine => f.write_str("the line does not match the log format"),
            Self::BadTime => f.write_str("the time is not valid"),
            Self::BadJson => f.write_str("the line is not valid json"),
            Self::MissingField => f.write_str("the time or the url is missing"),
            Self::LineTooLong => write!(f, "the line is longer than {} KiB", MAX_LINE_BYTES >> 10),
        }
    }
}

impl std::error::Error for LineFault {}
