//! Codes that senders write in either case: `de` and `DE` are one country.
//!
//! Events keep a code as it was sent.

use super::{first_group, text};
use crate::data::schema::MORE_PREFIX;
use crate::query::MAX_LIMIT;
use std::collections::HashMap;
use tidemark_proto::v1;

/// Dimension whose values are codes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CodeField {
    /// A place or a currency: `US`, `US-CA`, `USD`.
    Capitals,
    /// `en`, `en-US`.
    Language,
}

impl CodeField {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        match name.strip_prefix(MORE_PREFIX).unwrap_or(name) {
            "country" | "subdivision" | "currency" => Some(Self::Capitals),
            "language" => Some(Self::Language),
            _ => None,
        }
    }

    /// Returns the usual spelling of a code, if it differs.
    pub(super) fn respell(self, value: &str) -> Option<String> {
        if !is_code(value) {
            return None;
        }
        let mut code = value.to_ascii_uppercase();
        if matches!(self, Self::Language) {
            code[..value.find('-').unwrap_or(value.len())].make_ascii_lowercase();
        }
        (code != value).then_some(code)
    }
}

/// Returns false for a name like `Germany`.
pub(crate) fn is_code(value: &str) -> bool {
    let (head, tail) = value.split_at(value.find('-').unwrap_or(value.len()));
    (2..=3).contains(&head.len()) && tail.len() <= 4 && value.is_ascii()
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

/// Returns true if an answer has one code in several spellings.
pub fn has_split_codes(query: &v1::Query, answer: &v1::Answer) -> bool {
    let groups = (first_group(query)..).zip(&query.group_by);
    groups.filter(|(_, name)| CodeField::parse(name).is_some()).any(|(column, _)| {
        let mut spellings = HashMap::new();
        let mut codes = answer.rows.iter().map(|row| text(row, column)).filter(|value| is_code(value));
        codes.any(|code| *spellings.entry(code.to_ascii_lowercase()).or_insert(code) != code)
    })
}

/// Returns a cheap query for all codes of a query, because a rare spelling may be below its limit.
pub fn all_codes(query: &v1::Query) -> v1::Query {
    let mut codes = query.clone();
    codes.group_by.retain(|name| CodeField::parse(name).is_some());
    v1::Query { measures: Vec::new(), order_by: String::new(), limit: MAX_LIMIT as u32, fill: None, ..codes }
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
