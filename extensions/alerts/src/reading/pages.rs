//! Pages as people see them: a headline and a link.
//!
//! Any sender can make up URLs, so a link never leaves the site.

use crate::delivery::message::printable;
use reqwest::Url;
use std::collections::HashMap;
use tidemark_model::data::frames::cardinality::OTHER;
use tidemark_model::data::web::canonical::is_host_of;

/// Dimension with the headline that a reader saw.
pub(crate) const TITLE: &str = "title";
/// Dimension with the time at which a story was published.
pub(crate) const PUBLISHED_AT: &str = "published_at";
/// Field with the headline of a page.
pub(crate) const HEADLINE: &str = "url.title";

/// Headlines by URL.
#[derive(Debug)]
pub(crate) struct Headlines {
    pub(crate) by_url: HashMap<String, String>,
    pub(crate) is_complete: bool,
}

impl Headlines {
    /// Returns the headline of a page, in one line of limited length.
    pub(crate) fn of(&self, url: &str) -> Option<String> {
        self.by_url.get(url).cloned()
    }
}

/// Returns a headline in one line of limited length; `None` if the text is no headline.
pub(crate) fn headline(title: &str) -> Option<String> {
    let title = title.trim();
    (!title.is_empty() && title != OTHER).then(|| printable(TITLE, title))
}

/// Returns the address of a page; `None` unless `path` leads to the site itself, also as a relative link.
pub(crate) fn link(site: &str, path: &str) -> Option<Url> {
    // Browsers read a backslash as a slash, and drop tabs and line ends.
    let is_ambiguous = |letter: char| letter == '\\' || letter.is_control() || letter.is_whitespace();
    if !path.starts_with('/') || path.starts_with("//") || path.contains(is_ambiguous) {
        return None;
    }
    let url = Url::parse(&format!("https://{site}{path}")).ok()?;
    let host = site.split(':').next().unwrap_or(site);
    (is_host_of(url.host_str()?, host) && !url.path().starts_with("//")).then_some(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_of_the_site_become_links() {
        let address = |site, path| link(site, path).map(String::from);
        assert_eq!(address("example.com", "/a?id=1").unwrap(), "https://example.com/a?id=1");
        assert_eq!(address("example.com:8443", "/").unwrap(), "https://example.com:8443/");
        assert_eq!(address("bücher.example", "/%C3%BC").unwrap(), "https://xn--bcher-kva.example/%C3%BC");
        for path in [
            "//other.example/a",
            "/\\other.example",
            "/\t/other.example",
            "/.//other.example",
            "https://other.example/a",
            "javascript:alert(1)",
            ".other.example/",
            "",
        ] {
            assert_eq!(address("example.com", path), None, "{path}");
        }
        assert_eq!(address("other.example\\example.com", "/a"), None);
    }
}
