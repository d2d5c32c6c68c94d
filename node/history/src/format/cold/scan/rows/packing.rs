//! Packs the rows of pages that a query only counts.
//!
//! The hashes come from the summary, so the texts of pages are neither read nor copied.

use super::SiteRows;
use crate::format::SegmentError;
use crate::format::cold::numbers::gather;
use crate::format::cold::plan::{NamedField, PageNames};
use crate::format::cold::scan::{ScanOutput, SiteScan};
use crate::format::cold::slice::URL;
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::rows::builder::TextList;
use tidemark_model::data::web::canonical::site_name;
use tidemark_model::pages::publication_time;
use tidemark_model::query::Field;
use tidemark_model::query::partial::{PageList, counted_hash};
use tidemark_model::query::scan::Groups;

/// Temporary bytes for each row.
const SCRATCH_BYTES: usize = 48;

/// Rows that differ only in their pages and times of publication.
struct PageGroup {
    /// The row that stays. Its page is a counted one if any is, because it gets the measures of all.
    row: usize,
    counted_rows: usize,
}

impl SiteScan<'_, '_> {
    /// Moves the pages of the rows into lists, and leaves one row of each group.
    pub(in crate::format::cold::scan) fn pack_pages(
        &mut self,
        output: &mut ScanOutput<'_>,
    ) -> Result<(), SegmentError> {
        let plan = self.plan;
        let _scratch = plan.allowed(plan.allowance.reserve(self.state.rows.starts.len() * SCRATCH_BYTES))?;
        let site = site_name(self.site);
        let hashes = self.counted_hashes(&site)?;
        for (column, pending) in self.state.rows.measures() {
            column.finish(pending);
        }
        if !plan.request.sought_pages.is_empty() {
            self.state.rows.keep_sought_pages(&hashes);
            return Ok(());
        }
        let fields: Vec<&NamedField> = plan.fields.iter().filter(|named| named.is_grouped).collect();
        let texts = fields.iter().map(|named| self.texts(named.field)).collect::<Result<Vec<_>, _>>()?;
        let published_at = fields.iter().position(|named| named.is_publication());
        // The first field is the URL.
        let others: Vec<usize> = (1..fields.len()).filter(|&at| Some(at) != published_at).collect();

        let rows = &mut self.state.rows;
        // Plain lookups overlap their cache misses, which those between the writes to many lists do not.
        let hashes = gather(&hashes, &rows.keys[0]);
        let times = published_at.map(|at| parse_times(&texts[at], &rows.keys[at])).unwrap_or_default();
        let has_views = rows.have_views();
        let (groups, group_by_row) = rows.group_pages(&others, &has_views);
        let lists = &mut output.rows.page_lists;
        let first_list = lists.len();
        for group in &groups {
            let mut values = vec![(Field::Site, site.to_string())];
            for &at in &others {
                values.push((fields[at].name.clone(), texts[at].text(rows.keys[at][group.row]).to_owned()));
            }
            let list = PageList::new(rows.starts[group.row], values, group.counted_rows);
            plan.allowed(output.frames_memory.add(list.bytes()))?;
            lists.push(list);
        }
        for (row, (&group, &page)) in group_by_row.iter().zip(&rows.keys[0]).enumerate() {
            // The empty URL is not a page.
            if page == 0 || !has_views[row] {
                continue;
            }
            let published = times.get(row).copied().unwrap_or(PageList::UNPUBLISHED);
            lists[first_list + group as usize].push(hashes[row], published);
        }
        rows.merge_groups(&groups, &group_by_row);
        Ok(())
    }

    /// Returns a hash for each text of the URL.
    pub(in crate::format::cold::scan) fn counted_hashes(
        &mut self,
        site: &str,
    ) -> Result<Vec<u64>, SegmentError> {
        let pages = self.texts(URL)?;
        let mut hashes: Vec<u64> = match &self.section.index.summary {
            Some(summary) if self.section_plan.names == PageNames::Salted => {
                let stored = self.section.page_hashes(summary)?;
                stored.as_chunks().0.iter().map(|&hash| u64::from_le_bytes(hash)).collect()
            }
            _ => vec![0; pages.text_count()],
        };
        for (at, page) in pages.iter() {
            hashes[at as usize] = counted_hash(site, page);
        }
        Ok(hashes)
    }
}

/// Returns the [minute](PageList::minute) of each row's text. The texts are read in their own order, which is several times as fast as that of the rows.
fn parse_times(texts: &impl TextList, rows: &[u32]) -> Vec<i32> {
    let mut minutes = vec![PageList::UNPUBLISHED; texts.text_count()];
    for &text in rows {
        minutes[text as usize] = 0;
    }
    for (at, minute) in (0..).zip(&mut minutes).filter(|(_, minute)| **minute == 0) {
        *minute = PageList::minute(publication_time(texts.text(at)));
    }
    gather(&minutes, rows)
}

impl SiteRows<'_> {
    /// Drops the rows of all other pages, given the hash of each.
    fn keep_sought_pages(&mut self, hashes: &[u64]) {
        let sought = &self.plan.request.sought_pages;
        let rows = (0..)
            .zip(&self.keys[0])
            .filter(|&(_, &page)| sought.binary_search(&hashes[page as usize]).is_ok());
        let kept: Vec<u32> = rows.map(|(row, _)| row).collect();
        self.starts = kept.iter().map(|&row| self.starts[row as usize]).collect();
        for keys in &mut self.keys {
            *keys = gather(keys, &kept);
        }
        for column in &mut self.measures {
            *column = column.pick(&kept);
        }
    }

    /// Files and errors have rows too. The first measure stands for views.
    fn have_views(&self) -> Vec<bool> {
        match &self.measures[0] {
            MeasureColumn::Integers(views) => views.iter().map(|&views| views > 0).collect(),
            column => (0..self.starts.len()).map(|row| column.number(row) > 0).collect(),
        }
    }

    /// Groups the rows by their spans and the keys at these positions. Also returns the group of each row.
    fn group_pages(&self, keys: &[usize], has_views: &[bool]) -> (Vec<PageGroup>, Vec<u32>) {
        let mut spans = Vec::with_capacity(self.starts.len());
        for run in self.starts.chunk_by(|a, b| a == b) {
            spans.resize(spans.len() + run.len(), self.plan.span_of(run[0]).unwrap_or(0) as u32);
        }
        let mut splitting = Groups::new(spans.len());
        for ids in keys.iter().map(|&at| &self.keys[at]).chain([&spans]) {
            splitting.split(ids, ids.iter().copied().max().map_or(0, |last| last as usize + 1));
        }
        let mut count = 0;
        let group_by_row = splitting.rows(|_| {
            count += 1;
            count - 1
        });
        // Groups are numbered by their first rows.
        let mut groups = Vec::new();
        for (row, &group) in group_by_row.iter().enumerate() {
            if group as usize == groups.len() {
                groups.push(PageGroup { row, counted_rows: 0 });
            }
            if has_views[row] {
                let group = &mut groups[group as usize];
                group.row = row;
                group.counted_rows += 1;
            }
        }
        (groups, group_by_row)
    }

    fn merge_groups(&mut self, groups: &[PageGroup], group_by_row: &[u32]) {
        let plan = self.plan;
        self.starts = groups.iter().map(|group| self.starts[group.row]).collect();
        for keys in &mut self.keys {
            *keys = groups.iter().map(|group| keys[group.row]).collect();
        }
        for ((column, pending), measure) in
            self.measures.iter_mut().zip(&mut self.pending).zip(plan.definitions())
        {
            let by_page = std::mem::replace(column, MeasureColumn::new(&measure.aggregate));
            column.resize(groups.len());
            column.merge_rows_deferred(&by_page, group_by_row, pending);
        }
    }
}
