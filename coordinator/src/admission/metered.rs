//! Bodies that reserve memory for each piece before their reader gets it.

use super::{Lease, MemoryError};
use axum::http::Response;
use bytes::Bytes;
use http_body::{Body, Frame};
use std::error::Error as _;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use tidemark_server::net::link::Link;
use tonic::Status;
use tower::ServiceExt as _;

/// Memory of a request that is not charged. Without tokens all callers share one owner until their requests are read, and large requests
/// must not keep ordinary ones out.
const FREE_REQUEST_BYTES: usize = 64 << 10;

/// Returns a connection whose replies add `factor` times their size to the lease. See [`MemoryError::from_status`].
pub(crate) fn metered_link(link: Link, lease: &Arc<Lease>, factor: usize) -> Link {
    let lease = Arc::clone(lease);
    Link::new(link.map_response(move |response: Response<tonic::body::Body>| {
        let reserve = Box::new(move |piece: &[u8]| lease.grow(factor * piece.len()));
        response.map(|body| tonic::body::Body::new(MeteredBody { body, reserve }))
    }))
}

/// Returns a body whose pieces add their `cost` to the lease, and the place where it notes a refusal.
pub(crate) fn metered_request(
    body: axum::body::Body,
    lease: &Arc<Lease>,
    cost: fn(&[u8]) -> usize,
) -> (axum::body::Body, Arc<OnceLock<MemoryError>>) {
    let lease = Arc::clone(lease);
    let refusal = Arc::new(OnceLock::new());
    let noted = Arc::clone(&refusal);
    let mut bytes = 0;
    let reserve = Box::new(move |piece: &[u8]| {
        bytes += cost(piece);
        lease.grow_for_request(bytes).inspect_err(|&error| _ = noted.set(error))
    });
    (axum::body::Body::new(MeteredBody { body, reserve }), refusal)
}

impl Lease {
    /// Grows to the size of a request, apart from the part that is free.
    pub(crate) fn grow_for_request(&self, bytes: usize) -> Result<(), MemoryError> {
        self.grow_to(bytes.saturating_sub(FREE_REQUEST_BYTES))
    }
}

impl MemoryError {
    /// Returns the error if a call has failed because its reply got no memory.
    pub(crate) fn from_status(status: &Status) -> Option<Self> {
        status.source()?.downcast_ref().copied()
    }
}

type Reserve = Box<dyn FnMut(&[u8]) -> Result<(), MemoryError> + Send>;

struct MeteredBody<B> {
    body: B,
    reserve: Reserve,
}

impl<B: Body<Data = Bytes, Error: Into<axum::BoxError>> + Unpin> Body for MeteredBody<B> {
    type Data = Bytes;
    type Error = axum::BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(Ok(frame)) = &frame
            && let Some(piece) = frame.data_ref()
            && let Err(error) = (self.reserve)(piece)
        {
            let mut status = Status::from(error);
            status.set_source(Arc::new(error));
            return Poll::Ready(Some(Err(status.into())));
        }
        Poll::Ready(frame.map(|frame| frame.map_err(Into::into)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
