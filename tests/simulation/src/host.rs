//! Simulated host: one machine with at most one process.
//!
//! Tokio's paused time advances only when all tasks are idle, and then jumps to the next timer. A tick therefore runs all timers that are
//! due in it, in order, and takes only as long as their work.

use crate::context::HostContext;
use crate::disk::SimDisk;
use crate::net::{HostId, Net, Process};
use crate::random::Random;
use crate::time::{SimClock, Time};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::store::faults::FaultyStore;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;
use tokio::time::{Instant, advance, sleep_until};

pub(crate) struct Host {
    pub(crate) id: HostId,
    pub(crate) name: Arc<str>,
    pub(crate) ip: IpAddr,
    pub(crate) clock: SimClock,
    pub(crate) disk: SimDisk,
    pub(crate) folder: PathBuf,
    pub(crate) store: FaultyStore,
    pub(crate) running: Option<RunningProcess>,
    pub(crate) paused_until: Option<Duration>,
    /// Interval at which the host runs; zero: always.
    pub(crate) every: Duration,
}

pub(crate) struct RunningProcess {
    runtime: Runtime,
    main: JoinHandle<()>,
    /// Time on the runtime's clock at the start of the process, and the simulated time at that moment.
    base: Instant,
    began: Duration,
}

impl RunningProcess {
    /// Starts a process. Its main task is polled in the next tick.
    pub(crate) fn start(began: Duration, main: impl FnOnce(&Runtime) -> JoinHandle<()>) -> Self {
        // I/O is disabled: a real socket would break the simulation, and panics instead.
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime without I/O needs nothing of the system");
        let base = runtime.block_on(async { Instant::now() });
        let main = main(&runtime);
        Self { runtime, main, base, began }
    }

    /// Runs until `end`, after skipping the time before `now`. Returns true if the main task has ended.
    fn live(&mut self, time: &Time, now: Duration, end: Duration) -> bool {
        time.enter(self.base, self.began);
        let base = self.base;
        let began = self.began;
        self.runtime.block_on(async {
            let missed = now.saturating_sub(began + Instant::now().duration_since(base));
            if !missed.is_zero() {
                advance(missed).await;
            }
            sleep_until(base + (end - began)).await;
        });
        time.leave();
        self.main.is_finished()
    }

    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.runtime.spawn(task)
    }

    /// Ends the process and drops all its tasks. Propagates a panic of the main task.
    fn end(self) {
        let Self { runtime, main, .. } = self;
        if main.is_finished()
            && let Err(failed) = runtime.block_on(main)
            && let Ok(panic) = failed.try_into_panic()
        {
            std::panic::resume_unwind(panic);
        }
        runtime.shutdown_background();
    }
}

impl Host {
    /// Runs a tick, unless the host is paused. Returns true if its process has ended.
    pub(crate) fn tick(&mut self, time: &Time, now: Duration, end: Duration) -> bool {
        if self.paused_until.is_some() || !self.is_its_turn(now, end) {
            return false;
        }
        self.running.as_mut().is_some_and(|running| running.live(time, now, end))
    }

    /// Returns true if a slow host runs in this tick.
    fn is_its_turn(&self, now: Duration, end: Duration) -> bool {
        let every = self.every.as_nanos();
        every == 0 || now.as_nanos().is_multiple_of(every) || now.as_nanos() / every != end.as_nanos() / every
    }

    /// Returns the services for a process. The process's seed depends on `seed` and the generation.
    pub(crate) fn context(&self, net: &Arc<Net>, process: Process, seed: u64) -> HostContext {
        HostContext {
            net: Arc::clone(net),
            process,
            name: Arc::clone(&self.name),
            ip: self.ip,
            seed: Random::new(seed.wrapping_add(process.generation)).next(),
            clock: self.clock.clone(),
            disk: self.disk.clone(),
            mounted: self.disk.mount(),
            folder: self.folder.clone(),
            store: self.store.clone(),
        }
    }

    /// Drops the process without propagating panics.
    pub(crate) fn abandon(&mut self) {
        if let Some(running) = self.running.take() {
            running.runtime.shutdown_background();
        }
    }

    /// Ends the process, if there is one.
    pub(crate) fn end(&mut self) {
        self.paused_until = None;
        if let Some(running) = self.running.take() {
            running.end();
        }
    }
}
