//! One query, search or update: its permits, its memory, and its computations.

use super::{FairQueue, Lease, MemoryError, Reader, SharedTurns, Turn};
use bytes::Bytes;
use std::num::NonZeroUsize;
use std::panic::resume_unwind;
use std::sync::{Arc, OnceLock};
use tidemark_server::work;
use tidemark_server::work::budget::{Budget, Reservation};
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// Data up to this size in memory is handled in the calling task.
const FEW_BYTES: usize = 128 << 10;
/// Data beyond this size would hold up the other tasks of a thread for milliseconds.
pub(crate) const LARGE_BYTES: usize = 4 << 20;

/// Runs a step that cannot move to another thread. If its data is large, the other tasks of this thread move instead.
pub(crate) fn run_in_place<T>(bytes: usize, step: impl FnOnce() -> T) -> T {
    if bytes > LARGE_BYTES && !work::has_one_thread() { tokio::task::block_in_place(step) } else { step() }
}

/// Permits of any kind, released when dropped.
type Permits = Box<dyn Send + Sync>;

/// Memory and threads that all readers of a coordinator share.
pub(crate) struct ReadResources {
    pub(crate) memory: Budget,
    /// Readers get only a part of the thread pool, because posts need it as well.
    threads: FairQueue,
}

impl ReadResources {
    pub(crate) fn new(memory_bytes: u64) -> Arc<Self> {
        let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        Arc::new(Self {
            memory: Budget::new(memory_bytes),
            threads: FairQueue::new(cores, cores.div_ceil(4)),
        })
    }

    /// Starts a job. It keeps the permits until its last computation has ended.
    pub(crate) fn job(self: &Arc<Self>, reader: &Reader, permits: Option<Permits>) -> Job {
        let memory = Arc::new(self.memory.empty(reader.owner()));
        let state = JobState {
            resources: Arc::clone(self),
            reader: reader.clone(),
            memory,
            permits,
            snapshot: OnceLock::new(),
            tick: OnceLock::new(),
            turns: OnceLock::new(),
        };
        Job { state: Arc::new(state), abandoned: None }
    }
}

/// Work for one reader. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Job {
    state: Arc<JobState>,
    /// Set within a computation on another thread.
    abandoned: Option<CancellationToken>,
}

struct JobState {
    resources: Arc<ReadResources>,
    reader: Reader,
    memory: Arc<Reservation>,
    permits: Option<Permits>,
    snapshot: OnceLock<u64>,
    tick: OnceLock<u64>,
    turns: OnceLock<Arc<SharedTurns>>,
}

impl Job {
    pub(crate) fn has_permits(&self) -> bool {
        self.state.permits.is_some()
    }

    pub(crate) fn reader(&self) -> &Reader {
        &self.state.reader
    }

    pub(crate) fn is_for_link(&self) -> bool {
        self.state.reader.is_link
    }

    /// Returns a number that no other running job has.
    pub(crate) fn id(&self) -> usize {
        Arc::as_ptr(&self.state).addr()
    }

    /// Returns the name of the snapshot that all its calls to nodes read, or 0 if each reads its own.
    pub(crate) fn snapshot(&self) -> u64 {
        self.state.snapshot.get().copied().unwrap_or(0)
    }

    pub(crate) fn name_snapshot(&self, name: u64) {
        _ = self.state.snapshot.set(name);
    }

    /// Returns the name that it shares with the other live queries of its site and moment.
    pub(crate) fn tick(&self) -> Option<u64> {
        self.state.tick.get().copied()
    }

    pub(crate) fn join_tick(&self, name: u64) {
        _ = self.state.tick.set(name);
    }

    /// Makes the job wait for a turn whenever it needs more of the nodes than increments.
    pub(crate) fn take_turns(&self, turns: &Arc<SharedTurns>) {
        _ = self.state.turns.set(Arc::clone(turns));
    }

    /// Waits for such a turn. Its holder must wait for nothing but the nodes.
    pub(crate) async fn turn(&self) -> Option<Arc<OnceCell<Turn>>> {
        Some(self.state.turns.get()?.turn(self.reader()).await)
    }

    /// Starts another job for the same reader, without permits.
    pub(crate) fn sibling(&self) -> Self {
        self.state.resources.job(&self.state.reader, None)
    }

    pub(crate) fn empty_lease(&self) -> Lease {
        Lease::empty(&self.state.memory)
    }

    pub(crate) fn lease(&self, bytes: usize) -> Result<Lease, MemoryError> {
        let lease = self.empty_lease();
        lease.grow(bytes)?;
        Ok(lease)
    }

    pub(crate) fn hold<T>(&self, value: T, lease: Lease) -> Held<T> {
        Held { value, lease, job: Self { state: Arc::clone(&self.state), abandoned: None } }
    }

    /// Returns `true` if the caller no longer waits for this computation.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.abandoned.as_ref().is_some_and(CancellationToken::is_cancelled)
    }

    /// Runs a computation on data of this size. If the future is dropped while it waits for its turn, the computation never starts.
    ///
    /// # Panics
    /// If the computation panics.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        bytes: usize,
        computation: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> T {
        if bytes <= FEW_BYTES || work::has_one_thread() {
            return computation(self);
        }
        self.compute_in_turn(Box::new(computation)).await
    }

    async fn compute_in_turn<T: Send + 'static>(&self, computation: Box<dyn FnOnce(&Self) -> T + Send>) -> T {
        let abandoned = CancellationToken::new();
        let _abandon = abandoned.clone().drop_guard();
        let job = Self { state: Arc::clone(&self.state), abandoned: Some(abandoned) };
        let task = tokio::spawn(async move {
            let turn = job.state.resources.threads.turn(&job.state.reader).await;
            work::run(move || {
                let _turn = turn;
                computation(&job)
            })
            .await
        });
        match AbortOnDropHandle::new(task).await.map_err(|error| error.try_into_panic()) {
            Ok(done) => done,
            Err(Ok(panic)) => resume_unwind(panic),
            // The runtime is going down, and this task with it.
            Err(Err(_)) => std::future::pending().await,
        }
    }
}

/// Result of a job. Its lease has room for the value and for encoding it once, so that finished work is not refused.
pub(crate) struct Held<T> {
    pub(crate) value: T,
    pub(crate) lease: Lease,
    pub(crate) job: Job,
}

impl<T: Send + 'static> Held<T> {
    /// Converts the value, on another thread if it is large.
    pub(crate) async fn map<U: Send + 'static>(
        self,
        convert: impl FnOnce(T) -> U + Send + 'static,
    ) -> Held<U> {
        let Self { value, lease, job } = self;
        job.compute(lease.bytes(), move |job| job.hold(convert(value), lease)).await
    }

    /// Encodes the value, and ends the job. The bytes keep their memory until they are sent.
    pub(crate) async fn render(
        self,
        encode: impl FnOnce(T) -> Vec<u8> + Send + 'static,
    ) -> Result<Bytes, MemoryError> {
        let encoded = self.map(encode).await;
        encoded.lease.fit(encoded.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_server::access::Caller;
    use tokio::sync::oneshot;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn an_abandoned_computation_keeps_its_permit_and_its_turn_and_delays_no_other_site() {
        let resources = Arc::new(ReadResources { memory: Budget::new(100), threads: FairQueue::new(1, 1) });
        let reader = Reader::new("b.example", &Caller::Anyone);
        let queries = Budget::new(1);
        let job = resources.job(&reader, Some(Box::new(queries.reserve(reader.owner(), 1).unwrap())));
        let (begins, begun) = oneshot::channel();
        let (release, released) = oneshot::channel();
        let (reports, report) = oneshot::channel();
        let computing = job.compute(usize::MAX, move |job| {
            begins.send(()).unwrap();
            released.blocking_recv().unwrap();
            reports.send(job.is_abandoned()).unwrap();
        });
        tokio::select! {
            () = computing => panic!("it waits"),
            _ = begun => {}
        }
        let next = job.sibling();
        drop(job);
        assert_eq!(queries.used(), 1);
        assert!(futures::poll!(Box::pin(resources.threads.turn(&reader))).is_pending());
        let other = resources.job(&Reader::new("a.example", &Caller::Anyone), None);
        assert_eq!(other.compute(usize::MAX, |_| 7).await, 7);

        release.send(()).unwrap();
        assert!(report.await.unwrap(), "the computation learns that its caller has gone");
        assert_eq!(next.compute(usize::MAX, |_| 8).await, 8);
    }
}
