//! Checks the language of comments and documents, and paths in documents.

use super::markdown::Page;
use std::fs;
use std::path::Path;

/// Words that must not open a comment. A comment starts with its subject, as a noun or a verb.
const QUESTION_WORDS: [&str; 9] = ["What", "Who", "Whose", "Whom", "Whether", "How", "Where", "Which", "Why"];

/// Phrases that compare the present with the past. Documents describe the present only.
const DIARY_PHRASES: [&str; 23] = [
    "used to be",
    "used to have",
    "used to need",
    "used to take",
    "earlier version",
    "previous version of this",
    "earlier we",
    "we tried",
    "at first,",
    "at first it",
    "at first we",
    "since then,",
    "since then it",
    "until recently",
    "formerly",
    "turned out",
    "measured again",
    "measured anew",
    "measured once more",
    "no longer needed",
    "no longer necessary",
    "no longer true",
    "this no longer",
];

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

/// Extensions of files in the repository. Other names in documents may belong to users.
const SOURCE_EXTENSIONS: [&str; 9] = ["rs", "md", "proto", "py", "js", "mjs", "ts", "tsx", "tsv"];

/// Returns the number of doc and module comments in Rust code, and those that open with a question word, with their lines.
pub(crate) fn question_openings(code: &str) -> (usize, Vec<(usize, String)>) {
    let mut comments = 0;
    let mut found = Vec::new();
    let mut is_inside = false;
    for (line, text) in (1..).zip(code.lines()) {
        let text = text.trim_start();
        let comment = text.strip_prefix("///").or_else(|| text.strip_prefix("//!"));
        let opening = comment.filter(|_| !is_inside).map(str::trim_start);
        is_inside = comment.is_some();
        let Some(opening) = opening else { continue };
        comments += 1;
        let word = opening.split(|letter: char| !letter.is_alphabetic()).next().unwrap_or_default();
        if QUESTION_WORDS.contains(&word) {
            found.push((line, opening.to_owned()));
        }
    }
    (comments, found)
}

/// Returns the dates and diary phrases in the prose of a document, with their lines. Code is not checked.
pub(crate) fn diary_entries(text: &str) -> Vec<(usize, String)> {
    let prose = prose_of(text);
    let mut found = Vec::new();
    for (at, line) in prose.iter().enumerate() {
        // A phrase may continue on the next line.
        let next = prose.get(at + 1).map_or("", String::as_str);
        let both = format!("{line} {next}");
        let phrases = DIARY_PHRASES.iter().filter(|phrase| starts_within(&both, phrase, line.len()));
        found.extend(phrases.map(|phrase| (at + 1, (*phrase).to_owned())));
        found.extend(dates_in(line).map(|date| (at + 1, date)));
    }
    found
}

/// Returns the lines of a document in lower case, without code blocks and inline code.
fn prose_of(text: &str) -> Vec<String> {
    let mut is_code = false;
    let prose = text.lines().map(|line| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        if is_code || is_fence {
            return String::new();
        }
        line.split('`').step_by(2).collect::<Vec<_>>().join("`").trim().to_lowercase()
    });
    prose.collect()
}

/// Returns true if a phrase of whole words starts before `end`.
fn starts_within(text: &str, phrase: &str, end: usize) -> bool {
    let is_whole = |at: usize| {
        let after = &text[at + phrase.len()..];
        !text[..at].ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric)
    };
    text.match_indices(phrase).any(|(at, _)| at < end && is_whole(at))
}

/// Returns the dates of past events in a line: `on 2026-03-10` and `in march 2026`. Dates in examples have no preposition.
fn dates_in(line: &str) -> impl Iterator<Item = String> {
    let is_word_end = |letter: char| !letter.is_alphanumeric() && letter != '-';
    let words: Vec<&str> = line.split(is_word_end).filter(|word| !word.is_empty()).collect();
    let is_year = |word: &str| word.len() == 4 && word.starts_with("20") && is_number(word);
    let is_day = |word: &str| {
        let parts: Vec<&str> = word.split('-').collect();
        parts.len() == 3
            && is_year(parts[0])
            && parts[1..].iter().all(|part| part.len() == 2 && is_number(part))
    };
    let mut found = Vec::new();
    for (at, preposition) in words.iter().enumerate() {
        match words[at + 1..] {
            _ if !["on", "of", "in", "since"].contains(preposition) => {}
            [day, ..] if is_day(day) => found.push(day.to_owned()),
            [month, year, ..] if MONTHS.contains(&month) && is_year(year) => {
                found.push(format!("{month} {year}"))
            }
            _ => {}
        }
    }
    found.into_iter()
}

fn is_number(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns the paths in a document's inline code that the repository does not have, with their lines. `names` are the names of all files.
pub(crate) fn missing_paths(repository: &Path, names: &[String], page: &Page) -> Vec<(usize, String)> {
    let spans = page.spans.iter().filter(|span| is_path(repository, &span.text));
    let missing =
        spans.filter(|span| !expanded(&span.text).iter().all(|path| exists(repository, names, path)));
    missing.map(|span| (span.line, span.text.clone())).collect()
}

/// Returns true if a text looks like a path of the repository: it has a source file's extension, ends with `/`, or starts with an existing
/// folder.
fn is_path(repository: &Path, text: &str) -> bool {
    let is_name = |letter: char| letter.is_ascii_alphanumeric() || "._-/{},*".contains(letter);
    if !text.chars().all(is_name) || text.starts_with(['/', '*', '-']) || text.contains("//") {
        return false;
    }
    let extension = text.rsplit_once('.').map(|(_, extension)| extension);
    let first = text.split_once('/').map(|(first, _)| first);
    extension.is_some_and(|extension| SOURCE_EXTENSIONS.contains(&extension))
        || (text.ends_with('/') && text.len() > 1)
        || first.is_some_and(|first| repository.join(first).is_dir())
}

/// Expands a list in braces: `a/{b,c}.rs` is `a/b.rs` and `a/c.rs`.
fn expanded(path: &str) -> Vec<String> {
    let parts = path.split_once('{').and_then(|(start, rest)| Some((start, rest.split_once('}')?)));
    match parts {
        Some((start, (list, end))) => list.split(',').map(|name| format!("{start}{name}{end}")).collect(),
        None => vec![path.to_owned()],
    }
}

fn exists(repository: &Path, names: &[String], path: &str) -> bool {
    let Some((folder, name)) = path.trim_end_matches('/').rsplit_once('/') else {
        return names.iter().any(|name| name == path) || repository.join(path).exists();
    };
    let Some((start, end)) = name.split_once('*') else { return repository.join(path).exists() };
    let entries = fs::read_dir(repository.join(folder)).into_iter().flatten().flatten();
    entries
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .any(|name| name.len() >= start.len() + end.len() && name.starts_with(start) && name.ends_with(end))
}
