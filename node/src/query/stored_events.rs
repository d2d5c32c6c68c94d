//! Finds single events on this node.
//!
//! An event has the same id in journal and archive, so an event that is in both is found once. The journal is listed before the commits are
//! read: a block that leaves the journal meanwhile is in one of them.

mod arrivals;
mod exported;
mod sources;

use super::QueryRefused;
use super::job::{Job, SiteTurns};
use crate::committed::history::NodeHistory;
use crate::shard::ShardResources;
use futures::StreamExt as _;
use sources::{CommittedSegment, EventSource, EventSources};
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::export::Destination;
use tidemark_history::format::table::RawSearch;
use tidemark_journal::{Entry, ReadError};
use tidemark_model::data::blocks::block::DecodedBlock;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::blocks::slice::BlockPart;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::event_search::{EventSearch, NewestEvents};
use tidemark_model::query::partial::Gaps;
use tidemark_proto::v1::{self, Cause};
use tokio::time::Instant;

/// Concurrent searches of a site. Others wait. Each holds up to [`PARALLEL`] segments in memory, of some hundred megabytes at most.
const MAX_SEARCHES: usize = 2;
/// Concurrent reads of a search.
const PARALLEL: usize = 2;
/// Attempts for a search. Blocks that leave the journal during a search require another one.
const TRIES: usize = 3;

pub(crate) struct LocalEvents {
    /// The newest first.
    pub(crate) events: Vec<v1::StoredEvent>,
    /// Start of the part that was searched.
    pub(crate) searched_from: EventTime,
    /// Parts that could not be read.
    pub(crate) gaps: Gaps,
    /// True if another owner of the shards may be able to read some of the gaps.
    pub(crate) ask_another_owner: bool,
}

/// Finds events in the journal and the archive.
pub(crate) struct EventFinder {
    history: Arc<NodeHistory>,
    resources: Arc<ShardResources>,
    destinations: Vec<Arc<dyn Destination>>,
    searches: SiteTurns,
}

struct SearchJob {
    work: Job,
    search: EventSearch,
    /// By shard: whether it is searched.
    wanted_shards: Vec<bool>,
    /// Earlier commits are left out.
    committed_since_ms: i64,
    until: Instant,
}

struct SourceEvents {
    bucket: BucketStart,
    newest: NewestEvents<v1::StoredEvent>,
    gap: Option<String>,
    /// Blocks have left the journal since it was listed.
    is_outdated: bool,
    /// The time was over before all events were searched.
    is_cut: bool,
}

impl SourceEvents {
    fn new(bucket: BucketStart, job: &SearchJob) -> Self {
        let newest = NewestEvents::new(job.search.limit);
        Self { bucket, newest, gap: None, is_outdated: false, is_cut: false }
    }
}

impl EventFinder {
    pub(crate) fn new(
        history: Arc<NodeHistory>,
        resources: Arc<ShardResources>,
        destinations: Vec<Arc<dyn Destination>>,
    ) -> Self {
        Self { history, resources, destinations, searches: SiteTurns::new(MAX_SEARCHES) }
    }

    /// Finds the newest events of these shards. Returns the result so far when `allowed` is over.
    pub(crate) async fn find(
        &self,
        work: &Job,
        shards: &[ShardId],
        search: EventSearch,
        committed_since_ms: i64,
        allowed: Duration,
    ) -> Result<LocalEvents, QueryRefused> {
        let _turn = self.searches.acquire(work, 1).await;
        let until = Instant::now() + allowed;
        let job = Arc::new(SearchJob {
            work: work.clone(),
            search,
            wanted_shards: self.by_shard(shards),
            committed_since_ms,
            until,
        });
        let mut tries = 1;
        loop {
            let sources = EventSources::list(&self.resources.journal, &self.history, &job);
            let (mut result, is_outdated) = self.search(sources, &job).await?;
            if is_outdated && tries < TRIES {
                tries += 1;
                continue;
            }
            if is_outdated {
                result.gaps.note(
                    Cause::Unavailable,
                    "commits changed repeatedly during the search; ask again".to_owned(),
                );
                result.ask_another_owner = true;
            }
            self.add_destinations(&mut result.events).await;
            return Ok(result);
        }
    }

    fn by_shard(&self, shards: &[ShardId]) -> Vec<bool> {
        let mut wanted = vec![false; self.resources.rules.shards.get() as usize];
        for shard in shards {
            wanted[shard.index()] = true;
        }
        wanted
    }

    /// Searches the sources in their order. Returns true if blocks have left the journal meanwhile.
    async fn search(
        &self,
        sources: EventSources,
        job: &Arc<SearchJob>,
    ) -> Result<(LocalEvents, bool), QueryRefused> {
        let EventSources { sources, mut gaps, has_history, expired_until } = sources;
        let mut ask_another_owner = !has_history;
        let mut newest = NewestEvents::new(job.search.limit);
        let mut searched_from = expired_until.map_or(job.search.from, |expired| expired.max(job.search.from));
        let mut is_outdated = false;
        let mut last: Option<BucketStart> = None;
        let searches = sources.into_iter().map(|source| self.search_source(source, Arc::clone(job)));
        let mut searches = futures::stream::iter(searches).buffered(PARALLEL);
        while let Some(source_events) = searches.next().await.transpose()? {
            let is_next_bucket = last.is_some_and(|last| last != source_events.bucket);
            if is_next_bucket
                && (!newest.admits(source_events.bucket.end().as_unix_ms() - 1)
                    || source_events.is_cut
                    || Instant::now() >= job.until)
            {
                searched_from = source_events.bucket.end().max(searched_from);
                break;
            }
            if source_events.is_cut {
                let bucket = source_events.bucket.time();
                gaps.note(
                    Cause::TimedOut,
                    format!("not all events of the bucket {bucket} were searched in time: narrow the search"),
                );
            }
            last = Some(source_events.bucket);
            is_outdated |= source_events.is_outdated;
            ask_another_owner |= source_events.gap.is_some();
            gaps.note_all(Cause::Unavailable, source_events.gap);
            newest.merge(source_events.newest);
        }
        newest.remove_before(searched_from.as_unix_ms());
        let events = newest.into_events().map(|(_, event)| event).collect();
        Ok((LocalEvents { events, searched_from, gaps, ask_another_owner }, is_outdated))
    }

    async fn search_source(
        &self,
        source: EventSource,
        job: Arc<SearchJob>,
    ) -> Result<SourceEvents, QueryRefused> {
        match source {
            EventSource::Journal { bucket, entries } => {
                let resources = Arc::clone(&self.resources);
                let work = job.work.clone();
                work.run(move || search_journal(&resources, bucket, &entries, &job)).await
            }
            EventSource::Segment(segment) => self.search_segment(segment, job).await,
        }
    }

    async fn search_segment(
        &self,
        segment: CommittedSegment,
        job: Arc<SearchJob>,
    ) -> Result<SourceEvents, QueryRefused> {
        let mut events = SourceEvents::new(segment.bucket, &job);
        // No narrower search reads less of a segment. So a segment that exceeds a small budget is read all the same.
        let size_bytes = segment.segment.size_bytes.min(job.work.limit_bytes() / PARALLEL as u64);
        let _memory = job.work.reserve(size_bytes as usize)?;
        let bytes = match self.history.store().get(&segment.segment.path).await {
            Ok(bytes) => bytes,
            Err(error) => {
                events.gap = Some(error.to_string());
                return Ok(events);
            }
        };
        let shards = self.resources.rules.shards;
        let work = job.work.clone();
        work.run(move || {
            let search = RawSearch {
                search: &job.search,
                flushes: &segment.flushes,
                shards,
                wanted_shards: &job.wanted_shards,
                allowance: &job.work.allowance,
            };
            let searched = search.run(&segment.segment, &bytes, &mut events.newest);
            events.gap = searched.err().map(|error| error.to_string());
            for event in events.newest.events_mut() {
                event.committed_at_ms = segment.committed_at_ms;
            }
            events
        })
        .await
    }
}

/// Searches blocks of the journal, the newest first. Blocks the thread.
fn search_journal(
    resources: &ShardResources,
    bucket: BucketStart,
    entries: &[Entry],
    job: &SearchJob,
) -> SourceEvents {
    let mut result = SourceEvents::new(bucket, job);
    let mut decoded = DecodedBlock::default();
    for entry in entries.iter().rev() {
        if Instant::now() >= job.until || job.work.allowance.is_stopped() {
            result.is_cut = true;
            break;
        }
        match read_block(resources, entry, &mut decoded) {
            Ok(true) => {
                let events = BlockPart::in_bucket(&decoded, bucket).events;
                job.search.search_block((entry.id, &decoded), bucket, &events, &mut result.newest);
            }
            Ok(false) => result.is_outdated = true,
            Err(error) => result.gap = Some(error),
        }
    }
    result
}

/// Reads a block. Returns false if commits cover it meanwhile.
fn read_block(resources: &ShardResources, entry: &Entry, decoded: &mut DecodedBlock) -> Result<bool, String> {
    let block = match resources.journal.read(entry) {
        Ok(block) => block,
        Err(ReadError::Trimmed { .. }) => return Ok(false),
        Err(error) => return Err(error.to_string()),
    };
    decoded.read(&block, resources.rules.shards).map_err(|error| error.to_string())?;
    Ok(true)
}
