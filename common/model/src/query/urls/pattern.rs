//! Conditions on a part of a URL.

use crate::data::text::contains_any_case;
use crate::data::web::canonical::spelling::{normal_escapes, without_html, without_layer};
use std::fmt::Write as _;

/// Place of a text in a URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Anchor {
    Start,
    End,
    Anywhere,
    AnywhereInAnyCase,
    Whole,
}

/// Text that a URL has at some place.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Pattern {
    anchor: Anchor,
    /// The text as written. It may begin or end within an escape.
    written: String,
    /// The text in the form of [`comparable`]; `None` if it has no other spelling.
    comparable: Option<String>,
}

impl Pattern {
    pub(super) fn new(anchor: Anchor, text: &str) -> Self {
        let has_spellings = !text.bytes().all(|byte| is_literal(byte) || byte == b'/');
        let comparable = has_spellings.then(|| comparable(&normal_escapes(text, is_literal)));
        Self { anchor, written: text.to_owned(), comparable }
    }

    pub(super) fn matches(&self, url: &str) -> bool {
        if self.has(url, &self.written) {
            return true;
        }
        let Some(text) = &self.comparable else { return false };
        // Stored URLs and the values of dimensions can have other spellings.
        let may_differ = url.bytes().any(|byte| matches!(byte, b'%' | b'&') || needs_escape(byte));
        self.has(url, text) || may_differ && self.has(&comparable(url), text)
    }

    /// Returns the start that all spellings of the matching URLs share.
    pub(super) fn common_prefix(&self) -> Option<&str> {
        let length = self.written.bytes().take_while(|&byte| is_literal(byte) || byte == b'/').count();
        matches!(self.anchor, Anchor::Start | Anchor::Whole).then(|| &self.written[..length])
    }

    fn has(&self, url: &str, text: &str) -> bool {
        match self.anchor {
            Anchor::Start => url.starts_with(text),
            Anchor::End => url.ends_with(text),
            Anchor::Anywhere => url.contains(text),
            Anchor::AnywhereInAnyCase => contains_any_case(url, text),
            Anchor::Whole => url == text,
        }
    }
}

/// Returns true for the characters that no sender escapes. Their escapes in a stored URL stay, so that [`Pattern::common_prefix`] holds.
fn is_literal(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_')
}

fn needs_escape(byte: u8) -> bool {
    !byte.is_ascii_graphic() || b"\"<>`{}".contains(&byte)
}

/// Returns a URL or a part of one with escapes only where a character needs one, or where it would separate parts of the URL.
fn comparable(text: &str) -> String {
    let is_plain = |byte: u8| !is_literal(byte) && !needs_escape(byte) && !b"#%/?\\".contains(&byte);
    let inner = without_layer(text);
    let text = inner.as_deref().unwrap_or(text);
    let (path, parameters) = text.split_at(text.find('?').unwrap_or(text.len()));
    let mut plain = normal_escapes(path, is_plain);
    plain.push_str(&normal_escapes(parameters, |byte| is_plain(byte) && !b"&+;=".contains(&byte)));
    let mut escaped = String::with_capacity(plain.len());
    for byte in without_html(&plain).bytes() {
        if needs_escape(byte) {
            // Writing to a string cannot fail.
            let _ = write!(escaped, "%{byte:02X}");
        } else {
            escaped.push(char::from(byte));
        }
    }
    escaped
}
