//! Rows of a table with the views of pages.

use super::columns::{CountColumns, Product, is_address, is_placeholder};
use super::date::{self, DateOrder};
use super::error::shorten;
use super::tables::Table;
use super::{Date, Export, ExportError, ExportRow, MAX_COUNT, MAX_ROWS, Problem, names, number};
use csv::StringRecord;
use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};

/// Bad lines that are listed. Others are only counted.
const MAX_PROBLEMS: usize = 50;
/// Days with a sum that fit into the reader's buffer: those of 27 years.
const MAX_SUMS: usize = 10_000;
/// Memory for each row in a set of hashes, which may be less than half full.
const HASH_BYTES: usize = 21;

/// Reads the rows of a table that belong to its segment. `need` gets their memory so far.
pub(super) fn read(
    text: &str,
    table: &Table,
    columns: CountColumns,
    need: &mut dyn FnMut(usize) -> Result<(), ExportError>,
) -> Result<Export, ExportError> {
    let mut bytes = table.rows * size_of::<ExportRow>();
    need(bytes)?;
    let order = columns.date.map_or(DateOrder::Unknown, |at| table.date_order(text, at));
    let export = Export { rows: Vec::with_capacity(table.rows), ..Export::new(columns.product) };
    let mut reader = RowReader {
        columns,
        width: table.header.len(),
        delimiter: table.delimiter,
        order,
        first_word: None,
        export,
    };
    let mut parts = Parts::default();
    let mut records = table.records(text);
    while let Some(record) = records.next() {
        if record.comment().is_some() {
            continue;
        }
        if let Some(flaw) = record.flaw {
            reader.export.add_problem(record.line(), flaw.to_owned());
            continue;
        }
        if record.fields == table.header {
            if parts.earlier.is_empty() && !reader.export.rows.is_empty() {
                bytes += table.rows * HASH_BYTES;
                need(bytes)?;
            }
            parts.begin(record.line(), &reader.export.rows, table.rows)?;
            continue;
        }
        let rows_before = reader.export.rows.len();
        match table.segment.as_ref().map(|wanted| (wanted, table.segment_in(&record.fields))) {
            Some((_, segment)) if segment.is_empty() && !reader.is_sum(&record.fields) => {
                reader.export.add_problem(record.line(), "the segment is missing: write its name".to_owned());
            }
            Some((wanted, segment)) if segment != *wanted => {}
            _ => reader.read(record.line(), &record.fields)?,
        }
        if let Some(row) = reader.export.rows.get(rows_before) {
            bytes += row.page.len().next_multiple_of(8);
            need(bytes)?;
        }
    }
    parts.check(&reader.export.rows)?;
    reader.finish()
}

/// Parts of a table that repeats its header. Parts with the same page and day are two tables, which must not be added up.
#[derive(Default)]
struct Parts {
    /// Hashes of the pages and days of earlier parts.
    earlier: HashSet<u64>,
    hasher: RandomState,
    /// Header of the current part.
    line: u64,
    first_row: usize,
}

impl Parts {
    fn begin(&mut self, line: u64, rows: &[ExportRow], all_rows: usize) -> Result<(), ExportError> {
        self.check(rows)?;
        // Growing would hold two tables of hashes at once.
        if self.earlier.is_empty() && !rows.is_empty() {
            self.earlier.reserve(all_rows);
        }
        for row in &rows[self.first_row..] {
            self.earlier.insert(self.hasher.hash_one((row.day, &row.page)));
        }
        self.line = line;
        self.first_row = rows.len();
        Ok(())
    }

    fn check(&self, rows: &[ExportRow]) -> Result<(), ExportError> {
        let mut hashes = rows[self.first_row..].iter().map(|row| self.hasher.hash_one((row.day, &row.page)));
        if !self.earlier.is_empty() && hashes.any(|hash| self.earlier.contains(&hash)) {
            return Err(ExportError::RepeatedTable { line: self.line });
        }
        Ok(())
    }
}

/// Turns records into the rows of an export.
pub(crate) struct RowReader {
    columns: CountColumns,
    /// Number of fields in the header.
    width: usize,
    delimiter: u8,
    order: DateOrder,
    /// First page that is not an address, with its line.
    first_word: Option<(u64, String)>,
    export: Export,
}

impl RowReader {
    /// Reads records of an API, with the fields day, host, page, views and visitors.
    pub(crate) fn for_api(product: Product) -> Self {
        let label = (product == Product::Matomo).then_some(2);
        let columns = CountColumns {
            product,
            date: Some(0),
            host: Some(1),
            page: 2,
            label,
            views: 3,
            visitors: Some(4),
        };
        Self {
            columns,
            width: 5,
            delimiter: b',',
            order: DateOrder::Unknown,
            first_word: None,
            export: Export::new(product),
        }
    }

    pub(crate) fn read(&mut self, line: u64, fields: &StringRecord) -> Result<(), ExportError> {
        if self.is_sum(fields) {
            return Ok(());
        }
        let row = match self.row(fields) {
            Ok(row) => row,
            Err(reason) => {
                self.export.add_problem(line, reason);
                return Ok(());
            }
        };
        for (name, count, at) in [
            ("views", Some(row.views), Some(self.columns.views)),
            ("visitors", row.visitors, self.columns.visitors),
        ] {
            if count > Some(MAX_COUNT) {
                return Err(ExportError::AbsurdCount {
                    line,
                    field: name,
                    value: shorten(field(fields, at)),
                });
            }
        }
        if self.export.rows.len() == MAX_ROWS {
            return Err(ExportError::TooManyRows);
        }
        if self.first_word.is_none() && is_word(&row) {
            self.first_word = Some((line, row.page.clone()));
        }
        self.export.rows.push(row);
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<Export, ExportError> {
        if let Some((line, word)) =
            self.first_word.take_if(|(_, word)| is_sum_of_each_day(&self.export.rows, word))
        {
            self.export.rows.retain(|row| row.page != word);
            let reason = format!(
                "{:?} has the views of all other rows, so it is read as their sum: if it is a page, write its path",
                shorten(&word)
            );
            self.export.add_problem(line, reason);
        }
        self.export.finish()
    }

    fn is_sum(&self, fields: &StringRecord) -> bool {
        let page = field(fields, Some(self.columns.page));
        if is_address(page) {
            return false;
        }
        let day = field(fields, self.columns.date);
        // Google Analytics gives its totals no label, or one after the last column.
        if page.is_empty() && day.is_empty() && self.columns.product == Product::GoogleAnalytics {
            return true;
        }
        names::is_sum(page) || page.is_empty() && fields.iter().any(names::is_sum)
    }

    fn row(&self, fields: &StringRecord) -> Result<ExportRow, String> {
        let columns = &self.columns;
        // Further numbers show that a delimiter inside a field has moved the columns.
        if fields.iter().skip(self.width).any(|extra| extra.starts_with(|first: char| first.is_ascii_digit()))
        {
            return Err(format!(
                "the line has {} fields, and the header {}: put quotation marks around a field with {:?}",
                fields.len(),
                self.width,
                char::from(self.delimiter)
            ));
        }
        let page = self.page(fields)?;
        let day = columns.date.map(|at| date::parse(field(fields, Some(at)), self.order)).transpose()?;
        let views = number::parse(field(fields, Some(columns.views)), self.delimiter);
        let views = views.map_err(|error| format!("views: {error}"))?;
        let visitors = match field(fields, columns.visitors) {
            "" => None,
            text => Some(number::parse(text, self.delimiter).map_err(|error| format!("visitors: {error}"))?),
        };
        Ok(ExportRow { day, page, views, visitors })
    }

    /// Returns the address of a row, or an empty one for views without a page.
    fn page(&self, fields: &StringRecord) -> Result<String, String> {
        let columns = &self.columns;
        let address = field(fields, Some(columns.page));
        let page = if address.is_empty() { field(fields, columns.label) } else { address };
        let is_label = columns.label.is_some_and(|label| address.is_empty() || label == columns.page);
        // Matomo folds the pages beyond its limit into `/news/ - Others`, and has `Page URL not defined`.
        let is_folded = page.rsplit_once(" - ").is_some_and(|(folder, word)| {
            let is_folder = folder.ends_with('/');
            if is_label {
                is_folder || address.is_empty() || names::is_others(word)
            } else {
                is_folder && names::is_others(word)
            }
        });
        let is_undefined = is_label && !is_address(page) && page.contains("URL") && page.contains(' ');
        if is_folded || is_undefined || is_placeholder(page) || names::is_others(page) {
            return Ok(String::new());
        }
        if page.is_empty() {
            // Without a day, or in a table that a person wrote, such a line may be a sum.
            if matches!(columns.product, Product::Plain | Product::Matomo) || columns.date.is_none() {
                return Err(
                    "the page is missing: write its path, or (other) for views without a page".to_owned()
                );
            }
        } else if is_label && !page.starts_with('/') && !page.contains("://") {
            return Err(format!("{:?} is a folder or no page: export the flat report", shorten(page)));
        }
        Ok(with_host(field(fields, columns.host), page))
    }
}

fn is_word(row: &ExportRow) -> bool {
    !row.page.is_empty() && !is_address(&row.page)
}

/// Returns true for a sum in an unknown language: the only word among addresses, with as many views on each of its days as they have.
fn is_sum_of_each_day(rows: &[ExportRow], word: &str) -> bool {
    let mut surplus: HashMap<Option<Date>, i64> = HashMap::new();
    for row in rows.iter().filter(|row| is_word(row)) {
        if row.page != word || surplus.len() == MAX_SUMS {
            return false;
        }
        *surplus.entry(row.day).or_default() += row.views.cast_signed();
    }
    for row in rows.iter().filter(|row| !is_word(row)) {
        surplus.entry(row.day).and_modify(|views| *views -= row.views.cast_signed());
    }
    rows.len() > 2 && surplus.values().all(|&views| views == 0)
}

impl Export {
    pub(super) fn new(product: Product) -> Self {
        Self { product: product.name(), ..Self::default() }
    }

    pub(super) fn add_problem(&mut self, line: u64, reason: String) {
        self.bad_lines += 1;
        if self.problems.len() < MAX_PROBLEMS {
            self.problems.push(Problem { line, reason });
        }
    }

    pub(super) fn finish(self) -> Result<Self, ExportError> {
        if self.rows.is_empty() {
            Err(ExportError::NoRows(self.problems.into_iter().next()))
        } else {
            Ok(self)
        }
    }
}

/// Returns a field, or an empty one if the table or the line lacks its column.
pub(super) fn field(fields: &StringRecord, at: Option<usize>) -> &str {
    at.and_then(|at| fields.get(at)).unwrap_or_default()
}

pub(super) fn with_host(host: &str, page: &str) -> String {
    if host.contains('.') && page.starts_with('/') {
        ["https://", host, page].concat()
    } else {
        page.to_owned()
    }
}
