//! Pages under all their spellings.
//!
//! Beyond the canonical form, two addresses are one page if they differ only in letter case, a slash at the end, the name of an index file,
//! `http` and `https`, or `www.`.

use std::collections::BTreeSet;
use tidemark_model::data::web::canonical::{self, KeepParams};

/// Names of files that servers show for a folder. Matomo calls it `index`.
const INDEX: [&str; 5] = ["index", "index.html", "index.htm", "index.php", "default.aspx"];
/// Most query parameters that are recognised in URLs.
const MAX_PARAMS: usize = 1_000;

/// Key that all spellings of a page share.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct PageKey(String);

impl PageKey {
    pub(crate) fn of(url: &str) -> Self {
        let (address, query) = url.split_once('?').unwrap_or((url, ""));
        let address = address.to_lowercase();
        let address = address.split_once("://").map_or(address.as_str(), |(_, rest)| rest);
        let address = address.strip_prefix("www.").unwrap_or(address);
        let trimmed = address.trim_end_matches('/');
        let folder = match trimmed.rsplit_once('/') {
            Some((folder, file)) if INDEX.contains(&file) => folder.trim_end_matches('/'),
            _ => trimmed,
        };
        Self(if query.is_empty() { folder.to_owned() } else { format!("{folder}?{query}") })
    }
}

/// Rules for the addresses of an export.
pub(crate) struct Spelling<'a> {
    site: &'a str,
    keep: KeepParams,
}

impl<'a> Spelling<'a> {
    /// Derives the rules from the site's URLs: a query parameter that one of them has makes a page.
    pub(crate) fn of<'u>(site: &'a str, urls: impl Iterator<Item = &'u str>) -> Self {
        let mut names = BTreeSet::<String>::new();
        for url in urls {
            let query = url.split_once('?').map_or("", |(_, query)| query);
            for name in query.split('&').filter_map(|piece| piece.split('=').next()) {
                if !name.is_empty() && names.len() < MAX_PARAMS {
                    names.insert(name.to_owned());
                }
            }
        }
        let lines: Vec<String> = names.iter().map(|name| format!("*:{name}")).collect();
        Self { site, keep: KeepParams::parse(lines.iter().map(String::as_str)).unwrap_or_default() }
    }

    pub(crate) fn with_all_parameters(site: &'a str) -> Self {
        Self { site, keep: KeepParams::all() }
    }

    /// Returns the URL under which Tidemark counts an exported address, or `None` if it is not an address.
    pub(crate) fn url(&self, page: &str) -> Option<String> {
        let with_scheme = self.with_scheme(page);
        let raw = with_scheme.as_deref().unwrap_or(page);
        canonical::url(self.site, raw, &self.keep).ok().map(|canonical| canonical.url.into_owned())
    }

    /// Returns an exported address without the site's host.
    pub(crate) fn path<'p>(&self, page: &'p str) -> &'p str {
        let address = page.split_once("://").map_or(page, |(_, rest)| rest);
        let (host, path) = address.split_at(address.find('/').unwrap_or(address.len()));
        if !canonical::is_host_of(host, self.site) {
            page
        } else if path.is_empty() {
            "/"
        } else {
            path
        }
    }

    /// Completes `example.com/a`, if the host is the site or belongs to it.
    fn with_scheme(&self, page: &str) -> Option<String> {
        let host = page.split(['/', '?']).next().filter(|host| host.contains('.'))?;
        let parent = host.split_once('.').map_or("", |(_, parent)| parent);
        let is_own = canonical::is_host_of(host, self.site) || canonical::is_host_of(parent, self.site);
        is_own.then(|| format!("https://{page}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_a_page_have_one_key() {
        let spelling = Spelling::of("example.com", ["/list?page=2&lang=de", "/a"].into_iter());
        let key = |page| PageKey::of(&spelling.url(page).unwrap());
        for page in [
            "/News/",
            "/news/index.html",
            "/news?utm_source=x&sort=up",
            "https://www.example.com/news/",
            "http://example.com/NEWS",
            "example.com/news",
            "www.example.com/news/index.php#top",
            "/n%65ws",
        ] {
            assert_eq!(key(page), key("/news"), "{page}");
        }
        assert_eq!(key("/list?page=2&sort=up"), key("/list/?page=2"));
        assert_eq!(key("/index"), key("/"));
        assert_eq!(key("http://blog.example.com/a"), key("blog.example.com/a/"));
        for page in [
            "/label/Tech & Science",
            "/label/Tech%20%26%20Science",
            "example.com/label/tech%2520&%2520science/",
        ] {
            assert_eq!(key(page), key("/label/Tech%20&%20Science"), "{page}");
        }
        assert_eq!(key("/café/"), key("/caf%25C3%25A9"));
        for other in ["/new", "/news/a", "/news?page=2", "https://blog.example.com/news"] {
            assert_ne!(key(other), key("/news"), "{other}");
        }
    }
}
