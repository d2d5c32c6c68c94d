//! Requests that read a cold table together: each chunk is fetched and decoded once, and each condition is evaluated once.

use super::footer::{Chunk, ColdFooter, SectionIndex};
use super::plan::ColdPlan;
use super::request::ColdRequest;
use super::scan::{ColdRows, ScanOutput, ScanState, SharedSection};
use super::section::SectionReader;
use crate::format::fetched_ranges::{MAX_GAP_BYTES, merge_across};
use crate::format::{FetchedRanges, SegmentError};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use tidemark_model::data::allowance::Allowance;

/// Plans of some requests for one table.
#[derive(Debug)]
pub struct ColdBatch {
    footer: ColdFooter,
    plans: Vec<ColdPlan>,
    /// Positions of the sites of all requests, each with its index from the footer. That of a month lists a thousand chunks.
    sites: BTreeMap<usize, OnceLock<Arc<SectionIndex>>>,
    max_gap: u64,
    /// Bytes that have located the pages. The read needs them again.
    located: FetchedRanges,
    allowance: Allowance,
}

/// Result of a [`ColdBatch`].
#[derive(Debug)]
pub struct BatchRows {
    /// Rows by request.
    pub rows: Vec<ColdRows>,
    /// Size of the decoded chunks, without compression.
    pub decoded_bytes: u64,
}

impl ColdBatch {
    /// Plans requests. Their read reserves its memory from the allowance, which can also stop it.
    pub fn new(footer: &ColdFooter, requests: &[Arc<ColdRequest>], allowance: &Allowance) -> Self {
        let plans = requests.iter().map(|request| footer.plan(Arc::clone(request)).within(allowance.clone()));
        Self::from_plans(footer, plans.collect(), allowance)
    }

    fn from_plans(footer: &ColdFooter, plans: Vec<ColdPlan>, allowance: &Allowance) -> Self {
        let located = FetchedRanges::of_parts(footer.path(), []);
        let sites = plans.iter().flat_map(|plan| &plan.sites).map(|&site| (site, OnceLock::new())).collect();
        Self {
            footer: footer.clone(),
            plans,
            sites,
            max_gap: MAX_GAP_BYTES,
            located,
            allowance: allowance.clone(),
        }
    }

    /// Returns a batch that merges ranges only if at most this many bytes lie between them.
    #[must_use]
    pub fn with_max_gap(self, max_gap: u64) -> Self {
        Self { max_gap, ..self }
    }

    /// Returns the size of the indexes that [`ranges`](Self::ranges) decodes. Those of small sites are not in the footer.
    pub fn index_bytes(&self) -> usize {
        self.sites.keys().map(|&site| self.footer.site(site).index.len()).sum()
    }

    /// Returns the byte ranges to fetch, ascending. Merges ranges that are close to each other.
    ///
    /// # Errors
    /// If the index of a site is invalid.
    pub fn ranges(&self) -> Result<Vec<Range<u64>>, SegmentError> {
        self.ranges_for(ColdPlan::chunks)
    }

    /// Returns the byte ranges for [`locate_pages`](Self::locate_pages); none if some request does not list its URLs.
    ///
    /// # Errors
    /// If the index of a site is invalid.
    pub fn locating_ranges(&self) -> Result<Vec<Range<u64>>, SegmentError> {
        // The winners of a ranking are pages that most days have.
        if self.plans.iter().any(|plan| plan.request.pages.is_some() || plan.listed_pages().is_none()) {
            return Ok(Vec::new());
        }
        self.ranges_for(|plan, _, index| plan.locating_chunks(index))
    }

    /// Finds the slices that have none of the listed URLs, so that [`ranges`](Self::ranges) leaves out their events, and these bytes.
    ///
    /// # Errors
    /// Like [`read`](Self::read).
    pub fn locate_pages(
        mut self,
        parts: impl IntoIterator<Item = (u64, Bytes)>,
    ) -> Result<Self, SegmentError> {
        let parts = FetchedRanges::of_parts(self.footer.path(), parts);
        let mut skipped = Vec::new();
        for &site in self.sites.keys() {
            let mut section = self.open(site, &parts)?;
            let index = section.index();
            let mut states = self.start(site, &index);
            for (position, slice) in index.slices.iter().enumerate() {
                for (request, state) in &mut states {
                    if section.scan(state).lacks_pages(slice)? {
                        skipped.push((*request, (site, position)));
                    }
                }
            }
        }
        for (request, slice) in skipped {
            self.plans[request].slices_without_pages.insert(slice);
        }
        Ok(Self { located: parts, ..self })
    }

    /// Reads the requested rows from the bytes of [`ranges`](Self::ranges), each with its start.
    ///
    /// # Errors
    /// If these are other ranges, the bytes differ from the committed ones, or they are invalid.
    pub fn read(&self, parts: impl IntoIterator<Item = (u64, Bytes)>) -> Result<BatchRows, SegmentError> {
        let parts = self.located.with_parts(parts);
        let mut outputs: Vec<ScanOutput<'_>> = self.plans.iter().map(ScanOutput::new).collect();
        let mut decoded_bytes = 0;
        for &site in self.sites.keys() {
            let mut section = self.open(site, &parts)?;
            let index = section.index();
            let mut states = self.start(site, &index);
            for (_, state) in &mut states {
                section.scan(state).add_sums()?;
            }
            for (position, slice) in index.slices.iter().enumerate() {
                for (request, state) in &mut states {
                    let lacks_pages = self.plans[*request].slices_without_pages.contains(&(site, position));
                    section.scan(state).add_slice(slice, lacks_pages, &mut outputs[*request])?;
                }
                section.end_slice();
            }
            for (request, mut state) in states {
                section.scan(&mut state).finish(&mut outputs[request])?;
            }
            decoded_bytes += section.decoded_bytes();
        }
        let rows = outputs.into_iter().map(ScanOutput::finish).collect::<Result<_, _>>()?;
        Ok(BatchRows { rows, decoded_bytes })
    }

    /// Returns `None` for a small site, whose section ends with its index.
    fn index(&self, site: usize) -> Result<Option<&Arc<SectionIndex>>, SegmentError> {
        let decoded = &self.sites[&site];
        if decoded.get().is_some() || !self.footer.has_index(site) {
            return Ok(decoded.get());
        }
        let index = self.footer.decode_index(site, &self.footer.site(site).index)?;
        Ok(Some(decoded.get_or_init(|| index)))
    }

    fn open(&self, site: usize, parts: &FetchedRanges) -> Result<SharedSection<'_>, SegmentError> {
        let reader = match self.index(site)? {
            Some(index) => SectionReader::with_index(&self.footer, Arc::clone(index), parts.clone()),
            None => SectionReader::open(&self.footer, site, parts.clone())?,
        };
        Ok(SharedSection::new(&self.footer.site(site).name, reader, &self.allowance))
    }

    /// Returns the plans that read a site, each with the position of its request.
    fn plans_for(&self, site: usize) -> impl Iterator<Item = (usize, &ColdPlan)> {
        self.plans.iter().enumerate().filter(move |(_, plan)| plan.sites.binary_search(&site).is_ok())
    }

    fn start(&self, site: usize, index: &SectionIndex) -> Vec<(usize, ScanState<'_>)> {
        self.plans_for(site).map(|(request, plan)| (request, ScanState::new(plan, index))).collect()
    }

    fn ranges_for(
        &self,
        chunks: fn(&ColdPlan, usize, &SectionIndex) -> BTreeSet<Chunk>,
    ) -> Result<Vec<Range<u64>>, SegmentError> {
        let mut ranges = Vec::new();
        for &site in self.sites.keys() {
            let Some(index) = self.index(site)? else {
                ranges.push(self.footer.section(site));
                continue;
            };
            for chunk in self.plans_for(site).flat_map(|(_, plan)| chunks(plan, site, index)) {
                ranges.extend(index.place(chunk).map(|(range, _)| range.clone()));
            }
        }
        ranges.retain(|range| !self.located.has(range));
        Ok(merge_across(self.max_gap, ranges))
    }
}

impl ColdPlan {
    /// Returns the [ranges](ColdBatch::ranges) of this request alone.
    ///
    /// # Errors
    /// If the index of a site is invalid.
    pub fn ranges(&self) -> Result<Vec<Range<u64>>, SegmentError> {
        self.alone().ranges()
    }

    /// [Reads](ColdBatch::read) this request alone.
    ///
    /// # Errors
    /// If these are other ranges, the bytes differ from the committed ones, or they are invalid.
    pub fn read(&self, parts: impl IntoIterator<Item = (u64, Bytes)>) -> Result<ColdRows, SegmentError> {
        Ok(self.alone().read(parts)?.rows.remove(0))
    }

    fn alone(&self) -> ColdBatch {
        ColdBatch::from_plans(&self.footer, vec![self.clone()], &self.allowance)
    }
}
