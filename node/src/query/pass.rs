//! The passes of a query, and the scan that each stands for.

use super::query_context::QueryContext;
use crate::shard::ShardView;
use std::sync::Arc;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::query::Query;
use tidemark_model::query::partial::Partial;
use tidemark_model::query::scan::{RowScan, ScanKind, ScanResult, TooManyUrls, UrlSums, order_query};

/// Pass over memory, journal and history.
#[derive(Clone, Debug)]
pub(super) enum ReadPass {
    /// All rows with all measures.
    Everything,
    /// Sums that rank URLs.
    UrlSums(Arc<UrlSums>),
    /// All measures of these rows.
    Winners(Arc<Partial>),
    /// The same for a partial that gains events later. No step is cut to its first rows.
    Live,
    /// The same without `active` and `reading`, for a partial that has their window.
    LiveRange,
}

impl ReadPass {
    pub(super) fn without_results(&self, allowance: &Allowance) -> Self {
        match self {
            Self::UrlSums(_) => Self::UrlSums(Arc::new(UrlSums::within(allowance))),
            Self::Everything | Self::Live | Self::LiveRange | Self::Winners(_) => self.clone(),
        }
    }

    /// Scans frames. Each is dropped before the next one is taken, because it may be a copy.
    pub(super) fn scan(
        &self,
        frames: impl IntoIterator<Item = Arc<Frame>>,
        ctx: &QueryContext,
    ) -> ScanResult {
        let mut scan = self.start(ctx);
        for frame in frames.into_iter().take_while(|_| !ctx.job.allowance.is_stopped()) {
            match &mut scan {
                PassScan::Rows(rows) => rows.add(&[&frame]),
                PassScan::Sums(sums, facts) => facts.merge(&sums.add(&[&frame], &ctx.query)),
            }
        }
        scan.finish()
    }

    fn start<'a>(&'a self, ctx: &'a QueryContext) -> PassScan<'a> {
        PassScan::Rows(ctx.scan(match self {
            Self::UrlSums(sums) => return PassScan::Sums(sums, ctx.empty_result()),
            Self::Everything | Self::Live => ScanKind::All,
            Self::LiveRange => ScanKind::WithoutActive,
            Self::Winners(winners) => ScanKind::Winners(winners),
        }))
    }

    /// Checks whether the read can still succeed.
    pub(super) fn check(&self) -> Result<(), TooManyUrls> {
        match self {
            Self::UrlSums(sums) => sums.check(),
            Self::Everything | Self::Live | Self::LiveRange | Self::Winners(_) => Ok(()),
        }
    }
}

enum PassScan<'a> {
    Rows(RowScan<'a>),
    /// The result has only facts.
    Sums(&'a UrlSums, ScanResult),
}

impl PassScan<'_> {
    fn finish(self) -> ScanResult {
        match self {
            Self::Rows(rows) => rows.finish(),
            Self::Sums(_, facts) => facts,
        }
    }
}

/// Scan of the open buckets of some shards.
pub(super) struct OpenScan<'a> {
    pass: &'a ReadPass,
    ctx: &'a QueryContext,
    open: Option<PassScan<'a>>,
    active_gaps: Vec<String>,
    order_query: Option<Query>,
}

impl<'a> OpenScan<'a> {
    pub(super) fn new(pass: &'a ReadPass, ctx: &'a QueryContext) -> Self {
        Self { pass, ctx, open: None, active_gaps: Vec::new(), order_query: None }
    }

    /// Scans the open buckets of a view, and drops them from it.
    pub(super) fn add(&mut self, view: &mut ShardView) {
        self.active_gaps.extend(view.active_gap.take());
        let frames = std::mem::take(&mut view.open);
        self.add_frames(&frames.iter().map(Arc::as_ref).collect::<Vec<&Frame>>());
    }

    fn add_frames(&mut self, open: &[&Frame]) {
        if open.is_empty() {
            return;
        }
        let Self { pass, ctx, .. } = *self;
        match self.open.get_or_insert_with(|| pass.start(ctx)) {
            PassScan::Rows(rows) => rows.add(open),
            PassScan::Sums(sums, facts) => {
                // Rows count a visitor once, so they give closer bounds than sums of events.
                let order = self.order_query.get_or_insert_with(|| order_query(&ctx.query));
                let mut rows = RowScan::new(ScanKind::All, order, &ctx.job.allowance);
                rows.add(open);
                let rows = rows.finish();
                facts.merge(&if rows.partial.is_over_limit() {
                    sums.add(open, &ctx.query)
                } else {
                    sums.add_scanned(&rows, &ctx.query)
                });
            }
        }
    }

    /// Returns `None` if there was nothing to read.
    pub(super) fn finish(self) -> Option<ScanResult> {
        let mut open = self.open.map(PassScan::finish);
        for gap in self.active_gaps {
            open.get_or_insert_with(|| self.ctx.empty_result()).partial.facts.note_unreadable(gap);
        }
        open
    }
}
