//! Conversion of a producer's events into blocks.
//!
//! Owns: the blocks of a batch before they are accepted.
//! Does not own: splitting (`tidemark_model::data::split`), sequence numbers (`sequence_numbers`).

use crate::error::SendError;
use crate::ticket::{BatchOutcome, DeliveryError, Undelivered};
use tidemark_model::data::block::ProducerId;
use tidemark_model::data::split::{SplitRules, split};
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1::RefusalReason;
use tidemark_proto::{MAX_BATCH_BYTES, v1};

/// Largest size of a block without its columns: identity, times and lengths.
pub(crate) const BLOCK_OVERHEAD_BYTES: usize = 64;

/// Batch as blocks that are not accepted yet. Each shard has at most one.
pub(crate) struct SealedBatch {
    pub(crate) events: Vec<v1::Event>,
    pub(crate) blocks: Vec<v1::Block>,
    pub(crate) bytes: usize,
    /// Outcome of the events that are rejected here.
    pub(crate) outcome: BatchOutcome,
    /// Blocks that exceed the size limit of nodes.
    pub(crate) too_large: Vec<Undelivered>,
}

/// Converts events into blocks without sequence numbers. Removes event ids: see `Event.id`.
pub(crate) fn seal(
    mut events: Vec<v1::Event>,
    producer: ProducerId,
    sealed_at: EventTime,
    rules: &SplitRules<'_>,
) -> Result<SealedBatch, SendError> {
    // Events with ids would give their block another identity. The spool needs the producer's own sequence numbers.
    for event in &mut events {
        event.id.clear();
    }
    let batch =
        v1::EventBatch { producer: producer.to_wire(), seq: 0, sealed_at_ms: sealed_at.as_unix_ms(), events };
    let split = match split(&batch, rules, sealed_at) {
        Ok(split) => split,
        Err(error) => return Err(SendError::Batch { events: batch.events, error }),
    };
    let mut outcome = BatchOutcome { events: batch.events.len() as u64, ..BatchOutcome::default() };
    for rejection in &split.rejected {
        *outcome.rejected.entry(rejection.reason()).or_default() += 1;
        outcome.rejected_at.push((rejection.index, rejection.reason()));
    }
    let mut sealed =
        SealedBatch { events: batch.events, blocks: split.blocks, bytes: 0, outcome, too_large: Vec::new() };
    sealed.blocks.retain(|block| {
        let bytes = block.columns.len();
        let fits = bytes + BLOCK_OVERHEAD_BYTES <= MAX_BATCH_BYTES;
        if fits {
            sealed.bytes += bytes;
        } else {
            // A node could close the stream because of it, which would fail other blocks too.
            sealed.too_large.push(too_large(block))
        }
        fits
    });
    Ok(sealed)
}

fn too_large(block: &v1::Block) -> Undelivered {
    let message = format!("the block has {} bytes: make smaller batches", block.columns.len());
    let why = DeliveryError::Refused { reason: RefusalReason::TooLarge, message };
    Undelivered { shard: Some(block.shard), events: u64::from(block.event_count), why }
}
