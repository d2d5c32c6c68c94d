//! The address of a shard's current actor.
//!
//! A mailbox outlives the actor: after a restart by the supervisor it reaches the new one.

use super::error::ShardError;
use super::lock::StateReader;
use super::message::ShardMsg;
use ractor::rpc::CallResult;
use ractor::{ActorRef, RpcReplyPort};
use std::time::Duration;
use tokio::sync::watch;

#[derive(Clone, Debug)]
pub(super) struct CurrentActor {
    pub(super) actor: ActorRef<ShardMsg>,
    pub(super) state: StateReader,
}

/// The current actor of a shard. There is none after too many failures.
#[derive(Clone, Debug)]
pub(super) struct Mailbox(pub(super) watch::Receiver<Option<CurrentActor>>);

impl Mailbox {
    pub(super) fn is_up(&self) -> bool {
        self.0.borrow().is_some()
    }

    pub(super) fn state(&self) -> Option<StateReader> {
        self.0.borrow().as_ref().map(|current| current.state.clone())
    }

    /// Sends a message. An actor that stops drops it.
    pub(super) fn cast(&self, message: ShardMsg) {
        if let Some(current) = &*self.0.borrow() {
            _ = current.actor.cast(message);
        }
    }

    /// Sends a message, and waits for its reply.
    pub(super) async fn call<T: Send + 'static>(
        &self,
        timeout: Duration,
        message: impl FnOnce(RpcReplyPort<T>) -> ShardMsg,
    ) -> Result<T, ShardError> {
        let actor = self.0.borrow().as_ref().ok_or(ShardError::Down)?.actor.clone();
        match actor.call(message, Some(timeout)).await {
            Ok(CallResult::Success(reply)) => Ok(reply),
            Ok(CallResult::Timeout) => Err(ShardError::NoReply { waited: timeout }),
            Ok(CallResult::SenderError) | Err(_) => Err(ShardError::Stopped),
        }
    }
}
