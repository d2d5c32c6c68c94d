//! The usual update of live queries: those of some sites in one computation, which reads only memory.

use super::batches::Batches;
use super::cache::LockedEntry;
use super::kept::KeptQuery;
use crate::ingest::imported_days::ranges_at_risk;
use crate::query::QueryExecutor;
use crate::query::cursor::watermark::{KeptWatermarks, SnapshotName, Watermark};
use crate::query::cursor::{Sources, Tick, Visit, visit_shards};
use crate::query::job::{Job, JobGuard};
use crate::shard::ShardReader;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::time::EventTime;
use tokio::time::{Instant, timeout};

/// Time after which the next batch begins beside a slow one.
const TURN: Duration = Duration::from_millis(50);

/// Queries of one site that a caller has asked before.
pub(crate) struct FollowedSite {
    /// Position in the call.
    pub(crate) at: u32,
    pub(crate) job: JobGuard,
    /// Not set for all sites.
    pub(crate) site: Option<String>,
    pub(crate) snapshot: SnapshotName,
    /// Set if the snapshot is known. Otherwise the caller has the backlogs counted.
    pub(crate) marks: Option<Arc<Watermark>>,
    /// The name of each, and the version that the caller has.
    pub(crate) queries: Vec<(u64, u64)>,
}

/// Change of a query. With the default, the caller must ask in full.
#[derive(Default)]
pub(crate) struct Progress {
    pub(crate) version: u64,
    /// Empty if nothing has changed.
    pub(crate) increment: Vec<u8>,
}

/// A site in its computation.
struct LockedSite {
    job: Job,
    site: Option<String>,
    snapshot: SnapshotName,
    marks: Option<Arc<Watermark>>,
    /// Empty if no query can follow.
    entries: Vec<Option<LockedEntry>>,
}

impl QueryExecutor {
    /// Returns the batches for [`follow`](Self::follow).
    pub(crate) fn divide_sites(&self, sites: Vec<FollowedSite>) -> Vec<Vec<FollowedSite>> {
        self.batches.divide(sites, |site| site.job.owner().name.as_str())
    }

    /// Returns the progress of each query, by site. Those without one must be asked in full.
    pub(crate) async fn follow(
        &self,
        batch: &[FollowedSite],
        shards: &Arc<[ShardReader]>,
        as_of: EventTime,
        has_gaps: impl Fn(Option<&str>, &[(EventTime, EventTime)]) -> bool + Send,
    ) -> Option<Vec<Vec<Progress>>> {
        let turn = self.tick_turns.acquire().await.ok();
        let mut sites = Vec::new();
        for followed in batch {
            let mut locked = self.lock_site(followed, shards, as_of);
            let ranges: Vec<_> = locked.kept().flat_map(|kept| ranges_at_risk(&kept.query)).collect();
            if ranges.is_empty() || has_gaps(locked.site.as_deref(), &ranges) {
                locked.entries.clear();
            }
            sites.push(locked);
        }
        let mut work = pin!(self.follow_locked(sites, shards));
        let in_turn = timeout(TURN, &mut work).await;
        drop(turn);
        let all = match in_turn {
            Ok(all) => all?,
            Err(_) => work.await?,
        };
        let answered = all.iter().flatten().filter(|progress| progress.version != 0).count() as u64;
        let changed = all.iter().flatten().filter(|progress| !progress.increment.is_empty()).count() as u64;
        self.metrics.partial_queries.add(answered);
        self.metrics.live_queries.with(["since"]).add(changed);
        self.metrics.live_queries.with(["nothing"]).add(answered - changed);
        Some(all)
    }

    fn lock_site(&self, followed: &FollowedSite, shards: &[ShardReader], as_of: EventTime) -> LockedSite {
        let job = Job::clone(&followed.job);
        let mut entries = self.live_cache.lock_followed(&followed.queries, shards, job.owner());
        for entry in &mut entries {
            entry.take_if(|entry| !entry.state.kept.as_mut().is_some_and(|kept| kept.pass_time(as_of)));
        }
        LockedSite {
            job,
            site: followed.site.clone(),
            snapshot: followed.snapshot.clone(),
            marks: followed.marks.clone(),
            entries,
        }
    }

    async fn follow_locked(
        &self,
        mut sites: Vec<LockedSite>,
        shards: &Arc<[ShardReader]>,
    ) -> Option<Vec<Vec<Progress>>> {
        // It goes on if a site exceeds its memory.
        let job = self.budgets.start_for(sites.first()?.job.owner().clone());
        for is_retry in [false, true] {
            if is_retry {
                // Shards are mostly unreadable because they are just handing over a commit.
                drop(self.history.hand_over.pause().await);
            }
            let sources = self.sources(shards, None);
            let watermarks = Arc::clone(&self.watermarks);
            let batches = Arc::clone(&self.batches);
            let attempt =
                job.run(move || follow_sites(&mut sites, &sources, &watermarks, &batches).ok_or(sites));
            match attempt.await.ok()? {
                Ok(all) => return Some(all),
                Err(untouched) => sites = untouched,
            }
        }
        None
    }
}

/// Returns `None` if the actor of a shard must do work first.
fn follow_sites(
    sites: &mut [LockedSite],
    sources: &Sources,
    watermarks: &KeptWatermarks,
    batches: &Batches,
) -> Option<Vec<Vec<Progress>>> {
    let visits: Option<Vec<Visit>> = sites.iter().map(|site| site.begin_visit(sources, watermarks)).collect();
    let mut all = Vec::new();
    for (site, tick) in sites.iter_mut().zip(visit_shards(visits?)?) {
        let started = Instant::now();
        all.push(site.follow(&tick));
        batches.note_work(&site.job.owner().name, tick.copied_events(), started.elapsed());
    }
    Some(all)
}

impl LockedSite {
    fn kept(&self) -> impl Iterator<Item = &KeptQuery> {
        self.entries.iter().flatten().filter_map(|entry| entry.state.kept.as_ref())
    }

    fn begin_visit(&self, common: &Sources, watermarks: &KeptWatermarks) -> Option<Visit> {
        let marks = match (&self.marks, self.site.as_deref().filter(|_| self.snapshot.number != 0)) {
            (Some(known), _) => Arc::clone(known),
            (None, Some(site)) => {
                let earlier = self.kept().next().map(|kept| &*kept.cursor.watermark);
                Arc::new(watermarks.snapshot(self.snapshot.clone(), site, &common.shards, earlier))
            }
            (None, None) => Arc::default(),
        };
        let readers: Vec<_> = self.kept().map(|kept| (&kept.query, &kept.cursor)).collect();
        let changes = common.wanted_changes(&readers, &self.job.allowance);
        Sources { site: self.site.clone(), ..common.clone() }.begin_visit(marks, changes)
    }

    /// Unlocks each entry after its update.
    fn follow(&mut self, tick: &Tick) -> Vec<Progress> {
        let allowance = &self.job.allowance;
        let follow = |entry: Option<LockedEntry>| {
            // If the copies were refused, the query would take their buckets for unknown.
            let mut entry = entry.filter(|_| !allowance.is_stopped())?;
            // A panic leaves no state behind.
            let mut kept = entry.state.kept.take()?;
            let progress = follow_one(&mut kept, tick, entry.next_version(), allowance);
            entry.state.kept = Some(kept);
            progress
        };
        self.entries.drain(..).map(|entry| follow(entry).unwrap_or_default()).collect()
    }
}

fn follow_one(kept: &mut KeptQuery, tick: &Tick, version: u64, allowance: &Allowance) -> Option<Progress> {
    let growth = kept.advance(tick, allowance).ok()?;
    if kept.version != 0 {
        return Some(Progress { version: kept.version, ..Progress::default() });
    }
    let increment = kept.total.as_mut()?.partial.increment(&growth, &kept.query)?;
    kept.version = version;
    Some(Progress { version, increment })
}
