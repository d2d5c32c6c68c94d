//! Stamps: digests of the commits and positions within a range of time. They change with its events, and need no file.
//!
//! A stamp also changes if the same events take another form, by a commit or a compaction.

use super::watermark::{SnapshotName, Watermark};
use crate::committed::history::HistoryError;
use crate::query::job::Job;
use crate::query::segment_selection::may_have_site;
use crate::query::{QueryExecutor, QueryRefused};
use crate::shard::ShardReader;
use std::ops::Range;
use std::sync::Arc;
use tidemark_history::catalog::History;
use tidemark_model::data::frames::dictionary::mix;
use tidemark_model::data::time::EventTime;

/// A record or a bucket, with the times of its events.
struct Piece {
    times: Range<EventTime>,
    hash: u64,
}

impl Piece {
    fn new(times: Range<EventTime>, identity: &[u64]) -> Self {
        let parts = [times.start, times.end].map(|time| time.as_unix_ms() as u64);
        Self { times, hash: parts.iter().chain(identity).fold(0, |hash, part| mix(hash ^ part)) }
    }
}

impl QueryExecutor {
    /// Returns a stamp for each range.
    pub(crate) async fn stamps(
        &self,
        job: &Job,
        snapshot: SnapshotName,
        shards: &[ShardReader],
        site: Option<&str>,
        ranges: Vec<Range<EventTime>>,
    ) -> Result<Vec<u64>, QueryRefused> {
        let from = ranges.iter().map(|range| range.start).min().unwrap_or(EventTime::MAX);
        // A bucket may leave its shard meanwhile. With the commits before and after, such a stamp equals no other.
        let before = self.loaded_history()?;
        let watermark = self.watermark(job, snapshot, shards, site, from).await?;
        drop(self.history.hand_over.pause().await);
        let after = self.loaded_history()?;
        let site = site.map(str::to_owned);
        let unique = self.live_cache.next_version();
        let stamps = job.run(move || {
            let mut pieces = uncommitted_pieces(&watermark, unique);
            for history in [before, after] {
                pieces.extend(committed_pieces(&history, site.as_deref(), from));
            }
            ranges.iter().map(|range| stamp(&pieces, range)).collect::<Vec<u64>>()
        });
        stamps.await
    }

    fn loaded_history(&self) -> Result<Arc<History>, QueryRefused> {
        let history = self.history.committed().history().cloned();
        history.ok_or_else(|| QueryRefused::Unavailable(HistoryError::NotLoaded.to_string()))
    }
}

fn stamp(pieces: &[Piece], range: &Range<EventTime>) -> u64 {
    let within = pieces.iter().filter(|piece| piece.times.start < range.end && range.start < piece.times.end);
    within.map(|piece| piece.hash).fold(0, u64::wrapping_add)
}

/// `unique` stands for the unknown size of a bucket that only the journal has, so that its stamp never repeats.
fn uncommitted_pieces(watermark: &Watermark, unique: u64) -> Vec<Piece> {
    let mut pieces = Vec::new();
    for (shard, mark) in &watermark.shards {
        let shard = u64::from(shard.get());
        // A shard without a mark must not look like an empty one.
        pieces.push(Piece::new(EventTime::EPOCH..EventTime::MAX, &[shard, 0]));
        for (bucket, position) in mark.as_ref() {
            let times = bucket.time()..bucket.end();
            match position {
                Some(position) if position.events() == 0 => {}
                Some(position) => pieces.push(Piece::new(times, &[shard, position.events()])),
                None => pieces.push(Piece::new(times, &[shard, unique])),
            }
        }
    }
    pieces
}

fn committed_pieces(history: &History, site: Option<&str>, from: EventTime) -> Vec<Piece> {
    let mut pieces = vec![Piece::new(EventTime::EPOCH..EventTime::MAX, &[history.damaged().len() as u64])];
    for day in history.all_days().filter(|day| day.start().end() > from) {
        if let Some(replacement) = day.replacement() {
            pieces.push(Piece::new(day.start().time()..day.replaced_until(), &[replacement.number]));
        }
        for bucket in day.open_buckets() {
            let commits =
                day.bucket(bucket).commits.iter().filter(|commit| may_have_site(site, commit.message()));
            pieces.extend(commits.map(|commit| Piece::new(bucket.time()..bucket.end(), &[commit.number()])));
        }
    }
    pieces
}
