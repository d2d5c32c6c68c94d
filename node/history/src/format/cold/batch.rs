//! Requests that read a cold table together: each chunk is fetched and decoded once, and each condition is evaluated once.
//!
//! Owns: their byte ranges, and the order of their work: site by site, and slice by slice.
//! Does not own: the chunks of one request (`chunks`), its rows (`scan`), fetching (the caller).

use super::footer::{Chunk, ColdFooter, SectionIndex};
use super::plan::ColdPlan;
use super::request::ColdRequest;
use super::scan::{ColdRows, ScanOutput, ScanState, SharedSection};
use crate::format::{FetchedRanges, SegmentError, merge_ranges};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::allowance::Allowance;

/// Plans of some requests for one table.
#[derive(Debug)]
pub struct ColdBatch {
    footer: ColdFooter,
    plans: Vec<ColdPlan>,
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
        Self { footer: footer.clone(), plans, located, allowance: allowance.clone() }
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
        for site in self.sites() {
            let mut section = SharedSection::open(&self.footer, site, &parts, &self.allowance)?;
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
        for site in self.sites() {
            let mut section = SharedSection::open(&self.footer, site, &parts, &self.allowance)?;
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

    /// Returns the positions of the sites of all requests.
    fn sites(&self) -> BTreeSet<usize> {
        self.plans.iter().flat_map(|plan| plan.sites.iter().copied()).collect()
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
        for site in self.sites() {
            let section = self.footer.section(site);
            if !self.footer.has_index(site) {
                ranges.push(section);
                continue;
            }
            let index = SectionIndex::decode(&self.footer.site(site).index, &section, self.footer.schema());
            let index = index.map_err(|error| error.unreadable(self.footer.path()))?;
            for chunk in self.plans_for(site).flat_map(|(_, plan)| chunks(plan, site, &index)) {
                ranges.extend(index.place(chunk).map(|(range, _)| range.clone()));
            }
        }
        ranges.retain(|range| !self.located.has(range));
        Ok(merge_ranges(ranges))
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
