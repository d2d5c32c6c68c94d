//! Merges the pieces of an answer day by day.

use super::QueryRefused;
use super::pass::ReadPass;
use crate::query::query_context::QueryContext;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_history::day::DayStart;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::partial::TooManyRows;
use tidemark_model::query::scan::ScanResult;

/// Merged pieces by day, and the merged complete days.
pub(super) struct DayMerger {
    ctx: Arc<QueryContext>,
    days: BTreeMap<DayStart, (usize, ScanResult)>,
    keeps_all_rows: bool,
    all: ScanResult,
}

impl DayMerger {
    pub(super) fn new(ctx: &Arc<QueryContext>, pass: &ReadPass) -> Self {
        let all = ctx.empty_result();
        Self {
            ctx: Arc::clone(ctx),
            days: BTreeMap::new(),
            keeps_all_rows: matches!(pass, ReadPass::Live | ReadPass::LiveRange),
            all,
        }
    }

    /// Announces a piece for each of these days. All pieces must be announced before the first one is added.
    pub(super) fn expect_pieces(&mut self, days: &[DayStart]) {
        for &day in days {
            self.days.entry(day).or_insert_with(|| (0, self.ctx.empty_result())).0 += 1;
        }
    }

    pub(super) async fn add(mut self, pieces: Vec<(DayStart, ScanResult)>) -> Result<Self, QueryRefused> {
        let ctx = Arc::clone(&self.ctx);
        // A piece can complete its day, and then all rows so far may be visited.
        let mut bytes = self.all.partial.len() * size_of::<u32>();
        for (day, piece) in &pieces {
            bytes += piece.partial.counted_bytes();
            bytes += self.days.get(day).map_or(0, |(_, scanned)| scanned.partial.counted_bytes());
        }
        let merged = ctx.job.run_sized(bytes, move || {
            for (day, piece) in pieces {
                self.merge(day, piece);
            }
            self
        });
        merged.await
    }

    /// Checks the row limit of a node. Reading further pieces cannot reduce the number of rows.
    ///
    /// # Errors
    /// If there are more rows than a node may hold.
    pub(super) fn check(&self) -> Result<(), QueryRefused> {
        let mut partials = self.days.values().map(|(_, of_day)| of_day).chain([&self.all]);
        if partials.any(|scanned| scanned.partial.is_over_limit()) { Err(TooManyRows.into()) } else { Ok(()) }
    }

    fn merge(&mut self, day: DayStart, piece: ScanResult) {
        let Some((left, scanned)) = self.days.get_mut(&day) else { return };
        scanned.absorb(piece);
        *left -= 1;
        if *left > 0 || self.ctx.job.allowance.is_stopped() {
            return;
        }
        let Some((_, mut complete)) = self.days.remove(&day) else { return };
        let query = &self.ctx.query;
        if query.has_independent_days() && !self.keeps_all_rows {
            complete.partial.truncate_to_limit(query);
        }
        self.all.absorb(complete);
        if !query.has_independent_days() && !self.keeps_all_rows {
            let unread = self.days.keys().next().map_or(EventTime::MAX, |day| day.time());
            self.all.partial.truncate_finished_steps(unread, query);
        }
    }

    pub(super) fn finish(self) -> ScanResult {
        self.all
    }
}
