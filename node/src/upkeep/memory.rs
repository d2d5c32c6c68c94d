//! Measures the memory of a node, and evicts buckets if it exceeds the budget.
//!
//! Readers get only the room that the process has left. That also covers memory which no reservation counts: buckets that are copied during a
//! scan, and free memory of the allocator.

use super::context::TaskContext;
use crate::committed::history::NodeHistory;
use crate::committed::past_orders::PastOrders;
use crate::ingest::admission::Admission;
use crate::ingest::quotas::{QuotaTracker, SiteUsage};
use crate::metrics::NodeMeter;
use crate::query::job::QueryBudgets;
use crate::replication::anti_entropy::AntiEntropy;
use crate::shard::{Eviction, ShardHandle, ShardResources, ShardUsage};
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tidemark_model::data::events::event::GRACE;
use tidemark_model::data::frames::active;
use tidemark_model::data::time::{BucketStart, Clock, EventTime};
use tidemark_model::data::web::canonical::site_name;
use tidemark_server::work::budget::Budget;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

const MEASURE_EVERY: Duration = Duration::from_secs(1);
/// Longest interval of evictions, which also make shards forget old blocks.
const EVICT_EVERY: Duration = Duration::from_secs(10);
/// Interval of reading the resident memory of the process.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Same while events arrive near the limit. The tables of all shards grow at about the same time, by several MiB in 10 ms.
const LOOK_CLOSELY_EVERY: Duration = Duration::from_millis(2);
/// Free part of the budget that lasts until the next measurement even under a bulk load.
const AMPLE_BYTES: u64 = 2 << 30;
/// Memory of the process beyond frames, batches and caches: code, stacks, connections, and free memory of the allocator.
const BESIDE_BYTES: u64 = 64 << 20;
/// Time for which the allocator may keep the memory of a query that has ended.
const QUERY_MEMORY_LINGERS: Duration = Duration::from_secs(2);
/// Smallest budget that limits the whole process. The program itself would leave readers no room in a smaller one.
const MIN_PROCESS_BUDGET_BYTES: u64 = 256 << 20;
/// Size to which the cache of segments shrinks at most. Queries need their footers.
const MIN_CACHE_BYTES: u64 = 4 << 20;

/// Enforces the memory budget, and updates the gauges.
pub(super) struct MemoryMonitor {
    shards: Vec<ShardHandle>,
    resources: Arc<ShardResources>,
    history: Arc<NodeHistory>,
    past_orders: Arc<PastOrders>,
    admission: Arc<Admission>,
    anti_entropy: Arc<AntiEntropy>,
    quotas: Arc<QuotaTracker>,
    clock: Arc<dyn Clock>,
    budget_bytes: u64,
    cache_limit_bytes: u64,
    query_budgets: Arc<QueryBudgets>,
    merge_memory: Budget,
    /// Recent peaks of the memory of queries, the oldest first.
    query_peaks: Mutex<VecDeque<(Instant, u64)>>,
    keep: Duration,
    meter: NodeMeter,
    resident_bytes: Option<fn() -> Option<u64>>,
    /// Size of the frames and of the identities of recent blocks, as of the last measurement.
    frame_bytes: AtomicU64,
}

impl MemoryMonitor {
    pub(super) fn new(context: &TaskContext) -> Self {
        Self {
            shards: context.shards.clone(),
            resources: Arc::clone(&context.resources),
            history: Arc::clone(&context.history),
            past_orders: Arc::clone(&context.past_orders),
            admission: Arc::clone(&context.admission),
            anti_entropy: Arc::clone(&context.anti_entropy),
            quotas: Arc::clone(&context.quotas),
            clock: Arc::clone(&context.clock),
            budget_bytes: context.config.memory_budget_bytes,
            cache_limit_bytes: context.config.cache_memory_bytes,
            query_budgets: Arc::clone(&context.query_budgets),
            merge_memory: context.job_contexts.merge_memory.clone(),
            query_peaks: Mutex::default(),
            keep: context.config.keep,
            meter: context.meter.clone(),
            resident_bytes: context.resident_bytes,
            frame_bytes: AtomicU64::new(0),
        }
    }

    pub(super) async fn run(self, stop: CancellationToken) {
        tokio::join!(self.enforce(&stop), stop.run_until_cancelled(self.follow_admissions()));
    }

    /// Updates the used memory while admitted events are counted, also during a measurement of the shards.
    async fn follow_admissions(&self) {
        while self.resident_bytes.is_some() {
            self.admission.until_admitted_near_limit().await;
            let until = Instant::now() + LOOK_EVERY;
            while Instant::now() < until {
                tokio::time::sleep(LOOK_CLOSELY_EVERY).await;
                self.update_used(self.frame_bytes.load(Ordering::Relaxed));
                if self.admission.in_flight_bytes() == 0 {
                    break;
                }
            }
        }
    }

    async fn enforce(&self, stop: &CancellationToken) {
        let mut evicted_at = EventTime::EPOCH;
        while !stop.is_cancelled() {
            let usages = self.measure().await;
            // Committed buckets and the cache make room for a merge.
            let used_bytes = self.admission.memory_used_bytes() + self.merge_memory.used();
            let mut sizes: BTreeMap<BucketStart, u64> = BTreeMap::new();
            let in_tables: Vec<(BucketStart, u64)> = self
                .history
                .committed()
                .tables()
                .iter()
                .map(|(bucket, tables)| (bucket, tables.bytes()))
                .collect();
            for &(bucket, bytes) in usages.iter().flat_map(|usage| &usage.buckets).chain(&in_tables) {
                *sizes.entry(bucket).or_default() += bytes;
            }
            let eviction = eviction(&sizes, used_bytes, self.budget_bytes, self.keep, self.clock.now());
            let has_work = usages.len() < self.shards.len()
                || usages.iter().any(|usage| usage.has_evicted)
                || sizes.range(..eviction.any_before).next().is_some();
            if has_work || eviction.now.since(evicted_at) >= EVICT_EVERY {
                evicted_at = eviction.now;
                let evictions = self.shards.iter().map(|shard| shard.evict(eviction, MEASURE_EVERY));
                join_all(evictions).await;
            }
            self.history.hand_over.drop_tables(eviction.committed_before).await;
            self.poll_until(Instant::now() + MEASURE_EVERY).await;
        }
    }

    /// Updates the used memory from the process until then: frames grow faster than shards can be measured.
    async fn poll_until(&self, until: Instant) {
        let is_tight = self.budget_bytes.saturating_sub(self.admission.memory_used_bytes()) < AMPLE_BYTES;
        while is_tight && self.resident_bytes.is_some() && Instant::now() + LOOK_EVERY < until {
            tokio::time::sleep(LOOK_EVERY).await;
            self.update_used(self.frame_bytes.load(Ordering::Relaxed));
        }
        tokio::time::sleep_until(until).await;
    }

    /// Updates the used memory for frames of this size. Returns it.
    fn update_used(&self, frame_bytes: u64) -> u64 {
        self.frame_bytes.store(frame_bytes, Ordering::Relaxed);
        let resident_bytes = self.resident_bytes.and_then(|resident_bytes| resident_bytes());
        let process_budget_bytes = self.budget_bytes.max(MIN_PROCESS_BUDGET_BYTES);
        if let Some(resident_bytes) = resident_bytes {
            // The last eighth of 5/4 is for posts, and for growth between two measurements.
            let limit_bytes = (process_budget_bytes / 8).saturating_mul(9);
            self.query_budgets.limit_growth(limit_bytes.saturating_sub(resident_bytes));
        }
        // Queries and merges must not make the node refuse events. But they may reserve more than they use, so events stop at the same limit.
        let query_bytes = self.recent_query_bytes().min(process_budget_bytes / 16 * 3);
        let merge_bytes = self.merge_memory.used();
        let resident_bytes = resident_bytes.map(|bytes| bytes.saturating_sub(query_bytes.max(merge_bytes)));
        let cache_bytes = self.history.reader.usage().memory_bytes;
        let others_bytes = 2 * self.admission.in_flight_bytes() as u64 + cache_bytes;
        let used_bytes = used(frame_bytes, others_bytes, resident_bytes);
        self.admission.set_memory_used(used_bytes);
        let room_bytes = cache_room(used_bytes.saturating_sub(cache_bytes) + merge_bytes, self.budget_bytes);
        self.history.reader.limit_memory_cache(room_bytes.min(self.cache_limit_bytes));
        used_bytes
    }

    /// Returns the part of the resident memory that queries may account for.
    fn recent_query_bytes(&self) -> u64 {
        let mut peaks = self.query_peaks.lock();
        peaks.retain(|(at, _)| at.elapsed() <= QUERY_MEMORY_LINGERS);
        peaks.push_back((Instant::now(), self.query_budgets.take_peak_bytes()));
        peaks.iter().map(|&(_, bytes)| bytes).max().unwrap_or(0)
    }

    async fn measure(&self) -> Vec<ShardUsage> {
        // Closed buckets receive late events only.
        let open = BucketStart::containing(self.clock.now().minus(GRACE));
        let by_site_from = self.quotas.limit_size().then_some(open);
        let measured = self.shards.iter().map(|shard| shard.usage(by_site_from, MEASURE_EVERY));
        let mut answered: Vec<ShardUsage> = join_all(measured).await.into_iter().flatten().collect();
        let mut by_site: BTreeMap<(BucketStart, String), SiteUsage> = BTreeMap::new();
        for (bucket, site, usage) in answered.iter_mut().flat_map(|usage| usage.by_site.drain(..)) {
            by_site.entry((bucket, site_name(&site).into_owned())).or_default().add(usage);
        }
        self.quotas.measured(by_site);
        // A busy shard that does not reply is left out: an estimate that is low for a second is better than refusing events.
        let mut frame_bytes: u64 = answered.iter().map(|usage| usage.frame_bytes).sum();
        let mut rows: u64 = answered.iter().map(|usage| usage.rows).sum();
        let mut buckets: usize = answered.iter().map(|usage| usage.buckets.len()).sum();
        let mut closed_bytes = 0_u64;
        let mut closed_rows = 0_u64;
        for (_, tables) in self.history.committed().tables().iter() {
            closed_bytes += tables.bytes();
            closed_rows += tables.events() as u64;
            buckets += tables.len();
        }
        frame_bytes += closed_bytes;
        rows += closed_rows;
        let id_bytes = self.resources.committed_blocks.heap_bytes();
        self.admission.set_id_bytes(id_bytes);
        let used_bytes = self.update_used(frame_bytes + id_bytes + self.past_orders.heap_bytes());
        let up = self.shards.iter().filter(|shard| shard.is_up()).count();
        let meter = &self.meter;
        meter.memory_bytes.set(used_bytes);
        meter.node_query_memory_bytes.set(self.query_budgets.used_bytes());
        meter.memory_budget_bytes.set(self.budget_bytes);
        meter.in_flight_bytes.set(self.admission.in_flight_bytes());
        meter.in_flight_limit_bytes.set(self.admission.in_flight_limit_bytes());
        meter.shards_up.set(up);
        meter.rollup_rows.set(rows);
        meter.rollup_bytes.set(frame_bytes);
        meter.closed_table_rows.set(closed_rows);
        meter.closed_table_bytes.set(closed_bytes);
        meter.buckets_in_memory.set(buckets);
        self.measure_storage();
        answered
    }

    fn measure_storage(&self) {
        let meter = &self.meter;
        let journal = &self.resources.journal;
        let usage = journal.usage();
        meter.journal(&usage);
        meter.last_hour(self.clock.now(), self.anti_entropy.rejoins(), usage.free_bytes);
        meter.flow().update_gauges(journal, &self.history.committed());
        // The flusher updates this as well, but its flush may last as long as the store is away.
        meter.unflushed(&journal.buckets());
        meter.store_up.set(self.history.outage().is_none());
        let cache = self.history.reader.usage();
        meter.segment_cache_bytes.set(cache.memory_bytes);
        meter.segment_cache_hits.set(cache.hits);
        meter.segment_cache_misses.set(cache.misses);
    }
}

/// Returns the used part of the budget: the resident memory, up to the amount that frames and other known users explain. The rest is free
/// memory of the allocator, and senders would wait for it in vain.
fn used(frame_bytes: u64, others_bytes: u64, resident_bytes: Option<u64>) -> u64 {
    let explained_bytes = 2 * frame_bytes + others_bytes + BESIDE_BYTES;
    resident_bytes.map_or(0, |resident| resident.min(explained_bytes)).max(frame_bytes)
}

/// Returns the room for the cache of segments, which queries fill. It gives way before uncommitted buckets are evicted or events are refused.
fn cache_room(used_without_cache_bytes: u64, budget_bytes: u64) -> u64 {
    (budget_bytes / 6 * 5).saturating_sub(used_without_cache_bytes).min(budget_bytes / 2).max(MIN_CACHE_BYTES)
}

/// Selects the buckets to evict: those that were kept long enough; above four fifths of the budget the oldest ones; and above nine tenths
/// also uncommitted ones.
fn eviction(
    sizes: &BTreeMap<BucketStart, u64>,
    used_bytes: u64,
    budget_bytes: u64,
    keep: Duration,
    now: EventTime,
) -> Eviction {
    // Only memory has the data for `active`. Open buckets are among these.
    let first_active = active::first_kept(now);
    let keep_from = BucketStart::containing(now.minus(keep).minus(GRACE)).min(first_active);
    let mut excess = used_bytes.saturating_sub(budget_bytes / 10 * 7);
    let mut cut = BucketStart::containing(EventTime::EPOCH);
    if used_bytes > budget_bytes / 5 * 4 {
        for (&bucket, &bytes) in sizes.range(..first_active) {
            if excess == 0 {
                break;
            }
            excess = excess.saturating_sub(bytes);
            cut = bucket.next();
        }
    }
    let is_pressing = used_bytes > budget_bytes / 10 * 9;
    let none = BucketStart::containing(EventTime::EPOCH);
    Eviction { committed_before: keep_from.max(cut), any_before: if is_pressing { cut } else { none }, now }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resident_memory_counts_up_to_the_amount_that_frames_explain() {
        let mib = |mib: u64| mib << 20;
        assert_eq!(used(mib(200), 0, None), mib(200), "several nodes share a process");
        assert_eq!(used(mib(200), 0, Some(mib(300))), mib(300));
        assert_eq!(
            used(mib(200), 0, Some(mib(150))),
            mib(200),
            "what is measured is used, and maybe swapped out"
        );
        assert_eq!(
            used(mib(10), mib(20), Some(mib(300))),
            mib(10 + 10 + 20 + 64),
            "the rest is the allocator's"
        );
    }

    #[test]
    fn the_cache_of_segments_gives_way_to_events() {
        let room = [0, 400, 600].map(|used_mib| cache_room(used_mib << 20, 600 << 20));
        assert_eq!(room, [300 << 20, 100 << 20, MIN_CACHE_BYTES]);
    }

    const HOUR: Duration = Duration::from_secs(3600);

    fn bucket(number: u32) -> BucketStart {
        BucketStart::from_unix_seconds(number * 300).unwrap()
    }

    fn eviction_at(sizes: &BTreeMap<BucketStart, u64>, now: EventTime) -> Eviction {
        eviction(sizes, 100, 100, HOUR, now)
    }

    /// Evicts from ten buckets of ten bytes, the last of them open.
    fn evict(used_bytes: u64, keep: Duration) -> Eviction {
        let sizes = (100..110).map(|number| (bucket(number), 10)).collect();
        eviction(&sizes, used_bytes, 100, keep, bucket(109).time().plus(Duration::from_secs(100)))
    }

    #[test]
    fn committed_buckets_are_evicted_after_the_keep_time() {
        let eviction = evict(10, HOUR / 2);
        assert_eq!((eviction.committed_before, eviction.any_before), (bucket(103), bucket(0)));
    }

    #[test]
    fn buckets_that_ended_less_than_five_minutes_ago_stay_for_the_active_measure() {
        // The time is a hundred seconds into bucket 109.
        let eviction = evict(100, Duration::ZERO);
        assert_eq!(eviction.committed_before, bucket(108));
        let sizes = [(bucket(108), 80), (bucket(109), 20)].into();
        let now = bucket(109).time().plus(Duration::from_secs(100));
        assert_eq!(eviction_at(&sizes, now).any_before, bucket(0), "not even where memory is very short");
    }

    #[test]
    fn the_oldest_buckets_are_evicted_first_if_memory_is_short() {
        assert_eq!(evict(80, 24 * HOUR).committed_before, bucket(0));
        let eviction = evict(85, 24 * HOUR);
        assert_eq!((eviction.committed_before, eviction.any_before), (bucket(102), bucket(0)));
    }

    #[test]
    fn uncommitted_buckets_are_evicted_if_memory_is_very_short() {
        let eviction = evict(100, 24 * HOUR);
        assert_eq!((eviction.committed_before, eviction.any_before), (bucket(103), bucket(103)));
    }
}
