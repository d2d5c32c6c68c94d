//! Raw segments: whole objects, without the checksums that commits have of them.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use tidemark_history::legacy::raw_v2::write_raw;
use tidemark_history::reader::raw::read_raw;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

use tidemark_fuzz as _;

// The input consists of the number of blocks in the commit, and the object.
fuzz_target!(|input: &[u8]| {
    let Some((&rows, object)) = input.split_first() else { return };
    let object = Bytes::copy_from_slice(object);
    // The footer has the length that the object itself claims, so that this length is never the error.
    let metadata =
        object.last_chunk::<8>().map_or(0, |&[a, b, c, d, ..]| u32::from_le_bytes([a, b, c, d]) as usize);
    let footer = metadata.saturating_add(8).min(object.len());
    let segment = v1::Segment {
        path: "raw/2026-11-22/10-05/a-1.parquet".to_owned(),
        size_bytes: object.len() as u64,
        rows: u64::from(rows),
        checksum: xxh3_64(&object),
        footer_bytes: footer as u64,
        footer_checksum: xxh3_64(&object[object.len() - footer..]),
        ..v1::Segment::default()
    };
    let Ok(blocks) = read_raw(&segment, &object) else { return };
    assert_eq!(blocks.len(), usize::from(rows));
    // Version 1 has blocks as they were sent, so it may have malformed ones.
    let Ok(again) = write_raw(&blocks, ShardCount::new(1).expect("a power of two")) else { return };
    let blocks =
        read_raw(&again.to_segment(&segment.path), &again.bytes).expect("what was written can be read");
    assert_eq!(blocks.len(), usize::from(rows));
});
