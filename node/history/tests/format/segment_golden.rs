//! Stored segments stay readable. Golden files are never written again after a change of the code.
//!
//! `TIDEMARK_WRITE_GOLDEN=1` writes missing files, for a new version of the format under a new name.
#![allow(missing_docs, clippy::unwrap_used)]

use super::segment_common::*;
use bytes::Bytes;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use tidemark_history::convert::read_raw_segment;
use tidemark_history::format::scan::Selection;
use tidemark_model::data::blocks::block::DecodedBlock;
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::frames::rows::SegmentRows;
use tidemark_proto::v1::{self, Reason};

fn golden_path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name)
}

/// Reads a golden file. If the file is missing and writing is enabled, creates it with `make`.
pub(super) fn golden(name: &str, make: impl Fn() -> Vec<u8>) -> Bytes {
    let path = golden_path(name);
    if !path.exists() && std::env::var_os("TIDEMARK_WRITE_GOLDEN").is_some() {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, make()).unwrap();
    }
    std::fs::read(&path).unwrap().into()
}

/// Creates two row groups: a few rows of every kind, and enough rows of one site for several pages.
fn groups() -> Vec<SegmentRows> {
    let mut few = BTreeMap::new();
    for at in 0..40_usize {
        let values = [["", "mobile", "desktop"][at % 3], ["", "7"][at % 2], ["", "de", "üä"][at / 3 % 3]];
        let key = (
            SITES[at % SITES.len()].to_owned(),
            URLS[at * 3 % URLS.len()].to_owned(),
            at as u32 % 3,
            values.map(str::to_owned),
        );
        let numbers = Numbers {
            integers: [at as u64, at as u64 * 1_000_003, 1 << at],
            visitors: [0, 1, 2, 300, 2500][at % 5],
            values: [1, 0, 3, 100, 600][at % 5],
            seed: at as u64,
        };
        few.insert(key, numbers);
    }
    let rejected = BTreeMap::from([(Reason::BadUrl, 3), (Reason::TooLate, 1)]);
    let full =
        SiteFacts { counted: 7, late: 2, newest_event_ms: Some(1_795_000_300_123), rejected, duplicate: 5 };
    let facts = BTreeMap::from([
        (("a.example".to_owned(), 0, 0), full.clone()),
        (("a.example".to_owned(), 0, 1), SiteFacts::default()),
        (("only.facts.example".to_owned(), 1, 0), full),
    ]);
    let mut many = BTreeMap::new();
    for at in 0..9000_u64 {
        let key = (
            "many.example".to_owned(),
            format!("/{}", at / 3),
            0,
            ["".to_owned(), (at % 3).to_string(), format!("c{}", at % 200)],
        );
        many.insert(
            key,
            Numbers { integers: [at % 4, at * 7919 % 65_536, 1], visitors: 0, values: 0, seed: at },
        );
    }
    vec![rows_of(&few, &facts), rows_of(&many, &BTreeMap::new())]
}

#[test]
fn the_golden_segment_is_still_read_to_the_same_rows() {
    let object = golden("segment-v1.parquet", || write(&groups()).bytes.to_vec());
    let commit = golden("segment-v1.bin", || write(&groups()).to_segment(PATH).encode_to_vec());
    let segment = v1::Segment::decode(commit).unwrap();
    let read = read_from(&object, &segment, &Selection::everything(&schema())).unwrap();
    let text = summary(&dump(&read));
    let expected = golden("segment-v1.txt", || text.clone().into_bytes());
    assert!(text.as_bytes() == expected, "the rows differ from tests/golden/segment-v1.txt");
    // The text, too, equals the written rows.
    let everything = Selection::everything(&schema());
    let of = |facts: bool| {
        let selection = Selection { facts, rows: !facts, ..everything.clone() };
        groups().iter().flat_map(|rows| super::segment_common::expected(rows, &selection)).collect::<Vec<_>>()
    };
    assert!(text == summary(&[of(false), of(true)].concat()));
    let part = Selection { sites: Some(vec!["a.example".to_owned()]), facts: false, ..everything };
    let read = read_from(&object, &segment, &part).unwrap();
    assert_eq!(dump(&read), super::segment_common::expected(&groups()[0], &part));
}

/// Formats the rows. Represents those of the large site by a hash.
fn summary(lines: &[String]) -> String {
    let (many, few): (Vec<&String>, Vec<&String>) =
        lines.iter().partition(|line| line.starts_with("many.example"));
    let many_hash = xxhash_rust::xxh3::xxh3_64(format!("{many:?}").as_bytes());
    few.iter().map(|line| format!("{line}\n")).collect::<String>()
        + &format!("{} of many.example, {many_hash:016x}\n", many.len())
}

/// Returns the blocks of the golden segment of version 1, whose columns are no events.
fn blocks_of_version_1() -> Vec<v1::Block> {
    let block = |seq: u64| v1::Block {
        producer: vec![seq as u8 % 3; 16].into(),
        shard: seq as u32 % 8,
        seq: u64::MAX - seq,
        sealed_at_ms: 1_795_000_200_000 + seq as i64,
        event_count: 5,
        columns: format!("columns of {seq}, ").repeat(seq as usize).into(),
    };
    (0..30).map(block).collect()
}

/// Returns identities, events and rejections by block.
fn content(blocks: &[v1::Block]) -> BTreeSet<String> {
    let mut decoded = DecodedBlock::default();
    let content = |block: &v1::Block| {
        decoded.read(block, shards()).unwrap();
        let mut events = decoded.to_events();
        for event in &mut events {
            event.dimensions.sort_by(|a, b| a.key.cmp(&b.key));
            event.values.sort_by(|a, b| a.key.cmp(&b.key));
        }
        let rejected = v1::Columns::decode(block.columns.clone()).unwrap().rejected;
        let header = v1::Block { columns: bytes::Bytes::new(), ..block.clone() };
        format!("{header:?} {events:?} {rejected:?}")
    };
    blocks.iter().map(content).collect()
}

#[test]
fn the_golden_raw_segments_are_still_read_to_the_same_blocks() {
    let [first, second] = [1, 2].map(|format| {
        let [entry, object] = ["bin", "parquet"].map(|end| golden(&format!("raw-v{format}.{end}"), Vec::new));
        read_raw_segment(&v1::Segment::decode(entry).unwrap(), &object).unwrap()
    });
    assert_eq!(first, blocks_of_version_1());
    assert_eq!(content(&second), content(&blocks(2)));
}

/// Retries must write the same object, so a segment must be a function of its rows.
#[test]
fn the_same_rows_are_the_same_bytes() {
    assert_eq!(write(&groups()).bytes, write(&groups()).bytes);
}
