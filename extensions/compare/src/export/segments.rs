//! Columns that may have segments, though no word says so.
//!
//! Rows for phones and desktops add up, and rows for phones and all users do not. In an unknown language, both look the same: a column with a
//! few words, and several rows for one page and day. So the user chooses.

use super::columns::{Column, is_umami, matching};
use super::records::Record;
use super::tables::Table;
use super::{MAX_ROWS, names};
use std::hash::{BuildHasher as _, Hash as _, Hasher as _, RandomState};

/// Most segments of an exploration in Google Analytics.
const MAX_SEGMENTS: usize = 10;

/// Returns the columns with a few unknown words, if they tell rows of the same page and day apart.
pub(super) fn doubtful_columns(table: &Table, text: &str) -> Vec<usize> {
    if is_umami(&table.columns) || !table.columns.iter().any(Column::has_viewed_pages) {
        return Vec::new();
    }
    let columns = columns_with_few_words(table, text);
    if !columns.is_empty() && divide_a_page(table, text, &columns) { columns } else { Vec::new() }
}

fn columns_with_few_words(table: &Table, text: &str) -> Vec<usize> {
    let unknown = matching(&table.columns, Column::has_unknown_words);
    let mut columns: Vec<(usize, Vec<String>)> = unknown.into_iter().map(|at| (at, Vec::new())).collect();
    let mut records = table.records(text);
    while !columns.is_empty()
        && let Some(record) = records.next()
    {
        if !table.is_row(record) {
            continue;
        }
        columns.retain_mut(|(at, words)| {
            let word = record.fields.get(*at).unwrap_or_default();
            if !word.is_empty() && !words.iter().any(|known| known == word) && !names::is_sum(word) {
                words.push(word.to_owned());
            }
            words.len() <= MAX_SEGMENTS
        });
    }
    columns.into_iter().filter(|(_, words)| words.len() > 1).map(|(at, _)| at).collect()
}

fn divide_a_page(table: &Table, text: &str, columns: &[usize]) -> bool {
    let keys = matching(&table.columns, Column::is_key);
    let hasher = RandomState::new();
    let mut rows = Vec::with_capacity(table.rows.min(MAX_ROWS));
    let mut records = table.records(text);
    while rows.len() < MAX_ROWS
        && let Some(record) = records.next()
    {
        if table.is_row(record) {
            rows.push((hash(&hasher, record, &keys), hash(&hasher, record, columns)));
        }
    }
    rows.sort_unstable();
    rows.windows(2).any(|pair| pair[0].0 == pair[1].0 && pair[0].1 != pair[1].1)
}

fn hash(hasher: &RandomState, record: &Record, columns: &[usize]) -> u64 {
    let mut state = hasher.build_hasher();
    for &at in columns {
        record.fields.get(at).hash(&mut state);
    }
    state.finish()
}
