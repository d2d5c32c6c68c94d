//! Open connections of a port, and how long each has been idle.
//!
//! A request costs a few atomic operations. The connections are scanned only while nearly all permits are taken.

use crate::work::budget::{Budget, Owner, Reservation};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt;
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit};
use tokio::time::Instant;

/// A peer that has taken no data for this long may lose its connection to others, although a request is in flight.
const STALLED_AFTER: Duration = Duration::from_secs(30);

/// The port has no permit for another connection with open streams. Connect to another server, or try again later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TooManyStreams {
    /// All of this many permits are taken.
    #[error("{0} connections have open streams: close some, raise max_connections, or use another server")]
    Full(u64),
    /// The rest of this many permits is for other callers.
    #[error(
        "this site, token or link has its share of {0} connections: close some, raise max_connections, or use another server"
    )]
    OverShare(u64),
}

/// Permit of a connection with open streams. To be kept as long as the stream is open.
#[derive(Clone, Debug)]
pub struct OpenStream(#[expect(dead_code, reason = "released when dropped")] Arc<Reservation>);

#[derive(Debug)]
pub(super) struct ConnectionTable {
    started: Instant,
    /// Connections that may have an open stream.
    streams: Budget,
    open: Mutex<Open>,
}

#[derive(Debug, Default)]
struct Open {
    next_id: u64,
    connections: HashMap<u64, Arc<Activity>>,
}

impl ConnectionTable {
    /// An empty table; `max_streams` connections may have open streams.
    pub(super) fn new(max_streams: NonZeroUsize) -> Arc<Self> {
        let streams = Budget::new(max_streams.get() as u64);
        Arc::new(Self { started: Instant::now(), streams, open: Mutex::default() })
    }

    /// Adds a connection, idle from now on. It leaves the table, and releases `permit`, when the value is dropped.
    pub(super) fn add(self: &Arc<Self>, permit: OwnedSemaphorePermit) -> OpenConnection {
        let activity = Arc::new(Activity {
            table: Arc::clone(self),
            requests: AtomicU32::new(0),
            idle_since_ms: AtomicU64::new(self.now_ms()),
            stalled_since_ms: AtomicU64::new(0),
            is_closing: AtomicBool::new(false),
            closing: Notify::new(),
            stream: Mutex::default(),
        });
        let mut open = self.open.lock();
        let id = open.next_id;
        open.next_id += 1;
        open.connections.insert(id, Arc::clone(&activity));
        OpenConnection { id, activity, _permit: permit }
    }

    /// Number of open connections, those that are closing included.
    pub(super) fn len(&self) -> usize {
        self.open.lock().connections.len()
    }

    /// Tells idle connections to close until only `target` are left, those idle longest first, and stalled ones after them. Returns the
    /// number of connections that are closing.
    pub(super) fn close_down_to(&self, target: usize) -> usize {
        let now_ms = self.now_ms();
        let open = self.open.lock();
        let mut staying = 0_usize;
        let mut closable = Vec::new();
        for activity in open.connections.values().filter(|activity| !activity.is_closing()) {
            staying += 1;
            closable.extend(activity.closable(now_ms).map(|closable| (closable, activity)));
        }
        let excess = usize::min(staying.saturating_sub(target), closable.len());
        if (1..closable.len()).contains(&excess) {
            closable.select_nth_unstable_by_key(excess - 1, |&(closable, _)| closable);
        }
        for (_, activity) in closable.iter().take(excess) {
            activity.request_close();
        }
        open.connections.len() - staying + excess
    }

    /// Asks every connection to close after its requests.
    pub(super) fn close_all(&self) {
        for activity in self.open.lock().connections.values() {
            activity.request_close();
        }
    }

    fn check_room(&self) -> Result<(), TooManyStreams> {
        let max = self.streams.total();
        if self.streams.used() < max { Ok(()) } else { Err(TooManyStreams::Full(max)) }
    }

    /// Milliseconds since the port was opened, and never 0.
    fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64 + 1
    }
}

/// A connection's entry in the table.
#[derive(Debug)]
pub(super) struct OpenConnection {
    id: u64,
    activity: Arc<Activity>,
    _permit: OwnedSemaphorePermit,
}

impl OpenConnection {
    pub(super) fn activity(&self) -> &Arc<Activity> {
        &self.activity
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        let mut open = self.activity.table.open.lock();
        open.connections.remove(&self.id);
    }
}

/// Reason why a connection can be closed, in the order in which connections are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Closable {
    Idle { since_ms: u64 },
    Stalled { since_ms: u64 },
}

/// Current activity of a connection.
pub(super) struct Activity {
    table: Arc<ConnectionTable>,
    /// Requests whose response is not complete.
    requests: AtomicU32,
    /// End of the last request, or when the connection was accepted.
    idle_since_ms: AtomicU64,
    /// Since when the peer takes no data; 0 if it does.
    stalled_since_ms: AtomicU64,
    is_closing: AtomicBool,
    closing: Notify,
    /// Shared by the open streams of the connection.
    stream: Mutex<Weak<Reservation>>,
}

impl fmt::Debug for Activity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Without the table, which has this in it.
        f.debug_struct("Activity").field("requests", &self.requests).finish_non_exhaustive()
    }
}

impl Activity {
    /// Counts a request until the value is dropped.
    pub(super) fn begin_request(self: &Arc<Self>) -> RequestInFlight {
        self.requests.fetch_add(1, Ordering::Relaxed);
        RequestInFlight(Arc::clone(self))
    }

    /// Notes whether a write has to wait for the peer.
    pub(super) fn note_write(&self, is_pending: bool) {
        match (is_pending, self.stalled_since_ms.load(Ordering::Relaxed)) {
            (true, 0) => self.stalled_since_ms.store(self.table.now_ms(), Ordering::Relaxed),
            (false, 1..) => self.stalled_since_ms.store(0, Ordering::Relaxed),
            (true, _) | (false, _) => {}
        }
    }

    /// Waits for the request to close the connection.
    pub(super) async fn close_requested(&self) {
        self.closing.notified().await;
    }

    /// Returns whether the connection can be closed without losing a response.
    pub(super) fn is_closable(&self) -> bool {
        self.closable(self.table.now_ms()).is_some()
    }

    pub(super) fn check_room(&self) -> Result<(), TooManyStreams> {
        let has_permit = self.stream.lock().strong_count() > 0;
        if has_permit { Ok(()) } else { self.table.check_room() }
    }

    /// Reserves one of the port's permits for connections with open streams. All streams of a connection share one.
    pub(super) fn open_stream(&self, owner: &Owner) -> Result<OpenStream, TooManyStreams> {
        let mut stream = self.stream.lock();
        if let Some(permit) = stream.upgrade() {
            return Ok(OpenStream(permit));
        }
        self.table.check_room()?;
        let streams = &self.table.streams;
        let permit =
            Arc::new(streams.reserve(owner, 1).map_err(|_| TooManyStreams::OverShare(streams.total()))?);
        *stream = Arc::downgrade(&permit);
        Ok(OpenStream(permit))
    }

    fn closable(&self, now_ms: u64) -> Option<Closable> {
        if self.requests.load(Ordering::Acquire) == 0 {
            return Some(Closable::Idle { since_ms: self.idle_since_ms.load(Ordering::Relaxed) });
        }
        let since_ms = self.stalled_since_ms.load(Ordering::Relaxed);
        let is_stalled = since_ms > 0 && now_ms.saturating_sub(since_ms) >= STALLED_AFTER.as_millis() as u64;
        is_stalled.then_some(Closable::Stalled { since_ms })
    }

    fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::Relaxed)
    }

    fn request_close(&self) {
        self.is_closing.store(true, Ordering::Relaxed);
        self.closing.notify_one();
    }
}

/// A request whose response is not complete.
#[derive(Debug)]
pub(super) struct RequestInFlight(Arc<Activity>);

impl Drop for RequestInFlight {
    fn drop(&mut self) {
        self.0.idle_since_ms.store(self.0.table.now_ms(), Ordering::Relaxed);
        self.0.requests.fetch_sub(1, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::Semaphore;
    use tokio::time::advance;

    const SECOND: Duration = Duration::from_secs(1);

    /// `count` connections, accepted a second apart.
    async fn connections(table: &Arc<ConnectionTable>, count: usize) -> Vec<OpenConnection> {
        let permits = Arc::new(Semaphore::new(count));
        let mut open = Vec::new();
        for _ in 0..count {
            open.push(table.add(Arc::clone(&permits).try_acquire_owned().unwrap()));
            advance(SECOND).await;
        }
        open
    }

    fn closing(open: &[OpenConnection]) -> Vec<usize> {
        let closing = open.iter().enumerate().filter(|(_, connection)| connection.activity.is_closing());
        closing.map(|(at, _)| at).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn connections_idle_longest_close_first_and_busy_ones_stay() {
        let table = ConnectionTable::new(NonZeroUsize::MIN);
        let open = connections(&table, 6).await;
        let _busy = open[0].activity.begin_request();
        drop(open[1].activity.begin_request());
        table.close_down_to(6);
        assert!(closing(&open).is_empty());
        table.close_down_to(4);
        assert_eq!(closing(&open), [2, 3], "the second one had a request since");
        // Those that are closing already are not counted twice.
        table.close_down_to(4);
        assert_eq!(closing(&open), [2, 3]);
        table.close_down_to(0);
        assert_eq!(closing(&open), [1, 2, 3, 4, 5]);
        open[4].activity.close_requested().await;
        drop(open);
        assert_eq!(table.len(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_takes_no_data_loses_its_connection_after_all_idle_ones() {
        let table = ConnectionTable::new(NonZeroUsize::MIN);
        let open = connections(&table, 3).await;
        let _requests: Vec<_> = open[..2].iter().map(|open| open.activity.begin_request()).collect();
        open[0].activity.note_write(true);
        open[1].activity.note_write(true);
        advance(STALLED_AFTER / 2).await;
        open[0].activity.note_write(true);
        open[1].activity.note_write(false);
        advance(STALLED_AFTER / 2).await;
        table.close_down_to(2);
        assert_eq!(closing(&open), [2]);
        table.close_down_to(0);
        assert_eq!(closing(&open), [0, 2], "the other one takes data again");
    }

    #[tokio::test(start_paused = true)]
    async fn streams_of_one_connection_share_a_permit() {
        let table = ConnectionTable::new(NonZeroUsize::MIN);
        let open = connections(&table, 2).await;
        let streams = [
            open[0].activity.open_stream(&Owner::default()).unwrap(),
            open[0].activity.open_stream(&Owner::default()).unwrap(),
        ];
        let refused = open[1].activity.open_stream(&Owner::default()).unwrap_err();
        assert!(refused.to_string().contains("max_connections"), "{refused}");
        let [first, second] = streams;
        drop(first);
        assert!(open[1].activity.open_stream(&Owner::default()).is_err());
        drop(second);
        assert!(open[1].activity.open_stream(&Owner::default()).is_ok());
    }
}
