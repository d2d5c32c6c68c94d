//! Remembers the outcome of each order for as long as the raw events of its day are kept.
//!
//! A buyer may open the thank-you page again after a week, and that copy of the order must not count. But the owners of a shard know only the votes
//! of the last `accept_late`. Older votes are only in the store, in the coverage of commits and merged days. Each node reads that coverage once, and
//! keeps its [`Outcomes`] in memory, so an order needs no request to the store. The node reads in the background, so its start does not wait.
//!
//! If a copy's own time is older than `keep_raw`, the node also loads the outcomes of that day, on demand. So an import of old orders can be repeated
//! at any time.
//!
//! Invariant: the node accepts an order only after it has read all days that the order needs. The outcomes of a day may lag some seconds behind the
//! newest commits. That is safe, because the owners still know the votes in those commits.

use super::committed_blocks::{new_commits, replaces_unread_commits};
use super::history::{HistoryError, NodeHistory};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::catalog::DayHistory;
use tidemark_history::day::DayStart;
use tidemark_model::data::blocks::order::Outcomes;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_server::work;
use tokio::time::{Instant, sleep};

const CATCH_UP_EVERY: Duration = Duration::from_secs(10);
/// Time for which a day that was loaded on demand stays in memory. A batch that needs many such days may time out while they load, and its retry must
/// find the loaded ones still there.
const KEEP_ASKED_DAY: Duration = Duration::from_secs(300);
/// The outcomes may take the node's memory budget divided by this number.
const BUDGET_DIVISOR: u64 = 4;

pub(crate) struct PastOrders {
    history: Arc<NodeHistory>,
    clock: Arc<dyn Clock>,
    memory: Mutex<DayMemory>,
    /// This is locked while a day is read, so that only one coverage is in memory at a time.
    reading: tokio::sync::Mutex<()>,
}

/// The days that have been read, and the rule for dropping them.
struct DayMemory {
    keep_raw: Duration,
    limit_bytes: u64,
    days: BTreeMap<DayStart, ReadDay>,
    /// Newest day that was dropped for lack of memory. It and all earlier days are only loaded on demand.
    evicted_through: Option<DayStart>,
}

struct ReadDay {
    /// Records of the day that the outcomes include.
    records: Arc<DayHistory>,
    outcomes: Arc<Outcomes>,
    read_at: Instant,
}

impl PastOrders {
    pub(crate) fn new(
        history: Arc<NodeHistory>,
        clock: Arc<dyn Clock>,
        keep_raw: Duration,
        budget_bytes: u64,
    ) -> Self {
        let limit_bytes = budget_bytes / BUDGET_DIVISOR;
        let memory = DayMemory { keep_raw, limit_bytes, days: BTreeMap::new(), evicted_through: None };
        Self { history, clock, memory: Mutex::new(memory), reading: tokio::sync::Mutex::default() }
    }

    /// Keeps the remembered days up to date until the task is aborted.
    pub(crate) async fn follow_commits(self: Arc<Self>) {
        _ = self.history.watch().wait_for(|committed| committed.is_loaded()).await;
        loop {
            // The next round continues after an error, and the history reports an outage of the store.
            _ = self.catch_up().await;
            sleep(CATCH_UP_EVERY).await;
        }
    }

    async fn catch_up(&self) -> Result<(), HistoryError> {
        let history = self.history.committed().history().cloned().ok_or(HistoryError::NotLoaded)?;
        self.memory.lock().trim(self.clock.now());
        for day in history.all_days().rev() {
            if !self.memory.lock().remembers(day.start(), self.clock.now()) {
                break;
            }
            self.read(day.start()).await?;
        }
        Ok(())
    }

    /// Returns the outcomes of all remembered days, and of the days in which the copies at hand happened.
    ///
    /// # Errors
    /// If one of these days has not been read yet, and the store does not answer.
    pub(crate) async fn load(
        &self,
        own_days: &BTreeSet<DayStart>,
    ) -> Result<Vec<Arc<Outcomes>>, HistoryError> {
        let history = self.history.committed().history().cloned().ok_or(HistoryError::NotLoaded)?;
        let now = self.clock.now();
        let mut needed: BTreeSet<DayStart> = {
            let memory = self.memory.lock();
            history
                .all_days()
                .rev()
                .map(|day| day.start())
                .take_while(|&day| memory.remembers(day, now))
                .collect()
        };
        needed.extend(own_days.iter().filter(|&&day| history.day(day).is_some()));
        let mut outcomes = Vec::with_capacity(needed.len());
        for day in needed.into_iter().rev() {
            let known = self.memory.lock().get(day);
            outcomes.push(match known {
                Some(known) => known,
                None => self.read(day).await?,
            });
        }
        Ok(outcomes)
    }

    /// Reads the commits and replacements that a day has gained since it was last read, and returns all outcomes of the day.
    async fn read(&self, day: DayStart) -> Result<Arc<Outcomes>, HistoryError> {
        let _reading = self.reading.lock().await;
        let committed = self.history.committed();
        let Some(records) = committed.history().and_then(|history| history.day(day)).cloned() else {
            return Ok(Arc::default());
        };
        let (earlier, mut outcomes) = match self.memory.lock().days.get(&day) {
            Some(read) => (Some(Arc::clone(&read.records)), Arc::clone(&read.outcomes)),
            None => (None, Arc::default()),
        };
        if earlier.as_ref().is_some_and(|earlier| Arc::ptr_eq(earlier, &records)) {
            return Ok(outcomes);
        }
        let merged = if replaces_unread_commits(earlier.as_deref(), &records) {
            self.history.read_coverage_once(&records).await?
        } else {
            None
        };
        let commits: Vec<_> = new_commits(earlier.as_deref(), &records).cloned().collect();
        if merged.is_some() || !commits.is_empty() {
            outcomes = work::run(move || {
                let buckets = merged.iter().flat_map(|coverage| coverage.buckets());
                let merged =
                    buckets.flat_map(|(_, packed)| packed.shards().map(|shard| (shard, packed.of(shard))));
                let committed = commits
                    .iter()
                    .flat_map(|commit| commit.shards().map(|shard| (shard, commit.coverage(shard))));
                Arc::make_mut(&mut outcomes).extend(merged.chain(committed));
                outcomes
            })
            .await;
        }
        let mut memory = self.memory.lock();
        memory
            .days
            .insert(day, ReadDay { records, outcomes: Arc::clone(&outcomes), read_at: Instant::now() });
        memory.trim(self.clock.now());
        Ok(outcomes)
    }

    pub(crate) fn heap_bytes(&self) -> u64 {
        self.memory.lock().heap_bytes()
    }
}

impl DayMemory {
    /// Returns true if every order must be checked against this day.
    fn remembers(&self, day: DayStart, now: EventTime) -> bool {
        now < day.end().plus(self.keep_raw) && Some(day) > self.evicted_through
    }

    /// Returns the outcomes of a day if it has been read.
    fn get(&self, day: DayStart) -> Option<Arc<Outcomes>> {
        self.days.get(&day).map(|read| Arc::clone(&read.outcomes))
    }

    /// Drops the days that are no longer needed, and then the oldest ones until the rest fits into the limit.
    fn trim(&mut self, now: EventTime) {
        let mut days = std::mem::take(&mut self.days);
        days.retain(|&day, read| self.remembers(day, now) || read.read_at.elapsed() < KEEP_ASKED_DAY);
        self.days = days;
        while self.heap_bytes() > self.limit_bytes
            && let Some((day, _)) = self.days.pop_first()
        {
            if self.remembers(day, now) {
                self.evicted_through = Some(day);
                let remedy = "raise --memory-budget, or lower --keep-raw";
                tracing::warn!(%day, remedy, "the ids of old orders are forgotten early");
            }
        }
    }

    fn heap_bytes(&self) -> u64 {
        self.days.values().map(|read| read.outcomes.heap_bytes() as u64).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_history::catalog::{History, HistoryFault};
    use tidemark_model::data::blocks::block::ProducerId;
    use tidemark_model::data::blocks::coverage::Coverage;
    use tidemark_model::data::blocks::sharding::ShardCount;
    use tidemark_model::data::time::BucketStart;

    const DAY: Duration = Duration::from_secs(86_400);
    const NOW: EventTime = EventTime::from_unix_ms(1_773_144_000_000);

    fn days_ago(days: u32) -> DayStart {
        DayStart::containing(NOW.minus(days * DAY))
    }

    /// Returns a memory in which each of the last three days has one order.
    fn three_days(keep_raw: Duration, limit_bytes: u64) -> DayMemory {
        let mut votes = Coverage::default();
        votes.insert(ProducerId::from_u128(u128::from_be_bytes(*b"tidemark\xff1234567")), u64::MAX);
        let mut outcomes = Outcomes::default();
        outcomes.extend([(ShardCount::DEFAULT.shard_of(0), votes)]);
        let mut days = BTreeMap::new();
        for day in (0..3).map(days_ago) {
            let bucket = BucketStart::containing(day.time());
            let history = History::default().with_faulty_commit(bucket, 1, HistoryFault::Missing);
            let records = Arc::clone(history.day(day).unwrap());
            days.insert(
                day,
                ReadDay { records, outcomes: Arc::new(outcomes.clone()), read_at: Instant::now() },
            );
        }
        DayMemory { keep_raw, limit_bytes, days, evicted_through: None }
    }

    #[tokio::test(start_paused = true)]
    async fn one_byte_past_the_limit_costs_only_the_oldest_day() {
        for (limit_bytes, kept) in [(48, 3), (47, 2)] {
            let mut memory = three_days(30 * DAY, limit_bytes);
            memory.trim(NOW);
            assert_eq!(memory.days.len(), kept);
            assert_eq!((0..3).filter(|&days| memory.remembers(days_ago(days), NOW)).count(), kept);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_day_without_raw_events_stays_only_for_the_retries_of_its_batch() {
        let mut memory = three_days(DAY, u64::MAX);
        memory.trim(NOW);
        assert!(memory.get(days_ago(2)).is_some() && !memory.remembers(days_ago(2), NOW));
        sleep(KEEP_ASKED_DAY).await;
        memory.trim(NOW);
        assert_eq!(Vec::from_iter(memory.days.into_keys()), [days_ago(1), days_ago(0)]);
    }
}
