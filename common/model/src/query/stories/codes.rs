//! Codes that senders write in either case: `de` and `DE` are one country.
//!
//! Owns: the usual spelling of each.
//! Does not own: merging their rows (`regroup`). Events keep a code as it was sent.

use super::{first_group, order_and_limit, row_limit, text};
use crate::data::schema::MORE_PREFIX;
use tidemark_proto::v1;

/// Rows that are searched for unusual spellings: all countries, twice.
const SEARCHED_ROWS: u32 = 500;

/// Dimension whose values are codes.
#[derive(Clone, Copy, Debug)]
pub(super) enum CodeField {
    /// A place or a currency: `US`, `US-CA`, `USD`.
    Capitals,
    /// `en`, `en-US`.
    Language,
}

impl CodeField {
    pub(super) fn parse(name: &str) -> Option<Self> {
        match name.strip_prefix(MORE_PREFIX).unwrap_or(name) {
            "country" | "subdivision" | "currency" => Some(Self::Capitals),
            "language" => Some(Self::Language),
            _ => None,
        }
    }

    /// Returns the usual spelling of a code, if it differs. A name like `Germany` is not a code.
    pub(super) fn respell(self, value: &str) -> Option<String> {
        let (head, tail) = value.split_at(value.find('-').unwrap_or(value.len()));
        if !(2..=3).contains(&head.len()) || tail.len() > 4 || !value.is_ascii() {
            return None;
        }
        let mut code = value.to_ascii_uppercase();
        if matches!(self, Self::Language) {
            code[..head.len()].make_ascii_lowercase();
        }
        (code != value).then_some(code)
    }

    /// Returns all values that count in the row of a value: up to 64.
    pub(super) fn spellings(self, value: &str) -> Vec<String> {
        let mut spellings = vec![value.to_ascii_lowercase()];
        if self.respell(&spellings[0]).is_none() && self.respell(&value.to_ascii_uppercase()).is_none() {
            return vec![value.to_owned()];
        }
        for (at, _) in value.match_indices(|letter: char| letter.is_ascii_alphabetic()) {
            let known = spellings.len();
            spellings.extend_from_within(..);
            for spelling in &mut spellings[known..] {
                spelling[at..=at].make_ascii_uppercase();
            }
        }
        spellings
    }
}

/// Returns true if a query groups by codes.
pub fn has_codes(query: &v1::Query) -> bool {
    query.group_by.iter().any(|name| CodeField::parse(name).is_some())
}

/// Returns true if an answer has a code in an unusual spelling.
pub fn has_odd_codes(query: &v1::Query, answer: &v1::Answer) -> bool {
    (first_group(query)..).zip(&query.group_by).any(|(column, name)| {
        CodeField::parse(name)
            .is_some_and(|field| answer.rows.iter().any(|row| field.respell(text(row, column)).is_some()))
    })
}

/// Returns a short list of codes with more rows, because a rare spelling of a listed code may be below its limit.
pub fn longer_list(query: &v1::Query) -> Option<v1::Query> {
    let is_list =
        first_group(query) == 0 && matches!(&query.group_by[..], [name] if CodeField::parse(name).is_some());
    (is_list && row_limit(query) < SEARCHED_ROWS as usize)
        .then(|| v1::Query { limit: SEARCHED_ROWS, ..query.clone() })
}

/// Cuts the answer to a [`longer_list`] to the limit of `query`.
pub fn cut_list(query: &v1::Query, answer: &mut v1::Answer) {
    order_and_limit(query, &mut answer.rows, answer.facts.get_or_insert_default());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_codes_get_another_spelling() {
        for (field, sent, usual) in [
            ("country", "de", Some("DE")),
            ("subdivision", "gb-Eng", Some("GB-ENG")),
            ("more.currency", "eur", Some("EUR")),
            ("language", "EN-us", Some("en-US")),
            ("country", "DE", None),
            ("country", "Peru", None),
            ("country", "(other)", None),
            ("language", "zh-Hans", None),
        ] {
            assert_eq!(CodeField::parse(field).unwrap().respell(sent).as_deref(), usual);
        }
    }
}
