//! Ids of stored events.

use crate::data::blocks::block::ProducerId;
use crate::data::time::BucketStart;
use std::fmt;
use std::str::FromStr;
use xxhash_rust::xxh3::xxh3_128;

/// Id of a stored event, the same in memory, journal and archive.
///
/// It derives from the identity of the block, the bucket, and the position of the event in the block's part of the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EventId(u128);

impl EventId {
    /// Largest id.
    pub const MAX: Self = Self(u128::MAX);

    /// Returns the id of an event. `block` has the producer, the number of the shard, and the sequence number.
    pub fn of(block: (ProducerId, u32, u64), bucket: BucketStart, position: u32) -> Self {
        let (producer, shard, seq) = block;
        let mut bytes = [0; 36];
        bytes[..16].copy_from_slice(&producer.as_u128().to_be_bytes());
        bytes[16..20].copy_from_slice(&shard.to_be_bytes());
        bytes[20..28].copy_from_slice(&seq.to_be_bytes());
        bytes[28..32].copy_from_slice(&bucket.as_unix_seconds().to_be_bytes());
        bytes[32..].copy_from_slice(&position.to_be_bytes());
        Self::from_u128(xxh3_128(&bytes))
    }

    /// Makes an id from a hash.
    pub const fn from_u128(hash: u128) -> Self {
        Self(hash)
    }

    /// Returns the hash.
    pub const fn as_u128(self) -> u128 {
        self.0
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// The text is not an id: give 32 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("is not an id of an event: give 32 hexadecimal digits")]
pub struct EventIdError;

impl FromStr for EventId {
    type Err = EventIdError;

    fn from_str(text: &str) -> Result<Self, EventIdError> {
        let is_hex = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let hash = u128::from_str_radix(text, 16).ok().filter(|_| is_hex);
        hash.map(Self).ok_or(EventIdError)
    }
}
