//! Looks up the facts of pages.
//!
//! Owns: the choice among cached facts, agreed values and a search, and the gaps of a lookup.
//! Does not own: the rule and its queries (`tidemark_model::pages`), asking them (`searcher`), keeping the results (`cache`).
//!
//! Today, the week before it and older days are searched apart. So a new event costs a look at today, and a late one a look at the week.

mod cache;
mod searcher;

pub(crate) use cache::FactsCache;

use super::asker::reuse_time;
use super::{Asker, add_gaps, agreement};
use crate::query::AnswerError;
use cache::{Entry, FEW_PAGES, SiteKey, Stamps};
use searcher::Searcher;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::pages::{Days, Fact, FactSource, Finding, PageFacts, is_name};
use tidemark_model::query::{Field, Predicate, QueryError};
use tidemark_proto::v1::{self, Cause};
use tokio::time::{Instant, timeout};

/// Pages of one search. Each search reads the files of its months again.
const PAGES_AT_ONCE: usize = 19_000;

/// Facts of some pages of a site.
#[derive(Default)]
pub(super) struct Pages {
    pub(super) by_url: HashMap<String, Arc<PageFacts>>,
    /// Facts of the incomplete answers that the lookup rests on.
    pub(super) gaps: Vec<v1::Facts>,
    /// Set if only totals are left of some page. That changes no number unless facts group or filter.
    pub(super) lost: Option<v1::Facts>,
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
        self.by_url.insert(url.to_owned(), Arc::clone(&entry.finding.facts));
        if self.gaps.is_empty() {
            self.gaps.extend(entry.gap.as_deref().cloned());
        }
        if entry.gap.is_none() && entry.finding.is_lost() {
            self.lost.get_or_insert_with(lost_facts);
        }
    }
}

/// Returns some facts of pages, whose URLs are spelled as in the rows of answers.
pub(super) async fn lookup(
    asker: &Asker,
    site: &str,
    urls: &[&str],
    facts: &[Fact],
) -> Result<Pages, AnswerError> {
    let mut urls = urls.to_vec();
    urls.retain(|url| is_name(url));
    urls.sort_unstable();
    urls.dedup();
    let lookup = Lookup::new(asker, site, facts);
    let mut pages = Pages::default();
    for batch in urls.chunks(PAGES_AT_ONCE) {
        Box::pin(lookup.add_pages(batch.to_vec(), &mut pages)).await?;
        asker.reserve(batch.iter().map(|url| url.len() + pages.get(url).bytes()).sum())?;
    }
    Ok(pages)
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
    let query = Lookup::new(asker, site, &wanted).source.candidates_query(&filters[narrowing]);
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
    pages
        .by_url
        .retain(|_, facts| conditions.iter().all(|(fact, predicate)| facts.passes(site, *fact, predicate)));
    Ok(Some(pages))
}

struct Lookup<'a> {
    asker: &'a Asker,
    cache: &'a FactsCache,
    key: SiteKey,
    source: FactSource,
}

impl<'a> Lookup<'a> {
    fn new(asker: &'a Asker, site: &str, facts: &[Fact]) -> Self {
        Self {
            asker,
            cache: &asker.screens().page_facts,
            key: SiteKey::new(site, asker.scope(), facts),
            source: FactSource::new(site, asker.schema(), asker.calendar(site), asker.now()).only(facts),
        }
    }

    async fn add_pages(&self, mut urls: Vec<&str>, pages: &mut Pages) -> Result<(), AnswerError> {
        // Without stamps a live answer is repeated, which costs more than they do if its pages are many.
        if urls.len() <= FEW_PAGES {
            self.move_cached(&mut urls, Stamps::default(), pages);
        }
        if urls.is_empty() {
            return Ok(());
        }
        let stamps = self.stamps().await;
        self.move_cached(&mut urls, stamps, pages);
        if urls.is_empty() {
            return Ok(());
        }

        // The search ahead of this one may be for the same pages.
        let queue = self.cache.queue(&self.key, urls.len());
        let _turn = timeout(self.asker.long_timeout() / 2, queue.lock()).await;
        self.move_cached(&mut urls, stamps, pages);
        self.move_agreed(&mut urls, stamps, pages).await?;
        if urls.is_empty() {
            return Ok(());
        }
        let former =
            if self.asker.is_live() { self.cache.former_pages(&self.key, &urls, stamps) } else { Vec::new() };
        let searched: Vec<&str> = urls.iter().copied().chain(former.iter().map(String::as_str)).collect();
        let entries = self.search(&searched, stamps).await?;
        pages.add_all(&urls, &entries);
        self.keep(&searched, entries);
        Ok(())
    }

    fn keep(&self, urls: &[&str], entries: Vec<Entry>) {
        self.cache.insert(&self.key, urls, entries, self.asker.service().memory().total());
    }

    async fn stamps(&self) -> Stamps {
        let (older, past, today) =
            futures::join!(self.stamp(Days::Older), self.stamp(Days::Past), self.stamp(Days::Today));
        Stamps { older, past, today }
    }

    async fn stamp(&self, days: Days) -> Option<u64> {
        let range = self.source.range(days);
        self.asker.stamp(&self.key.site, range.start, range.end).await
    }

    /// Moves the pages with usable entries from `urls` to `pages`.
    fn move_cached(&self, urls: &mut Vec<&str>, stamps: Stamps, pages: &mut Pages) {
        // Verdicts need a part of the facts that their list shows.
        for key in self.cache.keys_including(&self.key) {
            self.move_entries(&key, urls, stamps, pages);
        }
    }

    fn move_entries(&self, key: &SiteKey, urls: &mut Vec<&str>, stamps: Stamps, pages: &mut Pages) {
        let now = Instant::now();
        let entries = self.cache.get(key, urls);
        for (url, entry) in std::mem::take(urls).into_iter().zip(entries) {
            match entry {
                Some(entry) if entry.is_current(stamps) => pages.add(url, &entry),
                Some(entry) if self.asker.is_live() && now < entry.reused_until => {
                    self.asker.repeat_soon();
                    pages.add(url, &entry);
                }
                _ => urls.push(url),
            }
        }
    }

    /// Moves the pages whose views all agree from `urls` to `pages`, if a look at the whole site costs less than a search for them.
    async fn move_agreed(
        &self,
        urls: &mut Vec<&str>,
        stamps: Stamps,
        pages: &mut Pages,
    ) -> Result<(), AnswerError> {
        // Without a stamp, no cache keeps that look. The filter of a link makes it read all events.
        let pays = urls.len() > FEW_PAGES && stamps.older.is_some() && self.asker.scope().is_none();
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
            let finding = Finding::agreed(items.into_iter().map(|item| (fact, item)).collect());
            agreed.push(url);
            entries.push(Entry { finding, past: None, older: None, stamps, gap: None, reused_until });
        }
        pages.add_all(&agreed, &entries);
        self.keep(&agreed, entries);
        Ok(())
    }

    /// Returns a new entry for each URL. The stamps must be older than the search.
    async fn search(&self, urls: &[&str], stamps: Stamps) -> Result<Vec<Entry>, AnswerError> {
        let started = Instant::now();
        let mut searcher = Searcher::new(self.asker, &self.source);
        let mut pasts = Vec::new();
        let mut olders = Vec::new();
        for entry in self.cache.get(&self.key, urls) {
            pasts.push(entry.as_ref().and_then(|entry| entry.current_past(stamps)));
            olders.push(entry.and_then(|entry| entry.current_older(stamps)));
        }

        let mut findings = vec![None; urls.len()];
        let all = Vec::from_iter(0..urls.len());
        searcher.fill(&mut findings, urls, &all, Days::Today).await?;
        let without_past = lacking_earlier(&findings, &pasts, &all);
        searcher.fill(&mut pasts, urls, &without_past, Days::Week).await?;
        let without_older = lacking_earlier(&pasts, &olders, &without_past);
        searcher.fill(&mut olders, urls, &without_older, Days::Older).await?;

        let disputed = join_earlier(&mut pasts, &olders, &without_past);
        searcher.fill(&mut pasts, urls, &disputed, Days::Past).await?;
        let disputed = join_earlier(&mut findings, &pasts, &all);
        searcher.fill(&mut findings, urls, &disputed, Days::All).await?;

        let gap = searcher.gap.map(Arc::new);
        // Stamps describe all events of the own region.
        let is_exact = gap.is_none() && !searcher.has_asked_other_region;
        if !is_exact {
            self.asker.repeat_soon();
        }
        let stamps = if is_exact { stamps } else { Stamps::default() };
        let cost = if is_exact { started.elapsed() } else { Duration::ZERO };
        let reused_until = if is_exact && urls.len() <= FEW_PAGES {
            self.cache.next_check(&self.key, cost)
        } else {
            Instant::now() + reuse_time(cost)
        };
        let entries = findings.into_iter().flatten().zip(pasts).zip(olders);
        Ok(entries
            .map(|((finding, past), older)| Entry {
                finding,
                past,
                older,
                stamps,
                gap: gap.clone(),
                reused_until,
            })
            .collect())
    }
}

/// Returns those of some pages whose findings need one of the earlier days, and have none.
fn lacking_earlier(findings: &[Option<Finding>], earlier: &[Option<Finding>], pages: &[usize]) -> Vec<usize> {
    let mut pages = pages.to_vec();
    pages.retain(|&at| {
        earlier[at].is_none() && findings[at].as_ref().is_some_and(|finding| !finding.is_final)
    });
    pages
}

/// Joins the findings of some pages with those of the earlier days. Returns the pages for which that takes another search.
fn join_earlier(
    findings: &mut [Option<Finding>],
    earlier: &[Option<Finding>],
    pages: &[usize],
) -> Vec<usize> {
    let mut disputed = Vec::new();
    for &at in pages {
        let (Some(finding), Some(earlier)) = (&mut findings[at], &earlier[at]) else { continue };
        match finding.with_past(earlier).cloned() {
            Some(joined) => *finding = joined,
            None => disputed.push(at),
        }
    }
    disputed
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
