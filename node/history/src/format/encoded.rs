//! Bytes of a new segment, and its entry in a record.

use bytes::Bytes;
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

/// Encoded segment, ready to be stored.
#[derive(Clone, Debug)]
pub struct EncodedSegment {
    /// Content of the object.
    pub bytes: Bytes,
    /// Number of events of a table, of rows without rows of facts, or of blocks.
    pub rows: u64,
    /// Size of the footer at the end.
    pub footer_bytes: u64,
    /// xxh3-64 of all bytes.
    pub checksum: u64,
    /// xxh3-64 of the footer.
    pub footer_checksum: u64,
    /// Number of blocks of a table; 0 for other segments.
    pub table_blocks: u64,
    /// Checksum of a table's events.
    pub events_checksum: u64,
    /// Number of forgotten events in a table.
    pub removed_events: u64,
    /// Further footers of a table.
    pub site_ranges: Vec<v1::SiteRange>,
}

impl EncodedSegment {
    pub(crate) fn of(bytes: Vec<u8>, rows: u64) -> Self {
        // The length of the metadata precedes the magic.
        let metadata =
            bytes.last_chunk::<8>().map_or(0, |[a, b, c, d, ..]| u32::from_le_bytes([*a, *b, *c, *d]));
        let footer_bytes = metadata as usize + 8;
        let footer = &bytes[bytes.len().saturating_sub(footer_bytes)..];
        Self {
            rows,
            footer_bytes: footer_bytes as u64,
            checksum: xxh3_64(&bytes),
            footer_checksum: xxh3_64(footer),
            bytes: bytes.into(),
            table_blocks: 0,
            events_checksum: 0,
            removed_events: 0,
            site_ranges: Vec::new(),
        }
    }

    /// Creates the entry for a commit. `path` is the path of the stored segment.
    pub fn to_segment(&self, path: &str) -> v1::Segment {
        v1::Segment {
            path: path.to_owned(),
            size_bytes: self.bytes.len() as u64,
            rows: self.rows,
            checksum: self.checksum,
            footer_bytes: self.footer_bytes,
            footer_checksum: self.footer_checksum,
            removed_events: self.removed_events,
            table_blocks: self.table_blocks,
            events_checksum: self.events_checksum,
            ..v1::Segment::default()
        }
    }
}
