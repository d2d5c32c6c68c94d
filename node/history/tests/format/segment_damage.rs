//! Damaged segments cause errors that name the segment, and never wrong rows.
#![allow(missing_docs, clippy::unwrap_used)]

use super::segment_common::*;
use super::segment_golden::golden;
use bytes::Bytes;
use proptest::prelude::*;
use prost::Message as _;
use std::sync::LazyLock;
use tidemark_history::convert::read_raw_segment;
use tidemark_history::format::scan::{Footer, Selection};
use tidemark_history::format::{EncodedSegment, SegmentError};
use tidemark_model::data::frames::rows::SegmentRows;
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

/// Two row groups, always the same.
static GROUPS: LazyLock<Vec<SegmentRows>> = LazyLock::new(|| {
    use proptest::strategy::ValueTree as _;
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let rows = prop::collection::vec(any_rows(60), 2).new_tree(&mut runner).unwrap();
    rows.current()
});
static SEGMENT: LazyLock<EncodedSegment> = LazyLock::new(|| write(&GROUPS));
/// The golden raw segments of formats 1 and 2, each with its entry in a commit.
static RAW: LazyLock<[(v1::Segment, Bytes); 2]> = LazyLock::new(|| {
    [1, 2].map(|format| {
        let [entry, object] = ["bin", "parquet"].map(|end| golden(&format!("raw-v{format}.{end}"), Vec::new));
        (v1::Segment { path: PATH.to_owned(), ..v1::Segment::decode(entry).unwrap() }, object)
    })
});

fn flipped(bytes: &Bytes, at: prop::sample::Index, by: u8) -> Bytes {
    let mut bytes = bytes.to_vec();
    let at = at.index(bytes.len());
    bytes[at] ^= by;
    bytes.into()
}

/// Checks that a read of damaged bytes returns an error that names the segment, or the same as undamaged bytes.
fn check(damaged: &Bytes, selection: &Selection) -> Result<(), TestCaseError> {
    let segment = SEGMENT.to_segment(PATH);
    match read_from(damaged, &segment, selection) {
        Err(error) => {
            prop_assert_eq!(error.path(), PATH);
            prop_assert!(error.to_string().contains(PATH));
        }
        Ok(rows) => prop_assert_eq!(dump(&rows), dump(&read(&SEGMENT, selection))),
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1500))]
    #[test]
    fn a_flipped_byte_is_an_error_or_was_not_read(at in any::<prop::sample::Index>(), by in 1_u8.., selection in any_selection()) {
        check(&flipped(&SEGMENT.bytes, at, by), &selection)?;
    }

    #[test]
    fn a_flipped_byte_never_goes_unnoticed_where_everything_is_read_whole(at in any::<prop::sample::Index>(), by in 1_u8..) {
        for (segment, bytes) in &*RAW {
            let error = read_raw_segment(segment, &flipped(bytes, at, by)).unwrap_err();
            prop_assert!(matches!(&error, SegmentError::Damaged { path, .. } if path == PATH), "{}", error);
        }
    }

    #[test]
    fn a_truncated_segment_is_an_error_or_the_end_was_not_read(len in any::<prop::sample::Index>(), selection in any_selection()) {
        check(&SEGMENT.bytes.slice(..len.index(SEGMENT.bytes.len())), &selection)?;
        for (segment, bytes) in &*RAW {
            prop_assert!(read_raw_segment(segment, &bytes.slice(..len.index(bytes.len()))).is_err());
        }
    }

    /// A writer of commits can forge checksums. Reads may then return nonsense, but do not panic.
    #[test]
    fn a_forged_footer_never_panics(
        at in any::<prop::sample::Index>(), by in 1_u8.., footer_bytes in prop_oneof![4 => Just(None), 1 => (0_u64..20_000).prop_map(Some)],
    ) {
        let tail = SEGMENT.bytes.slice(SEGMENT.bytes.len() - SEGMENT.footer_bytes as usize..);
        let tail = flipped(&tail, at, by);
        let body = SEGMENT.bytes.slice(..SEGMENT.bytes.len() - tail.len());
        let forged: Bytes = [body, tail].concat().into();
        let footer_bytes = footer_bytes.unwrap_or(SEGMENT.footer_bytes).min(forged.len() as u64);
        let tail = forged.slice(forged.len() - footer_bytes as usize..);
        let segment = v1::Segment { footer_bytes, footer_checksum: xxh3_64(&tail), ..SEGMENT.to_segment(PATH) };
        if let Ok(rows) = read_from(&forged, &segment, &Selection::everything(&schema())) {
            dump(&rows);
        }
    }

    #[test]
    fn a_forged_raw_segment_never_panics(at in any::<prop::sample::Index>(), by in 1_u8..) {
        for (segment, bytes) in &*RAW {
            let forged = flipped(bytes, at, by);
            let tail = forged.slice(forged.len() - segment.footer_bytes as usize..);
            let segment = v1::Segment { checksum: xxh3_64(&forged), footer_checksum: xxh3_64(&tail), ..segment.clone() };
            _ = read_raw_segment(&segment, &forged);
        }
    }

    #[test]
    fn a_commit_that_says_anything_never_panics(numbers in any::<[u64; 3]>(), bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let [size_bytes, rows, _] = numbers;
        let bytes = Bytes::from(bytes);
        let segment = v1::Segment {
            path: PATH.to_owned(),
            size_bytes,
            rows,
            checksum: xxh3_64(&bytes),
            footer_bytes: bytes.len() as u64,
            footer_checksum: xxh3_64(&bytes),
            ..v1::Segment::default()
        };
        let error = Footer::parse(&segment, &bytes).unwrap_err();
        prop_assert_eq!(error.path(), PATH);
        let segment = v1::Segment { size_bytes: bytes.len() as u64, footer_bytes: numbers[2], ..segment };
        let error = read_raw_segment(&segment, &bytes).unwrap_err();
        prop_assert_eq!(error.path(), PATH);
    }
}

/// A field that Parquet does not have: a list of 2^31 - 1 flags, which take no bytes.
const FLAGS: [u8; 9] = [0x09, 200, 1, 0xF1, 0xFF, 0xFF, 0xFF, 0xFF, 7];

/// Inserts bytes before the end of the footer. Returns a commit entry with matching checksums.
fn forged((segment, bytes): &(v1::Segment, Bytes), more: &[u8]) -> (v1::Segment, Bytes) {
    let (body, tail) = bytes.split_at(bytes.len() - segment.footer_bytes as usize);
    let metadata = &tail[..tail.len() - 8];
    assert_eq!(metadata.last(), Some(&0), "the end of a struct");
    let metadata = [&metadata[..metadata.len() - 1], more, &[0]].concat();
    let tail = [&metadata[..], &(metadata.len() as u32).to_le_bytes(), b"PAR1"].concat();
    let bytes = Bytes::from([body, &tail].concat());
    let segment = v1::Segment {
        size_bytes: bytes.len() as u64,
        checksum: xxh3_64(&bytes),
        footer_bytes: tail.len() as u64,
        footer_checksum: xxh3_64(&tail),
        ..segment.clone()
    };
    (segment, bytes)
}

#[test]
fn a_footer_with_more_elements_than_bytes_is_refused_before_they_are_counted() {
    let everything = Selection::everything(&schema());
    for more in [&FLAGS[..], &[]] {
        let is_bad = !more.is_empty();
        let (segment, bytes) = forged(&(SEGMENT.to_segment(PATH), SEGMENT.bytes.clone()), more);
        let rollup = read_from(&bytes, &segment, &everything).err();
        let (segment, bytes) = forged(&RAW[1], more);
        let raw = read_raw_segment(&segment, &bytes).err();
        for error in [rollup, raw] {
            assert_eq!(matches!(error, Some(SegmentError::Unreadable { .. })), is_bad, "{error:?}");
        }
    }
}

#[test]
fn a_footer_that_belongs_to_another_commit_is_refused() {
    let segment = v1::Segment { rows: SEGMENT.rows + 1, ..SEGMENT.to_segment(PATH) };
    let error = read_from(&SEGMENT.bytes, &segment, &Selection::everything(&schema())).unwrap_err();
    assert!(matches!(error, SegmentError::Unreadable { .. }), "{error}");
}

#[test]
fn other_ranges_than_were_planned_are_refused() {
    let tail = SEGMENT.bytes.slice(SEGMENT.bytes.len() - SEGMENT.footer_bytes as usize..);
    let footer = Footer::parse(&SEGMENT.to_segment(PATH), &tail).unwrap();
    let plan = footer.plan(&Selection::everything(footer.schema()));
    for fetched in [Vec::new(), vec![SEGMENT.bytes.slice(..10)], vec![SEGMENT.bytes.clone(); 3]] {
        let error = plan.read(fetched).unwrap_err();
        assert!(matches!(error, SegmentError::WrongRanges { .. }), "{error}");
    }
    assert!(matches!(
        Footer::parse(&SEGMENT.to_segment(PATH), &SEGMENT.bytes),
        Err(SegmentError::WrongRanges { .. })
    ));
}
