//! Single-flight execution: concurrent callers with the same key share one execution.
//!
//! Owns: choosing the caller that works, and passing its result to the others.
//! Does not own: caching the result afterwards (`memory_cache`).
//!
//! Invariants:
//! * Of all concurrent callers with one key, one works. If it is cancelled or stopped, the next one takes over.
//! * After the last caller has left, nothing remains.

use super::error::ReadError;
use std::collections::HashMap;
use std::fmt;
use std::hash::Hash;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use tidemark_server::explain::Step;
use tokio::sync::OnceCell;

/// A key can list thousands of URLs, so its hash must be fast.
type Cells<K, V> = HashMap<K, Weak<OnceCell<V>>, foldhash::fast::RandomState>;

/// Executions in progress, by key.
pub(super) struct SingleFlight<K, V> {
    cells: Mutex<Cells<K, V>>,
}

impl<K: Clone + Eq + Hash, V: Clone> SingleFlight<K, V> {
    pub(super) fn new() -> Self {
        Self { cells: Mutex::default() }
    }

    /// Returns the result of `work`, or that of another caller that already works on the key.
    pub(super) async fn join(&self, key: K, work: impl Future<Output = V>) -> V {
        let seat = self.board(key);
        match &seat.cell {
            Some(cell) => cell.get_or_init(|| work).await.clone(),
            // Only a guard that is being dropped has no cell.
            None => work.await,
        }
    }

    fn board(&self, key: K) -> FlightGuard<'_, K, V> {
        let mut cells = self.cells();
        let existing = cells.get(&key).and_then(Weak::upgrade);
        Step::current().count("shared reads", existing.is_some().into());
        let cell = existing.unwrap_or_else(|| {
            let cell = Arc::new(OnceCell::new());
            cells.insert(key.clone(), Arc::downgrade(&cell));
            cell
        });
        FlightGuard { flights: self, key, cell: Some(cell) }
    }
}

impl<K: Clone + Eq + Hash, T: Clone> SingleFlight<K, Result<T, ReadError>> {
    /// Like [`join`](Self::join), for work that the budget of its caller can stop.
    pub(super) async fn join_stoppable(
        &self,
        key: K,
        work: impl Future<Output = Result<T, ReadError>>,
    ) -> Result<T, ReadError> {
        let seat = self.board(key);
        let Some(cell) = &seat.cell else { return work.await };
        let shared = cell.get_or_try_init(|| async {
            match work.await {
                Err(ReadError::Stopped(stopped)) => Err(stopped),
                result => Ok(result),
            }
        });
        shared.await?.clone()
    }
}

impl<K, V> SingleFlight<K, V> {
    fn cells(&self) -> MutexGuard<'_, Cells<K, V>> {
        self.cells.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<K, V> fmt::Debug for SingleFlight<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Flights").field("under_way", &self.cells().len()).finish()
    }
}

/// Participation of a caller in an execution.
struct FlightGuard<'a, K: Eq + Hash, V> {
    flights: &'a SingleFlight<K, V>,
    key: K,
    cell: Option<Arc<OnceCell<V>>>,
}

impl<K: Eq + Hash, V> Drop for FlightGuard<'_, K, V> {
    fn drop(&mut self) {
        let mut cells = self.flights.cells();
        // The cell is dropped under the lock. So of two callers that leave at once, the last one sees that it is the last.
        self.cell = None;
        if cells.get(&self.key).is_some_and(|cell| cell.strong_count() == 0) {
            cells.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering};
    use tokio::sync::Notify;

    #[tokio::test]
    async fn one_of_many_concurrent_callers_works_and_all_get_its_result() {
        let flights = SingleFlight::new();
        let worked = AtomicU32::new(0);
        let go = Notify::new();
        let work = async || {
            go.notified().await;
            worked.fetch_add(1, Ordering::Relaxed)
        };
        let waiting = futures::future::join_all((0..20).map(|_| flights.join("key", work())));
        let (all, ()) = tokio::join!(waiting, async { go.notify_one() });
        assert_eq!(all, [0; 20]);
        assert_eq!(flights.cells().len(), 0);
        go.notify_one();
        assert_eq!(flights.join("key", work()).await, 1);
    }

    #[tokio::test]
    async fn the_next_caller_takes_over_from_a_cancelled_one() {
        let flights: SingleFlight<&str, u32> = SingleFlight::new();
        let mut first = Box::pin(flights.join("key", std::future::pending()));
        assert!(futures::poll!(&mut first).is_pending());
        let mut second = Box::pin(flights.join("key", async { 7 }));
        assert!(futures::poll!(&mut second).is_pending());
        drop(first);
        assert_eq!(second.await, 7);
        assert_eq!(flights.cells().len(), 0);
    }
}
