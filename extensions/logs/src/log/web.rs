//! Helpers for URLs, and dimensions that all formats set in the same way.

use super::{LogEvent, ParseOptions};
use regex::bytes::Regex;
use std::borrow::Cow;
use tidemark_model::data::web::enrich::{LinkTags, UserAgent};
use tidemark_model::data::web::visits::VISIT_TAGS;

pub(super) fn constant_pattern(pattern: &str) -> Regex {
    match Regex::new(pattern) {
        Ok(regex) => regex,
        Err(error) => unreachable!("the pattern is a constant: {error}"),
    }
}

/// Splits a URL at the first `?`. The second part is `None` without one.
pub(super) fn split_query(url: &[u8]) -> (&[u8], Option<&[u8]>) {
    match url.iter().position(|&byte| byte == b'?') {
        Some(at) => (&url[..at], Some(&url[at + 1..])),
        None => (url, None),
    }
}

/// Returns true if `url` begins with a scheme and `://`.
pub(super) fn is_absolute(url: &[u8]) -> bool {
    let scheme_end = url.iter().position(|&byte| !(byte.is_ascii_alphanumeric() || b"+.-".contains(&byte)));
    url.first().is_some_and(u8::is_ascii_alphabetic)
        && scheme_end.is_some_and(|at| url[at..].starts_with(b"://"))
}

/// Returns the path of a page that may be an absolute URL.
pub(super) fn path_of(page: &[u8]) -> &[u8] {
    if !is_absolute(page) {
        return page;
    }
    let host = page.windows(3).position(|three| three == b"://").map_or(0, |at| at + 3);
    page[host..].iter().position(|&byte| byte == b'/').map_or(b"/", |at| &page[host + at..])
}

/// Returns the host of an absolute URL, perhaps with a port; empty for a path.
pub(super) fn host_of(url: &[u8]) -> &[u8] {
    if !is_absolute(url) {
        return b"";
    }
    let host = url.windows(3).position(|three| three == b"://").map_or(url.len(), |at| at + 3);
    let length = url[host..].iter().position(|byte| b"/?".contains(byte));
    &url[host..length.map_or(url.len(), |length| host + length)]
}

/// Origin of a request, independent of the log line.
#[derive(Clone, Debug, Default)]
pub(super) struct Origin {
    dimensions: Vec<(&'static str, Vec<u8>)>,
    pub(super) is_spam: bool,
}

impl Origin {
    pub(super) fn new(referrer: &[u8], tags: LinkTags, agent: &UserAgent, options: &ParseOptions) -> Self {
        let visit_tags = tags.visit_tags().map(|tag| (!tag.is_empty()).then(|| tag.as_bytes().to_vec()));
        let origin = options.sources.origin(referrer, tags, agent.app(), &options.site);
        let is_spam = origin.is_spam();
        let dimensions = [
            ("referrer", origin.referrer.map(Cow::into_owned)),
            ("referrer_url", origin.referrer_url),
            ("source", origin.source.map(Cow::into_owned)),
            ("channel", Some(origin.channel.into_owned().into_bytes())),
            ("campaign", origin.campaign.map(String::into_bytes)),
        ];
        let dimensions = dimensions.into_iter().chain(VISIT_TAGS.into_iter().zip(visit_tags));
        let dimensions = dimensions.filter_map(|(name, value)| Some((name, value?))).collect();
        Self { dimensions, is_spam }
    }

    /// Adds `referrer`, `referrer_url`, `source`, `channel`, `campaign`, and the tags for a visit that the request may start.
    pub(super) fn set(self, event: &mut LogEvent<'_>) {
        for (name, value) in self.dimensions {
            event.set(name, value);
        }
    }
}

/// Adds `device`, `browser` and `os`.
pub(super) fn set_agent(event: &mut LogEvent<'_>, agent: &UserAgent) {
    event.set("device", agent.device.as_bytes());
    event.set("browser", agent.browser.as_bytes());
    event.set("os", agent.os.as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_absolute_when_a_scheme_and_two_slashes_open_it() {
        for url in ["http://x/", "HTTPS://x", "a+b.c-d://"] {
            assert!(is_absolute(url.as_bytes()), "{url}");
        }
        for url in ["/x", "*", "", "://x", "x.example:443", "1a://x", "a_b://x"] {
            assert!(!is_absolute(url.as_bytes()), "{url}");
        }
    }

    #[test]
    fn an_absolute_url_has_a_path() {
        for (page, path) in
            [("http://x.example/a/b", "/a/b"), ("https://x.example", "/"), ("/a", "/a"), ("*", "*")]
        {
            assert_eq!(path_of(page.as_bytes()), path.as_bytes(), "{page}");
        }
        for (url, host) in
            [("https://x.example:443/a", "x.example:443"), ("http://x.example?a", "x.example"), ("/a", "")]
        {
            assert_eq!(host_of(url.as_bytes()), host.as_bytes(), "{url}");
        }
    }

    #[test]
    fn the_first_question_mark_ends_the_page() {
        assert_eq!(split_query(b"/a?b?c"), (&b"/a"[..], Some(&b"b?c"[..])));
        assert_eq!(split_query(b"/a"), (&b"/a"[..], None));
        assert_eq!(split_query(b"/a?"), (&b"/a"[..], Some(&b""[..])));
    }
}
