//! Tables of events: whole objects, without the checksums that commits have of them.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use tidemark_history::format::scan::{Footer, Selection};
use tidemark_history::format::table::{TableWriter, read_table};
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

use tidemark_fuzz as _;

/// Reads the rows of the table, as a query does.
fn read_rows(segment: &v1::Segment, object: &Bytes) {
    let tail = object.slice(object.len() - segment.footer_bytes as usize..);
    let Ok(footer) = Footer::parse(segment, &tail) else { return };
    let plan = footer.plan(&Selection::everything(footer.schema()));
    let at = |at: u64| (at as usize).min(object.len());
    let parts = plan
        .ranges()
        .into_iter()
        .map(|range| object.slice(at(range.start)..at(range.end).max(at(range.start))));
    if let Ok(rows) = plan.read(parts.collect::<Vec<_>>()) {
        assert!(rows.len() as u64 <= segment.rows);
    }
}

// The input consists of the numbers of events and blocks in the commit, its checksum of the events, and the object.
fuzz_target!(|input: &[u8]| {
    let Some((&[rows, blocks, events_checksum @ ..], object)) = input.split_first_chunk::<10>() else {
        return;
    };
    let object = Bytes::copy_from_slice(object);
    // The footer has the length that the object itself claims, so that this length is never the error.
    let metadata =
        object.last_chunk::<8>().map_or(0, |&[a, b, c, d, ..]| u32::from_le_bytes([a, b, c, d]) as usize);
    let footer = metadata.saturating_add(8).min(object.len());
    let segment = v1::Segment {
        path: "raw/2026-11-18/10-30/a-0000000000000007.parquet".to_owned(),
        size_bytes: object.len() as u64,
        rows: u64::from(rows),
        checksum: xxh3_64(&object),
        footer_bytes: footer as u64,
        footer_checksum: xxh3_64(&object[object.len() - footer..]),
        table_blocks: u64::from(blocks.max(1)),
        events_checksum: u64::from_le_bytes(events_checksum),
        ..v1::Segment::default()
    };
    read_rows(&segment, &object);
    let Ok(table) = read_table(&segment, &object) else { return };
    let Ok(flushes) = table.to_blocks(&segment.path) else { return };
    // Compaction writes the events again.
    let Ok((again, _)) = TableWriter::of_table(table).finish(16) else { return };
    let table =
        read_table(&again.to_segment(&segment.path), &again.bytes).expect("what was written can be read");
    assert!(table.to_blocks(&segment.path).expect("the same checksums").keys().eq(flushes.keys()));
});
