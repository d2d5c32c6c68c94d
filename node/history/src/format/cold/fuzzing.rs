//! Entry points for `tests/fuzz/`: cold tables without the checksums that protect them.
//!
//! Owns: sealing arbitrary bytes, reading all slices of a table, and tables that seed the fuzzer.
//! Does not own: the format (`footer`, `section`, `write`).

use super::footer::{FooterMessage, MAGIC};
use super::{ColdFooter, ColdWriter, LocalDay, SectionReader, SliceBuilder, TextIds};
use crate::format::table::StoredTable;
use bytes::Bytes;
use prost::Message as _;
use std::sync::Arc;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::sharding::ShardCount;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

/// Most entries of a section's lists. A few bytes rightly stand for millions of equal events, which would only slow the fuzzer.
const MAX_ENTRIES: usize = 1 << 14;

/// Returns a file with the right sizes and checksums, and its description. `None` if the footer is not a message.
pub fn seal(file: &[u8]) -> Option<(v1::Segment, Bytes)> {
    let (rest, length) = file.strip_suffix(MAGIC)?.split_last_chunk::<4>()?;
    let (body, message) =
        rest.split_at_checked(rest.len().checked_sub(u32::from_le_bytes(*length) as usize)?)?;
    let mut footer = FooterMessage::decode(message).ok()?;
    let mut unclaimed = body;
    let count = footer.sites.len();
    for (position, site) in (1..).zip(&mut footer.sites) {
        let size = if position == count { unclaimed.len() } else { usize::try_from(site.size_bytes).ok()? };
        let (section, rest) = unclaimed.split_at_checked(size)?;
        site.size_bytes = size as u64;
        site.checksum = xxh3_64(section);
        unclaimed = rest;
    }
    let message = footer.encode_to_vec();
    let tail = [&message[..], &(message.len() as u32).to_le_bytes(), MAGIC].concat();
    let bytes = Bytes::from([body, &tail].concat());
    let segment = v1::Segment {
        path: "days/2026-11-18/a-0000000000000001-0.cold".to_owned(),
        size_bytes: bytes.len() as u64,
        checksum: xxh3_64(&bytes),
        footer_bytes: tail.len() as u64,
        footer_checksum: xxh3_64(&tail),
        ..v1::Segment::default()
    };
    Some((segment, bytes))
}

fn sections(footer: &ColdFooter, file: &Bytes) -> Option<Vec<SectionReader>> {
    let mut sections = Vec::new();
    for position in footer.positions(None) {
        let range = footer.section(position);
        sections.push(
            SectionReader::of_bytes(footer, position, file.slice(range.start as usize..range.end as usize))
                .ok()?,
        );
    }
    Some(sections)
}

/// Returns true if the indexes of a table are valid, and its lists are short.
pub fn is_small(footer: &ColdFooter, file: &Bytes) -> bool {
    let is_short = |section: &SectionReader| section.index.lengths.iter().all(|&len| len <= MAX_ENTRIES);
    sections(footer, file).is_some_and(|sections| sections.iter().all(is_short))
}

/// Reads and checks all slices, as `verify`, `forget` and months do. Returns the number of events; `None` if a slice is invalid.
pub fn read_slices(footer: &ColdFooter, file: &Bytes) -> Option<u64> {
    let mut events = 0;
    for mut section in sections(footer, file)? {
        for position in 0..section.heads().len() {
            section.visits(position).ok()?;
            let slice = section.slice(position).ok()?;
            if slice.inconsistency(footer.schema()).is_some() {
                return None;
            }
            events += slice.head.events as u64;
        }
    }
    Some(events)
}

/// Returns three cold tables with the events of a table, as those of one site on the day of `bucket`: with hashes, with numbers for
/// visitors, and with totals only.
pub fn sample_tables(table: StoredTable, bucket: BucketStart, shards: ShardCount) -> Option<Vec<Bytes>> {
    let schema = Arc::clone(table.schema());
    let events = table.into_events();
    let all: Vec<u32> = (0..events.time_ms.len() as u32).collect();
    let mut files = Vec::new();
    for form in 0..3 {
        let mut builder = SliceBuilder::new(&schema, LocalDay::of(bucket, &Calendar::default()));
        builder.push_events(&events, &all, &mut TextIds::default());
        let mut slice = builder.finish()?;
        if form > 0 {
            slice.number_visitors(7);
        }
        if form > 1 {
            slice.drop_events(&schema);
        }
        let mut writer = ColdWriter::new(&schema, shards).ok()?;
        writer.push("a.example", slice).ok()?;
        files.push(writer.finish().ok()?.0.bytes);
    }
    Some(files)
}
