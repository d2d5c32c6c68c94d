//! Names of exported files: `example.com by url where device mobile 2026-12-20 to 2026-12-21.csv`.
//!
//! A name has only letters, digits and `.-_,`, which every system accepts. The header has a second name if there are letters beyond ASCII
//! (RFC 6266), and browsers prefer it. In the first one, the site is spelled as in the domain name system.

use axum::http::HeaderValue;
use std::collections::BTreeSet;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::text::is_mark;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::listed_sites;
use tidemark_model::query::event_search::{EventField, EventSearch};
use tidemark_model::query::{Predicate, Query, SiteSelection};
use tidemark_proto::v1;
use url::form_urlencoded::byte_serialize;

/// Longest part of a name, in bytes. Systems allow 255 for all parts together.
const MAX_PART_BYTES: usize = 60;

/// Returns the header for the answer to a query. Its parsed form has stand-ins for goals and the facts of pages.
pub(crate) fn of_query(wire: &v1::Query, query: &Query) -> HeaderValue {
    let by = if wire.group_by.is_empty() { String::new() } else { format!("by {}", wire.group_by.join(" ")) };
    let filters = query.filters.iter().enumerate().map(|(at, filter)| {
        if let Some(written) = wire.filters.get(at).filter(|written| written.dimension != filter.field.name())
            && let Ok(predicate) = Predicate::parse(written)
        {
            return condition(&written.dimension, &predicate);
        }
        condition(filter.field.name(), &filter.predicate)
    });
    let range = range(&query.calendar, query.range().start, query.range().end);
    header(query.site.name(), &[&by, &conditions(filters), &range])
}

/// Returns the header for single events. A search without an end ends `now`.
pub(crate) fn of_events(search: &EventSearch, calendar: &Calendar, now: EventTime) -> HeaderValue {
    let filters = search.filters.iter().map(|(field, predicate)| match field {
        EventField::Kind => condition("kind", predicate),
        EventField::Query(field) => condition(field.name(), predicate),
    });
    let range = range(calendar, search.from, search.to.min(now));
    header(search.site.name(), &["events", &conditions(filters), &range])
}

/// Returns the header for the refused events of these sites; all if there are none.
pub(crate) fn of_refused_events(sites: &[String]) -> HeaderValue {
    let site = if sites.is_empty() { SiteSelection::All.name().to_owned() } else { sites.join(" ") };
    header(&site, &["refused events"])
}

fn conditions(conditions: impl Iterator<Item = String>) -> String {
    let conditions: Vec<String> = conditions.collect();
    if conditions.is_empty() { String::new() } else { format!("where {}", conditions.join(" ")) }
}

fn condition(field: &str, predicate: &Predicate) -> String {
    let list = |values: &BTreeSet<String>| {
        // Filters have a value with white space around it in both forms.
        let values: BTreeSet<&str> = values.iter().map(|value| value.trim()).collect();
        Vec::from_iter(values).join(" ")
    };
    let (not, values) = match predicate.on_item() {
        Predicate::In(values) => ("", list(values)),
        Predicate::NotIn(values) => ("not", list(values)),
        Predicate::Prefix(text)
        | Predicate::Suffix(text)
        | Predicate::Contains(text)
        | Predicate::ContainsAnyCase(text) => ("", text.clone()),
        Predicate::NotPrefix(text) | Predicate::NotSuffix(text) | Predicate::NotContains(text) => {
            ("not", text.clone())
        }
        Predicate::Part(_)
        | Predicate::Url(_)
        | Predicate::Forms(_)
        | Predicate::Spellings(_)
        | Predicate::Moved(_)
        | Predicate::List(..) => return String::new(),
    };
    let values = if values.is_empty() { "none" } else { &values };
    format!("{field} {not} {values}")
}

fn range(calendar: &Calendar, from: EventTime, to: EventTime) -> String {
    format!("{} to {}", short(calendar, from), short(calendar, to))
}

/// Returns the local date, and the time if it is not midnight: `2026-12-21 1005`. Times in UTC end in `Z`.
fn short(calendar: &Calendar, time: EventTime) -> String {
    let text = calendar.format(time);
    let zone = if text.ends_with('Z') { "Z" } else { "" };
    match text.split_once('T') {
        Some((day, clock)) if clock.starts_with("00:00:00") => day.to_owned(),
        Some((day, clock)) => format!("{day} {}{zone}", clock.get(..5).unwrap_or(clock).replace(':', "")),
        None => text,
    }
}

/// The names of further sites would leave no room for the range.
const MAX_NAMED_SITES: usize = 3;

fn header(site: &str, parts: &[&str]) -> HeaderValue {
    let site = match listed_sites(site).count() {
        1 if site == SiteSelection::All.name() => "all sites",
        ..=MAX_NAMED_SITES => site,
        count => &format!("{count} sites"),
    };
    let name = |site: &str, is_unsafe: fn(char) -> bool| {
        let parts = std::iter::once(&site).chain(parts).map(|part| words(part, is_unsafe));
        let parts: Vec<String> = parts.filter(|part| !part.is_empty()).collect();
        format!("{}.csv", parts.join(" "))
    };
    let full = name(site, is_unsafe);
    let domain = url::Host::parse(site).map_or_else(|_| site.to_owned(), |host| host.to_string());
    let ascii = name(&domain, |letter| !letter.is_ascii() || is_unsafe(letter));
    let mut value = format!("attachment; filename=\"{ascii}\"");
    if !full.is_ascii() {
        let encoded: String = byte_serialize(full.as_bytes()).collect();
        value += &format!("; filename*=UTF-8''{}", encoded.replace('+', "%20"));
    }
    HeaderValue::from_str(&value).unwrap_or(HeaderValue::from_static("attachment"))
}

/// Returns the words between unsafe letters, separated by spaces.
fn words(text: &str, is_unsafe: fn(char) -> bool) -> String {
    let words: Vec<&str> = text.split(is_unsafe).filter(|word| !word.is_empty()).collect();
    let mut words = words.join(" ");
    words.truncate(words.floor_char_boundary(MAX_PART_BYTES));
    words.truncate(words.trim_end().len());
    words
}

/// Returns true for letters that some system forbids in the name of a file, and for those that do not show.
fn is_unsafe(letter: char) -> bool {
    if letter.is_ascii() {
        return !letter.is_ascii_alphanumeric() && !".-_,".contains(letter);
    }
    let is_format = matches!(
        letter,
        '\u{ad}' | '\u{200b}'..='\u{200d}' | '\u{2060}'..='\u{206f}' | '\u{feff}'
    );
    is_format || is_mark(letter) || letter.is_control() || letter.is_whitespace()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::data::schema::Schema;
    use tidemark_model::query::condition::parse_filter;

    fn name(site: &str, from: &str, groups: &[&str], filters: &[&str]) -> String {
        let wire = v1::Query {
            site: site.to_owned(),
            from: from.to_owned(),
            group_by: groups.iter().map(|&group| group.to_owned()).collect(),
            filters: filters.iter().map(|text| parse_filter(text).unwrap()).collect(),
            ..v1::Query::default()
        };
        let now = EventTime::parse_rfc3339("2026-12-21T10:05:00Z").unwrap();
        let header = of_query(&wire, &Query::parse(&wire, &Schema::default(), now).unwrap());
        header.to_str().unwrap().strip_prefix("attachment; filename=").unwrap().to_owned()
    }

    #[test]
    fn a_name_has_the_site_the_groups_the_filters_and_the_range() {
        assert_eq!(
            name("example.com", "yesterday", &["url"], &[]),
            r#""example.com by url 2026-12-20 to 2026-12-21 1005Z.csv""#
        );
        assert_eq!(name("*", "-1h", &[], &[]), r#""all sites 2026-12-21 0905Z to 2026-12-21 1005Z.csv""#);
        assert_eq!(
            name("a.b", "2026-12-21", &[], &["url^=/news/", "device!=bot,tv", "campaign="]),
            r#""a.b where url news device not bot tv campaign none 2026-12-21 to 2026-12-21 1005Z.csv""#
        );
    }

    #[test]
    fn other_scripts_have_a_second_name() {
        let header = name("пример.рф", "2026-12-21", &[], &["section=Küche"]);
        let (ascii, full) = header.split_once("; filename*=UTF-8''").unwrap();
        assert_eq!(
            ascii,
            r#""xn--e1afmkfd.xn--p1ai where section K che 2026-12-21 to 2026-12-21 1005Z.csv""#
        );
        assert!(full.starts_with("%D0%BF%D1%80%D0%B8%D0%BC%D0%B5%D1%80.%D1%80%D1%84%20where"), "{full}");
        assert!(full.contains("K%C3%BCche%202026-12-21%20to"), "{full}");
    }

    #[test]
    fn awkward_texts_leave_a_short_safe_name() {
        let awkward = format!("section=\r\n../\u{202e}{}", "é".repeat(2_000));
        let header = name("example.com", "2026-12-21", &["url"], &[&awkward]);
        assert!(header.starts_with("\"example.com by url where section .. 2026"), "{header}");
        assert!(header.len() < 600 && !header.contains("%E2%80%AE"), "{header}");
    }
}
