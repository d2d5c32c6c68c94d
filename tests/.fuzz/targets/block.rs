//! Blocks from gRPC, the journal and the archive: decoded, counted and queried.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use prost::Message as _;
use tidemark_fuzz::counting::{self, shards};
use tidemark_proto::v1;

fuzz_target!(|bytes: &[u8]| {
    if let Ok(block) = v1::Block::decode(Bytes::copy_from_slice(bytes)) {
        // In a cluster of one shard, every page belongs to the shard of the block.
        counting::check_block(&block, shards(1));
        counting::check_block(&block, shards(64));
    }
});
