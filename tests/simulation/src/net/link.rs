//! Client side of calls on the simulated network.
//!
//! It behaves like HTTP/2 over TCP. A link has one connection, which is opened by one call at a time within [`CONNECT_TIMEOUT`]. A call
//! fails after its deadline (`grpc-timeout`). Dropping a response cancels its call.

use crate::net::body::{self, Incoming};
use crate::net::connection::{CallAddress, ConnectionId, Direction, Inbox};
use crate::net::piece::Piece;
use crate::net::{Net, Process};
use http::uri::{PathAndQuery, Scheme};
use http::{Request, Response, Uri, Version};
use std::convert::Infallible;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tidemark_server::net::link::{AddressError, Connect, Link, LinkError};
use tokio::sync::Mutex;
use tokio::task::AbortHandle;
use tonic::body::Body;
use tonic::{Status, TimeoutExpired};

/// Timeout of opening a connection, as over TCP.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Connector for the simulated network.
#[derive(Clone)]
pub struct SimConnect {
    net: Arc<Net>,
    process: Process,
}

impl SimConnect {
    pub(crate) fn new(net: Arc<Net>, process: Process) -> Self {
        Self { net, process }
    }
}

impl fmt::Debug for SimConnect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "connections of {:?}", self.process)
    }
}

impl Connect for SimConnect {
    fn connect(&self, address: &str) -> Result<Link, AddressError> {
        let to = address.parse().map_err(|_| AddressError(address.to_owned()))?;
        let net = Arc::clone(&self.net);
        let process = self.process;
        let link = Arc::new(SimLink { net, process, to, connection: Mutex::default() });
        Ok(Link::new(tower::service_fn(move |request| {
            let link = Arc::clone(&link);
            async move { link.call(request).await }
        })))
    }
}

struct SimLink {
    net: Arc<Net>,
    process: Process,
    to: SocketAddr,
    connection: Mutex<Option<ConnectionId>>,
}

impl SimLink {
    async fn call(self: Arc<Self>, request: Request<Body>) -> Result<Response<Body>, LinkError> {
        let deadline = timeout_of(&request);
        let answer = self.answer(request);
        match deadline {
            None => answer.await,
            Some(deadline) => match tokio::time::timeout(deadline, answer).await {
                Ok(answer) => answer,
                Err(_) => Err(LinkError::new(TimeoutExpired(()))),
            },
        }
    }

    async fn answer(self: Arc<Self>, request: Request<Body>) -> Result<Response<Body>, LinkError> {
        let (mut head, body) = request.into_parts();
        // Extensions refer to values of this process, so they are not sent.
        head.extensions.clear();
        head.version = Version::HTTP_2;
        head.uri = self.absolute(head.uri).map_err(LinkError::new)?;
        let connection = self.connected().await.map_err(LinkError::new)?;
        let broken = || LinkError::new(Status::unavailable("the connection broke"));
        let (call, mut inbox) = self.net.call(connection, head).ok_or_else(broken)?;
        let net = Arc::clone(&self.net);
        let process = self.process;
        let upload = tokio::spawn(body::send(body, move |piece| {
            net.send_piece(process, call, Direction::ToServer, piece);
        }));
        let keep = OpenCall { link: self, call, upload: upload.abort_handle() };
        let head = response(&mut inbox).await.map_err(LinkError::new)?;
        Ok(Response::from_parts(head, Body::new(Incoming::new(inbox, keep))))
    }

    fn absolute(&self, uri: Uri) -> Result<Uri, http::Error> {
        let path = uri.into_parts().path_and_query.unwrap_or_else(|| PathAndQuery::from_static("/"));
        Uri::builder().scheme(Scheme::HTTP).authority(self.to.to_string()).path_and_query(path).build()
    }

    async fn connected(&self) -> Result<ConnectionId, Status> {
        let mut connection = self.connection.lock().await;
        if let Some(open) = *connection
            && self.net.is_connected(open)
        {
            return Ok(open);
        }
        let failed = |why: &str| Status::unavailable(format!("cannot connect to {}: {why}", self.to));
        let Some((id, opened)) = self.net.connect(self.process, self.to) else {
            tokio::time::sleep(CONNECT_TIMEOUT).await;
            return Err(failed("no such host"));
        };
        let opening = PendingConnection { link: self, id };
        match tokio::time::timeout(CONNECT_TIMEOUT, opened).await {
            Ok(Ok(true)) => {
                std::mem::forget(opening);
                *connection = Some(id);
                Ok(id)
            }
            Ok(Ok(false) | Err(_)) => Err(failed("refused")),
            Err(_) => Err(failed("timed out")),
        }
    }
}

/// Connection that is being opened. It is closed if the caller stops waiting.
struct PendingConnection<'a> {
    link: &'a SimLink,
    id: ConnectionId,
}

impl Drop for PendingConnection<'_> {
    fn drop(&mut self) {
        self.link.net.disconnect(self.link.process, self.id);
    }
}

impl Drop for SimLink {
    fn drop(&mut self) {
        if let Some(connection) = *self.connection.get_mut() {
            self.net.disconnect(self.process, connection);
        }
    }
}

/// Call whose response is still in use. It keeps the connection open.
struct OpenCall {
    link: Arc<SimLink>,
    call: CallAddress,
    upload: AbortHandle,
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        self.upload.abort();
        self.link.net.cancel(self.link.process, self.call);
    }
}

async fn response(inbox: &mut Inbox) -> Result<http::response::Parts, Status> {
    match inbox.recv().await {
        Some(Piece::Response(head)) => Ok(*head),
        Some(Piece::Reset(status)) => Err(status),
        Some(other) => Err(Status::internal(format!("no response, but {other}"))),
        None => Err(Status::unavailable("the call is over")),
    }
}

fn timeout_of(request: &Request<Body>) -> Option<Duration> {
    let text = request.headers().get("grpc-timeout")?.to_str().ok()?;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let count: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(count * 3600)),
        "M" => Some(Duration::from_secs(count * 60)),
        "S" => Some(Duration::from_secs(count)),
        "m" => Some(Duration::from_millis(count)),
        "u" => Some(Duration::from_micros(count)),
        "n" => Some(Duration::from_nanos(count)),
        _ => None,
    }
}

/// Returns the result of a service that cannot fail.
pub(crate) fn never<T>(result: Result<T, Infallible>) -> T {
    result.unwrap_or_else(|never| match never {})
}
