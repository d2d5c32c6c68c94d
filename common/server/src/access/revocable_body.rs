//! Ends a long reply when its token, session or shared link ends, so that no handler has to.

use crate::access::caller::token_ended;
use axum::body::{Body, HttpBody};
use axum::response::Response;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use http_body::Frame;
use std::pin::Pin;
use std::task::{Context, Poll};

/// Way in which a client learns that a reply was cut.
#[derive(Clone, Copy)]
enum Ending {
    /// A gRPC call gets a status.
    Status,
    /// Server-sent events just end. The client learns the reason when it reconnects.
    Quiet,
    /// A file is aborted, so that no client takes a part for the whole.
    Abort,
}

struct RevocableBody {
    /// `None` after the end.
    body: Option<Body>,
    ended: BoxFuture<'static, ()>,
    ending: Ending,
}

/// Cuts the body of a response once `ended` completes. A body of known length is complete already, and stays as it is.
pub(super) fn end_with(response: Response, ended: impl Future<Output = ()> + Send + 'static) -> Response {
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    let ending = match response.headers().get(CONTENT_TYPE).map(|value| value.as_bytes()) {
        Some(media_type) if media_type.starts_with(b"application/grpc") => Ending::Status,
        Some(media_type) if media_type.starts_with(b"text/event-stream") => Ending::Quiet,
        _ => Ending::Abort,
    };
    response.map(|body| Body::new(RevocableBody { body: Some(body), ended: Box::pin(ended), ending }))
}

impl HttpBody for RevocableBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let this = self.get_mut();
        let Some(body) = this.body.as_mut().filter(|body| !body.is_end_stream()) else {
            return Poll::Ready(None);
        };
        if this.ended.as_mut().poll(context).is_pending() {
            return Pin::new(body).poll_frame(context);
        }
        this.body = None;
        Poll::Ready(match this.ending {
            Ending::Status => {
                let mut trailers = HeaderMap::new();
                let written = token_ended().add_header(&mut trailers);
                Some(written.map(|()| Frame::trailers(trailers)).map_err(axum::Error::new))
            }
            Ending::Quiet => None,
            Ending::Abort => Some(Err(axum::Error::new(token_ended()))),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::response::IntoResponse as _;
    use std::convert::Infallible;
    use std::future::poll_fn;
    use tokio_util::sync::CancellationToken;

    /// Returns the frame that follows a revocation, in a body that always has more data.
    async fn frame_after_revocation(media_type: &'static str) -> Option<Result<Frame<Bytes>, axum::Error>> {
        let endless = Body::from_stream(futures::stream::repeat(Ok::<_, Infallible>("data")));
        let ended = CancellationToken::new();
        let mut body = end_with(
            ([(CONTENT_TYPE, media_type)], endless).into_response(),
            ended.clone().cancelled_owned(),
        )
        .into_body();
        assert!(poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await.unwrap().unwrap().is_data());
        ended.cancel();
        let frame = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await;
        assert!(body.is_end_stream());
        frame
    }

    #[tokio::test]
    async fn each_kind_of_reply_ends_as_its_clients_expect() {
        assert!(frame_after_revocation("text/csv").await.unwrap().is_err());
        assert!(frame_after_revocation("text/event-stream").await.is_none());
        let last = frame_after_revocation("application/grpc").await.unwrap().unwrap();
        assert_eq!(last.trailers_ref().unwrap()["grpc-status"], "16");
    }
}
