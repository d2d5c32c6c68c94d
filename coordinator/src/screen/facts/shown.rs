//! The facts that a live list has shown since its last check.
//!
//! At the end of a list of 200 pages, some leave and return every second. A lookup for each would ask all nodes with nearly every update. So a
//! list checks all its pages now and then. In between, a page that enters takes what the cache has, even if that is some minutes old.

use super::cache::FEW_PAGES;
use super::{FactFinder, Pages, lookup, page_bytes};
use crate::admission::Lease;
use crate::query::AnswerError;
use crate::screen::Asker;
use std::sync::Arc;
use tidemark_model::pages::Fact;
use tidemark_model::query::stories::fields::FactsByUrl;
use tidemark_model::usual::sample::Story;
use tokio::time::Instant;

#[derive(Default)]
pub(in crate::screen) struct Shown {
    by_url: FactsByUrl,
    /// `None` if the check is due.
    next_check: Option<Instant>,
    memory: Option<Lease>,
}

/// Like [`lookup`], for the pages in the rows of an answer. The result may have further pages, and does not tell of lost ones.
pub(in crate::screen) async fn for_list(
    asker: &Asker,
    site: &str,
    urls: &[&str],
    facts: &[Fact],
) -> Result<Pages, AnswerError> {
    let Some(repeats) = asker.repeats().filter(|_| urls.len() <= FEW_PAGES) else {
        return lookup(asker, site, urls, facts).await;
    };
    let name = format!("{site} {facts:?}").into_bytes();
    // Verdicts stand beside headlines, so one lookup serves both lists.
    let facts = if facts == Story::FACTS { &Fact::ALL } else { facts };
    let mut shown = repeats.take::<Shown>(name.clone()).filter(|shown| !shown.is_due()).unwrap_or_default();
    let pages = shown.find(asker, site, urls, facts).await?;
    repeats.keep(name, shown);
    Ok(pages)
}

impl Shown {
    /// Returns true if the list must start again with all its pages.
    pub(in crate::screen) fn is_due(&self) -> bool {
        self.next_check.is_none_or(|at| at <= Instant::now())
    }

    pub(in crate::screen) const fn next_check(&self) -> Option<Instant> {
        self.next_check
    }

    /// Returns the facts of these pages, and of those of earlier calls. The first call is the check.
    pub(in crate::screen) async fn find(
        &mut self,
        asker: &Asker,
        site: &str,
        urls: &[&str],
        facts: &[Fact],
    ) -> Result<Pages, AnswerError> {
        let mut found = Pages::default();
        if self.next_check.is_none() {
            found = lookup(asker, site, urls, facts).await?;
            self.next_check = found.reused_until;
        } else {
            asker.repeat_soon();
            let new = Vec::from_iter(urls.iter().copied().filter(|&url| !self.by_url.contains_key(url)));
            if !new.is_empty() {
                found = FactFinder { is_between_checks: true, ..FactFinder::new(asker, site, facts) }
                    .find(new)
                    .await?;
            }
        }
        let bytes = found.by_url.iter().map(|(url, facts)| page_bytes(url, facts)).sum();
        let memory = self.memory.get_or_insert_with(|| asker.job().sibling().empty_lease());
        // Each update must report a gap again.
        if !found.gaps.is_empty() || memory.grow(bytes).is_err() {
            self.next_check = None;
        }
        Arc::make_mut(&mut self.by_url).extend(Arc::unwrap_or_clone(found.by_url));
        Ok(Pages { by_url: Arc::clone(&self.by_url), gaps: found.gaps, ..Pages::default() })
    }
}
