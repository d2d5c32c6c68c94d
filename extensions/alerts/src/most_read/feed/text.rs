//! Text of a feed and of its headlines.

use encoding_rs::{Encoding, UTF_8, WINDOWS_1252};
use flate2::read::MultiGzDecoder;
use quick_xml::Reader;
use quick_xml::events::Event;
use std::borrow::Cow;
use std::io::Read as _;

/// Largest file, before and after decompression.
pub(super) const MAX_BYTES: usize = 8 << 20;
/// Some servers compress a `.gz` file again.
const MAX_GZIP_LAYERS: usize = 2;
const INLINE_TAGS: [&str; 18] = [
    "a", "abbr", "b", "cite", "code", "del", "em", "font", "i", "mark", "q", "s", "small", "span", "strong",
    "sub", "sup", "u",
];

pub(super) fn too_large() -> String {
    format!("it has more than {} MiB", MAX_BYTES >> 20)
}

/// Decompresses a body if it is gzip, whatever its name and type. Adds the output to `spent_bytes`, also after an error.
pub(super) fn decompress(mut body: Vec<u8>, spent_bytes: &mut usize) -> Result<Vec<u8>, String> {
    for _ in 0..MAX_GZIP_LAYERS {
        if !body.starts_with(b"\x1f\x8b") {
            break;
        }
        let mut plain = Vec::new();
        let outcome = MultiGzDecoder::new(&body[..]).take(MAX_BYTES as u64 + 1).read_to_end(&mut plain);
        *spent_bytes += plain.len();
        if outcome.map_err(|error| format!("it is not valid gzip: {error}"))? > MAX_BYTES {
            return Err(too_large());
        }
        body = plain;
    }
    Ok(body)
}

/// Decodes XML by its byte order mark, or else by the `charset` of HTTP, or else by its declaration.
pub(super) fn decode<'a>(body: &'a [u8], content_type: &str) -> Cow<'a, str> {
    let declared = match Reader::from_reader(body.trim_ascii_start()).read_event() {
        Ok(Event::Decl(declaration)) => {
            declaration.encoding().and_then(|label| Encoding::for_label(label.ok()?.as_bytes()))
        }
        _ => None,
    };
    // A declaration that can be read as ASCII is not in UTF-16, whatever it says.
    let declared = declared.map_or(UTF_8, Encoding::output_encoding);
    let (text, _, has_errors) = declared.decode(body);
    let Some(charset) = charset(content_type) else { return text };
    // Servers add Latin-1 to any file by default, and other encodings are hardly ever valid UTF-8.
    let is_utf16 = body.contains(&0);
    if !has_errors && !is_utf16 && (charset == WINDOWS_1252 || (declared == UTF_8 && !body.is_ascii())) {
        return text;
    }
    let charset = if is_utf16 { charset } else { charset.output_encoding() };
    let (by_charset, _, charset_has_errors) = charset.decode(body);
    if charset_has_errors && !has_errors { text } else { by_charset }
}

fn charset(content_type: &str) -> Option<&'static Encoding> {
    let mut parameters = content_type.split(';').filter_map(|parameter| parameter.split_once('='));
    let (_, label) = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("charset"))?;
    Encoding::for_label(label.trim().trim_matches(['"', '\'']).as_bytes())
}

/// Markup that a title has.
#[derive(Clone, Copy, Default)]
pub(super) enum Markup {
    /// Only Atom declares it.
    #[default]
    Unknown,
    Text,
    Html,
}

/// Returns a title as one line of text.
pub(super) fn headline(title: &str, markup: Markup) -> String {
    let text = match markup {
        Markup::Html => without_tags(title, |_| true),
        Markup::Unknown if title.contains('<') => {
            // Without an end tag, the brackets are text: "Why <em> matters", "Vec<T>".
            let lower = title.to_ascii_lowercase();
            let closed: Vec<_> =
                INLINE_TAGS.into_iter().filter(|name| lower.contains(&format!("</{name}>"))).collect();
            without_tags(title, |name| closed.contains(&name))
        }
        Markup::Unknown | Markup::Text => title.to_owned(),
    };
    // Content systems escape headlines as HTML, and then again as XML.
    unescaped(&text).split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Decodes entities by the rules for attributes, which leave the `&copy=1` of a link alone.
pub(super) fn unescaped(text: &str) -> String {
    htmlize::unescape_attribute(text).into_owned()
}

fn without_tags(html: &str, is_tag: impl Fn(&str) -> bool) -> String {
    let mut text = String::new();
    for piece in html.split_inclusive('>') {
        let Some((before, tag)) = piece.strip_suffix('>').and_then(|piece| piece.rsplit_once('<')) else {
            text += piece;
            continue;
        };
        let name = tag.trim_matches('/').split(char::is_whitespace).next().unwrap_or_default();
        match name.to_ascii_lowercase().as_str() {
            "br" => text.extend([before, " "]),
            name if is_tag(name) => text += before,
            _ => text += piece,
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::tests::gzip;
    use super::*;
    use encoding_rs::WINDOWS_1251;

    #[test]
    fn the_charset_of_http_counts_unless_the_bytes_contradict_it() {
        for (text, encoding, declared, charset) in [
            ("Tür", WINDOWS_1252, "", "ISO-8859-1"),
            ("Буря", WINDOWS_1251, "utf-8", "\"windows-1251\""),
            ("Tür", UTF_8, "ISO-8859-1", "utf-8"),
            ("Tür", UTF_8, "", "ISO-8859-1"),
            ("Tür", WINDOWS_1252, "ISO-8859-1", "utf-8"),
            ("Буря", WINDOWS_1251, "windows-1251", "ISO-8859-1"),
            ("Tür", UTF_8, "", "unknown"),
        ] {
            let xml = format!("<?xml version='1.0' encoding='{declared}'?>{text}");
            assert_eq!(decode(&encoding.encode(&xml).0, &format!("text/xml; Charset={charset}")), xml);
        }
    }

    #[test]
    fn a_headline_loses_its_markup_and_keeps_other_brackets() {
        assert_eq!(
            headline("<EM class='a'>Storm</EM><br />of CO<sub>2</sub>", Markup::Unknown),
            "Storm of CO2"
        );
        for text in ["Why <em> matters", "Vec<T>", "1 < 2 > 0", "a <b and c> d"] {
            assert_eq!(headline(text, Markup::Unknown), text);
        }
        assert_eq!(headline("<b>a</b>", Markup::Text), "<b>a</b>");
    }

    #[test]
    fn decompression_is_bounded() {
        let full = gzip(&[b' '; 1 << 13]).repeat(MAX_BYTES >> 13);
        assert_eq!(decompress(full.clone(), &mut 0).unwrap().len(), MAX_BYTES);
        let mut spent_bytes = 0;
        assert_eq!(decompress([full, gzip(b" ")].concat(), &mut spent_bytes).unwrap_err(), too_large());
        assert_eq!(spent_bytes, MAX_BYTES + 1);
        assert_eq!(decompress(gzip(&gzip(&gzip(b"a"))), &mut 0).unwrap(), gzip(b"a"));
        assert!(decompress(gzip(b"a")[..12].to_vec(), &mut 0).is_err());
    }
}
