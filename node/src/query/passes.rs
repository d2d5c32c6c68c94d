//! Passes of a query.
//!
//! Owns: choosing between one pass and two, and the truncation between them.
//! Does not own: a pass (`read`), ranking rows (`tidemark_model::query::scan`).
//!
//! The first of two passes ranks the rows by one measure. The second one reads the other measures of the rows that stay.

use super::read::ReadResult;
use super::{NodePartial, QueryExecutor, QueryRefused};
use crate::query::query_context::QueryContext;
use crate::query::read_pass::ReadPass;
use crate::query::segment_selection::{SelectedSegments, select_segments};
use crate::shard::ShardHandle;
use futures::future::join_all;
use std::sync::Arc;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::query::Query;
use tidemark_model::query::scan::{
    OtherUrls, RankedUrls, ScanResult, UrlSums, order_query, ranks_urls_by_bounds, ranks_urls_by_sums,
};
use tidemark_proto::v1;

/// Stored rows from which a pass loads only the columns and URLs that it needs. With fewer, both passes share what the first one has loaded.
const MANY_ROWS: u64 = 250_000;
/// Smaller segments are not counted for that: each adds few URLs.
const LARGE_SEGMENT_ROWS: u64 = 16_384;
/// Segments up to which a query takes two passes even if they have few rows. Many small ones are faster to read once.
const FEW_SEGMENTS: usize = 16;

/// Pages of each cold table that rank the URLs at first: at least this many, and this many for each row of the answer. Most pages of a long range have a
/// few views, and adding them all up takes about twice as long.
const FIRST_PAGES: usize = 4_096;
const FIRST_PAGES_PER_ROW: usize = 16;

/// First of two passes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ranking {
    /// Adds up a number for each page, which takes less memory and time than a row.
    UrlSums,
    /// Reads all rows, with the measure that orders them.
    Rows,
}

impl QueryExecutor {
    /// Answers a query that was admitted.
    pub(super) async fn part(
        &self,
        shards: &[ShardHandle],
        ctx: Arc<QueryContext>,
    ) -> Result<NodePartial, QueryRefused> {
        let has_all_shards = shards.len() == self.resources.rules.shards.get() as usize;
        let ranks_urls = ranks_urls_by_sums(&ctx.query) && (has_all_shards || !ctx.query.has_spread_urls);
        let can_drop_rows = can_drop_rows(&ctx.query, has_all_shards);
        if ranks_urls || can_drop_rows {
            let selected = self.expected_segments(shards, &ctx);
            let has_few_segments = selected.segments.len() <= FEW_SEGMENTS;
            let is_large = self.has_many_rows(&selected, &ctx.query).await;
            // A second pass over a cold table reads less only if it can leave out URLs.
            let can_drop_rows =
                can_drop_rows && (selected.cold.is_empty() || ctx.query.has_shard_local_groups());
            if ranks_urls && (has_few_segments || is_large) {
                // With filters, the second pass would read all events again. The bound on omitted pages holds for one spelling of a site.
                let query = &ctx.query;
                if !selected.cold.is_empty()
                    && query.filters.is_empty()
                    && query.versus.is_none()
                    && !query.is_part()
                    && !query.has_spread_urls
                {
                    let first_pages = Some(FIRST_PAGES.max(query.limit.saturating_mul(FIRST_PAGES_PER_ROW)));
                    let ctx = QueryContext { first_pages, ..QueryContext::clone(&ctx) };
                    if let Ok(Some(part)) =
                        self.answer_in_two_passes(shards, &ctx, Ranking::UrlSums, is_large).await
                    {
                        return Ok(part);
                    }
                }
                match self.answer_in_two_passes(shards, &ctx, Ranking::UrlSums, is_large).await {
                    Ok(Some(part)) => return Ok(part),
                    Err(refused) if !ranks_urls_by_bounds(&ctx.query) => return Err(refused),
                    Ok(None) | Err(_) => {}
                }
            }
            if can_drop_rows
                && has_few_segments
                && let Ok(Some(part)) = self.answer_in_two_passes(shards, &ctx, Ranking::Rows, is_large).await
            {
                return Ok(part);
            }
        }
        match self.answer_in_one_pass(shards, &ctx).await {
            Err(refused @ QueryRefused::TooManyRows(_))
                if ranks_urls && !ranks_urls_by_bounds(&ctx.query) =>
            {
                self.answer_in_two_passes(shards, &ctx, Ranking::UrlSums, true).await?.ok_or(refused)
            }
            Err(QueryRefused::TooManyRows(_)) if ctx.query.has_shard_local_groups() && shards.len() > 1 => {
                Box::pin(self.answer_in_halves(shards, ctx)).await
            }
            answered => answered,
        }
    }

    /// Answers for half of the shards at a time, so that fewer rows are in memory.
    async fn answer_in_halves(
        &self,
        shards: &[ShardHandle],
        ctx: Arc<QueryContext>,
    ) -> Result<NodePartial, QueryRefused> {
        let (first, second) = shards.split_at(shards.len() / 2);
        let mut all = self.part(first, Arc::clone(&ctx)).await?;
        let second = self.part(second, Arc::clone(&ctx)).await?;
        let first_digest = all.partial.facts.history_digest;
        all.partial.merge(&second.partial);
        // Both halves have read the same history. Other nodes report its digest once.
        if second.partial.facts.history_digest == first_digest {
            all.partial.facts.history_digest = first_digest;
        }
        all.partial.truncate_to_limit(&ctx.query);
        all.distinct.merge(&second.distinct);
        all.answered.extend(second.answered);
        Ok(NodePartial { partial: all.partial.checked()?, ..all })
    }

    /// Returns the segments for which no tables are in memory.
    fn expected_segments(&self, shards: &[ShardHandle], ctx: &QueryContext) -> SelectedSegments {
        let Some(history) = ctx.committed.history() else { return SelectedSegments::default() };
        let filter = ctx.shard_filter(shards.iter().map(|shard| (shard.id(), &[][..])));
        select_segments(&ctx.query, &self.resources.rules.schema, history, &ctx.days, &filter)
    }

    async fn has_many_rows(&self, selected: &SelectedSegments, query: &Query) -> bool {
        let is_large = |segment: &&v1::Segment| segment.rows >= LARGE_SEGMENT_ROWS;
        let large = selected.segments.iter().map(|source| &source.segment).filter(is_large);
        let cold = selected.cold.iter().map(|source| &source.segment).filter(is_large);
        if large.clone().chain(cold.clone()).map(|segment| segment.rows).sum::<u64>() < MANY_ROWS {
            return false;
        }
        // Other sites may have most of these rows. The footers of the segments tell.
        let site = query.site.only();
        let reader = &self.history.reader;
        let rows: Vec<_> = large.map(|segment| reader.count_rows(segment, site)).collect();
        let footers: Vec<_> = cold.map(|segment| reader.cold_footer(segment)).collect();
        let (rows, footers) = tokio::join!(join_all(rows), join_all(footers));
        let events = footers.iter().flatten().map(|footer| footer.count_events(site));
        rows.into_iter().chain(events).sum::<u64>() >= MANY_ROWS
    }

    async fn answer_in_one_pass(
        &self,
        shards: &[ShardHandle],
        ctx: &Arc<QueryContext>,
    ) -> Result<NodePartial, QueryRefused> {
        let ReadResult { mut scanned, answered, .. } =
            self.read(shards, Arc::clone(ctx), ReadPass::Everything).await?;
        if ctx.query.has_shard_local_groups() {
            scanned.partial.truncate_to_limit(&ctx.query);
        }
        Ok(NodePartial { partial: scanned.partial.checked()?, distinct: scanned.distinct, answered })
    }

    /// Answers a query in two passes. Returns `None` if a shard does not respond whose rows would be merged with the remaining ones, or if the first pass
    /// may have dropped one of the first rows.
    async fn answer_in_two_passes(
        &self,
        shards: &[ShardHandle],
        ctx: &QueryContext,
        ranking: Ranking,
        is_large: bool,
    ) -> Result<Option<NodePartial>, QueryRefused> {
        // One large read at a time: each may use hundreds of megabytes. The semaphore is never closed.
        let _turn = if is_large { self.ordering.acquire().await.ok() } else { None };
        let ctx = Arc::new(QueryContext { narrows_segments: is_large, ..ctx.clone() });
        let is_valid =
            |answered: &[ShardId]| answered.len() == shards.len() || ctx.query.has_shard_local_groups();
        // `others` is not set if the first pass is sure of the first rows.
        let (mut ranked, others) = match ranking {
            Ranking::UrlSums => self.rank_urls(shards, &ctx).await?,
            Ranking::Rows => (self.rank_rows(shards, &ctx).await?, None),
        };
        let has_bounds = others.is_some();
        if !is_valid(&ranked.answered) {
            return Ok(None);
        }
        if ctx.query.needs_only_order_measure() && !has_bounds {
            return Ok(Some(ranked));
        }
        let facts = std::mem::take(&mut ranked.partial.facts);
        let shards: Vec<ShardHandle> =
            shards.iter().filter(|shard| ranked.answered.contains(&shard.id())).cloned().collect();
        // Open buckets may have grown since. The rows show current numbers, in the order of the first pass.
        let pass = ReadPass::Winners(Arc::new(ranked.partial));
        let ReadResult { scanned, answered, .. } = self.read(&shards, Arc::clone(&ctx), pass).await?;
        if !is_valid(&answered)
            || others.is_some_and(|others| !others.are_below(&scanned.partial, &ctx.query))
        {
            return Ok(None);
        }
        let mut partial = scanned.partial;
        if has_bounds {
            partial.truncate_to_limit(&ctx.query);
        }
        let last_facts = std::mem::replace(&mut partial.facts, facts);
        // The numbers are those of the last pass, and only that one has read all measures.
        partial.facts.history_digest = last_facts.history_digest;
        partial.facts.merge_gaps(last_facts);
        Ok(Some(NodePartial { partial: partial.checked()?, distinct: ranked.distinct, answered }))
    }

    /// Returns the first rows with the measure that orders them.
    async fn rank_rows(
        &self,
        shards: &[ShardHandle],
        ctx: &Arc<QueryContext>,
    ) -> Result<NodePartial, QueryRefused> {
        let ctx = Arc::new(QueryContext { query: order_query(&ctx.query), ..QueryContext::clone(ctx) });
        let ReadResult { scanned, answered, .. } =
            self.read(shards, Arc::clone(&ctx), ReadPass::Everything).await?;
        let ScanResult { partial, distinct } = scanned;
        let partial = partial.checked()?;
        let partial = self.compute(move || partial.truncated(&ctx.query)).await;
        Ok(NodePartial { partial, distinct, answered })
    }

    /// Returns the first pages by their sums.
    async fn rank_urls(
        &self,
        shards: &[ShardHandle],
        ctx: &Arc<QueryContext>,
    ) -> Result<(NodePartial, Option<OtherUrls>), QueryRefused> {
        let pass = ReadPass::UrlSums(Arc::<UrlSums>::default());
        let ReadResult { pass, scanned, answered, .. } = self.read(shards, Arc::clone(ctx), pass).await?;
        let ReadPass::UrlSums(sums) = pass else {
            unreachable!("a read ends with the pass that it began with")
        };
        let ctx = Arc::clone(ctx);
        let RankedUrls { mut rows, others, is_exact } =
            self.compute(move || sums.winners(&ctx.query)).await?;
        rows.facts = scanned.partial.facts;
        Ok((
            NodePartial { partial: rows.checked()?, distinct: scanned.distinct, answered },
            (!is_exact).then_some(others),
        ))
    }
}

/// Returns whether rows can be dropped before their other measures are read: if no other node has rows of these groups.
fn can_drop_rows(query: &Query, has_all_shards: bool) -> bool {
    let has_all_rows = query.has_shard_local_groups() || has_all_shards && query.benefits_from_two_passes();
    has_all_rows && !query.needs_only_order_measure()
}
