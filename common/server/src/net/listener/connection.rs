//! One connection: its handshake, its protocol, and its end.

use super::Limits;
use super::body::HeldBody;
use super::handlers::{Handlers, ShortcutFuture};
use super::monitored::MonitoredStream;
use super::rest_of_body::{ReadToEnd, RequestBody};
use super::self_wakes;
use super::streams::RequestConnection;
use super::table::{Activity, OpenConnection, RequestInFlight};
use crate::http_error::ApiError;
use crate::net::maybe_tls_stream::{MaybeTlsStream, PeerInfo};
use crate::net::tls::MemberTls;
use axum::body::Body;
use axum::response::IntoResponse as _;
use axum::routing::future::RouteFuture;
use http::{Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tower::Service;

/// Time for an idle peer to acknowledge that its HTTP/2 connection closes. Longer spares a request that crosses the notice on a slow
/// network; shorter frees the permit of a peer that does not react.
const CLOSE_WITHIN: Duration = Duration::from_secs(1);

/// Settings that all connections of a port share.
pub(super) struct ConnectionServer {
    pub(super) handlers: Arc<Handlers>,
    pub(super) limits: Limits,
    pub(super) tls: Option<MemberTls>,
    pub(super) shutdown: CancellationToken,
}

impl ConnectionServer {
    /// Serves a connection to its end.
    pub(super) async fn serve(&self, stream: TcpStream, peer: SocketAddr, open: &OpenConnection) {
        let activity = open.activity();
        let Some(stream) = self.accept(stream, peer, activity).await else { return };
        let service = ConnectionService(Arc::new(ConnectionContext {
            handlers: Arc::clone(&self.handlers),
            peer: stream.peer(),
            activity: Arc::clone(activity),
            head_bytes: self.limits.head_bytes as usize,
        }));
        let stream = TokioIo::new(MonitoredStream::new(stream, self.limits.head, Arc::clone(activity)));
        let builder = self.builder();
        let mut connection = pin!(builder.serve_connection(stream, TowerToHyperService::new(service)));
        let served = tokio::select! {
            biased;
            served = self_wakes::absorb(connection.as_mut()) => served,
            // A shutdown arrives this way too, because each poll of its token takes a lock that all connections share.
            () = activity.close_requested() => {
                connection.as_mut().graceful_shutdown();
                loop {
                    match timeout(CLOSE_WITHIN, connection.as_mut()).await {
                        Ok(served) => break served,
                        Err(_) if activity.is_closable() && !self.shutdown.is_cancelled() => return,
                        // A request came before the peer knew; its answer goes out first.
                        Err(_) => {}
                    }
                }
            }
        };
        if let Err(error) = served {
            tracing::debug!(%error, "connection failed");
        }
    }

    /// Waits for the peer's first byte and for the handshake. `None` if either fails, takes too long, or the connection is to close.
    async fn accept(
        &self,
        stream: TcpStream,
        peer: SocketAddr,
        activity: &Activity,
    ) -> Option<MaybeTlsStream> {
        let mut byte = [0];
        let accepted = async {
            let Ok(1..) = stream.peek(&mut byte).await else { return None };
            match MaybeTlsStream::of(stream, self.tls.as_ref(), peer).await {
                Ok(stream) => Some(stream),
                Err(error) => {
                    tracing::debug!(%error, "TLS handshake failed");
                    None
                }
            }
        };
        tokio::select! {
            biased;
            accepted = timeout(self.limits.head, accepted) => accepted.ok()?,
            () = self.shutdown.cancelled() => None,
            () = activity.close_requested() => None,
        }
    }

    fn builder(&self) -> Builder<TokioExecutor> {
        let Limits { head, head_bytes, keep_alive, streams, taken_back, windows, .. } = self.limits;
        let mut builder = Builder::new(TokioExecutor::new());
        // The protocol refuses a head over this size without a text. One over half of it gets a response that names the limit.
        let buffer = 2 * head_bytes as usize;
        builder.http1().timer(TokioTimer::new()).header_read_timeout(head).max_buf_size(buffer);
        let mut http2 = builder.http2();
        http2
            .timer(TokioTimer::new())
            .keep_alive_interval(keep_alive)
            .keep_alive_timeout(keep_alive)
            .max_concurrent_streams(streams)
            .max_header_list_size(head_bytes);
        if let Some(taken_back) = taken_back {
            http2.max_pending_accept_reset_streams(taken_back);
        }
        if let Some((stream, connection)) = windows {
            http2.initial_stream_window_size(stream).initial_connection_window_size(connection);
            // Each frame costs its sender a system call, and its receiver two.
            http2.max_frame_size(256 << 10);
        }
        builder
    }
}

/// The port's routes as one connection sees them: each request carries its peer and its connection, and counts as in flight until its
/// response is sent. A layer of the router would box every route for every connection.
#[derive(Clone)]
struct ConnectionService(Arc<ConnectionContext>);

/// Hyper clones its service for each request. Behind a pointer of the connection, that writes no counter which all threads share.
struct ConnectionContext {
    handlers: Arc<Handlers>,
    peer: PeerInfo,
    activity: Arc<Activity>,
    /// Largest head of a request.
    head_bytes: usize,
}

impl<B> Service<Request<B>> for ConnectionService
where
    B: RequestBody,
    B::Error: Into<axum::BoxError>,
{
    type Response = Response<HeldBody<Option<RequestInFlight>>>;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        // Routers are always ready.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<B>) -> ResponseFuture {
        let ConnectionContext { handlers, peer, activity, head_bytes } = &*self.0;
        let in_flight = Some(activity.begin_request());
        let responder = if size_of_head(&request) > *head_bytes {
            Responder::Direct(Box::pin(std::future::ready(head_too_large(*head_bytes))))
        } else if let Some(shortcut) = handlers.shortcut(&request) {
            Responder::Direct((shortcut.handler)(ReadToEnd::wrap(request).map(Body::new), *peer))
        } else {
            let extensions = request.extensions_mut();
            extensions.insert(*peer);
            extensions.insert(RequestConnection(Arc::clone(activity)));
            Responder::Router(Box::new(handlers.router.clone().call(ReadToEnd::wrap(request))))
        };
        ResponseFuture { responder, in_flight }
    }
}

/// Returns the size of a request without its body.
fn size_of_head<B>(request: &Request<B>) -> usize {
    let fields = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len());
    fields.sum::<usize>() + request.uri().path_and_query().map_or(0, |address| address.as_str().len())
}

fn head_too_large(most_bytes: usize) -> Response<Body> {
    let message = format!(
        "the address and the headers have over {most_bytes} bytes: send less, for instance as a POST"
    );
    ApiError::invalid(message).with_status(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE).into_response()
}

enum Responder {
    Direct(ShortcutFuture),
    Router(Box<RouteFuture<Infallible>>),
}

/// The response of a handler, which keeps its request in flight.
struct ResponseFuture {
    responder: Responder,
    in_flight: Option<RequestInFlight>,
}

impl Future for ResponseFuture {
    type Output = Result<Response<HeldBody<Option<RequestInFlight>>>, Infallible>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let response = match &mut self.responder {
            Responder::Direct(response) => ready!(response.as_mut().poll(context)),
            Responder::Router(response) => ready!(Pin::new(response).poll(context))?,
        };
        let in_flight = self.in_flight.take();
        Poll::Ready(Ok(response.map(|body| HeldBody::new(body, in_flight))))
    }
}
