//! One spelling for the path and the parameters of a URL.
//!
//! Invariants:
//! * The result is its own result, so a canonical URL is canonical.
//! * An escape that can change the meaning of a URL stays: `%2F` is no slash, and `%25` no escape.

use super::session;
use std::borrow::Cow;

/// Most layers of encoding that are removed. A text with more of them is none that programs make, and stays as it is.
const MAX_LAYERS: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Path,
    /// One parameter of the query: `page=2`.
    Parameter,
}

impl Part {
    /// Returns true if a character has the same meaning with and without an escape, and parsers leave it unescaped.
    const fn is_plain(self, byte: u8) -> bool {
        let is_special = match self {
            Self::Path => {
                matches!(byte, b'"' | b'#' | b'%' | b'/' | b'<' | b'>' | b'?' | b'\\' | b'`' | b'{' | b'}')
            }
            Self::Parameter => {
                matches!(byte, b'"' | b'#' | b'%' | b'&' | b'\'' | b'+' | b';' | b'<' | b'=' | b'>')
            }
        };
        byte.is_ascii_graphic() && !is_special
    }

    /// Returns the normal form of a part that a parser has accepted.
    pub(super) fn normal(self, text: &str) -> String {
        let normal = self.with_normal_escapes(text);
        let mut current = self.cleaned(&normal);
        for _ in 0..MAX_LAYERS {
            let Some(inner) = without_layer(&current) else { return current };
            current = self.cleaned(&self.with_normal_escapes(&inner));
        }
        normal
    }

    /// A decoded character can complete the escape of a stray percent sign, as in `%%41a`.
    fn with_normal_escapes(self, text: &str) -> String {
        let mut current = text.to_owned();
        for _ in 0..MAX_LAYERS {
            let length = current.len();
            current = normal_escapes(&current, |byte| self.is_plain(byte));
            if current.len() == length {
                break;
            }
        }
        current
    }

    /// Removes session ids and HTML escapes.
    fn cleaned(self, text: &str) -> String {
        match self {
            Self::Path => session::without_sessions(&without_html(text)).into_owned(),
            Self::Parameter => without_separator(text).to_owned(),
        }
    }
}

/// Returns the value of an escape: 65 for `%41`.
fn escaped_byte(escape: &str) -> Option<u8> {
    let digits = escape.strip_prefix('%')?.get(..2)?;
    let is_hex = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    u8::from_str_radix(digits, 16).ok().filter(|_| is_hex)
}

/// Replaces the escapes of plain characters by the characters, and writes all others in capitals.
pub(crate) fn normal_escapes(text: &str, is_plain: impl Fn(u8) -> bool) -> String {
    let mut normal = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('%') {
        let (before, escape) = rest.split_at(at);
        normal.push_str(before);
        let byte = escaped_byte(escape);
        let length = if byte.is_some() { 3 } else { 1 };
        match byte.filter(|&byte| is_plain(byte)) {
            Some(byte) => normal.push(char::from(byte)),
            None => normal.push_str(&escape[..length].to_ascii_uppercase()),
        }
        rest = &escape[length..];
    }
    normal.push_str(rest);
    normal
}

/// Removes one layer from a text that was encoded twice: `caf%25C3%25A9` becomes `caf%C3%A9`. Returns `None` for all others.
///
/// Encoding a text again changes all of its escapes. They then stand for text in UTF-8, and none for a letter, digit or dot. So `100%25` and
/// `5%2550` stay as they are.
pub(crate) fn without_layer(text: &str) -> Option<String> {
    let mut pieces = text.split('%');
    let mut inner = pieces.next()?.to_owned();
    let mut bytes = Vec::new();
    for piece in pieces {
        let escape = format!("%{}", piece.strip_prefix("25")?);
        let byte = escaped_byte(&escape)?;
        if byte.is_ascii_alphanumeric() || byte == b'.' {
            return None;
        }
        bytes.push(byte);
        if escape.len() > 3 {
            bytes.push(b' ');
        }
        inner.push_str(&escape);
    }
    (!bytes.is_empty() && std::str::from_utf8(&bytes).is_ok()).then_some(inner)
}

/// Replaces the escapes of `&` and `'` in HTML: `&amp;`, `&#38;`, `&#39;`. Addresses that were copied from the source of a page have them.
pub(crate) fn without_html(text: &str) -> Cow<'_, str> {
    const AMPERSANDS: [&str; 4] = ["amp;", "#38;", "#038;", "#x26;"];
    const APOSTROPHES: [&str; 3] = ["#39;", "#039;", "#x27;"];
    let is_escape = |(at, _): (usize, &str)| {
        let name = &text[at + 1..];
        without_prefix(name, &AMPERSANDS).or_else(|| without_prefix(name, &APOSTROPHES)).is_some()
    };
    if !text.match_indices('&').any(is_escape) {
        return Cow::Borrowed(text);
    }
    let mut plain = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, mut after)) = rest.split_once('&') {
        plain.push_str(before);
        while let Some(shorter) = without_prefix(after, &AMPERSANDS) {
            after = shorter;
        }
        let after_apostrophe = without_prefix(after, &APOSTROPHES);
        plain.push(if after_apostrophe.is_some() { '\'' } else { '&' });
        rest = after_apostrophe.unwrap_or(after);
    }
    plain.push_str(rest);
    Cow::Owned(plain)
}

/// Removes the rest of an escaped `&` from the beginning of a parameter: `amp;page=2` is `page=2`.
fn without_separator(mut parameter: &str) -> &str {
    while let Some(shorter) = without_prefix(parameter, &["amp;", "amp%3B"]) {
        parameter = shorter;
    }
    parameter
}

/// Removes one of these prefixes, in upper or lower case. Returns `None` if the text has none of them.
fn without_prefix<'a>(text: &'a str, prefixes: &[&str]) -> Option<&'a str> {
    prefixes.iter().find_map(|prefix| {
        let (start, rest) = text.split_at_checked(prefix.len())?;
        start.eq_ignore_ascii_case(prefix).then_some(rest)
    })
}

/// Returns the parameters of a query in their normal form.
pub(in crate::data) fn parameters(query: &str) -> impl Iterator<Item = String> {
    query.split('&').map(|piece| Part::Parameter.normal(piece)).filter(|piece| !piece.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_text_that_was_encoded_as_a_whole_loses_a_layer() {
        for (text, inner) in [
            ("/caf%25C3%25A9/", Some("/caf%C3%A9/")),
            ("/a%2520b", Some("/a%20b")),
            ("/100%2525", Some("/100%25")),
            ("/caf%C3%A9", None),
            ("/100%25", None),
            ("/100%25-off", None),
            ("/5%2550", None),
            ("/a%2520b%20c", None),
            ("/100%25ab", None),
            ("/plain", None),
        ] {
            assert_eq!(without_layer(text).as_deref(), inner, "{text}");
        }
    }

    #[test]
    fn a_text_with_absurdly_many_layers_stays_as_it_is() {
        let text = format!("/a%{}20", "25".repeat(5_000));
        assert_eq!(Part::Path.normal(&text), text);
        assert_eq!(Part::Path.normal("/a%2525252520"), "/a%20");
    }

    #[test]
    fn html_escapes_of_separators_are_removed_however_often_they_were_added() {
        for (text, plain) in [
            ("/a?b=1&amp;c=2", "/a?b=1&c=2"),
            ("/a?b=1&#38;c=2&#x26;d", "/a?b=1&c=2&d"),
            ("/R&amp;amp;D", "/R&D"),
            ("/it&#39;s&#039;&amp;#39;", "/it's''"),
            ("/a&ampere=1&b;&", "/a&ampere=1&b;&"),
        ] {
            assert_eq!(without_html(text), plain, "{text}");
        }
        assert_eq!(parameters("amp;b=1&AMP%3Bamp;c&&amp;").collect::<Vec<_>>(), ["b=1", "c"]);
    }
}
