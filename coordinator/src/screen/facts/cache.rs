//! Facts of pages, for all readers of a coordinator.
//!
//! A full cache evicts from its largest site, so no site displaces a smaller one.

use crate::screen::asker::reuse_time;
use crate::screen::lock;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_model::pages::{Fact, Finding, PageViews};
use tidemark_proto::v1;
use tokio::time::Instant;

/// The cache takes up to this fraction of the readers' memory budget.
const BUDGET_DIVISOR: u64 = 16;
/// Lookups for up to this many pages have a queue of their own, so that a top list does not wait for the stories of a year.
pub(super) const FEW_PAGES: usize = 500;

/// Some facts, and the views that they come from: those of a site, within the scope of a shared link.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SiteKey {
    pub(super) site: String,
    scope: Vec<u8>,
    facts: BTreeSet<Fact>,
}

impl SiteKey {
    pub(super) fn new(site: &str, scope: Option<&v1::Filter>, facts: &[Fact]) -> Self {
        Self {
            site: site.to_owned(),
            scope: scope.map(v1::Filter::encode_to_vec).unwrap_or_default(),
            facts: facts.iter().copied().collect(),
        }
    }

    /// Returns the first of all keys for the same views.
    fn without_facts(&self) -> Self {
        Self { site: self.site.clone(), scope: self.scope.clone(), facts: BTreeSet::new() }
    }
}

/// Ranges that make up all time, each with the version of its events if that is known.
#[derive(Clone, Debug, Default)]
pub(super) struct Stamps(pub(super) Arc<[(Range<EventTime>, Option<u64>)]>);

#[derive(Clone, Debug)]
pub(super) struct Entry {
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

    fn bytes(&self, url: &str) -> u64 {
        // A hash table can be half empty.
        (2 * size_of::<(String, Slot)>()
            + size_of::<Self>()
            + url.len()
            + self.finding.facts.bytes()
            + self.views.bytes()) as u64
    }
}

type Queue = tokio::sync::Mutex<()>;

#[derive(Default)]
pub(crate) struct FactsCache {
    sites: Mutex<BTreeMap<SiteKey, SitePages>>,
    /// The flag marks the queue for many pages.
    queues: Mutex<BTreeMap<(SiteKey, bool), Weak<Queue>>>,
}

#[derive(Default)]
struct SitePages {
    slots: HashMap<String, Slot>,
    bytes: u64,
    /// Number of reads and writes, which orders the slots by their last use.
    uses: u64,
    next_check: Option<Instant>,
}

struct Slot {
    entry: Arc<Entry>,
    last_use: u64,
}

impl FactsCache {
    pub(super) fn get(&self, key: &SiteKey, urls: &[&str]) -> Vec<Option<Arc<Entry>>> {
        match lock(&self.sites).get_mut(key) {
            Some(site) => urls.iter().map(|url| site.get(url)).collect(),
            None => vec![None; urls.len()],
        }
    }

    /// Returns the keys whose entries have all facts of this one, from the same views.
    pub(super) fn keys_including(&self, key: &SiteKey) -> Vec<SiteKey> {
        let sites = lock(&self.sites);
        let later = sites.range(key.without_facts()..).map(|(other, _)| other);
        let same_views = later.take_while(|other| other.site == key.site && other.scope == key.scope);
        same_views.filter(|other| other.facts.is_superset(&key.facts)).cloned().collect()
    }

    pub(super) fn insert(&self, key: &SiteKey, urls: &[&str], entries: Vec<Entry>, budget_bytes: u64) {
        let mut sites = lock(&self.sites);
        let site = sites.entry(key.clone()).or_default();
        for (url, entry) in urls.iter().zip(entries) {
            site.insert(url, entry);
        }
        while sites.values().map(|site| site.bytes).sum::<u64>() > budget_bytes / BUDGET_DIVISOR
            && let Some(largest) = largest_part(&mut sites)
        {
            largest.evict_oldest_quarter();
        }
        sites.retain(|_, site| !site.slots.is_empty());
    }

    /// Returns the end of the reuse of a short lookup that took this long. The pages of a site expire together, so that one lookup renews
    /// them. All sites share the time for that.
    pub(super) fn next_check(&self, key: &SiteKey, cost: Duration) -> Instant {
        let now = Instant::now();
        let mut sites = lock(&self.sites);
        let others = sites
            .iter()
            .filter(|(other, pages)| other.site != key.site && pages.next_check > Some(now))
            .count();
        let next_check = &mut sites.entry(key.clone()).or_default().next_check;
        next_check.take_if(|at| *at <= now);
        *next_check.get_or_insert(now + reuse_time(cost * (1 + others as u32)))
    }

    /// Returns the queue for a lookup of this many pages.
    pub(super) fn queue(&self, key: &SiteKey, pages: usize) -> Arc<Queue> {
        let mut queues = lock(&self.queues);
        queues.retain(|_, queue| queue.strong_count() > 0);
        let shared = queues.entry((key.without_facts(), pages > FEW_PAGES)).or_default();
        let queue = shared.upgrade().unwrap_or_default();
        *shared = Arc::downgrade(&queue);
        queue
    }
}

/// Returns the largest part of the largest site, which has one for each scope and set of facts.
fn largest_part(parts: &mut BTreeMap<SiteKey, SitePages>) -> Option<&mut SitePages> {
    let mut by_site: BTreeMap<String, u64> = BTreeMap::new();
    for (key, part) in &*parts {
        *by_site.entry(key.site.clone()).or_default() += part.bytes;
    }
    parts.iter_mut().max_by_key(|(key, part)| (by_site[&key.site], part.bytes)).map(|(_, part)| part)
}

impl SitePages {
    fn get(&mut self, url: &str) -> Option<Arc<Entry>> {
        let slot = self.slots.get_mut(url)?;
        self.uses += 1;
        slot.last_use = self.uses;
        Some(Arc::clone(&slot.entry))
    }

    fn insert(&mut self, url: &str, entry: Entry) {
        self.uses += 1;
        self.bytes += entry.bytes(url);
        if let Some(replaced) =
            self.slots.insert(url.to_owned(), Slot { entry: Arc::new(entry), last_use: self.uses })
        {
            self.bytes -= replaced.entry.bytes(url);
        }
    }

    fn evict_oldest_quarter(&mut self) {
        let mut uses: Vec<u64> = self.slots.values().map(|slot| slot.last_use).collect();
        let (_, &mut newest_evicted, _) = uses.select_nth_unstable(self.slots.len() / 4);
        for (url, slot) in self.slots.extract_if(|_, slot| slot.last_use <= newest_evicted) {
            self.bytes -= slot.entry.bytes(&url);
        }
        self.slots.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(stamps: Stamps) -> Entry {
        Entry {
            finding: Finding::default(),
            views: PageViews::default(),
            stamps,
            gap: None,
            reused_until: Instant::now(),
        }
    }

    #[test]
    fn one_page_too_many_evicts_the_least_used_page_of_the_largest_site() {
        let cache = FactsCache::default();
        let entry = entry(Stamps::default());
        let budget = 3 * entry.bytes("/a") * BUDGET_DIVISOR;
        let [small, large] =
            ["small.example", "large.example"].map(|site| SiteKey::new(site, None, &Fact::ALL));
        for (site, url) in [(&small, "/a"), (&large, "/a"), (&large, "/b"), (&large, "/b")] {
            cache.insert(site, &[url], vec![entry.clone()], budget);
        }
        assert!(cache.get(&large, &["/b", "/a"]).iter().all(Option::is_some));
        cache.insert(&large, &["/c"], vec![entry], budget);
        assert_eq!(["/a", "/b", "/c"].map(|url| cache.get(&large, &[url])[0].is_some()), [true, false, true]);
        assert!(cache.get(&small, &["/a"])[0].is_some());

        let scope = v1::Filter { dimension: "author".to_owned(), ..v1::Filter::default() };
        assert!(cache.get(&SiteKey::new("small.example", Some(&scope), &Fact::ALL), &["/a"])[0].is_none());
        assert!(cache.get(&SiteKey::new("small.example", None, &[Fact::Tag]), &["/a"])[0].is_none());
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
        let cache = FactsCache::default();
        let start = Instant::now();
        for (site, second) in [("a.example", 3), ("a.example", 3), ("b.example", 8), ("a.example", 9)] {
            let check = cache.next_check(&SiteKey::new(site, None, &Fact::ALL), Duration::from_millis(60));
            assert_eq!((check - start).as_secs(), second);
            tokio::time::advance(Duration::from_secs(1)).await;
        }
    }

    #[test]
    fn further_facts_serve_only_lookups_in_the_same_views() {
        let cache = FactsCache::default();
        let scope = v1::Filter { dimension: "author".to_owned(), ..v1::Filter::default() };
        let keys = [
            SiteKey::new("a.example", None, &Fact::ALL),
            SiteKey::new("a.example", Some(&scope), &Fact::ALL),
            SiteKey::new("a.example", None, &[Fact::Title]),
            SiteKey::new("b.example", None, &Fact::ALL),
        ];
        for key in &keys {
            cache.insert(key, &["/a"], vec![entry(Stamps::default())], u64::MAX);
        }
        assert_eq!(cache.keys_including(&SiteKey::new("a.example", None, &[Fact::Tag])), keys[..1]);
        assert_eq!(cache.keys_including(&keys[1]), keys[1..2]);
    }

    #[test]
    fn a_lookup_waits_only_for_those_of_its_site_and_size() {
        let cache = FactsCache::default();
        let site = SiteKey::new("a.example", None, &Fact::ALL);
        let queue = cache.queue(&site, 1);
        let _turn = queue.try_lock().unwrap();
        assert!(cache.queue(&site, FEW_PAGES).try_lock().is_err());
        assert!(cache.queue(&site, FEW_PAGES + 1).try_lock().is_ok());
        assert!(cache.queue(&SiteKey::new("b.example", None, &Fact::ALL), 1).try_lock().is_ok());
    }
}
