//! Answers the queries of one call together.
//!
//! No query fails because of another.

use super::cursor::Tick;
use super::cursor::watermark::{SnapshotName, Watermark};
use super::job::Job;
use super::live::cache::{CacheKey, LockedEntry};
use super::part_readers::{PartReaders, RANKED_FROM_EVENTS};
use super::query_context::QueryContext;
use super::shared_reads::SharedReads;
use super::spans::ALL_TIME;
use super::{NodeAnswer, NodeQuery, QueryExecutor, QueryRefused};
use crate::shard::ShardReader;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_history::reader::ShardFilter;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::partial::{Gaps, Partial};
use tidemark_model::query::scan::ranges_of;
use tidemark_model::query::{ListStage, Query};
use tidemark_proto::v1;
use tidemark_server::explain::Step;
use tokio::time::{Instant, timeout_at};

/// A query with its part of the call's state.
struct CallQuery {
    /// Each try renews its commits and days.
    ctx: Arc<QueryContext>,
    shards: Arc<[ShardReader]>,
    steps: Step,
    until: Option<Instant>,
}

impl QueryExecutor {
    /// Answers each query for its shards. Shards that do not respond are left out. Queries that still run at `until` fail.
    pub(crate) async fn answer(
        &self,
        call: &Job,
        snapshot: SnapshotName,
        queries: Vec<NodeQuery>,
        now: EventTime,
        until: Option<Instant>,
    ) -> Vec<Result<NodeAnswer, QueryRefused>> {
        // Before the watermark, because a cached partial that another call has moved beyond it must be read again.
        let entries = self.lock_entries(&queries, until).await;
        let (watermark, tick) = self.visit_shards(call, snapshot, &queries, &entries).await;
        let reads = SharedReads::new(call, queries.len());
        let mut admitted = Vec::new();
        for NodeQuery { job, shards, query, shares_totals, part_readers, steps, .. } in queries {
            let ctx = QueryContext {
                query,
                shares_totals,
                part_readers,
                span: ALL_TIME,
                now,
                committed: Arc::default(),
                days: BTreeSet::new(),
                unreadable_days: BTreeMap::new(),
                is_outdated: Arc::default(),
                job,
                watermark: Arc::clone(&watermark),
                participant: reads.join(),
            };
            admitted.push(CallQuery { ctx: Arc::new(ctx), shards, steps, until });
        }

        let mut answers = Vec::new();
        for (query, entry) in admitted.iter().zip(entries) {
            answers.push(self.answer_in_time(query, entry.zip(tick.as_ref())));
        }
        let mut results = join_all(answers).await;
        for (query, result) in admitted.iter().zip(&mut results) {
            // The other queries of the call may have held that memory.
            if admitted.len() > 1 && matches!(result, Err(QueryRefused::MemoryInUse)) {
                *result = self.answer_in_time(query, None).await;
            }
        }
        results
    }

    /// Locks the cache entry of each query that has one. All calls lock in the order of the keys, so they cannot deadlock.
    async fn lock_entries(&self, queries: &[NodeQuery], until: Option<Instant>) -> Vec<Option<LockedEntry>> {
        let mut by_key = BTreeMap::new();
        let mut entries = Vec::new();
        let is_of_one_site = queries.windows(2).all(|pair| {
            pair[0].query.site == pair[1].query.site && Arc::ptr_eq(&pair[0].shards, &pair[1].shards)
        });
        for (at, query) in queries.iter().enumerate() {
            entries.push(None);
            if let Some(repetition) = query.repetition.filter(|_| is_of_one_site) {
                let mut key = CacheKey::new(repetition, &query.query, &query.shards);
                while by_key.contains_key(&key) {
                    key = key.for_copy();
                }
                by_key.insert(key, (at, repetition));
            }
        }
        // A slow query of another call may hold an entry. Half of the time remains to answer without it.
        let half = until.map(|until| until - until.saturating_duration_since(Instant::now()) / 2);
        for (key, (at, repetition)) in by_key {
            let locking = self.live_cache.lock(key, repetition, queries[at].job.owner());
            entries[at] = match half {
                Some(half) => timeout_at(half, locking).await.ok().flatten(),
                None => locking.await,
            };
            if let Some(entry) = &mut entries[at] {
                self.live_cache.start_from_equal(entry, &queries[at].query, &queries[at].shards);
            }
        }
        entries
    }

    /// Returns the end of the events that the call reads, and the changes for its live queries.
    async fn visit_shards(
        &self,
        call: &Job,
        snapshot: SnapshotName,
        queries: &[NodeQuery],
        entries: &[Option<LockedEntry>],
    ) -> (Arc<Watermark>, Option<Arc<Tick>>) {
        let is_live = entries.iter().any(Option::is_some);
        let is_named = snapshot.number != 0;
        if is_live
            && !is_named
            && let Some(tick) = self.tick(call, queries, entries, Arc::default()).await
        {
            return (tick.watermark(), Some(tick));
        }
        let marks = Arc::new(self.common_watermark(call, snapshot, queries).await);
        if is_live
            && is_named
            && let Some(tick) = self.tick(call, queries, entries, Arc::clone(&marks)).await
        {
            return (tick.watermark(), Some(tick));
        }
        (marks, None)
    }

    /// A single query outside of a screen has nothing to agree with, and needs no marks.
    async fn common_watermark(&self, call: &Job, snapshot: SnapshotName, queries: &[NodeQuery]) -> Watermark {
        let Some(first) = queries.first().filter(|_| queries.len() > 1 || snapshot.number != 0) else {
            return Watermark::default();
        };
        let has_one_site = queries.iter().all(|other| other.query.site == first.query.site);
        let site = first.query.site.listed().filter(|_| has_one_site);
        // If a shard does not respond, the queries find that out themselves, and answer for the others.
        self.watermark(call, snapshot, &first.shards, site, earliest_time(queries)).await.unwrap_or_default()
    }

    async fn answer_in_time(
        &self,
        query: &CallQuery,
        live: Option<(LockedEntry, &Arc<Tick>)>,
    ) -> Result<NodeAnswer, QueryRefused> {
        let answer = query.steps.run(Box::pin(self.answer_one(query, live)));
        let mut result = match query.until {
            Some(until) => timeout_at(until, answer).await.unwrap_or(Err(QueryRefused::Abandoned)),
            None => answer.await,
        };
        query.ctx.participant.release_others();
        if let Ok(answer) = &mut result {
            self.metrics.partial_queries.inc();
            if let Some(partial) = &mut answer.partial {
                partial.facts.note_gaps(&self.restore_gaps(&query.ctx.query));
            }
        }
        result
    }

    /// Returns the gaps of restores. No file stands for them, so they are the same for any plan, and for kept rows.
    fn restore_gaps(&self, query: &Query) -> Gaps {
        let mut gaps = Gaps::default();
        for lost in self.history.lost.get().into_iter().flatten() {
            if ranges_of(query).any(|(from, to)| from < lost.end && lost.start < to) {
                let text =
                    format!("events from {} to {} may be lost: a backup was restored", lost.start, lost.end);
                gaps.note(v1::Cause::NotKept, text);
            }
        }
        gaps
    }

    async fn answer_one(
        &self,
        CallQuery { ctx, shards, .. }: &CallQuery,
        live: Option<(LockedEntry, &Arc<Tick>)>,
    ) -> Result<NodeAnswer, QueryRefused> {
        if ctx.query.stage == ListStage::Offer && Box::pin(self.needs_ranking(ctx, shards)).await {
            let partial = Some(Partial::new(&ctx.query));
            let answered = shards.iter().map(ShardReader::id).collect();
            return Ok(NodeAnswer { partial, answered, needs_ranking: true, ..NodeAnswer::default() });
        }
        if let Some((entry, tick)) = live
            && let Some(answer) = self.answer_live(entry, tick, shards, ctx).await?
        {
            return Ok(answer);
        }
        let ctx = self.renewed(ctx);
        if let Some(part_readers) = self.fewer_readers(&ctx, shards) {
            let alone = Arc::new(QueryContext { part_readers, ..ctx.clone() });
            match Box::pin(self.plan_and_run(shards, &alone)).await {
                // The URLs of the own shards may fit.
                Err(refused) if refused.is_over_limit() => {}
                result => return result.map(NodeAnswer::once),
            }
        }
        Box::pin(self.plan_and_run(shards, &Arc::new(ctx))).await.map(NodeAnswer::once)
    }

    /// Returns true if other nodes would read the same large parts for a list of URLs.
    async fn needs_ranking(&self, ctx: &QueryContext, asked: &[ShardReader]) -> bool {
        if !self.repeats_reads(ctx, asked) {
            return false;
        }
        let ctx = self.renewed(ctx);
        if self.fewer_readers(&ctx, asked).is_some() {
            return false;
        }
        let files = self.select_files(&ctx, &ShardFilter::default()).await;
        let parts = files.cold.iter().map(|file| &file.segment);
        let footers = join_all(parts.map(|part| self.history.reader.cold_footer(part))).await;
        let events = footers.iter().flatten().map(|footer| footer.count_events(ctx.query.site.listed()));
        events.fold(0, u64::saturating_add) >= RANKED_FROM_EVENTS
    }

    fn repeats_reads(&self, ctx: &QueryContext, asked: &[ShardReader]) -> bool {
        ctx.part_readers == PartReaders::Owners && asked.len() < self.resources.rules.shards.get() as usize
    }

    /// Returns the readers that a list of URLs tries first. A live query, which shares no totals, may gain rows on any node.
    fn fewer_readers(&self, ctx: &QueryContext, asked: &[ShardReader]) -> Option<PartReaders> {
        let all = self.resources.rules.shards;
        let can_share = ctx.shares_totals && self.repeats_reads(ctx, asked);
        let history = ctx.committed.history().filter(|_| can_share)?;
        PartReaders::for_merged_urls(&ctx.query, history, &ctx.days, all)
    }
}

/// Returns the start of the first bucket that any of the queries reads.
fn earliest_time(queries: &[NodeQuery]) -> EventTime {
    let starts = queries.iter().flat_map(|NodeQuery { query, .. }| {
        ranges_of(query).map(|(from, _)| from).chain(query.active_from().map(BucketStart::time))
    });
    starts.min().unwrap_or(EventTime::EPOCH)
}
