//! The people in a byline that has more than names: `View all posts by Ann Lee`, `Ann Lee y Bo Chen, 12 March 2024`.
//!
//! Filters for stored values rely on the normal form of a plain byline, which `names::authors` defines.

use super::is_among;
use tidemark_model::data::events::list::{MAX_GROUPED_ITEMS, is_full_name};
use tidemark_model::data::web::story::date::Publication;
use tidemark_model::data::web::story::names;
use tidemark_model::data::web::story::text::folded;

/// Words for "by". Most can be a part of a name, so they count only after one of [`LEADS`] or a number.
const PREPOSITIONS: &str = "av by da de di door from par por przez van von";
const LEADS: &str = "\
    ago article articles articoli artikel artículos beitrag beiträge berichten entradas erstellt escrito gepostet geschreven geschrieben mehr more \
    posted posts pubblicato publicado published publié reported reporting scritto stories story text verfasst veröffentlicht words written écrit";
/// Words that stand before the names, mostly with a colon.
const LABELS: &str = "auteur author authors autor autore autoren autorin by text von";
/// Words between the names and a time.
const FILLERS: &str = "\
    aktualisiert am ansehen anzeigen at el friday hace il last le monday on op posted published saturday sunday thursday tuesday um updated \
    veröffentlicht vor wednesday";
/// Words after a number that ends the names.
const UNITS: &str = "am comment comments day days horas hour hours kommentare min mins minuten minutes pm stunden tagen uhr views week weeks";
/// Folded texts of links that name no author.
const BUTTONS: &str = "allposts moreposts readmore seeallposts viewallarticles viewallposts viewprofile";
const MARKS: [char; 9] = [',', ';', '|', '/', '·', '•', '–', '—', '-'];
const CONJUNCTIONS: &str = "& + AND and e en et i och og und with y";

/// Returns the authors in the text of a property or a `meta` element.
pub(super) fn authors(byline: &str) -> Vec<String> {
    let mut authors = Vec::new();
    for text in names::authors(without_ending(without_opening(byline))) {
        let people: Vec<String> = parts(&text).into_iter().filter(|part| is_full_name(part)).collect();
        if people.len() > 1 && !text.contains('(') {
            authors.extend(people);
            // An agency has one word.
            let last = text.rsplit_once(" and ").map(|(_, last)| last).filter(|last| !last.contains(' '));
            authors.extend(last.map(str::to_owned));
        } else {
            authors.push(text);
        }
    }
    authors
}

/// Removes the links that only repeat a full name, like `Follow Ann Lee`.
pub(super) fn without_mentions(mut authors: Vec<String>) -> Vec<String> {
    let people: Vec<String> =
        authors.iter().take(MAX_GROUPED_ITEMS).filter(|name| is_full_name(name)).cloned().collect();
    authors.retain(|text| !people.iter().any(|name| text != name && text.ends_with(name.as_str())));
    authors
}

/// Returns the authors in a visible element. Themes also put jobs, buttons and whole biographies there.
pub(super) fn visible_authors(byline: &str) -> Vec<String> {
    const MAX_NAME_WORDS: usize = 5;
    let mut people = Vec::new();
    for text in authors(without_invitation(byline)) {
        let text = ["von ", "durch "].into_iter().find_map(|word| text.strip_prefix(word)).unwrap_or(&text);
        let text = text.split(" in ").next().filter(|start| is_full_name(start)).unwrap_or(text);
        let start = text.split([',', '|', '·', '•', '(', '@']).next().filter(|start| is_full_name(start));
        let name = start.unwrap_or(text).trim();
        let word = folded(name);
        let is_label =
            is_among(LEADS, &word) || name.rsplit(' ').take(1).any(|last| is_among(LABELS, &folded(last)));
        if name.split(' ').count() <= MAX_NAME_WORDS && !is_label && !is_among(BUTTONS, &word) {
            people.push(name.to_owned());
        }
    }
    people
}

/// Returns the name in a link like `About Ann Lee` or `View Ann Lee's posts`, and any other text as it is.
fn without_invitation(link: &str) -> &str {
    const OPENINGS: [&str; 7] =
        ["About ", "More about ", "See all of ", "View all of ", "View ", "Visit ", "Über "];
    let Some(rest) = OPENINGS.into_iter().find_map(|opening| link.strip_prefix(opening)) else { return link };
    let name =
        ["'s ", "’s "].into_iter().find_map(|ending| rest.split_once(ending)).map_or(rest, |(name, _)| name);
    if is_full_name(name) && !name.starts_with("All ") { name } else { link }
}

/// Returns the people in a line like `Posted on 12 March 2024 by Ann Lee in Local`. Without a word for "by", the line has none.
pub(super) fn authors_in_line(line: &str) -> Vec<String> {
    let Some(rest) = after_by(line) else { return Vec::new() };
    let ends = [" in ", " IN ", " | ", " · ", " • ", " – ", " — ", " - ", " / ", ". "]
        .into_iter()
        .filter_map(|end| rest.find(end));
    // A period may follow an initial.
    let end = ends.filter(|&end| rest[..end].rsplit(' ').next().is_some_and(|word| word.len() > 2)).min();
    let mut people = visible_authors(&rest[..end.unwrap_or(rest.len())]);
    people.retain(|name| !name.contains(|letter: char| letter.is_ascii_digit() || ":,|".contains(letter)));
    // `By the end of May` names no author.
    people.retain(|name| !name.contains(' ') || is_full_name(name));
    people
}

/// Returns the rest of a line after its word for "by".
pub(super) fn after_by(line: &str) -> Option<&str> {
    let opened = ["By ", "by ", "Von ", "von ", "Par ", "par ", "Por "]
        .into_iter()
        .find_map(|word| line.strip_prefix(word));
    let rest = opened.unwrap_or_else(|| without_opening(line));
    line[..line.len() - rest.len()].contains(char::is_alphabetic).then_some(rest)
}

/// Returns `Anna Neri` for `Di Anna Neri` on an Italian page. In other languages, such a word begins a name.
pub(super) fn without_local_by<'a>(byline: &'a str, language: &str) -> &'a str {
    let by = match language.split('-').next() {
        Some("it") => "di",
        Some("nb" | "nn" | "no" | "sv") => "av",
        Some("da") => "af",
        _ => return byline,
    };
    let Some((first, rest)) = byline.split_once(' ') else { return byline };
    let has_full_name = || visible_authors(rest).first().is_some_and(|name| is_full_name(name));
    if first.eq_ignore_ascii_case(by) && has_full_name() { rest } else { byline }
}

/// Returns true for the name of a company or a desk, like `Harbour Media GmbH`.
pub(super) fn is_organization(name: &str) -> bool {
    name.contains("www.") || name.split(' ').any(|word| is_among("editorial gmbh inc llc ltd", &folded(word)))
}

fn without_opening(byline: &str) -> &str {
    if byline.split_once(',').is_some_and(|(start, _)| is_full_name(start)) {
        return byline;
    }
    let mut previous = "";
    let mut rest = byline;
    while let Some((word, after)) = rest.split_once(' ') {
        let is_noun = word.ends_with(':') || matches!(word, "Author" | "Autor" | "Auteur");
        let is_label = previous.is_empty() && is_noun && is_among(LABELS, &folded(word));
        // `12 de marzo` is a date.
        let ends_time = previous.contains(|letter: char| letter.is_ascii_digit()) && word != "de";
        let follows_lead = ends_time || is_among(LEADS, &folded(previous));
        if is_label || (follows_lead && is_among(PREPOSITIONS, &folded(word))) {
            return after;
        }
        if !word.trim_matches(MARKS).is_empty() {
            previous = word;
        }
        rest = after;
    }
    byline.trim_start_matches(['|', '·', '•', '–', '—', ' '])
}

fn without_ending(byline: &str) -> &str {
    let before_time = before_time(byline);
    let mut names = before_time.unwrap_or(byline);
    loop {
        names = names.trim_end_matches(|letter: char| MARKS.contains(&letter) || " (→»".contains(letter));
        let (start, last) = names.rsplit_once(' ').unwrap_or(("", names));
        // `Ann Le` and `Joe Friday` are names.
        let is_surname = last.starts_with(char::is_uppercase)
            && !last.ends_with(':')
            && !start.is_empty()
            && !start.contains(' ');
        let may_go = if before_time.is_some() { !is_surname } else { matches!(last, "ansehen" | "anzeigen") };
        if !may_go || !is_among(FILLERS, &folded(last)) {
            return names;
        }
        names = start;
    }
}

/// Returns the text before a date, a time of day or an age. The number in `Channel 4 News` is none of them.
fn before_time(byline: &str) -> Option<&str> {
    let (before, time) = byline.split_at(byline.find(|letter: char| letter.is_ascii_digit())?);
    let words: Vec<&str> = time.split(' ').take(5).collect();
    let is_date = |text: &str| Publication::parse(text).is_some();
    let first = words[0];
    let has_numbers =
        first.split([':', '/', '.', '-']).filter(|part| part.parse::<u16>().is_ok()).count() > 1;
    // As in `10h15`. A handle has no space before its number.
    let is_clock = before.ends_with(' ')
        && first.split_once('h').is_some_and(|(_, minutes)| minutes.parse::<u8>().is_ok());
    if is_clock || (has_numbers && (first.contains(':') || first.len() > "24/7".len())) {
        return Some(before);
    }
    let second = words.get(1)?;
    // The texts of two elements may have no space between them: `Ann LeeMarch 12, 2024`.
    let month_at =
        before.trim_end().rfind(|letter: char| letter == ' ' || letter.is_uppercase()).unwrap_or(0);
    if is_date(&format!("{} {first} {second}", &before[month_at..])) {
        return Some(&before[..month_at]);
    }
    let has_date = (3..=words.len()).any(|count| is_date(&words[..count].join(" ")));
    (has_date || is_among(UNITS, &folded(second))).then_some(before)
}

/// Divides a text at marks and conjunctions. A place or a job follows a dash.
fn parts(text: &str) -> Vec<String> {
    let names = text.split(" - ").flat_map(|part| part.split(['–', '—'])).next().unwrap_or(text);
    let spaced = names.replace([',', ';', '|', '/'], " , ");
    let words: Vec<&str> = spaced.split_whitespace().collect();
    words
        .split(|word| word.trim_matches(MARKS).is_empty() || is_among(CONJUNCTIONS, word))
        .map(|part| part.join(" "))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_and_times_around_a_name_are_left_out() {
        for byline in [
            "View all posts by Ann Lee →",
            "Alle Beiträge von Ann Lee anzeigen",
            "Voir tous les articles par Ann Lee",
            "Autor: Ann Lee",
            "Mehr von Ann Lee",
            "Reporting by Ann Lee",
            "Ann Lee 10h15",
            "Ann Lee 10 a.m.",
            "By Ann Lee 3 comments",
            "Posted on March 12, 2024 by Ann Lee",
            "12.03.2024 | von Ann Lee",
            "By Ann Lee on Tuesday, March 12, 2024 | 3 comments",
            "Ann LeeMarch 12, 2024",
            "Ann Lee, 12 de marzo de 2024",
            "Ann Lee · 5 min read",
            "Ann Lee - Updated 9:15",
            "Ann Lee (03/04/2024)",
            "Ann Lee, updated 9:15 by Bo Chen",
        ] {
            assert_eq!(authors(byline), ["Ann Lee"], "{byline}");
        }
        assert_eq!(authors("Ann May 12 March 2024"), ["Ann May"]);
        assert_eq!(authors("Reuters Updated: March 12, 2024"), ["Reuters"]);
        assert_eq!(authors("Ann Le 12.03.2024"), ["Ann Le"]);
    }

    #[test]
    fn each_person_is_an_author() {
        for byline in [
            "Ann Lee, Bo Chen y Cy Diaz 12/03/2024 10:15",
            "Por Ann Lee, Bo Chen e Cy Diaz",
            "Ann Lee / Bo Chen / Cy Diaz - New York",
            "By Ann Lee, Bo Chen and Cy Diaz, Staff Writers",
        ] {
            assert_eq!(authors(byline), ["Ann Lee", "Bo Chen", "Cy Diaz"], "{byline}");
        }
        assert_eq!(authors("Ann Lee, Bo Chen and Reuters"), ["Ann Lee", "Bo Chen", "Reuters"]);
    }

    #[test]
    fn a_name_keeps_its_particles_and_numbers() {
        for name in
            ["José Ortega y Gasset", "Ann von der Lee", "Channel 4 News", "News 24/7", "ann1984", "Lee, Ann"]
        {
            assert_eq!(visible_authors(name), [name]);
        }
    }

    #[test]
    fn jobs_labels_and_biographies_on_a_page_are_not_authors() {
        for text in ["Ann Lee @annlee", "About Ann Lee", "View Ann Lee’s profile", "By Ann Lee in Local"] {
            assert_eq!(visible_authors(text), ["Ann Lee"], "{text}");
        }
        assert_eq!(visible_authors("Ann Lee, Staff Writer"), ["Ann Lee"]);
        for text in [
            "About the Author",
            "View All Posts",
            "Read more",
            "Posted by",
            "Posted on 12 March 2024",
            "She has sailed for many years",
        ] {
            assert!(visible_authors(text).is_empty(), "{text}");
        }
    }
}
