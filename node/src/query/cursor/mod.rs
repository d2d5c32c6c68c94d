//! The cursor: how far a node has come in the events of a site.
//!
//! Events only arrive, and then move from the shards into commits. So two things name all of them: the commits, and the number of events in each
//! uncommitted bucket. Readers use them in three ways:
//!
//! * The queries of a screen read up to the same positions, the [`watermark`], so that their numbers add up.
//! * A live query keeps its cursor. One visit to each shard gives the next one, and the events in between, for all queries of a call.
//! * A coordinator keeps an answer while both have the same digest for its range: see [`stamps`].
//!
//! Invariant: between two cursors, each bucket has gained exactly its new events, or it is reported as unknown.
//!
//! A read at a cursor sees further events if a bucket is committed or rebuilt meanwhile. That bucket is unknown at the next cursor, so
//! these events are not added twice.

mod stamps;
pub(crate) mod watermark;

use super::QueryExecutor;
use super::job::Job;
use super::spans::{
    ALL_TIME, Span, buckets, needed_spans, overlap, replaced_spans, span_of_bucket, span_of_day,
};
use crate::committed::commit_snapshot::CommitSnapshot;
use crate::query::segment_selection::may_have_site;
use crate::shard::{ShardFrames, ShardReader, ShardResources};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_history::catalog::{DayHistory, History};
use tidemark_history::reader::ShardSet;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::events::event::MAX_AHEAD;
use tidemark_model::data::frames::frame::{Frame, FramePosition, NewEvents};
use tidemark_model::data::schema::REVENUE;
use tidemark_model::data::time::BucketStart;
use tidemark_model::query::Query;
use watermark::{ShardMark, Watermark};

/// It holds no events.
pub(super) struct Cursor {
    pub(super) history: Arc<History>,
    pub(super) watermark: Arc<Watermark>,
    /// Buckets of which the shards may have events of the site.
    pub(super) uncommitted: BTreeSet<BucketStart>,
    /// Events in the tables beside each frame that has commits, if memory has all of them.
    in_tables: BTreeMap<(ShardId, BucketStart), u64>,
    /// Blocks of each other frame that has commits, if the position includes all of its events.
    late_blocks: BTreeMap<(ShardId, BucketStart), Coverage>,
    /// See [`ShardFrames::unreadable`].
    unreadable: BTreeMap<(ShardId, BucketStart), Option<usize>>,
}

/// Difference between an earlier cursor and the current one.
pub(super) struct Changes {
    since: Arc<Cursor>,
    /// Times that the queries read. Other events are left out.
    wanted: Vec<Span>,
    pub(super) events: NewEvents,
    /// Taken from `events` after the last shard.
    pub(super) frames: Vec<Frame>,
    /// Times that have changed in another way.
    pub(super) unknown: Vec<Span>,
}

/// The shards of a call, with the commits that they must agree with.
#[derive(Clone)]
pub(super) struct Sources {
    pub(super) shards: Arc<[ShardReader]>,
    pub(super) committed: Arc<CommitSnapshot>,
    pub(super) resources: Arc<ShardResources>,
    /// Not set for all sites.
    pub(super) site: Option<String>,
}

/// The cursor of a call, and the changes since each cursor that one of its queries has reached.
pub(super) struct Tick {
    pub(super) sources: Sources,
    pub(super) cursor: Arc<Cursor>,
    changes: Vec<Changes>,
}

/// A tick while the shards are visited.
pub(super) struct Visit {
    sources: Sources,
    marks: Arc<Watermark>,
    changes: Vec<Changes>,
    now: Cursor,
    reached: Watermark,
}

impl QueryExecutor {
    /// Returns the cursor at `marks`, and the changes for queries at earlier ones; `None` if the shards cannot be read now.
    pub(super) async fn visit(
        &self,
        call: &Job,
        shards: &Arc<[ShardReader]>,
        site: Option<&str>,
        marks: Arc<Watermark>,
        readers: &[(&Query, &Arc<Cursor>)],
    ) -> Option<Tick> {
        // If the copies exceed its memory, the call goes on.
        let copying = self.budgets.start_within(call, call.owner().clone());
        for is_retry in [false, true] {
            let _pause = if is_retry { Some(self.history.hand_over.pause().await) } else { None };
            let _turn = if is_retry { None } else { self.tick_turns.acquire().await.ok() };
            let sources = self.sources(shards, site);
            let changes = sources.wanted_changes(readers, &copying.allowance);
            let visit = sources.begin_visit(Arc::clone(&marks), changes)?;
            if let Some(tick) = call.run(move || visit_shards(vec![visit])?.pop()).await.ok()? {
                return Some(tick);
            }
        }
        None
    }

    pub(super) fn sources(&self, shards: &Arc<[ShardReader]>, site: Option<&str>) -> Sources {
        Sources {
            shards: Arc::clone(shards),
            committed: self.history.committed(),
            resources: Arc::clone(&self.resources),
            site: site.map(str::to_owned),
        }
    }
}

/// Visits each shard once for several sites, which have the same shards and commits. Returns `None` if an actor must do work first.
pub(super) fn visit_shards(mut visits: Vec<Visit>) -> Option<Vec<Tick>> {
    let Sources { shards, committed, .. } = visits.first()?.sources.clone();
    for shard in &*shards {
        shard.try_frames(committed.version(), |frames| {
            for visit in &mut visits {
                visit.add_shard(shard.id(), &frames);
            }
        })?;
    }
    Some(visits.into_iter().map(Visit::finish).collect())
}

impl Visit {
    fn add_shard(&mut self, id: ShardId, frames: &ShardFrames) {
        let Self { sources, marks, changes, now, reached } = self;
        let last = changes.first().map(|changes| &*changes.since);
        let mark = sources.mark(id, frames, marks.shards.get(&id).map(Arc::as_ref), last, now);
        for changes in changes {
            sources.compare_shard(id, frames, &mark, &now.history, changes);
        }
        reached.shards.insert(id, Arc::new(mark));
    }

    fn finish(self) -> Tick {
        let Self { sources, mut changes, mut now, reached, .. } = self;
        now.watermark = Arc::new(reached);
        now.uncommitted.extend(now.unreadable.keys().map(|&(_, start)| start));
        for changes in &mut changes {
            changes.frames = changes.events.take_frames();
            sources.compare_commits(&now, changes);
            let then = &changes.since.unreadable;
            for (key, blocks) in then.iter().chain(&now.unreadable) {
                if blocks.is_none() || then.get(key) != now.unreadable.get(key) {
                    changes.unknown.push(span_of_bucket(key.1));
                }
            }
        }
        Tick { sources, cursor: Arc::new(now), changes }
    }
}

impl Tick {
    pub(super) fn copied_events(&self) -> usize {
        self.changes.iter().flat_map(|changes| &changes.frames).map(Frame::row_count).sum()
    }

    pub(super) fn watermark(&self) -> Arc<Watermark> {
        Arc::clone(&self.cursor.watermark)
    }

    /// Returns `None` for a query that has begun at this cursor.
    pub(super) fn changes_since(&self, cursor: &Arc<Cursor>) -> Option<&Changes> {
        self.changes.iter().find(|changes| Arc::ptr_eq(&changes.since, cursor))
    }

    /// Reads the frames of a query's `active`. Returns `None` if memory lacks some.
    pub(super) fn read_window(&self, query: &Query, mut read: impl FnMut(&Frame)) -> Option<()> {
        let first = query.active_from()?;
        let mut starts: BTreeSet<BucketStart> = buckets(first.time()..query.as_of.plus(MAX_AHEAD)).collect();
        starts.extend(self.cursor.uncommitted.iter().copied());
        starts.extend(self.sources.committed.tables().iter().map(|(start, _)| start));
        for &start in starts.range(first..) {
            self.sources.read_bucket(start, self.sources.site(), &self.cursor.watermark, &mut read)?;
        }
        Some(())
    }
}

impl Sources {
    fn site(&self) -> Option<&str> {
        self.site.as_deref()
    }

    /// Returns empty changes for each cursor that some of the queries have reached.
    pub(super) fn wanted_changes(
        &self,
        readers: &[(&Query, &Arc<Cursor>)],
        allowance: &Allowance,
    ) -> Vec<Changes> {
        let mut all: Vec<Changes> = Vec::new();
        for &(_, since) in readers {
            if all.iter().any(|changes| Arc::ptr_eq(&changes.since, since)) {
                continue;
            }
            let queries =
                readers.iter().filter(|(_, cursor)| Arc::ptr_eq(cursor, since)).map(|&(query, _)| query);
            // The copies also need the fields that tell hidden events from the others.
            let hidden = queries.clone().flat_map(|query| query.corrections.hidden());
            let hidden_by = hidden
                .clone()
                .flat_map(|hidden| &hidden.filters)
                .filter_map(|filter| filter.field.dimension());
            let schema = &self.resources.rules.schema;
            let amounts = hidden.filter(|hidden| hidden.amount.is_some()).filter_map(|_| {
                schema.measures().iter().find(|measure| measure.aggregate.value() == Some(REVENUE))
            });
            let dimensions = queries.clone().flat_map(Query::dimension_names).chain(hidden_by);
            let measures = queries.clone().flat_map(Query::definitions).chain(amounts);
            all.push(Changes {
                since: Arc::clone(since),
                wanted: queries.flat_map(needed_spans).collect(),
                events: NewEvents::new(schema, dimensions, measures, allowance),
                frames: Vec::new(),
                unknown: Vec::new(),
            });
        }
        all
    }

    /// Prepares the way to the current cursor, or to that of the marks. Returns `None` until the commits are known.
    pub(super) fn begin_visit(self, marks: Arc<Watermark>, changes: Vec<Changes>) -> Option<Visit> {
        let now = Cursor {
            history: Arc::clone(self.committed.history()?),
            watermark: Arc::default(),
            uncommitted: BTreeSet::new(),
            in_tables: BTreeMap::new(),
            late_blocks: BTreeMap::new(),
            unreadable: BTreeMap::new(),
        };
        Some(Visit { sources: self, marks, changes, now, reached: Watermark::default() })
    }

    /// Returns the positions of a shard's frames, and notes its other state in the cursor.
    fn mark(
        &self,
        id: ShardId,
        shard: &ShardFrames,
        earlier: Option<&ShardMark>,
        last: Option<&Cursor>,
        now: &mut Cursor,
    ) -> ShardMark {
        let mut mark = ShardMark::new();
        for &(start, blocks) in &shard.unreadable {
            mark.insert(start, None);
            now.unreadable.insert((id, start), blocks);
        }
        for frame in &shard.frames {
            let start = frame.start();
            let is_complete = shard.complete.contains(&start);
            let position = match earlier.map(|earlier| earlier.get(&start)) {
                Some(Some(Some(position))) if position.is_in(frame) => position.clone(),
                Some(None) if !is_complete => continue,
                _ => frame.position_after(last.and_then(|last| last.position(id, start)), self.site()),
            };
            if position.events() > 0 {
                now.uncommitted.insert(start);
            }
            if has_commits(&now.history, id, start) {
                if let Some(events) = self.in_tables(id, start, is_complete) {
                    now.in_tables.insert((id, start), events);
                } else if frame.position_after(Some(&position), self.site()).events() == position.events() {
                    now.late_blocks.insert((id, start), frame.coverage().clone());
                }
            }
            mark.insert(start, Some(position));
        }
        mark
    }

    /// Copies the new events of a shard, and checks that those of the frames which have left are committed.
    fn compare_shard(
        &self,
        id: ShardId,
        shard: &ShardFrames,
        mark: &ShardMark,
        history: &History,
        changes: &mut Changes,
    ) {
        let Changes { since, wanted, events, unknown, .. } = changes;
        for frame in &shard.frames {
            let start = frame.start();
            let from = since.position(id, start).filter(|position| position.is_in(frame));
            if let Some(Some(to)) = mark.get(&start)
                && wanted.iter().any(|span| span.contains(&start.time()))
                && events.add(frame, from, to).is_none()
            {
                unknown.push(span_of_bucket(start));
            }
        }
        for &start in since.watermark.shards.get(&id).into_iter().flat_map(|then| then.keys()) {
            let position = mark.get(&start).and_then(Option::as_ref);
            if since.may_have_read_successor(id, start, position) {
                unknown.push(span_of_bucket(start));
            } else if since.events_that_left(id, start, position) > 0 {
                let in_tables = self.in_tables(id, start, shard.complete.contains(&start));
                if !since.explains(id, start, position, in_tables, history) {
                    unknown.push(span_of_bucket(start));
                }
            }
        }
    }

    /// Checks that new records have no events but those that the shards had.
    fn compare_commits(&self, now: &Cursor, Changes { since, unknown, .. }: &mut Changes) {
        let then = &since.history;
        if Arc::ptr_eq(then, &now.history) {
            return;
        }
        let has_lost_a_day = then.all_days().any(|day| now.history.day(day.start()).is_none());
        if has_lost_a_day || then.damaged() != now.history.damaged() {
            unknown.push(ALL_TIME);
            return;
        }
        for day in now.history.all_days() {
            let earlier = then.day(day.start());
            if !earlier.is_some_and(|earlier| Arc::ptr_eq(earlier, day)) {
                unknown.extend(replaced_spans(earlier.map(Arc::as_ref), day, self.site()));
                let changed = day.open_buckets().filter(|&start| self.has_unseen_commit(since, now, start));
                unknown.extend(changed.map(span_of_bucket));
            }
        }
    }

    fn has_unseen_commit(&self, then: &Cursor, now: &Cursor, start: BucketStart) -> bool {
        let known = then.history.bucket(start).commits;
        let commits = now.history.bucket(start).commits;
        if commits.len() == known.len() {
            return false;
        }
        let new = commits.iter().filter(|commit| {
            known.iter().all(|known| known.number() != commit.number())
                && may_have_site(self.site(), commit.message())
        });
        new.flat_map(|commit| commit.shards()).filter(|id| now.watermark.shards.contains_key(id)).any(|id| {
            let in_tables =
                now.in_tables.get(&(id, start)).copied().or_else(|| self.in_tables(id, start, false));
            !then.explains(id, start, now.position(id, start), in_tables, &now.history)
        })
    }

    /// Returns the site's events in the tables of a shard's bucket; `None` if memory may lack committed ones.
    fn in_tables(&self, id: ShardId, start: BucketStart, is_complete: bool) -> Option<u64> {
        let tables = self.committed.tables().of(start);
        let has_all = is_complete || tables.is_some_and(|tables| tables.complete().contains(id));
        has_all.then(|| tables.map_or(0, |tables| tables.count_events(id, self.site())))
    }

    /// Reads a bucket in the shards, up to the marks, and in the tables. Returns `None` if memory lacks a part of it.
    fn read_bucket(
        &self,
        start: BucketStart,
        site: Option<&str>,
        marks: &Watermark,
        mut read: impl FnMut(&Frame),
    ) -> Option<()> {
        let history = self.committed.history()?;
        for shard in &*self.shards {
            let id = shard.id();
            let has_all = shard.try_frames(self.committed.version(), |shard| {
                let frame = shard.frames.iter().find(|frame| frame.start() == start);
                if let Some(frame) = frame.and_then(|frame| marks.rewind(id, frame, site)) {
                    read(&frame);
                }
                let is_stored = has_commits(history, id, start)
                    && self.in_tables(id, start, shard.complete.contains(&start)).is_none();
                !is_stored && shard.unreadable.iter().all(|&(other, _)| other != start)
            });
            if has_all != Some(true) {
                return None;
            }
        }
        if let Some(tables) = self.committed.tables().of(start) {
            let shards: ShardSet = self.shards.iter().map(ShardReader::id).collect();
            for frame in tables.rows_of(&shards, site, self.resources.rules.shards) {
                read(&frame);
            }
        }
        Some(())
    }
}

impl Cursor {
    /// Returns false if a read of this time would find nothing.
    pub(super) fn may_have_events(&self, span: &Span, site: Option<&str>) -> bool {
        let is_within = |start: &BucketStart| span.contains(&start.time());
        let has_records = |day: &Arc<DayHistory>| {
            let mut commits =
                day.open_buckets().filter(is_within).flat_map(|start| day.bucket(start).commits);
            overlap(&(day.start().time()..day.replaced_until()), span)
                || !self.history.damage_of(day.start()).is_empty()
                || commits.any(|commit| may_have_site(site, commit.message()))
        };
        self.uncommitted.iter().any(is_within)
            || self.history.all_days().filter(|day| overlap(&span_of_day(day.start()), span)).any(has_records)
    }

    fn position(&self, id: ShardId, start: BucketStart) -> Option<&FramePosition> {
        self.watermark.shards.get(&id)?.get(&start)?.as_ref()
    }

    /// Returns the events of a frame, unless the shard still has it at a later position.
    fn events_that_left(&self, id: ShardId, start: BucketStart, later: Option<&FramePosition>) -> u64 {
        let has_left = |position: &&FramePosition| !later.is_some_and(|later| later.shares_frame(position));
        self.position(id, start).filter(has_left).map_or(0, FramePosition::events)
    }

    /// Returns true if another frame with events has taken the place of one. The position hides none of them from a read.
    fn may_have_read_successor(
        &self,
        id: ShardId,
        start: BucketStart,
        later: Option<&FramePosition>,
    ) -> bool {
        self.position(id, start)
            .zip(later)
            .is_some_and(|(then, later)| !later.shares_frame(then) && later.events() > 0)
    }

    /// Returns true if later commits have just the events of this cursor. Tables lose none, so equal numbers in them mean equal events.
    fn explains(
        &self,
        id: ShardId,
        start: BucketStart,
        later: Option<&FramePosition>,
        in_tables: Option<u64>,
        history: &History,
    ) -> bool {
        if let Some(blocks) = self.late_blocks.get(&(id, start)) {
            return *blocks == history.coverage_of(start, id).without(&self.history.coverage_of(start, id));
        }
        let before = if has_commits(&self.history, id, start) {
            self.in_tables.get(&(id, start)).copied()
        } else {
            Some(0)
        };
        before.is_some_and(|before| in_tables == Some(before + self.events_that_left(id, start, later)))
    }
}

fn has_commits(history: &History, id: ShardId, start: BucketStart) -> bool {
    let bucket = history.bucket(start);
    bucket.through > 0 || bucket.commits.iter().any(|commit| commit.shards().any(|shard| shard == id))
}
