//! The positions of a cursor, up to which all queries of a screen read.
//!
//! A watermark holds no bucket, so shards go on counting without a copy. Later events show only if their bucket is committed, evicted or
//! rebuilt before the last query has read it.

use crate::query::job::Job;
use crate::query::{QueryExecutor, QueryRefused};
use crate::replication::routing::ShardRouting;
use crate::shard::ShardReader;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::frame::{Frame, FramePosition};
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::data::web::canonical::listed_sites;
use tidemark_server::work::cache::Cache;
use tokio::time::Instant;

/// Time for which further calls can read a snapshot.
const KEPT_FOR: Duration = Duration::from_secs(30);
/// Most shards and buckets in all kept watermarks. Each takes up to a kilobyte.
const MAX_KEPT_MARKS: usize = 16_384;
/// Sites of a list whose positions fit into that kilobyte.
const SITES_PER_MARK: usize = 8;

/// Positions of a shard's buckets. One that only the journal has is without a position.
pub(crate) type ShardMark = BTreeMap<BucketStart, Option<FramePosition>>;

/// The default hides nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watermark {
    /// Shards that are released or being rebuilt have no mark.
    pub(in crate::query) shards: BTreeMap<ShardId, Arc<ShardMark>>,
}

impl Watermark {
    /// Marks the buckets that end after `from`, for one site or for all. Earlier marks of the same site save looking it up in each bucket.
    fn current(shards: &[ShardReader], site: Option<&str>, from: EventTime, earlier: Option<&Self>) -> Self {
        let marks = shards.iter().filter_map(|shard| {
            let mark = earlier.and_then(|earlier| earlier.shards.get(&shard.id())).map(Arc::as_ref);
            Some((shard.id(), Arc::new(shard.try_mark(site, from, mark)?)))
        });
        Self { shards: marks.collect() }
    }

    /// Returns a bucket as it was; `None` if it did not exist.
    pub(crate) fn rewind(
        &self,
        shard: ShardId,
        bucket: &Arc<Frame>,
        site: Option<&str>,
    ) -> Option<Arc<Frame>> {
        let Some(mark) = self.shards.get(&shard) else { return Some(Arc::clone(bucket)) };
        Some(match mark.get(&bucket.start())? {
            Some(position) => bucket.rewind(position, site),
            None => Arc::clone(bucket),
        })
    }
}

/// Snapshot that a call asks for.
#[derive(Clone)]
pub(crate) struct SnapshotName {
    /// Chosen by the coordinator; 0 if no further call will ask for it.
    pub(crate) number: u64,
    /// Marks from before a shard got its missing blocks would hide these from an answer that counts as complete.
    pub(crate) routing: Arc<ShardRouting>,
}

/// Watermarks of named snapshots.
#[derive(Default)]
pub(in crate::query) struct KeptWatermarks(Mutex<KeptList>);

struct KeptList {
    routing: Option<Arc<ShardRouting>>,
    /// By site and number.
    snapshots: Cache<u64, Snapshot>,
    swept_at: Instant,
}

#[derive(Clone)]
struct Snapshot {
    since: Instant,
    watermark: Watermark,
}

impl Snapshot {
    fn has_ended(&self) -> bool {
        self.since.elapsed() >= KEPT_FOR
    }
}

impl Default for KeptList {
    fn default() -> Self {
        Self { routing: None, snapshots: Cache::new(MAX_KEPT_MARKS as u64, 1), swept_at: Instant::now() }
    }
}

impl KeptWatermarks {
    /// Returns the marks of earlier calls, or else the current ones, which it keeps for later calls.
    pub(in crate::query) fn snapshot(
        &self,
        name: SnapshotName,
        site: &str,
        shards: &[ShardReader],
        earlier: Option<&Watermark>,
    ) -> Watermark {
        // A later call may read any range.
        let current = Watermark::current(shards, Some(site), EventTime::EPOCH, earlier);
        let mut list = self.0.lock();
        if !list.routing.as_ref().is_some_and(|routing| routing.is_as_complete_as(&name.routing)) {
            *list = KeptList { routing: Some(name.routing), ..KeptList::default() };
        }
        list.first_marks(name.number, site, current)
    }
}

impl KeptList {
    fn find(&mut self, number: u64, site: &str) -> Option<&Snapshot> {
        self.snapshots.get(site, &number).filter(|kept| !kept.has_ended())
    }

    /// Each site that was ever asked for would otherwise keep a snapshot, and a larger new one would give way to these.
    fn drop_ended(&mut self) {
        if self.swept_at.elapsed() < KEPT_FOR / 10 {
            return;
        }
        self.swept_at = Instant::now();
        self.snapshots.retain(|kept| !kept.has_ended());
    }

    fn first_marks(&mut self, number: u64, site: &str, mut watermark: Watermark) -> Watermark {
        self.drop_ended();
        let mut kept = self
            .find(number, site)
            .cloned()
            .unwrap_or_else(|| Snapshot { since: Instant::now(), watermark: Watermark::default() });
        for (shard, mark) in &mut watermark.shards {
            *mark = Arc::clone(kept.watermark.shards.entry(*shard).or_insert_with(|| Arc::clone(mark)));
        }
        let marks = kept.watermark.shards.values().map(|mark| 1 + mark.len()).sum::<usize>().max(1);
        let weight = listed_sites(site).count().div_ceil(SITES_PER_MARK);
        self.snapshots.insert(site, number, kept, (marks * weight) as u64);
        watermark
    }
}

impl QueryExecutor {
    /// Returns the marks of a snapshot, if earlier calls have left one for each shard. Later blocks need not be counted then.
    pub(crate) fn known_watermark(
        &self,
        name: &SnapshotName,
        site: Option<&str>,
        shards: &[ShardReader],
    ) -> Option<Watermark> {
        let site = site.filter(|_| name.number != 0)?;
        let mut list = self.watermarks.0.lock();
        if !list.routing.as_ref()?.is_as_complete_as(&name.routing) {
            return None;
        }
        let kept = &list.find(name.number, site)?.watermark.shards;
        let marks = shards.iter().map(|shard| Some((shard.id(), Arc::clone(kept.get(&shard.id())?))));
        Some(Watermark { shards: marks.collect::<Option<_>>()? })
    }

    /// Returns the marks of a snapshot. New ones include all acknowledged blocks. Those of all sites are too large to keep, so they hold for one call.
    pub(in crate::query) async fn watermark(
        &self,
        job: &Job,
        name: SnapshotName,
        shards: &[ShardReader],
        site: Option<&str>,
        from: EventTime,
    ) -> Result<Watermark, QueryRefused> {
        if let Some(known) = self.known_watermark(&name, site, shards) {
            return Ok(known);
        }
        if !self.count_backlogs(shards).await {
            return Err(QueryRefused::Unavailable("a shard does not respond".to_owned()));
        }
        let shards = shards.to_vec();
        let site = site.map(str::to_owned);
        let kept = Arc::clone(&self.watermarks);
        let marked = job.run(move || match site.as_deref() {
            Some(only) if name.number != 0 => kept.snapshot(name, only, &shards, None),
            site => Watermark::current(&shards, site, from, None),
        });
        marked.await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::data::blocks::sharding::ShardCount;

    /// Offers a shard with this many buckets. Returns the number that the snapshot has.
    fn offer(list: &mut KeptList, number: u64, buckets: usize) -> usize {
        let first = BucketStart::containing(EventTime::EPOCH);
        let starts = std::iter::successors(Some(first), |start| Some(start.next())).take(buckets);
        let mark: ShardMark = starts.map(|start| (start, None)).collect();
        let shard = ShardCount::DEFAULT.shard_of(0);
        let current = Watermark { shards: BTreeMap::from([(shard, Arc::new(mark))]) };
        list.first_marks(number, "example.com", current).shards[&shard].len()
    }

    #[tokio::test(start_paused = true)]
    async fn a_snapshot_ends_with_its_time_or_one_mark_past_the_limit() {
        let mut list = KeptList::default();
        list.first_marks(9, "quiet.example", Watermark::default());
        offer(&mut list, 1, 1);
        offer(&mut list, 2, MAX_KEPT_MARKS - 4);
        assert_eq!(offer(&mut list, 1, 2), 1);
        offer(&mut list, 2, 0);
        offer(&mut list, 3, 0);
        assert_eq!(offer(&mut list, 1, 2), 2);
        assert_eq!(offer(&mut list, 1, 3), 2);
        assert!(list.find(9, "quiet.example").is_some());
        tokio::time::advance(KEPT_FOR).await;
        assert_eq!(offer(&mut list, 1, 3), 3);
        assert_eq!(list.snapshots.size(), 1 + 3, "ended snapshots take no room");
    }
}
