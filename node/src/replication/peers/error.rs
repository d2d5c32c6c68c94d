//! Errors of sending a block to another node.

use std::time::Duration;
use tidemark_server::net::link::AddressError;

/// Reason why another node did not acknowledge a block.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PeerError {
    /// Correct the node's address.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// Nothing was sent. Wait, then send the same block again.
    #[error("the queue to the owner at {address} is full ({bytes} bytes)")]
    Full {
        address: String,
        /// Limit of the queue.
        bytes: usize,
    },
    /// Nothing was sent: the node's circuit breaker is open after repeated failures. Send the same block again later.
    #[error("the owner at {address} failed repeatedly and is not called for a moment")]
    CircuitOpen { address: String },
    /// The block may have been counted. Send the same block again.
    #[error("the owner at {address} cannot be reached: {message}")]
    Unreachable { address: String, message: String },
    /// The block may have been counted. Send the same block again.
    #[error("the owner at {address} did not answer within {waited:?}")]
    NoReply { address: String, waited: Duration },
}
