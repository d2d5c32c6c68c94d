//! Memory of requests that are still arriving.
//!
//! A request pays for the bytes that have arrived, so a slow one costs little. Its site is not known yet. Large and small requests have separate
//! shares, so that a flood of large ones leaves room even if callers have no tokens that tell them apart.

use crate::access::Caller;
use crate::work::budget::{Budget, OverBudget, Owner, Reservation, Share};
use axum::BoxError;
use axum::body::{Body, BodyDataStream};
use axum::extract::{Request, State};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;

/// Largest request that counts as small.
pub const SMALL_BYTES: usize = 128 << 10;
const SHARE: Share = Share::sixteenths(8);
/// Longest pause within a gRPC message.
const MAX_PAUSE: Duration = Duration::from_secs(30);
/// A flag and a length precede each gRPC message.
const PREFIX_BYTES: usize = 5;

/// Memory of one request, released when dropped.
#[derive(Debug)]
pub struct Upload {
    budget: Budget,
    token: String,
    is_large: bool,
    reservation: Reservation,
}

impl Upload {
    /// Returns an upload that holds nothing yet.
    pub fn new(budget: &Budget, caller: &Caller) -> Self {
        let token = caller.holder().unwrap_or_default().to_owned();
        Self {
            reservation: budget.empty(&owner(&token, false)),
            budget: budget.clone(),
            token,
            is_large: false,
        }
    }

    /// Sets the size of the request.
    ///
    /// # Errors
    /// If it exceeds the caller's share.
    pub fn hold(&mut self, bytes: usize) -> Result<(), OverBudget> {
        if self.is_large != (bytes > SMALL_BYTES) {
            self.is_large = !self.is_large;
            self.reservation = self.budget.empty(&owner(&self.token, self.is_large));
        }
        self.reservation.resize(bytes as u64)
    }

    /// Reserves further memory in the same share, for decoding the complete request.
    ///
    /// # Errors
    /// As [`hold`](Self::hold).
    pub fn add(&self, bytes: usize) -> Result<(), OverBudget> {
        self.reservation.grow(bytes as u64)
    }
}

fn owner(token: &str, is_large: bool) -> Owner {
    Owner::default().and(if is_large { "large" } else { "small" }, token, SHARE)
}

/// Ends a gRPC call whose incomplete message finds no memory, or stalls.
pub(super) async fn limit_messages(State(budget): State<Budget>, request: Request) -> Request {
    let caller = Caller::of(request.extensions());
    // A member speaks for many callers, and has limited each of them.
    if matches!(caller, Caller::Member) {
        return request;
    }
    let upload = Upload::new(&budget, &caller);
    request.map(|body| {
        let messages = Messages { chunks: body.into_data_stream(), upload, received: 0, length: 0 };
        Body::from_stream(stream::try_unfold(messages, Messages::next_chunk))
    })
}

struct Messages {
    chunks: BodyDataStream,
    upload: Upload,
    /// Bytes of the incomplete message, with its prefix.
    received: usize,
    /// The last four bytes of its prefix.
    length: u32,
}

impl Messages {
    async fn next_chunk(mut self) -> Result<Option<(Bytes, Self)>, BoxError> {
        let held = self.received;
        let chunk = if held == 0 {
            self.chunks.next().await
        } else {
            let chunk = timeout(MAX_PAUSE, self.chunks.next()).await;
            chunk
                .map_err(|_| Status::deadline_exceeded("the message did not arrive in time: send it again"))?
        };
        let Some(chunk) = chunk.transpose().map_err(axum::Error::into_inner)? else { return Ok(None) };
        self.follow(&chunk);
        if self.received != held && self.upload.hold(self.received).is_err() {
            return Err(
                Status::resource_exhausted("too many bytes are arriving: send again in a moment").into()
            );
        }
        Ok(Some((chunk, self)))
    }

    fn follow(&mut self, mut chunk: &[u8]) {
        while let Some(&byte) = chunk.first() {
            let taken = if self.received < PREFIX_BYTES {
                self.length = self.length << 8 | u32::from(byte);
                1
            } else {
                chunk.len().min(self.length as usize - (self.received - PREFIX_BYTES))
            };
            chunk = &chunk[taken..];
            self.received += taken;
            if self.received.checked_sub(PREFIX_BYTES) == Some(self.length as usize) {
                self.received = 0;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::Code;

    /// Returns the body of a call that sends these chunks and stays open.
    async fn call(budget: &Budget, chunks: &[&'static [u8]]) -> BodyDataStream {
        let chunks: Vec<Result<Bytes, Status>> =
            chunks.iter().map(|chunk| Ok(Bytes::from_static(chunk))).collect();
        let body = Body::from_stream(stream::iter(chunks).chain(stream::pending()));
        limit_messages(State(budget.clone()), Request::new(body)).await.into_body().into_data_stream()
    }

    async fn failure(body: &mut BodyDataStream) -> Code {
        Status::from_error(body.next().await.unwrap().unwrap_err().into()).code()
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_incomplete_message_holds_memory_and_has_a_time_limit() {
        let budget = Budget::new(14);
        let mut idle = call(&budget, &[b"\0\0", b"\0\0\x03ab", b"c\0\0\0\0\0\x01", b"\0\0\0\x01x"]).await;
        for held in [2, 7, 1, 0] {
            idle.next().await.unwrap().unwrap();
            assert_eq!(budget.used(), held);
        }
        assert!(timeout(2 * MAX_PAUSE, idle.next()).await.is_err());

        let mut stalled = call(&budget, &[b"\0\0\0\0\x03ab"]).await;
        stalled.next().await.unwrap().unwrap();
        assert_eq!(failure(&mut call(&budget, &[b"\0"]).await).await, Code::ResourceExhausted);
        assert_eq!(failure(&mut stalled).await, Code::DeadlineExceeded);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn large_requests_leave_room_for_small_ones() {
        let budget = Budget::new(8 * SMALL_BYTES as u64);
        let [mut large, mut other] = [(); 2].map(|()| Upload::new(&budget, &Caller::Anyone));
        large.hold(4 * SMALL_BYTES).unwrap();
        assert_eq!(other.hold(SMALL_BYTES), Ok(()));
        assert_eq!(other.hold(SMALL_BYTES + 1), Err(OverBudget::Busy));
    }
}
