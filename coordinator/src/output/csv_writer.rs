//! The writer of all CSV (RFC 4180).
//!
//! An apostrophe in front of a text keeps a spreadsheet from running the text as a formula.
//!
//! A spreadsheet that splits at semicolons or tabs ignores the quotes of all columns but the first. So a cell can also begin within a
//! text. To read a text back, drop one apostrophe at its start and after each of [`SEPARATORS`].
//!
//! The dashboard saves what a page shows, so it has a writer too. Both are tested with `tests/data/csv-cells.json`.

use csv::{Terminator, Writer, WriterBuilder};
use tidemark_proto::v1::value::Kind;

const SEPARATORS: [char; 4] = [';', '\t', '\r', '\n'];
/// First letters of formulas. Some spreadsheets accept full-width signs.
const SIGNS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// Cell that no spreadsheet runs. The default is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CsvCell(String);

impl CsvCell {
    /// Returns the cell of any text.
    pub fn text(text: &str) -> Self {
        let mut cell = String::with_capacity(text.len());
        for part in text.split_inclusive(SEPARATORS) {
            let is_formula =
                part.trim_start_matches(|letter| is_blank(letter) || letter == '"').starts_with(SIGNS);
            if is_formula || part.starts_with('\'') || (cell.is_empty() && part.starts_with(is_blank)) {
                cell.push('\'');
            }
            cell += part;
        }
        Self(cell)
    }

    /// Returns the cell of a text with an apostrophe in front, also if it needs none.
    pub(crate) fn literal(text: &str) -> Self {
        let Self(cell) = Self::text(text);
        Self(if cell.starts_with('\'') { cell } else { format!("'{cell}") })
    }

    /// Returns the cell of a whole number.
    pub fn integer(integer: impl Into<i128>) -> Self {
        Self(integer.into().to_string())
    }

    /// Returns the cell of a value of an answer.
    pub fn value(value: Option<&Kind>) -> Self {
        match value {
            None => Self::default(),
            Some(Kind::Text(text)) => Self::text(text),
            Some(Kind::Integer(integer)) => Self::integer(*integer),
            Some(Kind::Number(number)) => Self(number.to_string()),
        }
    }
}

/// Returns true for letters that some spreadsheets drop at the start of a cell.
fn is_blank(letter: char) -> bool {
    letter.is_whitespace() || letter.is_control() || letter == '\u{feff}'
}

/// CSV in memory.
#[derive(Debug)]
pub struct CsvWriter(Writer<Vec<u8>>);

impl Default for CsvWriter {
    fn default() -> Self {
        Self(WriterBuilder::new().terminator(Terminator::CRLF).flexible(true).from_writer(Vec::new()))
    }
}

impl CsvWriter {
    /// Adds a row.
    pub fn row(&mut self, cells: impl IntoIterator<Item = CsvCell>) {
        // Writing to a vector cannot fail, and rows may have any length.
        _ = self.0.write_record(cells.into_iter().map(|cell| cell.0));
    }

    /// Returns the bytes of all rows.
    pub fn finish(self) -> Vec<u8> {
        self.0.into_inner().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn line(text: &str) -> String {
        let mut writer = CsvWriter::default();
        writer.row([CsvCell::integer(1), CsvCell::text(text), CsvCell::integer(2)]);
        String::from_utf8(writer.finish()).unwrap()
    }

    #[test]
    fn cells_are_those_of_the_dashboard() {
        let cases = include_str!("../../../tests/data/csv-cells.json");
        for [text, cell] in serde_json::from_str::<Vec<[String; 2]>>(cases).unwrap() {
            assert_eq!(line(&text), format!("1,{cell},2\r\n"));
        }
    }

    proptest! {
        #[test]
        fn no_delimiter_finds_a_formula(text in "[=+@'\";, a\t\r\n-]{0,9}") {
            let line = line(&text);
            for delimiter in *b",;\t" {
                let mut reader = csv::ReaderBuilder::new();
                reader.delimiter(delimiter).has_headers(false).flexible(true);
                for record in reader.from_reader(line.as_bytes()).records() {
                    prop_assert!(!record.unwrap().iter().any(|cell| cell.trim_start().starts_with(SIGNS)));
                }
            }
        }
    }
}
