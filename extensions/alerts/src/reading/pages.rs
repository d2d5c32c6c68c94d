//! Pages as people see them: a headline and a link.
//!
//! Owns: the choice among the headlines of a page, and the rule for URLs that may become links.
//! Does not own: the choice of pages (`summary`, `most_read`).
//!
//! Any sender can make up URLs and headlines. So a link never leaves the site, and the headline is the one with the most readers.

use crate::config::{VIEWS, VISITORS};
use crate::delivery::message::printable;
use crate::reading::rows::{Rows, has_value, one_of};
use reqwest::Url;
use std::collections::HashMap;
use tidemark_coordinator::{AnswerError, CoordinatorApi};
use tidemark_model::data::canonical::is_host_of;
use tidemark_model::data::cardinality::OTHER;
use tidemark_proto::v1;

const TITLE: &str = "title";
const MAX_ROWS: u32 = 10_000;

/// Headlines by URL.
#[derive(Debug)]
pub(crate) struct Headlines {
    pub(crate) by_url: HashMap<String, String>,
    pub(crate) is_complete: bool,
}

impl Headlines {
    /// Reads the headlines of pages in the site and range of a query. Ignores those with fewer than `minimum` readers.
    pub(crate) async fn read(
        api: &CoordinatorApi,
        range: &v1::Query,
        urls: Vec<String>,
        minimum: u64,
    ) -> Result<Self, AnswerError> {
        let mut by_url = HashMap::new();
        if urls.is_empty() || api.schema().dimension_index(TITLE).is_none() {
            return Ok(Self { by_url, is_complete: true });
        }
        // Views decide only if events name no visitors.
        let measures = [VISITORS, VIEWS].into_iter().filter(|name| api.schema().measure(name).is_some());
        let query = v1::Query {
            site: range.site.clone(),
            from: range.from.clone(),
            to: range.to.clone(),
            measures: measures.map(str::to_owned).collect(),
            group_by: vec!["url".to_owned(), TITLE.to_owned()],
            filters: vec![one_of("url", urls), has_value(TITLE)],
            limit: MAX_ROWS,
            ..v1::Query::default()
        };
        let Rows { mut rows, is_complete, .. } = Rows::read(api, &query).await?;
        rows.sort_by(|a, b| b.counts.cmp(&a.counts));
        for row in &rows {
            let title = row.group(1).trim();
            if row.count(0) >= minimum && !title.is_empty() && title != OTHER {
                by_url.entry(row.group(0).to_owned()).or_insert_with(|| printable(TITLE, title));
            }
        }
        Ok(Self { by_url, is_complete })
    }

    /// Returns the headline of a page, in one line of limited length.
    pub(crate) fn of(&self, url: &str) -> Option<String> {
        self.by_url.get(url).cloned()
    }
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
