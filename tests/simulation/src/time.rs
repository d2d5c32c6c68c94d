//! Simulated time.

use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use tidemark_model::data::time::{Clock, EventTime};
use tokio::time::Instant;

/// Simulated time. It stands still between ticks. During a tick it follows the runtime of the host that runs.
#[derive(Debug)]
pub(crate) struct Time {
    start: EventTime,
    state: Mutex<TimeState>,
}

#[derive(Debug, Default)]
struct TimeState {
    now: Duration,
    /// Start of the running host's process: on the runtime's clock, and in simulated time.
    running: Option<(Instant, Duration)>,
}

impl Time {
    pub(crate) fn new(start: EventTime) -> Arc<Self> {
        Arc::new(Self { start, state: Mutex::default() })
    }

    /// Returns the time since the start.
    pub(crate) fn now(&self) -> Duration {
        let state = self.state.lock();
        match state.running {
            Some((base, passed)) => passed + Instant::now().duration_since(base),
            None => state.now,
        }
    }

    /// Sets the time at which the next tick begins.
    pub(crate) fn set(&self, now: Duration) {
        self.state.lock().now = now;
    }

    /// Follows the clock of a host's runtime. It shows `base` at the simulated time `passed`.
    pub(crate) fn enter(&self, base: Instant, passed: Duration) {
        self.state.lock().running = Some((base, passed));
    }

    /// Stops following a host.
    pub(crate) fn leave(&self) {
        self.state.lock().running = None;
    }

    pub(crate) fn wall(&self) -> EventTime {
        self.start.plus(self.now())
    }
}

/// Wall clock of a host.
#[derive(Clone)]
pub struct SimClock {
    time: Arc<Time>,
    ahead_ms: Arc<AtomicI64>,
}

impl SimClock {
    pub(crate) fn new(time: Arc<Time>) -> Self {
        Self { time, ahead_ms: Arc::default() }
    }

    /// Sets the clock's offset from the true time, in milliseconds.
    pub fn set_ahead_ms(&self, ahead_ms: i64) {
        self.ahead_ms.store(ahead_ms, Ordering::Relaxed);
    }
}

impl Clock for SimClock {
    fn now(&self) -> EventTime {
        let wall = self.time.wall().as_unix_ms();
        EventTime::from_unix_ms(wall.saturating_add(self.ahead_ms.load(Ordering::Relaxed)))
    }
}

impl fmt::Debug for SimClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ms", self.now().as_unix_ms())
    }
}
