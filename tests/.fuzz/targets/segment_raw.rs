//! Raw segments: whole objects, without the checksums that commits have of them.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use tidemark_history::convert::read_raw_segment;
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
    let Ok(blocks) = read_raw_segment(&segment, &object) else { return };
    assert_eq!(blocks.len(), usize::from(rows));
});
