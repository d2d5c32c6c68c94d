//! Facts of pages, for all readers of a coordinator.
//!
//! A page has an entry for each scope and each set of facts that were looked up. An entry also serves those who need a part of its facts.

use crate::query::link_scope;
use crate::screen::asker::{cache_owner, reuse_time};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_model::pages::{Fact, Finding, PageViews};
use tidemark_proto::v1;
use tidemark_server::work::cache::Cache;
use tokio::time::Instant;

/// Memory of a page in the cache, without its URL and entries.
const PAGE_BYTES: usize = 192;
const MAX_CHECK_DISTANCE: Duration = Duration::from_millis(500);
/// Lookups for up to this many pages have a queue of their own, so that a top list does not wait for the stories of a year.
pub(in crate::screen) const FEW_PAGES: usize = 500;

/// Some facts, and the views that they come from: those of a site, within the scope of a shared link.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SiteKey {
    pub(super) site: String,
    scope: Vec<u8>,
    /// Digest of the owners' settings.
    settings: u64,
    facts: BTreeSet<Fact>,
}

impl SiteKey {
    pub(super) fn new(site: &str, scope: &[v1::Filter], settings: u64, facts: &[Fact]) -> Self {
        Self {
            site: site.to_owned(),
            scope: link_scope::to_key(scope),
            settings,
            facts: facts.iter().copied().collect(),
        }
    }

    fn owner(&self) -> String {
        cache_owner(&self.site, !self.scope.is_empty())
    }

    fn includes(&self, other: &Self) -> bool {
        self.site == other.site
            && self.scope == other.scope
            && self.settings == other.settings
            && self.facts.is_superset(&other.facts)
    }
}

/// Ranges that make up all time, each with the version of its events if that is known.
#[derive(Clone, Debug, Default)]
pub(super) struct Stamps(pub(super) Arc<[(Range<EventTime>, Option<u64>)]>);

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) key: Arc<SiteKey>,
    pub(super) finding: Finding,
    /// Answers behind the finding.
    pub(super) views: PageViews,
    pub(super) stamps: Stamps,
    pub(super) gap: Option<Arc<v1::Facts>>,
    /// End of the time in which live answers use the entry without a check.
    pub(super) reused_until: Instant,
}

impl Entry {
    pub(super) fn is_current(&self, stamps: &Stamps) -> bool {
        self.changed_ranges(stamps).next().is_none() && self.views.is_lasting()
    }

    pub(super) fn current_views(&self, stamps: &Stamps) -> PageViews {
        self.views.outside(&Vec::from_iter(self.changed_ranges(stamps)))
    }

    fn changed_ranges(&self, now: &Stamps) -> impl Iterator<Item = Range<EventTime>> {
        self.stamps
            .0
            .iter()
            .filter(|then| then.1.is_none() || !now.0.contains(then))
            .map(|(range, _)| range.clone())
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.finding.facts.bytes() + self.views.bytes()
    }
}

type Queue = tokio::sync::Mutex<()>;

pub(crate) struct FactsCache {
    by_url: Mutex<Cache<String, Vec<Arc<Entry>>>>,
    /// Times that lie ahead.
    next_checks: Mutex<BTreeMap<SiteKey, Instant>>,
    /// The flag marks the queue for many pages.
    queues: Mutex<BTreeMap<(SiteKey, bool), Weak<Queue>>>,
}

impl FactsCache {
    pub(crate) fn new(max_bytes: u64) -> Self {
        Self {
            by_url: Mutex::new(Cache::new(max_bytes, 1)),
            next_checks: Mutex::default(),
            queues: Mutex::default(),
        }
    }

    /// Returns for each URL the newest entry that has the facts of the key, and passes a test.
    pub(super) fn get(
        &self,
        key: &SiteKey,
        urls: &[&str],
        passes: impl Fn(&Entry) -> bool,
    ) -> Vec<Option<Arc<Entry>>> {
        let owner = key.owner();
        let mut by_url = self.by_url.lock();
        let find = |&url: &&str| {
            by_url.get(&owner, url)?.iter().rfind(|entry| entry.key.includes(key) && passes(entry)).cloned()
        };
        urls.iter().map(find).collect()
    }

    pub(super) fn insert(&self, urls: &[&str], entries: Vec<Entry>) {
        let Some(owner) = entries.first().map(|entry| entry.key.owner()) else { return };
        let mut by_url = self.by_url.lock();
        for (&url, entry) in urls.iter().zip(entries) {
            let mut all = by_url.get(&owner, url).cloned().unwrap_or_default();
            all.retain(|other| other.key != entry.key);
            all.push(Arc::new(entry));
            let bytes = PAGE_BYTES + url.len() + all.iter().map(|entry| entry.bytes()).sum::<usize>();
            by_url.insert(&owner, url.to_owned(), all, bytes as u64);
        }
    }

    /// Returns the end of the reuse of a short lookup that took this long. The pages of a site expire together, so that one lookup renews
    /// them. All sites share the time for that.
    pub(super) fn next_check(&self, key: &SiteKey, cost: Duration) -> Instant {
        let now = Instant::now();
        let mut checks = self.next_checks.lock();
        if let Some(&at) = checks.get(key).filter(|&&at| now < at) {
            return at;
        }
        checks.retain(|_, at| now < *at);
        let sites = 1 + checks.keys().filter(|other| other.site != key.site).count() as u32;
        let mut at = now + reuse_time(cost * sites);
        // After a restart, all screens open at once. Their checks would then delay the same update, again and again.
        let distance = MAX_CHECK_DISTANCE.min((at - now) / (2 * sites));
        for other in BTreeSet::from_iter(checks.values().copied()).into_iter().rev() {
            if other < at + distance && at < other + distance {
                at = (other - distance).max(now + distance);
            }
        }
        checks.insert(key.clone(), at);
        at
    }

    /// Returns the queue for a lookup of this many pages.
    pub(super) fn queue(&self, key: &SiteKey, pages: usize) -> Arc<Queue> {
        let mut queues = self.queues.lock();
        queues.retain(|_, queue| queue.strong_count() > 0);
        let views = SiteKey { facts: BTreeSet::new(), ..key.clone() };
        let shared = queues.entry((views, pages > FEW_PAGES)).or_default();
        let queue = shared.upgrade().unwrap_or_default();
        *shared = Arc::downgrade(&queue);
        queue
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(stamps: Stamps) -> Entry {
        Entry {
            key: SiteKey::new("a.example", &[], 0, &Fact::ALL).into(),
            finding: Finding::default(),
            views: PageViews::default(),
            stamps,
            gap: None,
            reused_until: Instant::now(),
        }
    }

    fn insert(cache: &FactsCache, key: &SiteKey, url: &str) {
        cache.insert(&[url], vec![Entry { key: key.clone().into(), ..entry(Stamps::default()) }]);
    }

    fn has(cache: &FactsCache, key: &SiteKey, url: &str) -> bool {
        cache.get(key, &[url], |_| true)[0].is_some()
    }

    #[test]
    fn one_page_too_many_evicts_the_least_used_page_of_the_largest_site() {
        let cache = FactsCache::new(3 * (PAGE_BYTES + "/a".len() + entry(Stamps::default()).bytes()) as u64);
        let [small, large] =
            ["small.example", "large.example"].map(|site| SiteKey::new(site, &[], 0, &Fact::ALL));
        for (site, url) in [(&small, "/a"), (&large, "/a"), (&large, "/b"), (&large, "/b")] {
            insert(&cache, site, url);
        }
        assert!(has(&cache, &large, "/b") && has(&cache, &large, "/a"));
        insert(&cache, &large, "/c");
        assert_eq!(["/a", "/b", "/c"].map(|url| has(&cache, &large, url)), [true, false, true]);
        assert!(has(&cache, &small, "/a"));
    }

    #[test]
    fn a_range_has_changed_unless_it_has_the_same_ends_and_a_known_stamp() {
        let time = EventTime::from_unix_ms;
        let stamps = |middle, earlier, later| {
            Stamps([(time(0)..time(middle), earlier), (time(middle)..time(9), later)].into())
        };
        let known = stamps(5, Some(1), Some(2));
        for (then, now, starts) in [
            (&known, &known, &[][..]),
            (&known, &stamps(5, Some(1), Some(3)), &[5]),
            (&known, &stamps(6, Some(1), Some(2)), &[0, 5]),
            (&known, &Stamps::default(), &[0, 5]),
            (&stamps(5, None, Some(2)), &stamps(5, None, Some(2)), &[0]),
        ] {
            let entry = entry(then.clone());
            assert_eq!(
                Vec::from_iter(entry.changed_ranges(now).map(|range| range.start.as_unix_ms())),
                starts
            );
            assert_eq!(entry.is_current(now), starts.is_empty());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_pages_of_a_site_expire_together_and_later_beside_other_sites() {
        let cache = FactsCache::new(u64::MAX);
        let start = Instant::now();
        for (site, second) in [("a.example", 3), ("a.example", 3), ("b.example", 8), ("a.example", 9)] {
            let check = cache.next_check(&SiteKey::new(site, &[], 0, &Fact::ALL), Duration::from_millis(60));
            assert_eq!((check - start).as_secs(), second);
            tokio::time::advance(Duration::from_secs(1)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn sites_that_open_at_once_have_their_checks_one_after_another() {
        let cache = FactsCache::new(u64::MAX);
        let checks = ["a", "b", "c"]
            .map(|site| cache.next_check(&SiteKey::new(site, &[], 0, &Fact::ALL), Duration::from_secs(1)));
        assert_eq!(checks.map(|at| (at - Instant::now()).as_millis()), [30_000, 29_500, 29_000]);
    }

    #[test]
    fn further_facts_serve_only_lookups_in_the_same_views() {
        let cache = FactsCache::new(u64::MAX);
        let [scope, other] = ["author", "section"]
            .map(|name| [v1::Filter { dimension: name.to_owned(), ..v1::Filter::default() }]);
        insert(&cache, &SiteKey::new("a.example", &scope[..], 0, &[Fact::Author, Fact::Tag]), "/a");
        for (site, scope, fact, is_served) in [
            ("a.example", &scope[..], Fact::Tag, true),
            ("a.example", &scope[..], Fact::Title, false),
            ("a.example", &other, Fact::Tag, false),
            ("a.example", &[], Fact::Tag, false),
            ("b.example", &scope[..], Fact::Tag, false),
        ] {
            assert_eq!(has(&cache, &SiteKey::new(site, scope, 0, &[fact]), "/a"), is_served);
        }
    }

    #[test]
    fn a_lookup_waits_only_for_those_of_its_site_and_size() {
        let cache = FactsCache::new(u64::MAX);
        let site = SiteKey::new("a.example", &[], 0, &Fact::ALL);
        let queue = cache.queue(&site, 1);
        let _turn = queue.try_lock().unwrap();
        assert!(cache.queue(&site, FEW_PAGES).try_lock().is_err());
        assert!(cache.queue(&site, FEW_PAGES + 1).try_lock().is_ok());
        assert!(cache.queue(&SiteKey::new("b.example", &[], 0, &Fact::ALL), 1).try_lock().is_ok());
    }
}
