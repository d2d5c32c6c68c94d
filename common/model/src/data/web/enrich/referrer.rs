//! Meaning of a referrer, which senders write in several ways.

use super::copies;
use super::tables::constant_pattern;
use crate::data::events::event::MAX_DIMENSION_BYTES;
use crate::data::web::canonical::{self, KeepParams, PageParameters};
use regex::bytes::Regex;
use std::borrow::Cow;
use std::sync::LazyLock;

/// Host of a referrer that has none, such as `about:blank`.
pub const NO_HOST: &str = "(other)";

/// Matches an address without its scheme: `www.example.com/a`, `192.0.2.1:8080`.
static WITHOUT_SCHEME: LazyLock<Regex> = LazyLock::new(|| {
    let name = r"(?:[^\s/?#:@.]+\.)+(?:[a-z][a-z0-9-]+|[^\s/?#:@.]*[\x80-\xFF][^\s/?#:@.]*)\.?";
    let address = r"(?:[0-9]{1,3}\.){3}[0-9]{1,3}|\[[0-9a-f:.]+\]";
    constant_pattern(&format!(
        r"(?i-u)^(?:[^\s/?#@]*@)?(?:{name}|{address}|localhost)(?::[0-9]+)?(?:[/?#]|$)"
    ))
});

/// Matches addresses that belong to no page: those of browsers, apps and files, and web addresses without a host.
static WITHOUT_PAGE: LazyLock<Regex> = LazyLock::new(|| {
    constant_pattern(
        r"(?i-u)^(?:(?:about|blob|data|file|javascript|mailto|view-source):|(?:app|content|https?):/|(?:brave|chrome|edge|opera|resource)://)",
    )
});

/// Texts that mean "no referrer", in lower case.
const NOTHING: [&[u8]; 9] =
    [b"", b"-", b"(direct)", b"(none)", b"(not set)", b"direct", b"none", b"null", b"undefined"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Referrer<'a> {
    /// No page with a link: a typed address, a bookmark, or a file.
    Nothing,
    /// Page of the site itself, without its host.
    OwnPage,
    /// Complete address of a page or app.
    Address(Cow<'a, [u8]>),
    /// Name of a source: `Google`, `newsletter`.
    Name(&'a [u8]),
}

impl<'a> Referrer<'a> {
    /// Returns the meaning of a text. Browsers send complete addresses; people, apps and other products send all others.
    pub(super) fn of(text: &'a [u8]) -> Self {
        let text = text.trim_ascii();
        let is_web = text.get(..4).is_some_and(|start| start.eq_ignore_ascii_case(b"http"));
        if is_web && let Some(host) = find_host(text) {
            return Self::Address(original(text, host).map_or(Cow::Borrowed(text), Cow::Owned));
        }
        if NOTHING.iter().any(|nothing| text.eq_ignore_ascii_case(nothing)) || WITHOUT_PAGE.is_match(text) {
            return Self::Nothing;
        }
        if find_host(text).is_some() {
            return Self::Address(Cow::Borrowed(text));
        }
        if let Some(rest) = text.strip_prefix(b"//").filter(|rest| !rest.starts_with(b"/")) {
            return Self::Address(Cow::Owned([b"https://", rest].concat()));
        }
        if matches!(text[0], b'/' | b'?' | b'#') {
            return Self::OwnPage;
        }
        if WITHOUT_SCHEME.is_match(text) {
            return Self::Address(Cow::Owned([b"https://", text].concat()));
        }
        // Some senders escape the whole address. What follows a separator belongs to its query.
        let plain =
            url::form_urlencoded::parse(text).next().map(|(plain, _)| plain.into_owned().into_bytes());
        match plain.filter(|plain| is_web && find_host(plain).is_some()) {
            Some(plain) => Self::Address(Cow::Owned(plain)),
            None => Self::Name(text),
        }
    }
}

/// Returns the original of a page whose host stands for that of another site. An archive with one host for all sites is a source itself.
fn original(address: &[u8], host: &[u8]) -> Option<Vec<u8>> {
    copies::original_host(str::from_utf8(host).ok()?)?;
    copies::original_address(str::from_utf8(address).ok()?).map(String::into_bytes)
}

/// Returns the host of a referrer in lower case, without port and user information; [`NO_HOST`] if it has none.
pub fn referrer_host(referrer: &[u8]) -> Cow<'_, [u8]> {
    match Referrer::of(referrer) {
        Referrer::Address(Cow::Borrowed(address)) => host_of(address),
        Referrer::Address(Cow::Owned(address)) => Cow::Owned(host_of(&address).into_owned()),
        _ => Cow::Borrowed(NO_HOST.as_bytes()),
    }
}

/// Returns the canonical URL of a referrer, if it is another page of the site or of the host of `page`. `page` must be canonical.
/// `parameters` are those that name the referrer's page.
pub fn previous_url(
    referrer: &[u8],
    page: &str,
    site: &str,
    keep: &KeepParams,
    parameters: &PageParameters,
) -> Option<String> {
    let is_own = |host: &[u8]| {
        canonical::is_host_of(&String::from_utf8_lossy(host), site) || *host == *host_of(page.as_bytes())
    };
    let address = match Referrer::of(referrer) {
        Referrer::OwnPage if referrer.starts_with(b"/") => Cow::Borrowed(referrer),
        Referrer::Address(address) if is_own(&host_of(&address)) => address,
        _ => return None,
    };
    let url = parameters.add_to(canonical::url(site, std::str::from_utf8(&address).ok()?, keep).ok()?.url);
    // Browsers tell another host only the origin of a copy.
    let is_origin = url == "/" && str::from_utf8(&host_of(referrer)).is_ok_and(copies::serves_copies);
    (!is_origin && url != page && url.len() <= MAX_DIMENSION_BYTES).then(|| url.into_owned())
}

/// Returns the host of a complete address in lower case.
pub(super) fn host_of(address: &[u8]) -> Cow<'_, [u8]> {
    find_host(address).map_or(Cow::Borrowed(NO_HOST.as_bytes()), lower_case)
}

/// Returns the host after a scheme and any user information; `None` if the text is not a complete address.
fn find_host(address: &[u8]) -> Option<&[u8]> {
    let scheme_end =
        address.iter().position(|byte| !byte.is_ascii_alphanumeric() && !b"+.-".contains(byte))?;
    let rest = address[scheme_end..].strip_prefix(b"://").filter(|_| address[0].is_ascii_alphabetic())?;
    let authority = rest.split(|byte| matches!(byte, b'/' | b'?' | b'#')).next()?;
    let after_user = authority.splitn(2, |&byte| byte == b'@').nth(1);
    after_user.and_then(without_port).or_else(|| without_port(authority))
}

fn without_port(host: &[u8]) -> Option<&[u8]> {
    if let Some(ipv6) = host.strip_prefix(b"[")
        && let Some(end @ 1..) =
            ipv6.iter().position(|byte| !byte.is_ascii_hexdigit() && !b":.".contains(byte))
        && ipv6[end] == b']'
    {
        return Some(&host[..end + 2]);
    }
    host.split(|&byte| byte == b':').next().filter(|name| !name.is_empty())
}

/// Converts valid UTF-8 to lower case, and keeps all other bytes.
fn lower_case(text: &[u8]) -> Cow<'_, [u8]> {
    if text.is_ascii() && !text.iter().any(u8::is_ascii_uppercase) {
        return Cow::Borrowed(text);
    }
    let mut lower = Vec::with_capacity(text.len());
    for chunk in text.utf8_chunks() {
        lower.extend_from_slice(chunk.valid().to_lowercase().as_bytes());
        lower.extend_from_slice(chunk.invalid());
    }
    Cow::Owned(lower)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn hosts_follow_the_grammar_of_addresses() {
        let grammar =
            constant_pattern(r"(?-u)^[A-Za-z][A-Za-z0-9+.-]*://(?:[^/?#@]*@)?(\[[0-9A-Fa-f:.]+\]|[^/?#:]+)");
        let addresses = r"(http|[aZ1+_]{0,2})(://|://|:/)([a1gü.\n]|[@:]|[\[\]]|\[[:1f]{0,2}\]|[/?#]){0,7}";
        // A bare pattern would be compiled for each case.
        let addresses = proptest::string::string_regex(addresses).unwrap();
        proptest!(ProptestConfig::with_cases(10_000), |(address in addresses)| {
            let expected = grammar.captures(address.as_bytes()).and_then(|captures| captures.get(1));
            prop_assert_eq!(find_host(address.as_bytes()), expected.map(|host| host.as_bytes()));
        });
    }

    #[test]
    fn only_another_page_of_the_site_is_a_previous_url() {
        let long = format!("/{}", "x".repeat(MAX_DIMENSION_BYTES));
        for (referrer, page, expected) in [
            ("https://www.a.example/?utm_source=x#top", "/b", Some("/")),
            ("http://a.example/R%26D", "/b", Some("/R&D")),
            ("/sport/", "/b", Some("/sport/")),
            ("https://shop.example/", "https://shop.example/cart", Some("https://shop.example/")),
            ("https://a.example/b", "/b", None),
            ("https://other.example/", "/b", None),
            ("newsletter", "/b", None),
            ("#top", "/b", None),
            ("-", "/b", None),
            (&long, "/b", None),
        ] {
            let previous = previous_url(
                referrer.as_bytes(),
                page,
                "a.example",
                &KeepParams::default(),
                &PageParameters::NONE,
            );
            assert_eq!(previous.as_deref(), expected, "{referrer}");
        }
    }

    #[test]
    fn a_referrer_host_is_lower_case_without_port_and_user() {
        for (referrer, host) in [
            ("http://Example.COM:8080/a?b#c", "example.com"),
            ("https://user:secret@example.com/", "example.com"),
            ("http://a@/x", "a@"),
            ("http://[2001:DB8::1]:80/", "[2001:db8::1]"),
            ("android-app://com.example.reader/", "com.example.reader"),
            ("http://BÜCHER.example", "bücher.example"),
            ("about:blank", "(other)"),
            ("http:///path", "(other)"),
            ("1http://example.com", "(other)"),
        ] {
            assert_eq!(String::from_utf8_lossy(&referrer_host(referrer.as_bytes())), host, "{referrer}");
        }
        assert_eq!(referrer_host(b"http://A\xffB/").as_ref(), b"a\xffb");
    }

    #[test]
    fn an_address_may_lack_its_scheme() {
        for (referrer, host) in [
            ("www.spiegel.de", "www.spiegel.de"),
            ("spiegel.de/artikel?a=b", "spiegel.de"),
            ("//spiegel.de/x", "spiegel.de"),
            (" Spiegel.DE:443 ", "spiegel.de"),
            ("ann@spiegel.de", "spiegel.de"),
            ("1.usa.gov", "1.usa.gov"),
            ("bücher.example", "bücher.example"),
            ("пример.рф/a", "пример.рф"),
            ("192.0.2.1:8080/a", "192.0.2.1"),
            ("localhost:3000", "localhost"),
            ("https%3A%2F%2Fwww.spiegel.de%2Fartikel", "www.spiegel.de"),
        ] {
            assert_eq!(String::from_utf8_lossy(&referrer_host(referrer.as_bytes())), host, "{referrer}");
        }
    }

    #[test]
    fn other_texts_are_names_own_pages_or_nothing() {
        for text in [
            "",
            "-",
            "None",
            "(direct)",
            "about:blank",
            "file:///C:/a.html",
            "app:/a.swf",
            "http:///a",
            "chrome://newtab/",
        ] {
            assert_eq!(Referrer::of(text.as_bytes()), Referrer::Nothing, "{text}");
        }
        for text in ["/", "/news?page=2", "?page=2"] {
            assert_eq!(Referrer::of(text.as_bytes()), Referrer::OwnPage, "{text}");
        }
        for text in ["newsletter", "Google", "Newsletter 1.2", "v1.2", "Harbour Town News, June", "httpbin"] {
            assert_eq!(Referrer::of(text.as_bytes()), Referrer::Name(text.as_bytes()), "{text}");
        }
    }

    #[test]
    fn the_origin_of_a_copy_is_the_site_but_not_its_home_page() {
        let origin = b"https://a-example.cdn.ampproject.org/";
        assert_eq!(*referrer_host(origin), *b"a.example");
        assert_eq!(
            previous_url(origin, "/b", "a.example", &KeepParams::default(), &PageParameters::NONE),
            None
        );
    }
}
