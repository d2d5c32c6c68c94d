//! A scan that takes frames one after another, within an allowance.

use super::lists::ListTargets;
use super::part::{Part, Period, note_facts, parts_of};
use super::readers;
use super::result::ScanResult;
use super::rows::SiteScan;
use super::selection::{candidates, passing, without_hidden};
use crate::data::allowance::{Allowance, Stopped};
use crate::data::blocks::hot_keys::salted_urls;
use crate::data::frames::active::first_interval;
use crate::data::frames::frame::{Frame, SiteRows};
use crate::data::frames::measure::unique::PendingHashes;
use crate::data::frames::measure::{MeasureColumn, TargetRows};
use crate::query::partial::{GrowthLog, Partial};
use crate::query::{Field, Query};
use std::borrow::Cow;

/// Rows of a site that are grouped together. Each group is looked up in the partial once for all of them.
const ROWS_AT_ONCE: usize = 1 << 18;
/// Temporary bytes for each of these rows: at least, and for each group of the query.
const SCRATCH_BYTES: usize = 16;
const SCRATCH_BYTES_PER_GROUP: usize = 8;

/// Rows and measures that a scan reads.
#[derive(Clone, Copy, Debug)]
pub enum ScanKind<'a> {
    /// All rows and measures.
    All,
    /// Everything but `active`, which changes with time.
    WithoutActive,
    /// Only `active`.
    Active,
    /// All measures of these rows. Of the facts it counts only the scanned rows.
    Winners(&'a Partial),
}

/// Scan in progress. If its allowance stops it, its result is [over the limit](Partial::is_over_limit).
#[derive(Debug)]
pub struct RowScan<'a> {
    kind: ScanKind<'a>,
    pub(super) query: &'a Query,
    pub(crate) allowance: &'a Allowance,
    scanned: ScanResult,
    /// By measure of the partial.
    pending: Vec<PendingHashes>,
    /// Takes the measures in place of the partial.
    log: Option<GrowthLog<'a>>,
}

impl<'a> RowScan<'a> {
    /// Starts a scan.
    pub fn new(kind: ScanKind<'a>, query: &'a Query, allowance: &'a Allowance) -> Self {
        let mut scanned = ScanResult::within(query, allowance);
        if let ScanKind::Winners(winners) = kind
            && let Ok(rows) = winners.with_fixed_rows(query.empty_columns(), allowance)
        {
            scanned.partial = rows;
        }
        Self { kind, query, allowance, pending: scanned.partial.pending_hashes(), scanned, log: None }
    }

    /// Reads frames, of any shards.
    pub fn add(&mut self, frames: &[&Frame]) {
        for part in parts_of(frames, self.query) {
            let is_wanted = match self.kind {
                ScanKind::All | ScanKind::Winners(_) => true,
                ScanKind::WithoutActive => part.period != Period::Active,
                ScanKind::Active => part.period == Period::Active,
            };
            if is_wanted && self.add_part(&part).is_err() {
                return;
            }
        }
    }

    /// Returns the result.
    pub fn finish(mut self) -> ScanResult {
        self.scanned.partial.finish(self.pending);
        self.scanned
    }

    /// Reads frames into the rows, readers and facts of an earlier result. The other measures go to the log.
    pub(crate) fn grow(mut self, rows: &mut Partial, frames: &[&Frame], log: GrowthLog<'a>) {
        log.growth.measures = std::mem::take(&mut self.scanned.partial.measures);
        self.log = Some(log);
        std::mem::swap(&mut self.scanned.partial, rows);
        self.add(frames);
        std::mem::swap(&mut self.scanned.partial, rows);
        rows.fit_measures();
        let gains = self.log.iter_mut().flat_map(|log| log.growth.measures.iter_mut());
        for (column, pending) in gains.zip(&mut self.pending) {
            column.finish(pending);
        }
    }

    fn add_part(&mut self, part: &Part<'_>) -> Result<(), Stopped> {
        let query = self.query;
        for site in part.sites(query) {
            self.check()?;
            let out = &mut self.scanned.partial;
            if query.group_by.contains(&Field::Url) {
                out.salted_urls.extend(salted_urls(site.urls()).map(str::to_owned));
            }
            if part.period == Period::Active && readers::can_leave(query) {
                let _scratch = self.allowance.reserve(site.len() * readers::SCRATCH_BYTES)?;
                readers::note_leaving(&without_hidden(part, Cow::Borrowed(site), query), query, out)?;
            }
            let site = candidates(part, site, query, Some(out), self.allowance);
            for first in (0..site.len()).step_by(ROWS_AT_ONCE) {
                self.add_rows(part, site.slice(first..site.len().min(first + ROWS_AT_ONCE)))?;
            }
        }
        if !matches!(self.kind, ScanKind::Winners(_)) {
            note_facts(part, query, &mut self.scanned);
        } else if !part.has_noted_facts {
            let rows: usize = part.sites(query).iter().map(SiteRows::len).sum();
            self.scanned.partial.facts.rows_scanned += rows as u64;
        }
        Ok(())
    }

    fn add_rows(&mut self, part: &Part<'_>, site: Cow<'_, SiteRows<'_>>) -> Result<(), Stopped> {
        let query = self.query;
        let row_bytes = SCRATCH_BYTES + SCRATCH_BYTES_PER_GROUP * query.group_by.len();
        let _scratch = self.allowance.reserve(site.len() * row_bytes)?;
        let site = &*passing(part, site, query, self.allowance);
        if !site.has_rows() {
            return Ok(());
        }
        let scan = SiteScan::new(site, query, part.day(query));
        let out = &mut self.scanned.partial;
        if part.has_one_target(query) {
            let target = scan.out_row(part.step, 0, &[], out);
            self.merge(part, site, TargetRows::All(target))
        } else if query.group_by.iter().any(|field| field.list().is_some()) {
            let (mut lists, targets) = ListTargets::new(&scan, part.step, out);
            self.merge(part, site, TargetRows::Each(&targets))?;
            while let Some(pairs) = lists.next_pairs(&mut self.scanned.partial) {
                self.merge(part, &site.pick(&pairs.rows), TargetRows::Each(&pairs.targets))?;
            }
            Ok(())
        } else {
            let targets = scan.rows(|url, ids| scan.out_row(part.step, url, ids, out));
            self.merge(part, site, TargetRows::Each(&targets))
        }
    }

    /// Merges the measures of a site's rows into rows of the partial.
    fn merge(
        &mut self,
        part: &Part<'_>,
        site: &SiteRows<'_>,
        targets: TargetRows<'_>,
    ) -> Result<(), Stopped> {
        let query = self.query;
        let offset = if part.period == Period::Then { query.columns.len() } else { 0 };
        self.scanned.partial.fit_measures();
        let positions;
        let cells = match (&mut self.log, targets) {
            (None, _) => targets,
            (Some(log), TargetRows::All(row)) => TargetRows::All(log.growth.positions(&[row])[0]),
            (Some(log), TargetRows::Each(rows)) => {
                positions = log.growth.positions(rows);
                TargetRows::Each(&positions)
            }
        };
        for (at, column) in (offset..).zip(&query.columns) {
            self.check()?;
            if !part.feeds(column) {
                continue;
            }
            if let (true, TargetRows::Each(rows)) = (column.counts_readers(), targets) {
                let _scratch = self.allowance.reserve(site.len() * readers::SCRATCH_BYTES)?;
                readers::place(site, rows, &mut self.scanned.partial)?;
                continue;
            }
            let (out, visitors) = match &mut self.log {
                Some(log) => (&mut log.growth.measures[at], log.visitors.as_deref_mut()),
                None => (&mut self.scanned.partial.measures[at], None),
            };
            let pending = &mut self.pending[at];
            if part.period == Period::Active {
                if let (TargetRows::Each(rows), MeasureColumn::Uniques(sets)) = (cells, out) {
                    site.merge_active(first_interval(part.frame.start(), query.as_of), rows, (sets, pending));
                }
                if let (TargetRows::Each(rows), Some(visitors)) = (targets, visitors) {
                    pending.memory().track(visitors, |all| all.bytes(), |all| all.add(site, rows));
                }
            } else if let Some(definition) = query.definition(column) {
                site.merge_measure(definition, cells, (out, pending));
            }
        }
        Ok(())
    }

    /// A partial with too many rows is refused, so further work is in vain.
    fn check(&self) -> Result<(), Stopped> {
        if self.scanned.partial.is_over_limit() { Err(Stopped) } else { self.allowance.check() }
    }
}

#[cfg(test)]
mod tests {
    use super::super::scan_all;
    use super::super::test_frames::{frame, now, query};
    use super::*;
    use tidemark_proto::v1;

    #[test]
    fn one_row_past_a_step_counts_with_its_own_filter() {
        let mut rows = vec![("/b", 8, 1); ROWS_AT_ONCE];
        rows[0] = ("/other", 9, 1);
        rows.push(("/a", 7, 5));
        let frame = frame(&rows);
        let filter =
            v1::Filter { dimension: "url".into(), not_prefix: Some("/o".into()), ..Default::default() };
        let wire = v1::Query { filters: vec![filter], ..query(5).to_wire() };
        let query = Query::parse(&wire, &frame.schema, now()).unwrap();
        let partial = scan_all(&[&frame], &query).partial;
        let views: Vec<_> = partial.url_numbers().map(|(_, _, url, views)| (url, views)).collect();
        assert_eq!(views, [("/b", ROWS_AT_ONCE as u64 - 1), ("/a", 5)]);
    }
}
