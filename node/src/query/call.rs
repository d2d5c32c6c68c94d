//! Answers the queries of one call together.
//!
//! Owns: the order of the steps that they share, and that no query fails because of another.
//! Does not own: their snapshot (`watermark`), their reads (`shared_reads`), the plan of each (`query`, `live_queries`).

use super::job::Job;
use super::live_queries::LivePartial;
use super::partial_cache::{CacheKey, LockedEntry};
use super::query_context::QueryContext;
use super::shared_reads::SharedReads;
use super::watermark::{SnapshotName, Watermark};
use super::{QueryExecutor, QueryRefused};
use crate::shard::ShardReader;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::Query;
use tidemark_model::query::scan::{ScanContext, ranges_of};
use tidemark_server::explain::Step;
use tokio::time::{Instant, timeout_at};

/// One query of a call.
pub(crate) struct NodeQuery {
    pub(crate) job: Job,
    pub(crate) shards: Vec<ShardReader>,
    pub(crate) query: Query,
    pub(crate) scan_context: ScanContext,
    /// Set if the partial is cached for the next time: the version that the caller has, or 0.
    pub(crate) known_version: Option<u64>,
    pub(crate) steps: Step,
}

/// A query with its part of the call's state.
struct SeatedQuery {
    /// Each try renews its commits and days.
    ctx: QueryContext,
    shards: Vec<ShardReader>,
    known_version: u64,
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
    ) -> Vec<Result<LivePartial, QueryRefused>> {
        // Before the watermark, because a cached partial that another call has moved beyond it must be read again.
        let entries = self.lock_entries(&queries, until).await;
        let watermark = Arc::new(self.common_watermark(call, snapshot, &queries).await);
        let reads = SharedReads::new(call, queries.len());
        let mut seated = Vec::new();
        for NodeQuery { job, shards, query, scan_context, known_version, steps } in queries {
            let ctx = QueryContext {
                query,
                scan_context,
                now,
                committed: Arc::default(),
                days: BTreeSet::new(),
                unreadable_days: BTreeMap::new(),
                is_outdated: Arc::default(),
                job,
                watermark: Arc::clone(&watermark),
                seat: reads.seat(),
            };
            seated.push(SeatedQuery { ctx, shards, known_version: known_version.unwrap_or(0), steps, until });
        }

        let mut answers = Vec::new();
        for (query, entry) in seated.iter().zip(entries) {
            answers.push(self.answer_in_time(query, entry));
        }
        let mut results = join_all(answers).await;
        for (query, result) in seated.iter().zip(&mut results) {
            // The other queries of the call may have held that memory.
            if seated.len() > 1 && matches!(result, Err(QueryRefused::MemoryInUse)) {
                *result = self.answer_in_time(query, None).await;
            }
        }
        results
    }

    /// Locks the cache entry of each query that has one. All calls lock in the order of the keys, so they cannot deadlock.
    async fn lock_entries(&self, queries: &[NodeQuery], until: Option<Instant>) -> Vec<Option<LockedEntry>> {
        let mut by_key = BTreeMap::new();
        let mut entries = Vec::new();
        for (at, query) in queries.iter().enumerate() {
            entries.push(None);
            if query.known_version.is_some() {
                let mut key = CacheKey::of(&query.query, &query.shards);
                while by_key.contains_key(&key) {
                    key = key.for_copy();
                }
                by_key.insert(key, at);
            }
        }
        // A slow query of another call may hold an entry. Half of the time remains to answer without it.
        let half = until.map(|until| until - until.saturating_duration_since(Instant::now()) / 2);
        for (key, at) in by_key {
            let locking = self.partial_cache.entry(key, queries[at].job.owner()).lock();
            entries[at] = match half {
                Some(half) => timeout_at(half, locking).await.ok().flatten(),
                None => locking.await,
            };
        }
        entries
    }

    /// A single query outside of a screen has nothing to agree with, and needs no marks.
    async fn common_watermark(&self, call: &Job, snapshot: SnapshotName, queries: &[NodeQuery]) -> Watermark {
        let Some(first) = queries.first().filter(|_| queries.len() > 1 || snapshot.number != 0) else {
            return Watermark::default();
        };
        let has_one_site = queries.iter().all(|other| other.query.site == first.query.site);
        let site = first.query.site.only().filter(|_| has_one_site);
        // If a shard does not respond, the queries find that out themselves, and answer for the others.
        self.watermark(call, snapshot, &first.shards, site, earliest_time(queries)).await.unwrap_or_default()
    }

    async fn answer_in_time(
        &self,
        query: &SeatedQuery,
        entry: Option<LockedEntry>,
    ) -> Result<LivePartial, QueryRefused> {
        let answer = query.steps.run(Box::pin(self.answer_one(query, entry)));
        let result = match query.until {
            Some(until) => timeout_at(until, answer).await.unwrap_or(Err(QueryRefused::Abandoned)),
            None => answer.await,
        };
        query.ctx.seat.release_others();
        result
    }

    async fn answer_one(
        &self,
        SeatedQuery { ctx, shards, known_version, .. }: &SeatedQuery,
        entry: Option<LockedEntry>,
    ) -> Result<LivePartial, QueryRefused> {
        if let Some(entry) = entry
            && let Some(live) = self.answer_live(entry, shards, ctx, *known_version).await?
        {
            return Ok(live);
        }
        let part = self.plan_and_run(shards, &Arc::new(self.renewed(ctx))).await?;
        self.metrics.partial_queries.inc();
        Ok(LivePartial { part, version: 0, is_unchanged: false })
    }
}

/// Returns the start of the first bucket that any of the queries reads.
fn earliest_time(queries: &[NodeQuery]) -> EventTime {
    let starts = queries.iter().flat_map(|NodeQuery { query, .. }| {
        ranges_of(query).map(|(from, _)| from).chain(query.active_from().map(BucketStart::time))
    });
    starts.min().unwrap_or(EventTime::EPOCH)
}
