//! Texts of visitors and sites, for people who read them among other words.

use std::borrow::Cow;
use tidemark_model::data::text::{ISOLATE, is_mark, one_line};
use unicode_bidi::BidiClass::{AL, R};
use unicode_bidi::bidi_class;

/// Decodes the characters beyond ASCII in a URL: `/über-uns` instead of `/%C3%BCber-uns`. All other escapes stay, because their characters
/// would have a meaning or not show.
pub fn readable_url(url: &str) -> Cow<'_, str> {
    if !url.contains('%') {
        return url.into();
    }
    let mut text = String::with_capacity(url.len());
    let mut rest = url;
    while let Some(at) = rest.find('%') {
        text += &rest[..at];
        rest = &rest[at..];
        let escape = escaped_letter(rest);
        text.push(escape.unwrap_or('%'));
        rest = &rest[escape.map_or(1, |letter| letter.len_utf8() * "%C3".len())..];
    }
    (text + rest).into()
}

/// Returns the visible character beyond ASCII whose escaped bytes are at the start of a text.
fn escaped_letter(text: &str) -> Option<char> {
    let escapes = text.as_bytes().as_chunks::<3>().0.iter().take(4);
    let bytes = escapes.map_while(|escape| match escape {
        [b'%', digits @ ..] if digits.iter().all(u8::is_ascii_hexdigit) => {
            u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
        }
        _ => None,
    });
    let bytes: Vec<u8> = bytes.collect();
    let letter = bytes.utf8_chunks().next()?.valid().chars().next()?;
    let is_visible = !letter.is_ascii() && !letter.is_control() && !letter.is_whitespace();
    (is_visible && !is_mark(letter)).then_some(letter)
}

/// Returns a text in one line. Isolates it if it has letters that are written from right to left, so that the words beside it keep their places.
pub fn isolated(text: &str) -> String {
    let kept = one_line(text, "\u{fffd}").replace(ISOLATE, "");
    if kept.chars().any(|letter| matches!(bidi_class(letter), R | AL)) {
        let [start, end] = ISOLATE;
        return format!("{start}{kept}{end}");
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_visible_characters_beyond_ascii_are_decoded_in_urls() {
        for (url, expected) in [
            ("/%C3%BCber-uns", "/über-uns"),
            ("/x/%D7%A9%D7%9C%D7%95%D7%9D/%E6%97%A5?q=100%25", "/x/שלום/日?q=100%25"),
            ("/%E0%A4%B9%E0%A4%BF%E0%A4%A8%E0%A5%8D%E0%A4%A6%E0%A5%80/%F0%9F%8C%8A", "/हिन्दी/🌊"),
            ("/%3Cb%3E%2F%20%C2%A0", "/%3Cb%3E%2F%20%C2%A0"),
            // Cut, invalid, or invisible.
            ("/%C3", "/%C3"),
            ("/%C3%", "/%C3%"),
            ("/%FF%C3%BC%é", "/%FFü%é"),
            ("/%E2%80%AEx%C2%85", "/%E2%80%AEx%C2%85"),
        ] {
            assert_eq!(readable_url(url), expected);
        }
    }

    #[test]
    fn texts_from_right_to_left_are_isolated_and_others_stay_as_they_are() {
        for (text, expected) in [
            ("Straße 123, 東京", "Straße 123, 東京"),
            ("שלום עולם 123", "\u{2068}שלום עולם 123\u{2069}"),
            ("a مرحبا b", "\u{2068}a مرحبا b\u{2069}"),
            ("a\u{2028}b\nc", "a b\u{fffd}c"),
            // Never closed, and closed too early.
            ("\u{202e}gpj.exe", "gpj.exe"),
            ("\u{2069}שלום", "\u{2068}שלום\u{2069}"),
        ] {
            assert_eq!(isolated(text), expected);
        }
    }
}
