//! CSV form of answers (RFC 4180).
//!
//! CSV cannot express the facts of an answer, so the caller reports separately if the answer is complete.
//!
//! A group without a value has the same name as on the dashboard. A value that equals this name gets an apostrophe in front, like a formula
//! (`csv_writer`). Numbers are unchanged, and missing ones are empty fields.

use crate::output::csv_writer::{CsvCell, CsvWriter};
use tidemark_model::query::stories::fields::FactField;
use tidemark_proto::v1;
use v1::value::Kind;

/// Names of a missing value, by dimension.
const EMPTY: [(&str, &str); 17] = [
    ("referrer", "Direct, or from this site"),
    ("referrer_url", "Direct, or from this site"),
    ("source", "Direct or unknown"),
    ("campaign", "No campaign"),
    ("visit_source", "Direct or unknown"),
    ("visit_campaign", "No campaign"),
    ("visit_channel", "Not recorded"),
    ("visit_medium", "None, or not recorded"),
    ("visit_content", "None, or not recorded"),
    ("visit_term", "None, or not recorded"),
    ("visit_entry", "Visit not known"),
    ("visit_story", "No story, or visit not known"),
    ("recent_story", "No story, or not known"),
    ("loyalty", "Other readers"),
    ("section", "No section"),
    ("story.section", "Whole site"),
    ("url", "(none)"),
];
/// Name of a missing value of all other dimensions.
const UNKNOWN: &str = "Unknown";

/// Converts an answer to CSV.
pub fn answer_to_csv(answer: &v1::Answer) -> Vec<u8> {
    to_csv(answer, true)
}

/// Converts an answer to CSV without a header, to append it to the CSV of an earlier one.
pub fn rows_to_csv(answer: &v1::Answer) -> Vec<u8> {
    to_csv(answer, false)
}

fn to_csv(answer: &v1::Answer, has_header: bool) -> Vec<u8> {
    let mut writer = CsvWriter::default();
    if has_header {
        writer.row(answer.columns.iter().map(|name| CsvCell::text(name)));
    }
    let empty: Vec<&str> = answer.columns.iter().map(|column| name_of_empty(column)).collect();
    for row in &answer.rows {
        let fields = row.values.iter().enumerate();
        let fields = fields.map(|(at, value)| field(value, empty.get(at).copied().unwrap_or(UNKNOWN)));
        writer.row(fields);
    }
    writer.finish()
}

fn name_of_empty(column: &str) -> &'static str {
    let column = FactField::parse(column).map_or(column, |field| field.fact_name());
    EMPTY.iter().find(|(name, _)| *name == column).map_or(UNKNOWN, |(_, name)| name)
}

fn field(value: &v1::Value, empty: &str) -> CsvCell {
    match &value.kind {
        Some(Kind::Text(text)) if text.is_empty() => CsvCell::text(empty),
        Some(Kind::Text(text)) if text == empty => CsvCell::literal(text),
        kind => CsvCell::value(kind.as_ref()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn answer(rows: Vec<Vec<Option<Kind>>>) -> v1::Answer {
        let row = |values: Vec<Option<Kind>>| v1::Row {
            values: values.into_iter().map(|kind| v1::Value { kind }).collect(),
        };
        v1::Answer {
            columns: vec!["url".into(), "views".into(), "load_ms.mean".into()],
            rows: rows.into_iter().map(row).collect(),
            facts: None,
        }
    }

    #[test]
    fn csv_has_a_header_and_a_line_per_row_and_missing_numbers_are_empty() {
        let rows = vec![
            vec![Some(Kind::Text("/a,\"b\"\n".into())), Some(Kind::Integer(u64::MAX)), None],
            vec![Some(Kind::Text("=1+1".into())), Some(Kind::Integer(0)), Some(Kind::Number(-1.5))],
            vec![Some(Kind::Text(String::new())), Some(Kind::Integer(1)), None],
        ];
        let lines = "\"/a,\"\"b\"\"\n\",18446744073709551615,\r\n'=1+1,0,-1.5\r\n(none),1,\r\n";
        let answer = answer(rows);
        assert_eq!(
            String::from_utf8(answer_to_csv(&answer)).unwrap(),
            format!("url,views,load_ms.mean\r\n{lines}")
        );
        assert_eq!(String::from_utf8(rows_to_csv(&answer)).unwrap(), lines);
    }

    #[test]
    fn no_text_is_a_formula_in_the_header_or_after_white_space() {
        let texts = ["=1+1", " =1+1", "\u{a0}=1", "\u{3000}x", "\u{feff}=1", "＝SUM(1)", "'"];
        let cell = |text: &str| Some(Kind::Text(text.to_owned()));
        let mut answer = answer(vec![texts.map(cell).to_vec()]);
        answer.columns = texts.map(str::to_owned).to_vec();
        let line = texts.map(|text| format!("'{text}")).join(",") + "\r\n";
        assert_eq!(String::from_utf8(answer_to_csv(&answer)).unwrap(), line.repeat(2));
    }

    proptest! {
        #[test]
        fn every_text_reads_back_and_none_is_a_formula(
            texts in prop::collection::vec("[=+@'\t\r\n-]{0,2}.{0,3}|\\(none\\)", 1..9),
        ) {
            let row = |text: &String| vec![Some(Kind::Text(text.clone())), Some(Kind::Integer(1)), None];
            let csv = answer_to_csv(&answer(texts.iter().map(row).collect()));
            let mut reader = csv::Reader::from_reader(csv.as_slice());
            let fields: Vec<String> = reader.records().map(|record| record.unwrap()[0].to_owned()).collect();
            prop_assert!(!fields.iter().any(|field| field.starts_with(['=', '+', '-', '@', '\t', '\r', '\n'])));
            let read = fields.iter().map(|field| {
                let parts = field.split_inclusive([';', '\t', '\r', '\n']).filter(|_| field != "(none)");
                parts.map(|part| part.strip_prefix('\'').unwrap_or(part)).collect::<String>()
            });
            prop_assert_eq!(read.collect::<Vec<_>>(), texts);
        }
    }
}
