//! Periodic ticks with a resolution below a millisecond.
//!
//! Tokio's timers have a resolution of one millisecond. On average, half of that would be added to every latency that counts from a due time. A system timer
//! wakes the waiting thread directly.

use std::io;
use std::time::Duration;
use tokio::time::Instant;

/// Ticks at the start and after each step, until the end of a run.
#[derive(Debug)]
pub(super) struct Ticks {
    timer: PreciseTimer,
    step: Duration,
    duration: Duration,
    started: Instant,
    next: Duration,
}

impl Ticks {
    /// Makes ticks from `started` on, for `duration`.
    pub(super) fn every(step: Duration, duration: Duration, started: Instant, timer: PreciseTimer) -> Self {
        Self { timer, step, duration, started, next: Duration::ZERO }
    }

    /// Waits until the next tick is due, and returns its time since the start; `None` at the end of the run. Missed ticks are returned at
    /// once.
    ///
    /// # Errors
    /// If the system timer fails.
    pub(super) async fn next(&mut self) -> io::Result<Option<Duration>> {
        let due = self.next;
        if due >= self.duration {
            return Ok(None);
        }
        self.timer.wait_until(self.started + due).await?;
        self.next += self.step;
        Ok(Some(due))
    }
}

/// System timer with a resolution of some ten microseconds. It is read like a pipe.
#[cfg(target_os = "linux")]
#[derive(Debug)]
pub(super) struct PreciseTimer(tokio::net::unix::pipe::Receiver);

#[cfg(target_os = "linux")]
impl PreciseTimer {
    /// Makes a timer for the current runtime.
    ///
    /// # Errors
    /// If the system has no timer left.
    pub(super) fn new() -> io::Result<Self> {
        use rustix::time::{TimerfdClockId, TimerfdFlags, timerfd_create};
        let timer =
            timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
        tokio::net::unix::pipe::Receiver::from_owned_fd_unchecked(timer).map(Self)
    }

    async fn wait_until(&mut self, at: Instant) -> io::Result<()> {
        use rustix::time::{Itimerspec, TimerfdTimerFlags, Timespec, timerfd_settime};
        let left = at.saturating_duration_since(Instant::now());
        // Zero would disarm the timer.
        if left.is_zero() {
            return Ok(());
        }
        let Ok(value) = Timespec::try_from(left) else { return Err(io::ErrorKind::InvalidInput.into()) };
        let once = Itimerspec { it_interval: Timespec { tv_sec: 0, tv_nsec: 0 }, it_value: value };
        timerfd_settime(&self.0, TimerfdTimerFlags::empty(), &once)?;
        loop {
            self.0.readable().await?;
            // Reads the number of expirations. The timer may be readable because of an earlier setting; then there are none.
            match self.0.try_read(&mut [0; 8]) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                rung => return rung.map(|_| ()),
            }
        }
    }
}

/// Tokio's timer, with a resolution of one millisecond.
#[cfg(not(target_os = "linux"))]
#[derive(Debug)]
pub(super) struct PreciseTimer;

#[cfg(not(target_os = "linux"))]
impl PreciseTimer {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self)
    }

    async fn wait_until(&mut self, at: Instant) -> io::Result<()> {
        tokio::time::sleep_until(at).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_tick_fires_once_and_not_before_it_is_due() {
        let step = Duration::from_millis(3);
        let started = Instant::now();
        let mut ticks = Ticks::every(step, step * 4 + step / 2, started, PreciseTimer::new().unwrap());
        for number in 0..5 {
            let due = ticks.next().await.unwrap().unwrap();
            assert_eq!(due, step * number);
            assert!(started.elapsed() >= due, "{due:?}");
        }
        assert_eq!(ticks.next().await.unwrap(), None);
    }

    #[tokio::test]
    async fn missed_ticks_fire_at_once_and_none_is_skipped() {
        let started = Instant::now().checked_sub(Duration::from_secs(60)).unwrap();
        let step = Duration::from_millis(100);
        let minute = Duration::from_secs(60);
        let mut ticks = Ticks::every(step, minute, started, PreciseTimer::new().unwrap());
        let mut outcome = 0;
        while ticks.next().await.unwrap().is_some() {
            outcome += 1;
        }
        assert_eq!(outcome, 600);
        assert!(started.elapsed() < Duration::from_secs(90), "as if they were not late");
    }

    #[tokio::test]
    async fn a_cancelled_wait_does_not_consume_the_tick() {
        let step = Duration::from_millis(50);
        let started = Instant::now();
        let mut ticks = Ticks::every(step, step * 2, started, PreciseTimer::new().unwrap());
        assert_eq!(ticks.next().await.unwrap(), Some(Duration::ZERO));
        let stopped = tokio::time::timeout(Duration::from_millis(1), ticks.next()).await;
        assert!(stopped.is_err(), "{stopped:?}");
        assert_eq!(ticks.next().await.unwrap(), Some(step));
        assert!(started.elapsed() >= step);
    }
}
