//! Calls that wait for an edge which its callers cannot reach.

use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tidemark_proto::v1;
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;
use tonic::Status;

/// Unanswered calls for one edge.
const MAX_CALLS: usize = 256;
/// An edge that is there asks for calls all the time.
const FETCHED_WITHIN: Duration = Duration::from_secs(1);
const ANSWERED_WITHIN: Duration = Duration::from_secs(10);
const LONGEST_WAIT: Duration = Duration::from_secs(5);
const REPLY_BYTES: usize = 4 << 20;

#[derive(Default)]
pub(super) struct Mailbox {
    state: Mutex<Calls>,
    has_calls: Notify,
}

#[derive(Default)]
struct Calls {
    last_number: u64,
    /// Each with the signal that the edge has got it.
    unfetched: VecDeque<(v1::RelayedMessage, oneshot::Sender<()>)>,
    unanswered: BTreeMap<u64, oneshot::Sender<v1::RelayedMessage>>,
}

impl Mailbox {
    /// Returns the edge's reply.
    pub(super) async fn call(&self, caller: u64, sealed: bytes::Bytes) -> Result<v1::RelayedMessage, Status> {
        let (fetch, fetched) = oneshot::channel();
        let (answer, answered) = oneshot::channel();
        {
            let mut calls = self.state.lock();
            calls.unfetched.retain(|(_, fetch)| !fetch.is_closed());
            calls.unanswered.retain(|_, answer| !answer.is_closed());
            if calls.unanswered.len() >= MAX_CALLS {
                return Err(Status::resource_exhausted("too many calls wait for that edge"));
            }
            calls.last_number += 1;
            let number = calls.last_number;
            calls.unfetched.push_back((v1::RelayedMessage { number, caller, sealed }, fetch));
            calls.unanswered.insert(number, answer);
        }
        self.has_calls.notify_one();
        let reply = async {
            timeout(FETCHED_WITHIN, fetched).await.ok()?.ok()?;
            timeout(ANSWERED_WITHIN, answered).await.ok()?.ok()
        };
        reply.await.ok_or_else(|| Status::unavailable("that edge does not answer"))
    }

    /// Returns no calls if none has come in time.
    pub(super) async fn fetch(&self) -> Vec<v1::RelayedMessage> {
        if self.state.lock().unfetched.is_empty() {
            _ = timeout(LONGEST_WAIT, self.has_calls.notified()).await;
        }
        let mut calls = self.state.lock();
        let mut fetched = Vec::new();
        let mut bytes = 0;
        while bytes < REPLY_BYTES
            && let Some((call, fetch)) = calls.unfetched.pop_front()
        {
            if fetch.send(()).is_ok() {
                bytes += call.sealed.len();
                fetched.push(call);
            }
        }
        fetched
    }

    pub(super) fn answer(&self, reply: v1::RelayedMessage) {
        if let Some(answer) = self.state.lock().unanswered.remove(&reply.number) {
            _ = answer.send(reply);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::join_all;
    use tonic::Code;

    #[tokio::test(start_paused = true)]
    async fn calls_for_an_absent_edge_end_soon_and_one_too_many_at_once() {
        let mailbox = Mailbox::default();
        let calls = join_all((0..=MAX_CALLS).map(|_| mailbox.call(1, "sealed".into()))).await;
        let count = |code| {
            calls.iter().filter(|call| call.as_ref().is_err_and(|status| status.code() == code)).count()
        };
        assert_eq!([count(Code::Unavailable), count(Code::ResourceExhausted)], [MAX_CALLS, 1]);
        assert_eq!(mailbox.fetch().await, []);
    }
}
