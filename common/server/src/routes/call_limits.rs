//! The time of a gRPC call, and the memory of its reply.

use crate::work::budget::Reservation;
use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use http_body::Frame;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::metadata::MetadataMap;

/// Returns the timeout that the caller has set.
pub fn grpc_timeout(metadata: &MetadataMap) -> Option<Duration> {
    parse_timeout(metadata.get("grpc-timeout")?.to_str().ok()?)
}

/// Parses a timeout as gRPC encodes it: up to eight digits and a unit.
pub(super) fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let digits_only = (1..=8).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit());
    let count: u64 = digits.parse().ok().filter(|_| digits_only)?;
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

/// Moves an `Arc<Reservation>` from the extensions of a unary reply to its bytes. It ends when the connection has sent or dropped them.
pub async fn reserve_until_sent(mut response: Response) -> Response {
    match response.extensions_mut().remove::<Arc<Reservation>>() {
        Some(memory) => response.map(|body| Body::new(Reserved { content: body, memory })),
        None => response,
    }
}

struct Reserved<T> {
    content: T,
    memory: Arc<Reservation>,
}

impl AsRef<[u8]> for Reserved<Bytes> {
    fn as_ref(&self) -> &[u8] {
        &self.content
    }
}

impl http_body::Body for Reserved<Body> {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = Pin::new(&mut self.content).poll_frame(context);
        polled.map_ok(|frame| {
            frame.map_data(|content| {
                // The message is encoded now, so only its bytes remain.
                self.memory.shrink(self.memory.amount().saturating_sub(content.len() as u64));
                Bytes::from_owner(Reserved { content, memory: Arc::clone(&self.memory) })
            })
        })
    }

    fn is_end_stream(&self) -> bool {
        self.content.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::work::budget::{Budget, Owner};
    use futures::StreamExt as _;

    #[test]
    fn timeouts_are_parsed_as_grpc_encodes_them() {
        assert_eq!(parse_timeout("2S"), Some(Duration::from_secs(2)));
        assert_eq!(parse_timeout("99999999H"), Some(Duration::from_secs(99_999_999 * 3600)));
        assert_eq!(parse_timeout("250m"), Some(Duration::from_millis(250)));
        for text in ["", "S", "2", "+2S", "-2S", "2s", "123456789S", "2é"] {
            assert_eq!(parse_timeout(text), None, "{text}");
        }
    }

    #[tokio::test]
    async fn the_bytes_of_a_reply_stay_reserved_after_its_body_is_dropped() {
        let budget = Budget::new(100);
        let mut response = Response::new(Body::from("reply"));
        response.extensions_mut().insert(Arc::new(budget.reserve(&Owner::default(), 15).unwrap()));
        let body = reserve_until_sent(response).await.into_body();
        assert_eq!(budget.used(), 15);
        let bytes = body.into_data_stream().next().await.unwrap().unwrap();
        assert_eq!((&bytes[..], budget.used()), (&b"reply"[..], 5));
        drop(bytes);
        assert_eq!(budget.used(), 0);
    }
}
