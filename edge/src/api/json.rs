//! Bodies in JSON.

use std::borrow::Cow;
use tidemark_model::data::events::json;

/// Returns the text of a body, without faults that have one possible remedy: a damaged character affects only its own text. `for_nan`
/// replaces `NaN` and `Infinity`.
pub(crate) fn readable<'a>(body: &'a [u8], for_nan: Option<&'static str>) -> Cow<'a, str> {
    let text = json::utf8(body);
    json::repaired_with(&text, for_nan).map_or(text, Cow::Owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_characters_become_replacement_characters() {
        for (body, expected) in [
            (&br#"{"a":"party \ud83c"}"#[..], "party \u{fffd}"),
            (br#"{"a":"\uD83C\uDF89"}"#, "\u{1f389}"),
            (b"{\"a\":\"Stra\xdfe\"}", "Stra\u{fffd}e"),
            (b"\xef\xbb\xbf{\"a\":\"b\",}", "b"),
        ] {
            let value: serde_json::Value = serde_json::from_str(&readable(body, None)).unwrap();
            assert_eq!(value["a"], expected, "{}", String::from_utf8_lossy(body));
        }
    }
}
