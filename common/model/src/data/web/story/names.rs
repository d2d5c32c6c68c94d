//! Lists of authors and tags in a text.

use super::text::{is_name, is_readable, shortened};
use crate::data::events::event::MAX_DIMENSION_BYTES;
use crate::data::events::list::{ListDimension, MAX_GROUPED_ITEMS};

/// Words before the names of a byline.
const OPENINGS: [&str; 5] = ["by ", "by: ", "written by ", "posted by ", "author: "];
/// The same in other languages, in which they can be a part of a name, too.
const AMBIGUOUS_OPENINGS: [&str; 4] = ["von ", "par ", "por ", "door "];
const CONJUNCTIONS: [&str; 9] = [", and ", " and ", " AND ", " & ", " und ", " et ", " en ", ";", "|"];

/// Returns the names in a byline like `By Ann Lee and Bo Chen`. It is divided only if all parts are full names.
pub fn authors(byline: &str) -> Vec<String> {
    let byline = after_opening(byline, &OPENINGS)
        .or_else(|| {
            after_opening(byline, &AMBIGUOUS_OPENINGS)
                .filter(|name| name.contains(' ') && name.starts_with(char::is_uppercase))
        })
        .unwrap_or(byline);
    // Facebook's ids stand in `article:author`.
    if !is_name(byline) || !byline.contains(char::is_alphabetic) {
        return Vec::new();
    }
    let mut listed = byline.to_owned();
    for conjunction in CONJUNCTIONS.into_iter().filter(|conjunction| byline.contains(conjunction)) {
        listed = listed.replace(conjunction, ",");
    }
    let listed = listed.replace(',', ", ");
    match &ListDimension::Author.split(&listed)[..] {
        [first, ..] if *first == listed || byline.contains('(') => vec![byline.to_owned()],
        names => names.iter().map(|&name| name.to_owned()).collect(),
    }
}

/// Returns true for a byline that is just one name.
pub(crate) fn is_plain(byline: &str) -> bool {
    is_readable(byline)
        && !byline.contains(',')
        && !CONJUNCTIONS.into_iter().any(|conjunction| byline.contains(conjunction))
        && after_opening(byline, &OPENINGS).is_none()
        && after_opening(byline, &AMBIGUOUS_OPENINGS).is_none()
}

fn after_opening<'a>(byline: &'a str, openings: &[&str]) -> Option<&'a str> {
    openings.iter().find_map(|opening| {
        let (start, rest) = byline.split_at_checked(opening.len())?;
        start.eq_ignore_ascii_case(opening).then_some(rest)
    })
}

/// Returns the first of `News,Local`, as plug-ins join sections. A name like `Food, Drink` has a space.
pub fn first_section(text: &str) -> &str {
    text.split_once(',')
        .filter(|(_, rest)| rest.starts_with(char::is_alphabetic))
        .map_or(text, |(first, _)| first)
}

/// Returns the first of `Local, Ferry, Tickets`, too. `Food, Drink & Travel` and `Washington, D.C.` are one name each.
pub fn first_listed_section(text: &str) -> &str {
    let text = first_section(text.split(';').next().unwrap_or(text).trim_end());
    let Some((first, rest)) = text.split_once(", ") else { return text };
    let ends_name =
        CONJUNCTIONS.into_iter().any(|conjunction| rest.contains(conjunction)) || rest.ends_with('.');
    if ends_name && !rest.replace(", and ", " ").contains(',') { text } else { first }
}

/// Returns the tags of one source. Commas separate them only if the source is not a list already.
pub fn tags(values: Vec<String>) -> Vec<String> {
    let [only] = &values[..] else { return values };
    only.split([',', ';', '，', '、']).map(str::trim).filter(|tag| is_name(tag)).map(str::to_owned).collect()
}

/// Returns the value of a dimension with the first distinct items that fit into it.
pub fn join(dimension: ListDimension, items: &[String]) -> String {
    let mut distinct: Vec<&str> = Vec::new();
    let mut bytes = 0;
    for item in items.iter().map(|item| shortened(item)) {
        if distinct.iter().any(|earlier| earlier.eq_ignore_ascii_case(item)) {
            continue;
        }
        bytes += item.len() + 1;
        if bytes > MAX_DIMENSION_BYTES || distinct.len() == MAX_GROUPED_ITEMS {
            break;
        }
        distinct.push(item);
    }
    dimension.join(distinct)
}
