//! Concurrent calls to many nodes.

use crate::admission::MemoryError;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::error::Error as _;
use std::future::Future;
use std::time::Duration;
use tidemark_proto::SCHEMA_METADATA;
use tidemark_proto::v1::Cause;
use tidemark_server::net::link::{AddressError, cause_of};
use tokio::time::{Instant, timeout_at};
use tonic::{Code, Request, Status};

/// Maximum length of a reason, in bytes. Reasons come from nodes and become part of every answer.
const MAX_REASON_BYTES: usize = 200;

/// Time by which the timeout sent to nodes exceeds our own. So the coordinator times out first, and reports how long it waited.
const TIMEOUT_MARGIN: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    start: Instant,
    allowed: Duration,
}

impl Deadline {
    pub(crate) fn after(allowed: Duration) -> Self {
        Self { start: Instant::now(), allowed }
    }

    pub(crate) fn at(self) -> Instant {
        self.start + self.allowed
    }

    /// Returns a deadline after half of the remaining time, for a round that is followed by another one.
    pub(crate) fn half(self) -> Self {
        Self::after(self.remaining() / 2)
    }

    pub(crate) fn postponed(self, by: Duration) -> Self {
        Self { start: self.start + by, ..self }
    }

    pub(crate) fn remaining(self) -> Duration {
        self.at().saturating_duration_since(Instant::now())
    }

    /// Wraps a message in a request that carries the remaining time as its timeout.
    pub(crate) fn request<T>(self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(self.remaining() + TIMEOUT_MARGIN);
        request
    }

    pub(crate) fn timeout_failure(self) -> NodeFailure {
        NodeFailure {
            cause: Cause::TimedOut,
            ..NodeFailure::new(format!("did not answer within {:?}", self.allowed))
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct NodeFailure {
    /// Text for the facts of an answer. It follows the name of the node.
    pub(crate) reason: String,
    pub(crate) cause: Cause,
    /// Set if the node answered with a refusal.
    pub(crate) refusal: Option<NodeRefusal>,
    /// True if the node's schema lacks a name of the query. A retry on this node is useless, one on another node may succeed.
    pub(crate) lacks_schema: bool,
    /// Set if the coordinator has no memory for the reply. The node is not at fault.
    pub(crate) memory: Option<MemoryError>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeRefusal {
    pub(crate) code: Code,
    cause: Cause,
    pub(crate) message: String,
}

impl NodeRefusal {
    /// Returns `true` if the query exceeds a limit on groups. Replies of other nodes cannot compensate for that.
    pub(crate) fn is_over_limit(&self) -> bool {
        self.cause == Cause::QueryTooLarge
    }

    /// Returns `true` if the node would refuse the same query again.
    pub(crate) fn is_permanent(&self) -> bool {
        self.code != Code::ResourceExhausted
    }
}

impl NodeFailure {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        let mut reason = reason.into();
        reason.truncate(reason.floor_char_boundary(MAX_REASON_BYTES));
        Self { reason, cause: Cause::Unavailable, refusal: None, lacks_schema: false, memory: None }
    }
}

impl From<AddressError> for NodeFailure {
    fn from(error: AddressError) -> Self {
        Self::new(error.to_string())
    }
}

impl From<MemoryError> for NodeFailure {
    fn from(error: MemoryError) -> Self {
        Self { memory: Some(error), ..Self::new(format!("was not read: {error}")) }
    }
}

impl From<Status> for NodeFailure {
    fn from(status: Status) -> Self {
        if let Some(error) = MemoryError::from_status(&status) {
            return error.into();
        }
        let message = status.message();
        match status.code() {
            // Only errors of the connection have a source. All others come from the node itself.
            Code::Unavailable if status.source().is_some() => {
                Self::new(format!("cannot be reached: {}", cause_of(&status)))
            }
            // tonic reports its own timeout as a cancellation.
            Code::DeadlineExceeded | Code::Cancelled => {
                Self { cause: Cause::TimedOut, ..Self::new("did not answer in time") }
            }
            Code::FailedPrecondition if status.metadata().contains_key(SCHEMA_METADATA) => {
                Self { cause: Cause::Other, lacks_schema: true, ..Self::new(message) }
            }
            code @ (Code::InvalidArgument | Code::FailedPrecondition | Code::ResourceExhausted) => {
                let cause = Cause::from_status(&status);
                let refusal = Some(NodeRefusal { code, cause, message: message.to_owned() });
                Self { cause, refusal, ..Self::new(format!("refuses: {message}")) }
            }
            code => Self::new(format!("failed ({code:?}): {}", cause_of(&status))),
        }
    }
}

/// Makes all calls concurrently. Waits until the deadline, or until `enough` returns `true`. Returns one result per call, in the order
/// of the calls.
pub(crate) async fn call_all<F, T>(
    calls: impl Iterator<Item = F>,
    deadline: Deadline,
    enough: impl Fn(&[Option<Result<T, NodeFailure>>]) -> bool,
) -> Vec<Result<T, NodeFailure>>
where
    F: Future<Output = Result<T, NodeFailure>>,
{
    let calls = calls.enumerate().map(|(at, call)| async move { (at, call.await) });
    let mut pending: FuturesUnordered<_> = calls.collect();
    let mut replies: Vec<_> = (0..pending.len()).map(|_| None).collect();
    while !enough(&replies)
        && let Ok(Some((at, reply))) = timeout_at(deadline.at(), pending.next()).await
    {
        replies[at] = Some(reply);
    }
    replies.into_iter().map(|reply| reply.unwrap_or_else(|| Err(deadline.timeout_failure()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::{pending, ready};

    #[tokio::test]
    async fn replies_come_in_the_order_of_the_calls_and_a_late_one_is_a_failure() {
        let deadline = Deadline::after(Duration::from_millis(20));
        let calls = (0..3).map(|call| async move {
            match call {
                1 => pending().await,
                call => ready(Ok(call)).await,
            }
        });
        let replies = call_all(calls, deadline, |_| false).await;
        assert_eq!((replies[0].as_ref().ok(), replies[2].as_ref().ok()), (Some(&0), Some(&2)));
        let reason = &replies[1].as_ref().unwrap_err().reason;
        assert_eq!(reason, "did not answer within 20ms");
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_ends_as_soon_as_the_replies_are_enough() {
        let calls = (0..2).map(|call| async move { if call == 1 { pending().await } else { Ok(call) } });
        let start = Instant::now();
        let replies =
            call_all(calls, Deadline::after(Duration::from_secs(1)), |replies| replies[0].is_some()).await;
        assert!(replies[0].is_ok() && replies[1].is_err());
        assert_eq!(start.elapsed(), Duration::ZERO);
    }

    #[test]
    fn a_refusal_for_too_many_groups_differs_from_an_overloaded_node() {
        let refusal = |status: Status| NodeFailure::from(status).refusal.unwrap();
        assert!(
            refusal(Cause::QueryTooLarge.attach_to(Status::invalid_argument("too many groups")))
                .is_over_limit()
        );
        let busy = refusal(Status::resource_exhausted("too many queries"));
        assert_eq!((busy.is_over_limit(), busy.is_permanent()), (false, false));
        assert!(NodeFailure::from(Status::internal("x")).refusal.is_none());
    }

    #[test]
    fn a_node_whose_schema_lacks_a_name_fails_and_does_not_refuse_the_query() {
        let mut status = Status::failed_precondition("the schema of node n2 has no measure likes yet");
        assert!(NodeFailure::from(status.clone()).refusal.is_some());
        status.metadata_mut().insert(SCHEMA_METADATA, "likes".parse().unwrap());
        let failure = NodeFailure::from(status);
        assert!(failure.refusal.is_none() && failure.lacks_schema);
        assert_eq!(failure.reason, "the schema of node n2 has no measure likes yet");
    }

    #[test]
    fn a_long_reason_is_cut_between_characters() {
        let failure = NodeFailure::new("é".repeat(MAX_REASON_BYTES));
        assert_eq!(failure.reason.len(), MAX_REASON_BYTES);
        assert_eq!(
            NodeFailure::new("x".to_owned() + &"é".repeat(MAX_REASON_BYTES)).reason.len(),
            MAX_REASON_BYTES - 1
        );
    }
}
