//! Journal blocks and tables that a search has to read.

use super::{PARALLEL, SearchJob};
use crate::committed::history::{HistoryError, NodeHistory};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tidemark_history::catalog::DayHistory;
use tidemark_history::export::{StoredFlush, day_flushes};
use tidemark_history::format::table::FlushId;
use tidemark_journal::{Entry, Journal};
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::data::web::canonical;
use tidemark_model::query::SiteSelection;
use tidemark_model::query::event_search::EventSearch;
use tidemark_model::query::partial::Gaps;
use tidemark_proto::v1::{self, Cause};

/// Part of a bucket's events.
pub(super) enum EventSource {
    /// Some blocks of the journal, in append order within a shard.
    Journal {
        bucket: BucketStart,
        entries: Vec<Entry>,
    },
    Segment(CommittedSegment),
}

/// Table, with facts of its commits.
pub(super) struct CommittedSegment {
    pub(super) segment: v1::Segment,
    /// Its flushes in the range of the search, each with the number of its commit.
    pub(super) flushes: BTreeMap<FlushId, u64>,
    /// Newest bucket of these flushes.
    pub(super) bucket: BucketStart,
    /// 0 if a replacement has taken the commit's place.
    pub(super) committed_at_ms: i64,
}

/// Everything that a search has to read.
pub(super) struct EventSources {
    /// By bucket, the newest first, and the journal before the segments.
    pub(super) sources: Vec<EventSource>,
    /// Parts of the archive that cannot be searched.
    pub(super) gaps: Gaps,
    /// False if no commits are known yet.
    pub(super) has_history: bool,
    /// End of the events that are no longer kept, if the range has newer ones.
    pub(super) expired_until: Option<EventTime>,
}

impl EventSources {
    pub(super) fn list(journal: &Journal, history: &NodeHistory, job: &SearchJob) -> Self {
        let search = &job.search;
        let mut uncommitted: BTreeMap<BucketStart, Vec<Entry>> = BTreeMap::new();
        for (bucket, shard, _) in journal.buckets() {
            if is_in_range(search, bucket) && job.wanted_shards[shard.index()] {
                uncommitted.entry(bucket).or_default().extend(journal.blocks_of(shard, bucket));
            }
        }
        // Append order over all shards.
        for entries in uncommitted.values_mut() {
            entries.sort_unstable_by_key(Entry::place);
        }
        let mut gaps = Gaps::default();
        let mut segments = Vec::new();
        let mut expired_until = None;
        // Read after the journal.
        let committed = history.committed();
        match committed.history() {
            None => gaps.note(Cause::Unavailable, HistoryError::NotLoaded.to_string()),
            Some(history) => {
                for day in history.all_days().filter(|day| is_needed(day, search)) {
                    gaps.note_all(
                        Cause::Other,
                        history.damage_of(day.start()).iter().map(ToString::to_string),
                    );
                    segments.extend(segments_of(day, search, job.committed_since_ms));
                    if replaced_at_ms(day) >= job.committed_since_ms {
                        expired_until = expired_until.max(last_expired(day, search));
                    }
                }
            }
        }
        let mut expired_until = expired_until.map(BucketStart::end);
        let end =
            search.before.map_or(search.to, |before| EventTime::from_unix_ms(before.time_ms).min(search.to));
        // Newer events come first. Who has seen them, and asks for older ones, learns that there are none.
        if let Some(expired) = expired_until.take_if(|expired| end <= *expired) {
            gaps.note(Cause::NotKept, format!("raw events before {expired} are no longer kept (--keep-raw)"));
        }
        let journal = uncommitted.into_iter().flat_map(|(bucket, entries)| {
            let parts = entries.chunks(entries.len().div_ceil(PARALLEL).max(1));
            parts
                .map(|entries| EventSource::Journal { bucket, entries: entries.to_vec() })
                .collect::<Vec<_>>()
        });
        let mut sources: Vec<EventSource> =
            journal.chain(segments.into_iter().map(EventSource::Segment)).collect();
        sources.sort_by_key(|source| Reverse(source.bucket()));
        Self { sources, gaps, has_history: committed.history().is_some(), expired_until }
    }
}

impl EventSource {
    fn bucket(&self) -> BucketStart {
        match self {
            Self::Journal { bucket, .. } => *bucket,
            Self::Segment(segment) => segment.bucket,
        }
    }
}

fn is_in_range(search: &EventSearch, bucket: BucketStart) -> bool {
    let is_after_cursor =
        search.before.is_some_and(|before| bucket.time() > EventTime::from_unix_ms(before.time_ms));
    bucket.time() < search.to && bucket.end() > search.from && !is_after_cursor
}

/// Returns true if events of a search may have been committed at this time or later.
pub(super) fn has_commits_since(history: &NodeHistory, search: &EventSearch, since_ms: i64) -> bool {
    let committed = history.committed();
    committed.history().is_none_or(|history| {
        history.all_days().any(|day| is_needed(day, search) && !segments_of(day, search, since_ms).is_empty())
    })
}

fn is_needed(day: &DayHistory, search: &EventSearch) -> bool {
    day.start().time() < search.to && day.start().end() > search.from
}

fn replaced_at_ms(day: &DayHistory) -> i64 {
    day.replacement().map_or(0, |replacement| replacement.committed_at_ms)
}

fn segments_of(day: &DayHistory, search: &EventSearch, committed_since_ms: i64) -> Vec<CommittedSegment> {
    let mut by_path: BTreeMap<String, CommittedSegment> = BTreeMap::new();
    for StoredFlush { name, segment, commit: number } in day_flushes(day) {
        let commits = day.bucket(name.bucket).commits;
        let commit = commits.iter().find(|commit| commit.number() == number).map(|commit| commit.message());
        let has_site = match (&search.site, commit) {
            (SiteSelection::One(site), Some(commit)) => {
                commit.sites.is_empty() || canonical::has_site(&commit.sites, site)
            }
            _ => true,
        };
        let committed_at_ms = commit
            .map(|commit| commit.committed_at_ms)
            .or_else(|| day.record()?.committed_at_ms(name.bucket));
        let written_at_ms = committed_at_ms.unwrap_or(replaced_at_ms(day));
        if has_site && written_at_ms >= committed_since_ms && is_in_range(search, name.bucket) {
            let source = by_path.entry(segment.path.clone()).or_insert_with(|| CommittedSegment {
                segment,
                flushes: BTreeMap::new(),
                bucket: name.bucket,
                committed_at_ms: commit.map_or(0, |commit| commit.committed_at_ms),
            });
            source.flushes.insert((name.bucket, name.attempt), number);
            source.bucket = source.bucket.max(name.bucket);
        }
    }
    by_path.into_values().collect()
}

/// Returns the last bucket of the range whose raw events have expired.
fn last_expired(day: &DayHistory, search: &EventSearch) -> Option<BucketStart> {
    let record = day.record()?;
    let expired = record.buckets().filter(|&bucket| record.raw_events(bucket).is_none());
    expired.filter(|&bucket| is_in_range(search, bucket)).max()
}
