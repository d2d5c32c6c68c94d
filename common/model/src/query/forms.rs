//! Filters on the dimensions of a story, whose values have two forms.
//!
//! A filter matches a value as it was sent (`By Ann Lee`) with its normal form (`Ann Lee`), in both directions. Groups show values as they are stored.
//!
//! A stored event has the text that its server sent, or the normal form of that text. Saved filters name either.

mod spellings;

pub(super) use spellings::SpellingsPredicate;

use super::{Field, Predicate};
use crate::data::events::event::MAX_DIMENSION_BYTES;
use crate::data::events::list::{self, ListDimension, SEPARATOR};
use crate::data::events::timestamp::parse_plain_utc;
use crate::data::frames::cardinality::OTHER;
use crate::data::frames::dictionary::hash_text;
use crate::data::schema::MORE_PREFIX;
use crate::data::web::story::date::Publication;
use crate::data::web::story::headline::{self, SiteNames};
use crate::data::web::story::{names, text};
use std::collections::BTreeSet;

const DATE_BYTES: usize = "2024-03-12".len();

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum StoryField {
    Title,
    Author,
    Section,
    Tag,
    PublishedAt,
}

impl StoryField {
    fn from_name(name: &str) -> Option<Self> {
        match name.strip_prefix(MORE_PREFIX).unwrap_or(name) {
            "title" => Some(Self::Title),
            "author" => Some(Self::Author),
            "section" => Some(Self::Section),
            "tag" => Some(Self::Tag),
            "published_at" => Some(Self::PublishedAt),
            _ => None,
        }
    }

    /// Returns false for a text with one form, whose filter can then use the totals of a single key.
    fn has_forms(self, text: &str) -> bool {
        match self {
            _ if text.is_empty() || text == OTHER => false,
            // Their forms differ only by entities.
            Self::Section | Self::Tag => {
                !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b" -_/.,:".contains(&byte))
            }
            Self::Title | Self::Author | Self::PublishedAt => true,
        }
    }

    /// Returns the normal form of a value, if it differs. Most values take no allocation.
    fn normal_form(self, site: &str, value: &str) -> Option<String> {
        let site_names = SiteNames::from_host(site);
        let normal = match self {
            Self::Title if text::is_readable(value) => {
                Some(site_names.remove_from(value)).filter(|headline| *headline != value)?.to_owned()
            }
            Self::Title => site_names.remove_from(&text::readable(value)).to_owned(),
            Self::Author if names::is_plain(value) => return None,
            Self::Author if !value.contains(SEPARATOR) => {
                authors(site_names.remove_from_byline(&text::readable(value)))
            }
            Self::Author | Self::Section | Self::Tag if value.contains('&') => {
                value.split(SEPARATOR).map(text::readable).collect::<Vec<_>>().join(&SEPARATOR.to_string())
            }
            Self::PublishedAt if parse_plain_utc(value.as_bytes()).is_some() => return None,
            Self::PublishedAt if !value.is_empty() && value.parse::<jiff::Timestamp>().is_err() => {
                Publication::parse(value)?.as_utc().to_string()
            }
            Self::Author | Self::Section | Self::Tag | Self::PublishedAt => return None,
        };
        Some(normal).filter(|normal| !normal.is_empty() && normal != value)
    }
}

/// Returns false for a time of publication like `March 12, 2024`, whose normal form begins otherwise.
pub fn begins_with_date(time: &str) -> bool {
    StoryField::PublishedAt
        .normal_form("", time)
        .is_none_or(|normal| normal.get(..DATE_BYTES) == time.get(..DATE_BYTES))
}

fn authors(byline: &str) -> String {
    names::join(ListDimension::Author, &names::authors(byline))
}

/// Condition that holds for both forms of a value, or for neither.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FormsPredicate {
    field: StoryField,
    written: Predicate,
    /// Normal forms of the listed values.
    normal_forms: BTreeSet<String>,
    /// Normal forms that need a site of some name: hashes of the form and of that name. A title has dozens, so texts would be large.
    signed_forms: BTreeSet<(u64, u64)>,
}

impl Predicate {
    /// Returns true if one value of the condition can stand for several stored ones.
    pub fn joins_forms(&self) -> bool {
        self.as_written().is_some()
    }

    /// Returns the day, month or year with which a time of publication must begin. Among times that [begin with their dates](begins_with_date),
    /// no other text passes.
    pub fn date_prefix(&self) -> Option<&str> {
        let Self::Forms(forms) = self else { return None };
        match &**forms {
            FormsPredicate { field: StoryField::PublishedAt, written: Self::Prefix(prefix), .. }
                if prefix.len() <= DATE_BYTES =>
            {
                Some(prefix)
            }
            _ => None,
        }
    }

    /// Returns the condition as it was written, if it was extended to other forms or spellings.
    pub(super) fn as_written(&self) -> Option<&Self> {
        match self {
            Self::Forms(forms) => Some(&forms.written),
            Self::Spellings(spellings) => Some(&spellings.written),
            Self::Moved(moved) => Some(&moved.on_address).filter(|inner| matches!(inner, Self::Part(_))),
            _ => None,
        }
    }

    /// Extends a condition to both forms of values, if the field has them.
    pub(super) fn with_forms(self, field: &Field) -> Self {
        let Some(field) = StoryField::from_name(field.name()) else { return self };
        let has_forms = match self.on_item() {
            Self::In(values) | Self::NotIn(values) => values.iter().any(|value| field.has_forms(value)),
            Self::Prefix(text)
            | Self::NotPrefix(text)
            | Self::Suffix(text)
            | Self::NotSuffix(text)
            | Self::Contains(text)
            | Self::ContainsAnyCase(text)
            | Self::NotContains(text) => field.has_forms(text),
            Self::Part(_)
            | Self::Url(_)
            | Self::Forms(_)
            | Self::Spellings(_)
            | Self::Moved(_)
            | Self::List(..) => false,
        };
        if has_forms { Self::Forms(Box::new(FormsPredicate::new(field, self))) } else { self }
    }
}

impl FormsPredicate {
    fn new(field: StoryField, written: Predicate) -> Self {
        let mut normal_forms = BTreeSet::new();
        let mut signed_forms = BTreeSet::new();
        if let Predicate::In(values) | Predicate::NotIn(values) = written.on_item() {
            for value in values.iter().filter(|value| value.len() <= MAX_DIMENSION_BYTES) {
                if let Some(normal) = field.normal_form("", value) {
                    // Full names with commas between them are the same list.
                    normal_forms.extend(
                        (field == StoryField::Author && !value.contains(SEPARATOR))
                            .then(|| list::readable(&normal)),
                    );
                    normal_forms.insert(normal);
                }
                let value = text::readable(value);
                if field == StoryField::Title {
                    for (title, name) in headline::signed_titles(&value) {
                        signed_forms.insert((hash_text(title), hash_text(&headline::key(name))));
                    }
                } else if field == StoryField::Author
                    && let Some((byline, name)) = headline::signed_byline(&value)
                {
                    signed_forms.insert((hash_text(&authors(byline)), hash_text(&headline::key(name))));
                }
            }
        }
        Self { field, written, normal_forms, signed_forms }
    }

    pub(super) fn depends_on_site(&self) -> bool {
        matches!(self.field, StoryField::Title | StoryField::Author)
    }

    /// Tests a value. `site` is empty if it is unknown.
    pub(super) fn passes(&self, site: &str, value: &str) -> bool {
        let is_negated = self.written.on_item().is_negated();
        let is_named = self.written.passes(value) != is_negated
            || self.normal_forms.contains(value)
            || self.is_signed_form(site, value)
            || self.field.normal_form(site, value).is_some_and(|normal| {
                // Markup stores `March 12, 2024` as `2024-03-12`, and neither is the normal form.
                let is_same_time =
                    self.field == StoryField::PublishedAt && self.normal_forms.contains(&normal);
                is_same_time || self.written.passes(&normal) != is_negated
            });
        is_named != is_negated
    }

    fn is_signed_form(&self, site: &str, value: &str) -> bool {
        if value.is_empty() || self.signed_forms.is_empty() {
            return false;
        }
        let form = hash_text(value);
        self.signed_forms.range((form, 0)..=(form, u64::MAX)).next().is_some()
            && SiteNames::from_host(site)
                .host_keys()
                .any(|name| self.signed_forms.contains(&(form, hash_text(&name))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(dimension: &str, predicate: Predicate, stored: &str) -> bool {
        predicate.for_field(&Field::Dimension(dimension.to_owned())).passes_on("harbour.example", stored)
    }

    fn finds(dimension: &str, filter: &str, stored: &str) -> bool {
        let is_found = passes(dimension, Predicate::In([filter.to_owned()].into()), stored);
        assert_ne!(passes(dimension, Predicate::NotIn([filter.to_owned()].into()), stored), is_found);
        is_found
    }

    #[test]
    fn a_filter_on_either_form_finds_both() {
        for (dimension, sent, normal) in [
            ("author", "Ann Lee and Bo Chen", "Ann Lee\u{1f}Bo Chen"),
            ("author", "García Márquez, Gabriel José", "García Márquez\u{1f}Gabriel José"),
            ("author", "by design", "design"),
            ("more.author", "Von Ann Lee", "Ann Lee"),
            ("author", "By Ann Lee, Harbour", "Ann Lee"),
            ("author", "Ren&eacute;e\u{1f}Bo", "Renée\u{1f}Bo"),
            ("published_at", "2024-03-12", "2024-03-12T00:00:00Z"),
            ("published_at", "12.03.2024 10:15 CET", "2024-03-12T09:15:00Z"),
            ("published_at", "March 12, 2024", "2024-03-12"),
            ("title", "Ferry | Harbour", "Ferry"),
            ("title", "Dover - Calais - www.harbour.example - All that floats", "Dover - Calais"),
            ("title", "The Harbour » Fish &amp; ships", "Fish & ships"),
            ("title", "<em>Tide</em>  wins", "Tide wins"),
            ("section", "Food &amp; Drink", "Food & Drink"),
            ("tag", "R&amp;D", "R&D"),
        ] {
            for filter in [sent, normal] {
                assert!(finds(dimension, filter, sent) && finds(dimension, filter, normal), "{filter}");
                assert!(!finds(dimension, filter, "") && !finds(dimension, filter, "Else"), "{filter}");
            }
        }
    }

    #[test]
    fn items_and_parts_of_the_normal_form_are_found() {
        assert!(finds("author", "Bo Chen", "Ann Lee and Bo Chen"));
        assert!(finds("author", "Ann Lee, Bo Chen", "Ann Lee and Bo Chen"));
        assert!(passes("published_at", Predicate::Prefix("2024-03".to_owned()), "March 12, 2024"));
        assert!(!passes("author", Predicate::NotPrefix("Bo".to_owned()), "Ann Lee and Bo Chen"));
    }

    #[test]
    fn every_form_of_filter_finds_the_spellings_of_links_and_codes() {
        for (dimension, operator, text, stored, is_found) in [
            ("campaign", "^=", "Spring", "spring_sale", true),
            ("campaign", "^=", "Spring", "Spring_Sale", true),
            ("visit_campaign", "*=", "G_Sä", "spring_säle", true),
            ("more.campaign", "$=", "SALE", "spring_sale", true),
            ("source", "^=", "Morning  B", "morning brief", true),
            ("source", "^=", "Morning ", "morningstar", false),
            ("source", "^=", "Google", "google_partners", true),
            ("source", "*=", "In", "Bing", false),
            ("plan", "^=", "Spring", "spring", false),
            ("currency", "=", "EUR", "eur", true),
            ("currency", "=", "eur", "Eur", true),
            ("currency", "=", "EUR", "usd", false),
            ("currency", "^=", "E", "eur", true),
            ("subdivision", "^=", "us-", "US-CA", true),
            ("more.language", "$=", "-US", "en-us", true),
            ("more.language", "=", "en-US", "EN-us", true),
            ("country", "=", "Peru", "peru", false),
            ("country", "=", "DE", "", false),
        ] {
            for (not, expected) in [("", is_found), ("!", !is_found)] {
                let condition = format!("{dimension}{not}{operator}{text}");
                let filter = crate::query::condition::parse_filter(&condition).unwrap();
                assert_eq!(
                    passes(dimension, Predicate::parse(&filter).unwrap(), stored),
                    expected,
                    "{condition}"
                );
            }
        }
    }

    #[test]
    fn other_values_stay_apart() {
        for (dimension, filter, stored) in [
            ("author", "Ann Lee and Bo Chen", "Ann Lee"),
            ("author", "Lee, Ann", "Lee\u{1f}Ann"),
            ("author", "Marks", "Marks & Spencer"),
            ("author", "Ann Lee, Reuters", "Ann Lee"),
            ("tag", "Paris, Texas", "Paris\u{1f}Texas"),
            ("title", "Ferry - at last", "Ferry"),
            ("title", "Ferry", "Ferry - at last"),
            ("published_at", "2024-03-12", "2024-03-12T10:15:00Z"),
            ("campaign", "R&D", "R&amp;D"),
        ] {
            assert!(!finds(dimension, filter, stored), "{filter}");
        }
    }

    #[test]
    fn a_filter_on_the_text_of_a_link_finds_its_stored_spelling() {
        for dimension in ["campaign", "visit_campaign", "source", "more.visit_source"] {
            assert!(finds(dimension, "Spring", "Spring") && finds(dimension, "Spring", "spring"));
            assert!(!finds(dimension, "spring", "Spring") && !finds(dimension, " ", ""));
        }
        let long_list = Predicate::In((0..10_000).map(|at| format!("C{at}")).collect());
        assert!(passes("campaign", long_list, "c0"));
        assert!(!finds("source", "Google", "google") && !finds("plan", "Spring", "spring"));
    }
}
