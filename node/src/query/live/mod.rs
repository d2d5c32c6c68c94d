//! Answers repeated queries at the cost of what has changed.
//!
//! Owns: the steps of an update, and the form of its reply.
//! Does not own: finding changes (`moment`), applying them (`kept`), reading what they leave open (`refill`), limits (`cache`).
//!
//! ```text
//! once for a call:  visit each shard --> moment, and the changes since the moments of its queries
//! for each query:   apply the changes --> read what is missing, mostly nothing --> unchanged, increment or whole
//! ```
//!
//! A query that cannot be kept, such as the top URLs of many large days, is answered like any other.

pub(crate) mod cache;
mod kept;
mod moment;
mod refill;
pub(crate) mod spans;

use super::call::{NodeAnswer, NodeQuery};
use super::job::Job;
use super::query_context::QueryContext;
use super::watermark::Watermark;
use super::{QueryExecutor, QueryRefused};
use crate::shard::ShardReader;
use cache::{LockedEntry, Repetition};
use kept::KeptQuery;
use moment::{Changes, Moment, Sources};
use refill::Refill;
use std::sync::Arc;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::frame::{Frame, NewEvents};
use tidemark_model::query::partial::Partial;

/// Size of the rows that take about as long to handle as one new event.
const BYTES_PER_EVENT: usize = 16;

/// The moment of a call, and the changes since each moment that one of its queries has reached.
pub(super) struct Tick {
    moment: Arc<Moment>,
    changes: Vec<Changes>,
}

impl Tick {
    pub(super) fn watermark(&self) -> Arc<Watermark> {
        Arc::clone(&self.moment.watermark)
    }
}

/// One update of a query. Its computations own it, so the entry stays locked and whole if the caller gives up.
struct Update {
    entry: LockedEntry,
    ctx: Arc<QueryContext>,
    shards: Arc<[ShardReader]>,
}

impl Update {
    fn kept(&self) -> &KeptQuery {
        self.entry.state.kept.as_ref().unwrap_or_else(|| unreachable!("an update begins with a state"))
    }

    /// Changes the state, outside of the threads that serve connections if the work is large.
    async fn change<T: Send + 'static>(
        mut self,
        bytes: usize,
        change: impl FnOnce(&mut KeptQuery, &QueryContext) -> T + Send + 'static,
    ) -> Result<(Self, T), QueryRefused> {
        let ctx = Arc::clone(&self.ctx);
        let changed = ctx.job.run_sized(bytes, move || {
            // A panic leaves no state behind.
            let Some(mut kept) = self.entry.state.kept.take() else {
                unreachable!("an update begins with a state")
            };
            let result = change(&mut kept, &self.ctx);
            self.entry.state.kept = Some(kept);
            (self, result)
        });
        changed.await
    }
}

impl QueryExecutor {
    /// Visits the shards for queries of one site, up to `marks`. Returns `None` if they cannot be followed now.
    pub(super) async fn tick(
        &self,
        call: &Job,
        queries: &[NodeQuery],
        entries: &[Option<LockedEntry>],
        marks: Arc<Watermark>,
    ) -> Option<Arc<Tick>> {
        let first = queries.first()?;
        if marks.shards.is_empty() && !self.count_backlogs(&first.shards).await {
            return None;
        }
        // If the copies exceed its memory, the call goes on.
        let copying = self.budgets.start_within(call, call.owner().clone());
        for is_retry in [false, true] {
            let _pause = if is_retry { Some(self.history.hand_over.pause().await) } else { None };
            let _turn = if is_retry { None } else { self.tick_turns.acquire().await.ok() };
            let mut changes = self.wanted_changes(queries, entries, &copying.allowance);
            let committed = self.history.committed();
            let shards = Arc::clone(&first.shards);
            let site = first.query.site.clone();
            let marks = Arc::clone(&marks);
            let visit = call.run(move || {
                let sources = Sources { shards: &shards, committed: &committed, site: site.only() };
                let moment = Arc::new(sources.moment(&marks, &mut changes)?);
                Some(Arc::new(Tick { moment, changes }))
            });
            if let Some(tick) = visit.await.ok()? {
                return Some(tick);
            }
        }
        None
    }

    /// Returns empty changes for each moment that some of the queries have reached.
    fn wanted_changes(
        &self,
        queries: &[NodeQuery],
        entries: &[Option<LockedEntry>],
        allowance: &Allowance,
    ) -> Vec<Changes> {
        let followers = queries
            .iter()
            .zip(entries)
            .filter_map(|(asked, entry)| Some((&asked.query, &entry.as_ref()?.state.kept.as_ref()?.moment)));
        let mut all: Vec<Changes> = Vec::new();
        for (_, since) in followers.clone() {
            if all.iter().any(|changes| Arc::ptr_eq(&changes.since, since)) {
                continue;
            }
            let queries =
                followers.clone().filter(|(_, moment)| Arc::ptr_eq(moment, since)).map(|(query, _)| query);
            let dimensions = queries.clone().flat_map(|query| query.all_dimensions());
            all.push(Changes {
                since: Arc::clone(since),
                wanted: queries.flat_map(spans::needed_spans).collect(),
                events: NewEvents::new(&self.resources.rules.schema, dimensions, allowance),
                unknown: Vec::new(),
            });
        }
        all
    }

    /// Answers a repeated query. Returns `None` if it must be answered like any other.
    pub(super) async fn answer_live(
        &self,
        mut entry: LockedEntry,
        tick: &Arc<Tick>,
        shards: &Arc<[ShardReader]>,
        ctx: &Arc<QueryContext>,
    ) -> Result<Option<NodeAnswer>, QueryRefused> {
        entry.state.kept.get_or_insert_with(|| KeptQuery::new(&ctx.query, Arc::clone(&tick.moment)));
        let shared = Arc::clone(&entry.entry);
        let update = Update { entry, ctx: Arc::clone(ctx), shards: Arc::clone(shards) };
        let can_be_cut = ctx.query.has_shard_local_groups();
        // A query that is refused with all its rows may fit without them.
        match self.update(update, tick).await {
            Err(QueryRefused::TooManyRows(_)) if can_be_cut => shared.pause(cache::TOO_LARGE),
            Err(QueryRefused::TooLarge { .. }) => shared.pause(cache::TOO_LARGE),
            Err(QueryRefused::MemoryInUse) if can_be_cut => shared.pause(cache::NO_ROOM),
            Err(refused @ QueryRefused::TooManyRows(_)) => {
                shared.pause(cache::TOO_LARGE);
                return Err(refused);
            }
            answered => return answered,
        }
        Ok(None)
    }

    async fn update(&self, update: Update, tick: &Arc<Tick>) -> Result<Option<NodeAnswer>, QueryRefused> {
        let Repetition { follower, known_version, .. } = update.entry.repetition;
        let is_known = known_version != 0 && known_version == update.kept().version;
        let (mut update, increment) = advance(update, tick).await?;
        let mut extent = "since";
        if !update.kept().is_complete() {
            match Box::pin(self.refill(update)).await? {
                Refill::Done(refilled, read) => (update, extent) = (refilled, read),
                Refill::NotKept(answer) => return Ok(answer.map(|answer| *answer)),
            }
        }
        update.ctx.seat.release_others();
        let is_unchanged = is_known && update.kept().version == known_version;
        self.metrics.live_queries.with([if is_unchanged { "nothing" } else { extent }]).inc();
        if is_unchanged {
            let answered = update.shards.iter().map(ShardReader::id).collect();
            return Ok(Some(NodeAnswer { answered, version: known_version, ..NodeAnswer::default() }));
        }
        let update = self.count_values(update).await?;
        self.reply(update, increment.filter(|_| is_known && follower != 0)).await.map(Some)
    }

    /// Replaces bounds that could cause a census by exact numbers. Each update adds its values to them, even those that are not new.
    async fn count_values(&self, update: Update) -> Result<Update, QueryRefused> {
        let kept = update.kept();
        let large = kept.large_values(update.ctx.scan_context.share).map(|(of, _)| of);
        let doubtful: Vec<_> = large.filter(|of| kept.moment.uncommitted.contains(&of.bucket)).collect();
        if doubtful.is_empty() {
            return Ok(update);
        }
        let shards = Arc::clone(&update.shards);
        let committed = self.history.committed();
        let shard_count = self.resources.rules.shards;
        let counted = update.change(usize::MAX, move |kept, ctx| {
            let sources = Sources { shards: &shards, committed: &committed, site: ctx.query.site.only() };
            for of in doubtful.into_iter().take_while(|_| !ctx.job.allowance.is_stopped()) {
                if let Some((total, values)) = kept.total.as_mut().zip(sources.count_values(&of, shard_count))
                {
                    total.values.insert(of, values);
                }
            }
        });
        Ok(counted.await?.0)
    }

    async fn reply(&self, update: Update, increment: Option<Partial>) -> Result<NodeAnswer, QueryRefused> {
        let is_increment = increment.is_some();
        let kept = update.kept();
        // Callers without increments share an entry, and one must not outdate the version of another.
        let keeps_version = kept.version != 0 && update.entry.repetition.follower == 0;
        let version = if keeps_version { kept.version } else { self.live_cache.next_version() };
        let values = kept.large_values(update.ctx.scan_context.share).collect();
        let bytes = if is_increment { 0 } else { kept.row_bytes() };
        let rows = update.change(bytes, move |kept, ctx| {
            kept.version = version;
            let Some(total) = &mut kept.total else { unreachable!("the total is complete") };
            ctx.job.allowed(increment.map_or_else(|| total.partial.whole(&ctx.query, &ctx.job.allowance), Ok))
        });
        let (update, partial) = rows.await?;
        let partial = Some(partial?.checked()?);
        let answered = update.shards.iter().map(ShardReader::id).collect();
        Ok(NodeAnswer { partial, values, answered, version, is_increment })
    }
}

async fn advance(update: Update, tick: &Arc<Tick>) -> Result<(Update, Option<Partial>), QueryRefused> {
    let kept = update.kept();
    let Some(at) = tick.changes.iter().position(|changes| Arc::ptr_eq(&changes.since, &kept.moment)) else {
        // The query is new.
        return Ok((update, None));
    };
    let query = &update.ctx.query;
    let events: usize = tick.changes[at].events.frames().map(Frame::row_count).sum();
    // An event with several lists has a row for each combination of their items.
    let has_many_rows = query.group_by.iter().filter(|field| field.list().is_some()).count() > 1;
    let moved_bytes = if kept.has_moved(query) { kept.row_bytes() } else { 0 };
    let bytes = if has_many_rows { usize::MAX } else { events * BYTES_PER_EVENT + moved_bytes };
    let tick = Arc::clone(tick);
    let (update, increment) =
        update.change(bytes, move |kept, ctx| kept.advance(ctx, &tick.changes[at], &tick.moment)).await?;
    Ok((update, increment?))
}
