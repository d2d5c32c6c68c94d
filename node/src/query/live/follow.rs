//! The usual update of live queries: all of a site in one computation, which reads only memory.
//!
//! Owns: its turn, and the choice between no change, an increment, and giving up.
//! Does not own: the checks of the call (`crate::api`), first answers and moved ranges (`live`).

use super::cache::LockedEntry;
use super::kept::KeptQuery;
use super::moment::{Sources, Tick};
use crate::query::QueryExecutor;
use crate::query::job::Job;
use crate::query::watermark::{SnapshotName, Watermark};
use crate::shard::ShardReader;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::scan::{DimensionOfBucket, ranges_of};
use tokio::time::timeout;

/// Time after which the next site begins beside a slow one.
const TURN: Duration = Duration::from_millis(20);

/// Queries of one site that a caller has asked before.
pub(crate) struct FollowedSite {
    /// Not set for all sites.
    pub(crate) site: Option<String>,
    pub(crate) shards: Arc<[ShardReader]>,
    pub(crate) snapshot: SnapshotName,
    pub(crate) as_of: EventTime,
    /// The name of each, and the version that the caller has.
    pub(crate) queries: Vec<(u64, u64)>,
}

/// Change of a query. With the default, the caller must ask in full.
#[derive(Default)]
pub(crate) struct Progress {
    pub(crate) version: u64,
    /// Empty if nothing has changed.
    pub(crate) increment: Vec<u8>,
    pub(crate) values: Vec<(DimensionOfBucket, u64)>,
}

impl QueryExecutor {
    /// Returns the progress of each query; `None` if all must be asked in full. The caller has had the backlogs counted.
    pub(crate) async fn follow(
        &self,
        job: &Job,
        followed: FollowedSite,
        has_gaps: impl FnOnce(&[(EventTime, EventTime)]) -> bool + Send,
    ) -> Option<Vec<Progress>> {
        let turn = self.tick_turns.acquire().await.ok();
        let mut entries = self.live_cache.lock_followed(&followed.queries, &followed.shards, job.owner());
        for entry in &mut entries {
            entry.take_if(|entry| {
                !entry.state.kept.as_mut().is_some_and(|kept| kept.pass_time(followed.as_of))
            });
        }
        let ranges: Vec<_> = kept_queries(&entries).flat_map(|kept| ranges_of(&kept.query)).collect();
        if ranges.is_empty() || has_gaps(&ranges) {
            return None;
        }
        let mut work = pin!(self.follow_locked(job, &followed, entries));
        let in_turn = timeout(TURN, &mut work).await;
        drop(turn);
        let all = match in_turn {
            Ok(all) => all?,
            Err(_) => work.await?,
        };
        let answered = all.iter().filter(|progress| progress.version != 0).count() as u64;
        let changed = all.iter().filter(|progress| !progress.increment.is_empty()).count() as u64;
        self.metrics.partial_queries.add(answered);
        self.metrics.live_queries.with(["since"]).add(changed);
        self.metrics.live_queries.with(["nothing"]).add(answered - changed);
        Some(all)
    }

    async fn follow_locked(
        &self,
        job: &Job,
        followed: &FollowedSite,
        mut entries: Vec<Option<LockedEntry>>,
    ) -> Option<Vec<Progress>> {
        for is_retry in [false, true] {
            if is_retry {
                // Shards are mostly unreadable because they are just handing over a commit.
                drop(self.history.hand_over.pause().await);
            }
            let sources = self.sources(&followed.shards, followed.site.as_deref());
            let snapshot = followed.snapshot.clone();
            let watermarks = Arc::clone(&self.watermarks);
            let allowance = job.allowance.clone();
            let attempt = job.run(move || {
                let marks = match sources.site.as_deref().filter(|_| snapshot.number != 0) {
                    Some(site) => watermarks.snapshot(snapshot, site, &sources.shards),
                    None => Watermark::default(),
                };
                follow_all(sources, &marks, &mut entries, &allowance).ok_or(entries)
            });
            match attempt.await.ok()? {
                Ok(all) => return Some(all),
                Err(untouched) => entries = untouched,
            }
        }
        None
    }
}

fn kept_queries(entries: &[Option<LockedEntry>]) -> impl Iterator<Item = &KeptQuery> {
    entries.iter().flatten().filter_map(|entry| entry.state.kept.as_ref())
}

/// Returns `None` if the actor of a shard must do work first.
fn follow_all(
    sources: Sources,
    marks: &Watermark,
    entries: &mut [Option<LockedEntry>],
    allowance: &Allowance,
) -> Option<Vec<Progress>> {
    let readers: Vec<_> = kept_queries(entries).map(|kept| (&kept.query, &kept.moment)).collect();
    let changes = sources.wanted_changes(&readers, allowance);
    let tick = sources.visit(marks, changes)?;
    // If the copies were refused, each query would take their buckets for unknown.
    let follow = |entry: Option<LockedEntry>| {
        let mut entry = entry.filter(|_| !allowance.is_stopped())?;
        // A panic leaves no state behind.
        let mut kept = entry.state.kept.take()?;
        let progress = follow_one(&mut kept, &tick, entry.next_version(), allowance);
        entry.state.kept = Some(kept);
        progress
    };
    Some(entries.iter_mut().map(|entry| follow(entry.take()).unwrap_or_default()).collect())
}

fn follow_one(kept: &mut KeptQuery, tick: &Tick, version: u64, allowance: &Allowance) -> Option<Progress> {
    let growth = kept.advance(tick, allowance).ok()?;
    if kept.version != 0 {
        return Some(Progress { version: kept.version, ..Progress::default() });
    }
    let increment = kept.total.as_mut()?.partial.increment(&growth, &kept.query)?;
    kept.count_values(&tick.sources, allowance);
    kept.version = version;
    Some(Progress { version, increment, values: kept.large_values().collect() })
}
