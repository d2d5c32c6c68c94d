//! Request body whose rest is read after the handler has dropped it.
//!
//! Many clients read the response only after they have sent the whole body. A server that answers early (the body is too large, or the caller is not
//! allowed) and closes the connection gives them a broken pipe instead of the response. So the rest is read and dropped, within limits.

use axum::body::HttpBody;
use bytes::Bytes;
use http::header::EXPECT;
use http::{Request, Version};
use http_body::{Frame, SizeHint};
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::timeout;

/// Most bytes to read. Longer leaves the connection to clients that ignore all limits.
const MAX_BYTES: usize = 64 << 20;
/// Longest wait for the next bytes.
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// Longest time for all of them.
const MAX_TIME: Duration = Duration::from_secs(30);

/// Body of a request, whose rest is read when it is dropped.
pub(super) struct ReadToEnd<B: RequestBody> {
    body: Option<B>,
    /// False while the client waits for the permission to send the body, and for protocols that can refuse the rest of a body.
    is_coming: bool,
    /// True if reading the body lets the client send it.
    is_awaited: bool,
}

/// Body as the server receives it.
pub(super) trait RequestBody: HttpBody<Data = Bytes> + Send + Unpin + 'static {}

impl<B: HttpBody<Data = Bytes> + Send + Unpin + 'static> RequestBody for B {}

impl<B: RequestBody> ReadToEnd<B> {
    /// Wraps the body of a request.
    pub(super) fn wrap(request: Request<B>) -> Request<Self> {
        let is_http1 = request.version() <= Version::HTTP_11;
        let is_awaited = is_http1 && request.headers().contains_key(EXPECT);
        request.map(|body| Self { body: Some(body), is_coming: is_http1 && !is_awaited, is_awaited })
    }
}

impl<B: RequestBody> HttpBody for ReadToEnd<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        self.is_coming |= self.is_awaited;
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(body).poll_frame(context));
        if !matches!(frame, Some(Ok(_))) {
            self.body = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(HttpBody::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or(SizeHint::with_exact(0), HttpBody::size_hint)
    }
}

impl<B: RequestBody> Drop for ReadToEnd<B> {
    fn drop(&mut self) {
        let rest = self.body.take().filter(|body| self.is_coming && !body.is_end_stream());
        if let (Some(rest), Ok(runtime)) = (rest, Handle::try_current()) {
            runtime.spawn(timeout(MAX_TIME, read(rest)));
        }
    }
}

/// Reads a body to its end, or until it exceeds a limit.
async fn read(mut body: impl RequestBody) {
    let mut bytes = 0;
    while bytes < MAX_BYTES {
        let next = poll_fn(|context| Pin::new(&mut body).poll_frame(context));
        let Ok(Some(Ok(frame))) = timeout(MAX_PAUSE, next).await else { return };
        bytes += frame.data_ref().map_or(0, Bytes::len);
    }
}
