//! Top URLs over frames that are read one after another.
//!
//! Each name is copied once, so that the tables can be dropped. The memory grows with the URLs, not with the rows. URLs are partitioned by hash, so that
//! several threads can add at once, and each of them works on data that fits into its caches.
//!
//! Distinct visitors cannot be added up, but their sum is an upper bound. So it selects more URLs than the limit, and the next pass shows if that was enough.
//! The same holds if sources leave out their smallest sums, unless the first URLs are in all of them, and far enough ahead.

use super::part::{Part, Period, note_facts, parts_of};
use super::result::ScanResult;
use super::selection::{candidates, passing};
use crate::data::allowance::{Allowance, MemoryMeter};
use crate::data::blocks::hot_keys::url_of;
use crate::data::blocks::hot_keys::{salted_urls, unsalted_url};
use crate::data::blocks::sharding::page_hash;
use crate::data::frames::dictionary::id_index::IdIndex;
use crate::data::frames::dictionary::{Dictionary, mix};
use crate::data::frames::frame::{Frame, SiteRows};
use crate::data::frames::rows::order_by;
use crate::data::schema::Aggregate;
use crate::data::time::BucketStart;
use crate::data::web::canonical::site_name;
use crate::query::partial::{ASK_FOR_LESS, Partial, select_top};
use crate::query::scan::order_query;
use crate::query::{Field, Query};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Most URLs, each counted once per time step. An entry takes about 40 bytes and the name.
const MAX_URL_SUMS: usize = 5_000_000;

/// URLs that upper bounds select for each row of the answer. This is enough unless a visitor has several events of a page, or many pages are alike.
const CANDIDATES_PER_ROW: usize = 8;
const PARTS: usize = 64;
/// Bytes of an entry beside its name.
const ENTRY_BYTES: usize = size_of::<UrlSum>() + 8;
/// Temporary bytes for each URL of a frame that is added.
const SCRATCH_BYTES_PER_URL: usize = size_of::<PageSum>() + size_of::<UrlKey<'_>>() + 8;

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
    allowance: Allowance,
    /// URLs that also have rows in other shards.
    salted: Mutex<BTreeSet<String>>,
    sites: Mutex<Dictionary>,
    /// By time step.
    left_out: Mutex<BTreeMap<u32, LeftOut>>,
}

/// Sources that have left out their smallest sums of a time step.
#[derive(Debug)]
struct LeftOut {
    /// The most that the sum of any URL may lack.
    most: u64,
    /// Hashes of the pages that none of these sources has left out, ascending.
    complete: Vec<u64>,
    _memory: MemoryMeter,
}

impl LeftOut {
    /// Returns true if the first `limit` URLs lack nothing, and no other URL can reach them.
    fn spares_first(&self, urls: &[Candidate<'_>], limit: usize) -> bool {
        let mut urls = urls.to_vec();
        if urls.len() <= limit {
            return false;
        }
        let (first, next, _) = urls.select_nth_unstable_by_key(limit, |url| Reverse(url.sum));
        let reach = next.sum.saturating_add(self.most);
        first
            .iter()
            .all(|url| url.sum > reach && self.complete.binary_search(&page_hash(url.site, url.url)).is_ok())
    }
}

/// URLs that a first pass leaves.
#[derive(Debug)]
pub struct RankedUrls {
    /// The URLs of each time step, in the form of [`winners`](super::winners).
    pub rows: Partial,
    /// Limits of the other URLs, if upper bounds have ranked them.
    pub others: OtherUrls,
    /// True if the rows have the true numbers, and are the first ones.
    pub is_exact: bool,
}

/// By time step: the largest number that a URL can have which is not among the ranked ones.
#[derive(Debug, Default)]
pub struct OtherUrls(BTreeMap<u32, u64>);

impl OtherUrls {
    /// Returns the largest of these numbers. The sum of a ranked URL lacks no more than that.
    pub fn most(&self) -> u64 {
        self.0.values().copied().max().unwrap_or(0)
    }

    /// Returns whether none of them can be among the first rows, given the measures of the ranked URLs.
    pub fn are_below(&self, ranked: &Partial, query: &Query) -> bool {
        self.0.is_empty() || ranked.has_first_rows_above(&self.0, query)
    }
}

#[derive(Clone, Copy)]
struct UrlKey<'a> {
    /// Hash of the page and the time step.
    hash: u64,
    step: u32,
    site: u32,
    url: &'a str,
}

/// URL that may be among the first ones.
#[derive(Clone, Copy)]
struct Candidate<'a> {
    site: &'a str,
    url: &'a str,
    sum: u64,
}

#[derive(Debug, Default)]
struct HashPart {
    index: IdIndex,
    urls: Vec<UrlSum>,
    /// All names, concatenated.
    names: String,
    memory: MemoryMeter,
}

#[derive(Clone, Copy, Debug)]
struct UrlSum {
    /// Hash of the URL and the time step.
    hash: u64,
    sum: u64,
    step: u32,
    /// Id in `sites`.
    site: u32,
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
        Self::within(&Allowance::default())
    }
}

impl UrlSums {
    /// Returns empty sums that reserve their memory. Once the allowance has stopped them, they have no winners.
    pub fn within(allowance: &Allowance) -> Self {
        let parts = (0..PARTS)
            .map(|_| Mutex::new(HashPart { memory: allowance.meter(), ..HashPart::default() }))
            .collect();
        Self {
            parts,
            len: AtomicUsize::new(0),
            limit: MAX_URL_SUMS,
            allowance: allowance.clone(),
            salted: Mutex::default(),
            sites: Mutex::default(),
            left_out: Mutex::default(),
        }
    }

    /// Adds some frames of a shard. Returns their facts.
    pub fn add(&self, frames: &[&Frame], query: &Query) -> ScanResult {
        let mut scanned = ScanResult::within(query, &self.allowance);
        for part in parts_of(frames, query) {
            for site in part.sites(query) {
                let Ok(_scratch) = self.allowance.reserve(site.urls().len() * SCRATCH_BYTES_PER_URL) else {
                    return scanned;
                };
                if site.urls().may_have_salts() {
                    lock(&self.salted).extend(salted_urls(site.urls()).map(str::to_owned));
                }
                let mut sums = page_sums(&part, site, query, &self.allowance);
                if let Some(moves) = query.corrections.moves(site.name) {
                    sums.retain(|PageSum { page, sum }| {
                        let stored = url_of(site.urls().get(*page));
                        let current = moves.current(stored);
                        if current != stored {
                            self.add_url(part.step, &site_name(site.name), &current, *sum);
                        }
                        current == stored
                    });
                }
                self.add_pages(part.step, site, sums);
            }
            note_facts(&part, query, &mut scanned);
        }
        scanned
    }

    /// Adds the result of [`scan_order_untruncated`](super::scan_order_untruncated). Returns its facts.
    pub fn add_scanned(&self, result: &ScanResult, query: &Query) -> ScanResult {
        self.note_salted_urls(&result.partial.salted_urls);
        for (step, site, url, sum) in result.partial.url_numbers() {
            self.add_url(step, query.site.only().unwrap_or(site), url, sum);
        }
        let mut scanned = ScanResult::within(query, &self.allowance);
        scanned.partial.facts = result.partial.facts.clone();
        scanned
    }

    fn add_url(&self, step: u32, site: &str, url: &str, sum: u64) {
        let key = UrlKey {
            hash: hash_of(page_hash(site, url), step),
            step,
            site: lock(&self.sites).intern(site),
            url,
        };
        self.insert(part_of(key.hash), [(key, sum)]);
    }

    /// Notes URLs that also have rows in other shards.
    pub fn note_salted_urls(&self, urls: &BTreeSet<String>) {
        lock(&self.salted).extend(urls.iter().cloned());
    }

    /// Notes that a source has left out URLs from its frame at `start`, each with a sum of at most `most`. It must not leave out salted pages.
    pub fn note_left_out(&self, frames: &[Arc<Frame>], start: BucketStart, most: u64, query: &Query) {
        let frames: Vec<&Frame> =
            frames.iter().map(Arc::as_ref).filter(|frame| frame.start() == start).collect();
        let mut pages = Vec::new();
        for part in parts_of(&frames, query) {
            for urls in part.sites(query).iter().map(SiteRows::urls) {
                let whole = (0..urls.len() as u32).filter(|&page| !query.corrections.joins(urls.get(page)));
                pages.extend(whole.map(|page| urls.hash_of(page)));
            }
        }
        let step = query.step_of(start.time());
        let mut left_out = lock(&self.left_out);
        let earlier = left_out.remove(&step);
        if let Some(earlier) = &earlier {
            pages.retain(|page| earlier.complete.binary_search(page).is_ok());
        }
        pages.shrink_to_fit();
        pages.sort_unstable();
        // A refusal stops the query.
        let memory = self.allowance.reserve(size_of_val(pages.as_slice())).unwrap_or_default();
        // Each address of a moved page may have been left out.
        let addresses =
            query.corrections.all_moves().map(|(_, moves)| moves.most_addresses()).max().unwrap_or(1);
        let most = most.saturating_mul(addresses).saturating_add(earlier.map_or(0, |earlier| earlier.most));
        left_out.insert(step, LeftOut { most, complete: pages, _memory: memory });
    }

    /// Checks that the sums contain all URLs that were added.
    ///
    /// # Errors
    /// If there were more than the limit. Further URLs are ignored.
    pub fn check(&self) -> Result<(), TooManyUrls> {
        if self.len.load(Ordering::Relaxed) > self.limit || self.allowance.is_stopped() {
            Err(TooManyUrls)
        } else {
            Ok(())
        }
    }

    /// Returns the top URLs of each time step, and all salted URLs.
    ///
    /// # Errors
    /// If there were too many URLs to order.
    pub fn winners(&self, query: &Query) -> Result<RankedUrls, TooManyUrls> {
        self.check()?;
        let parts: Vec<MutexGuard<'_, HashPart>> = self.parts.iter().map(lock).collect();
        let salted = lock(&self.salted);
        let sites = lock(&self.sites);
        let left_out = lock(&self.left_out);
        let is_spread = |url: &str| salted.contains(url) || query.keeps_moved(url);
        let mut has_bounds = ranks_urls_by_bounds(query) || !left_out.is_empty();
        let mut limit = if has_bounds { query.limit.saturating_mul(CANDIDATES_PER_ROW) } else { query.limit };
        // The top URLs of each partition, by time step.
        let mut steps: BTreeMap<u32, Vec<Candidate<'_>>> = BTreeMap::new();
        let mut memory = self.allowance.meter();
        for part in &parts {
            for (step, urls) in part.by_step(&sites) {
                let (first, kept) = first_and_spread(&urls, limit, is_spread);
                memory
                    .add((first.len() + kept.len()) * size_of::<Candidate<'_>>())
                    .map_err(|_| TooManyUrls)?;
                steps.entry(step).or_default().extend(first.into_iter().chain(kept));
            }
        }
        let spares_first = |(step, left_out): (&u32, &LeftOut)| {
            steps.get(step).is_some_and(|urls| left_out.spares_first(urls, query.limit))
        };
        if !ranks_urls_by_bounds(query) && salted.is_empty() && left_out.iter().all(spares_first) {
            has_bounds = false;
            limit = query.limit;
        }
        let mut ranked = RankedUrls {
            rows: Partial::within(&order_query(query), &self.allowance),
            others: OtherUrls(left_out.iter().map(|(&step, left_out)| (step, left_out.most)).collect()),
            is_exact: !has_bounds,
        };
        for (step, urls) in steps {
            let (first, kept) = first_and_spread(&urls, limit, is_spread);
            if let Some(least) =
                first.iter().map(|url| url.sum).min().filter(|_| has_bounds && first.len() == limit)
            {
                // An estimate may exceed the true number. An eighth is fifteen standard errors.
                let most = ranked.others.0.entry(step).or_default();
                *most = most.saturating_add(least).saturating_add(least / 8);
            }
            for Candidate { site, url, sum } in first.into_iter().chain(kept) {
                ranked.rows.add_url(step, site, url, sum);
            }
        }
        ranked.rows.salted_urls.clone_from(&salted);
        Ok(ranked)
    }

    /// Adds URLs of a site, partition by partition.
    fn add_pages(&self, step: u32, site: &SiteRows<'_>, sums: Vec<PageSum>) {
        let urls = site.urls();
        let has_salts = urls.may_have_salts();
        let own_name = site_name(site.name);
        // The stored hash of a page depends on its salt, and on the spelling of its site.
        let has_hashes = !has_salts && own_name == site.name;
        let url_of = |page: u32| {
            let name = urls.get(page);
            has_salts.then(|| unsalted_url(name)).flatten().unwrap_or(name)
        };
        let page_hash_of =
            |page: u32| if has_hashes { urls.hash_of(page) } else { page_hash(&own_name, url_of(page)) };
        let site = lock(&self.sites).intern(&own_name);
        let keys = sums.iter().map(|sum| UrlKey {
            hash: hash_of(page_hash_of(sum.page), step),
            step,
            site,
            url: url_of(sum.page),
        });
        let keys: Vec<UrlKey<'_>> = keys.collect();
        let parts: Vec<u32> = keys.iter().map(|key| part_of(key.hash) as u32).collect();
        for same in order_by(&[&parts], parts.len()).chunk_by(|&a, &b| parts[a as usize] == parts[b as usize])
        {
            let urls = same.iter().map(|&at| (keys[at as usize], sums[at as usize].sum));
            self.insert(parts[same[0] as usize] as usize, urls);
        }
    }

    /// Adds to URLs of one partition. It counts the new ones once, because all threads share that counter.
    fn insert<'a>(&self, part: usize, urls: impl IntoIterator<Item = (UrlKey<'a>, u64)>) {
        let mut part = lock(&self.parts[part]);
        let room = self.limit.saturating_sub(self.len.load(Ordering::Relaxed));
        let mut new = 0;
        for (key, sum) in urls {
            if let Some(existing) = part.find(key) {
                existing.sum = existing.sum.saturating_add(sum);
                continue;
            }
            new += 1;
            if new <= room && part.memory.add(ENTRY_BYTES + key.url.len()).is_ok() {
                part.push(key, sum);
            }
        }
        self.len.fetch_add(new, Ordering::Relaxed);
    }
}

impl HashPart {
    fn find(&mut self, UrlKey { hash, step, site, url }: UrlKey<'_>) -> Option<&mut UrlSum> {
        let Self { index, urls, names, .. } = self;
        let is_it = |id: u32| {
            let candidate = urls[id as usize];
            (candidate.hash, candidate.step, candidate.site) == (hash, step, site)
                && name(urls, names, id) == url
        };
        index.find(hash, is_it).map(|id| &mut urls[id as usize])
    }

    fn push(&mut self, UrlKey { hash, step, site, url }: UrlKey<'_>, sum: u64) {
        let Self { index, urls, names, .. } = self;
        index.insert(urls.len() as u32, hash, |id| urls[id as usize].hash);
        names.push_str(url);
        urls.push(UrlSum { hash, sum, step, site, end: names.len() as u32 });
    }

    fn by_step<'a>(&'a self, sites: &'a Dictionary) -> BTreeMap<u32, Vec<Candidate<'a>>> {
        let mut steps: BTreeMap<u32, Vec<Candidate<'_>>> = BTreeMap::new();
        for (id, &UrlSum { sum, step, site, .. }) in (0..).zip(&self.urls) {
            let url = name(&self.urls, &self.names, id);
            steps.entry(step).or_default().push(Candidate { site: sites.get(site), url, sum });
        }
        steps
    }
}

/// Returns whether [`UrlSums`] can rank the rows of a query: pages, ordered by a count, a sum or distinct visitors. If URLs are
/// [spread](Query::has_spread_urls), the sums must be those of all shards.
pub fn ranks_urls_by_sums(query: &Query) -> bool {
    let has_pages = match query.group_by.as_slice() {
        _ if query.counts_readers() => false,
        [Field::Url] => query.site.only().is_some(),
        groups => groups == [Field::Site, Field::Url],
    };
    match query.columns[query.order_column()].aggregate {
        Aggregate::Count | Aggregate::Sum(_) => match &query.derived_order {
            None => has_pages,
            // A difference is at most its sum. A ratio has no such bound.
            Some(derived) => has_pages && !derived.is_ratio() && !query.is_part(),
        },
        // A page of an export has all of its rows.
        Aggregate::Unique => has_pages && !query.is_part() && query.derived_order.is_none(),
        Aggregate::Distribution(_) | Aggregate::Active | Aggregate::Moments(_) => false,
    }
}

/// Returns whether [`UrlSums`] has only upper bounds of the measure that orders the URLs.
pub fn ranks_urls_by_bounds(query: &Query) -> bool {
    query.derived_order.is_some() || query.columns[query.order_column()].aggregate == Aggregate::Unique
}

/// Returns the first ones of the URLs that no other shard has, and all others.
fn first_and_spread<'a>(
    urls: &[Candidate<'a>],
    limit: usize,
    is_spread: impl Fn(&str) -> bool,
) -> (Vec<Candidate<'a>>, Vec<Candidate<'a>>) {
    let (kept, mut rest): (Vec<u32>, Vec<u32>) =
        (0..urls.len() as u32).partition(|&at| is_spread(urls[at as usize].url));
    let sums: Vec<u64> = urls.iter().map(|url| url.sum).collect();
    let names = |at: u32| (urls[at as usize].site, urls[at as usize].url);
    let first = select_top(&mut rest, limit, &sums, |a, b| names(a).cmp(&names(b)));
    let pick = |positions: &[u32]| positions.iter().map(|&at| urls[at as usize]).collect();
    (pick(first), pick(&kept))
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
fn page_sums(part: &Part<'_>, site: &SiteRows<'_>, query: &Query, allowance: &Allowance) -> Vec<PageSum> {
    // Other periods do not affect the order, but their URLs count.
    let order = query.definition(&query.columns[query.order_column()]).filter(|_| part.period == Period::Now);
    let sums_of = |site: &SiteRows<'_>, urls: Option<&[u32]>| match order {
        Some(measure) => site.sums_by_url(measure, urls),
        None => vec![0; site.urls().len()],
    };
    if query.filters.is_empty() && part.has_all_events(site, query) && site.has_all_urls() {
        return (0..).zip(sums_of(site, None)).map(|(page, sum)| PageSum { page, sum }).collect();
    }
    let site = passing(part, candidates(part, site, query, None, allowance), query, allowance);
    let rows = site.url_ids();
    let mut is_there = vec![false; site.urls().len()];
    for &page in &*rows {
        is_there[page as usize] = true;
    }
    let pages = (0..).zip(sums_of(&site, Some(&rows))).zip(is_there).filter(|(_, is_there)| *is_there);
    pages.map(|((page, sum), _)| PageSum { page, sum }).collect()
}

#[cfg(test)]
mod tests {
    use super::super::test_frames::{frame, now, query};
    use super::*;
    use crate::data::schema::Schema;
    use tidemark_proto::v1;

    fn names(sums: &UrlSums, limit: u32) -> Vec<(String, u64)> {
        let winners = sums.winners(&query(limit)).unwrap();
        let mut names: Vec<(String, u64)> =
            winners.rows.url_numbers().map(|(_, _, url, sum)| (url.to_owned(), sum)).collect();
        names.sort_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
        names
    }

    #[test]
    fn concurrent_threads_add_up_to_the_sums_of_one() {
        let urls: Vec<String> = (0..3_000).map(|at| format!("/page/{at}")).collect();
        let rows: Vec<(&str, u64, u64)> =
            urls.iter().zip(0..).map(|(url, at)| (url.as_str(), page_hash("s", url), at % 50)).collect();
        let frame = frame(&rows);
        let sums = UrlSums::default();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| sums.add(&[&frame], &query(3)));
            }
        });
        // Ties are broken by name.
        let expected = ["/page/1049", "/page/1099", "/page/1149"].map(|url| (url.to_owned(), 4 * 49));
        assert_eq!(names(&sums, 3), expected);
    }

    #[test]
    fn first_urls_are_exact_if_no_source_left_them_out_and_no_other_can_reach_them() {
        let is_exact = |sources: [&[(&str, u64)]; 2]| {
            let sums = UrlSums::default();
            for urls in sources {
                let rows: Vec<_> =
                    urls.iter().map(|&(url, views)| (url, page_hash("s", url), views)).collect();
                let frames = [Arc::new(frame(&rows))];
                sums.note_left_out(&frames, frames[0].start(), 2, &query(1));
                sums.add(&[&frames[0]], &query(1));
            }
            sums.winners(&query(1)).unwrap().is_exact
        };
        assert!(is_exact([&[("/a", 5), ("/b", 5)], &[("/a", 5)]]));
        assert!(!is_exact([&[("/a", 5), ("/b", 6)], &[("/a", 5)]]));
        assert!(!is_exact([&[("/a", 50), ("/b", 5)], &[("/b", 5)]]));
        assert!(!is_exact([&[], &[("/a", 50), ("/b", 5)]]));
    }

    #[test]
    fn urls_that_share_a_hash_are_separate() {
        let sums = UrlSums::default();
        let frame = frame(&[("/a", 7, 5), ("/b", 7, 6)]);
        sums.add(&[&frame], &query(2));
        assert_eq!(names(&sums, 2), [("/b".to_owned(), 6), ("/a".to_owned(), 5)]);
    }

    #[test]
    fn more_urls_than_the_limit_are_refused_and_as_many_are_not() {
        let sums = UrlSums { limit: 2, ..UrlSums::default() };
        let add = |urls: &[(&str, u64, u64)]| {
            sums.add(&[&frame(urls)], &query(2));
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
        let earlier = frame(&[("/a", 7, 1), ("/b", 8, 5)]);
        let mut later = frame(&[("/a#3", 9, 2)]);
        later.start = later.start.next();
        let sums = UrlSums::default();
        sums.add(&[&earlier, &later], &query);
        let winners = sums.winners(&query).unwrap();
        let first = earlier.start.as_unix_seconds();
        let of_first = winners.rows.url_numbers().filter(|(step, ..)| *step == first);
        let mut urls: Vec<&str> = of_first.map(|(_, _, url, _)| url).collect();
        urls.sort_unstable();
        assert_eq!(urls, ["/a", "/b"], "other shards may have more views of it");
    }
}
