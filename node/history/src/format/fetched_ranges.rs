//! Byte ranges of a file in the store.

use super::error::SegmentError;
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// Maximum gap between ranges that are fetched as one. A request to an object store takes as long as transferring some
/// hundred kilobytes.
pub(super) const MAX_GAP_BYTES: u64 = 128 << 10;

/// Sorts ranges, and merges those that are close to each other.
pub(crate) fn merge_ranges(ranges: Vec<Range<u64>>) -> Vec<Range<u64>> {
    merge_across(MAX_GAP_BYTES, ranges)
}

pub(super) fn merge_across(max_gap: u64, mut ranges: Vec<Range<u64>>) -> Vec<Range<u64>> {
    ranges.sort_unstable_by_key(|range| range.start);
    let mut merged: Vec<Range<u64>> = Vec::new();
    for range in ranges {
        match merged.last_mut() {
            Some(last) if range.start <= last.end.saturating_add(max_gap) => {
                last.end = last.end.max(range.end);
            }
            _ => merged.push(range),
        }
    }
    merged
}

/// Fetched byte ranges of one file. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct FetchedRanges {
    path: Arc<str>,
    /// Start and bytes of each range, ascending.
    parts: Arc<[(u64, Bytes)]>,
}

impl FetchedRanges {
    /// Checks that `parts` are the bytes of `ranges`.
    pub(crate) fn new(path: &str, ranges: &[Range<u64>], parts: Vec<Bytes>) -> Result<Self, SegmentError> {
        let error = |what: String| SegmentError::WrongRanges { path: path.to_owned(), what };
        if ranges.len() != parts.len() {
            return Err(error(format!("{} ranges were planned, {} were fetched", ranges.len(), parts.len())));
        }
        for (range, part) in ranges.iter().zip(&parts) {
            if range.end - range.start != part.len() as u64 {
                return Err(error(format!("{} bytes were fetched for the range {range:?}", part.len())));
            }
        }
        Ok(Self::of_parts(path, ranges.iter().map(|range| range.start).zip(parts)))
    }

    /// Takes parts with their starts, ascending.
    pub(crate) fn of_parts(path: &str, parts: impl IntoIterator<Item = (u64, Bytes)>) -> Self {
        Self { path: path.into(), parts: parts.into_iter().collect() }
    }

    /// Returns these ranges and further ones, which may overlap them.
    pub(crate) fn with_parts(&self, more: impl IntoIterator<Item = (u64, Bytes)>) -> Self {
        let mut parts: Vec<(u64, Bytes)> = self.parts.iter().cloned().chain(more).collect();
        parts.sort_by_key(|(start, _)| *start);
        // A lookup takes the last part that starts in time, so none may lie within an earlier one.
        parts.dedup_by(|(start, later), (first, earlier)| {
            *start + later.len() as u64 <= *first + earlier.len() as u64
        });
        Self { path: Arc::clone(&self.path), parts: parts.into() }
    }

    pub(crate) fn has(&self, range: &Range<u64>) -> bool {
        self.slice(range).is_some()
    }

    /// Returns the bytes of a range, if they have this checksum. `what` names them in the error.
    pub(crate) fn verified(
        &self,
        range: &Range<u64>,
        checksum: u64,
        what: &str,
    ) -> Result<Bytes, SegmentError> {
        let bytes = self.get(range)?;
        if xxh3_64(&bytes) != checksum {
            let what = format!("the checksum of {what} at bytes {range:?} does not match");
            return Err(SegmentError::Damaged { path: self.path.to_string(), what });
        }
        Ok(bytes)
    }

    /// Returns the bytes of a range that lies within a verified one.
    pub(crate) fn get(&self, range: &Range<u64>) -> Result<Bytes, SegmentError> {
        self.slice(range).ok_or_else(|| SegmentError::WrongRanges {
            path: self.path.to_string(),
            what: format!("bytes {range:?} are missing"),
        })
    }

    fn slice(&self, range: &Range<u64>) -> Option<Bytes> {
        let at = self.parts.partition_point(|(start, _)| *start <= range.start).checked_sub(1)?;
        let (start, part) = &self.parts[at];
        let from = usize::try_from(range.start - start).ok()?;
        let to = usize::try_from(range.end - start).ok()?;
        (to <= part.len()).then(|| part.slice(from..to))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_found_in_any_part_that_has_all_of_it() {
        let part = |range: Range<u8>| (u64::from(range.start), Bytes::from_iter(range));
        let all = FetchedRanges::of_parts("", [2..4, 8..12].map(part)).with_parts([0..9, 12..14].map(part));
        for range in [2..4, 5..9, 8..12, 12..14] {
            assert_eq!(all.get(&(range.start.into()..range.end.into())).unwrap(), part(range).1);
        }
        assert!(!all.has(&(11..13)));
    }
}
