//! Acknowledgements and refusals of blocks on the wire.

use crate::ingest::admission::AdmissionError;
use crate::shard::ApplyError;
use tidemark_journal::{AppendError, Full};
use tidemark_model::data::blocks::block::BlockError;
use tidemark_model::data::frames::shard::ApplyOutcome;
use tidemark_proto::v1;
use tidemark_proto::v1::RefusalReason;

const RETRY_AFTER_MS: u32 = 100;

/// Creates a refusal. Its reason decides whether the sender should retry.
pub(crate) fn refusal(reason: RefusalReason, message: String) -> v1::Refusal {
    let is_retryable = matches!(
        reason,
        RefusalReason::Overloaded
            | RefusalReason::OwnerUnavailable
            | RefusalReason::OwnersDiffer
            | RefusalReason::TooFewOwners
    );
    let retry_after_ms = if is_retryable { RETRY_AFTER_MS } else { 0 };
    v1::Refusal { reason: reason.into(), retry_after_ms, message, limit: None }
}

/// Fills in the acknowledgement of a counted block.
pub(crate) fn accept(ack: &mut v1::BlockAck, outcome: ApplyOutcome) {
    ack.accepted = outcome.counted + outcome.duplicate;
    ack.duplicate = outcome.duplicate;
    for (reason, events) in outcome.rejected {
        ack.rejected.push(v1::ReasonCount { reason: reason.into(), events });
    }
    for ((why, name), events) in outcome.ignored {
        ack.ignored.push(v1::Ignored { name, why: why.into(), events });
    }
}

pub(crate) fn refuse(block: &v1::Block, refusal: impl Into<v1::Refusal>) -> v1::BlockAck {
    v1::BlockAck { refused: Some(refusal.into()), ..empty_ack(block) }
}

pub(crate) fn empty_ack(block: &v1::Block) -> v1::BlockAck {
    v1::BlockAck {
        producer: block.producer.clone(),
        shard: block.shard,
        seq: block.seq,
        ..v1::BlockAck::default()
    }
}

impl From<AdmissionError> for v1::Refusal {
    fn from(error: AdmissionError) -> Self {
        let (setting, limit, used) = match error {
            AdmissionError::InFlight { in_flight_bytes, used_bytes } => {
                ("in_flight_bytes", in_flight_bytes as u64, used_bytes as u64)
            }
            AdmissionError::Memory { budget_bytes, used_bytes }
            | AdmissionError::Ids { budget_bytes, used_bytes } => ("memory_budget", budget_bytes, used_bytes),
        };
        let limit = v1::Limit { setting: setting.to_owned(), limit, used };
        Self { limit: Some(limit), ..refusal(RefusalReason::Overloaded, error.to_string()) }
    }
}

impl From<&ApplyError> for v1::Refusal {
    fn from(error: &ApplyError) -> Self {
        let reason = match error {
            ApplyError::Shard(_) => RefusalReason::OwnerUnavailable,
            // Every node asks the same owner, so a coordinator must not try them in turn until its time limit.
            ApplyError::CommitsUnknown => RefusalReason::Overloaded,
            ApplyError::OwnersDiffer => RefusalReason::OwnersDiffer,
            ApplyError::Quarantined => RefusalReason::Quarantined,
            ApplyError::Journal(AppendError::TooLarge { .. }) => RefusalReason::TooLarge,
            // A later write may succeed, or one on another node.
            ApplyError::Journal(_) => RefusalReason::Overloaded,
            ApplyError::Block(BlockError::Producer) => RefusalReason::BadProducer,
            ApplyError::Block(BlockError::NoSuchShard(_) | BlockError::WrongShard { .. }) => {
                RefusalReason::WrongShard
            }
            ApplyError::Block(BlockError::TooManyEvents(_)) => RefusalReason::TooLarge,
            ApplyError::Block(BlockError::Malformed(_)) => RefusalReason::Malformed,
        };
        let message = match error {
            // The cause names files of this node. The node's log has it, and senders have no use for it.
            ApplyError::Journal(
                AppendError::Write { .. }
                | AppendError::Sync { .. }
                | AppendError::Full(Full::Failing { .. }),
            ) => "the node cannot write to its data disk; send the block again later".to_owned(),
            error => error.to_string(),
        };
        refusal(reason, message)
    }
}
