//! Finds the pages whose views disagree about a fact.
//!
//! Owns: the order of the queries, and the time for which their results are kept.
//! Does not own: the queries and the comparison (`tidemark_model::query::stories`), the facts of these pages (`facts`).

use super::pages::{page_rows, regrouped_bytes};
use super::{Asker, Loaded, is_lasting};
use crate::admission::run_in_place;
use crate::query::{AnswerError, Merged};
use std::sync::Arc;
use tidemark_model::pages::Fact;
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

    fn loaded(self) -> Loaded<Self> {
        Loaded { bytes: names_bytes(&self.corrections.names), is_lasting: self.gaps.is_empty(), value: self }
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
    find_and_name(asker, by_page, rows, || Corrections::find(page_rows(rows), facts)).await
}

async fn find_and_name(
    asker: &Asker,
    by_page: &v1::Query,
    rows: &Merged,
    find: impl FnOnce() -> Corrections + Send,
) -> Result<Found, AnswerError> {
    let scratch = asker.job().lease(regrouped_bytes(rows))?;
    let mut corrections = run_in_place(scratch.bytes(), find);
    drop(scratch);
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

/// Returns the pages of a query whose visitors count by a fact. Its rows have no other use.
pub(super) async fn in_query(
    asker: &Asker,
    query: &v1::Query,
    fact: Fact,
) -> Result<Arc<Found>, AnswerError> {
    let range = asker.parse(query)?.range();
    let load = Box::pin(async {
        let rows = asker.packed_uncached(query, Vec::new()).await?;
        let find = || Corrections::for_visitors(page_rows(&rows.value), fact);
        let mut found = find_and_name(asker, query, &rows.value, find).await?;
        found.add_gap(&rows.value.facts);
        Ok::<_, AnswerError>(found.loaded())
    });
    let found = asker.reused(format!("corrections of {query:?}"), &query.site, range, load).await?;
    if !found.gaps.is_empty() {
        asker.repeat_soon();
    }
    Ok(found)
}

async fn load_names(asker: &Asker, query: &v1::Query, hashes: &[u64]) -> Result<Loaded<Found>, AnswerError> {
    let rows = asker.packed_uncached(query, hashes.to_vec()).await?;
    let mut found = Found::default();
    found.corrections.names = run_in_place(rows.lease.bytes(), || find_names(page_rows(&rows.value), hashes));
    let has_all = found.corrections.names.len() == hashes.len();
    if !has_all {
        found.add_gap(&rows.value.facts);
    }
    Ok(Loaded { is_lasting: has_all, ..found.loaded() })
}

fn names_bytes(names: &PageNames) -> usize {
    // The nodes of a tree can be half empty, and each page also has a list of facts.
    names.values().map(|name| 4 * size_of::<PageName>() + name.site.len() + name.url.len()).sum()
}
