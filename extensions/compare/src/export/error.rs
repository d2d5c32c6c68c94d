//! Refusals of a whole export. Each names what was found, and how to get a file that works.

use super::files::MAX_UNPACKED_BYTES;
use super::tables::MAX_TABLES;
use super::{Layout, MAX_COUNT, MAX_EXPORT_BYTES, MAX_ROWS, Problem};

/// Most letters of a name or a value in a message or a layout.
const NAME_CHARS: usize = 80;
/// Most names in a message.
const LISTED_NAMES: usize = 12;

/// Reason for which an export gives no rows.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExportError {
    /// Export a shorter range.
    #[error("the export has more than {} MiB: export fewer days at once", MAX_EXPORT_BYTES >> 20)]
    TooLarge,
    /// Export a shorter range.
    #[error(
        "the ZIP file holds a file of more than {} MiB, or more than {} MiB in all: export fewer days at once, or give only the \
         file of pages",
        MAX_UNPACKED_BYTES >> 20,
        MAX_EXPORT_BYTES >> 20
    )]
    TooLargeUnpacked,
    /// Export a shorter range.
    #[error("the export has more than {MAX_ROWS} rows: export fewer days at once")]
    TooManyRows,
    /// Export a shorter range.
    #[error(
        "the export needs more memory than this site may use: export fewer days at once, or raise memory_budget"
    )]
    Memory,
    /// Export less.
    #[error(
        "the export has more than {MAX_TABLES} files, tables or segments: export only the pages, for all users"
    )]
    TooManyTables,
    /// Correct the line.
    #[error(
        "line {line}: {field}: {value:?} is more than {MAX_COUNT}: correct the number, or choose another column"
    )]
    AbsurdCount {
        /// Number of the line.
        line: u64,
        /// `views` or `visitors`.
        field: &'static str,
        /// Beginning of the number.
        value: String,
    },
    /// Keep one of the tables.
    #[error(
        "line {line} begins a second table, which repeats pages and days of the first: remove one of them, or write a title above \
         each"
    )]
    RepeatedTable {
        /// Line of the second header.
        line: u64,
    },
    /// Save the file again in UTF-8.
    #[error("the export is not text in UTF-8, or in UTF-16 with a byte order mark: save it as \"CSV UTF-8\"")]
    Encoding,
    /// Follow the remedy.
    #[error("the file is {found}: {remedy}")]
    WrongFile {
        /// Kind of the file, with its article.
        found: &'static str,
        /// Way to a file that works.
        remedy: &'static str,
    },
    /// Export the report on pages.
    #[error(
        "the export has no table with the paths of pages and their views ({found}): export the report on pages as CSV, or write a \
         CSV file whose first line is date,page,views,visitors"
    )]
    NoTable {
        /// Files, columns, or the first line.
        found: String,
    },
    /// Read again with a [`Choice`](super::Choice).
    #[error("{question}")]
    Ambiguous {
        /// Request with the candidates, like `choose the column of views: A, B`.
        question: String,
        /// Tables and columns, as far as they are known.
        layout: Box<Layout>,
    },
    /// Follow the remedy. Only [`require_days`](super::Export::require_days) returns this.
    #[error("the export has no column of days (its columns are {columns}): {remedy}")]
    NoDays {
        /// Names of the columns.
        columns: String,
        /// Way to an export with days.
        remedy: &'static str,
    },
    /// Correct the lines.
    #[error("the export has no usable row: {}", .0.as_ref().map_or_else(|| "export days with page views".to_owned(), Problem::to_string))]
    NoRows(Option<Problem>),
}

impl ExportError {
    /// Asks for a `subject`, like `table`. `unknown` is a chosen name that the export does not have.
    pub(super) fn question(
        subject: &str,
        unknown: Option<&str>,
        candidates: &[String],
        layout: &Layout,
    ) -> Self {
        let cause =
            unknown.map(|name| format!("the export has no {:?}; ", shorten(name))).unwrap_or_default();
        let question = format!("{cause}choose the {subject}: {}", list(candidates));
        Self::Ambiguous { question, layout: Box::new(layout.clone()) }
    }
}

/// Returns the beginning of a text, on one line.
pub(super) fn shorten(text: &str) -> String {
    let mut letters = text.trim().chars().map(|letter| if letter.is_control() { ' ' } else { letter });
    let mut short: String = letters.by_ref().take(NAME_CHARS).collect();
    short.extend(letters.next().map(|_| '…'));
    short
}

/// Returns the first names, with commas.
pub(super) fn list(names: &[String]) -> String {
    let listed = names[..names.len().min(LISTED_NAMES)].join(", ");
    match names.len().saturating_sub(LISTED_NAMES) {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}
