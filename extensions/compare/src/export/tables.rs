//! Tables of a text, and the choice of one.
//!
//! A table begins at a header: a line with names and no values. The comments and titles above it give its name and its range. A column of
//! segments divides a table into one for each segment, because segments count the same views.

use super::columns::{Column, Fit, is_address, matching};
use super::date::{self, DateOrder};
use super::error::{list, shorten};
use super::names::{self, Role};
use super::records::{Position, Record, Records};
use super::segments::{self, FewWords};
use super::{Choice, Date, ExportError, Layout, files};
use csv::StringRecord;
use std::collections::HashSet;

pub(super) const MAX_TABLES: usize = 64;
/// Most headers of a text, also of tables without pages. A scheduled report of Matomo has about 60.
const MAX_HEADERS: usize = 500;
/// Rows of a table whose content decides about its columns.
const SAMPLE_ROWS: usize = 500;
/// Beginning of a text that decides about its delimiter.
const SAMPLE_BYTES: usize = 64 << 10;
/// Characters that separate fields. The last of equally good ones is used.
const DELIMITERS: [u8; 4] = *b"|\t;,";

#[derive(Debug, Default)]
pub(super) struct Table {
    /// Index of the file in the export.
    pub(super) file: usize,
    pub(super) delimiter: u8,
    pub(super) header: StringRecord,
    pub(super) columns: Vec<Column>,
    /// First and last day according to comments.
    pub(super) range: Option<(Date, Date)>,
    /// Number of records, with those of other segments.
    pub(super) rows: usize,
    /// Segment whose rows belong to the table, in the form of [`Table::segment_in`].
    pub(super) segment: Option<String>,
    segment_columns: Vec<usize>,
    title: Option<String>,
    /// Beginning of the header.
    start: Position,
    end_offset: usize,
}

impl Table {
    /// Returns the header and the records below it.
    pub(super) fn records<'a>(&self, text: &'a str) -> Records<'a> {
        Records::new(&text[..self.end_offset], self.delimiter, self.start)
    }

    pub(super) fn is_row(&self, record: &Record) -> bool {
        record.flaw.is_none() && record.comment().is_none() && record.fields != self.header
    }

    pub(super) fn segment_in(&self, fields: &StringRecord) -> String {
        let values = self.segment_columns.iter().filter_map(|&at| fields.get(at));
        values.filter(|value| !value.is_empty()).collect::<Vec<&str>>().join(", ")
    }

    /// Returns the order of day and month that the dates in a column prove.
    pub(super) fn date_order(&self, text: &str, column: usize) -> DateOrder {
        let mut proof = date::OrderProof::default();
        if self.columns[column].has_slashes {
            let mut records = self.records(text);
            while let Some(record) = records.next() {
                proof.add(record.fields.get(column).unwrap_or_default());
            }
        }
        proof.order()
    }

    fn has_known_name(&self) -> bool {
        self.columns.iter().any(|column| column.hint.is_some())
    }

    /// Returns the segments in the order of their first rows; none if the table has no column of segments.
    fn segments(&self, text: &str) -> Result<Vec<String>, ExportError> {
        let mut segments = Vec::new();
        if self.segment_columns.is_empty() {
            return Ok(segments);
        }
        let mut records = self.records(text);
        while let Some(record) = records.next() {
            if !self.is_row(record) {
                continue;
            }
            let segment = self.segment_in(&record.fields);
            if segment.is_empty() || names::is_sum(&segment) || segments.contains(&segment) {
                continue;
            }
            if segments.len() == MAX_TABLES {
                return Err(ExportError::TooManyTables);
            }
            segments.push(segment);
        }
        Ok(segments)
    }

    fn line(&self) -> u64 {
        self.start.lines_before + 1
    }

    /// Returns the ways to read the table: as a whole, or one segment.
    fn candidates(&self, text: &str) -> Result<Vec<Candidate>, ExportError> {
        let title = self.title.clone().unwrap_or_else(|| format!("table at line {}", self.line()));
        let whole = Candidate {
            is_for_all_users: names::is_all_users(&title),
            name: title,
            table: 0,
            segment: None,
            segment_columns: self.segment_columns.clone(),
            fit: Fit::new(&self.columns),
        };
        let mut candidates = Vec::new();
        for segment in self.segments(text)? {
            let is_for_all_users = names::is_all_users(&segment);
            candidates.push(Candidate {
                name: shorten(&segment),
                segment: Some(segment),
                is_for_all_users,
                ..whole.clone()
            });
        }
        if !candidates.is_empty() {
            return Ok(candidates);
        }
        let doubtful = segments::doubtful_columns(self, text);
        if doubtful.is_empty() {
            return Ok(vec![whole]);
        }
        let prefix = self.title.as_ref().map(|title| format!("{title}: ")).unwrap_or_default();
        for few in &doubtful {
            for word in few.words.iter().filter(|word| !word.is_empty()) {
                let name = format!("{prefix}{}", shorten(word));
                candidates.push(Candidate {
                    name,
                    segment: Some(word.clone()),
                    segment_columns: vec![few.column],
                    ..whole.clone()
                });
            }
        }
        if !doubtful.iter().any(FewWords::has_total) {
            let columns = Vec::from_iter(doubtful.iter().map(|few| self.columns[few.column].name.clone()));
            candidates.push(Candidate { name: format!("{prefix}sum over {}", list(&columns)), ..whole });
        }
        Ok(candidates)
    }
}

/// Table or segment that the user may choose.
#[derive(Clone)]
struct Candidate {
    name: String,
    /// Index in [`Tables::tables`].
    table: usize,
    segment: Option<String>,
    segment_columns: Vec<usize>,
    fit: Option<Fit>,
    is_for_all_users: bool,
}

/// Tables with pages in the files of an export.
#[derive(Default)]
pub(super) struct Tables {
    tables: Vec<Table>,
    candidates: Vec<Candidate>,
    /// Names of the files in a ZIP file.
    file_names: Vec<String>,
}

impl Tables {
    pub(super) fn add_file(&mut self, file: usize, file_name: &str, text: &str) -> Result<(), ExportError> {
        let survey = Survey::run(text, delimiter(text), MAX_TABLES - self.tables.len());
        if survey.is_cut_short && !survey.tables.is_empty() {
            return Err(ExportError::TooManyTables);
        }
        if !file_name.is_empty() {
            self.file_names.push(file_name.to_owned());
        } else if survey.tables.is_empty() {
            return Err(files::other_format(text).unwrap_or_else(|| no_table(text, &survey.first_columns)));
        }
        let is_alone = survey.tables.len() == 1;
        for table in survey.tables {
            let candidates = table.candidates(text)?;
            let is_alone = is_alone && candidates.len() == 1 && candidates[0].segment.is_none();
            for candidate in candidates {
                let name = match file_name {
                    "" => candidate.name,
                    _ if is_alone => file_name.to_owned(),
                    _ => format!("{file_name}: {}", candidate.name),
                };
                let name = self.unique_name(name, table.line());
                if self.candidates.len() == MAX_TABLES {
                    return Err(ExportError::TooManyTables);
                }
                self.candidates.push(Candidate { name, table: self.tables.len(), ..candidate });
            }
            self.tables.push(Table { file, ..table });
        }
        Ok(())
    }

    fn unique_name(&self, mut name: String, line: u64) -> String {
        if self.has_name(&name) {
            name = format!("{name} (line {line})");
        }
        while self.has_name(&name) {
            name = format!("{name} ({})", self.candidates.len() + 1);
        }
        name
    }

    fn has_name(&self, name: &str) -> bool {
        self.candidates.iter().any(|candidate| candidate.name == name)
    }

    fn names(&self) -> Vec<String> {
        self.candidates.iter().map(|candidate| candidate.name.clone()).collect()
    }

    /// Returns the chosen table, or the one that fits best. Among equals, it is the one for all users.
    pub(super) fn choose(mut self, choice: &Choice, layout: &mut Layout) -> Result<Table, ExportError> {
        let ranks = self.candidates.iter().map(|candidate| (candidate.fit, candidate.is_for_all_users));
        let Some(best) = ranks.max() else {
            return Err(ExportError::NoTable { found: format!("its files are {}", list(&self.file_names)) });
        };
        layout.tables = self.names();
        match choice.table.as_deref() {
            Some(name) if self.has_name(name) => self.candidates.retain(|candidate| candidate.name == name),
            Some(name) => return Err(ExportError::question("table", Some(name), &layout.tables, layout)),
            None => self.candidates.retain(|candidate| (candidate.fit, candidate.is_for_all_users) == best),
        }
        let [chosen] = self.candidates.as_slice() else {
            return Err(ExportError::question("table", None, &self.names(), layout));
        };
        layout.table.clone_from(&chosen.name);
        let (segment, segment_columns) = (chosen.segment.clone(), chosen.segment_columns.clone());
        Ok(Table { segment, segment_columns, ..self.tables.swap_remove(chosen.table) })
    }
}

fn no_table(text: &str, columns: &[String]) -> ExportError {
    let found = match text.trim_start().split(['\r', '\n']).next() {
        _ if !columns.is_empty() => format!("its columns are {}", list(columns)),
        None | Some("") => "it is empty".to_owned(),
        Some(line) => format!("its first line is {:?}", shorten(line)),
    };
    ExportError::NoTable { found }
}

/// Returns the delimiter that gives the best table at the beginning of a text, or else the most fields.
fn delimiter(text: &str) -> u8 {
    let head = &text[..text.floor_char_boundary(SAMPLE_BYTES)];
    let best = DELIMITERS.into_iter().max_by_key(|&delimiter| {
        let survey = Survey::run(head, delimiter, MAX_TABLES);
        let fit = survey.tables.iter().map(|table| (Fit::new(&table.columns), table.columns.len())).max();
        (fit, head.bytes().filter(|&byte| byte == delimiter).count())
    });
    best.unwrap_or(b',')
}

/// Comments and titles since the last row.
#[derive(Default)]
struct Preamble {
    offset: Option<usize>,
    title: Option<String>,
    has_comment: bool,
    first_day: Option<Date>,
    range: Option<(Date, Date)>,
}

impl Preamble {
    /// Reads a comment. Google Analytics writes its range as `20261201-20261231`, or as `Start date: 20261201` and a second such line.
    fn add_comment(&mut self, comment: &str) {
        self.has_comment = true;
        if let Some((first, last)) = comment.split_once('-')
            && let [Some(first), Some(last)] = [first, last].map(date::recognise)
        {
            self.range = Some((first, last));
        } else if let Some(day) = comment.split_once([':', '：']).and_then(|(_, day)| date::recognise(day)) {
            // Only the last two dates count: an earlier one may be that of the export.
            self.range = self.first_day.replace(day).filter(|&first| first <= day).map(|first| (first, day));
        } else if !comment.is_empty() {
            self.add_title(comment);
        }
    }

    /// Keeps the title that is nearest to the header, unless an earlier one names all users.
    fn add_title(&mut self, title: &str) {
        if !self.title.as_deref().is_some_and(names::is_all_users) {
            self.title = Some(shorten(title));
        }
    }
}

/// One pass over a text, which finds its tables.
#[derive(Default)]
struct Survey {
    /// Finished tables with pages.
    tables: Vec<Table>,
    current: Option<Table>,
    preamble: Preamble,
    headers: usize,
    is_cut_short: bool,
    /// Columns of the first table without pages.
    first_columns: Vec<String>,
}

impl Survey {
    fn run(text: &str, delimiter: u8, max_tables: usize) -> Self {
        let mut survey = Self::default();
        let mut records = Records::new(text, delimiter, Position::default());
        while let Some(record) = records.next() {
            survey.add(record, delimiter);
            if survey.headers > MAX_HEADERS || survey.tables.len() > max_tables {
                survey.is_cut_short = true;
                break;
            }
        }
        survey.finish_table(text.len());
        survey
    }

    fn add(&mut self, record: &Record, delimiter: u8) {
        let filled = record.filled().count();
        if let Some(comment) = record.comment() {
            self.preamble.offset.get_or_insert(record.start.offset);
            self.preamble.add_comment(comment);
        } else if record.flaw.is_some() {
            self.preamble = Preamble::default();
        } else if filled == 1 && !record.filled().any(is_value) {
            self.preamble.offset.get_or_insert(record.start.offset);
            self.preamble.add_title(record.fields.as_slice());
        } else if filled > 1 && self.is_header(record) {
            self.begin_table(record, delimiter);
        } else {
            self.preamble = Preamble::default();
            let Some(table) = &mut self.current else { return };
            table.rows += 1;
            if table.rows <= SAMPLE_ROWS {
                for (column, field) in table.columns.iter_mut().zip(&record.fields) {
                    column.sample(field);
                }
            }
        }
    }

    fn is_header(&self, record: &Record) -> bool {
        if record.filled().any(is_address) {
            return false;
        }
        let hints = record
            .filled()
            .filter(|name| !is_number(name))
            .filter_map(|name| names::hint(&names::normal(name)));
        let roles: Vec<Role> = hints.map(|hint| hint.role).collect();
        if roles.contains(&Role::Views) && (roles.contains(&Role::Page) || roles.contains(&Role::Label)) {
            return true;
        }
        if record.filled().any(is_value) {
            return false;
        }
        let Some(table) = &self.current else { return true };
        // Inside a table, a line of words is a bad row unless there is a sign of a new table.
        let is_inside = table.has_known_name() || table.columns.iter().any(Column::has_addresses);
        let is_apart = record.follows_empty_line || self.preamble.offset.is_some();
        let is_different = record.fields.len() != table.header.len() || !table.has_known_name();
        !is_inside
            || roles.len() > 1
            || self.preamble.has_comment
            || is_apart && (is_different || !roles.is_empty())
    }

    fn begin_table(&mut self, header: &Record, delimiter: u8) {
        let mut preamble = std::mem::take(&mut self.preamble);
        let mut line_above = StringRecord::new();
        if let Some(table) = &self.current {
            preamble.range = preamble.range.or(table.range);
            // Files that were joined repeat their header. The reader of the rows checks that the parts do not overlap.
            let is_same_range = preamble.range == table.range || table.columns.iter().any(Column::has_days);
            let is_same_title = preamble.title.is_none() || preamble.title == table.title;
            if header.fields == table.header && is_same_title && is_same_range {
                return;
            }
            if table.rows == 0 && preamble.offset.is_none() {
                line_above.clone_from(&table.header);
                preamble.title.clone_from(&table.title);
            }
        }
        self.finish_table(preamble.offset.unwrap_or(header.start.offset));
        self.headers += 1;
        self.current = Some(Table {
            delimiter,
            header: header.fields.clone(),
            columns: columns(&header.fields, &line_above),
            range: preamble.range,
            title: preamble.title,
            start: header.start,
            ..Table::default()
        });
    }

    fn finish_table(&mut self, end_offset: usize) {
        let Some(table) = self.current.take() else { return };
        if Fit::new(&table.columns).is_some() {
            let segment_columns = matching(&table.columns, Column::has_segments);
            self.tables.push(Table { segment_columns, end_offset, ..table });
        } else if self.first_columns.is_empty() && table.rows > 0 {
            self.first_columns = table.columns.into_iter().map(|column| column.name).collect();
        }
    }
}

/// Returns the columns of a header, with unique names. An exploration of Google Analytics repeats `Views` below the name of each segment.
fn columns(header: &StringRecord, line_above: &StringRecord) -> Vec<Column> {
    let mut taken = HashSet::new();
    let mut columns = Vec::with_capacity(header.len());
    for (at, field) in header.iter().enumerate() {
        let is_repeated = header.iter().filter(|&other| other == field).count() > 1;
        let above = line_above.get(at).filter(|above| is_repeated && !above.is_empty());
        let mut name = match (shorten(field), above) {
            (name, _) if name.is_empty() => format!("column {}", at + 1),
            (name, Some(above)) => format!("{name} ({})", shorten(above)),
            (name, None) => name,
        };
        while !taken.insert(name.clone()) {
            name = format!("{name} ({})", at + 1);
        }
        columns.push(Column::new(name, field, above));
    }
    columns
}

fn is_value(field: &str) -> bool {
    is_address(field) || is_number(field) || date::looks_like_day(field)
}

/// Reports if a field is a number, a percentage, a time, or a date in digits.
fn is_number(field: &str) -> bool {
    field.contains(|letter: char| letter.is_ascii_digit()) && !field.contains(char::is_alphabetic)
}
