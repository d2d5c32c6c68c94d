//! Answers this node's part of a query.
//!
//! Owns: reading the shards on all cores, and merging the results.
//! Does not own: the meaning of a query (`tidemark_model`), other nodes (`tidemark-coordinator`), reading segments (`tidemark-history`).
//!
//! Open buckets are scanned within their shards, between two blocks. Closed and committed ones no longer change, so they are scanned afterwards, together
//! with the segments of their days (`read`).

pub(crate) mod change_notifier;
mod cold;
mod day_merger;
pub(crate) mod live_queries;
mod partial_cache;
mod passes;
pub(crate) mod query_context;
mod read;
pub(crate) mod read_pass;
mod receipts;
pub(crate) mod segment_selection;
pub(crate) mod stored_events;
mod value_counts;

use crate::committed::history::NodeHistory;
use crate::metrics::NodeMeter;
use crate::shard::{ShardError, ShardHandle, ShardResources, ShardView};
use futures::future::join_all;
use partial_cache::PartialCache;
use query_context::QueryContext;
use read_pass::ReadPass;
use segment_selection::whole_days;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::Query;
use tidemark_model::query::partial::{Partial, TooManyRows};
use tidemark_model::query::scan::{DistinctCounts, ScanContext, ScanResult, TooManyUrls};
use tidemark_server::log_throttle::LogThrottle;
use tidemark_server::telemetry::trace::{SPAN_TARGET, span_if_sampled};
use tokio::sync::Semaphore;
use tracing::{Instrument as _, debug_span};

/// Attempts for a query. Each change of the commits during a read requires another one.
const TRIES: usize = 5;

/// This node's part of an answer.
#[derive(Debug)]
pub(crate) struct NodePartial {
    pub(crate) partial: Partial,
    pub(crate) distinct: DistinctCounts,
    pub(crate) answered: Vec<ShardId>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum QueryRefused {
    /// Retry later.
    #[error("{0} queries are running already; ask again later")]
    Busy(usize),
    /// Narrow the query.
    #[error(transparent)]
    TooManyRows(#[from] TooManyRows),
    /// Narrow the query.
    #[error(transparent)]
    TooManyUrls(#[from] TooManyUrls),
}

/// Answers queries from the shards and the history of this node.
pub(crate) struct QueryExecutor {
    admitted: Semaphore,
    max_queries: usize,
    /// Limits concurrent scans to one per core.
    scanning: Semaphore,
    cores: usize,
    /// Queries that rank the URLs of a long range: one at a time.
    ordering: Semaphore,
    timeout: Duration,
    metrics: NodeMeter,
    history: Arc<NodeHistory>,
    resources: Arc<ShardResources>,
    partial_cache: Arc<PartialCache>,
    log_throttles: QueryLogThrottles,
}

/// Throttles of messages that each query could cause.
#[derive(Default)]
struct QueryLogThrottles {
    silent_shard: LogThrottle,
    unloaded_day: LogThrottle,
    missing_history: LogThrottle,
    busy: LogThrottle,
}

impl QueryExecutor {
    pub(crate) fn new(
        max_queries: usize,
        timeout: Duration,
        metrics: NodeMeter,
        history: Arc<NodeHistory>,
        resources: Arc<ShardResources>,
        now: EventTime,
    ) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            admitted: Semaphore::new(max_queries),
            max_queries,
            scanning: Semaphore::new(cores),
            cores,
            ordering: Semaphore::new(1),
            timeout,
            metrics,
            history,
            resources,
            partial_cache: PartialCache::new(now),
            log_throttles: QueryLogThrottles::default(),
        }
    }

    /// Answers a query for these shards. Shards that do not respond are left out.
    ///
    /// # Errors
    /// If the node cannot answer the query at all.
    pub(crate) async fn answer(
        &self,
        shards: Vec<ShardHandle>,
        query: Query,
        scan_context: ScanContext,
        now: EventTime,
    ) -> Result<NodePartial, QueryRefused> {
        let _admitted = self.admitted.try_acquire().map_err(|_| self.busy())?;
        let ctx = Arc::new(self.query_context(&query, &scan_context, now));
        let part = self.part(&shards, ctx).await?;
        self.metrics.partial_queries.inc();
        Ok(part)
    }

    fn query_context(&self, query: &Query, scan_context: &ScanContext, now: EventTime) -> QueryContext {
        let committed = self.history.committed();
        let days = committed.history().map(|history| whole_days(query, history)).unwrap_or_default();
        QueryContext {
            query: query.clone(),
            scan_context: scan_context.clone(),
            now,
            committed,
            days,
            unreadable_days: BTreeMap::new(),
            narrows_segments: false,
            first_pages: None,
            is_outdated: Arc::default(),
        }
    }

    /// Returns the context with the current commits.
    fn renewed(&self, ctx: &QueryContext) -> QueryContext {
        let current = self.query_context(&ctx.query, &ctx.scan_context, ctx.now);
        QueryContext { narrows_segments: ctx.narrows_segments, first_pages: ctx.first_pages, ..current }
    }

    /// Returns the shards that respond, with their views.
    async fn views_of(
        &self,
        shards: &[ShardHandle],
        ctx: &Arc<QueryContext>,
        pass: &ReadPass,
    ) -> (Vec<ShardId>, Vec<ShardView>) {
        let span = span_if_sampled(|| debug_span!(target: SPAN_TARGET, "read shards", shards = shards.len()));
        let views = async {
            let shown = self.views_now(shards, ctx, pass).await;
            let asked = shards.iter().zip(shown).map(|(shard, shown)| async {
                match shown {
                    Some(view) => Ok(view),
                    None => shard.view(Arc::clone(ctx), pass.clone(), self.timeout).await,
                }
            });
            join_all(asked).await
        };
        self.answers(shards, views.instrument(span).await)
    }

    /// Reads the shards on all cores, without their actors; `None` for a shard whose actor must do work first.
    async fn views_now(
        &self,
        shards: &[ShardHandle],
        ctx: &Arc<QueryContext>,
        pass: &ReadPass,
    ) -> Vec<Option<ShardView>> {
        let parts = shards.chunks(shards.len().div_ceil(self.cores).max(1)).map(|part| {
            let part = part.to_vec();
            let ctx = Arc::clone(ctx);
            let pass = pass.clone();
            self.compute(move || {
                let mut views: Vec<Option<ShardView>> =
                    part.iter().map(|shard| shard.try_view(&ctx, &pass)).collect();
                merge_neighbours(&mut views);
                views
            })
        });
        join_all(parts).await.into_iter().flatten().collect()
    }

    /// Runs long computations outside of the threads that serve connections.
    async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        // The semaphore is never closed.
        let _scanning = self.scanning.acquire().await;
        tidemark_server::work::run(work).await
    }
}

/// Merges the scans of some shards into one of their views, so that each core merges its own.
fn merge_neighbours(views: &mut [Option<ShardView>]) {
    let mut scans = views.iter_mut().flatten().map(|view| &mut view.open).filter(|open| open.is_some());
    if let Some(Some(first)) = scans.next() {
        first.merge_all(&scans.filter_map(Option::take).collect::<Vec<ScanResult>>());
    }
}

impl QueryExecutor {
    /// Separates the results of shards from the errors.
    fn answers<T>(
        &self,
        shards: &[ShardHandle],
        results: Vec<Result<T, ShardError>>,
    ) -> (Vec<ShardId>, Vec<T>) {
        let mut answered = Vec::new();
        let mut parts = Vec::new();
        for (shard, result) in shards.iter().zip(results) {
            match result {
                Ok(part) => {
                    answered.push(shard.id());
                    parts.push(part);
                }
                Err(error) => {
                    if let Some(left_out) = self.log_throttles.silent_shard.due() {
                        tracing::warn!(shard = %shard.id(), %error, left_out, "a shard does not answer a query");
                    }
                }
            }
        }
        (answered, parts)
    }

    fn busy(&self) -> QueryRefused {
        if let Some(left_out) = self.log_throttles.busy.due() {
            tracing::warn!(
                max_queries = self.max_queries,
                left_out,
                "refusing a query: too many are running"
            );
        }
        QueryRefused::Busy(self.max_queries)
    }
}
