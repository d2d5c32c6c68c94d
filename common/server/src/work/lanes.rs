//! Threads that the requests of several owners share fairly.
//!
//! Each request queues its computations in a [`Lane`]. A free thread goes to the owner that has the fewest, and there to the lane that has
//! the fewest. Computations can be long, so a lane or an owner without a thread may also use some beyond the number of cores.

use super::{Work, has_one_thread, spawn_on_pool};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use tokio::sync::{oneshot, watch};

/// Part of the blocking pool: at most twice the cores plus one. Clones share it.
#[derive(Clone)]
pub struct FairPool(Arc<Mutex<Schedule>>);

/// Queue of one request. Clones share it.
#[derive(Clone, Debug)]
pub struct Lane {
    pool: FairPool,
    id: u64,
    owner: Arc<str>,
    /// Each computation holds a receiver until its result is taken or dropped.
    unfinished: watch::Sender<()>,
}

#[derive(Default)]
struct Schedule {
    cores: usize,
    /// Source of ids and of the order of turns.
    counter: u64,
    /// Only lanes with work.
    lanes: BTreeMap<u64, LaneState>,
}

struct LaneState {
    owner: Arc<str>,
    running: usize,
    last_turn: u64,
    waiting: VecDeque<Work>,
}

impl FairPool {
    /// Returns a pool that keeps this many cores busy.
    pub fn new(cores: usize) -> Self {
        Self(Arc::new(Mutex::new(Schedule { cores, ..Schedule::default() })))
    }

    /// Returns a new lane of an owner, like a site.
    pub fn lane(&self, owner: &str) -> Lane {
        let mut schedule = self.schedule();
        schedule.counter += 1;
        Lane {
            pool: self.clone(),
            id: schedule.counter,
            owner: owner.into(),
            unfinished: watch::Sender::new(()),
        }
    }

    fn dispatch(&self) {
        loop {
            let Some((lane, work)) = self.schedule().start_next() else { return };
            let pool = self.clone();
            spawn_on_pool(Box::new(move || pool.work_off(lane, work)));
        }
    }

    /// Goes on while work waits, because waking another thread costs more than many a computation.
    fn work_off(&self, lane: u64, work: Work) {
        let mut next = Some((lane, work));
        while let Some((lane, work)) = next {
            work();
            next = {
                let mut schedule = self.schedule();
                schedule.finish(lane);
                schedule.start_next()
            };
            self.dispatch();
        }
    }

    fn schedule(&self) -> MutexGuard<'_, Schedule> {
        self.0.lock()
    }
}

impl fmt::Debug for FairPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FairPool")
    }
}

impl Lane {
    /// Returns the number of cores that its pool keeps busy.
    pub fn cores(&self) -> usize {
        self.pool.schedule().cores
    }

    /// Like [`run`](super::run), after the lane's earlier work has begun. Skips `work` if the caller has gone by then.
    ///
    /// # Panics
    /// If the work panics.
    pub async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        self.submit(Box::new(work), VecDeque::push_back).await
    }

    /// Like [`run`](Self::run), ahead of the lane's waiting work. This suits work that frees memory.
    ///
    /// # Panics
    /// If the work panics.
    pub async fn run_first<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        self.submit(Box::new(work), VecDeque::push_front).await
    }

    /// Waits until the work of callers that have gone has ended, and its results are dropped.
    pub async fn idle(&self) {
        if !self.unfinished.is_closed() {
            self.unfinished.closed().await;
        }
    }

    async fn submit<T: Send + 'static>(&self, work: Work<T>, enqueue: fn(&mut VecDeque<Work>, Work)) -> T {
        if has_one_thread() {
            return work();
        }
        let (sender, receiver) = oneshot::channel();
        let unfinished = self.unfinished.subscribe();
        let task = Box::new(move || {
            if sender.is_closed() {
                drop(work);
            } else {
                _ = sender.send((catch_unwind(AssertUnwindSafe(work)), unfinished));
            }
        });
        enqueue(self.pool.schedule().queue(self), task);
        self.pool.dispatch();
        match receiver.await {
            Ok((Ok(done), _)) => done,
            Ok((Err(panic), _)) => resume_unwind(panic),
            // The runtime is going down, and this task with it.
            Err(_) => std::future::pending().await,
        }
    }
}

impl Schedule {
    fn queue(&mut self, lane: &Lane) -> &mut VecDeque<Work> {
        let state = self.lanes.entry(lane.id).or_insert_with(|| LaneState {
            owner: Arc::clone(&lane.owner),
            running: 0,
            last_turn: self.counter,
            waiting: VecDeque::new(),
        });
        &mut state.waiting
    }

    fn start_next(&mut self) -> Option<(u64, Work)> {
        let mut by_owner: BTreeMap<&str, usize> = BTreeMap::new();
        for lane in self.lanes.values() {
            *by_owner.entry(&lane.owner).or_default() += lane.running;
        }
        let running: usize = by_owner.values().sum();
        let ready = self.lanes.iter().filter(|(_, lane)| {
            let threads = match (by_owner[&*lane.owner], lane.running) {
                (0, _) => 2 * self.cores + 1,
                (_, 0) => self.cores + 1,
                _ => self.cores,
            };
            running < threads && !lane.waiting.is_empty()
        });
        let (&id, _) =
            ready.min_by_key(|(_, lane)| (by_owner[&*lane.owner], lane.running, lane.last_turn))?;
        let lane = self.lanes.get_mut(&id)?;
        self.counter += 1;
        lane.last_turn = self.counter;
        lane.running += 1;
        Some((id, lane.waiting.pop_front()?))
    }

    fn finish(&mut self, id: u64) {
        let Some(lane) = self.lanes.get_mut(&id) else { return };
        lane.running -= 1;
        if lane.running == 0 && lane.waiting.is_empty() {
            self.lanes.remove(&id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::task::{Context, Waker};

    /// Queues much work in a new lane. Returns the number of threads that it gets.
    fn flood(pool: &FairPool, owner: &str) -> usize {
        let lane = pool.lane(owner);
        let mut schedule = pool.schedule();
        for _ in 0..10 {
            schedule.queue(&lane).push_back(Box::new(|| ()));
        }
        std::iter::from_fn(|| schedule.start_next()).count()
    }

    fn is_pending(future: impl Future) -> bool {
        pin!(future).poll(&mut Context::from_waker(Waker::noop())).is_pending()
    }

    #[test]
    fn a_busy_owner_leaves_threads_for_others_and_comes_after_them() {
        let pool = FairPool::new(2);
        assert_eq!(["a", "a", "a", "b", "c", "d"].map(|owner| flood(&pool, owner)), [2, 1, 0, 1, 1, 0]);
        let mut schedule = pool.schedule();
        schedule.finish(1);
        let (next, _) = schedule.start_next().unwrap();
        assert_eq!(&*schedule.lanes[&next].owner, "d");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn abandoned_work_keeps_its_thread_if_it_has_begun_and_is_skipped_otherwise() {
        let lane = FairPool::new(1).lane("a");
        let (begin, begun) = oneshot::channel();
        let (end, ended) = std::sync::mpsc::channel::<()>();
        tokio::select! {
            _ = lane.run(move || (begin.send(()), ended.recv())) => unreachable!(),
            _ = begun => {}
        }
        let has_run = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&has_run);
        assert!(is_pending(lane.run(move || flag.store(true, Ordering::SeqCst))));
        assert!(is_pending(lane.idle()));
        drop(end);
        lane.idle().await;
        assert!(!has_run.load(Ordering::SeqCst));
        assert_eq!(lane.run(|| 7).await, 7);
    }
}
