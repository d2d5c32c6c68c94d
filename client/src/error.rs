//! Errors by operation, with their remedies.

use crate::producer::ticket::DeliveryError;
use std::path::PathBuf;
use std::time::Duration;
use tidemark_journal::{OpenError, ReadError};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::split::BatchError;
use tidemark_proto::v1;
use tidemark_proto::v1::RefusalReason;
use tonic::{Code, Status};

/// Reason for which a call of the client failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// Give `http://host:port`.
    #[error("invalid address {address:?}: give http://host:port or https://host:port")]
    Address {
        /// Invalid address.
        address: String,
    },
    /// Give the certificate of the CA.
    #[error("{address} uses TLS, and no CA is configured: give the CA's certificate")]
    NoTls {
        /// Address of the member.
        address: String,
    },
    /// Start the member, or give the address of another one.
    #[error("no answer from {address}: {message}")]
    Unreachable {
        /// Address of the member.
        address: String,
        /// Cause.
        message: String,
    },
    /// Correct the query as the message says.
    #[error("{0}")]
    InvalidQuery(String),
    /// Try again later.
    #[error("{0}")]
    Busy(String),
    /// Correct the events. None was sent.
    #[error("the events cannot be sent: {0}")]
    Batch(#[from] BatchError),
    /// None of the block's events is counted, and sending it again does not help.
    #[error("a block was refused ({}): {message}", reason.name())]
    Refused {
        /// Reason of the node.
        reason: RefusalReason,
        /// Details and remedy.
        message: String,
    },
    /// Some blocks may be counted and others not. If this producer sends the same events again, they count again.
    #[error("{blocks} blocks were not acknowledged within {waited:?}: {last}")]
    Unacknowledged {
        /// Number of blocks.
        blocks: usize,
        /// Time until they were given up.
        waited: Duration,
        /// Last error.
        last: String,
    },
    /// Repair the spool's folder as the message says.
    #[error(transparent)]
    Spool(#[from] SpoolError),
    /// Report it as a bug.
    #[error("the cluster returned {code:?}: {message}")]
    Other {
        /// gRPC code.
        code: Code,
        /// Message of the member.
        message: String,
    },
}

impl ClientError {
    /// Returns true if the member refuses the token, or the token lacks a permission. A retry does not help.
    pub const fn is_denied(&self) -> bool {
        matches!(self, Self::Other { code: Code::PermissionDenied | Code::Unauthenticated, .. })
    }

    pub(crate) fn of(address: &str, status: &Status) -> Self {
        let message = status.message().to_owned();
        match status.code() {
            Code::InvalidArgument => Self::InvalidQuery(message),
            Code::ResourceExhausted => Self::Busy(message),
            Code::Unavailable | Code::Cancelled | Code::DeadlineExceeded => {
                Self::Unreachable { address: address.to_owned(), message }
            }
            code => Self::Other { code, message },
        }
    }

    pub(crate) fn of_block(error: DeliveryError) -> Self {
        match error {
            DeliveryError::Refused { reason, message } => Self::Refused { reason, message },
            DeliveryError::GivenUp { waited, last } => Self::Unacknowledged { blocks: 1, waited, last },
            DeliveryError::Spooled | DeliveryError::Unreadable(_) | DeliveryError::Abandoned => {
                Self::Unacknowledged { blocks: 1, waited: Duration::ZERO, last: error.to_string() }
            }
        }
    }
}

/// Reason for which a batch was not accepted. The error returns all of its events.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// Send the same events again later.
    #[error("the producer is full: {blocks} blocks are not acknowledged after waiting {waited:?}")]
    Full {
        /// Events of the batch.
        events: Vec<v1::Event>,
        /// Number of unacknowledged blocks in memory.
        blocks: usize,
        /// Time that the call waited for room.
        waited: Duration,
    },
    /// Correct the batch. It can never be sent as it is.
    #[error("the events cannot be sent: {error}")]
    Batch {
        /// Events of the batch.
        events: Vec<v1::Event>,
        /// Reason.
        error: BatchError,
    },
    /// The runtime of the producer has ended. Create another producer.
    #[error("the producer has ended")]
    Ended {
        /// Events of the batch.
        events: Vec<v1::Event>,
    },
}

impl From<SendError> for ClientError {
    fn from(error: SendError) -> Self {
        match error {
            SendError::Batch { error, .. } => Self::Batch(error),
            SendError::Full { blocks, waited, .. } => {
                Self::Unacknowledged { blocks, waited, last: "the producer is full".to_owned() }
            }
            SendError::Ended { .. } => Self::Other { code: Code::Aborted, message: error.to_string() },
        }
    }
}

impl SendError {
    /// Returns the events of the batch.
    pub fn into_events(self) -> Vec<v1::Event> {
        match self {
            Self::Full { events, .. } | Self::Batch { events, .. } | Self::Ended { events } => events,
        }
    }

    pub(crate) fn events_mut(&mut self) -> &mut Vec<v1::Event> {
        match self {
            Self::Full { events, .. } | Self::Batch { events, .. } | Self::Ended { events } => events,
        }
    }
}

/// Reason for which a spool cannot be opened. It was not changed.
#[derive(Debug, thiserror::Error)]
pub enum SpoolError {
    /// It is unknown which sequence numbers were used, and using one twice would lose events.
    #[error(
        "{} is damaged or of another program: restore it from a copy, or give the producer another folder and keep this one \
         for its blocks",
        file.display()
    )]
    Sequence {
        /// Path of the file.
        file: PathBuf,
    },
    /// It is unknown which sequence numbers were used, and using one twice would lose events.
    #[error(
        "{} has blocks, and its file `sequence` is missing: restore it, or give the producer another folder",
        dir.display()
    )]
    NoSequence {
        /// Folder of the spool.
        dir: PathBuf,
    },
    /// The folder has files of two spools.
    #[error("{} belongs to producer {ours}, but has blocks of producer {found}: give the producer another folder", dir.display())]
    Foreign {
        /// Folder of the spool.
        dir: PathBuf,
        /// Producer of the blocks.
        found: ProducerId,
        /// Producer of the folder.
        ours: ProducerId,
    },
    /// Check the disk and the permissions of the folder.
    #[error("cannot {act} {}: {source}", path.display())]
    Io {
        /// Operation that failed.
        act: &'static str,
        /// File or folder of the operation.
        path: PathBuf,
        /// Error of the operating system.
        source: std::io::Error,
    },
    /// The message has the remedy.
    #[error("the spool cannot be opened: {0}")]
    Open(#[from] OpenError),
    /// Check the disk. Moving the file away makes the spool usable, but loses the blocks in the file.
    #[error("a block of the spool cannot be read: {0}")]
    Read(ReadError),
}

/// Returns the innermost cause: "connection refused" is more useful than "transport error".
pub(crate) fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    match cause.downcast_ref::<Status>() {
        Some(status) => status.message().to_owned(),
        None => cause.to_string(),
    }
}
