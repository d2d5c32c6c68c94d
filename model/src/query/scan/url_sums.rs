//! Top URLs of one site over rollups that are read one after another.
//!
//! Owns: the sum of each URL and time step so far, and the limit on their number.
//! Does not own: the other measures of the top URLs ([`scan_winners`](super::scan_winners)).
//!
//! Each name is copied once, so that the tables can be dropped. The memory grows with the URLs, not with the rows. URLs are partitioned by hash, so that
//! several threads can add at once, and each of them works on data that fits into its caches.

use super::part::{Part, Period, SelectedRows, note_facts, parts_of};
use super::result::{ScanContext, ScanResult};
use super::rows::SiteScan;
use super::urls::wanted_urls;
use crate::data::bucket::{Bucket, SiteRows};
use crate::data::dictionary::id_index::IdIndex;
use crate::data::dictionary::mix;
use crate::data::hot_keys::{salted_urls, unsalted_url};
use crate::data::measure::unique::PendingHashes;
use crate::data::measure::{MeasureColumn, NO_ROW, TargetRows};
use crate::data::schema::Aggregate;
use crate::data::sharding::page_hash;
use crate::query::partial::{ASK_FOR_LESS, Partial, select_top};
use crate::query::scan::order_query;
use crate::query::{Field, Query, SiteSelection};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Most URLs, each counted once per time step. An entry takes about 40 bytes and the name.
const MAX_URL_SUMS: usize = 5_000_000;

/// Number of partitions by hash.
const PARTS: usize = 64;

/// The query orders more URLs than a node may hold for it. Narrow the range or filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the query orders more than {MAX_URL_SUMS} URLs: {ASK_FOR_LESS}")]
pub struct TooManyUrls;

/// Sums of URLs that any number of threads can add to.
#[derive(Debug)]
pub struct UrlSums {
    parts: Vec<Mutex<HashPart>>,
    /// Entries in all partitions.
    len: AtomicUsize,
    limit: usize,
    /// URLs that also have rows in other shards.
    salted: Mutex<BTreeSet<String>>,
}

/// Partition of the URLs by hash.
#[derive(Debug, Default)]
struct HashPart {
    index: IdIndex,
    urls: Vec<UrlSum>,
    /// All names, concatenated.
    names: String,
}

#[derive(Clone, Copy, Debug)]
struct UrlSum {
    /// Hash of the URL and the time step.
    hash: u64,
    sum: u64,
    step: u32,
    /// End of the name in `names`.
    end: u32,
}

/// URL of a site, with its sum over the rows that pass the filters.
struct PageSum {
    page: u32,
    sum: u64,
}

impl Default for UrlSums {
    fn default() -> Self {
        Self::with_limit(MAX_URL_SUMS)
    }
}

impl UrlSums {
    fn with_limit(limit: usize) -> Self {
        let parts = (0..PARTS).map(|_| Mutex::default()).collect();
        Self { parts, len: AtomicUsize::new(0), limit, salted: Mutex::default() }
    }

    /// Adds some buckets of a shard. Returns their facts.
    pub fn add(&self, buckets: &[&Bucket], query: &Query, context: &ScanContext) -> ScanResult {
        let mut scanned = ScanResult::new(query);
        for part in parts_of(buckets, query) {
            for site in part.sites(query) {
                if site.urls().may_have_salts() {
                    lock(&self.salted).extend(salted_urls(site.urls()).map(str::to_owned));
                }
                self.add_pages(part.step, site, page_sums(&part, site, query, context));
            }
            note_facts(&part, query, context, &mut scanned);
        }
        scanned
    }

    /// Adds the result of [`scan_order_untruncated`](super::scan_order_untruncated). Returns its facts.
    pub fn add_scanned(&self, found: &ScanResult, query: &Query) -> ScanResult {
        let site = site_of(query).unwrap_or_default();
        lock(&self.salted).extend(found.partial.salted_urls.iter().cloned());
        for (step, url, sum) in found.partial.integers() {
            let hash = hash_of(page_hash(site, url), step);
            self.insert(&mut lock(&self.parts[part_of(hash)]), hash, step, url, sum);
        }
        let mut scanned = ScanResult::new(query);
        scanned.partial.facts = found.partial.facts.clone();
        scanned.distinct = found.distinct.clone();
        scanned
    }

    /// Checks that the sums contain all URLs that were added.
    ///
    /// # Errors
    /// If there were more than the limit. Further URLs are ignored.
    pub fn check(&self) -> Result<(), TooManyUrls> {
        if self.len.load(Ordering::Relaxed) > self.limit { Err(TooManyUrls) } else { Ok(()) }
    }

    /// Returns the top URLs of each time step, and all salted URLs, in the form of [`winners`](super::winners).
    ///
    /// # Errors
    /// If there were too many URLs to order.
    pub fn winners(&self, query: &Query) -> Result<Partial, TooManyUrls> {
        self.check()?;
        let parts: Vec<MutexGuard<'_, HashPart>> = self.parts.iter().map(lock).collect();
        let salted = lock(&self.salted);
        // Candidates of each time step: the top URLs of each partition.
        let mut steps: BTreeMap<u32, Vec<(&UrlSum, &str)>> = BTreeMap::new();
        for part in &parts {
            part.first(query.limit, &salted, &mut steps);
        }
        let mut winners = Partial::new(&order_query(query));
        for (step, candidates) in steps {
            let (kept, mut rest): (Vec<u32>, Vec<u32>) = (0..candidates.len() as u32)
                .partition(|&at| !salted.is_empty() && salted.contains(candidates[at as usize].1));
            let sums: Vec<u64> = candidates.iter().map(|(url, _)| url.sum).collect();
            let name = |at: u32| candidates[at as usize].1;
            let first = select_top(&mut rest, query.limit, &sums, |a, b| name(a).cmp(name(b)));
            for &at in first.iter().chain(&kept) {
                winners.add_integer(step, name(at), sums[at as usize]);
            }
        }
        winners.salted_urls.clone_from(&salted);
        Ok(winners)
    }

    /// Adds URLs of a site, partition by partition.
    fn add_pages(&self, step: u32, site: &SiteRows<'_>, sums: Vec<PageSum>) {
        let (urls, has_salts) = (site.urls(), site.urls().may_have_salts());
        let url_of = |page: u32| {
            let name = urls.get(page);
            match has_salts.then(|| unsalted_url(name)).flatten() {
                Some(url) => (page_hash(site.name, url), url),
                None => (urls.hash_of(page), name),
            }
        };
        let hashes: Vec<u64> = match has_salts {
            true => sums.iter().map(|of| hash_of(url_of(of.page).0, step)).collect(),
            false => sums.iter().map(|of| hash_of(urls.hash_of(of.page), step)).collect(),
        };
        let mut by_part: Vec<Vec<u32>> = vec![Vec::new(); PARTS];
        hashes.iter().zip(0..).for_each(|(&hash, at)| by_part[part_of(hash)].push(at));
        // Concurrent threads start at different partitions.
        let first = hashes.first().map_or(0, |&hash| part_of(hash));
        for at in (first..PARTS).chain(0..first).filter(|&at| !by_part[at].is_empty()) {
            let mut part = lock(&self.parts[at]);
            for &at in &by_part[at] {
                let PageSum { page, sum } = sums[at as usize];
                self.insert(&mut part, hashes[at as usize], step, url_of(page).1, sum);
            }
        }
    }

    fn insert(&self, part: &mut HashPart, hash: u64, step: u32, url: &str, sum: u64) {
        if let Some(known) = part.find(hash, step, url) {
            known.sum = known.sum.saturating_add(sum);
        } else if self.len.fetch_add(1, Ordering::Relaxed) < self.limit {
            part.push(hash, step, url, sum);
        }
    }
}

impl HashPart {
    fn find(&mut self, hash: u64, step: u32, url: &str) -> Option<&mut UrlSum> {
        let Self { index, urls, names } = self;
        let is_it = |id: u32| {
            let known = urls[id as usize];
            (known.hash, known.step) == (hash, step) && name(urls, names, id) == url
        };
        index.find(hash, is_it).map(|id| &mut urls[id as usize])
    }

    fn push(&mut self, hash: u64, step: u32, url: &str, sum: u64) {
        let Self { index, urls, names } = self;
        index.insert(urls.len() as u32, hash, |id| urls[id as usize].hash);
        names.push_str(url);
        urls.push(UrlSum { hash, sum, step, end: names.len() as u32 });
    }

    /// Adds the top URLs of each time step, and all salted ones, to `steps`.
    fn first<'a>(
        &'a self,
        limit: usize,
        salted: &BTreeSet<String>,
        steps: &mut BTreeMap<u32, Vec<(&'a UrlSum, &'a str)>>,
    ) {
        let mut by_step: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
        self.urls.iter().zip(0..).for_each(|(url, id)| by_step.entry(url.step).or_default().push(id));
        let name = |id: u32| name(&self.urls, &self.names, id);
        let sums: Vec<u64> = self.urls.iter().map(|url| url.sum).collect();
        for (step, ids) in by_step {
            let (kept, mut rest): (Vec<u32>, Vec<u32>) =
                ids.into_iter().partition(|&id| !salted.is_empty() && salted.contains(name(id)));
            let first = select_top(&mut rest, limit, &sums, |a, b| name(a).cmp(name(b)));
            let first = first.iter().chain(&kept).map(|&id| (&self.urls[id as usize], name(id)));
            steps.entry(step).or_default().extend(first);
        }
    }
}

/// Returns whether a query asks for the URLs of one site, ordered by a count or sum. [`UrlSums`] can rank these.
pub fn ranks_urls_by_sums(query: &Query) -> bool {
    site_of(query).is_some()
}

/// Returns the site if the query asks for its URLs, ordered by a count or sum.
fn site_of(query: &Query) -> Option<&str> {
    let is_sum =
        matches!(query.columns[query.order_column()].aggregate, Aggregate::Count | Aggregate::Sum(_));
    match &query.site {
        SiteSelection::One(site) if is_sum && query.group_by == [Field::Url] => Some(site),
        SiteSelection::One(_) | SiteSelection::All => None,
    }
}

fn name<'a>(urls: &[UrlSum], names: &'a str, id: u32) -> &'a str {
    let id = id as usize;
    let start = if id == 0 { 0 } else { urls[id - 1].end };
    &names[start as usize..urls[id].end as usize]
}

fn hash_of(page_hash: u64, step: u32) -> u64 {
    page_hash ^ mix(u64::from(step))
}

/// Avoids the high bits, which are equal within a shard, and the lower half, which the index uses.
fn part_of(hash: u64) -> usize {
    (hash >> 40) as usize % PARTS
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the URLs of a site that have rows in the answer, each with the sum that orders it.
fn page_sums(part: &Part<'_>, site: &SiteRows<'_>, query: &Query, context: &ScanContext) -> Vec<PageSum> {
    let order = &query.columns[query.order_column()];
    // The earlier range and `active` do not affect the order, but their URLs count.
    let orders = part.period == Period::Now;
    let measure = part.bucket.schema.measure_index(&order.name).filter(|_| orders);
    if query.filters.is_empty() && part.period != Period::Active {
        let sums = if orders { site.sums_by_url(&order.name) } else { vec![0; site.urls().len()] };
        return (0..).zip(sums).map(|(page, sum)| PageSum { page, sum }).collect();
    }
    let SelectedRows { site, mask } = part.select(site, wanted_urls(site, query, None), query);
    let rows = SiteScan::new(&site, query, context).rows(&mask, |page, _| page);
    let mut is_there = vec![false; site.urls().len()];
    rows.iter().filter(|&&page| page != NO_ROW).for_each(|&page| is_there[page as usize] = true);
    let mut sums = MeasureColumn::Integers(vec![0; site.urls().len()]);
    if let Some(measure) = measure {
        site.merge_measure(measure, TargetRows::Each(&rows), (&mut sums, &mut PendingHashes::default()));
    }
    let MeasureColumn::Integers(sums) = sums else { return Vec::new() };
    let pages = (0..).zip(sums).zip(is_there).filter(|(_, is_there)| *is_there);
    pages.map(|((page, sum), _)| PageSum { page, sum }).collect()
}

#[cfg(test)]
mod tests {
    use super::super::test_buckets::{bucket, now, query};
    use super::*;
    use crate::data::schema::Schema;
    use tidemark_proto::v1;

    fn names(sums: &UrlSums, limit: u32) -> Vec<(String, u64)> {
        let winners = sums.winners(&query(limit)).unwrap();
        let mut names: Vec<(String, u64)> =
            winners.integers().map(|(_, url, sum)| (url.to_owned(), sum)).collect();
        names.sort_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
        names
    }

    #[test]
    fn concurrent_threads_add_up_to_the_sums_of_one() {
        let urls: Vec<String> = (0..3_000).map(|at| format!("/page/{at}")).collect();
        let rows: Vec<(&str, u64, u64)> =
            urls.iter().zip(0..).map(|(url, at)| (url.as_str(), page_hash("s", url), at % 50)).collect();
        let (bucket, sums) = (bucket(&rows), UrlSums::default());
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| sums.add(&[&bucket], &query(3), &ScanContext::default()));
            }
        });
        // Ties are broken by name.
        let expected = ["/page/1049", "/page/1099", "/page/1149"].map(|url| (url.to_owned(), 4 * 49));
        assert_eq!(names(&sums, 3), expected);
    }

    #[test]
    fn urls_that_share_a_hash_are_separate() {
        let sums = UrlSums::default();
        let bucket = bucket(&[("/a", 7, 5), ("/b", 7, 6)]);
        sums.add(&[&bucket], &query(2), &ScanContext::default());
        assert_eq!(names(&sums, 2), [("/b".to_owned(), 6), ("/a".to_owned(), 5)]);
    }

    #[test]
    fn more_urls_than_the_limit_are_refused_and_as_many_are_not() {
        let sums = UrlSums::with_limit(2);
        let add = |urls: &[(&str, u64, u64)]| {
            sums.add(&[&bucket(urls)], &query(2), &ScanContext::default());
            sums.check()
        };
        assert_eq!(add(&[("/a", 7, 1), ("/b", 8, 1)]), Ok(()));
        assert_eq!(add(&[("/b", 8, 1), ("/a", 7, 1)]), Ok(()));
        assert_eq!(add(&[("/c", 9, 1)]), Err(TooManyUrls));
        assert!(sums.winners(&query(2)).is_err());
    }

    #[test]
    fn a_url_that_is_salted_in_one_step_is_kept_in_all() {
        let wire = v1::Query { granularity: "5m".to_owned(), ..query(1).to_wire() };
        let query = Query::parse(&wire, &Schema::default(), now()).unwrap();
        let (earlier, mut later) = (bucket(&[("/a", 7, 1), ("/b", 8, 5)]), bucket(&[("/a#3", 9, 2)]));
        later.start = later.start.next();
        let sums = UrlSums::default();
        sums.add(&[&earlier, &later], &query, &ScanContext::default());
        let winners = sums.winners(&query).unwrap();
        let first = earlier.start.as_unix_seconds();
        let of_first = winners.integers().filter(|(step, ..)| *step == first);
        let mut urls: Vec<&str> = of_first.map(|(_, url, _)| url).collect();
        urls.sort_unstable();
        assert_eq!(urls, ["/a", "/b"], "other shards may have more views of it");
    }
}
