//! The permit, memory and threads of each query on this node.
//!
//! Invariants:
//! * A job keeps its permit and its memory until its last computation has ended.
//! * No result of a stopped computation leaves [`Job::run`].

use super::QueryRefused;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::panic::RefUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use tidemark_history::reader::ReadBudget;
use tidemark_model::data::allowance::{Allowance, Limiter, MemoryMeter, Stopped};
use tidemark_model::data::web::canonical::first_site;
use tidemark_server::log_throttle::LogThrottle;
use tidemark_server::work::budget::{Budget, OverBudget, Owner, Reservation};
use tidemark_server::work::lanes::{FairPool, Lane};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Smallest budget of queries. A node that has no memory left for events still answers.
const MIN_QUERY_BYTES: u64 = 32 << 20;
/// Up to this size, a partial is handled in the calling task. Waking a thread would take longer.
const FEW_BYTES: usize = 16 << 10;
/// Copies of a reply while it is encoded: the message, its bytes, and the buffer of the connection.
const REPLY_COPIES: u64 = 3;
/// Owner of the queries for all sites.
const ALL_SITES: &str = "*";

/// Owner of a job: the editors of a site, or its shared links.
#[derive(Clone, Debug)]
pub(crate) struct JobOwner {
    pub(super) name: String,
    pub(super) shares: Owner,
}

impl JobOwner {
    pub(crate) fn new(site: Option<&str>, is_link: bool) -> Self {
        let site = site.map_or(ALL_SITES, first_site);
        if is_link {
            Self { name: format!("links of {site}"), shares: Owner::links(site) }
        } else {
            Self { name: site.to_owned(), shares: Owner::site(site) }
        }
    }
}

/// Budgets of all queries of a node.
pub(crate) struct QueryBudgets {
    permits: Budget,
    /// Running queries and unsent replies.
    memory: Budget,
    /// Partials of live queries between their updates. They have their own budget, so that they never make a query fail.
    pub(super) cached: Budget,
    /// Readers of a coordinator in the same process.
    coordinator: OnceLock<Budget>,
    pool: FairPool,
    pub(super) cores: usize,
    busy_log: LogThrottle,
}

impl QueryBudgets {
    pub(crate) fn new(max_queries: usize, memory_budget_bytes: u64) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let bytes = MIN_QUERY_BYTES.max(memory_budget_bytes / 4);
        Self {
            permits: Budget::new(max_queries as u64),
            memory: Budget::new(bytes),
            cached: Budget::new(bytes / 4),
            coordinator: OnceLock::new(),
            pool: FairPool::new(cores),
            cores,
            busy_log: LogThrottle::default(),
        }
    }

    /// Starts a job that counts as one of `max_queries`.
    pub(crate) fn admit(&self, owner: JobOwner) -> Result<JobGuard, QueryRefused> {
        let Ok(permit) = self.permits.reserve(&owner.shares, 1) else {
            if let Some(left_out) = self.busy_log.due() {
                let max_queries = self.permits.total();
                tracing::warn!(
                    max_queries,
                    site = owner.name.as_str(),
                    left_out,
                    "refusing a query: too many are running"
                );
            }
            return Err(QueryRefused::Busy(self.permits.used()));
        };
        Ok(self.start_with(owner, Some(Arc::new(permit))))
    }

    /// Starts a job without a permit, for calls that wait for a turn, or whose number the coordinators limit.
    pub(crate) fn start(&self, site: Option<&str>) -> JobGuard {
        self.start_for(JobOwner::new(site, false))
    }

    /// Like [`start`](Self::start), for calls that shared links can cause.
    pub(crate) fn start_for(&self, owner: JobOwner) -> JobGuard {
        self.start_with(owner, None)
    }

    /// Starts a job for one query of a call. It shares the permit of the call, and has memory and threads of its own.
    pub(crate) fn start_within(&self, call: &Job, owner: JobOwner) -> JobGuard {
        self.start_with(owner, call.state.permit.clone())
    }

    fn start_with(&self, owner: JobOwner, permit: Option<Arc<Reservation>>) -> JobGuard {
        let memory = self.memory.empty(&owner.shares);
        let state = Arc::new(JobState {
            owner,
            permit,
            // Less than the site's share. Otherwise any small query beside it would make a query that can never fit look like one to retry.
            limit_bytes: memory.limit() / 8 * 7,
            memory,
            budget: self.memory.clone(),
            is_stopped: AtomicBool::new(false),
            reason: Mutex::default(),
            is_sequential: AtomicBool::new(false),
        });
        let allowance = Allowance::new(Arc::clone(&state) as Arc<dyn Limiter>);
        let lane = self.pool.lane(&state.owner.name);
        let reads = ReadBudget::new(lane.clone(), allowance.clone(), state.limit_bytes / 10);
        JobGuard(Job { state, lane, allowance, reads })
    }

    /// Returns the bytes that are reserved now.
    pub(crate) fn used_bytes(&self) -> u64 {
        self.memory.used() + self.cached.used()
    }

    /// Adds the memory for readers of the one coordinator in this process.
    pub(crate) fn add_coordinator(&self, memory: Budget) {
        _ = self.coordinator.set(memory);
    }

    fn in_process(&self) -> impl Iterator<Item = &Budget> {
        std::iter::once(&self.memory).chain(self.coordinator.get())
    }

    /// Returns the most bytes that readers have reserved in this process since the last call.
    pub(crate) fn take_peak_bytes(&self) -> u64 {
        self.in_process().map(Budget::take_peak).sum::<u64>() + self.cached.used()
    }

    /// Lets the readers of this process reserve this much more. They can always use a sixteenth of each budget.
    pub(crate) fn limit_growth(&self, room_bytes: u64) {
        let each = room_bytes / self.in_process().count() as u64;
        for budget in self.in_process() {
            budget.limit_growth(each.max((budget.total() / 16).saturating_sub(budget.used())));
        }
    }
}

/// The caller's end of a job. Dropping it stops the work.
pub(crate) struct JobGuard(Job);

impl std::ops::Deref for JobGuard {
    type Target = Job;

    fn deref(&self) -> &Job {
        &self.0
    }
}

impl Drop for JobGuard {
    fn drop(&mut self) {
        self.stop(QueryRefused::Abandoned);
    }
}

/// Work for one request. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    state: Arc<JobState>,
    lane: Lane,
    pub(crate) allowance: Allowance,
    pub(super) reads: ReadBudget,
}

#[derive(Debug)]
struct JobState {
    owner: JobOwner,
    permit: Option<Arc<Reservation>>,
    memory: Reservation,
    limit_bytes: u64,
    budget: Budget,
    /// True while there is a reason. Scans read it without the lock.
    is_stopped: AtomicBool,
    reason: Mutex<Option<QueryRefused>>,
    is_sequential: AtomicBool,
}

impl Job {
    pub(super) fn owner(&self) -> &JobOwner {
        &self.state.owner
    }

    /// Returns the most memory that the job can get.
    pub(super) fn limit_bytes(&self) -> u64 {
        self.state.limit_bytes
    }

    /// Runs a computation outside of the threads that serve connections. Fails if the job is stopped before it ends.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, QueryRefused> {
        let state = Arc::clone(&self.state);
        // Before the decoding of further files, whose rows would pile up.
        self.lane.run_first(move || state.run(work)).await
    }

    /// Like [`run`](Self::run), for work on rows of this size.
    pub(crate) async fn run_sized<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, QueryRefused> {
        if bytes <= FEW_BYTES { self.state.run(work) } else { self.run(work).await }
    }

    pub(super) fn check(&self) -> Result<(), QueryRefused> {
        self.state.check()
    }

    /// Replaces the error of an allowance by its reason.
    pub(super) fn allowed<T>(&self, result: Result<T, Stopped>) -> Result<T, QueryRefused> {
        self.check()?;
        result.map_err(|Stopped| QueryRefused::Abandoned)
    }

    pub(crate) fn reserve(&self, bytes: usize) -> Result<MemoryMeter, QueryRefused> {
        self.allowed(self.allowance.reserve(bytes))
    }

    /// Reserves memory for a reply of this size. It outlives the job.
    pub(crate) fn reserve_reply(&self, bytes: usize) -> Result<Reservation, QueryRefused> {
        let reply = self.state.budget.empty(&self.state.owner.shares);
        self.state.grow(&reply, REPLY_COPIES * bytes as u64)?;
        Ok(reply)
    }

    /// Stops all computations. Returns the first reason for that, because later ones can be its effects.
    pub(super) fn stop(&self, reason: QueryRefused) -> QueryRefused {
        self.state.stop(reason)
    }

    /// Lets a job that was refused try another way. Waits until the stopped computations have freed their memory.
    pub(super) async fn resume(&self) -> Result<(), QueryRefused> {
        if self.check().is_err_and(|reason| reason != QueryRefused::Abandoned) {
            self.lane.idle().await;
            *self.state.reason.lock() = None;
            self.state.is_stopped.store(false, Ordering::Relaxed);
        }
        self.check()
    }

    /// Reads one source at a time from now on, which takes less memory. Returns false if the job does so already.
    pub(super) fn make_sequential(&self) -> bool {
        !self.state.is_sequential.swap(true, Ordering::Relaxed)
    }

    pub(super) fn is_sequential(&self) -> bool {
        self.state.is_sequential.load(Ordering::Relaxed)
    }

    /// Returns the number of sources to read at a time.
    pub(super) fn concurrency(&self, most: usize) -> usize {
        if self.is_sequential() { 1 } else { most }
    }
}

impl JobState {
    fn run<T>(&self, work: impl FnOnce() -> T) -> Result<T, QueryRefused> {
        self.check()?;
        let result = work();
        self.check()?;
        Ok(result)
    }

    fn check(&self) -> Result<(), QueryRefused> {
        self.reason.lock().clone().map_or(Ok(()), Err)
    }

    fn stop(&self, reason: QueryRefused) -> QueryRefused {
        let mut first = self.reason.lock();
        self.is_stopped.store(true, Ordering::Relaxed);
        first.get_or_insert(reason).clone()
    }

    fn grow(&self, reservation: &Reservation, more: u64) -> Result<(), QueryRefused> {
        let too_large = QueryRefused::TooLarge { limit_bytes: self.limit_bytes };
        if reservation.amount().saturating_add(more) > self.limit_bytes {
            return Err(too_large);
        }
        reservation.grow(more).map_err(|over| match over {
            OverBudget::Busy => QueryRefused::MemoryInUse,
            OverBudget::TooLarge { .. } => too_large,
        })
    }
}

// A panic leaves the reason and the reserved bytes as they were before or after a whole change.
impl RefUnwindSafe for JobState {}

impl Limiter for JobState {
    fn reserve(&self, bytes: usize) -> Result<(), Stopped> {
        if self.is_stopped() {
            return Err(Stopped);
        }
        self.grow(&self.memory, bytes as u64).map_err(|reason| {
            self.stop(reason);
            Stopped
        })
    }

    fn release(&self, bytes: usize) {
        self.memory.shrink(bytes as u64);
    }

    fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }
}

/// A semaphore for each site: large jobs of one site wait for each other instead of exceeding its share.
pub(super) struct SiteTurns {
    permits: usize,
    sites: Mutex<BTreeMap<String, Weak<Semaphore>>>,
}

impl SiteTurns {
    pub(super) fn new(permits: usize) -> Self {
        Self { permits, sites: Mutex::default() }
    }

    pub(super) async fn acquire(&self, job: &Job, permits: u32) -> Option<OwnedSemaphorePermit> {
        // The semaphore is never closed.
        self.semaphore(&job.owner().name).acquire_many_owned(permits).await.ok()
    }

    fn semaphore(&self, site: &str) -> Arc<Semaphore> {
        let mut sites = self.sites.lock();
        sites.retain(|_, semaphore| semaphore.strong_count() > 0);
        sites.get(site).and_then(Weak::upgrade).unwrap_or_else(|| {
            let semaphore = Arc::new(Semaphore::new(self.permits));
            sites.insert(site.to_owned(), Arc::downgrade(&semaphore));
            semaphore
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[test]
    fn a_site_leaves_permits_and_turns_for_others() {
        let budgets = QueryBudgets::new(8, 0);
        let jobs: Vec<_> =
            std::iter::from_fn(|| budgets.admit(JobOwner::new(Some("a"), false)).ok()).collect();
        assert_eq!(jobs.len(), 6);
        let other = budgets.admit(JobOwner::new(Some("b"), false)).unwrap();
        let turns = SiteTurns::new(1);
        let _first = turns.acquire(&jobs[0], 1).now_or_never().unwrap();
        assert!(turns.acquire(&jobs[1], 1).now_or_never().is_none());
        assert!(turns.acquire(&other, 1).now_or_never().is_some());
    }

    #[test]
    fn a_node_and_its_coordinator_divide_the_room_of_their_process() {
        let budgets = QueryBudgets::new(8, 256 << 20);
        let coordinator = Budget::new(48 << 20);
        budgets.add_coordinator(coordinator.clone());
        budgets.limit_growth(32 << 20);
        assert!(budgets.start(None).reserve(12 << 20).is_ok());
        assert_eq!(budgets.start(None).reserve((12 << 20) + 1).unwrap_err(), QueryRefused::MemoryInUse);
        assert!(coordinator.reserve(&Owner::default(), 16 << 20).is_ok());
        assert!(coordinator.reserve(&Owner::default(), (16 << 20) + 1).is_err());
        assert_eq!(budgets.take_peak_bytes(), 28 << 20);
        budgets.limit_growth(0);
        assert!(budgets.start(None).reserve(3 << 20).is_ok());
    }

    #[tokio::test]
    async fn one_byte_past_the_limit_never_fits_and_memory_of_others_is_worth_a_retry() {
        let budgets = QueryBudgets::new(8, 0);
        let [first, second, other] = ["a", "a", "b"].map(|site| budgets.start(Some(site)));
        let limit_bytes = first.limit_bytes();
        let all = first.reserve(limit_bytes as usize).unwrap();
        assert_eq!(first.reserve(1).unwrap_err(), QueryRefused::TooLarge { limit_bytes });
        assert!(first.run(|| ()).await.is_err());
        assert_eq!(second.reserve(4 << 20).unwrap_err(), QueryRefused::MemoryInUse);
        assert!(other.reserve(4 << 20).is_ok());
        drop(all);
        assert_eq!((first.resume().await, second.resume().await), (Ok(()), Ok(())));
        assert!(second.reserve(4 << 20).is_ok());
        assert_eq!((budgets.used_bytes(), budgets.take_peak_bytes()), (0, limit_bytes + (4 << 20)));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn abandoned_work_keeps_its_permit_until_it_has_ended() {
        let budgets = QueryBudgets::new(1, 0);
        let job = budgets.admit(JobOwner::new(None, false)).unwrap();
        let lane = job.lane.clone();
        let (begin, begun) = tokio::sync::oneshot::channel();
        let (end, ended) = std::sync::mpsc::channel::<()>();
        tokio::select! {
            _ = job.run(move || (begin.send(()), ended.recv())) => unreachable!(),
            _ = begun => {}
        }
        drop(job);
        assert!(budgets.admit(JobOwner::new(None, false)).is_err());
        drop(end);
        lane.idle().await;
        assert!(budgets.admit(JobOwner::new(None, false)).is_ok());
    }
}
