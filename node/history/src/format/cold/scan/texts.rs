//! Texts of a field, as far as a scan needs them.
//!
//! A listed page is found by its hash of 64 bits. Among a million pages, one lookup in 10^13 finds another page.

use super::SiteScan;
use super::filters::TextFilter;
use crate::format::SegmentError;
use crate::format::ShardSet;
use crate::format::cold::bitmap::Bitmap;
use crate::format::cold::footer::SummaryPlace;
use crate::format::cold::numbers::Numbers;
use crate::format::cold::plan::PageNames;
use crate::format::cold::section::{SharedList, Texts};
use crate::format::cold::slice::URL;
use foldhash::fast::RandomState;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use tidemark_model::data::blocks::hot_keys::{pages_of, unsalted_url, url_of};
use tidemark_model::data::blocks::sharding::page_hash;
use tidemark_model::data::frames::rows::builder::{PackedTexts, TextList};
use tidemark_model::query::Predicate;

/// Number of texts that can be tested while one is searched for.
const TEXTS_PER_LOOKUP: usize = 32;

/// Some texts of a field, by their positions.
pub(super) struct TextSet {
    by_text: Vec<bool>,
    /// Ascending.
    members: Vec<u32>,
}

impl TextSet {
    fn new(by_text: Vec<bool>) -> Self {
        Self { members: Bitmap::from_values(&by_text, |is_member| is_member).positions(), by_text }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn contains(&self, text: u32) -> bool {
        self.by_text[text as usize]
    }

    /// Returns the positions of its members among keys, which ascend.
    fn find_in(&self, keys: &[u32]) -> Vec<u32> {
        if self.members.len() * TEXTS_PER_LOOKUP <= keys.len() {
            return search(keys, &self.members);
        }
        Bitmap::from_lookups(keys, |key| self.contains(key)).positions()
    }
}

/// Returns the positions of some texts among keys. Both ascend.
fn search(keys: &[u32], texts: &[u32]) -> Vec<u32> {
    let mut found = Vec::new();
    let mut at = 0;
    for &text in texts {
        // Keys are distinct, so the text is at most as far away as its number is.
        let Some(&key) = keys.get(at) else { break };
        let end = keys.len().min(at + text.saturating_sub(key) as usize);
        at += keys[at..end].partition_point(|&key| key < text);
        found.extend((keys.get(at) == Some(&text)).then_some(at as u32));
    }
    found
}

/// All texts of a field, or some pages, which include the salted ones. The others read as empty. Cheap to clone.
#[derive(Clone)]
pub(super) struct KnownTexts {
    texts: Arc<Texts>,
    /// Position of each among all texts, ascending; not set if all are known.
    positions: Option<SharedList>,
    count: usize,
}

impl KnownTexts {
    pub(super) fn all(texts: Arc<Texts>) -> Self {
        Self { count: texts.text_count(), texts, positions: None }
    }

    /// Returns the texts with their positions, ascending.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, &str)> {
        let position = |at: usize| self.positions.as_ref().map_or(at as u32, |positions| positions[at]);
        self.texts.iter().enumerate().map(move |(at, text)| (position(at), text))
    }

    pub(super) const fn are_all(&self) -> bool {
        self.positions.is_none()
    }

    /// Returns the positions of the known texts among keys, which ascend.
    pub(super) fn find_in(&self, keys: &[u32]) -> Vec<u32> {
        self.positions.as_ref().map_or_else(|| (0..keys.len() as u32).collect(), |known| search(keys, known))
    }

    fn with_positions(positions: SharedList, texts: PackedTexts, summary: &SummaryPlace) -> Self {
        Self { texts: Arc::new(Texts::Whole(texts)), positions: Some(positions), count: summary.pages }
    }
}

impl TextList for KnownTexts {
    fn text(&self, at: u32) -> &str {
        match &self.positions {
            None => self.texts.text(at),
            Some(positions) => positions.binary_search(&at).map_or("", |known| self.texts.text(known as u32)),
        }
    }

    fn text_count(&self) -> usize {
        self.count
    }
}

impl SiteScan<'_, '_> {
    pub(super) fn texts(&mut self, field: usize) -> Result<KnownTexts, SegmentError> {
        if let (URL, Some(pages)) = (field, &self.state.pages) {
            return Ok(pages.clone());
        }
        let index = Arc::clone(&self.section.index);
        let pages = match (field, self.section_plan.names, &index.summary) {
            (URL, PageNames::Listed | PageNames::Salted, Some(summary)) => self.listed_pages(summary)?,
            (URL, PageNames::Largest | PageNames::LargestOrAll, Some(summary)) => {
                let (positions, names) = self.section.named_pages(summary)?;
                KnownTexts::with_positions(positions, names, summary)
            }
            _ => return Ok(KnownTexts::all(self.section.texts(field)?)),
        };
        Ok(self.state.pages.insert(pages).clone())
    }

    /// Returns the texts that the rows have in a field, and the position of the first one that passes.
    pub(super) fn texts_of_rows(&mut self, field: usize) -> Result<(KnownTexts, u32), SegmentError> {
        let passing = self.passes(field)?.and_then(|passes| passes.members.first().copied());
        let passing = passing.unwrap_or_default();
        if self.uses_summary(field) {
            return Ok((self.texts(field)?, passing));
        }
        let used = self.state.rows.keys(field).unwrap_or(std::slice::from_ref(&passing));
        Ok((KnownTexts::all(self.section.texts_at(field, used)?), passing))
    }

    fn uses_summary(&self, field: usize) -> bool {
        field == URL && self.section_plan.names != PageNames::All
    }

    /// Returns the texts of a field that pass; `None` if all do.
    pub(super) fn test_texts(&mut self, filter: &TextFilter<'_>) -> Result<Option<TextSet>, SegmentError> {
        let mut passes = self.apply_filters(filter)?;
        if let Some(shards) = filter.shards {
            self.remove_other_shards(shards, &mut passes)?;
        }
        Ok(passes.map(TextSet::new))
    }

    /// Returns the positions of the keys that the request includes.
    pub(super) fn select_keys(&mut self, field: usize, keys: &[u32]) -> Result<Vec<u32>, SegmentError> {
        let Some(passes) = self.passes(field)? else { return Ok((0..keys.len() as u32).collect()) };
        Ok(passes.find_in(keys))
    }

    /// Returns the positions of the included keys that the summary names, and leaves the other pages out of the ranking.
    pub(super) fn select_named(&mut self, keys: &[u32], totals: &Numbers) -> Result<Vec<u32>, SegmentError> {
        let mut named = self.texts(URL)?.find_in(keys);
        if named.len() < keys.len() {
            self.state.unnamed_total =
                Some(self.state.unnamed_total.unwrap_or(0).saturating_add(totals.max_except(&named)));
        }
        if let Some(passes) = self.passes(URL)? {
            named.retain(|&at| passes.contains(keys[at as usize]));
        }
        Ok(named)
    }

    fn apply_filters(&mut self, filter: &TextFilter<'_>) -> Result<Option<Vec<bool>>, SegmentError> {
        let plan = self.plan;
        let &TextFilter { field, predicates, pages, .. } = filter;
        if predicates.is_empty() && pages.is_none() {
            return Ok(None);
        }
        let site = self.site;
        let test = |text: &str| {
            let value = if field == URL { url_of(text) } else { text };
            pages.is_none_or(|pages| pages.binary_search_by(|page| page.as_str().cmp(text)).is_ok())
                && predicates.iter().all(|predicate| predicate.passes_on(site, value))
        };
        let count = self.section.text_count(field)?;
        if self.section.index.summary.as_ref().is_some_and(|summary| summary.sorts_by_date)
            && let Some(date) = predicates.iter().find_map(Predicate::date_prefix)
        {
            let near = self.section.texts_near(field, date)?;
            let texts = self.section.texts_at(field, &near)?;
            let mut passes = vec![false; count];
            for at in near {
                passes[at as usize] = test(texts.text(at));
            }
            return Ok(Some(passes));
        }
        let Some((listed, others_pass)) = self.listed_texts(filter, count / TEXTS_PER_LOOKUP) else {
            let mut passes = vec![false; count];
            for (at, text) in self.texts(field)?.iter() {
                plan.check()?;
                passes[at as usize] = test(text);
            }
            return Ok(Some(passes));
        };
        let mut passes = vec![others_pass; count];
        for text in listed {
            plan.check()?;
            if let Some(at) = self.section.find_text(field, &text)? {
                passes[at as usize] = test(&text);
            }
        }
        Ok(Some(passes))
    }

    /// Returns the texts that a filter lists, and whether all others pass; `None` unless it is a list of at most `most` values.
    fn listed_texts(&self, filter: &TextFilter<'_>, most: usize) -> Option<(Vec<String>, bool)> {
        match (filter.pages, filter.predicates) {
            _ if self.uses_summary(filter.field) => None,
            (Some(pages), _) => (pages.len() <= most).then(|| (pages.to_vec(), false)),
            (_, [Predicate::NotIn(urls)]) if filter.field == URL => {
                (urls.len() <= most).then(|| (urls.iter().flat_map(|url| pages_of(url)).collect(), true))
            }
            _ if filter.field == URL => {
                let urls = self.plan.listed_pages().filter(|urls| urls.len() <= most)?;
                Some((urls.into_iter().flat_map(pages_of).collect(), false))
            }
            (_, [first @ Predicate::In(values), ..] | [first @ Predicate::NotIn(values)])
                if values.len() <= most =>
            {
                Some((values.iter().cloned().collect(), matches!(first, Predicate::NotIn(_))))
            }
            _ => None,
        }
    }

    fn remove_other_shards(
        &mut self,
        shards: &ShardSet,
        passes: &mut Option<Vec<bool>>,
    ) -> Result<(), SegmentError> {
        let shard_count = self.plan.footer.shards();
        let count = self.section.text_count(URL)?;
        let passes = passes.get_or_insert_with(|| vec![true; count]);
        if let Some(summary) = &self.section.index.summary {
            for (passes, &hash) in passes.iter_mut().zip(self.section.page_hashes(summary)?.as_chunks().0) {
                *passes = *passes && shards.contains(shard_count.shard_of(u64::from_le_bytes(hash)));
            }
        } else {
            for (passes, page) in passes.iter_mut().zip(self.section.texts(URL)?.iter()) {
                *passes = *passes && shards.contains(shard_count.shard_of(page_hash(self.site, page)));
            }
        }
        Ok(())
    }

    /// Returns the pages that the request lists. The cards of one page all list the same.
    fn listed_pages(&mut self, summary: &SummaryPlace) -> Result<KnownTexts, SegmentError> {
        let plan = self.plan;
        let listed = plan.listed_pages().unwrap_or_default();
        if let Some((_, pages)) = self.filters.listed_pages.iter().find(|(other, _)| *other == listed) {
            return Ok(pages.clone());
        }
        let pages = self.find_pages(&listed, summary)?;
        self.filters.listed_pages.push((listed, pages.clone()));
        Ok(pages)
    }

    fn find_pages(&mut self, listed: &[&str], summary: &SummaryPlace) -> Result<KnownTexts, SegmentError> {
        let mut found =
            if listed.is_empty() { BTreeMap::new() } else { self.find_unsalted(listed, summary)? };
        // These come last: salt 0 has the hash of its URL.
        let (named, names) =
            if summary.has_salts { self.section.named_pages(summary)? } else { Default::default() };
        found
            .extend(named.iter().copied().zip(names.iter()).filter(|(_, page)| unsalted_url(page).is_some()));

        let mut texts = PackedTexts::default();
        for page in found.values() {
            texts.push(page);
        }
        Ok(KnownTexts::with_positions(Arc::new(found.into_keys().collect()), texts, summary))
    }

    fn find_unsalted<'p>(
        &self,
        listed: &[&'p str],
        summary: &SummaryPlace,
    ) -> Result<BTreeMap<u32, &'p str>, SegmentError> {
        let listed = listed.iter().copied().filter(|page| unsalted_url(page).is_none());
        let by_hash: HashMap<u64, &str, RandomState> =
            listed.map(|page| (page_hash(self.site, page), page)).collect();
        // By the lowest bits of a hash. Nearly all pages end here.
        let mut may_be_listed = vec![false; 1 << u16::BITS];
        for &hash in by_hash.keys() {
            may_be_listed[usize::from(hash as u16)] = true;
        }
        let mut found: Vec<(u32, &str)> = Vec::new();
        for (at, &hash) in (0..).zip(self.section.page_hashes(summary)?.as_chunks().0) {
            let hash = u64::from_le_bytes(hash);
            if may_be_listed[usize::from(hash as u16)] {
                found.extend(by_hash.get(&hash).map(|&page| (at, page)));
            }
        }
        Ok(BTreeMap::from_iter(found))
    }
}
