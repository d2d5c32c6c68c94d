//! The passes of a query, and the scan that each stands for.
//!
//! Owns: scanning frames and views of shards for a pass, on one thread.
//! Does not own: the choice of passes (`plan`), their sources (`read`, `memory`).

use super::query_context::{OpenPositions, QueryContext};
use crate::shard::ShardView;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::frame::Frame;
use tidemark_model::data::sharding::ShardId;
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
    /// Everything, with `active` apart, for a query that is repeated while open buckets grow. Of shards with a position, it reads only the
    /// events after that.
    Live(Arc<BTreeMap<ShardId, Arc<OpenPositions>>>),
}

impl ReadPass {
    pub(super) fn without_results(&self, allowance: &Allowance) -> Self {
        match self {
            Self::UrlSums(_) => Self::UrlSums(Arc::new(UrlSums::within(allowance))),
            Self::Everything | Self::Live(_) | Self::Winners(_) => self.clone(),
        }
    }

    /// Returns whether the query is repeated while open buckets grow.
    pub(super) fn goes_on(&self) -> bool {
        matches!(self, Self::Live(_))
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
                PassScan::Sums(sums, facts) => {
                    facts.merge(&sums.add(&[&frame], &ctx.query, &ctx.scan_context))
                }
            }
        }
        scan.finish()
    }

    fn start<'a>(&'a self, ctx: &'a QueryContext) -> PassScan<'a> {
        PassScan::Rows(ctx.scan(match self {
            Self::UrlSums(sums) => return PassScan::Sums(sums, ctx.empty_result()),
            Self::Everything => ScanKind::All,
            Self::Winners(winners) => ScanKind::Winners(winners),
            Self::Live(_) => ScanKind::WithoutActive,
        }))
    }

    /// Checks whether the read can still succeed.
    pub(super) fn check(&self) -> Result<(), TooManyUrls> {
        match self {
            Self::UrlSums(sums) => sums.check(),
            Self::Everything | Self::Live(_) | Self::Winners(_) => Ok(()),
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
    active: Option<RowScan<'a>>,
    active_gaps: Vec<String>,
    order_query: Option<Query>,
}

/// Results of an [`OpenScan`].
pub(super) struct OpenResults {
    /// Not set if there was nothing to read.
    pub(super) open: Option<ScanResult>,
    /// Visitors of the last five minutes, if the query is repeated.
    pub(super) active: Option<ScanResult>,
}

impl<'a> OpenScan<'a> {
    pub(super) fn new(pass: &'a ReadPass, ctx: &'a QueryContext) -> Self {
        let active =
            (pass.goes_on() && ctx.query.active_from().is_some()).then(|| ctx.scan(ScanKind::Active));
        Self { pass, ctx, open: None, active, active_gaps: Vec::new(), order_query: None }
    }

    /// Scans the open buckets of a view, and drops them from it.
    pub(super) fn add(&mut self, shard: ShardId, view: &mut ShardView) {
        let Self { pass, ctx, .. } = *self;
        let frames = std::mem::take(&mut view.open);
        let open = refs(&frames);
        self.active_gaps.extend(view.active_gap.take());
        let ReadPass::Live(positions) = pass else { return self.add_whole(&open) };
        match positions.get(&shard) {
            Some(previous) if !self.add_changes(&open, previous) => return,
            Some(_) => {}
            None => self.add_whole(&open),
        }
        let positions = open.iter().map(|bucket| (bucket.start(), bucket.position(ctx.query.site.only())));
        view.positions = Some(Arc::new(positions.collect()));
        if let Some(active) = &mut self.active {
            active.add(&refs(&view.closed));
            active.add(&open);
        }
    }

    fn add_whole(&mut self, open: &[&Frame]) {
        if open.is_empty() {
            return;
        }
        let Self { pass, ctx, .. } = *self;
        match self.open.get_or_insert_with(|| pass.start(ctx)) {
            PassScan::Rows(rows) => rows.add(open),
            PassScan::Sums(sums, facts) => {
                // Rows count a visitor once, so they give closer bounds than sums of events.
                let order = self.order_query.get_or_insert_with(|| order_query(&ctx.query));
                let mut rows = RowScan::new(ScanKind::All, order, &ctx.scan_context, &ctx.job.allowance);
                rows.add(open);
                let rows = rows.finish();
                facts.merge(&if rows.partial.is_over_limit() {
                    sums.add(open, &ctx.query, &ctx.scan_context)
                } else {
                    sums.add_scanned(&rows, &ctx.query)
                });
            }
        }
    }

    /// Scans the events after the positions. Returns false if everything must be read again.
    fn add_changes(&mut self, open: &[&Frame], positions: &OpenPositions) -> bool {
        let Self { pass, ctx, .. } = *self;
        let PassScan::Rows(rows) = self.open.get_or_insert_with(|| pass.start(ctx)) else { return false };
        positions.len() == open.len()
            && open.iter().all(|bucket| {
                positions.get(&bucket.start()).and_then(|at| rows.add_changes(bucket, at)).is_some()
            })
    }

    pub(super) fn finish(self) -> OpenResults {
        let mut open = self.open.map(PassScan::finish);
        let mut active = self.active.map(RowScan::finish);
        let with_active = if active.is_some() { &mut active } else { &mut open };
        for gap in self.active_gaps {
            with_active.get_or_insert_with(|| self.ctx.empty_result()).partial.facts.note_unreadable(gap);
        }
        OpenResults { open, active }
    }
}

fn refs(frames: &[Arc<Frame>]) -> Vec<&Frame> {
    frames.iter().map(Arc::as_ref).collect()
}
