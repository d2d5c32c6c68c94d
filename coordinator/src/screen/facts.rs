//! Facts of pages for the layers: from the cache, from the values on which all views of a site agree, or from a [`Lookup`].
//!
//! The cache keeps the answers behind each page's facts, with the stamps of their days. So a new event costs a look at the last hours, and a late
//! one a look at the week.

mod asking;
mod cache;
mod shown;

pub(super) use cache::FEW_PAGES;
pub(crate) use cache::FactsCache;
pub(super) use shown::{Shown, for_list};

use super::asker::reuse_time;
use super::{Asker, add_gaps, agreement};
use crate::query::AnswerError;
use cache::{Entry, SiteKey, Stamps};
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::web::canonical::{first_site, is_site_list};
use tidemark_model::pages::{Days, Fact, FactSource, Lookup, PageFacts, PageViews, is_name};
use tidemark_model::query::stories::fields::FactsByUrl;
use tidemark_model::query::{Field, Predicate, QueryError};
use tidemark_proto::v1::{self, Cause};
use tokio::time::{Instant, timeout};

/// Pages of one lookup. Each one reads the files of its months again.
const PAGES_AT_ONCE: usize = 19_000;
/// Age up to which a page enters a live list with cached facts.
const ENTERING_AGE: Duration = Duration::from_mins(10);

/// Facts of some pages of a site.
#[derive(Default)]
pub(super) struct Pages {
    pub(super) by_url: FactsByUrl,
    /// Facts of the incomplete answers that the lookup rests on.
    pub(super) gaps: Vec<v1::Facts>,
    /// Set if only totals are left of some page. That changes no number unless facts group or filter.
    pub(super) lost: Option<v1::Facts>,
    /// End of the time in which live answers use all of these without a check.
    reused_until: Option<Instant>,
    unreserved_bytes: usize,
}

impl Pages {
    pub(super) fn get(&self, url: &str) -> &PageFacts {
        self.by_url.get(url).map_or(PageFacts::none(), Arc::as_ref)
    }

    pub(super) fn add_gaps_to(&self, answer: &mut v1::Answer) {
        for gap in &self.gaps {
            add_gaps(answer, gap);
        }
    }

    fn add_all(&mut self, urls: &[&str], entries: &[Entry]) {
        for (url, entry) in urls.iter().zip(entries) {
            self.add(url, entry);
        }
    }

    fn add(&mut self, url: &str, entry: &Entry) {
        Arc::make_mut(&mut self.by_url).insert(url.to_owned(), Arc::clone(&entry.finding.facts));
        self.unreserved_bytes += page_bytes(url, &entry.finding.facts);
        self.reused_until = self.reused_until.into_iter().chain([entry.reused_until]).min();
        if self.gaps.is_empty() {
            self.gaps.extend(entry.gap.as_deref().cloned());
        }
        if entry.gap.is_none() && entry.finding.is_lost {
            self.lost.get_or_insert_with(lost_facts);
        }
    }
}

/// Returns some facts of pages, whose URLs are spelled as in the rows of answers. A list of sites takes
/// [names of pages](tidemark_model::pages::page_name).
pub(super) async fn lookup(
    asker: &Asker,
    site: &str,
    urls: &[&str],
    facts: &[Fact],
) -> Result<Pages, AnswerError> {
    FactFinder::new(asker, site, facts).find(urls.to_vec()).await
}

fn page_bytes(url: &str, facts: &PageFacts) -> usize {
    url.len() + facts.bytes()
}

/// Returns the pages of a site that pass filters on facts, like `author`. It looks up only those with a view that passes one of them.
/// Returns `None` if these are too many, or if a page without facts would pass.
pub(super) async fn matching(
    asker: &Asker,
    site: &str,
    filters: &[v1::Filter],
) -> Result<Option<Pages>, AnswerError> {
    let mut conditions = Vec::new();
    for filter in filters {
        let Some(fact) = Fact::from_name(&filter.dimension) else { return Ok(None) };
        let predicate = Predicate::parse(filter).map_err(|message| QueryError::new("filters", message))?;
        conditions.push((fact, predicate.for_field(&Field::Dimension(filter.dimension.clone()))));
    }
    let Some(narrowing) = conditions.iter().position(|(_, predicate)| !predicate.passes_on(site, "")) else {
        return Ok(None);
    };
    let wanted: Vec<Fact> = conditions.iter().map(|(fact, _)| *fact).collect();
    let query = FactFinder::new(asker, site, &wanted).source.candidates_query(&filters[narrowing]);
    let v1::Answer { rows, facts, .. } = match asker.ask(&query).await {
        Err(error) if error.is_too_large() => return Ok(None),
        answer => answer?,
    };
    let facts = facts.unwrap_or_default();
    // Days that keep only totals may hide further candidates.
    if facts.truncated || facts.missing.iter().any(|missing| missing.cause() != Cause::NotKept) {
        return Ok(None);
    }
    let mut urls = Vec::new();
    for row in &rows {
        if let Some(v1::Value { kind: Some(v1::value::Kind::Text(url)) }) = row.values.first() {
            urls.push(url.as_str());
        }
    }
    let mut pages = lookup(asker, site, &urls, &wanted).await?;
    Arc::make_mut(&mut pages.by_url)
        .retain(|_, facts| conditions.iter().all(|(fact, predicate)| facts.passes(site, *fact, predicate)));
    Ok(Some(pages))
}

struct FactFinder<'a> {
    asker: &'a Asker,
    cache: &'a FactsCache,
    key: Arc<SiteKey>,
    source: FactSource,
    /// True if a live list has gained a page. The stamp of its last hours would be outdated before it is of use.
    is_between_checks: bool,
}

impl<'a> FactFinder<'a> {
    fn new(asker: &'a Asker, site: &str, facts: &[Fact]) -> Self {
        // Beside headlines the other facts cost little, and all lists then share their entries. That does not hold for small sites, where each
        // column costs the same.
        let facts = if facts.contains(&Fact::Title) && !is_site_list(site) { &Fact::ALL } else { facts };
        // A saved group of the same sites may have another time zone than they have.
        let calendar = asker.calendar(first_site(site));
        Self {
            asker,
            cache: &asker.screens().page_facts,
            key: Arc::new(SiteKey::new(site, asker.scope(), asker.settings_digest(site), facts)),
            source: FactSource::new(site, asker.schema(), calendar, asker.now()).only(facts),
            is_between_checks: false,
        }
    }

    async fn find(&self, mut urls: Vec<&str>) -> Result<Pages, AnswerError> {
        urls.retain(|url| is_name(url));
        urls.sort_unstable();
        urls.dedup();
        let mut pages = Pages::default();
        for batch in urls.chunks(PAGES_AT_ONCE) {
            Box::pin(self.add_pages(batch.to_vec(), &mut pages)).await?;
            self.asker.reserve(std::mem::take(&mut pages.unreserved_bytes))?;
        }
        Ok(pages)
    }

    async fn add_pages(&self, mut urls: Vec<&str>, pages: &mut Pages) -> Result<(), AnswerError> {
        // A live answer that skips the stamps is repeated soon. With many pages, that would cost more than the stamps.
        if urls.len() <= FEW_PAGES {
            self.move_cached(&mut urls, &Stamps::default(), pages);
        }
        if urls.is_empty() {
            return Ok(());
        }
        // The lists of a screen arrive here together. The first one looks up the pages of all.
        let announced = self
            .asker
            .once(&format!("{:?}", self.key), async { Ok(Mutex::new(BTreeSet::<String>::new())) })
            .await?;
        if urls.len() <= FEW_PAGES {
            announced.lock().extend(urls.iter().map(|&url| url.to_owned()));
        }
        let (stamps, ()) = tokio::join!(self.stamps(), tokio::task::yield_now());
        self.move_cached(&mut urls, &stamps, pages);
        if urls.is_empty() {
            return Ok(());
        }
        let queue = self.cache.queue(&self.key, urls.len());
        let _turn = timeout(self.asker.long_timeout() / 2, queue.lock()).await;
        self.move_cached(&mut urls, &stamps, pages);
        self.move_agreed(&mut urls, &stamps, pages).await?;
        if urls.is_empty() {
            return Ok(());
        }
        let announced = std::mem::take(&mut *announced.lock());
        let mut others = Vec::from_iter(
            announced.iter().map(String::as_str).filter(|url| urls.binary_search(url).is_err()),
        );
        self.move_cached(&mut others, &stamps, &mut Pages::default());
        let all = [&urls[..], &others].concat();
        let entries = self.look_up(&all, &stamps).await?;
        pages.add_all(&urls, &entries);
        self.cache.insert(&all, entries);
        Ok(())
    }

    async fn stamps(&self) -> Stamps {
        let asking = Days::ALL.map(|days| async move {
            let range = self.source.range(days);
            let stamp = match days {
                Days::LastHours if self.is_between_checks => None,
                _ if range.is_empty() => Some(0),
                _ => self.asker.stamp(&self.key.site, range.start, range.end).await,
            };
            (range, stamp)
        });
        Stamps(join_all(asking).await.into())
    }

    /// Moves the pages with usable entries from `urls` to `pages`.
    fn move_cached(&self, urls: &mut Vec<&str>, stamps: &Stamps, pages: &mut Pages) {
        let now = Instant::now();
        let is_usable = |entry: &Entry| {
            let may_be_old = self.is_between_checks && entry.gap.is_none();
            let until = entry.reused_until + if may_be_old { ENTERING_AGE } else { Duration::ZERO };
            (self.asker.is_live() && now < until) || entry.is_current(stamps)
        };
        let entries = self.cache.get(&self.key, urls, is_usable);
        if entries.iter().flatten().any(|entry| !entry.is_current(stamps)) {
            self.asker.repeat_soon();
        }
        for (url, entry) in std::mem::take(urls).into_iter().zip(entries) {
            match entry {
                Some(entry) => pages.add(url, &entry),
                None => urls.push(url),
            }
        }
    }

    /// Moves the pages whose views all agree from `urls` to `pages`, if a look at the whole site costs less than a lookup of them.
    async fn move_agreed(
        &self,
        urls: &mut Vec<&str>,
        stamps: &Stamps,
        pages: &mut Pages,
    ) -> Result<(), AnswerError> {
        // Without stamps, no cache keeps that look. The filter of a link makes it read all events.
        let pays = urls.len() > FEW_PAGES
            && stamps.0.iter().any(|(range, stamp)| !range.is_empty() && stamp.is_some())
            && self.asker.scope().is_empty();
        let Some(fact) = self.source.summarized_fact().filter(|_| pays) else { return Ok(()) };
        let started = Instant::now();
        let Some(agreement) = agreement::load(self.asker, &self.source, fact).await? else { return Ok(()) };
        let reused_until = Instant::now() + reuse_time(started.elapsed());
        let mut agreed = Vec::new();
        let mut entries = Vec::new();
        for url in std::mem::take(urls) {
            let Some(items) = agreement.items(&self.key.site, url) else {
                urls.push(url);
                continue;
            };
            let finding = PageFacts::from_iter(items.into_iter().map(|item| (fact, item))).into();
            agreed.push(url);
            entries.push(Entry {
                key: Arc::clone(&self.key),
                finding,
                views: PageViews::default(),
                stamps: stamps.clone(),
                gap: None,
                reused_until,
            });
        }
        pages.add_all(&agreed, &entries);
        self.cache.insert(&agreed, entries);
        Ok(())
    }

    /// Returns a new entry for each URL. The stamps must be older than the lookup.
    async fn look_up(&self, urls: &[&str], stamps: &Stamps) -> Result<Vec<Entry>, AnswerError> {
        let started = Instant::now();
        let cached = self.cache.get(&self.key, urls, |entry| entry.key == self.key).into_iter();
        let known = cached.map(|entry| entry.map(|entry| entry.current_views(stamps)).unwrap_or_default());
        let mut lookup = Lookup::new(&self.source, urls, known.collect());
        let gap = asking::run(self.asker, &self.source, &mut lookup).await?.map(Arc::new);
        let found = lookup.finish();
        let reused_until = if found.iter().any(|(_, views)| !views.is_lasting()) {
            self.asker.repeat_soon();
            // A node may be back soon, but a flood of headlines stays.
            let is_flooded = gap.as_deref().is_some_and(|gap| asking::has_cause(gap, Cause::QueryTooLarge));
            Instant::now() + reuse_time(if is_flooded { started.elapsed() } else { Duration::ZERO })
        } else if urls.len() <= FEW_PAGES {
            self.cache.next_check(&self.key, started.elapsed())
        } else {
            Instant::now() + reuse_time(started.elapsed())
        };
        let entries = found.into_iter().map(|(finding, views)| {
            let gap = gap.clone().filter(|_| !views.is_lasting());
            Entry { key: Arc::clone(&self.key), finding, views, stamps: stamps.clone(), gap, reused_until }
        });
        Ok(entries.collect())
    }
}

fn lost_facts() -> v1::Facts {
    gap(
        Cause::NotKept,
        "only totals are left of some pages, so they count as pages without facts: ask for later days",
    )
}

pub(super) fn gap(cause: Cause, reason: &str) -> v1::Facts {
    let missing = v1::Missing {
        node: "facts of pages".to_owned(),
        reason: reason.to_owned(),
        cause: cause.into(),
        ..v1::Missing::default()
    };
    v1::Facts { missing: vec![missing], ..v1::Facts::default() }
}
