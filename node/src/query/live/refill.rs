//! Reads what the state of a live query lacks.

use super::kept::{KeptQuery, Piece, Total};
use super::{Update, cache};
use crate::query::pass::ReadPass;
use crate::query::plan::ranks_each_update;
use crate::query::query_context::QueryContext;
use crate::query::read::{ReadResult, ReadScope};
use crate::query::spans::{ALL_TIME, Span, active_span, overlap};
use crate::query::{NodeAnswer, NodePartial, QueryExecutor, QueryRefused};
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_history::catalog::{DayForm, History};
use tidemark_history::day::DayStart;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::time::{BUCKET_SECONDS, BucketStart, Granularity};
use tidemark_model::query::partial::{Partial, TooManyRows};
use tidemark_model::query::scan::{ScanResult, ranges_of, ranks_urls_by_sums};

const BUCKETS_PER_HOUR: u32 = 3_600 / BUCKET_SECONDS;

pub(super) enum Refill {
    /// The total is complete. The text is the label of the metric.
    Done(Update, &'static str),
    /// Without an answer, the query must be answered like any other.
    NotKept(Option<Box<NodeAnswer>>),
}

impl QueryExecutor {
    pub(super) async fn refill(&self, mut update: Update) -> Result<Refill, QueryRefused> {
        update = self.complete_total(update).await?;
        if update.kept().is_complete() {
            return Ok(Refill::Done(update, "since"));
        }
        let ctx = Arc::clone(&update.ctx);
        if ranks_urls_by_sums(&ctx.query)
            && ranks_each_update(&ctx.query, &self.snapshot(&update.shards, &self.renewed(&ctx)).await)
        {
            update.entry.pause(cache::TOO_LARGE);
            return Ok(Refill::NotKept(None));
        }
        if update.kept().reads_pieces {
            let extent = if update.kept().pieces.is_empty() { "everything" } else { "since" };
            update = self.join_pieces(update).await?;
            if update.kept().is_complete() {
                return Ok(Refill::Done(update, extent));
            }
        }
        // If the caller gives up on this read, each further attempt keeps what it has finished.
        (update, ()) = update.change(0, |kept, _| kept.reads_pieces = true).await?;
        let (part, lasts) = self.read_span(&update, ALL_TIME, ReadPass::Live).await?;
        if lasts {
            return Ok(Refill::Done(keep_total(update, part.partial, Window::InRows).await?, "everything"));
        }
        update.entry.state.kept = None;
        let part = part.cut(&update.shards, &ctx).await?;
        Ok(Refill::NotKept(Some(Box::new(NodeAnswer::once(part)))))
    }

    /// Reads what the total lacks, as far as that can be read alone.
    async fn complete_total(&self, mut update: Update) -> Result<Update, QueryRefused> {
        while let Some(span) = update.kept().total.as_ref().and_then(|total| total.unread.last().cloned()) {
            let Some(read) = self.read_piece(&update, span, ReadPass::Live).await? else { break };
            let bytes = update.kept().row_bytes() + read.partial.counted_bytes();
            let added = update.change(bytes, move |kept, ctx| {
                if let Some(total) = &mut kept.total {
                    total.complete(&read, &ctx.query);
                }
            });
            update = added.await?.0;
        }
        Ok(update)
    }

    /// Makes a new total of the kept pieces and the others, unless one of these cannot be read alone.
    async fn join_pieces(&self, mut update: Update) -> Result<Update, QueryRefused> {
        let ctx = Arc::clone(&update.ctx);
        let cursor = Arc::clone(&update.kept().cursor);
        let planning = QueryContext { days: update.kept().days.clone(), ..self.renewed(&ctx) };
        let mut spans = pieces(&planning, &cursor.history, update.entry.repetition.shape as u32);
        let window = if update.kept().has_window() { Window::InEarlierTotal } else { Window::InRows };
        let unread_window = active_span(&ctx.query).filter(|_| window == Window::InRows);
        let is_active = |span: &Span| unread_window.as_ref().is_some_and(|unread| overlap(unread, span));
        spans.retain(|span| is_active(span) || cursor.may_have_events(span, ctx.query.site.listed()));
        if let Some(unread) = unread_window.clone() {
            (update, ()) = update.change(0, move |kept, _| kept.drop_pieces(&unread)).await?;
        }
        let mut all;
        (update, (all, spans)) =
            update.change(usize::MAX, move |kept, ctx| merge_kept(kept, spans, ctx)).await?;
        for span in spans {
            let pass = if is_active(&span) { ReadPass::Live } else { ReadPass::LiveRange };
            let Some(mut result) = self.read_piece(&update, span.clone(), pass).await? else {
                return Ok(update);
            };
            let bytes = size_of::<Piece>() + result.partial.counted_bytes();
            let memory = if is_active(&span) { None } else { update.entry.spare_memory(bytes) };
            let merged = update.change(bytes, move |kept, _| {
                all.merge(&result);
                if let Some(memory) = memory
                    && result.partial.charge_to(&Allowance::default()).is_ok()
                {
                    kept.pieces.push(Piece { span, result, _memory: memory });
                }
                all
            });
            (update, all) = merged.await?;
        }
        keep_total(update, all.partial, window).await
    }

    /// Returns `None` if everything must be read at once. That is so with any gap, because its text names the days of the whole range.
    async fn read_piece(
        &self,
        update: &Update,
        span: Span,
        pass: ReadPass,
    ) -> Result<Option<ScanResult>, QueryRefused> {
        let (NodePartial { partial, .. }, lasts) = self.read_span(update, span, pass).await?;
        Ok((lasts && partial.facts.gaps.is_empty()).then_some(ScanResult { partial }))
    }

    /// Returns the rows of a span, and whether they hold until its events or records change.
    async fn read_span(
        &self,
        update: &Update,
        span: Span,
        pass: ReadPass,
    ) -> Result<(NodePartial, bool), QueryRefused> {
        let ctx = Arc::new(QueryContext { span, ..self.renewed(&update.ctx) });
        let read = Box::pin(self.read(ReadScope::new(&update.shards, &ctx), pass));
        let ReadResult { part, ctx: used, .. } = read.await?;
        let lasts = part.answered.len() == update.shards.len()
            && !part.partial.facts.ask_another_owner
            && used.days == update.kept().days;
        Ok((NodePartial { partial: part.partial.checked()?, ..part }, lasts))
    }
}

/// Source of the active visitors and the readers of a new total.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Window {
    InRows,
    InEarlierTotal,
}

/// Makes these rows the total.
async fn keep_total(update: Update, rows: Partial, window: Window) -> Result<Update, QueryRefused> {
    let rows = rows.checked()?;
    let takes_window = window == Window::InEarlierTotal;
    let bytes = if takes_window { update.kept().row_bytes() } else { 0 };
    let keeping = update.change(bytes, move |kept, ctx| {
        kept.reads_pieces = rows.facts.gaps.is_empty();
        let mut total = Total::new(rows);
        if let Some(earlier) = kept.total.take().filter(|_| takes_window) {
            total.partial.take_window(earlier.partial, &ctx.query)?;
        }
        kept.total = Some(total);
        Ok::<_, TooManyRows>(())
    });
    let (update, outcome) = keeping.await?;
    outcome?;
    Ok(update)
}

/// Merges the kept pieces among these spans, and drops all others. Returns the spans that remain to be read.
fn merge_kept(kept: &mut KeptQuery, mut spans: Vec<Span>, ctx: &QueryContext) -> (ScanResult, Vec<Span>) {
    kept.pieces.retain(|piece| spans.contains(&piece.span));
    spans.retain(|span| kept.pieces.iter().all(|piece| piece.span != *span));
    let mut all = ctx.empty_result();
    for Piece { result, .. } in &mut kept.pieces {
        result.partial.move_to(&ctx.query);
    }
    all.partial.merge_all(kept.pieces.iter().map(|piece| &piece.result.partial));
    (all, spans)
}

/// Divides all time. Ranges and events change at the ends, so the first and the last day of a range have hours, and its first and last hour buckets.
/// `seed` shifts the hours, so that not all queries read one at the same time.
fn pieces(ctx: &QueryContext, history: &History, seed: u32) -> Vec<Span> {
    let moves_by_buckets = matches!(ctx.query.granularity, Granularity::All | Granularity::FiveMinutes);
    let shift = if moves_by_buckets { seed % BUCKETS_PER_HOUR } else { 0 };
    let number = |start: BucketStart| start.as_unix_seconds() / BUCKET_SECONDS + shift;
    let is_cold =
        |day: &&DayStart| history.day(**day).is_some_and(|day| matches!(day.form(), DayForm::Cold { .. }));
    // Cold days share files, whose totals depend on the days that are read together.
    let cold = ctx.days.iter().find(is_cold).zip(ctx.days.iter().rfind(is_cold));
    let can_cut = |start: &BucketStart| {
        let day = DayStart::of(*start);
        let is_replaced = history.day(day).and_then(|day| Some((day.form(), day.record()?))).is_some_and(
            |(form, record)| {
                !matches!(form, DayForm::Compacted { .. }) || Some(*start) <= record.buckets().next_back()
            },
        );
        // Minutes come from raw events, and their range moves too often to read a whole hour again.
        let has_tables =
            ctx.tables_of(*start).is_some() || ctx.query.has_minute_steps() && !ctx.days.contains(&day);
        cold.is_none_or(|(first, last)| start.time() <= first.time() || start.time() >= last.end())
            && (start.time() == day.time() || !is_replaced || has_tables)
    };
    let mut cuts = BTreeSet::from([ALL_TIME.start, ALL_TIME.end]);
    for (from, to) in ranges_of(&ctx.query) {
        let to = to.min(ctx.query.as_of);
        let days = [from, to].map(DayStart::containing);
        let end_hours = [from, to].map(|time| number(BucketStart::containing(time)) / BUCKETS_PER_HOUR);
        let begins_piece = |start: &BucketStart| {
            start.time() == DayStart::of(*start).time()
                || number(*start).is_multiple_of(BUCKETS_PER_HOUR)
                || moves_by_buckets && end_hours.contains(&(number(*start) / BUCKETS_PER_HOUR))
        };
        let starts =
            days.into_iter().flat_map(DayStart::buckets).chain([BucketStart::containing(days[0].end())]);
        let within = starts.filter(|start| (from..=to).contains(&start.time()));
        cuts.extend(within.filter(begins_piece).filter(can_cut).map(BucketStart::time));
    }
    cuts.iter().zip(cuts.iter().skip(1)).map(|(&start, &end)| start..end).collect()
}
