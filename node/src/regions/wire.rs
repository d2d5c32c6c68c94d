//! Messages between regions.

use bytes::Bytes;
use prost::Message as _;
use std::time::Duration;
use tidemark_history::regions::parts::{CoverageByShard, SharedPart};
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::{MAX_MESSAGE_BYTES, v1};
use tonic::Status;

/// Size from which a message ends, before compression.
pub(super) const MESSAGE_BYTES: usize = 1 << 20;
/// Fastest level of zstd that still encodes literals.
const LEVEL: i32 = 1;

pub(super) fn malformed(what: &str) -> Status {
    Status::invalid_argument(format!("cannot read {what}: run the same version in all regions"))
}

/// Fails a call that takes longer than `limit`.
pub(super) async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let outcome = tokio::time::timeout(limit, call).await;
    outcome.map_err(|_| Status::deadline_exceeded(format!("no answer within {limit:?}")))?
}

/// Compresses parts. Blocks the thread.
pub(super) fn pack(parts: impl IntoIterator<Item = SharedPart>) -> Result<Bytes, Status> {
    let mut message = v1::SharedBlocks::default();
    let mut start = 0;
    for SharedPart { block, forgotten } in parts {
        message.forgotten.extend(forgotten.iter().map(|event| start + event));
        start += block.event_count;
        message.blocks.push(block);
    }
    let packed = zstd::bulk::compress(&message.encode_to_vec(), LEVEL);
    packed.map(Bytes::from).map_err(|error| Status::internal(error.to_string()))
}

/// Reverses [`pack`]. Blocks the thread.
pub(super) fn unpack(packed: &[u8]) -> Result<Vec<SharedPart>, Status> {
    let size = zstd::zstd_safe::get_frame_content_size(packed)
        .ok()
        .flatten()
        .filter(|&size| size <= MAX_MESSAGE_BYTES as u64);
    let bytes = size.and_then(|size| zstd::bulk::decompress(packed, size as usize).ok());
    let message = bytes
        .and_then(|bytes| v1::SharedBlocks::decode(Bytes::from(bytes)).ok())
        .ok_or_else(|| malformed("blocks"))?;
    let mut forgotten = message.forgotten.into_iter().peekable();
    let mut end = 0_u32;
    let part = |block: v1::Block| {
        let start = end;
        end = end.saturating_add(block.event_count);
        let of_block = std::iter::from_fn(|| forgotten.next_if(|event| (start..end).contains(event)));
        SharedPart { block, forgotten: of_block.map(|event| event - start).collect() }
    };
    Ok(message.blocks.into_iter().map(part).collect())
}

pub(super) fn write_coverage(blocks: &CoverageByShard) -> Vec<v1::ShardCoverage> {
    blocks.iter().map(|(&shard, blocks)| blocks.to_shard_wire(shard)).collect()
}

pub(super) fn read_coverage(
    wire: &[v1::ShardCoverage],
    shards: ShardCount,
) -> Result<CoverageByShard, Status> {
    let of_shard = |wire: &v1::ShardCoverage| {
        Some((shards.shard(wire.shard)?, Coverage::from_wire(wire.coverage.as_ref()?)?))
    };
    wire.iter().map(of_shard).collect::<Option<_>>().ok_or_else(|| malformed("a coverage"))
}

pub(super) fn write_bucket(bucket: BucketStart, blocks: &CoverageByShard) -> v1::BucketCoverage {
    v1::BucketCoverage { bucket_start_s: bucket.as_unix_seconds(), shards: write_coverage(blocks) }
}

pub(super) fn read_bucket(start_s: u32) -> Result<BucketStart, Status> {
    BucketStart::from_unix_seconds(start_s).ok_or_else(|| malformed("a bucket"))
}

/// Returns a hash that is equal for equal coverage.
pub(super) fn digest(coverage: &v1::BucketCoverage) -> u64 {
    xxhash_rust::xxh3::xxh3_64(&coverage.encode_to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_keep_their_forgotten_events_and_a_cut_message_is_refused() {
        let part = |event_count, forgotten: &[u32]| SharedPart {
            block: v1::Block { event_count, ..v1::Block::default() },
            forgotten: forgotten.to_vec(),
        };
        let parts = [part(3, &[0, 2]), part(0, &[]), part(2, &[]), part(1, &[0])];
        let packed = pack(parts.clone()).unwrap();
        assert_eq!(unpack(&packed).unwrap(), parts);
        for len in 0..packed.len() {
            assert!(unpack(&packed[..len]).is_err(), "{len}");
        }
    }

    #[test]
    fn a_message_that_would_fill_the_memory_is_refused() {
        let block = v1::Block { columns: vec![0; MAX_MESSAGE_BYTES].into(), ..v1::Block::default() };
        assert!(unpack(&pack([SharedPart { block, forgotten: Vec::new() }]).unwrap()).is_err());
    }
}
