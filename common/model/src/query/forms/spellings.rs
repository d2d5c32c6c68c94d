//! Filters on values that are stored in upper and in lower case.
//!
//! Senders write the code `EUR` or `eur`, and both are one row. Edges store the campaign `Spring` of a link as `spring`, while other stored
//! events have it as it was written. Every form of filter must find both, or it would select less than its row shows.

use crate::data::schema::MORE_PREFIX;
use crate::data::web::enrich::{is_link_dimension, link_spelling, lower_with_single_spaces};
use crate::query::stories::codes::{CodeField, is_code};
use crate::query::{Field, Predicate};

/// Condition that also holds for the other spellings of a value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SpellingsPredicate {
    pub(super) written: Predicate,
    lower_case: Predicate,
    has_codes: bool,
}

impl Predicate {
    /// Extends a condition to the other spellings of values, if the field has them.
    pub(in crate::query) fn with_spellings(self, field: &Field) -> Self {
        let name = field.name().strip_prefix(MORE_PREFIX).unwrap_or(field.name());
        let has_codes = CodeField::parse(name).is_some();
        if !has_codes && !is_link_dimension(name) {
            return self;
        }
        let mut lower_case = self.clone();
        match &mut lower_case {
            Self::In(values) | Self::NotIn(values) => {
                let spellings = values.iter().filter_map(|value| {
                    if has_codes { Some(value.to_ascii_lowercase()) } else { link_spelling(name, value) }
                });
                let spellings: Vec<String> = spellings.filter(|value| !value.is_empty()).collect();
                values.extend(spellings);
            }
            Self::Prefix(text)
            | Self::NotPrefix(text)
            | Self::Suffix(text)
            | Self::NotSuffix(text)
            | Self::Contains(text)
            | Self::ContainsAnyCase(text)
            | Self::NotContains(text) => *text = lower_with_single_spaces(text),
            Self::Part(_)
            | Self::Url(_)
            | Self::Forms(_)
            | Self::Spellings(_)
            | Self::Moved(_)
            | Self::List(..) => return self,
        }
        if !has_codes && lower_case == self {
            return self;
        }
        Self::Spellings(Box::new(SpellingsPredicate { written: self, lower_case, has_codes }))
    }
}

impl SpellingsPredicate {
    pub(in crate::query) fn passes(&self, value: &str) -> bool {
        if self.has_codes && is_code(value) {
            self.lower_case.passes(&value.to_ascii_lowercase())
        } else if self.has_codes || value.contains(char::is_uppercase) {
            // No edge has respelled this value.
            self.written.passes(value)
        } else if self.written.is_negated() {
            self.written.passes(value) && self.lower_case.passes(value)
        } else {
            self.written.passes(value) || self.lower_case.passes(value)
        }
    }
}
