//! Canonical form of sites and URLs.
//!
//! A URL of the site itself, with or without `www.`, is reduced to its path (`/a`). A URL of another host stays complete
//! (`https://cdn.example.net/a`). Paths have one spelling, without dot segments and session ids. The fragment and the user information
//! are removed. So is the query, except for the parameters that the configuration names, in their original order. Edges and nodes
//! add those that name the page ([`PageParameters`]). Mail addresses and secrets are [masked](masked_address).
//!
//! The shard of an event follows from its URL, and a batch that is sent again must have the same blocks. So a change of these rules makes a
//! repeated batch of rows count twice. Stored events keep their names, and queries find them through `stored_names`.

mod page_parameters;
mod plain;
mod session;
mod site;
mod site_list;
pub(crate) mod spelling;
mod stored_names;

pub use page_parameters::PageParameters;
pub use plain::PlainAddress;
pub use session::without_sessions;
pub use site::{
    MAX_SITE_BYTES, find_spellings, has_site, is_same_site, site, site_name, site_spelling, site_spellings,
};
pub use site_list::{
    MAX_LISTED_SITES, first_site, is_site_list, join_sites, listed_sites, lists_site, site_list,
};
pub(crate) use stored_names::names_of;

use crate::data::web::enrich::{LinkTags, Sources};
use crate::data::web::personal::masked_address;
use plain::is_plain_path;
use site::is_international;
use spelling::{Part, parameters, without_html};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_proto::v1::Reason;
use url::{ParseError, Url, form_urlencoded};

/// URL of events that have no page.
pub const NO_PAGE: &str = "/(no-page)";
/// Longest canonical URL, in bytes.
pub const MAX_URL_BYTES: usize = 2048;
/// Longest URL as sent, in bytes. Links of advertisements have long parameters, which are removed.
pub const MAX_RAW_URL_BYTES: usize = 16 * 1024;

/// Stands among the kept parameters for the ids that [name a page](PageParameters) without a canonical link.
const PAGE_IDS: &str = "(page ids)";

/// Meaning of the query parameters of URLs: those that stay, by site, and the sources that `utm_source` can name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeepParams {
    by_site: BTreeMap<String, BTreeSet<String>>,
    sources: Sources,
}

impl KeepParams {
    /// Parses `site:parameter` lines. `*` stands for all sites or all parameters.
    ///
    /// # Errors
    /// If a line has another form.
    pub fn parse<'a>(lines: impl IntoIterator<Item = &'a str>) -> Result<Self, KeepParamError> {
        let mut keep = Self::default();
        for line in lines {
            let error = || KeepParamError(line.to_owned());
            let (site, parameter) = line.split_once(':').ok_or_else(error)?;
            let site = site.trim();
            let parameter = parameter.trim();
            if site.is_empty() || parameter.is_empty() {
                return Err(error());
            }
            let name = site_name(&site.to_ascii_lowercase()).into_owned();
            keep.by_site.entry(name).or_default().insert(parameter.to_owned());
        }
        Ok(keep)
    }

    /// Keeps every parameter, for producers that choose their URLs themselves. `utm_*` parameters still become dimensions.
    pub fn all() -> Self {
        let by_site = BTreeMap::from([("*".to_owned(), BTreeSet::from(["*".to_owned()]))]);
        Self { by_site, ..Self::default() }
    }

    /// Also keeps well-known ids of pages, like `p` in `/?p=17`. This is for events that come without a canonical link.
    #[must_use]
    pub fn with_page_ids(mut self) -> Self {
        self.by_site.entry("*".to_owned()).or_default().insert(PAGE_IDS.to_owned());
        self
    }

    /// Returns the lines that [`parse`](Self::parse) reads, sorted.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (site, parameters) in &self.by_site {
            lines.extend(parameters.iter().map(|parameter| format!("{site}:{parameter}")));
        }
        lines
    }

    /// Replaces the table of sources.
    #[must_use]
    pub fn with_sources(self, sources: Sources) -> Self {
        Self { sources, ..self }
    }

    /// Returns the table of sources.
    pub const fn sources(&self) -> &Sources {
        &self.sources
    }

    fn keeps(&self, site: &str, parameter: &str) -> bool {
        [&*site_name(site), "*"]
            .iter()
            .filter_map(|site| self.by_site.get(*site))
            .any(|kept| kept.contains(parameter) || kept.contains("*"))
    }
}

/// Error of a line that is not of the form `site:parameter`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a query parameter: write site:parameter, with * for all sites or all parameters")]
pub struct KeepParamError(String);

/// Canonical URL, and the dimensions that were part of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CanonicalUrl<'a> {
    /// URL under which the event counts.
    pub url: Cow<'a, str>,
    /// Value of `utm_campaign`.
    pub campaign: Option<String>,
    /// Channel according to the parameters of the link.
    pub channel: Option<String>,
    /// Source according to the parameters of the link.
    pub source: Option<String>,
}

impl<'a> CanonicalUrl<'a> {
    pub(crate) fn plain(url: Cow<'a, str>) -> Self {
        Self { url, campaign: None, channel: None, source: None }
    }

    /// Makes a URL with the dimensions that the parameters of its link stand for.
    fn with_tags(mut url: String, tags: LinkTags, sources: &Sources) -> Result<Self, Reason> {
        // The parser adds the path only for the schemes of the web, and not for an app's like `capacitor://example.com`.
        if url.is_empty() {
            url.push('/');
        }
        if !fits_block(&url) {
            return Err(Reason::UrlTooLong);
        }
        // The referrer is not known here, and may have decided otherwise.
        if !tags.names_origin() {
            return Ok(Self { campaign: tags.campaign, ..Self::plain(url.into()) });
        }
        let origin = sources.origin(b"", tags, None, "");
        let source = origin.source.map(|source| String::from_utf8_lossy(&source).into_owned());
        Ok(Self {
            url: url.into(),
            campaign: origin.campaign,
            channel: Some(origin.channel.into_owned()),
            source,
        })
    }
}

/// Returns the canonical form of a path or an absolute URL. `site` must be canonical.
///
/// # Errors
/// `missing_url`, `url_too_long` or `bad_url`.
pub fn url<'a>(site: &str, raw: &'a str, keep: &KeepParams) -> Result<CanonicalUrl<'a>, Reason> {
    if raw.is_empty() {
        return Err(Reason::MissingUrl);
    }
    if raw.len() > MAX_RAW_URL_BYTES {
        return Err(Reason::UrlTooLong);
    }
    if fits_block(raw) && is_plain_path(raw) {
        return Ok(CanonicalUrl::plain(masked_address(raw.into())));
    }
    if let Some(PlainAddress { host, path }) = PlainAddress::split(raw)
        && fits_block(path)
        && is_host_of(host, site)
    {
        return Ok(CanonicalUrl::plain(masked_address(path.into())));
    }
    parsed_url(site, raw, keep)
}

fn parsed_url(site: &str, raw: &str, keep: &KeepParams) -> Result<CanonicalUrl<'static>, Reason> {
    let parsed = parse(site, &without_html(raw)).map_err(|_| Reason::BadUrl)?;
    let mut canonical = origin_of(&parsed, site)?;
    canonical.push_str(&Part::Path.normal(parsed.path()));
    let mut separator = '?';
    let mut tags = LinkTags::default();
    for parameter in parsed.query().into_iter().flat_map(parameters) {
        let Some((name, value)) = form_urlencoded::parse(parameter.as_bytes()).next() else { continue };
        if !tags.take(&name, &value) && !session::is_session(&name, &value) && keep.keeps(site, &name) {
            canonical.push(separator);
            canonical.push_str(&parameter);
            separator = '&';
        }
    }
    let mut canonical = masked_address(canonical.into());
    if parsed.query().is_some() && keep.by_site.get("*").is_some_and(|kept| kept.contains(PAGE_IDS)) {
        canonical = PageParameters::new(raw, "").add_to(canonical);
    }
    CanonicalUrl::with_tags(canonical.into_owned(), tags, &keep.sources)
}

/// Returns true if a block can hold this URL.
pub(crate) fn fits_block(url: &str) -> bool {
    (1..=MAX_URL_BYTES).contains(&url.len())
}

/// Returns scheme, host and port of a URL; an empty text for the site itself.
fn origin_of(url: &Url, site: &str) -> Result<String, Reason> {
    let host = url.host_str().ok_or(Reason::BadUrl)?;
    Ok(match url.port() {
        None if is_host_of(host, site) => String::new(),
        None => format!("{}://{host}", url.scheme()),
        Some(port) => format!("{}://{host}:{port}", url.scheme()),
    })
}

fn parse(site: &str, raw: &str) -> Result<Url, ParseError> {
    // The path is not joined to a base URL, because "//favicon.ico" would then be a host.
    if raw.starts_with('/') {
        return Url::parse(&format!("https://{site}{raw}"));
    }
    match Url::parse(raw) {
        Err(ParseError::RelativeUrlWithoutBase) => Url::parse(&format!("https://{site}/{raw}")),
        other => other,
    }
}

/// Returns true if a host belongs to the site. `www.` is ignored, and international names match in both spellings.
pub fn is_host_of(host: &str, site: &str) -> bool {
    let host = without_www(host);
    let site = without_www(site);
    let ascii = |name: &str| url::Host::parse(name).map(|host| host.to_string()).ok();
    host.eq_ignore_ascii_case(site)
        || ((is_international(host) || is_international(site))
            && ascii(host).is_some_and(|host| Some(host) == ascii(site)))
}

fn without_www(host: &str) -> &str {
    match host.get(..4) {
        Some(www) if www.eq_ignore_ascii_case("www.") => &host[4..],
        _ => host,
    }
}

/// Returns an address without what may be private: user information, query, fragment, and the personal parts of its path. `None` if it has no host or is a `file:` address.
pub fn public_address(mut address: Url) -> Option<Url> {
    address.set_username("").ok()?;
    address.set_password(None).ok()?;
    address.set_query(None);
    address.set_fragment(None);
    if let Cow::Owned(path) = masked_address(address.path().replace("%40", "@").as_str().into()) {
        address.set_path(&path);
    }
    Some(address)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn canonical(raw: &str) -> Result<String, Reason> {
        url("example.com", raw, &KeepParams::default()).map(|canonical| canonical.url.into_owned())
    }

    #[test]
    fn urls_of_the_site_become_paths_and_others_stay_complete() {
        for (raw, expected) in [
            ("/a", "/a"),
            ("a/b", "/a/b"),
            ("https://example.com/a#top", "/a"),
            ("HTTP://EXAMPLE.com:80/a", "/a"),
            ("https://example.com", "/"),
            ("capacitor://example.com", "/"),
            ("https://example.com:8443/a", "https://example.com:8443/a"),
            ("https://user:word@other.org/a?b=c", "https://other.org/a"),
            ("/a/../b/./c", "/b/c"),
            ("/caf\u{e9} au lait", "/caf%C3%A9%20au%20lait"),
            ("//favicon.ico", "//favicon.ico"),
            ("/%7Euser/", "/~user/"),
            ("/caf%c3%a9%2fb", "/caf%C3%A9%2Fb"),
            ("/100%", "/100%"),
            ("https://www.example.com/a", "/a"),
            ("https://example.com:443/a", "/a"),
            ("https://blog.example.com/a", "https://blog.example.com/a"),
            ("?page=2", "/"),
        ] {
            assert_eq!(canonical(raw).as_deref(), Ok(expected), "{raw}");
        }
    }

    #[test]
    fn spellings_of_one_page_have_one_url() {
        for (raws, expected) in [
            (&["/caf%25C3%25A9/", "/caf%c3%a9/", "/café/", "/caf%252525C3%252525A9/"][..], "/caf%C3%A9/"),
            (
                &[
                    "/label/Tech%20%26%20Science",
                    "/label/Tech & Science",
                    "/label/Tech%2520%2526%2520Science",
                ],
                "/label/Tech%20&%20Science",
            ),
            (&["/%%41a", "/%Aa"], "/%AA"),
            (&["/R&amp;D", "/R&#38;D", "/R%26amp%3BD", "https://www.example.com/R%26D"], "/R&D"),
            (
                &[
                    "/cart.jsf;jsessionid=5F3A",
                    "/cart.jsf%3Bjsessionid%3D1",
                    "/(S(lit3py55t21z5v55vlm25s55))/cart.jsf",
                ],
                "/cart.jsf",
            ),
        ] {
            for raw in raws {
                assert_eq!(canonical(raw).as_deref(), Ok(expected), "{raw}");
            }
        }
    }

    #[test]
    fn a_character_has_one_spelling_unless_it_separates_parts_of_the_path() {
        for byte in 0x20..0x7F_u8 {
            let plain = canonical(&format!("/a{}b", char::from(byte)));
            let escaped = canonical(&format!("/a%{byte:02X}b"));
            assert_eq!(plain == escaped, !br"/?#%\".contains(&byte), "{plain:?} {escaped:?}");
        }
    }

    #[test]
    fn kept_parameters_have_one_spelling_and_no_session() {
        let canonical = |raw| url("example.com", raw, &KeepParams::all()).unwrap();
        for raw in [
            "/a?tag=a%2cb&page=2",
            "/a?tag=a,b&amp;page=2&PHPSESSID=1",
            "/a?amp;tag=a%252Cb&amp%3Bpage=2&sid=0a1b2c3d4e5f60718293a4b5c6d7e8f9",
        ] {
            assert_eq!(canonical(raw).url, "/a?tag=a,b&page=2", "{raw}");
        }
        assert_eq!(canonical("/a?q=a%26b%3Dc").url, "/a?q=a%26b%3Dc");
        assert_eq!(
            canonical("/a?x=1&amp;utm_campaign=Spring%2520sale").campaign.as_deref(),
            Some("Spring sale")
        );
    }

    #[test]
    fn an_invalid_url_is_rejected_with_a_reason() {
        assert_eq!(canonical(""), Err(Reason::MissingUrl));
        for raw in ["http://[::1", "mailto:a@b.c", "https://", "http://a b/"] {
            assert_eq!(canonical(raw), Err(Reason::BadUrl), "{raw}");
        }
        assert_eq!(canonical(&"/".repeat(2049)), Err(Reason::UrlTooLong));
        assert_eq!(canonical(&format!("/a?gclid={}", "x".repeat(5_000))).as_deref(), Ok("/a"));
        assert_eq!(canonical(&"/".repeat(2048)).map(|url| url.len()), Ok(2048));
        assert_eq!(canonical(&format!("/{}", "\u{e9}".repeat(1000))), Err(Reason::UrlTooLong));
    }

    #[test]
    fn utm_parameters_become_dimensions_and_others_are_removed() {
        let raw = "/a?utm_source=news&x=1&utm_medium=e+mail&utm_campaign=spring%21&utm_term=q";
        let canonical = url("example.com", raw, &KeepParams::default()).unwrap();
        assert_eq!(canonical.url, "/a");
        assert_eq!(
            (canonical.channel.as_deref(), canonical.campaign.as_deref()),
            (Some("email"), Some("spring!"))
        );
        let canonical = url("example.com", "/a?utm_source=news", &KeepParams::default()).unwrap();
        assert_eq!(canonical.channel.as_deref(), Some("news"));
    }

    #[test]
    fn parameters_stay_if_the_configuration_names_them() {
        let keep = KeepParams::parse(["example.com:page", "*:id", "all.org:*"]).unwrap();
        let canonical = |site, raw| url(site, raw, &keep).unwrap().url.into_owned();
        assert_eq!(canonical("example.com", "/a?x=1&page=2&utm_source=s&id=3"), "/a?page=2&id=3");
        assert_eq!(canonical("other.org", "/a?page=2&id=3"), "/a?id=3");
        assert_eq!(canonical("all.org", "/a?b=c&utm_term=d&e"), "/a?b=c&e");
        for line in ["", "page", ":page", "example.com:"] {
            assert!(KeepParams::parse([line]).is_err(), "{line}");
        }
    }

    #[test]
    fn sites_are_host_names_in_lower_case() {
        assert_eq!(site("Example.COM").as_deref(), Ok("example.com"));
        assert_eq!(site(" example.com\t").as_deref(), Ok("example.com"));
        assert_eq!((site(""), site(" ")), (Err(Reason::MissingSite), Err(Reason::MissingSite)));
        for raw in ["*", "a b", "a/b", "a\n", &"a".repeat(254)] {
            assert_eq!(site(raw), Err(Reason::BadSite), "{raw:?}");
        }
    }

    #[test]
    fn international_hosts_match_in_both_spellings() {
        for host in ["bücher.example", "xn--bcher-kva.example", "www.bücher.example", "BÜCHER.example"] {
            assert!(
                is_host_of(host, "bücher.example") && is_host_of(host, "xn--bcher-kva.example"),
                "{host}"
            );
        }
        assert!(is_host_of("example.com", "www.Example.com") && !is_host_of("a.example.com", "example.com"));
    }

    proptest! {
        #[test]
        fn a_canonical_url_is_its_own_canonical_form(
            raw in "[/a-z.?#&=%: é\\\\]{0,30}|/[a-zA-Z0-9/._~-]{0,30}|\
                ([/?&;=.(x]|%|25|2E|2F|26|41|C3|A9|amp;|%3B|;sid=|\\(S\\(abcdefghij0123456789\\)\\)|https://a\\.org){0,12}",
        ) {
            for keep in [KeepParams::default(), KeepParams::all()] {
                if let Ok(once) = url("example.com", &raw, &keep) {
                    let again = url("example.com", &once.url, &keep).map(|again| again.url.into_owned());
                    prop_assert_eq!(again.as_deref(), Ok(&*once.url), "{}", raw);
                }
            }
        }

        #[test]
        fn the_short_cut_for_plain_paths_agrees_with_the_parser(raw in "/[a-zA-Z0-9/._~-]{0,30}") {
            let parsed = Url::parse(&format!("https://example.com{raw}")).unwrap();
            prop_assert_eq!(canonical(&raw), Ok(parsed.path().to_owned()));
        }

        #[test]
        fn arbitrary_text_never_panics(site_text in any::<String>(), raw in any::<String>()) {
            if let Ok(site) = site(&site_text) {
                let _ = url(&site, &raw, &KeepParams::default());
            }
        }
    }
}
