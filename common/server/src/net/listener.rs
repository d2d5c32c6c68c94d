//! HTTP server on one port.
//!
//! There is always a permit for short requests. Up to [`Limits::connections`] connections may have open streams ([`limit_streams`],
//! [`RequestConnection::open_stream`]). A quarter as many are accepted beyond that; when half of these are taken, the connections that
//! have been idle longest are closed.
//!
//! Each request to the router has its peer ([`PeerInfo`](crate::net::maybe_tls_stream::PeerInfo)) and its connection ([`RequestConnection`]) in its extensions.

mod body;
mod connection;
mod handlers;
mod monitored;
mod rest_of_body;
mod self_wakes;
mod streams;
mod table;
#[cfg(test)]
mod tests;

pub use handlers::{Handlers, Shortcut, ShortcutFuture};
pub use streams::{RequestConnection, limit_streams};
pub use table::{OpenStream, TooManyStreams};

use crate::log_throttle::LogThrottle;
use crate::metrics::Raised;
use crate::net::tls::MemberTls;
use connection::ConnectionServer;
use rustix::io::Errno;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use table::{ConnectionTable, OpenConnection};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Pause after the system refused to accept a connection, mostly for want of file descriptors or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Shortest interval between two scans for idle connections.
const SCAN_EVERY: Duration = Duration::from_millis(20);
/// Idle connections to close when the process has no file descriptors left.
const CLOSED_FOR_FILES: usize = 16;

/// Limits of a port.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Connections that may have open streams. [`total_connections`](Self::total_connections) is how many are accepted at all.
    pub connections: NonZeroUsize,
    /// Timeout for a connection's first bytes, for its handshake, and for the head of an HTTP/1 request.
    pub head: Duration,
    /// Bytes of a request's head.
    pub head_bytes: u32,
    /// Interval between keep-alive probes of an HTTP/2 connection, and the timeout for an answer.
    pub keep_alive: Duration,
    /// Concurrent requests on one HTTP/2 connection.
    pub streams: u32,
    /// Requests on one HTTP/2 connection that may be cancelled before the server has looked at them; h2's own limit if not set.
    pub taken_back: Option<usize>,
    /// Flow-control windows of an HTTP/2 stream and of a connection in bytes; hyper's own if not set.
    pub windows: Option<(u32, u32)>,
    /// Time for requests to end after shutdown began.
    pub grace: Duration,
}

impl Limits {
    /// Limits that suit most ports, for this number of connections.
    pub const fn of(connections: NonZeroUsize) -> Self {
        Self {
            connections,
            head: Duration::from_secs(30),
            head_bytes: 32 << 10,
            keep_alive: Duration::from_secs(20),
            streams: 200,
            taken_back: None,
            windows: None,
            grace: Duration::from_secs(5),
        }
    }

    /// Most connections that a port with `connections` accepts.
    pub const fn total_connections(connections: NonZeroUsize) -> usize {
        connections.get().saturating_add(reserve(connections))
    }
}

/// Permits beyond the configured connections, for short requests.
const fn reserve(connections: NonZeroUsize) -> usize {
    let quarter = connections.get() / 4;
    if quarter < 8 { 8 } else { quarter }
}

/// Serves `handlers` on `listener` until `shutdown`; then lets requests finish. `opened` is called for each connection, and its result is
/// dropped when the connection closes.
pub fn serve(
    listener: TcpListener,
    handlers: Handlers,
    limits: Limits,
    tls: Option<MemberTls>,
    opened: OnOpen,
    shutdown: CancellationToken,
) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    // If this function were `async` or generic, each caller's crate would compile the whole HTTP server again.
    Box::pin(accept(listener, handlers, limits, tls, opened, shutdown))
}

/// Counts a connection in the metrics.
pub type OnOpen = Box<dyn Fn() -> Option<Raised> + Send + Sync>;

async fn accept(
    listener: TcpListener,
    handlers: Handlers,
    limits: Limits,
    tls: Option<MemberTls>,
    opened: OnOpen,
    shutdown: CancellationToken,
) {
    let mut acceptor = Acceptor::new(listener, limits.connections);
    let mut connections = JoinSet::new();
    let grace = limits.grace;
    let server =
        Arc::new(ConnectionServer { handlers: Arc::new(handlers), limits, tls, shutdown: shutdown.clone() });
    while let Some((stream, peer, open)) = shutdown.run_until_cancelled(acceptor.next()).await {
        let server = Arc::clone(&server);
        let held = opened();
        connections.spawn(async move {
            server.serve(stream, peer, &open).await;
            drop((open, held));
        });
        // Frees the memory of tasks that ended.
        while connections.try_join_next().is_some() {}
    }
    acceptor.table.close_all();
    drop(acceptor);
    let all_closed = async { while connections.join_next().await.is_some() {} };
    if timeout(grace, all_closed).await.is_err() {
        tracing::warn!(open = connections.len(), "closing connections with unfinished requests");
        connections.shutdown().await;
    }
}

/// Accepts connections while permits are left, and frees those of idle connections.
struct Acceptor {
    listener: TcpListener,
    table: Arc<ConnectionTable>,
    /// One for each connection that the port accepts.
    permits: Arc<Semaphore>,
    connections: NonZeroUsize,
    /// Number of connections from which on idle ones are closed.
    crowded: usize,
    scanned: Instant,
    full: LogThrottle,
    refused: LogThrottle,
}

impl Acceptor {
    fn new(listener: TcpListener, connections: NonZeroUsize) -> Self {
        let total = Limits::total_connections(connections).min(Semaphore::MAX_PERMITS);
        Self {
            listener,
            table: ConnectionTable::new(connections),
            permits: Arc::new(Semaphore::new(total)),
            connections,
            crowded: total - reserve(connections) / 2,
            scanned: Instant::now(),
            full: LogThrottle::default(),
            refused: LogThrottle::default(),
        }
    }

    async fn next(&mut self) -> (TcpStream, SocketAddr, OpenConnection) {
        let permit = self.permit().await;
        loop {
            match self.listener.accept().await {
                Ok((stream, peer)) => return (stream, peer, self.table.add(permit)),
                Err(error) => {
                    if let Some(left_out) = self.refused.due() {
                        tracing::warn!(%error, left_out, "cannot accept connections");
                    }
                    if matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE)) {
                        self.table.close_down_to(self.table.len().saturating_sub(CLOSED_FOR_FILES));
                    }
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Returns a permit for a connection. Closes idle connections if few permits are left.
    async fn permit(&mut self) -> OwnedSemaphorePermit {
        let mut closing = 0;
        loop {
            if self.table.len() >= self.crowded && self.scanned.elapsed() >= SCAN_EVERY {
                closing = self.table.close_down_to(self.crowded);
                self.scanned = Instant::now();
            }
            // The semaphore is never closed.
            if let Ok(Ok(permit)) = timeout(SCAN_EVERY, Arc::clone(&self.permits).acquire_owned()).await {
                return permit;
            }
            if closing == 0
                && let Some(left_out) = self.full.due()
            {
                let max_connections = self.connections;
                tracing::warn!(%max_connections, left_out, "all connections are busy: new ones wait");
            }
        }
    }
}
