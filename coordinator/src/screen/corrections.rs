//! Finds the pages whose views disagree about a fact.

use super::{Asker, Loaded, agreement, is_lasting};
use crate::admission::run_in_place;
use crate::query::{AnswerError, Merged};
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::time::EventTime;
use tidemark_model::pages::{Fact, FactSource};
use tidemark_model::query::stories::corrections::{
    Corrections, MAX_SOUGHT_PAGES, PageName, PageNames, find_names, names_query,
};
use tidemark_proto::v1;

/// Corrected pages.
#[derive(Default)]
pub(super) struct Found {
    pub(super) corrections: Corrections,
    /// Facts of the answers that may have missed some.
    pub(super) gaps: Vec<v1::Facts>,
}

impl Found {
    fn add_gap(&mut self, facts: &v1::Facts) {
        self.gaps.extend((!is_lasting(facts)).then(|| facts.clone()));
    }
}

/// Returns the corrected pages among the rows of a query.
pub(super) async fn in_rows(
    asker: &Asker,
    by_page: &v1::Query,
    rows: &Merged,
    facts: &[Fact],
) -> Result<Found, AnswerError> {
    if facts.is_empty() {
        return Ok(Found::default());
    }
    let scratch = asker.job().lease(rows.regrouped_bytes())?;
    let page_rows = rows.page_rows(asker.calendars());
    let mut corrections = run_in_place(scratch.bytes(), || Corrections::find(page_rows, facts));
    if let Some(site) = page_rows.query.site.only().filter(|_| corrections.has_undated_pages()) {
        let source = FactSource::new(site, asker.schema(), asker.calendar(site), asker.now());
        if let Some(stories) = Box::pin(agreement::load(asker, &source, Fact::PublishedAt)).await? {
            corrections = run_in_place(scratch.bytes(), || corrections.with_stories(&stories, page_rows));
        }
    }
    drop(scratch);
    add_names(asker, by_page, corrections).await
}

async fn add_names(
    asker: &Asker,
    by_page: &v1::Query,
    mut corrections: Corrections,
) -> Result<Found, AnswerError> {
    let mut gaps = Vec::new();
    let query = names_query(by_page);
    for hashes in corrections.unnamed().chunks(MAX_SOUGHT_PAGES) {
        let name = hashes.iter().flat_map(|hash| hash.to_le_bytes()).collect();
        let named = asker.constant(name, &query.site, Box::pin(load_names(asker, &query, hashes))).await?;
        corrections.names.extend(named.corrections.names.clone());
        gaps.extend_from_slice(&named.gaps);
    }
    asker.reserve(names_bytes(&corrections.names))?;
    Ok(Found { corrections, gaps })
}

/// Returns the pages of some days whose views have ever disagreed about a fact; `None` if they are too many, or not known.
pub(super) async fn in_days(
    asker: &Asker,
    site: &str,
    days: Range<EventTime>,
    fact: Fact,
) -> Result<Arc<Option<Found>>, AnswerError> {
    let source = FactSource::new(site, asker.schema(), asker.calendar(site), asker.now());
    let load = Box::pin(async {
        let value = find_in_days(asker, &source, &days, fact).await?;
        let bytes = value.as_ref().map_or(0, |found| names_bytes(&found.corrections.names));
        let is_lasting = value.as_ref().is_some_and(|found| found.gaps.is_empty());
        Ok::<_, AnswerError>(Loaded { value, bytes, is_lasting })
    });
    let name = format!("corrections of {} from {} to {}", fact.name(), days.start, days.end);
    let found = asker.reused(name, site, source.all_time(), load).await?;
    if found.iter().any(|found| !found.gaps.is_empty()) {
        asker.repeat_soon();
    }
    Ok(found)
}

async fn find_in_days(
    asker: &Asker,
    source: &FactSource,
    days: &Range<EventTime>,
    fact: Fact,
) -> Result<Option<Found>, AnswerError> {
    let Some(agreement) = agreement::load(asker, source, fact).await? else { return Ok(None) };
    if !agreement.has_disputes() {
        return Ok(Some(Found::default()));
    }
    let query = source.pages_query(days, None);
    let rows = asker.packed_uncached(&query, Vec::new()).await?;
    let find = || Corrections::without_agreement(rows.value.page_rows(asker.calendars()), &agreement);
    let Some(corrections) = run_in_place(rows.lease.bytes(), find) else { return Ok(None) };
    let mut found = add_names(asker, &query, corrections).await?;
    found.add_gap(&rows.value.facts);
    Ok(Some(found))
}

async fn load_names(asker: &Asker, query: &v1::Query, hashes: &[u64]) -> Result<Loaded<Found>, AnswerError> {
    let rows = asker.packed_uncached(query, hashes.to_vec()).await?;
    let mut found = Found::default();
    found.corrections.names =
        run_in_place(rows.lease.bytes(), || find_names(rows.value.page_rows(asker.calendars()), hashes));
    let has_all = found.corrections.names.len() == hashes.len();
    if !has_all {
        found.add_gap(&rows.value.facts);
    }
    Ok(Loaded { bytes: names_bytes(&found.corrections.names), is_lasting: has_all, value: found })
}

fn names_bytes(names: &PageNames) -> usize {
    // The nodes of a tree can be half empty, and each page also has a list of facts.
    names.values().map(|name| 4 * size_of::<PageName>() + name.site.len() + name.url.len()).sum()
}
