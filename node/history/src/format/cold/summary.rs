//! Summary of a section with many pages: it spares a question the texts of all pages, and the totals of each day.
//!
//! It has the hash of each page, the names of the largest and the salted pages, and the sums of the totals of all slices. All of that follows
//! from the other chunks, so a reader may ignore it.

use super::footer::{Chunk, FieldPart, SliceMessage, SummaryMessage};
use super::section::SectionReader;
use super::slice::{KIND, URL};
use super::stories::publication_field;
use crate::format::SegmentError;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::blocks::hot_keys::unsalted_url;
use tidemark_model::data::blocks::sharding::page_hash;
use tidemark_model::data::frames::rows::builder::TextList as _;
use tidemark_model::query::begins_with_date;

/// Largest pages of each measure that have names. A section with fewer pages has no summary.
pub(super) const NAMES_PER_SLICE: usize = 1_024;
const MAX_NAMES: usize = 8_192;

/// Chunks of a summary before they are encoded.
pub(super) struct Summary<'a> {
    pub(super) message: SummaryMessage,
    pub(super) hashes: Vec<u8>,
    pub(super) names: Vec<&'a str>,
    pub(super) numbers: BTreeMap<Chunk, Vec<u64>>,
}

/// Totals of one field, added up over all slices.
struct FieldSums {
    /// Positions among the texts, ascending.
    keys: Vec<u64>,
    /// Without the measures that have only zeros.
    by_measure: BTreeMap<u8, Vec<u64>>,
}

impl<'a> Summary<'a> {
    /// Summarizes the keys and totals in `chunks`, unless the section is small.
    pub(super) fn new(
        site: &str,
        pages: &[&'a str],
        slices: &[SliceMessage],
        chunks: &BTreeMap<Chunk, Vec<u64>>,
        names_per_slice: usize,
    ) -> Option<Self> {
        let with_totals = slices.iter().filter(|slice| slice.has_totals).count();
        if with_totals == 0 || pages.len() <= names_per_slice {
            return None;
        }
        // The last field has no totals.
        let fields = if with_totals > 1 { slices[0].keys.len() - 1 } else { URL + 1 };
        let sums: Vec<FieldSums> = (0..fields).map(|field| FieldSums::new(field, slices, chunks)).collect();

        let names_per_measure = (with_totals * names_per_slice).min(MAX_NAMES);
        let mut named: Vec<u64> =
            (0..).zip(pages).filter_map(|(at, page)| unsalted_url(page).map(|_| at)).collect();
        let has_salts = !named.is_empty();
        named.extend(sums[URL].largest_keys(names_per_measure));
        named.sort_unstable();
        named.dedup();

        let mut summary = Self {
            message: SummaryMessage {
                pages: pages.len() as u32,
                names: named.len() as u32,
                names_per_measure: names_per_measure as u32,
                has_salts,
                summed_keys: Vec::new(),
                stories: 0,
                sorts_by_date: false,
            },
            hashes: hash_pages(site, pages.iter().copied()),
            names: named.iter().map(|&at| pages[at as usize]).collect(),
            numbers: BTreeMap::from([(Chunk::Field(URL as u8, FieldPart::NamedKeys), distances(named))]),
        };
        // The totals of a single slice are their own sums.
        for (field, sums) in (0..).zip(sums).filter(|_| with_totals > 1) {
            summary.message.summed_keys.push(sums.keys.len() as u32);
            summary.numbers.insert(Chunk::Field(field, FieldPart::SummedKeys), distances(sums.keys));
            for (measure, sums) in sums.by_measure {
                summary.numbers.insert(Chunk::Field(field, FieldPart::Sums(measure)), sums);
            }
        }
        Some(summary)
    }
}

impl FieldSums {
    fn new(field: usize, slices: &[SliceMessage], chunks: &BTreeMap<Chunk, Vec<u64>>) -> Self {
        let chunk = |part| Chunk::Field(field as u8, part);
        let mut distances = chunks.get(&chunk(FieldPart::Keys)).into_iter().flatten();
        // For each total: the position of its text.
        let mut texts = Vec::new();
        for slice in slices {
            let mut position = 0;
            for &distance in distances.by_ref().take(slice.key_count(field)) {
                position += distance as usize;
                texts.extend(slice.has_totals.then_some(position));
            }
        }
        let mut is_key = vec![false; texts.iter().max().map_or(0, |last| last + 1)];
        for &text in &texts {
            is_key[text] = true;
        }
        let keys: Vec<u64> = (0..).zip(&is_key).filter_map(|(at, is_key)| is_key.then_some(at)).collect();

        let mut by_measure = BTreeMap::new();
        let measures = (0..=u8::MAX).map_while(|at| Some((at, chunks.get(&chunk(FieldPart::Totals(at)))?)));
        for (measure, totals) in measures.filter(|(_, totals)| totals.iter().any(|&total| total > 0)) {
            let mut sums = vec![0_u64; is_key.len()];
            for (&text, &total) in texts.iter().zip(totals) {
                sums[text] = sums[text].saturating_add(total);
            }
            by_measure.insert(measure, keys.iter().map(|&key| sums[key as usize]).collect());
        }
        Self { keys, by_measure }
    }

    /// Returns the `count` largest keys of each measure.
    fn largest_keys(&self, count: usize) -> impl Iterator<Item = u64> {
        self.by_measure.values().flat_map(move |sums| {
            let mut keys: Vec<(u64, u64)> = sums.iter().copied().zip(self.keys.iter().copied()).collect();
            if keys.len() > count {
                keys.select_nth_unstable_by_key(count, |&(sum, key)| (Reverse(sum), key));
            }
            keys.into_iter().take(count).map(|(_, key)| key)
        })
    }
}

impl SectionReader {
    /// Returns a description of the first part of the summary that does not follow from the slices.
    pub(crate) fn summary_inconsistency(&mut self, site: &str) -> Result<Option<&'static str>, SegmentError> {
        let index = Arc::clone(&self.index);
        let Some(summary) = &index.summary else { return Ok(None) };
        let pages = self.texts(URL)?;
        if self.page_hashes(summary)? != hash_pages(site, pages.iter()) {
            return Ok(Some("other hashes of pages"));
        }
        let (named, names) = self.named_pages(summary)?;
        let salted = pages.iter().filter_map(unsalted_url).count();
        if !named.iter().map(|&at| pages.text(at)).eq(names.iter())
            || names.iter().filter_map(unsalted_url).count() != salted
            || summary.has_salts != (salted > 0)
        {
            return Ok(Some("other names of pages"));
        }
        if let Some(field) = publication_field(self.footer.schema()).filter(|_| summary.sorts_by_date)
            && !self.texts(field)?.iter().all(begins_with_date)
        {
            return Ok(Some("other times of publication"));
        }
        if !summary.stories.range.is_empty() && !self.are_stories_consistent(&summary.stories)? {
            return Ok(Some("other stories"));
        }
        for (field, entries) in summary.summed_keys.iter().enumerate().filter(|&(field, _)| field != KIND) {
            let keys = self.positions(field, FieldPart::SummedKeys, entries)?;
            for measure in 0..self.measure_count() {
                let stored =
                    self.numbers(Chunk::Field(field as u8, FieldPart::Sums(measure as u8)), entries)?;
                let expected =
                    (0..).zip(self.add_up(field, measure)?).filter_map(|(key, sum)| Some((key, sum?)));
                if !expected.eq(keys.iter().copied().zip(stored.to_wide())) {
                    return Ok(Some("other sums of totals"));
                }
            }
        }
        Ok(None)
    }

    /// Returns for each text the sum of its totals, if it has any.
    fn add_up(&mut self, field: usize, measure: usize) -> Result<Vec<Option<u64>>, SegmentError> {
        let mut sums = vec![None; self.text_count(field)?];
        for slice in &Arc::clone(&self.index).slices {
            let Some(place) = &slice.totals else { continue };
            let totals = self.key_totals(field, measure, &place.by_key[field])?;
            for (&key, total) in self.keys(slice, field)?.iter().zip(totals.to_wide()) {
                let sum = sums[key as usize].get_or_insert(0);
                *sum = total.saturating_add(*sum);
            }
        }
        Ok(sums)
    }
}

fn hash_pages<'a>(site: &str, pages: impl Iterator<Item = &'a str>) -> Vec<u8> {
    pages.flat_map(|page| page_hash(site, page).to_le_bytes()).collect()
}

/// Replaces each of these ascending positions by its distance from the one before.
fn distances(mut positions: Vec<u64>) -> Vec<u64> {
    let mut previous = 0;
    for position in &mut positions {
        *position -= std::mem::replace(&mut previous, *position);
    }
    positions
}
