//! A cold table as a source of a pass.

use super::{Reading, count_rows, order_measure};
use crate::query::part_readers::{PartReaders, digest};
use crate::query::pass::ReadPass;
use crate::query::plan::first_pages_for_days;
use crate::query::query_context::QueryContext;
use crate::query::segment_selection::SelectedCold;
use crate::query::shared_reads::{ColdTicket, FileRows};
use std::sync::Arc;
use tidemark_history::day::DayStart;
use tidemark_history::format::cold::{ColdRequest, ColdRows, Purpose};
use tidemark_history::reader::{ReadError, ShardSet};
use tidemark_model::data::allowance::Stopped;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::query::partial::Partial;
use tidemark_model::query::scan::ScanResult;
use tidemark_proto::v1;
use tidemark_server::explain::Step;

/// Requests of a pass. Each is made when its table is read, because filters and lists of pages can have megabytes.
pub(in crate::query) struct ColdRequests {
    pub(super) ctx: Arc<QueryContext>,
    /// The same for scanning the rows of a table, which has left out the hidden events itself.
    pub(super) for_rows: Arc<QueryContext>,
    pub(super) pass: ReadPass,
    /// Not set if the pass reads all shards.
    pub(super) shards: Option<ShardSet>,
    pub(super) shard_count: ShardCount,
    pub(super) first_pages: Option<usize>,
}

impl ColdRequests {
    fn is_read_once(&self, table: &v1::Segment) -> bool {
        self.shards.is_some() && self.ctx.part_readers.shard(table, self.shard_count).is_some()
    }

    fn has_shard(&self, shard: ShardId) -> bool {
        self.shards.as_ref().is_none_or(|own| own.contains(shard))
    }

    /// Returns false if the node of another shard reads this part.
    pub(super) fn includes(&self, table: &v1::Segment) -> bool {
        self.ctx.part_readers.shard(table, self.shard_count).is_none_or(|shard| self.has_shard(shard))
    }

    /// Returns a number that all nodes have in common if their rows add up to the answer.
    pub(super) fn digest(&self, files: &[SelectedCold], rows: &Partial) -> u64 {
        // The one reader may have dropped a URL that is among the first with these rows.
        let has_stray_rows = matches!(self.ctx.part_readers, PartReaders::One(shard) if !self.has_shard(shard))
            && (rows.facts.rows_scanned > 0 || !rows.is_empty());
        let once = files.iter().filter(|file| self.is_read_once(&file.segment));
        once.map(|file| digest(file, &self.ctx.query)).fold(has_stray_rows.into(), u64::wrapping_add)
    }

    pub(in crate::query) fn for_file(
        &self,
        SelectedCold { segment, days, times }: &SelectedCold,
    ) -> ColdRequest {
        let query = &self.ctx.query;
        let mut request = ColdRequest::of_query(query, days);
        request.limit_to(times);
        request.shards = self.shards.clone().filter(|_| !self.is_read_once(segment));
        request.shares_totals = request.shards.is_some() && self.ctx.shares_totals;
        match &self.pass {
            ReadPass::Everything | ReadPass::Live | ReadPass::LiveRange => {}
            ReadPass::UrlSums(_) => {
                request.purpose = Purpose::Rank;
                request.first_pages =
                    self.first_pages.map(|most| first_pages_for_days(most, days.len(), query));
                request.measures.retain(|measure| measure.name == order_measure(query));
            }
            ReadPass::Winners(winners) => request.pages = winners.page_names(query),
        }
        if let Some(pages) = request.pages.as_ref().filter(|_| query.group_by.len() == 1) {
            request.joined.take_if(|joined| !pages.iter().any(|page| joined.joins(page)));
        }
        request
    }
}

impl Reading<'_> {
    pub(super) async fn read_cold(
        &self,
        file: &SelectedCold,
        ticket: Option<ColdTicket>,
        days: &[DayStart],
    ) -> Result<Vec<ScanResult>, ReadError> {
        let executor = self.executor;
        let shared = self.ctx.participant.cold_rows(executor, &file.segment, ticket).await;
        let FileRows { rows, reader: _keeps_rows_reserved } = match shared {
            Some(shared) => shared,
            None => {
                let reader = Arc::new(executor.reader(&self.ctx.job));
                let rows = reader.cold_rows(&file.segment, self.cold_requests.for_file(file)).await;
                FileRows { rows, reader }
            }
        };
        let rows = rows?;
        if let ReadPass::UrlSums(sums) = &self.pass {
            sums.note_salted_urls(&rows.salted_urls);
            for (&start, &most) in &rows.left_out {
                sums.note_left_out(&rows.frames, start, most, &self.ctx.query);
            }
        }

        let ctx = Arc::clone(&self.cold_requests.for_rows);
        let pass = self.pass.clone();
        let days = days.to_vec();
        // A ranking may wait for the sums that other tables are adding to.
        let bytes = if matches!(pass, ReadPass::UrlSums(_)) { usize::MAX } else { rows.heap_bytes() };
        let scan = self
            .ctx
            .job
            .run_sized(bytes, move || (scan_by_day(&rows, &days, &ctx, &pass), rows.facts.clone()));
        let (scans, mut facts) = scan.await.map_err(|_| Stopped)?;
        if self.cold_requests.is_read_once(&file.segment) {
            facts.history_digest = 0;
        }
        let mut scans: Vec<ScanResult> = scans.into_iter().map(count_rows).collect();
        if let Some(last) = scans.last_mut() {
            last.partial.facts.merge(&facts);
        }
        let step = Step::current();
        for section in facts.from_tables.iter().filter(|_| step.is_recorded()) {
            step.count(&format!("from {section}"), 1);
        }
        Ok(scans)
    }
}

/// Returns a scan for each of these days, with the rows from that day up to the next one.
fn scan_by_day(rows: &ColdRows, days: &[DayStart], ctx: &QueryContext, pass: &ReadPass) -> Vec<ScanResult> {
    let mut rest = rows.frames.as_slice();
    let mut scans = Vec::new();
    for next in days.iter().skip(1).map(Some).chain([None]) {
        let count = rest.partition_point(|frame| next.is_none_or(|&next| DayStart::of(frame.start()) < next));
        let (frames, later) = rest.split_at(count);
        rest = later;
        let mut scanned = pass.scan(frames.iter().cloned(), ctx);
        scanned.partial.note_salted_urls(&rows.salted_urls, &ctx.query);
        scans.push(scanned);
    }
    assert!(
        rows.page_lists.is_empty() || scans.len() == 1,
        "a query that packs pages reads a table as one piece"
    );
    if let [whole] = &mut scans[..] {
        whole.partial.add_page_lists(&rows.page_lists, &ctx.query);
    }
    scans
}
