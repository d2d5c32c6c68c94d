//! Codes that senders write in either case: `de` and `DE` are one country.
//!
//! Owns: the usual spelling of each.
//! Does not own: merging their rows (`regroup`). Events keep a code as it was sent.

use super::{first_group, text};
use crate::data::schema::MORE_PREFIX;
use tidemark_proto::v1;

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
}

/// Returns true if an answer has a code in an unusual spelling.
pub fn has_odd_codes(query: &v1::Query, answer: &v1::Answer) -> bool {
    (first_group(query)..).zip(&query.group_by).any(|(column, name)| {
        CodeField::parse(name)
            .is_some_and(|field| answer.rows.iter().any(|row| field.respell(text(row, column)).is_some()))
    })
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
