//! The facts that a live list has shown.
//!
//! At the end of a list of 200 pages, some leave and return every second. A lookup for each would ask all nodes with nearly every update. So a
//! list keeps the facts of its pages, also of those that have left. Between two checks of the whole list, it looks up only new pages.

use super::cache::FEW_PAGES;
use super::{FactFinder, Pages, lookup, page_bytes};
use crate::admission::Lease;
use crate::query::AnswerError;
use crate::screen::Asker;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::pages::Fact;
use tidemark_model::query::stories::fields::FactsByUrl;
use tidemark_model::usual::sample::Story;
use tokio::time::Instant;

/// Pages that a list keeps for each of its rows.
const PAGES_PER_ROW: usize = 5;
/// Time after which a list starts again. A page may be absent from all checks until then.
const KEPT_FOR: Duration = Duration::from_mins(10);

struct Shown {
    by_url: FactsByUrl,
    since: Instant,
    next_check: Instant,
    bytes: usize,
    memory: Lease,
}

/// Like [`lookup`], for the pages in the rows of an answer. The result may have further pages, and does not tell of lost ones.
pub(in crate::screen) async fn for_list(
    asker: &Asker,
    site: &str,
    urls: &[&str],
    facts: &[Fact],
) -> Result<Pages, AnswerError> {
    let Some(repeats) = asker.repeats().filter(|_| (1..=FEW_PAGES).contains(&urls.len())) else {
        return lookup(asker, site, urls, facts).await;
    };
    let name = format!("{site} {facts:?}").into_bytes();
    // Verdicts stand beside headlines, so one lookup serves both lists.
    let facts = if facts == Story::FACTS { &Fact::ALL } else { facts };
    let now = Instant::now();
    let last = repeats.take::<Shown>(name.clone());
    let last =
        last.filter(|last| now < last.since + KEPT_FOR && last.by_url.len() <= PAGES_PER_ROW * urls.len());
    let mut shown = last.unwrap_or_else(|| Shown {
        by_url: Arc::default(),
        since: now,
        next_check: now,
        bytes: 0,
        memory: asker.job().sibling().empty_lease(),
    });
    let mut found = Pages::default();
    if shown.next_check <= now {
        found = lookup(asker, site, urls, facts).await?;
        shown.next_check = found.reused_until.unwrap_or(now);
    } else {
        asker.repeat_soon();
        let new = Vec::from_iter(urls.iter().copied().filter(|&url| !shown.by_url.contains_key(url)));
        if !new.is_empty() {
            found =
                FactFinder { has_new_events: true, ..FactFinder::new(asker, site, facts) }.find(new).await?;
        }
    }
    shown.add(found.by_url);
    let pages = Pages { by_url: Arc::clone(&shown.by_url), gaps: found.gaps, ..Pages::default() };
    // Each update must report a gap again.
    if pages.gaps.is_empty() && shown.memory.grow_to(shown.bytes).is_ok() {
        repeats.keep(name, shown);
    }
    Ok(pages)
}

impl Shown {
    fn add(&mut self, found: FactsByUrl) {
        for (url, facts) in Arc::unwrap_or_clone(found) {
            self.bytes += page_bytes(&url, &facts);
            self.bytes -= self.by_url.get(&url).map_or(0, |earlier| page_bytes(&url, earlier));
            Arc::make_mut(&mut self.by_url).insert(url, facts);
        }
    }
}
