//! Search for the records in a file, which may be damaged.

use crate::record::{FILE_HEADER_BYTES, FileHeader, MARKER, Record, RecordError, Salt};
use std::ops::Range;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct FileScan {
    /// Header, if it is valid.
    pub(crate) header: Option<FileHeader>,
    /// Bytes that are neither header nor record, in ascending order. Adjacent ranges are merged.
    pub(crate) bad: Vec<Range<usize>>,
    /// Number of valid records.
    pub(crate) records: usize,
}

/// Calls `on_record` with the offset and content of each record. If it returns `false`, the record counts as invalid.
///
/// Fails with the version of a valid header or record if that version is unknown.
pub(crate) fn scan<'a>(
    bytes: &'a [u8],
    mut on_record: impl FnMut(usize, Record<'a>) -> bool,
) -> Result<FileScan, u32> {
    let mut scanned = FileScan::default();
    let mut at = 0;
    match FileHeader::parse(bytes) {
        Ok(header) => {
            scanned.header = Some(header);
            at = FILE_HEADER_BYTES;
        }
        Err(RecordError::Version(version)) => return Err(version),
        Err(RecordError::Damaged) => {}
    }
    // If the header is damaged, the salt of the first valid record is used.
    let mut salt = scanned.header.map(|header| header.salt);
    while at < bytes.len() {
        let end = match Record::parse(&bytes[at..], salt) {
            Ok(record) if on_record(at, record) => {
                salt = Some(record.salt);
                scanned.records += 1;
                at += record.bytes;
                continue;
            }
            Ok(record) => at + record.bytes,
            Err(RecordError::Version(version)) => return Err(version),
            Err(RecordError::Damaged) => next_record(bytes, at + 1, salt),
        };
        scanned.add_bad(at..end);
        at = end;
    }
    Ok(scanned)
}

impl FileScan {
    fn add_bad(&mut self, range: Range<usize>) {
        match self.bad.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            _ => self.bad.push(range),
        }
    }
}

/// Returns the offset of the first valid record at or after `from`, or the length of `bytes` if there is none.
fn next_record(bytes: &[u8], from: usize, salt: Option<Salt>) -> usize {
    let mut at = from;
    while let Some(distance) = bytes.get(at..).and_then(find_marker) {
        at += distance;
        if !matches!(Record::parse(&bytes[at..], salt), Err(RecordError::Damaged)) {
            return at;
        }
        at += 1;
    }
    bytes.len()
}

fn find_marker(bytes: &[u8]) -> Option<usize> {
    bytes.windows(MARKER.len()).position(|window| window == MARKER)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::encode;
    use crate::tests::{block, bucket, id};
    use proptest::prelude::*;

    fn file(records: u64) -> (Vec<u8>, Vec<usize>) {
        let mut bytes = FileHeader { number: 1, shards: 64, salt: 5 }.encode().to_vec();
        let mut starts = Vec::new();
        for seq in 0..records {
            starts.push(bytes.len());
            encode(&mut bytes, 5, id(1, 2, seq), &[bucket(1)], &block(1, 2, seq, 50));
        }
        (bytes, starts)
    }

    fn offsets(bytes: &[u8]) -> (Vec<usize>, FileScan) {
        let mut offsets = Vec::new();
        let scanned = scan(bytes, |at, _| {
            offsets.push(at);
            true
        });
        (offsets, scanned.unwrap())
    }

    #[test]
    fn an_intact_file_has_all_records_and_no_invalid_range() {
        let (bytes, starts) = file(5);
        let (record_offsets, scanned) = offsets(&bytes);
        assert_eq!((record_offsets, scanned.bad.len(), scanned.records), (starts, 0, 5));
    }

    #[test]
    fn a_forged_record_within_a_damaged_one_is_not_found() {
        let mut inner = Vec::new();
        encode(&mut inner, 6, id(1, 2, 999), &[bucket(1)], &block(1, 2, 999, 10));
        let mut outer = block(1, 2, 0, 0);
        outer.columns = inner.into();
        let (mut bytes, _) = file(1);
        let start = bytes.len();
        encode(&mut bytes, 5, id(1, 2, 1), &[bucket(1)], &outer);
        let end = bytes.len();
        encode(&mut bytes, 5, id(1, 2, 2), &[bucket(1)], &block(1, 2, 2, 50));
        bytes[start + 20] ^= 1;
        let (record_offsets, scanned) = offsets(&bytes);
        assert_eq!(record_offsets.len(), 2);
        assert_eq!(scanned.bad.as_slice(), std::slice::from_ref(&(start..end)));
    }

    #[test]
    fn a_damaged_header_loses_no_record() {
        let (mut bytes, starts) = file(3);
        bytes[20] ^= 0xFF;
        let (record_offsets, scanned) = offsets(&bytes);
        assert_eq!((record_offsets, scanned.header), (starts, None));
        assert_eq!(scanned.bad.as_slice(), std::slice::from_ref(&(0..FILE_HEADER_BYTES)));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..300), markers in 0_usize..4) {
            let mut all = bytes.clone();
            for _ in 0..markers {
                all.extend_from_slice(&MARKER);
                all.extend_from_slice(&bytes);
            }
            let (records, scanned) = offsets(&all);
            prop_assert!(records.is_empty());
            prop_assert_eq!(scanned.bad.iter().map(ExactSizeIterator::len).sum::<usize>(), all.len());
        }
    }
}
