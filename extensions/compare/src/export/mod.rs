//! Exports of other products.
//!
//! A table begins at the first line that names a page and its views, so titles and comments above it do not matter. A bad line never affects
//! its neighbours.

mod columns;
mod date;
mod number;

use columns::{Columns, Product};
use csv::{ByteRecord, ReaderBuilder, StringRecord};
use date::DateOrder;
pub use jiff::civil::Date;
use std::fmt;

/// Largest export, in bytes.
pub const MAX_EXPORT_BYTES: usize = 256 << 20;
const MAX_ROWS: usize = 2_000_000;
/// Bad lines that are listed. Others are only counted.
const MAX_PROBLEMS: usize = 50;
/// Characters that separate fields, the most common first.
const DELIMITERS: [u8; 4] = *b",;\t|";
/// Pages under which products put the sum of a column.
const SUMS: [&str; 7] = ["total", "totals", "grand total", "sum", "gesamt", "gesamtsumme", "summe"];
/// Pages under which products put views of several pages.
const COLLECTIVE: [&str; 4] = ["(other)", "(not set)", "(none)", "others"];

/// Views of a page, as the other product counted them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportRow {
    /// Day in the time zone of the export. `None` if the export has one row for its whole range.
    pub day: Option<Date>,
    /// Path or URL as exported.
    pub page: String,
    /// Views.
    pub views: u64,
    /// Visitors, if the export has them.
    pub visitors: Option<u64>,
}

/// Line that is not used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Number of the line, from 1.
    pub line: u64,
    /// Reason, with the remedy.
    pub reason: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.reason)
    }
}

/// Rows of an export.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Export {
    /// Name of the product that has such exports, or `CSV`.
    pub product: &'static str,
    /// Rows in the order of the export.
    pub rows: Vec<ExportRow>,
    /// First and last day of an export without days, if it names them.
    pub range: Option<(Date, Date)>,
    /// The first bad lines.
    pub problems: Vec<Problem>,
    /// Number of bad lines.
    pub bad_lines: u64,
}

/// Error of an export without any usable row.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExportError {
    /// Export a shorter range.
    #[error("the export has more than {} MiB: export fewer days at once", MAX_EXPORT_BYTES >> 20)]
    TooLarge,
    /// Export a shorter range.
    #[error("the export has more than {MAX_ROWS} rows: export fewer days at once")]
    TooManyRows,
    /// Save the file again in UTF-8.
    #[error("the export is not text in UTF-8, or in UTF-16 with a byte order mark: save it as \"CSV UTF-8\"")]
    Encoding,
    /// Export the report on pages, or name the columns.
    #[error(
        "no line names the columns of a table of pages: export the report on pages, or write a CSV file whose first line is \
         date,page,views,visitors"
    )]
    NoTable,
    /// Correct the lines.
    #[error("the export has no usable row{}", .0.as_ref().map_or_else(String::new, |problem| format!(": {problem}")))]
    NoRows(Option<Problem>),
}

impl Export {
    /// Reads an export in any of the known forms.
    ///
    /// # Errors
    /// If it has no usable row. Single bad lines are listed in `problems`.
    pub fn read(bytes: &[u8]) -> Result<Self, ExportError> {
        if bytes.len() > MAX_EXPORT_BYTES {
            return Err(ExportError::TooLarge);
        }
        // A byte order mark selects UTF-16.
        let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
        // Without the mark, one of the two bytes of the first letter is zero.
        if is_malformed || text.bytes().take(2).any(|byte| byte == 0) {
            return Err(ExportError::Encoding);
        }
        // Some spreadsheets end lines with a carriage return only.
        let text =
            if text.contains('\r') { text.replace("\r\n", "\n").replace('\r', "\n").into() } else { text };
        let has_table = |&delimiter: &u8| {
            let mut records = records(&text, delimiter);
            records.any(|(_, record)| Columns::from_header(&record).is_some())
        };
        let delimiter = DELIMITERS.into_iter().find(has_table).ok_or(ExportError::NoTable)?;
        let order = DateOrder::of(dates(&text, delimiter).iter().map(String::as_str));
        let mut reader =
            TableReader { delimiter, order, columns: None, start: None, export: Self::default() };
        for (line, record) in records(&text, delimiter) {
            reader.read(line, &record)?;
        }
        reader.finish()
    }

    /// Returns the first and the last day.
    pub fn days(&self) -> Option<(Date, Date)> {
        let days = || self.rows.iter().filter_map(|row| row.day);
        days().min().zip(days().max()).or(self.range)
    }

    /// Reports if the export has a row per day and page.
    pub fn is_daily(&self) -> bool {
        self.rows.iter().any(|row| row.day.is_some())
    }
}

/// Returns the records of a text with the numbers of their lines.
fn records(text: &str, delimiter: u8) -> impl Iterator<Item = (u64, StringRecord)> {
    let mut builder = ReaderBuilder::new();
    builder.delimiter(delimiter).flexible(true).has_headers(false);
    let records = builder.from_reader(text.as_bytes()).into_byte_records();
    // Reading from memory cannot fail, and the text is valid UTF-8.
    records.filter_map(Result::ok).map(|record: ByteRecord| {
        let line = record.position().map_or(0, csv::Position::line);
        (line, StringRecord::from_byte_record_lossy(record))
    })
}

/// Returns the texts in the column of dates.
fn dates(text: &str, delimiter: u8) -> Vec<String> {
    let mut column = None;
    let mut dates: Vec<String> = Vec::new();
    for (_, record) in records(text, delimiter) {
        match (Columns::from_header(&record), column) {
            (Some(columns), _) => column = columns.date,
            (None, Some(at)) => {
                let date = record.get(at).filter(|&date| dates.last().is_none_or(|last| last != date));
                dates.extend(date.map(str::to_owned));
            }
            (None, None) => {}
        }
    }
    dates
}

pub(crate) struct TableReader {
    delimiter: u8,
    order: DateOrder,
    columns: Option<Columns>,
    /// First day according to a comment.
    start: Option<Date>,
    export: Export,
}

impl TableReader {
    /// Reads records that come from an API, with these columns.
    pub(crate) fn of_api(product: &'static str, header: &StringRecord) -> Self {
        let export = Export { product, ..Export::default() };
        let columns = Columns::from_header(header);
        Self { delimiter: b',', order: DateOrder::Unknown, columns, start: None, export }
    }

    pub(crate) fn finish(self) -> Result<Export, ExportError> {
        match self.export {
            export if export.rows.is_empty() => Err(ExportError::NoRows(export.problems.into_iter().next())),
            export => Ok(export),
        }
    }

    pub(crate) fn read(&mut self, line: u64, record: &StringRecord) -> Result<(), ExportError> {
        if let Some(comment) = comment(record) {
            self.columns = None;
            self.read_range(comment);
            return Ok(());
        }
        if let Some(columns) = Columns::from_header(record) {
            self.export.product = match (columns.product, self.start) {
                (Product::Plain, Some(_)) => Product::GoogleAnalytics.name(),
                (product, _) => product.name(),
            };
            self.columns = Some(columns);
            return Ok(());
        }
        if columns::is_other_header(record) {
            self.columns = None;
        }
        let Some(columns) = &self.columns else { return Ok(()) };
        if record.iter().all(|field| field.trim().is_empty()) {
            return Ok(());
        }
        // Universal Analytics gives its totals no label.
        let mut labels = columns.date.into_iter().chain([columns.page]).filter_map(|at| record.get(at));
        if self.start.is_some() && labels.all(|label| label.trim().is_empty()) {
            return Ok(());
        }
        match row(record, columns, self.order, self.delimiter) {
            Ok(None) => {}
            Ok(Some(_)) if self.export.rows.len() >= MAX_ROWS => return Err(ExportError::TooManyRows),
            Ok(Some(row)) => self.export.rows.push(row),
            Err(reason) => {
                self.export.bad_lines += 1;
                if self.export.problems.len() < MAX_PROBLEMS {
                    self.export.problems.push(Problem { line, reason });
                }
            }
        }
        Ok(())
    }

    /// Reads the range that Google Analytics writes into comments.
    fn read_range(&mut self, comment: &str) {
        if let Some((first, last)) = comment.split_once('-')
            && let [Ok(first), Ok(last)] = [first, last].map(|day| date::parse(day, DateOrder::Unknown))
        {
            self.start = Some(first);
            self.export.range = Some((first, last));
        }
        let Some((name, value)) = comment.split_once(':') else { return };
        let Ok(day) = date::parse(value.trim(), DateOrder::Unknown) else { return };
        match name.trim().to_lowercase().as_str() {
            "start date" | "startdatum" => self.start = Some(day),
            "end date" | "enddatum" => self.export.range = self.start.map(|start| (start, day)),
            _ => {}
        }
    }
}

/// Returns the text of a comment. A page that begins with `#` has no space after it.
fn comment(record: &StringRecord) -> Option<&str> {
    let rest = record.get(0)?.trim().strip_prefix('#')?;
    (rest.is_empty() || rest.starts_with([' ', '-', '#'])).then_some(rest)
}

/// Reads a row; `None` for a sum of others.
fn row(
    record: &StringRecord,
    columns: &Columns,
    order: DateOrder,
    delimiter: u8,
) -> Result<Option<ExportRow>, String> {
    let field = |at: usize| record.get(at).map(str::trim).unwrap_or_default();
    // The label of a sum may be in the first column instead.
    let label = if field(columns.page).is_empty() { field(0) } else { field(columns.page) };
    if SUMS.contains(&label.to_lowercase().as_str()) || record.iter().any(|field| field == "Grand total") {
        return Ok(None);
    }
    let page = columns.page(record)?;
    if COLLECTIVE.contains(&label.to_lowercase().as_str()) {
        return Err(format!("{label:?} has views of several pages: export fewer days at once"));
    }
    let day = columns.date.map(|at| date::parse(field(at), order)).transpose()?;
    let number = |at: usize| number::parse(field(at), delimiter);
    let views = number(columns.views).map_err(|error| format!("views: {error}"))?;
    let visitors = columns.visitors.filter(|&at| !field(at).is_empty()).map(number).transpose();
    let visitors = visitors.map_err(|error| format!("visitors: {error}"))?;
    Ok(Some(ExportRow { day, page, views, visitors }))
}

#[cfg(test)]
mod tests;
