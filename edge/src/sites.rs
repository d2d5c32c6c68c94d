//! Sites whose events are accepted.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use tidemark_model::data::web::canonical::{self, PlainAddress};
use tidemark_model::data::web::enrich::copies;
use url::Url;

/// Origin that browsers send for a sandboxed frame. Any page can make such a frame.
pub(crate) const SANDBOX_ORIGIN: &str = "null";

/// Accepted sites by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sites {
    origins: BTreeMap<String, AllowedOrigins>,
    /// Sites that accept [`SANDBOX_ORIGIN`] too. It names no host, so it does not replace their own pages.
    sandboxed: BTreeSet<String>,
    /// Sites that owners have added. Their origins do not replace their own pages.
    added: BTreeSet<String>,
    /// True while a site is removed. Its servers may still send events.
    has_removed: bool,
    /// Removed sites. Their pages do not pass to the domain above them.
    removed: BTreeSet<String>,
    /// Parameters of the sites' own searches, by the names that all spellings of a site share.
    search_parameters: BTreeMap<String, String>,
}

/// Origins whose pages may send events of a site.
#[derive(Clone, Debug, PartialEq, Eq)]
enum AllowedOrigins {
    /// The pages of the site's host and its subdomains, over HTTP and HTTPS, on any port.
    Own,
    Named(BTreeSet<String>),
    Any,
}

/// A line that is neither a site nor a site with an origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteError(String);

impl fmt::Display for SiteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = &self.0;
        write!(
            f,
            "{text:?} is not a site: write example.com, or example.com=https://www.example.com for each origin, or =* for any"
        )
    }
}

impl std::error::Error for SiteError {}

impl Sites {
    /// Parses lines of `site` or `site=origin`. Several origins of a site need several lines; `site=*` allows any.
    ///
    /// Events of a site without origins are accepted from its own host and its subdomains. `site=null` adds sandboxed frames.
    ///
    /// # Errors
    /// The first invalid line.
    pub fn parse<'a>(lines: impl IntoIterator<Item = &'a str>) -> Result<Self, SiteError> {
        let mut sites = BTreeMap::new();
        let mut sandboxed = BTreeSet::new();
        for line in lines {
            let error = || SiteError(line.to_owned());
            let (site, origin) = match line.split_once('=') {
                Some((site, origin)) => (site, Some(origin.trim())),
                None => (line, None),
            };
            let site = canonical::site_spelling(site.trim()).map_err(|_| error())?.into_owned();
            let origins = sites.entry(site.clone()).or_insert(AllowedOrigins::Own);
            match (origin, &mut *origins) {
                (None, _) | (Some(_), AllowedOrigins::Any) => {}
                (Some(SANDBOX_ORIGIN), _) => _ = sandboxed.insert(site),
                (Some("*"), _) => *origins = AllowedOrigins::Any,
                (Some(origin), named) => {
                    let origin = origin_of(origin).ok_or_else(error)?;
                    match named {
                        AllowedOrigins::Named(all) => _ = all.insert(origin),
                        _ => *named = AllowedOrigins::Named([origin].into()),
                    }
                }
            }
        }
        Ok(Self { origins: sites, sandboxed, ..Self::default() })
    }

    /// Returns these sites with the lines of those that owners have added. An empty line stands for a removed one, and `#NAME` names it.
    /// `?SITE=?NAME` names the parameter of a search. A site that is here already keeps its origins.
    pub(crate) fn with_added(&self, lines: &str) -> Self {
        // A line that a later release has written must not cost the other sites their events.
        let valid = lines.lines().filter(|&line| Self::parse([line]).is_ok());
        let added = Self::parse(valid).unwrap_or_default();
        let mut all = self.clone();
        all.has_removed = lines.lines().any(str::is_empty);
        all.removed = lines.lines().filter_map(|line| line.strip_prefix('#')).map(str::to_owned).collect();
        let searches = lines.lines().filter_map(|line| line.strip_prefix('?')?.split_once("=?"));
        all.search_parameters =
            searches.map(|(site, name)| (canonical::site_name(site).into_owned(), name.to_owned())).collect();
        all.sandboxed.extend(added.sandboxed.into_iter().filter(|site| self.known(site).is_none()));
        all.added.extend(added.origins.keys().filter(|site| self.known(site).is_none()).cloned());
        all.origins.extend(added.origins.into_iter().filter(|(site, _)| self.known(site).is_none()));
        all
    }

    pub(crate) fn search_parameter(&self, site: &str) -> Option<&str> {
        self.search_parameters.get(&*canonical::site_name(site)).map(String::as_str)
    }

    /// Reports if there are no sites.
    pub fn is_empty(&self) -> bool {
        self.origins.is_empty()
    }

    /// Returns the names of the sites.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.origins.keys().map(String::as_str)
    }

    /// Returns the site of events that name none, if their sender can mean no other.
    pub(crate) fn only_site(&self) -> Option<&str> {
        self.names().next().filter(|_| self.origins.len() == 1 && !self.has_removed)
    }

    /// Returns the configured name of a site. `www.` and the spelling of letters beyond ASCII do not matter.
    pub(crate) fn known(&self, site: &str) -> Option<&str> {
        let exact = self.origins.get_key_value(site).map(|(name, _)| name.as_str());
        exact.or_else(|| self.names().find(|name| canonical::is_host_of(site, name)))
    }

    /// Returns the site of a page that names none: that of its host, or else of the nearest domain above it.
    pub(crate) fn for_host(&self, host: &str) -> Option<&str> {
        let above = self.names().filter(|site| self.has_own_pages(site) && is_subdomain(host, site));
        let is_nearest = |site: &&str| {
            let mut removed = self.removed.iter().filter(|removed| is_subdomain(removed, site));
            !removed.any(|removed| canonical::is_host_of(host, removed) || is_subdomain(host, removed))
        };
        self.known(host).or_else(|| above.max_by_key(|site| site.len()).filter(is_nearest))
    }

    /// Returns true if the site's host and its subdomains may send its events.
    fn has_own_pages(&self, site: &str) -> bool {
        self.added.contains(site)
            || matches!(self.origins.get(site), Some(AllowedOrigins::Own | AllowedOrigins::Any))
    }

    fn includes(&self, site: &str, origins: &AllowedOrigins, origin: &str, host: Option<&str>) -> bool {
        let is_listed = match origins {
            AllowedOrigins::Any => true,
            AllowedOrigins::Named(all) => all.contains(origin),
            AllowedOrigins::Own => false,
        };
        is_listed
            || host.is_some_and(|host| canonical::is_host_of(host, site) || is_subdomain(host, site))
                && self.has_own_pages(site)
    }

    /// Reports if pages of this origin may send events of a site; `false` for unknown sites. `origin` is in the form of browsers.
    pub(crate) fn allow(&self, site: &str, origin: &str) -> bool {
        self.origins
            .get(site)
            .is_some_and(|origins| self.includes(site, origins, origin, web_host(origin).as_deref()))
            || (origin == SANDBOX_ORIGIN && self.sandboxed.contains(site))
    }

    /// Returns true if a host has pages of the site. A subdomain that is a site of its own has none, unless it is named.
    pub(crate) fn has_host(&self, site: &str, host: &str) -> bool {
        canonical::is_host_of(host, site)
            || matches!(self.origins.get(site), Some(AllowedOrigins::Named(all)) if all.iter().any(|origin| origin_host(origin) == host))
            || (is_subdomain(host, site) && self.for_host(host) == Some(site))
    }

    /// Returns true if a site may have pages on several hosts that can share a cookie.
    pub(crate) fn has_subdomains(&self, site: &str) -> bool {
        match self.origins.get(site) {
            Some(AllowedOrigins::Named(all)) => {
                let mut hosts = all.iter().map(|origin| origin_host(origin));
                all.len() > 1
                    && hosts.any(|host| is_subdomain(host, site) && !canonical::is_host_of(host, site))
            }
            Some(AllowedOrigins::Any) => true,
            Some(AllowedOrigins::Own) | None => false,
        }
    }

    /// Reports if an origin serves a copy of a page that may send events of a site. `original` is the page that the copy's address names.
    pub(crate) fn allow_copy(&self, site: &str, origin: &str, original: Option<&str>) -> bool {
        let Some(host) = web_host(origin).filter(|host| copies::serves_copies(host)) else { return false };
        let named = copies::original_host(&host).map(|host| format!("https://{host}"));
        named.or_else(|| origin_of(original?)).is_some_and(|origin| self.allow(site, &origin))
    }

    /// Reports if pages of this origin may send events of any site. A preflight request does not name its site.
    pub(crate) fn any_allows(&self, origin: &str) -> bool {
        let host = web_host(origin);
        self.origins.iter().any(|(site, origins)| self.includes(site, origins, origin, host.as_deref()))
            || (origin == SANDBOX_ORIGIN && !self.sandboxed.is_empty())
            || host.is_some_and(|host| copies::serves_copies(&host))
    }
}

pub(crate) fn is_subdomain(host: &str, site: &str) -> bool {
    host.strip_suffix(site.strip_prefix("www.").unwrap_or(site)).is_some_and(|front| front.ends_with('.'))
}

/// Returns the name in an origin of the settings, which [`origin_of`] has spelled.
fn origin_host(origin: &str) -> &str {
    origin.split(['/', ':']).nth(3).unwrap_or_default()
}

/// Returns the host of an origin with HTTP or HTTPS.
fn web_host(origin: &str) -> Option<Cow<'_, str>> {
    // The host is compared with every site. A real one has at most 253 bytes.
    const MAX_ORIGIN_BYTES: usize = 512;
    if origin.len() > MAX_ORIGIN_BYTES {
        return None;
    }
    if let Some(plain) = PlainAddress::split(origin) {
        return Some(plain.host.into());
    }
    let url = Url::parse(origin).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
    url.host_str().map(|host| host.to_owned().into())
}

/// Returns the origin of a URL in the form of browsers: the part before the path.
pub(crate) fn origin_of(url: &str) -> Option<String> {
    let url = Url::parse(url).ok().filter(Url::has_host)?;
    let origin = url.origin();
    origin.is_tuple().then(|| origin.ascii_serialization())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_without_a_page_have_a_site_only_if_there_is_no_other() {
        for (fixed, added, expected) in [
            ("a.example", "", Some("a.example")),
            ("", "a.example\na.example=https://shop.example", Some("a.example")),
            ("a.example", "www.a.example", Some("a.example")),
            ("a.example", "b.example", None),
            ("a.example b.example", "", None),
            ("", "a.example\nb.example", None),
        ] {
            let sites = Sites::parse(fixed.split_whitespace()).unwrap().with_added(added);
            assert_eq!(sites.only_site(), expected, "{fixed} {added}");
        }
    }

    #[test]
    fn events_without_a_page_do_not_pass_from_a_removed_site_to_another() {
        for added in ["\nb.example", "\nb.example\nc.example"] {
            let sites = Sites::default().with_added(added);
            assert_eq!((sites.only_site(), sites.known("b.example")), (None, Some("b.example")));
        }
    }

    #[test]
    fn an_origin_past_the_limit_has_no_host() {
        assert!(web_host(&format!("{:a<512}", "https://")).is_some());
        assert!(web_host(&format!("{:a<513}", "https://")).is_none());
    }

    #[test]
    fn a_site_without_origins_accepts_its_own_pages_with_or_without_www() {
        let sites = Sites::parse(["Example.com"]).unwrap();
        for origin in [
            "https://example.com",
            "http://example.com",
            "https://www.example.com",
            "http://example.com:8080",
        ] {
            assert!(sites.allow("example.com", origin), "{origin}");
        }
        for origin in [
            "https://example.org",
            "https://evil-example.com",
            "https://example.com.evil.org",
            "null",
            "",
            "ftp://example.com",
        ] {
            assert!(!sites.allow("example.com", origin), "{origin}");
        }
        assert!(!sites.allow("example.org", "https://example.org"), "unknown site");
        let sites = Sites::parse(["www.example.com"]).unwrap();
        assert!(sites.allow("www.example.com", "https://example.com"));
    }

    #[test]
    fn subdomains_send_for_their_site_unless_a_file_names_its_origins() {
        let fixed = Sites::parse(["a.example", "blog.a.example", "c.example=https://c.example"]).unwrap();
        let sites = fixed.with_added("b.example\nb.example=https://shop.example");
        for (site, is_allowed) in [("a.example", true), ("b.example", true), ("c.example", false)] {
            let host = format!("shop.{site}");
            assert_eq!(sites.allow(site, &format!("https://{host}")), is_allowed, "{site}");
            assert_eq!(sites.any_allows(&format!("https://{host}")), is_allowed, "{site}");
            assert_eq!(
                (sites.has_host(site, &host), sites.for_host(&host)),
                (is_allowed, is_allowed.then_some(site))
            );
        }
        assert!(!sites.has_host("a.example", "blog.a.example") && !sites.has_subdomains("a.example"));
        assert_eq!(sites.for_host("m.blog.a.example"), Some("blog.a.example"));
    }

    #[test]
    fn the_pages_of_a_removed_site_do_not_pass_to_the_domain_above_it() {
        let sites = Sites::default().with_added("\n#blog.a.example\na.example");
        let hosts = ["blog.a.example", "m.blog.a.example", "shop.a.example"];
        assert_eq!(hosts.map(|host| sites.for_host(host)), [None, None, Some("a.example")]);
        assert_eq!(Vec::from_iter(sites.names()), ["a.example"]);
    }

    #[test]
    fn a_site_is_known_by_each_of_its_spellings() {
        let sites = Sites::parse(["example.com", "www.shop.example", "bücher.example"]).unwrap();
        for (site, name) in [
            ("example.com", Some("example.com")),
            ("www.example.com", Some("example.com")),
            ("shop.example", Some("www.shop.example")),
            ("xn--bcher-kva.example", Some("bücher.example")),
            ("a.example.com", None),
        ] {
            assert_eq!(sites.known(site), name, "{site}");
        }
    }

    #[test]
    fn named_origins_replace_the_sites_own_and_a_star_allows_all() {
        let lines = [
            "example.com=https://shop.example",
            "example.com=http://m.example:81/",
            "b.example=*",
            "example.com",
        ];
        let sites = Sites::parse(lines).unwrap();
        assert!(sites.allow("example.com", "https://shop.example"));
        assert!(sites.allow("example.com", "http://m.example:81"));
        assert!(!sites.allow("example.com", "https://example.com"));
        assert!(sites.allow("b.example", "null"));
        assert!(sites.any_allows("https://anywhere.example"));
        assert_eq!(sites.names().collect::<Vec<_>>(), ["b.example", "example.com"]);
    }

    #[test]
    fn null_adds_sandboxed_frames_to_the_origins_of_its_site_only() {
        let lines = ["a.example=null", "b.example=null", "b.example=https://shop.b.example", "c.example"];
        let sites = Sites::parse(lines).unwrap();
        assert_eq!(
            ["a.example", "b.example", "c.example"].map(|site| sites.allow(site, "null")),
            [true, true, false]
        );
        assert!(sites.allow("a.example", "https://www.a.example"));
        assert!(sites.allow("b.example", "https://shop.b.example"));
        assert!(!sites.allow("b.example", "https://b.example"));
        assert!(!sites.names().any(|site| sites.has_subdomains(site)), "a frame needs no cookie");
        assert!(sites.any_allows("null"));
        assert!(!Sites::parse(["c.example"]).unwrap().any_allows("null"));
    }

    #[test]
    fn an_invalid_site_is_an_error_that_shows_the_form() {
        for line in
            ["", "a b", "=https://x.example", "a.example=", "a.example=x", "a.example=mailto:a@b.c", "*"]
        {
            let error = Sites::parse([line]).expect_err(line).to_string();
            assert!(error.contains("example.com=https://"), "{error}");
        }
    }
}
