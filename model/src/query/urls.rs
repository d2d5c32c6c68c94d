//! Names of URLs in filters.
//!
//! Owns: the spellings of a page that a filter matches.

use super::{Field, Predicate, Query, SiteSelection};
use crate::data::canonical::{self, KeepParams};

impl Query {
    /// Adds the other names of each URL in the filters, so that a URL copied from a browser finds its page.
    ///
    /// These are the canonical form, and the names under which earlier releases stored the page. The URL stays as written, too. `keep` has to be
    /// the value that events are counted with.
    pub fn add_canonical_urls(&mut self, keep: &KeepParams) {
        let SiteSelection::One(site) = &self.site else { return };
        let filters = self.filters.iter_mut().filter(|filter| filter.field == Field::Url);
        for filter in filters {
            filter.predicate.add_canonical_urls(site, keep);
        }
    }
}

impl Predicate {
    /// Adds the other names of each URL of a site.
    pub(super) fn add_canonical_urls(&mut self, site: &str, keep: &KeepParams) {
        let canonical =
            |url: &String| canonical::url(site, url, keep).ok().map(|canonical| canonical.url.into_owned());
        match self {
            Self::In(urls) | Self::NotIn(urls) => {
                let names: Vec<String> =
                    urls.iter().flat_map(|url| canonical::names_of(site, url, keep)).collect();
                urls.extend(names);
            }
            // Only whole addresses: any other text may begin or end within an escape or a name.
            Self::Prefix(text)
            | Self::NotPrefix(text)
            | Self::Suffix(text)
            | Self::NotSuffix(text)
            | Self::Contains(text)
            | Self::NotContains(text) => {
                if text.contains("://") {
                    *text = canonical(text).unwrap_or_else(|| std::mem::take(text));
                }
            }
            Self::Part(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::schema::Schema;
    use crate::data::time::EventTime;
    use tidemark_proto::v1;

    fn test(filter: v1::Filter) -> Predicate {
        let wire = v1::Query {
            site: "example.com".to_owned(),
            filters: vec![v1::Filter { dimension: "url".to_owned(), ..filter }],
            ..v1::Query::default()
        };
        let mut query =
            Query::parse(&wire, &Schema::default(), EventTime::from_unix_ms(1_700_000_000_000)).unwrap();
        query.add_canonical_urls(&KeepParams::parse(["example.com:page"]).unwrap());
        query.filters.remove(0).predicate
    }

    #[test]
    fn a_url_copied_from_a_browser_finds_its_page() {
        let link = "https://www.example.com/%7Eann/list?page=2&utm_source=x&fbclid=y#top";
        let predicate = test(v1::Filter { r#in: vec![link.to_owned()], ..v1::Filter::default() });
        let Predicate::In(urls) = predicate else { panic!("{predicate:?}") };
        // The last name is that of the first release.
        for name in [link, "/~ann/list?page=2", "https://www.example.com/%7Eann/list?page=2"] {
            assert!(urls.contains(name), "{urls:?}");
        }
        let prefix = |text: &str| test(v1::Filter { prefix: Some(text.to_owned()), ..v1::Filter::default() });
        assert_eq!(prefix("https://example.com/news/"), Predicate::Prefix("/news/".to_owned()));
        assert_eq!(prefix("/list?pa"), Predicate::Prefix("/list?pa".to_owned()));
    }
}
