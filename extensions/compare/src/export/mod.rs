//! Exports of other products, as the products deliver them.
//!
//! ```text
//! files.rs ──> records.rs ──> tables.rs ──> columns.rs ──> rows.rs, events.rs
//! texts        lines          one table     their roles    views per day and page
//! ```
//!
//! Invariants:
//! * The rows of an export come from one table and one segment.
//! * A bad line never affects its neighbours.
//! * The views of all rows add up to at most 2^53, and so do the visitors.
//! * Reading takes only the memory that its caller has granted.

mod columns;
mod date;
mod error;
mod events;
mod files;
mod memory;
mod names;
mod number;
mod records;
mod rows;
mod segments;
mod tables;

use columns::Columns;
pub(crate) use columns::Product;
pub use error::ExportError;
pub use jiff::civil::Date;
use jiff::tz::TimeZone;
use memory::Memory;
pub(crate) use rows::RowReader;
use std::borrow::Cow;
use std::fmt;
use tables::Tables;

/// Largest export, in bytes.
pub const MAX_EXPORT_BYTES: usize = 256 << 20;
/// Most lines of a text, without the empty ones.
const MAX_ROWS: usize = 2_000_000;
/// Most views or visitors of a row.
const MAX_COUNT: u64 = 4_000_000_000;
/// Memory of the most tables with the most columns.
const TABLES_BYTES: usize = 24 << 20;
/// Memory of columns for each byte of a small text.
const COLUMN_BYTES: usize = 256;

const _: () = assert!(MAX_COUNT * MAX_ROWS as u64 <= 1 << 53);

/// Table and columns to read, by their names in [`Layout`]. The reader decides about those that are `None`.
#[derive(Clone, Debug, Default)]
pub struct Choice {
    /// Table.
    pub table: Option<String>,
    /// Column of days. The empty name reads the table without days.
    pub date: Option<String>,
    /// Column of pages.
    pub page: Option<String>,
    /// Column of views.
    pub views: Option<String>,
    /// Column of visitors. The empty name reads the table without visitors.
    pub visitors: Option<String>,
    /// Time zone in which the times of single events become days. The default is UTC.
    pub timezone: Option<TimeZone>,
}

/// Tables and columns of an export, and those that were read. Names are unique, and never empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layout {
    /// Tables with pages: files of a ZIP file, blocks of a CSV file, or segments. At most 64.
    pub tables: Vec<String>,
    /// Table that was read. Empty if the question is about the table.
    pub table: String,
    /// Columns of this table. At most 512.
    pub columns: Vec<String>,
    /// Column of days.
    pub date: Option<String>,
    /// Column of pages.
    pub page: Option<String>,
    /// Column of views. `None` in a table with a row per event.
    pub views: Option<String>,
    /// Column of visitors.
    pub visitors: Option<String>,
}

/// Views of a page, as the other product counted them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportRow {
    /// Day in the time zone of the export. `None` if the export has one row for its whole range.
    pub day: Option<Date>,
    /// Path or URL as exported. Empty for views without a page, such as those of `(other)`.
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
    /// Origin of the rows. Empty for rows from an API.
    pub layout: Layout,
    /// Rows. Several may have the same day and page.
    pub rows: Vec<ExportRow>,
    /// First and last day of an export without days, if it names them.
    pub range: Option<(Date, Date)>,
    /// The first bad lines.
    pub problems: Vec<Problem>,
    /// Number of bad lines.
    pub bad_lines: u64,
}

impl Export {
    /// Reads one table of an export in any of the known forms.
    ///
    /// # Errors
    /// If it has no usable row, or if the table or a column must be chosen. Single bad lines are listed in `problems`.
    pub fn read(bytes: &[u8], choice: &Choice) -> Result<Self, ExportError> {
        Self::read_within(bytes, choice, &mut |_| true)
    }

    /// Does the same, and calls `reserve` with the number of further bytes before it takes them.
    ///
    /// # Errors
    /// Also if `reserve` returns false.
    pub(crate) fn read_within(
        bytes: &[u8],
        choice: &Choice,
        reserve: &mut dyn FnMut(usize) -> bool,
    ) -> Result<Self, ExportError> {
        let mut memory = Memory::new(reserve);
        let files = files::list(bytes)?;
        let mut tables = Tables::default();
        let mut tables_bytes = 0;
        // Only one file at a time is unpacked, so the chosen one is unpacked twice.
        for (index, file) in files.iter().enumerate() {
            memory.need(tables_bytes + file.copied_bytes())?;
            let text = file.text()?;
            tables_bytes = TABLES_BYTES.min(tables_bytes + text.len() * COLUMN_BYTES);
            memory.need(tables_bytes + file.copied_bytes())?;
            tables.add_file(index, &file.name, &text)?;
        }
        let mut layout = Layout::default();
        let table = tables.choose(choice, &mut layout)?;
        let columns = Columns::choose(&table, choice, &mut layout)?;
        let text = files[table.file].text()?;
        let copied_bytes = if let Cow::Owned(copy) = &text { copy.capacity() } else { 0 };
        let mut need = |bytes| memory.need(copied_bytes + bytes);
        let export = match columns {
            Columns::Counts(columns) => rows::read(&text, &table, columns, &mut need)?,
            Columns::Events(columns) => {
                need(text.len() + table.rows * events::EVENT_BYTES)?;
                events::read(&text, &table, columns, choice.timezone.as_ref())?
            }
        };
        Ok(Self { layout, range: table.range, ..export })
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

    /// Checks that the export has a row per day and page.
    ///
    /// # Errors
    /// If it has no days. The message says how the product exports them.
    pub fn require_days(&self) -> Result<(), ExportError> {
        if self.is_daily() {
            return Ok(());
        }
        let columns = error::list(&self.layout.columns);
        Err(ExportError::NoDays { columns, remedy: Product::remedy_for_days(self.product) })
    }
}

#[cfg(test)]
mod tests;
