//! Removal of addresses, user agents and visitors from the text of a copy.
//!
//! The text may be invalid JSON of any depth. So it is scanned once and not parsed, and all else stays as its sender wrote it.

use std::borrow::Cow;
use tidemark_model::data::events::json;

/// Fields of an event. Case does not matter, so that a misspelled field goes as well.
const EVENT_FIELDS: [&str; 5] = ["address", "ip", "userAgent", "user_agent", "visitor"];
/// Further fields of trackers, with the secrets that their servers send.
const TRACKER_FIELDS: [&str; 29] = [
    // Umami's visitor, and the visit of a device
    "id",
    // Google Analytics
    "_uip",
    "api_secret",
    "cid",
    "client_id",
    "ip_override",
    "sid",
    "uid",
    "user_data",
    "user_id",
    "user_properties",
    // Matomo
    "_id",
    "cip",
    "token_auth",
    "ua",
    "uadata",
    // Segment
    "anonymousId",
    "email",
    "previousId",
    "traits",
    "userAgentData",
    "userId",
    "writeKey",
    "advertisingId",
    // Snowplow, whose contexts have the ids again
    "co",
    "cx",
    "duid",
    "nuid",
    "tnuid",
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// One event. Its dimensions and properties stay, so that it can be corrected and posted.
    Event,
    /// Body or query string of any tracker.
    Request,
}

impl Format {
    fn is_personal(self, name: &str, depth: usize) -> bool {
        let is_named = |field: &&str| field.eq_ignore_ascii_case(name.trim());
        match self {
            Self::Event => depth == 1 && EVENT_FIELDS.iter().any(is_named),
            Self::Request => EVENT_FIELDS.iter().chain(&TRACKER_FIELDS).any(is_named),
        }
    }
}

/// Returns JSON or a query string without its personal fields.
pub(crate) fn redacted(content: &[u8], format: Format) -> Cow<'_, [u8]> {
    let text = json::utf8(content);
    let mut kept = redacted_json(&text, format);
    if !kept.trim_start().starts_with(['{', '[']) {
        kept = redacted_query(&kept);
    }
    if kept == text { content.into() } else { kept.into_bytes().into() }
}

fn redacted_query(query: &str) -> String {
    let mut kept = String::new();
    for parameter in query.split_inclusive(['&', '\n']) {
        let name = parameter.split_once('=').and_then(|(start, _)| start.rsplit('?').next());
        if !name.is_some_and(|name| Format::Request.is_personal(name, 0)) {
            kept.push_str(parameter);
        } else if parameter.ends_with('\n') {
            kept.push('\n');
        }
    }
    kept
}

fn redacted_json(json: &str, format: Format) -> String {
    let mut kept = String::with_capacity(json.len());
    let mut depth = 0_usize;
    let mut rest = json;
    while let Some(token) = take_token(&mut rest) {
        depth = depth_after(token, depth);
        if !token.starts_with('"') {
            kept.push_str(token);
            continue;
        }
        let text: String = serde_json::from_str(token).unwrap_or_else(|_| token.trim_matches('"').to_owned());
        match rest.trim_start().strip_prefix(':') {
            Some(value) if format.is_personal(&text, depth) => {
                rest = after_value(value);
                if let Some(next) = rest.strip_prefix(',') {
                    rest = next.trim_start();
                } else {
                    kept.truncate(kept.trim_end().trim_end_matches(',').len());
                }
            }
            // Matomo's bulk requests are an array of query strings.
            None if format == Format::Request && text.contains('=') && !kept.trim_end().ends_with(':') => {
                kept.push_str(&serde_json::Value::from(redacted_query(&text)).to_string());
            }
            _ => kept.push_str(token),
        }
    }
    kept
}

/// Takes a string with its quotes, or else one character.
fn take_token<'a>(json: &mut &'a str) -> Option<&'a str> {
    let mut length = json.chars().next()?.len_utf8();
    if json.starts_with('"') {
        while let Some(&byte) = json.as_bytes().get(length) {
            length += if byte == b'\\' { 2 } else { 1 };
            if byte == b'"' {
                break;
            }
        }
    }
    let (token, rest) = json.split_at(length.min(json.len()));
    *json = rest;
    Some(token)
}

fn depth_after(token: &str, depth: usize) -> usize {
    match token {
        "{" | "[" => depth + 1,
        "}" | "]" => depth.saturating_sub(1),
        _ => depth,
    }
}

/// Returns the text from the comma or bracket that follows its first value.
fn after_value(mut json: &str) -> &str {
    let mut depth = 0;
    while (depth > 0 || !json.starts_with([',', '}', ']']))
        && let Some(token) = take_token(&mut json)
    {
        depth = depth_after(token, depth);
    }
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn personal_fields_go_in_every_format_and_wherever_the_text_ends() {
        for (sent, kept) in [
            (
                r#"{"events": [{"visitor": "@\"é", "url": "/?id=7", "address": "@", " userAgent" : ["@"]}]}"#,
                r#"{"events": [{"url": "/?id=7"}]}"#,
            ),
            (
                r#"{"userId":"@","context":{"\u0069p":"@"},"traits":{"a":"@"},"n":NaN}"#,
                r#"{"context":{},"n":NaN}"#,
            ),
            (r#"{"requests":["?cip=@\u0026rec=1&ua=@",{"_id":"@"}]}"#, r#"{"requests":["rec=1&",{}]}"#),
            ("cid=@&en=a&uid=@\nen=b", "en=a&\nen=b"),
        ] {
            assert_eq!(String::from_utf8_lossy(&redacted(sent.as_bytes(), Format::Request)), kept);
            let utf16: Vec<u8> = sent.encode_utf16().flat_map(u16::to_le_bytes).collect();
            assert_eq!(redacted(&utf16, Format::Request), kept.as_bytes());
            for end in 0..sent.len() {
                assert!(!redacted(&sent.as_bytes()[..end], Format::Request).contains(&b'@'), "{sent}: {end}");
            }
        }
    }

    #[test]
    fn an_event_keeps_its_id_and_its_dimensions() {
        let sent = br#"{"id":"7","dimensions":{"address":"Quay 1"},"visitor":"ann"}"#;
        assert_eq!(&*redacted(sent, Format::Event), br#"{"id":"7","dimensions":{"address":"Quay 1"}}"#);
    }
}
