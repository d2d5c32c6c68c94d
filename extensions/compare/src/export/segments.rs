//! Columns that may have segments, though no name says so.
//!
//! Rows for phones and desktops add up, and rows for phones and all users do not. In an unknown language, both look the same: a column with a
//! few words, and several rows for one page and day. So the user chooses.

use super::columns::{Column, is_address, is_placeholder, is_umami, matching};
use super::records::Record;
use super::tables::Table;
use super::{MAX_ROWS, names};
use std::hash::{BuildHasher as _, Hash as _, Hasher as _, RandomState};

/// Most segments of an exploration in Google Analytics.
const MAX_SEGMENTS: usize = 10;
/// Most columns that are compared, and most that are offered.
const MAX_COMPARED: usize = 16;
const MAX_OFFERED: usize = 3;

/// Column with a few distinct values.
pub(super) struct FewWords {
    pub(super) column: usize,
    /// In the order of their first rows. An empty cell is a value too.
    pub(super) words: Vec<String>,
}

impl FewWords {
    /// Reports if a value stands for all the others, so that the sum of the rows is certainly wrong.
    pub(super) fn has_total(&self) -> bool {
        self.words.iter().any(|word| names::is_sum(word) || names::is_all(word))
    }

    fn word<'a>(&self, record: &'a Record) -> &'a str {
        record.fields.get(self.column).unwrap_or_default()
    }

    fn position(&self, record: &Record) -> Option<usize> {
        self.words.iter().position(|word| word == self.word(record))
    }
}

/// Returns the columns that may have segments, and tell rows of the same page and day apart.
pub(super) fn doubtful_columns(table: &Table, text: &str) -> Vec<FewWords> {
    if is_umami(&table.columns) || !table.columns.iter().any(Column::has_viewed_pages) {
        return Vec::new();
    }
    let mut columns = columns_with_few_words(table, text);
    columns.retain(|few| {
        let words = few.words.iter().filter(|word| !is_placeholder(word)).count();
        words > 1 && (few.has_total() || !table.columns[few.column].divides_views())
    });
    columns.truncate(MAX_COMPARED);
    if columns.is_empty() {
        return columns;
    }
    let mut divides = divide_a_page(table, text, &columns).into_iter();
    columns.retain(|_| divides.next() == Some(true));
    columns.truncate(MAX_OFFERED);
    columns
}

/// Rows without an address, such as that of the grand total, are left out.
fn has_page(table: &Table, record: &Record) -> bool {
    table.is_row(record) && record.fields.iter().any(is_address)
}

fn columns_with_few_words(table: &Table, text: &str) -> Vec<FewWords> {
    let with_words = matching(&table.columns, Column::has_words_without_role).into_iter();
    let mut columns: Vec<FewWords> =
        with_words.map(|column| FewWords { column, words: Vec::new() }).collect();
    let mut records = table.records(text);
    while !columns.is_empty()
        && let Some(record) = records.next()
    {
        if has_page(table, record) {
            for few in &mut columns {
                if few.position(record).is_none() {
                    few.words.push(few.word(record).to_owned());
                }
            }
            columns.retain(|few| few.words.len() <= MAX_SEGMENTS);
        }
    }
    columns
}

/// Returns for each column if two rows of one page and day differ in it.
fn divide_a_page(table: &Table, text: &str, columns: &[FewWords]) -> [bool; MAX_COMPARED] {
    let keys = matching(&table.columns, Column::is_key);
    let hashing = RandomState::new();
    let mut rows = Vec::with_capacity(table.rows.min(MAX_ROWS));
    let mut records = table.records(text);
    while rows.len() < MAX_ROWS
        && let Some(record) = records.next()
    {
        if has_page(table, record) {
            let mut key = hashing.build_hasher();
            for &at in &keys {
                record.fields.get(at).hash(&mut key);
            }
            let words: [u8; MAX_COMPARED] = std::array::from_fn(|at| {
                columns.get(at).and_then(|few| few.position(record)).unwrap_or(0) as u8
            });
            rows.push((key.finish(), words));
        }
    }
    rows.sort_unstable();
    std::array::from_fn(|at| {
        rows.array_windows().any(|[(a, words), (b, others)]| a == b && words[at] != others[at])
    })
}
