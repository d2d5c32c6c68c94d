//! Key salting for hot URLs, which have more events than one shard should receive.
//!
//! The salted pages of `/a` are `/a#0` to `/a#15`. Canonical URLs have no fragment, so these names are unambiguous. A salted page has a shard as
//! every page has, and code that stores, moves or counts pages needs to know nothing of salts. Only answers merge the pages into one URL. Salt 0 has
//! the shard of the URL itself. Its presence tells that shard, and the code that merges its partials, that other shards have rows of the URL too.
//!
//! Do not change the default thresholds or remove the splitting, although one core can count more events than a URL gets. A repeated batch must make
//! the same blocks in every release, or its events count twice. For the same reason, each batch decides alone, and no list of hot URLs is shared.

use crate::data::blocks::sharding::ShardCount;
use crate::data::frames::pages::SiteUrls;
use crate::data::web::canonical::MAX_URL_BYTES;

/// Number of salts of a URL. With 64 shards, each salted page of a URL with half of all events gets two shards' worth of events.
pub const SALTS: u32 = 16;
/// Length in bytes of the longest suffix, `#15`.
const MAX_SUFFIX_BYTES: usize = 3;

/// Threshold from which a URL is salted. It is applied to each batch alone, so the same batch always results in the same blocks. That suffices,
/// because a viral URL has a large share of the events of each producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HotKeySplitting {
    /// Smallest number of events of the URL in the batch. With fewer events, its shard is far from being a bottleneck: at one batch per 50 ms, 1,024
    /// events are 20,000 a second, and a shard counts a million. A front page with a fifth of a site's views needs no salts.
    pub at_least_events: usize,
    /// Smallest multiple of the events that a shard gets from the batch on average.
    pub times_average: usize,
}

impl Default for HotKeySplitting {
    /// Returns the default thresholds: 1,024 events, and four times the average.
    fn default() -> Self {
        Self { at_least_events: 1_024, times_average: 4 }
    }
}

impl HotKeySplitting {
    /// Returns the number of events from which a URL of the batch is salted; `None` if there is only one shard.
    pub(crate) fn threshold(self, batch_events: usize, shards: ShardCount) -> Option<usize> {
        let average = batch_events.div_ceil(shards.get() as usize);
        (shards.get() > 1).then(|| self.at_least_events.max(average.saturating_mul(self.times_average)))
    }
}

/// Returns true if the salted pages of a URL are short enough.
pub(crate) fn can_be_salted(url: &str) -> bool {
    url.len() + MAX_SUFFIX_BYTES <= MAX_URL_BYTES
}

/// Returns the name of a salted page of a URL.
pub fn salted_page(url: &str, salt: u32) -> String {
    format!("{url}#{salt}")
}

/// Returns all names under which events of a URL are counted: the URL itself, and its salted pages.
pub fn pages_of(url: &str) -> impl Iterator<Item = String> + '_ {
    std::iter::once(url.to_owned()).chain((0..SALTS).map(move |salt| salted_page(url, salt)))
}

/// Returns the URL of a salted page; `None` if the page has no salt.
#[inline]
pub fn unsalted_url(page: &str) -> Option<&str> {
    match page.as_bytes() {
        [url @ .., b'#', b'0'..=b'9'] | [url @ .., b'#', b'1', b'0'..=b'5'] => Some(&page[..url.len()]),
        _ => None,
    }
}

/// Returns the URL of a page, salted or not.
#[inline]
pub fn url_of(page: &str) -> &str {
    unsalted_url(page).unwrap_or(page)
}

/// Returns the URLs that have salted pages. Most sites have none.
pub(crate) fn salted_urls(urls: SiteUrls<'_>) -> impl Iterator<Item = &str> {
    let pages = urls.may_have_salts().then(|| urls.iter().filter_map(unsalted_url));
    pages.into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::blocks::sharding::page_hash;

    #[test]
    fn salted_pages_are_recognized_by_their_names() {
        for salt in 0..SALTS {
            assert_eq!(unsalted_url(&salted_page("/a", salt)), Some("/a"));
        }
        for page in ["/a", "/a#", "/a#16", "/a#00", "/a#x", "/a#1x", "/a#top"] {
            assert_eq!(url_of(page), page);
        }
        assert_eq!(pages_of("/a").map(|name| url_of(&name).to_owned()).filter(|url| url == "/a").count(), 17);
    }

    #[test]
    fn salt_0_has_the_shard_of_its_url_and_the_others_are_spread() {
        let shards = ShardCount::DEFAULT;
        let shard = |page: &str| shards.shard_of(page_hash("s.de", page));
        let long = format!("/{}", "a".repeat(300));
        for url in ["/", "/a", &long] {
            assert_eq!(shard(&salted_page(url, 0)), shard(url));
            let distinct: std::collections::BTreeSet<_> = pages_of(url).map(|page| shard(&page)).collect();
            assert!(distinct.len() > SALTS as usize / 2, "{} shards", distinct.len());
        }
    }

    #[test]
    fn the_threshold_depends_on_the_batch_and_the_number_of_shards() {
        let rules = HotKeySplitting::default();
        let from = |events, shards| rules.threshold(events, ShardCount::new(shards).unwrap());
        assert_eq!(from(200, 64), Some(1_024));
        assert_eq!(from(65_536, 64), Some(4_096));
        assert_eq!(from(8_192, 1), None, "there is one shard");
        assert_eq!(from(8_000, 4), Some(8_000), "a shard's average is a quarter already");
    }
}
