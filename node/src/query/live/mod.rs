//! Answers repeated queries at the cost of what has changed.
//!
//! ```text
//! once for a site:  visit each shard --> cursor, and the changes since the cursors of its queries
//! usually:          apply the changes --> increment
//! otherwise:        move the range --> apply the changes --> read what is missing --> whole
//! ```
//!
//! A query that cannot be kept, such as the top URLs of many large days, is answered like any other.

pub(super) mod batches;
pub(crate) mod cache;
pub(crate) mod follow;
mod kept;
mod refill;

use super::cursor::Tick;
use super::cursor::watermark::Watermark;
use super::job::Job;
use super::query_context::QueryContext;
use super::{NodeAnswer, NodeQuery, QueryExecutor, QueryRefused};
use crate::shard::ShardReader;
use cache::LockedEntry;
use kept::KeptQuery;
use refill::Refill;
use std::sync::Arc;
use tidemark_model::data::frames::frame::Frame;

/// Size of the rows that take about as long to handle as one new event.
const BYTES_PER_EVENT: usize = 16;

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
        let mut readers = Vec::new();
        for (asked, entry) in queries.iter().zip(entries) {
            if let Some(kept) = entry.as_ref().and_then(|entry| entry.state.kept.as_ref()) {
                readers.push((&asked.query, &kept.cursor));
            }
        }
        self.visit(call, &first.shards, first.query.site.listed(), marks, &readers).await.map(Arc::new)
    }

    /// Answers a repeated query. Returns `None` if it must be answered like any other.
    pub(super) async fn answer_live(
        &self,
        mut entry: LockedEntry,
        tick: &Arc<Tick>,
        shards: &Arc<[ShardReader]>,
        ctx: &Arc<QueryContext>,
    ) -> Result<Option<NodeAnswer>, QueryRefused> {
        entry.state.kept.get_or_insert_with(|| KeptQuery::new(&ctx.query, Arc::clone(&tick.cursor)));
        let shared = Arc::clone(&entry.entry);
        let update = Update { entry, ctx: Arc::clone(ctx), shards: Arc::clone(shards) };
        let drops_rows = ctx.query.has_shard_local_groups();
        // A query that is refused with all its rows may fit without them.
        match self.update(update, tick).await {
            Err(QueryRefused::TooManyRows(_)) if drops_rows => shared.pause(cache::TOO_LARGE),
            Err(QueryRefused::TooLarge { .. }) => shared.pause(cache::TOO_LARGE),
            Err(QueryRefused::MemoryInUse) if drops_rows => shared.pause(cache::NO_ROOM),
            Err(refused @ QueryRefused::TooManyRows(_)) => {
                shared.pause(cache::TOO_LARGE);
                return Err(refused);
            }
            answered => return answered,
        }
        Ok(None)
    }

    async fn update(&self, update: Update, tick: &Arc<Tick>) -> Result<Option<NodeAnswer>, QueryRefused> {
        let known_version = update.entry.repetition.known_version;
        let mut update = advance(update, tick).await?;
        let mut extent = "since";
        if !update.kept().is_complete() {
            match Box::pin(self.refill(update)).await? {
                Refill::Done(refilled, read) => (update, extent) = (refilled, read),
                Refill::NotKept(answer) => return Ok(answer.map(|answer| *answer)),
            }
        }
        update.ctx.participant.release_others();
        let is_unchanged = update.kept().has_version(known_version);
        self.metrics.live_queries.with([if is_unchanged { "nothing" } else { extent }]).inc();
        if is_unchanged {
            let answered = update.shards.iter().map(ShardReader::id).collect();
            return Ok(Some(NodeAnswer { answered, version: known_version, ..NodeAnswer::default() }));
        }
        self.reply(update).await.map(Some)
    }

    async fn reply(&self, update: Update) -> Result<NodeAnswer, QueryRefused> {
        let kept = update.kept();
        // Callers without increments share an entry, and one must not outdate the version of another.
        let keeps_version = kept.version != 0 && update.entry.repetition.follower == 0;
        let version = if keeps_version { kept.version } else { update.entry.next_version() };
        let bytes = kept.row_bytes();
        let rows = update.change(bytes, move |kept, ctx| {
            kept.version = version;
            let Some(total) = &mut kept.total else { unreachable!("the total is complete") };
            ctx.job.allowed(total.partial.whole(&ctx.query, &ctx.job.allowance))
        });
        let (update, partial) = rows.await?;
        let partial = Some(partial?.checked()?);
        let answered = update.shards.iter().map(ShardReader::id).collect();
        Ok(NodeAnswer { partial, answered, version, ..NodeAnswer::default() })
    }
}

async fn advance(update: Update, tick: &Arc<Tick>) -> Result<Update, QueryRefused> {
    let kept = update.kept();
    let Some(changes) = tick.changes_since(&kept.cursor) else { return Ok(update) };
    let query = &update.ctx.query;
    let events: usize = changes.frames.iter().map(Frame::row_count).sum();
    // An event with several lists has a row for each combination of their items.
    let has_many_rows = query.group_by.iter().filter(|field| field.list().is_some()).count() > 1;
    let moved_bytes = if kept.has_moved(query) { kept.row_bytes() } else { 0 };
    let bytes = if has_many_rows || kept.has_other_window(query) {
        usize::MAX
    } else {
        events * BYTES_PER_EVENT + moved_bytes + update.entry.repetition.query_bytes
    };
    let tick = Arc::clone(tick);
    let advancing = update.change(bytes, move |kept, ctx| {
        kept.set_query(&ctx.query, &tick);
        kept.advance(&tick, &ctx.job.allowance).map(drop)
    });
    let (update, advanced) = advancing.await?;
    advanced?;
    Ok(update)
}
