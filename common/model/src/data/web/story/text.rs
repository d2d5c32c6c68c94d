//! Texts of markup as readers see them.

use std::borrow::Cow;

/// Longest headline, name or section from markup.
pub const MAX_CHARACTERS: usize = 200;
/// The rest of a longer text is not read.
const MAX_READ_BYTES: usize = 3_000;
/// Further elements stay in a text. Removing one takes a pass over all of it.
pub const MAX_STYLES: usize = 64;
const INVISIBLE: [char; 3] = ['\u{ad}', '\u{200b}', '\u{feff}'];
/// Elements with which editors style a headline.
const INLINE_ELEMENTS: [&str; 10] = ["a", "b", "cite", "code", "em", "i", "span", "strong", "sub", "sup"];

/// Returns a text without entities, styles, invisible characters and repeated spaces.
pub fn readable(text: &str) -> String {
    let text = &text[..text.floor_char_boundary(MAX_READ_BYTES)];
    // A template escapes what its content system has escaped already. As in an attribute, `&copy=1` is not an entity.
    let text = htmlize::unescape_attribute(htmlize::unescape_attribute(without_styles(text)));
    let mut readable = String::with_capacity(text.len());
    for word in text
        .split(|letter: char| letter.is_whitespace() || letter.is_control())
        .filter(|word| !word.is_empty())
    {
        if !readable.is_empty() {
            readable.push(' ');
        }
        readable.extend(word.split(INVISIBLE));
    }
    readable
}

/// Returns true only if [`readable`] would not change a trimmed text.
pub(crate) fn is_readable(text: &str) -> bool {
    !text.contains("  ")
        && !text.contains(|letter: char| {
            matches!(letter, '&' | '<')
                || INVISIBLE.contains(&letter)
                || letter.is_control()
                || (letter != ' ' && letter.is_whitespace())
        })
}

/// Removes line breaks, and inline elements that have both tags. A single tag may be what the headline is about.
fn without_styles(text: &str) -> Cow<'_, str> {
    if !text.contains('<') {
        return text.into();
    }
    let mut text = text.replace("<br>", " ").replace("<br/>", " ").replace("<br />", " ");
    let mut removed = 0;
    for name in INLINE_ELEMENTS {
        while removed < MAX_STYLES
            && let Some((before, after)) = text.split_once(&format!("</{name}>"))
            && let Some(start) = before.rfind(&format!("<{name}>")).max(before.rfind(&format!("<{name} ")))
            && let Some((_, content)) = before[start..].split_once('>')
        {
            text = [&before[..start], content, after].concat();
            removed += 1;
        }
    }
    text.into()
}

/// Returns the first [`MAX_CHARACTERS`] of a text.
pub fn shortened(text: &str) -> &str {
    text.char_indices().nth(MAX_CHARACTERS).map_or(text, |(end, _)| text[..end].trim_end())
}

/// Returns only the letters and digits of a text, in lower case, to compare two spellings.
pub fn folded(text: &str) -> String {
    text.chars().filter(|letter| letter.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// Returns false for what templates write in the place of a name: a link, a variable, or a word for nothing.
pub fn is_name(text: &str) -> bool {
    let is_link =
        !text.contains(' ') && ["http:", "https:", "www.", "/"].iter().any(|start| text.starts_with(start));
    !is_link
        && !text.starts_with("{{")
        && !matches!(text, "" | "-" | "null" | "undefined" | "[object Object]")
}
