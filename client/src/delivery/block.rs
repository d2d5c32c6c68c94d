//! Identity and outcome of a single block.

use crate::producer::ticket::DeliveryError;
use std::time::Duration;
use tidemark_proto::v1;

/// Identity of a block within one run of a producer. Keys sort in the order in which the blocks were made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct BlockKey {
    /// Number of the batch. Blocks that were found on disk have the first numbers.
    pub(crate) batch: u64,
    pub(crate) shard: u32,
    /// Sequence number within the shard.
    pub(crate) seq: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum BlockOutcome {
    Acknowledged { accepted: u32, duplicate: u32, rejected: Vec<v1::ReasonCount>, waited: Duration },
    Undelivered(DeliveryError),
}
