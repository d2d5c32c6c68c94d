//! Columns of segments: pages with any content, with valid compression and without the checksums around them.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use std::ops::Range;
use tidemark_fuzz::frames;
use tidemark_fuzz::pages::Page;
use tidemark_history::format::parquet::fuzzing::{ColumnContent, read_column};

/// Largest number of pages, which is more than any seed has.
const MAX_PAGES: usize = 16;

/// Returns ascending ranges. The numbers are distances from the previous position.
fn ranges(steps: &[u8]) -> Vec<Range<u32>> {
    let mut at = 0;
    let pairs = steps.as_chunks::<2>().0.iter().map(|pair| {
        let start = at + u32::from(pair[0]);
        at = start + u32::from(pair[1]) * u32::from(pair[1]) + 1;
        start..at
    });
    pairs.collect()
}

// The first frame selects the type of the column and the rows to read. The others are pages or raw bytes.
fuzz_target!(|input: &[u8]| {
    let mut frames = frames::of(input);
    let Some(first) = frames.next() else { return };
    let mut column = Vec::new();
    for frame in frames.take(MAX_PAGES) {
        match frame.tag & 0x80 {
            0 => Page::of(frame).pack(&mut column),
            _ => column.extend(frame.body),
        }
    }
    let holds = match first.tag & 7 {
        0 => ColumnContent::Integers(4),
        1 | 2 => ColumnContent::Integers(8),
        3 | 4 => ColumnContent::Texts,
        5 => ColumnContent::Uniques,
        _ => ColumnContent::Distributions,
    };
    let column = Bytes::from(column);
    let read =
        |wanted: &[Range<u32>]| read_column(column.clone(), 1 << 20, first.tag & 8 != 0, holds, wanted);
    let wanted = ranges(first.body);
    let picked = read(&wanted);
    if let Some((rows, _)) = &picked {
        assert_eq!(*rows, wanted.iter().map(ExactSizeIterator::len).sum::<usize>());
    }
    // If all rows can be read, so can any selection of them.
    if let Some(last) = wanted.last()
        && let Some((rows, _)) = read(std::slice::from_ref(&(0..last.end)))
    {
        assert_eq!(rows, last.end as usize);
        assert!(picked.is_some());
    }
});
