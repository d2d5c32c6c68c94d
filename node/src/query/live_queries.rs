//! Answers repeated queries, for live views.
//!
//! Owns: updating a cached partial with the changes since the last time, or reading everything again.
//! Does not own: the cache (`partial_cache`), reading everything (`read`), events after a position (`tidemark_model::data::frame`).
//!
//! The cache has the node's part of the answer without truncation: all rows of closed buckets and history, and of open buckets up to a
//! position. While the same buckets are closed and there are no new commits, the cached rows and the events after the positions are the current
//! part. Otherwise everything is read and cached again. Visitors of the last five minutes
//! change with time, so they are read each time. The top URLs of many large days are not cached here, but ranked for each update.

use super::memory::ShardViews;
use super::partial_cache::{CacheBasis, CacheEntry, CacheKey, CachedPartial, merge_active};
use super::read::{ReadResult, ReadScope};
use super::{NodePartial, QueryExecutor, QueryRefused};
use crate::query::plan::{ReadPass, ranks_each_update};
use crate::query::query_context::QueryContext;
use crate::shard::ShardReader;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::Query;
use tidemark_model::query::partial::{Partial, TooManyRows};
use tidemark_model::query::scan::{ScanContext, ScanResult, ranks_urls_by_sums};

/// Partial for a caller that repeats a query.
pub(crate) struct LivePartial {
    pub(crate) part: NodePartial,
    /// Version of the partial; 0 if it is not cached.
    pub(crate) version: u64,
    /// The caller has this version already, and `part` has no rows.
    pub(crate) is_unchanged: bool,
}

/// Result of reading everything.
enum FullRead {
    Complete(Box<CachedPartial>, Option<ScanResult>),
    /// Some data cannot be read now, so the result is not cached.
    Incomplete(NodePartial),
}

impl QueryExecutor {
    /// Like [`answer`](Self::answer), for a repeated query. `known_version` is the version that the caller has.
    ///
    /// # Errors
    /// Like `answer`.
    pub(crate) async fn answer_live(
        &self,
        shards: Vec<ShardReader>,
        query: Query,
        scan_context: ScanContext,
        now: EventTime,
        known_version: u64,
    ) -> Result<LivePartial, QueryRefused> {
        let _admitted = self.admitted.try_acquire().map_err(|_| QueryRefused::Busy(self.max_queries))?;
        let entry = self.partial_cache.entry(CacheKey::of(&query, &shards));
        if entry.rows.load(Ordering::Relaxed) == 0
            && ranks_urls_by_sums(&query)
            && !entry.is_too_large.load(Ordering::Relaxed)
        {
            let snapshot = self.snapshot(&shards, &self.query_context(&query, &scan_context, now)).await;
            entry.is_too_large.fetch_or(ranks_each_update(&query, &snapshot), Ordering::Relaxed);
        }
        if !entry.is_too_large.load(Ordering::Relaxed) {
            match self.answer_from_cache(&entry, &shards, &query, &scan_context, now, known_version).await {
                Err(QueryRefused::TooManyRows(_)) if query.has_shard_local_groups() => {}
                answered => return answered,
            }
            // The query has too many rows without truncation, but not with it.
            entry.is_too_large.store(true, Ordering::Relaxed);
        }
        let ctx = Arc::new(self.query_context(&query, &scan_context, now));
        let part = self.plan_and_run(&shards, &ctx).await?;
        self.metrics.partial_queries.inc();
        Ok(LivePartial { part, version: 0, is_unchanged: false })
    }

    /// Updates a cache entry and returns its partial.
    async fn answer_from_cache(
        &self,
        entry: &CacheEntry,
        shards: &[ShardReader],
        query: &Query,
        scan_context: &ScanContext,
        now: EventTime,
        known_version: u64,
    ) -> Result<LivePartial, QueryRefused> {
        let mut cached = entry.partial.lock().await;
        let ctx = Arc::new(self.query_context(query, scan_context, now));
        let updated = match cached.take() {
            Some(cached) => self.update(shards, &ctx, cached).await,
            None => None,
        };
        let extent = if updated.is_some() { "since" } else { "everything" };
        let (next, active) = match updated {
            Some(updated) => updated,
            None => match self.read_everything(shards, ctx).await? {
                FullRead::Complete(next, active) => (*next, active),
                FullRead::Incomplete(part) => {
                    return Ok(LivePartial { part, version: 0, is_unchanged: false });
                }
            },
        };
        entry.rows.store(next.result.partial.len() as u64, Ordering::Relaxed);
        let version = next.version;
        let is_unchanged = next.version == known_version && active.is_none();
        let answered = next.basis.shards.keys().copied().collect();
        // Active visitors are not cached, so a result with them always has a new version.
        let version = if active.is_some() { self.partial_cache.next_version() } else { version };
        self.metrics.partial_queries.inc();
        self.metrics.live_queries.with([if is_unchanged { "nothing" } else { extent }]).inc();
        if is_unchanged {
            *cached = Some(next);
            let part = NodePartial { partial: Partial::new(query), distinct: Default::default(), answered };
            return Ok(LivePartial { part, version, is_unchanged });
        }
        let query = query.clone();
        let truncated = self.compute(move || {
            let part = truncate(&next, active, &query, answered);
            part.map(|part| (next, part))
        });
        let (next, part) = truncated.await?;
        *cached = Some(next);
        Ok(LivePartial { part, version, is_unchanged })
    }

    /// Adds the events since the last time to a cached partial. Returns `None` if more than open buckets has changed.
    async fn update(
        &self,
        shards: &[ShardReader],
        ctx: &Arc<QueryContext>,
        mut cached: CachedPartial,
    ) -> Option<(CachedPartial, Option<ScanResult>)> {
        let is_same = match (ctx.committed.history(), &cached.basis.committed) {
            (Some(now), Some(then)) => Arc::ptr_eq(now, then),
            _ => false,
        };
        // The days of the range may have left the history since.
        if (ctx.needs_history() || cached.result.partial.facts.rollups_from_history > 0) && !is_same {
            return None;
        }
        let bases = cached.basis.shards.iter();
        let positions = bases.map(|(&shard, basis)| (shard, Arc::clone(&basis.positions))).collect();
        let (answered, views) = self.views_of(shards, ctx, &ReadPass::Live(Arc::new(positions))).await;
        if answered.len() != shards.len() || ctx.is_outdated.load(Ordering::Relaxed) {
            return None;
        }
        let views = ShardViews { answered, views };
        let filter = Arc::new(views.shard_filter(ctx));
        let (changes, mut active) = cached.basis.advance(&views.answered, views.views)?;
        merge_active(&mut active, self.active_in_tables(ctx, &filter).await);
        if changes.is_empty() {
            return Some((cached, active));
        }
        let next = self.partial_cache.next_version();
        let merged = self.compute(move || {
            let has_facts = |new: &ScanResult| new.partial.facts != Default::default();
            if changes.iter().any(|new| !new.partial.is_empty() || has_facts(new)) {
                cached.result.merge_all(&changes);
                cached.version = next;
            }
            cached
        });
        Some((merged.await, active))
    }

    async fn read_everything(
        &self,
        shards: &[ShardReader],
        ctx: Arc<QueryContext>,
    ) -> Result<FullRead, QueryRefused> {
        let ReadResult { mut part, committed, bases, active, .. } =
            self.read(ReadScope::new(shards, &ctx), ReadPass::Live(Arc::default())).await?;
        // Other gaps follow from the commits, and last as long as these.
        if bases.len() != shards.len() || part.partial.facts.ask_another_owner {
            if let Some(active) = active {
                part.partial.merge(&active.partial);
            }
            if ctx.query.has_shard_local_groups() {
                part.partial.truncate_to_limit(&ctx.query);
            }
            part.partial = part.partial.checked()?;
            return Ok(FullRead::Incomplete(part));
        }
        let basis = CacheBasis { shards: bases.into_iter().collect(), committed };
        let result = ScanResult { partial: part.partial, distinct: part.distinct };
        let cached = CachedPartial { version: self.partial_cache.next_version(), basis, result };
        Ok(FullRead::Complete(Box::new(cached), active))
    }
}

/// Returns the partial as it is sent. If each group is in one shard only, just the first rows are sent.
fn truncate(
    cached: &CachedPartial,
    active: Option<ScanResult>,
    query: &Query,
    answered: Vec<ShardId>,
) -> Result<NodePartial, TooManyRows> {
    let mut distinct = cached.result.distinct.clone();
    let is_truncated = query.has_shard_local_groups();
    let partial = match active {
        None if is_truncated => cached.result.partial.truncated(query),
        None => cached.result.partial.clone(),
        Some(active) => {
            let mut all = cached.result.partial.clone();
            all.merge(&active.partial);
            distinct.merge(&active.distinct);
            if is_truncated {
                all.truncate_to_limit(query);
            }
            all
        }
    };
    Ok(NodePartial { partial: partial.checked()?, distinct, answered })
}
