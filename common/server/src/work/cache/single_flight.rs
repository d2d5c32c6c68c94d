//! Single-flight execution: concurrent callers with the same key share one execution.
//!
//! Invariants:
//! * Of all concurrent callers with one key, one works. If it is cancelled or stopped, the next one takes over.
//! * After the last caller has left, nothing remains.

use crate::explain::Step;
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::convert::Infallible;
use std::fmt;
use std::hash::Hash;
use std::sync::{Arc, Weak};
use tokio::sync::OnceCell;

/// A key can list thousands of URLs, so its hash must be fast.
type Cells<K, V> = HashMap<K, Weak<OnceCell<V>>, foldhash::fast::RandomState>;

/// Executions in progress, by key.
pub struct SingleFlight<K, V> {
    cells: Mutex<Cells<K, V>>,
}

impl<K: Clone + Eq + Hash, V: Clone> SingleFlight<K, V> {
    /// Returns the result of `work`, or that of another caller that already works on the key.
    pub async fn join(&self, key: K, work: impl Future<Output = V>) -> V {
        let Ok(value) = self.try_join(key, async { Ok::<V, Infallible>(work.await) }).await;
        value
    }

    /// Like [`join`](Self::join), for work that can fail because of its caller.
    ///
    /// # Errors
    /// That of the own work. The next caller then tries its own.
    pub async fn try_join<E>(&self, key: K, work: impl Future<Output = Result<V, E>>) -> Result<V, E> {
        let flight = self.enter(key);
        // Only a guard that is being dropped has no cell.
        let Some(cell) = &flight.cell else { return work.await };
        cell.get_or_try_init(|| work).await.cloned()
    }

    fn enter(&self, key: K) -> FlightGuard<'_, K, V> {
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

impl<K, V> Default for SingleFlight<K, V> {
    fn default() -> Self {
        Self { cells: Mutex::default() }
    }
}

impl<K, V> SingleFlight<K, V> {
    fn cells(&self) -> MutexGuard<'_, Cells<K, V>> {
        self.cells.lock()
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
        let flights = SingleFlight::default();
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
        let flights: SingleFlight<&str, u32> = SingleFlight::default();
        let mut first = Box::pin(flights.join("key", std::future::pending()));
        assert!(futures::poll!(&mut first).is_pending());
        let mut second = Box::pin(flights.join("key", async { 7 }));
        assert!(futures::poll!(&mut second).is_pending());
        drop(first);
        assert_eq!(second.await, 7);
        assert_eq!(flights.cells().len(), 0);
    }
}
