//! Lists as values of a dimension: several authors or tags of one event.
//!
//! A list is stored as one text. So an event stays one row, and totals count it once.

use crate::data::frames::cardinality::OTHER;
use crate::data::schema::MORE_PREFIX;
use smallvec::SmallVec;
use std::collections::BTreeSet;

/// Stands between the items of a list: the unit separator of ASCII.
pub const SEPARATOR: char = '\u{1f}';

/// Number of items of a list that have rows of their own. Further ones count as one `(other)`.
pub const MAX_GROUPED_ITEMS: usize = 50;

/// Words that show a job or an employer after a name, in lower case.
const NOT_IN_NAMES: &str = "\
    agence agency agencia agentur analyst and associate assistant bureau ceo chief college columnist contributor correspondant correspondent \
    correspondente corresponsal critic daily desk director editor et founder fund gazette herald inc institute intern journal journalist \
    journaliste jr korrespondent korrespondentin llc ltd magazine manager media network news of officer photographer post president press \
    producer professor radio redakteur redakteurin redaktion reporter reporterin rédacteur rédactrice school service specialist sr staff \
    team the times today tribune und university writer zeitung";

/// Distinct items of a list.
pub type Items<'a> = SmallVec<&'a str, 4>;

/// Dimension whose values are lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ListDimension {
    /// `author`. Full names with commas between them are a list, too.
    Author,
    /// `tag`.
    Tag,
}

impl ListDimension {
    /// Returns the dimension with this name in an event or a query, if it has lists.
    pub fn from_name(name: &str) -> Option<Self> {
        match name.strip_prefix(MORE_PREFIX).unwrap_or(name) {
            "author" => Some(Self::Author),
            "tag" => Some(Self::Tag),
            _ => None,
        }
    }

    /// Returns the text that stands for a list.
    pub fn join<'a>(self, items: impl IntoIterator<Item = &'a str>) -> String {
        let items: Items<'_> = items.into_iter().map(str::trim).filter(|item| !item.is_empty()).collect();
        let mut text = items.join(&SEPARATOR.to_string());
        if self.separator(&text) == Some(',') {
            // The sender says that this is one name.
            text.push(SEPARATOR);
        }
        text
    }

    /// Returns the items of a value. An empty list has the empty text, which means "not set".
    pub fn split(self, text: &str) -> Items<'_> {
        let Some(separator) = self.separator(text) else { return SmallVec::from([text]) };
        let mut items = Items::new();
        for item in text.split(separator).map(str::trim) {
            if !item.is_empty() && !items.contains(&item) {
                items.push(item);
            }
        }
        if items.is_empty() { SmallVec::from([""]) } else { items }
    }

    /// Returns the rows in which a value counts.
    pub fn groups(self, text: &str) -> Items<'_> {
        let mut items = self.split(text);
        if items.len() > MAX_GROUPED_ITEMS {
            items.truncate(MAX_GROUPED_ITEMS);
            items.retain(|item| *item != OTHER);
            items.push(OTHER);
        }
        items
    }

    /// Returns true if `names` has an item of a value, one of its rows, or the whole list as a sender may write it.
    pub(crate) fn has_name(self, text: &str, names: &BTreeSet<String>) -> bool {
        let items = self.split(text);
        if names.contains(text) || items.iter().any(|item| names.contains(*item)) {
            return true;
        }
        if items.len() > MAX_GROUPED_ITEMS && names.contains(OTHER) {
            return true;
        }
        // `Ann Lee, Bo Chen` is a list, but `Lee, Ann` and the tag `Paris, Texas` are the names of other rows.
        items.len() > 1 && names.get(&readable(text)).is_some_and(|name| self.split(name) == items)
    }

    fn separator(self, text: &str) -> Option<char> {
        if text.contains(SEPARATOR) {
            return Some(SEPARATOR);
        }
        (self == Self::Author && text.contains(", ") && text.split(',').all(is_full_name)).then_some(',')
    }
}

/// Returns a value for people to read: the items of a list have commas between them.
pub fn readable(text: &str) -> String {
    text.trim_end_matches(SEPARATOR).replace(SEPARATOR, ", ")
}

/// Returns true for a text like `Ann Lee` or `Jan van der Berg`, and false for `Lee`, `Ann B.`, `van der Berg` or `Staff Writer`.
pub fn is_full_name(text: &str) -> bool {
    let words: Items<'_> = text.split_whitespace().collect();
    let [first, .., last] = words[..] else { return false };
    let is_name =
        |word: &str| word.starts_with(|letter: char| letter.is_alphabetic() && !letter.is_lowercase());
    let is_other = |word: &&str| {
        let word = word.trim_end_matches('.').to_lowercase();
        word == "&" || NOT_IN_NAMES.split(' ').any(|other| other == word)
    };
    words.len() <= 5 && is_name(first) && is_name(last) && !last.ends_with('.') && !words.iter().any(is_other)
}

#[cfg(test)]
mod tests {
    use super::ListDimension::{Author, Tag};
    use super::*;

    #[test]
    fn commas_separate_only_full_names_of_authors() {
        assert_eq!(
            Author.split("Ann Lee, Jan van der Berg, J. R. Öz")[..],
            ["Ann Lee", "Jan van der Berg", "J. R. Öz"]
        );
        for one in [
            "Lee, Ann",
            "van der Berg, Jan Piet",
            "De Vries, Ann B.",
            "Martin Luther King, Jr.",
            "Ann Lee, Staff Writer",
            "Ann Lee, Associated Press",
            "Ann Lee, Bo Chen and Cy Diaz",
        ] {
            assert_eq!(Author.split(one)[..], [one]);
        }
        assert_eq!(Tag.split("New York, United States").len(), 1);
    }

    #[test]
    fn a_joined_list_has_each_of_its_items_once() {
        assert_eq!(Author.split(&Author.join(["Lee, Ann", " Bo ", "", "Bo"]))[..], ["Lee, Ann", "Bo"]);
        assert_eq!(Author.split(&Author.join(["García Márquez, Gabriel José"])).len(), 1);
        assert_eq!(Tag.split(&Tag.join([]))[..], [""]);
        assert_eq!(Tag.split("\u{1f} \u{1f}")[..], [""]);
    }

    #[test]
    fn a_filter_selects_the_events_of_its_row() {
        use crate::query::Predicate;
        let many: Vec<String> = (0..=MAX_GROUPED_ITEMS).map(|at| at.to_string()).collect();
        for list in [Author, Tag] {
            let [full, longer] = [1, 0].map(|first| list.join(many[first..].iter().map(String::as_str)));
            for value in [list.join(["Lee, Ann"]), list.join(["Lee", "Ann"]), String::new(), full, longer] {
                let passes = |on_item| Predicate::List(list, Box::new(on_item)).passes(&value);
                let rows = list.groups(&value);
                for row in ["Lee, Ann", "Lee", "", OTHER] {
                    assert_eq!(
                        passes(Predicate::In([row.to_owned()].into())),
                        rows.contains(&row),
                        "{value:?} {row}"
                    );
                    assert_ne!(passes(Predicate::NotIn([row.to_owned()].into())), rows.contains(&row));
                }
                assert_eq!(passes(Predicate::Contains(",".to_owned())), rows.contains(&"Lee, Ann"));
                assert_ne!(passes(Predicate::NotPrefix("Lee,".to_owned())), rows.contains(&"Lee, Ann"));
            }
        }
    }

    #[test]
    fn items_past_the_limit_share_a_row() {
        let names: Vec<String> = (0..=MAX_GROUPED_ITEMS).map(|at| at.to_string()).collect();
        let [full, longer] = [1, 0].map(|first| Tag.join(names[first..].iter().map(String::as_str)));
        assert_eq!(Tag.groups(&full), Tag.split(&full));
        assert_eq!(Tag.groups(&longer)[MAX_GROUPED_ITEMS..], [OTHER]);
    }
}
