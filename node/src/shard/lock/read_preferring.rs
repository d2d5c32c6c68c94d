//! Read-write lock that prefers readers, but not without a limit.
//!
//! Owns: the order of readers and writers.
//! Does not own: the locked value (`super`).
//!
//! A fair lock admits no new reader while a writer waits. A short read would then wait for a long one because a writer arrived between them,
//! so one slow query would delay others. A lock that always admits readers starves writers. This lock lets a few readers pass each
//! waiting writer.

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::sync::atomic::{AtomicU32, Ordering};

/// Reads since the last write that may pass a waiting writer.
const READERS_FIRST: u32 = 8;

/// A value with many readers or one writer at a time.
#[derive(Debug)]
pub(super) struct ReadPreferringLock<T> {
    value: RwLock<T>,
    /// Reads since the last write. `Relaxed` is enough: a stale number only changes who goes first.
    readers: AtomicU32,
}

impl<T> ReadPreferringLock<T> {
    pub(super) fn new(value: T) -> Self {
        Self { value: RwLock::new(value), readers: AtomicU32::new(0) }
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, T> {
        match self.readers.fetch_add(1, Ordering::Relaxed) {
            ..READERS_FIRST => self.value.read_recursive(),
            _ => self.value.read(),
        }
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, T> {
        let value = self.value.write();
        self.readers.store(0, Ordering::Relaxed);
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::{RecvTimeoutError, channel};
    use std::thread::{scope, yield_now};
    use std::time::Duration;

    const PATIENCE: Duration = Duration::from_secs(10);

    #[test]
    fn a_few_readers_pass_a_waiting_writer_and_then_the_writer_is_next() {
        let lock = ReadPreferringLock::new(Vec::new());
        let (sender, receiver) = channel();
        scope(|threads| {
            let first = lock.read();
            threads.spawn(|| lock.write().push("written"));
            // The inner lock admits no new reader once a writer waits.
            while lock.value.try_read().is_some() {
                yield_now();
            }
            for _ in 1..READERS_FIRST {
                threads.spawn(|| sender.send(lock.read().len()));
                assert_eq!(receiver.recv_timeout(PATIENCE), Ok(0), "a reader waits for the writer");
            }
            threads.spawn(|| sender.send(lock.read().len()));
            let waits = receiver.recv_timeout(Duration::from_millis(50));
            assert_eq!(waits, Err(RecvTimeoutError::Timeout), "one reader too many passed the writer");
            drop(first);
            assert_eq!(receiver.recv_timeout(PATIENCE), Ok(1));
        });
    }

    #[test]
    fn each_write_resets_the_number_of_readers_that_may_pass() {
        let lock = ReadPreferringLock::new(());
        for _ in 0..READERS_FIRST * 2 {
            drop(lock.read());
        }
        drop(lock.write());
        assert_eq!(lock.readers.load(Ordering::Relaxed), 0);
    }
}
