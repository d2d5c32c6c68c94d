//! Answers repeated queries, for live views.
//!
//! Owns: updating a cached partial with the changes since the last time, or reading everything again.
//! Does not own: the cache (`partial_cache`), reading everything (`read`), events after a position (`tidemark_model::data::frame`).
//!
//! The cache has the node's part of the answer without truncation: all rows of closed buckets and history, and of open buckets up to a
//! position. While the same buckets are closed and the days of the query have no new records, the cached rows and the events after the positions are the current
//! part. Otherwise everything is read and cached again. Visitors of the last five minutes
//! change with time, so they are read each time. The top URLs of many large days are not cached here, but ranked for each update.

use super::partial_cache::{CacheBasis, CacheEntry, CachedPartial, LockedEntry};
use super::pass::ReadPass;
use super::read::{ReadResult, ReadScope};
use super::segment_selection::reads_same_records;
use super::{NodePartial, QueryExecutor, QueryRefused};
use crate::query::plan::ranks_each_update;
use crate::query::query_context::QueryContext;
use crate::shard::ShardReader;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::query::partial::Partial;
use tidemark_model::query::scan::{ScanResult, ranks_urls_by_sums};

/// Partial with its version, for a caller that may repeat the query.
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
    /// Answers a repeated query. `known_version` is the version that the caller has. Returns `None` if it must be answered without the cache.
    pub(super) async fn answer_live(
        &self,
        LockedEntry { entry, mut cached }: LockedEntry,
        shards: &[ShardReader],
        ctx: &QueryContext,
        known_version: u64,
    ) -> Result<Option<LivePartial>, QueryRefused> {
        let query = &ctx.query;
        if !entry.has_rows.load(Ordering::Relaxed)
            && ranks_urls_by_sums(query)
            && ranks_each_update(query, &self.snapshot(shards, &self.renewed(ctx)).await)
        {
            entry.is_too_large.store(true, Ordering::Relaxed);
            return Ok(None);
        }
        // A query that is refused without truncation may fit with it.
        match self.answer_from_cache(&entry, &mut cached, shards, ctx, known_version).await {
            Err(QueryRefused::TooManyRows(_)) if query.has_shard_local_groups() => {
                entry.is_too_large.store(true, Ordering::Relaxed);
            }
            Err(QueryRefused::TooLarge { .. }) => entry.is_too_large.store(true, Ordering::Relaxed),
            Err(QueryRefused::MemoryInUse) if query.has_shard_local_groups() => entry.pause(),
            answered => return answered.map(Some),
        }
        Ok(None)
    }

    /// Updates a cache entry and returns its partial.
    async fn answer_from_cache(
        &self,
        entry: &Arc<CacheEntry>,
        cached: &mut Option<CachedPartial>,
        shards: &[ShardReader],
        ctx: &QueryContext,
        known_version: u64,
    ) -> Result<LivePartial, QueryRefused> {
        let QueryContext { job, query, .. } = ctx;
        let ctx = Arc::new(self.renewed(ctx));
        let updated = match cached.take() {
            Some(cached) => self.update(shards, &ctx, cached).await?,
            None => None,
        };
        let extent = if updated.is_some() { "since" } else { "everything" };
        let (next, active) = match updated {
            Some(updated) => updated,
            None => match self.read_everything(shards, Arc::clone(&ctx)).await? {
                FullRead::Complete(next, active) => (*next, active),
                FullRead::Incomplete(part) => {
                    return Ok(LivePartial { part, version: 0, is_unchanged: false });
                }
            },
        };
        entry.has_rows.store(!next.result.partial.is_empty(), Ordering::Relaxed);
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
        let cache = Arc::clone(&self.partial_cache);
        let entry = Arc::clone(entry);
        let truncated = job.run(move || {
            let part = truncate(&next, active, &ctx, answered);
            part.map(|part| (cache.admit(&entry, next), part))
        });
        let (next, part) = truncated.await??;
        *cached = next;
        Ok(LivePartial { part, version, is_unchanged })
    }

    /// Adds the events since the last time to a cached partial. Returns `None` if more than open buckets has changed.
    async fn update(
        &self,
        shards: &[ShardReader],
        ctx: &Arc<QueryContext>,
        mut cached: CachedPartial,
    ) -> Result<Option<(CachedPartial, Option<ScanResult>)>, QueryRefused> {
        let is_same = match (ctx.committed.history(), &cached.basis.committed) {
            (Some(now), Some(then)) => Arc::ptr_eq(now, then) || reads_same_records(&ctx.query, then, now),
            _ => false,
        };
        if !is_same {
            return Ok(None);
        }
        cached.basis.committed = ctx.committed.history().cloned();
        let bases = cached.basis.shards.iter();
        let positions = bases.map(|(&shard, basis)| (shard, Arc::clone(&basis.positions))).collect();
        let mut views = self.views_of(shards, ctx, &ReadPass::Live(Arc::new(positions))).await?;
        if views.answered.len() != shards.len() || ctx.is_outdated.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let filter = Arc::new(views.shard_filter(ctx));
        if cached.basis.advance(&views.answered, views.views).is_none() {
            return Ok(None);
        }
        let active = self.active(views.active, ctx, &filter).await?;
        views.open.retain(|new| !new.partial.is_empty() || new.partial.facts != Default::default());
        if views.open.is_empty() {
            return Ok(Some((cached, active)));
        }
        cached.version = self.partial_cache.next_version();
        ctx.job.allowed(cached.result.partial.charge_to(&ctx.job.allowance))?;
        let merged = ctx.job.run(move || {
            cached.result.merge_all(&views.open);
            Some((cached, active))
        });
        merged.await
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
            let job = ctx.job.clone();
            let merged = job.run(move || {
                if let Some(active) = active {
                    part.partial.absorb(active.partial);
                }
                if ctx.query.has_shard_local_groups() {
                    part.partial.truncate_to_limit(&ctx.query);
                }
                part
            });
            let mut part = merged.await?;
            part.partial = part.partial.checked()?;
            return Ok(FullRead::Incomplete(part));
        }
        let basis = CacheBasis { shards: bases.into_iter().collect(), committed };
        let result = ScanResult { partial: part.partial, distinct: part.distinct };
        let cached =
            CachedPartial { version: self.partial_cache.next_version(), basis, result, memory: None };
        Ok(FullRead::Complete(Box::new(cached), active))
    }
}

/// Returns the partial as it is sent. If each group is in one shard only, just the first rows are sent.
fn truncate(
    cached: &CachedPartial,
    active: Option<ScanResult>,
    QueryContext { query, job, .. }: &QueryContext,
    answered: Vec<ShardId>,
) -> Result<NodePartial, QueryRefused> {
    let mut distinct = cached.result.distinct.clone();
    let is_truncated = query.has_shard_local_groups();
    let partial = match active {
        None if is_truncated => {
            // The size of the first rows is known only afterwards.
            let at_most = job.reserve(cached.result.partial.counted_bytes())?;
            let mut first = cached.result.partial.truncated(query);
            drop(at_most);
            job.allowed(first.charge_to(&job.allowance))?;
            first
        }
        None => job.allowed(cached.result.partial.copy_within(&job.allowance))?,
        Some(active) => {
            let mut all = job.allowed(cached.result.partial.copy_within(&job.allowance))?;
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
