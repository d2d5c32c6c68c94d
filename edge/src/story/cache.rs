//! Stories of recent pages. All readers of a page send the same markup, and reading it takes nearly as long as the rest of a post.

use super::Story;
use super::address::RecentAddresses;
use super::markup::Markup;
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use tidemark_model::data::web::story::headline::is_home;
use xxhash_rust::xxh3::xxh3_128_with_secret;

/// At this number the cache is cleared. A story has at most 4 KB, and most have a tenth of that.
const MAX_STORIES: usize = 10_000;

pub(crate) struct StoryCache {
    /// Keeps a sender from making up markup with the hash of a real page.
    secret: [u8; 192],
    hasher: RandomState,
    stories: Mutex<HashMap<u64, Arc<Story>>>,
    pub(crate) addresses: RecentAddresses,
}

impl Default for StoryCache {
    fn default() -> Self {
        let hasher = RandomState::new();
        Self {
            secret: std::array::from_fn(|at| hasher.hash_one(at) as u8),
            hasher,
            stories: Mutex::default(),
            addresses: RecentAddresses::default(),
        }
    }
}

impl StoryCache {
    pub(super) fn story(&self, markup: &str, site: &str, url: &str) -> Arc<Story> {
        // A story depends on no other part of the URL.
        let (page, query) = url.split_once('?').unwrap_or((url, ""));
        let is_post_at_root = !query.is_empty() && is_home(page) && !is_home(url);
        let content = xxh3_128_with_secret(markup.as_bytes(), &self.secret);
        let key = self.hasher.hash_one((content, site, page, is_post_at_root));
        if let Some(story) = self.stories().get(&key) {
            return Arc::clone(story);
        }
        let story = Arc::new(Markup::parse(markup).story(site, url));
        let mut stories = self.stories();
        if stories.len() == MAX_STORIES {
            stories.clear();
        }
        stories.insert(key, Arc::clone(&story));
        story
    }

    fn stories(&self) -> MutexGuard<'_, HashMap<u64, Arc<Story>>> {
        self.stories.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MARKUP: &str = r#"{"meta": [["og:title", "Harbour - Ferry"]]}"#;

    #[test]
    fn only_readers_of_the_same_page_share_a_story() {
        let cache = StoryCache::default();
        let story = cache.story(MARKUP, "harbour.example", "/a");
        assert_eq!(story.title, "Ferry");
        assert!(Arc::ptr_eq(&story, &cache.story(MARKUP, "harbour.example", "/a?page=7")));
        assert_eq!(cache.story(MARKUP, "harbour.example", "/").title, "Harbour - Ferry");
        assert_eq!(cache.story(MARKUP, "ferry.example", "/a").title, "Harbour");
    }

    #[test]
    fn a_full_cache_starts_again() {
        let cache = StoryCache::default();
        cache.stories().extend((0..MAX_STORIES as u64).map(|key| (key, Arc::default())));
        assert_eq!(cache.story(MARKUP, "harbour.example", "/a").title, "Ferry");
        assert_eq!(cache.stories().len(), 1);
    }
}
