//! Memory of gRPC requests and of unsent replies.
//!
//! tonic decodes a request before its handler runs, and encodes a reply after the handler has returned. So a layer around the service holds
//! the leases of both.

use crate::admission::{Held, LARGE_BYTES, Lease, Reader, metered_request, run_in_place};
use crate::query::QueryService;
use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use http_body::Frame;
use parking_lot::{Mutex, MutexGuard};
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tonic::Status;
use tonic::server::NamedService;
use tower::Service;

/// Later layers may copy a piece, and the copy has no lease.
const PIECE_BYTES: usize = 64 << 10;

/// Service whose requests and replies count against the memory budget.
#[derive(Clone)]
pub(super) struct Budgeted<S> {
    service: S,
    queries: Arc<QueryService>,
}

impl<S> Budgeted<S> {
    pub(super) fn new(service: S, queries: &Arc<QueryService>) -> Self {
        Self { service, queries: Arc::clone(queries) }
    }
}

impl<S: NamedService> NamedService for Budgeted<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request> for Budgeted<S>
where
    S: Service<Request, Error = Infallible, Response: IntoResponse, Future: Send + 'static>,
{
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response, Infallible>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, mut request: Request) -> Self::Future {
        let reader = Reader::without_site(&Caller::of(request.extensions()));
        let lease = Arc::new(self.queries.job(&reader).empty_lease());
        let outbox = Outbox::default();
        request.extensions_mut().insert(outbox.clone());
        let responding =
            self.service.call(request.map(|body| metered_request(body, &lease, decoded_bytes).0));
        Box::pin(async move {
            let response = responding.await?.into_response();
            drop(lease);
            Ok(response.map(|body| Body::new(LeasedBody { body, outbox, rest: Bytes::new() })))
        })
    }
}

/// Estimates the memory of a piece of a request once it is decoded. Two bytes can become a whole subscription, so each byte that may be the
/// length of a short entry counts as one.
fn decoded_bytes(piece: &[u8]) -> usize {
    let short_entries = piece.iter().filter(|&&byte| byte < 16).count();
    16 * piece.len() + short_entries * size_of::<v1::Subscription>()
}

/// Leases of the messages that a handler has returned, until they are encoded.
#[derive(Clone, Default)]
pub(super) struct Outbox(Arc<Mutex<Unencoded>>);

#[derive(Default)]
struct Unencoded {
    leases: Vec<Lease>,
    /// Size of the message that the next poll encodes.
    next_bytes: usize,
}

impl Outbox {
    pub(super) fn for_request<T>(request: &tonic::Request<T>) -> Self {
        request.extensions().get::<Self>().cloned().unwrap_or_default()
    }

    /// Returns a reply that keeps its memory until it is sent.
    pub(super) fn reply<T>(self, message: Held<T>) -> tonic::Response<T> {
        *self.lock() = Unencoded { next_bytes: message.lease.bytes(), leases: vec![message.lease] };
        tonic::Response::new(message.value)
    }

    /// Does the same for each message of a stream.
    pub(super) fn stream<T: Send + 'static>(
        self,
        messages: impl Stream<Item = Result<Held<T>, Status>> + Send + 'static,
    ) -> tonic::Response<BoxStream<'static, Result<T, Status>>> {
        tonic::Response::new(messages.and_then(move |message| self.clone().pass(message)).boxed())
    }

    async fn pass<T>(self, message: Held<T>) -> Result<T, Status> {
        if message.lease.bytes() > LARGE_BYTES {
            // The body has to know before the poll that encodes the message.
            self.lock().next_bytes = message.lease.bytes();
            tokio::task::yield_now().await;
        }
        self.lock().leases.push(message.lease);
        Ok(message.value)
    }

    fn lock(&self) -> MutexGuard<'_, Unencoded> {
        self.0.lock()
    }
}

struct LeasedBody {
    body: Body,
    outbox: Outbox,
    /// Encoded messages that the connection has not taken yet.
    rest: Bytes,
}

impl LeasedBody {
    fn poll_encoder(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let bytes = std::mem::take(&mut self.outbox.lock().next_bytes);
        run_in_place(bytes, || http_body::Body::poll_frame(Pin::new(&mut self.body), context))
    }
}

impl http_body::Body for LeasedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.rest.is_empty() {
            let Some(frame) = ready!(self.poll_encoder(context)?) else { return Poll::Ready(None) };
            let data = match frame.into_data() {
                Ok(data) => data,
                Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
            };
            let leases = std::mem::take(&mut self.outbox.lock().leases);
            self.rest = leases.into_iter().fold(data, |data, lease| lease.attach(data));
        }
        let len = self.rest.len().min(PIECE_BYTES);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(len)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }
}
