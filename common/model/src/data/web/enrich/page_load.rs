//! Decides if a person saw a page. Trackers, pixels and access logs share this rule.

use super::UserAgent;

/// Purpose of requests that showed a page to a person.
pub const PAGE: &str = "page";
/// Purpose of requests that were answered with an error.
pub const ERROR: &str = "error";
/// Purpose of a page that the browser fetches ahead.
pub const PREFETCH: &str = "prefetch";
/// Purpose of the preview of a draft.
pub const PREVIEW: &str = "preview";

/// Headers with which browsers and frameworks mark what they fetch ahead.
pub const PREFETCH_HEADERS: [&str; 7] = [
    "sec-purpose",
    "purpose",
    "x-purpose",
    "x-sec-purpose",
    "x-moz",
    "next-router-prefetch",
    "x-middleware-prefetch",
];

/// Next.js fetches the data of a page with this parameter, as soon as a link to it shows.
const PREFETCH_PARAMETERS: [&[u8]; 1] = [b"_rsc="];
/// Parameters with which content systems show a draft to its editor.
const PREVIEW_PARAMETERS: [&[u8]; 6] = [
    b"preview=true",
    b"preview_nonce=",
    b"customize_changeset_uuid=",
    b"elementor-preview=",
    b"x-craft-live-preview=",
    b"hs_preview=",
];

/// Facts about the loading of a page.
#[derive(Clone, Copy, Debug)]
pub struct PageLoad<'a> {
    /// Client that loaded it.
    pub agent: &'a UserAgent,
    /// Query without `?`.
    pub query: &'a [u8],
    /// HTTP status; 0 if it is unknown.
    pub status: u16,
    /// True if a header [says so](means_prefetch).
    pub is_prefetch: bool,
}

impl PageLoad<'_> {
    /// Returns [`PAGE`], or the reason why no reader saw the page: the class of a bot, `prefetch`, `preview`, [`ERROR`] or `redirect`.
    pub fn purpose(&self) -> &'static str {
        match self.status {
            _ if !self.agent.bot_class.is_empty() => self.agent.bot_class,
            _ if self.is_prefetch || self.has_parameter(&PREFETCH_PARAMETERS) => PREFETCH,
            _ if self.has_parameter(&PREVIEW_PARAMETERS) => PREVIEW,
            400.. => ERROR,
            // 304 means that the browser shows its cached copy.
            300..=303 | 305..=399 => "redirect",
            _ => PAGE,
        }
    }

    fn has_parameter(&self, starts: &[&[u8]]) -> bool {
        self.query.split(|&byte| byte == b'&').any(|pair| starts.iter().any(|start| pair.starts_with(start)))
    }
}

/// Returns true if the value of one of the [`PREFETCH_HEADERS`] marks a request that no person has asked for yet.
pub fn means_prefetch(value: &[u8]) -> bool {
    let first = value.split(|byte| b";,".contains(byte)).next().unwrap_or(value).trim_ascii();
    [&b"prefetch"[..], b"prerender", b"preview", b"1", b"2"]
        .iter()
        .any(|word| first.eq_ignore_ascii_case(word))
}

/// Returns the class of an HTTP status, for example `2xx` for 204.
pub fn status_class(status: u16) -> &'static str {
    const CLASSES: [&str; 10] = ["0xx", "1xx", "2xx", "3xx", "4xx", "5xx", "6xx", "7xx", "8xx", "9xx"];
    CLASSES.get(usize::from(status / 100)).unwrap_or(&CLASSES[0])
}
