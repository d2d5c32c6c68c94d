//! Identities of producers and blocks.

use super::BlockError;
use crate::data::blocks::sharding::{ShardCount, ShardId};
use bytes::Bytes;
use std::fmt;
use tidemark_proto::v1;

/// First half of the ids of producers whose sequence numbers are hashes. A random id has it with a probability of 2^-64.
const DERIVED: u64 = u64::from_be_bytes(*b"tidemark");

/// Sender that makes blocks. The id is random, and is replaced when the producer loses its sequence numbers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerId(u128);

impl ProducerId {
    /// Makes a producer id from a random number.
    pub const fn from_u128(id: u128) -> Self {
        Self(id)
    }

    /// Returns the random number.
    pub const fn as_u128(self) -> u128 {
        self.0
    }

    /// Returns the producer of one part of all blocks whose sequence numbers are hashes.
    pub(crate) const fn derived(part: u64) -> Self {
        Self((DERIVED as u128) << 64 | part as u128)
    }

    /// Returns true if the sequence numbers of this producer are hashes, and therefore have gaps.
    pub const fn has_derived_ids(self) -> bool {
        (self.0 >> 64) as u64 == DERIVED
    }

    /// Reads a producer id from its 16 bytes on the wire, big-endian.
    pub fn from_wire(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(|bytes| Self(u128::from_be_bytes(bytes)))
    }

    /// Returns the 16 bytes on the wire.
    pub fn to_wire(self) -> Bytes {
        Bytes::copy_from_slice(&self.0.to_be_bytes())
    }
}

impl fmt::Display for ProducerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for ProducerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Identity of a block. A block counts once, however often it arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BlockId {
    /// Producer that made the block.
    pub producer: ProducerId,
    /// Shard of all its events.
    pub shard: ShardId,
    /// Sequence number, unique per producer and shard.
    pub seq: u64,
}

impl BlockId {
    /// Returns the identity of a block on the wire.
    ///
    /// # Errors
    /// If the producer id or the shard number is invalid.
    pub fn of(block: &v1::Block, shards: ShardCount) -> Result<Self, BlockError> {
        let producer = ProducerId::from_wire(&block.producer).ok_or(BlockError::Producer)?;
        let shard = shards.shard(block.shard).ok_or(BlockError::NoSuchShard(block.shard))?;
        Ok(Self { producer, shard, seq: block.seq })
    }
}

impl fmt::Display for BlockId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "block {} of producer {} for shard {}", self.seq, self.producer, self.shard)
    }
}
