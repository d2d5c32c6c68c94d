//! URLs that a read is limited to.
//!
//! The headlines of a screen need thousands of pages from each of hundreds of files. So all these reads share one list, which is sorted and
//! hashed once.

use super::digest::Digest;
use foldhash::fast::RandomState;
use std::collections::HashSet;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;
use tidemark_model::data::frames::dictionary::hash_text;

/// Distinct URLs, ascending. Cheap to clone and to hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UrlList {
    digest: Digest,
    urls: Arc<[String]>,
    /// A table has thousands of other URLs, which these spare a search.
    hashes: Arc<HashSet<u64, RandomState>>,
}

impl UrlList {
    pub(super) fn has(&self, url: &str) -> bool {
        self.hashes.contains(&hash_text(url))
            && self.binary_search_by(|listed| listed.as_str().cmp(url)).is_ok()
    }

    /// Returns true if a URL lies between these bounds, which are inclusive.
    pub(super) fn has_any_between(&self, first: &[u8], last: &[u8]) -> bool {
        self.get(self.partition_point(|url| url.as_bytes() < first)).is_some_and(|url| url.as_bytes() <= last)
    }
}

impl FromIterator<String> for UrlList {
    fn from_iter<I: IntoIterator<Item = String>>(urls: I) -> Self {
        let mut urls = Vec::from_iter(urls);
        urls.sort_unstable();
        urls.dedup();
        let hashes = Arc::new(urls.iter().map(|url| hash_text(url)).collect());
        Self { digest: Digest::new(&urls), hashes, urls: urls.into() }
    }
}

impl Deref for UrlList {
    type Target = [String];

    fn deref(&self) -> &[String] {
        &self.urls
    }
}

impl Hash for UrlList {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.digest.hash(state);
    }
}
