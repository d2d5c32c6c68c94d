//! Dates that need their page to be read: `03/04/2024`, a date among other words, and the date in a permalink.

use super::is_among;
use tidemark_model::data::web::story::date::Publication;
use tidemark_model::data::web::story::headline::path;

/// Languages whose writers use both orders of day and month.
const BOTH_ORDERS: &str = "en en-ca en-ph es-pr es-us fr-ca";
/// The same for all regions of a language.
const BOTH_ORDERS_ANYWHERE: &str = "fil ja ko tl zh";
/// Further words of a line are not searched for a date.
const MAX_WORDS: usize = 32;

/// Date in an address like `/2024/03/ferry` or `/2024/03/12/ferry`.
#[derive(Clone, Copy)]
pub(super) struct Permalink {
    year: u16,
    month: u16,
    day: Option<u16>,
}

impl Permalink {
    /// Returns `None` for an archive, too: no name follows its date.
    pub(super) fn parse(url: &str) -> Option<Self> {
        let mut parts = path(url).trim_end_matches("/index.html").rsplit('/');
        parts.next().filter(|name| name.contains(char::is_alphabetic) && !name.starts_with("index."))?;
        // A section may stand before the name, or after the year.
        let mut folders: Vec<Option<u16>> = parts.take(4).map(|part| part.parse().ok()).collect();
        if folders.iter().flatten().count() == 3 {
            folders.retain(Option::is_some);
        }
        let numbers: Vec<u16> = folders.into_iter().take(3).map_while(|number| number).collect();
        match numbers[..] {
            [day @ 1..=31, month @ 1..=12, year @ 1990..2100] => Some(Self { year, month, day: Some(day) }),
            [month @ 1..=12, year @ 1990..2100, ..] => Some(Self { year, month, day: None }),
            _ => None,
        }
    }

    pub(super) fn day(self) -> Option<Publication> {
        Publication::parse(&format!("{}-{}-{}", self.year, self.month, self.day?))
    }

    pub(super) fn agrees_with(self, time: Publication) -> bool {
        if let Some(day) = self.day() {
            return is_near(day, time);
        }
        time.to_string().starts_with(&format!("{}-{:02}", self.year, self.month))
    }
}

/// Facts of a page that tell the order of day and month.
pub(super) struct DateReader {
    pub(super) permalink: Option<Permalink>,
    /// Tag in lower case, like `en-us`; empty if the page has none.
    pub(super) language: String,
}

impl DateReader {
    /// Reads the first time in a line like `Posted on 03/04/2024 | 3 comments`.
    pub(super) fn find(&self, line: &str) -> Option<Publication> {
        let words: Vec<String> =
            words(line).map(|word| self.ordered(word).unwrap_or_else(|| word.to_owned())).collect();
        // Without the month's name, three words would join any numbers to a date.
        let named =
            words.windows(3).filter(|words| words.iter().any(|word| word.starts_with(char::is_alphabetic)));
        let numeric = words.iter().filter(|word| word.contains('-')).cloned();
        let read = |text: String| Publication::first(std::iter::once(text));
        let day = named.map(|words| words.join(" ")).chain(numeric).find_map(read);
        // The whole line may have the time of day, but also a name like `Julia` that passes for a month.
        read(words.join(" ")).filter(|&whole| day.is_none_or(|day| is_near(day, whole))).or(day)
    }

    /// Returns a date of three numbers in the order of ISO 8601.
    fn ordered(&self, word: &str) -> Option<String> {
        let [first, second, mut year] = date_numbers(word)?;
        let has_dots = !word.contains(['/', '-']);
        if year < 100 {
            year += 2000;
            // `24-03-12` may begin with its year, and `6.4.12` be a version.
            if (!has_dots || word.len() < "12.03.24".len()) && self.permalink?.year != year {
                return None;
            }
        }
        let is_linked = |day: u16, month: u16| {
            self.permalink
                .is_some_and(|link| (link.year, link.month, link.day.unwrap_or(day)) == (year, month, day))
        };
        let primary = self.language.split('-').next().unwrap_or_default();
        let is_day_first = if first > 12 || second > 12 || first == second || has_dots {
            second <= 12
        } else if is_linked(first, second) || is_linked(second, first) {
            is_linked(first, second)
        } else if primary.is_empty()
            || is_among(BOTH_ORDERS_ANYWHERE, primary)
            || is_among(BOTH_ORDERS, &self.language)
        {
            return None;
        } else {
            !self.language.starts_with("en-us")
        };
        let (day, month) = if is_day_first { (first, second) } else { (second, first) };
        Some(format!("{year}-{month:02}-{day:02}"))
    }

    /// Returns true if a text has a date whose order the page does not tell.
    pub(super) fn is_ambiguous(&self, text: &str) -> bool {
        words(text).any(|word| date_numbers(word).is_some() && self.ordered(word).is_none())
    }
}

/// Returns true if two times can be of the same day in some zone.
pub(super) fn is_near(one: Publication, other: Publication) -> bool {
    one.time().as_unix_ms().abs_diff(other.time().as_unix_ms()) <= 36 * 3_600_000
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(' ').take(MAX_WORDS)
}

/// Returns the numbers of a date that ends with its year.
fn date_numbers(word: &str) -> Option<[u16; 3]> {
    let parts: Vec<&str> =
        word.trim_matches(|letter: char| !letter.is_ascii_digit()).split(['/', '-', '.']).collect();
    let [first, second, year] = parts[..] else { return None };
    let numbers = [first.parse().ok()?, second.parse().ok()?, year.parse().ok()?];
    (first.len() <= 2 && second.len() <= 2 && matches!(year.len(), 2 | 4)).then_some(numbers)
}
