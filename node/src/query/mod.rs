//! Answers this node's part of a query.
//!
//! ```text
//! answer --> snapshot --> plan --> run: each attempt until one succeeds --> one or two passes over the sources
//! call.rs                 plan.rs                                           read.rs
//! ```

mod call;
pub(crate) mod change_notifier;
pub(crate) mod cursor;
mod day_merger;
pub(crate) mod job;
pub(crate) mod live;
mod memory;
pub(crate) mod part_readers;
mod pass;
pub(crate) mod plan;
pub(crate) mod query_context;
mod read;
mod receipts;
mod refusal;
pub(crate) mod segment_selection;
pub(crate) mod shared_reads;
pub(crate) mod spans;
pub(crate) mod stored_events;

use crate::committed::history::NodeHistory;
use crate::metrics::NodeMeter;
use crate::shard::{ShardReader, ShardResources};
use cursor::watermark::KeptWatermarks;
use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use job::{Job, QueryBudgets, SiteTurns};
use live::batches::Batches;
use live::cache::{LiveCache, Repetition};
use part_readers::PartReaders;
use pass::ReadPass;
use plan::{Attempt, MANY_ROWS, Ranking, ShardScope, Snapshot, Strategy, can_rank, plan};
use query_context::QueryContext;
use read::{ReadResult, ReadScope};
pub(crate) use refusal::QueryRefused;
use segment_selection::unrecorded::UnrecordedDays;
use segment_selection::{LARGE_SEGMENT_ROWS, SelectedSegments, select_segments, whole_days};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::catalog::DayForm;
use tidemark_history::reader::{Reader, ShardFilter};
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::schema::Measure;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::partial::{Partial, TooManyRows};
use tidemark_model::query::scan::{OtherUrls, RankedUrls};
use tidemark_model::query::{ListStage, Query};
use tidemark_server::explain::Step;
use tidemark_server::log_throttle::LogThrottle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Tries of a pass. Each change of the commits during a read requires another one.
const TRIES: usize = 5;
/// Weight of a large ranking of all URLs, which may use hundreds of megabytes and therefore excludes a second one of its site. That of first pages weighs 1.
const FULL_RANKING_PERMITS: u32 = 3;
/// Concurrent calls for the receipts of a site. Others wait.
const MAX_RECEIPT_CALLS: usize = 4;

/// One query of a call.
pub(crate) struct NodeQuery {
    pub(crate) job: Job,
    pub(crate) shards: Arc<[ShardReader]>,
    pub(crate) query: Query,
    /// See [`QueryContext::shares_totals`].
    pub(crate) shares_totals: bool,
    pub(crate) part_readers: PartReaders,
    /// Set if the partial is kept for the next time.
    pub(crate) repetition: Option<Repetition>,
    pub(crate) steps: Step,
}

/// Result of a query, as the reply has it.
#[derive(Default)]
pub(crate) struct NodeAnswer {
    /// Not set if the caller has this version.
    pub(crate) partial: Option<Partial>,
    pub(crate) answered: Vec<ShardId>,
    /// 0 if the partial is not kept.
    pub(crate) version: u64,
    pub(crate) slack: u64,
    pub(crate) needs_ranking: bool,
}

impl NodeAnswer {
    fn once(NodePartial { partial, answered, slack }: NodePartial) -> Self {
        Self { partial: Some(partial), answered, slack, ..Self::default() }
    }
}

/// This node's part of an answer.
#[derive(Debug)]
pub(crate) struct NodePartial {
    pub(crate) partial: Partial,
    pub(crate) answered: Vec<ShardId>,
    /// The most that any sum of a [ranking](ListStage::Ranking) may lack.
    pub(crate) slack: u64,
}

impl NodePartial {
    /// Changes the rows, outside of the threads that serve connections if they are many.
    async fn change<T: Send + 'static>(
        mut self,
        ctx: &Arc<QueryContext>,
        change: impl FnOnce(&mut Partial, &Query) -> T + Send + 'static,
    ) -> Result<(Self, T), QueryRefused> {
        let job = &ctx.job;
        let ctx = Arc::clone(ctx);
        let changed = job.run_sized(self.partial.counted_bytes(), move || {
            let result = change(&mut self.partial, &ctx.query);
            (self, result)
        });
        changed.await
    }

    /// Drops the rows behind the first ones, unless another node may add to them.
    async fn cut(self, asked: &[ShardReader], ctx: &Arc<QueryContext>) -> Result<Self, QueryRefused> {
        if !ctx.query.can_be_cut() || self.shares_groups(asked, &ctx.query) {
            return Ok(self);
        }
        Ok(self.change(ctx, Partial::truncate_to_limit).await?.0)
    }

    /// Returns true if another node will answer for a silent shard, and may add to the groups of this one.
    fn shares_groups(&self, asked: &[ShardReader], query: &Query) -> bool {
        self.answered.len() < asked.len() && !query.has_shard_local_groups()
    }
}

/// Reason to continue with the next attempt of a plan.
#[derive(Debug, thiserror::Error)]
enum AttemptFailed {
    #[error("a dropped URL may be among the first")]
    BoundTooWide,
    #[error("a shard does not respond")]
    SilentShard,
    #[error(transparent)]
    Refused(#[from] QueryRefused),
}

impl From<TooManyRows> for AttemptFailed {
    fn from(error: TooManyRows) -> Self {
        Self::Refused(error.into())
    }
}

/// Answers queries from the shards and the history of this node.
pub(crate) struct QueryExecutor {
    pub(crate) budgets: Arc<QueryBudgets>,
    /// Queries that rank the URLs of a long range.
    ordering: SiteTurns,
    receipt_turns: SiteTurns,
    timeout: Duration,
    metrics: NodeMeter,
    history: Arc<NodeHistory>,
    resources: Arc<ShardResources>,
    live_cache: Arc<LiveCache>,
    batches: Arc<Batches>,
    /// Lets live queries run on half of the cores, so that the others are left to events.
    tick_turns: Semaphore,
    watermarks: Arc<KeptWatermarks>,
    log_throttles: QueryLogThrottles,
}

/// Throttles of messages that each query could cause.
#[derive(Default)]
struct QueryLogThrottles {
    silent_shard: LogThrottle,
    unloaded_day: LogThrottle,
    missing_history: LogThrottle,
}

impl QueryExecutor {
    pub(crate) fn new(
        budgets: Arc<QueryBudgets>,
        timeout: Duration,
        metrics: NodeMeter,
        history: Arc<NodeHistory>,
        resources: Arc<ShardResources>,
        now: EventTime,
    ) -> Self {
        Self {
            receipt_turns: SiteTurns::new(MAX_RECEIPT_CALLS),
            ordering: SiteTurns::new(FULL_RANKING_PERMITS as usize + 1),
            timeout,
            metrics,
            history,
            resources,
            live_cache: LiveCache::new(now, budgets.cached.clone()),
            batches: Arc::default(),
            tick_turns: Semaphore::new(budgets.cores.div_ceil(2)),
            budgets,
            watermarks: Arc::default(),
            log_throttles: QueryLogThrottles::default(),
        }
    }

    async fn plan_and_run(
        &self,
        shards: &[ShardReader],
        ctx: &Arc<QueryContext>,
    ) -> Result<NodePartial, QueryRefused> {
        let snapshot = Step::new("select files").run(self.snapshot(shards, ctx)).await;
        let plan = plan(&ctx.query, snapshot);
        let scope = ReadScope { planned: Some(&plan.files), ..ReadScope::new(shards, ctx) };
        let mut part = run(&plan.attempts, |strategy| self.attempt(strategy, scope)).await?;
        if part.answered.len() < shards.len() && ctx.query.corrections.has_moves() && !ctx.query.lacks_shards
        {
            part.partial.facts.note_unreadable(
                "a shard was silent, so moved pages may lack an address; ask again".to_owned(),
            );
        }
        Ok(part)
    }

    async fn snapshot(&self, shards: &[ShardReader], ctx: &QueryContext) -> Snapshot {
        let filter = ctx.shard_filter(shards.iter().map(|shard| (shard.id(), &[][..])));
        let files = self.select_files(ctx, &filter).await;
        Step::current().count("files", (files.segments.len() + files.cold.len()) as u64);
        let shards = ShardScope { asked: shards.len(), all: self.resources.rules.shards.get() as usize };
        let stored_rows =
            if can_rank(&ctx.query, shards) { self.stored_rows(&files, &ctx.query).await } else { 0 };
        Snapshot { shards, files, stored_rows }
    }

    /// Selects the files of a query. If a cold table lacks a column, the tables of its day answer, as long as they exist.
    async fn select_files(&self, ctx: &QueryContext, filter: &ShardFilter) -> SelectedSegments {
        let Some(history) = ctx.committed.history() else { return SelectedSegments::default() };
        let query = &ctx.query;
        let mut files = select_segments(query, &ctx.span, history, &ctx.days, filter);
        let dimensions = query.all_dimensions();
        if dimensions.is_empty() && query.definitions().all(Measure::needs_no_column) {
            return files;
        }

        // The footers of all files are loaded at once. Their reads would need them anyway.
        let footers =
            join_all(files.cold.iter().map(|file| self.history.reader.cold_footer(&file.segment))).await;
        let mut cold_days = ctx.days.clone();
        let mut unrecorded = UnrecordedDays::new(&dimensions, &self.resources.rules.schema);
        for (file, footer) in files.cold.iter().zip(footers) {
            let suffices = footer.is_ok_and(|footer| {
                let stored = footer.schema();
                footer.count_events(query.site.listed()) == 0
                    || (unrecorded.check(stored, &file.days)
                        && stored
                            .names_without_column(dimensions.iter().copied(), query.definitions())
                            .is_empty())
            });
            if suffices {
                continue;
            }
            for day in file.days.iter().filter_map(|&day| history.day(day)) {
                if matches!(day.form(), DayForm::Compacted { .. }) {
                    cold_days.remove(&day.start());
                }
            }
        }
        if cold_days != ctx.days {
            files = select_segments(query, &ctx.span, history, &cold_days, filter);
        }
        unrecorded.add_gap(&mut files, &self.history.reader).await;
        files
    }

    /// Returns an upper bound on the rows of the queried sites in large files.
    async fn stored_rows(&self, files: &SelectedSegments, query: &Query) -> u64 {
        let mut segments: Vec<_> = files.segments.iter().map(|file| &file.segment).collect();
        let mut cold: Vec<_> = files.cold.iter().map(|file| &file.segment).collect();
        segments.retain(|file| file.rows >= LARGE_SEGMENT_ROWS);
        cold.retain(|file| file.rows >= LARGE_SEGMENT_ROWS);
        let rows_of_all_sites = segments.iter().chain(&cold).map(|file| file.rows).sum();
        if rows_of_all_sites < MANY_ROWS {
            return rows_of_all_sites;
        }
        // Other sites may have most of these rows. The footers tell.
        let site = query.site.listed();
        let reader = &self.history.reader;
        let rows = join_all(segments.iter().map(|file| reader.count_rows(file, site)));
        let footers = join_all(cold.iter().map(|file| reader.cold_footer(file)));
        let (rows, footers) = tokio::join!(rows, footers);
        rows.into_iter().chain(footers.iter().flatten().map(|footer| footer.count_events(site))).sum()
    }

    async fn attempt(&self, strategy: Strategy, scope: ReadScope<'_>) -> Result<NodePartial, AttemptFailed> {
        let part = match strategy {
            Strategy::OnePass => self.read_all_groups(scope).await?,
            Strategy::Ranked { by, is_large } => {
                let permits = if matches!(by, Ranking::FirstPages(_)) { 1 } else { FULL_RANKING_PERMITS };
                let _turn = if is_large { self.ranking_turn(scope.ctx, permits).await } else { None };
                self.rank_and_read(by, ReadScope { narrows_segments: is_large, ..scope }).await?
            }
            Strategy::Halves => self.answer_in_halves(scope).await?,
        };
        Ok(NodePartial { partial: part.partial.checked()?, ..part })
    }

    async fn read_all_groups(&self, scope: ReadScope<'_>) -> Result<NodePartial, QueryRefused> {
        let part = Step::new("pass: all measures").run(self.read(scope, ReadPass::Everything)).await?.part;
        part.cut(scope.shards, scope.ctx).await
    }

    async fn rank_and_read(
        &self,
        ranking: Ranking,
        scope: ReadScope<'_>,
    ) -> Result<NodePartial, AttemptFailed> {
        let query = &scope.ctx.query;
        // `dropped` is a bound on the other URLs. It is not set if the ranking is exact.
        let (mut ranked, dropped) = Step::new("pass: ranking").run(self.rank(ranking, scope)).await?;
        check_shards(&ranked, scope)?;
        if query.needs_only_order_measure() && dropped.is_none() {
            return Ok(ranked);
        }
        if let (ListStage::Ranking, Some(dropped)) = (&query.stage, &dropped) {
            // A slack of 0 would hide dropped URLs whose sums are 0.
            ranked.slack = dropped.most().max(1);
            return Ok(ranked.change(scope.ctx, Partial::truncate_to_limit).await?.0);
        }

        let facts = std::mem::take(&mut ranked.partial.facts);
        let mut shards = scope.shards.to_vec();
        shards.retain(|shard| ranked.answered.contains(&shard.id()));
        let planned = scope.planned.filter(|_| shards.len() == scope.shards.len());
        let step = Step::new("pass: measures of the first");
        step.count("groups", ranked.partial.len() as u64);
        // Without a watermark, open buckets may have grown since. The rows show current numbers, in the order of the first pass.
        let pass = ReadPass::Winners(Arc::new(ranked.partial));
        let mut part = step.run(self.read(ReadScope { shards: &shards, planned, ..scope }, pass)).await?.part;
        check_shards(&part, scope)?;
        if part.answered.len() < shards.len() {
            // The ranking has rows and facts of a shard for which another node will answer.
            shards.retain(|shard| part.answered.contains(&shard.id()));
            drop(part);
            let again =
                Box::pin(self.rank_and_read(ranking, ReadScope { shards: &shards, planned: None, ..scope }));
            return Step::new("start again without a silent shard").run(again).await;
        }
        if let Some(dropped) = dropped {
            let truncated = part.change(scope.ctx, move |partial, query| {
                let is_proven = dropped.are_below(partial, query);
                partial.truncate_to_limit(query);
                is_proven
            });
            let (truncated, true) = truncated.await? else { return Err(AttemptFailed::BoundTooWide) };
            part = truncated;
        }

        let last_facts = std::mem::replace(&mut part.partial.facts, facts);
        // The numbers are those of the last pass, and only that one has read all measures.
        part.partial.facts.history_digest = last_facts.history_digest;
        part.partial.facts.merge_gaps(last_facts);
        Ok(part)
    }

    /// Returns the first rows with the measure that orders them.
    async fn rank(
        &self,
        ranking: Ranking,
        scope: ReadScope<'_>,
    ) -> Result<(NodePartial, Option<OtherUrls>), QueryRefused> {
        let scope = match ranking {
            Ranking::FirstPages(pages) => ReadScope { first_pages: Some(pages), ..scope },
            Ranking::UrlSums => scope,
        };
        let ReadResult { pass, part, .. } = self.read(scope, ReadPass::UrlSums(Arc::default())).await?;
        let ReadPass::UrlSums(sums) = pass else {
            unreachable!("a read ends with the pass that it began with")
        };
        let ctx = Arc::clone(scope.ctx);
        let RankedUrls { mut rows, others, is_exact } =
            scope.ctx.job.run(move || sums.winners(&ctx.query)).await??;
        rows.facts = part.partial.facts;
        Ok((NodePartial { partial: rows.checked()?, ..part }, (!is_exact).then_some(others)))
    }

    /// The future is boxed, because each half has a plan of its own.
    fn answer_in_halves<'a>(
        &'a self,
        ReadScope { shards, ctx, .. }: ReadScope<'a>,
    ) -> BoxFuture<'a, Result<NodePartial, QueryRefused>> {
        Box::pin(async move {
            let mut half = QueryContext { part_readers: PartReaders::Owners, ..QueryContext::clone(ctx) };
            half.query.lacks_shards = true;
            let ctx = &Arc::new(half);
            let (first, second) = shards.split_at(shards.len() / 2);
            let mut all = Step::new("first half").run(self.plan_and_run(first, ctx)).await?;
            let second = Step::new("second half").run(self.plan_and_run(second, ctx)).await?;
            let job = &ctx.job;
            let ctx = Arc::clone(ctx);
            let merged = job.run(move || {
                let first_digest = all.partial.facts.history_digest;
                all.partial.merge(&second.partial);
                // Both halves have read the same history. Other nodes report its digest once.
                if second.partial.facts.history_digest == first_digest {
                    all.partial.facts.history_digest = first_digest;
                }
                all.partial.truncate_to_limit(&ctx.query);
                all.answered.extend(second.answered);
                all
            });
            merged.await
        })
    }

    /// Returns the context with the current commits.
    fn renewed(&self, ctx: &QueryContext) -> QueryContext {
        let committed = self.history.committed();
        let days = committed.history().map(|history| whole_days(&ctx.query, history)).unwrap_or_default();
        QueryContext {
            committed,
            days,
            unreadable_days: BTreeMap::new(),
            is_outdated: Arc::default(),
            ..ctx.clone()
        }
    }

    /// Waits until the site may run another large ranking.
    async fn ranking_turn(&self, ctx: &QueryContext, permits: u32) -> Option<OwnedSemaphorePermit> {
        if let Some(turn) = self.ordering.acquire(&ctx.job, permits).now_or_never() {
            return turn;
        }
        // The queries that have the turn may be waiting for this one.
        ctx.participant.release_others();
        self.ordering.acquire(&ctx.job, permits).await
    }

    /// Returns a reader of files. The rows that it decodes stay reserved until it is dropped.
    fn reader(&self, job: &Job) -> Reader {
        self.history.reader.within(&job.reads)
    }
}

/// Runs the attempts of a plan until one succeeds.
async fn run<T, F>(attempts: &[Attempt], start: impl Fn(Strategy) -> F) -> Result<T, QueryRefused>
where
    F: Future<Output = Result<T, AttemptFailed>>,
{
    // Each plan has the one pass, which fails for no other reason.
    let mut refusal = QueryRefused::from(TooManyRows);
    for (index, attempt) in attempts.iter().enumerate() {
        let step = Step::new(attempt.strategy);
        let failure = match step.run(start(attempt.strategy)).await {
            Ok(part) => {
                for unused in &attempts[index + 1..] {
                    Step::new(unused.strategy).note("fallback, not needed");
                }
                return Ok(part);
            }
            Err(failure) => failure,
        };
        step.note(format_args!("failed: {failure}"));
        match failure {
            AttemptFailed::Refused(refused) if attempt.is_leanest || !refused.is_over_limit() => {
                return Err(refused);
            }
            AttemptFailed::Refused(refused) => refusal = refused,
            AttemptFailed::BoundTooWide | AttemptFailed::SilentShard => {}
        }
    }
    Err(refusal)
}

/// Fails if another node will answer for a silent shard, and its rows would be added to groups that this node has dropped.
fn check_shards(part: &NodePartial, scope: ReadScope<'_>) -> Result<(), AttemptFailed> {
    if part.shares_groups(scope.shards, &scope.ctx.query) { Err(AttemptFailed::SilentShard) } else { Ok(()) }
}
