//! Index of a segment: metadata that a Parquet footer does not have.

use crate::format::FormatError;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;
use std::sync::Arc;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::schema::{Measure, Schema};
use tidemark_model::data::time::BUCKET_SECONDS;
use tidemark_proto::v1;

pub(crate) const KEY: &str = "tidemark.index";

/// Encodes an index as base64, because metadata values are text.
pub(crate) fn to_text(index: &v1::SegmentIndex) -> String {
    STANDARD.encode(index.encode_to_vec())
}

/// Index data of the whole segment.
#[derive(Clone, Debug)]
pub(crate) struct IndexHead {
    pub(crate) schema: Arc<Schema>,
    pub(crate) shards: ShardCount,
    pub(crate) row_seconds: u32,
}

/// Decodes the output of [`to_text`].
pub(crate) fn from_text(text: &str) -> Result<(IndexHead, Vec<v1::RowGroupIndex>), FormatError> {
    let bytes = STANDARD.decode(text).map_err(|_| "its index is not base64")?;
    let index = v1::SegmentIndex::decode(&bytes[..]).map_err(|_| "its index is not a valid message")?;
    if index.row_seconds == 0 || !index.row_seconds.is_multiple_of(BUCKET_SECONDS) {
        return Err("its rows do not cover a whole number of buckets".into());
    }
    let shards = ShardCount::new(index.shard_count).ok_or("its number of shards is not a power of two")?;
    let measures: Result<Vec<Measure>, _> = index.measures.iter().map(|line| line.parse()).collect();
    let measures = measures.map_err(|error| error.to_string())?;
    let schema = Schema::new(index.dimensions, measures).map_err(|error| error.to_string())?;
    for group in &index.row_groups {
        check(group, shards)?;
    }
    Ok((IndexHead { schema: Arc::new(schema), shards, row_seconds: index.row_seconds }, index.row_groups))
}

/// Checks that sites ascend and that their rows are contiguous. So reading the rows of one site reads no rows of others.
fn check(group: &v1::RowGroupIndex, shards: ShardCount) -> Result<(), FormatError> {
    let mut row = 0_u64;
    let mut previous: Option<&str> = None;
    for site in &group.sites {
        if u64::from(site.first) != row || previous.is_some_and(|previous| *previous >= *site.site) {
            return Err("the sites of its index overlap".into());
        }
        row += u64::from(site.facts) + u64::from(site.rows);
        previous = Some(&site.site);
    }
    if row > u64::from(u32::MAX) {
        return Err("a row group has too many rows".into());
    }
    shards_of_runs(&group.shards, shards)
        .map(drop)
        .ok_or_else(|| "the shards of its index are malformed".into())
}

/// Decodes the output of [`shard_runs`]; `None` unless the runs ascend, and all shards exist.
pub(crate) fn shards_of_runs(runs: &[u32], shards: ShardCount) -> Option<Vec<ShardId>> {
    let (runs, []) = runs.as_chunks::<2>() else { return None };
    let mut ids = Vec::new();
    let mut next = 0;
    for &[first, last] in runs {
        if first < next || last < first || last >= shards.get() {
            return None;
        }
        ids.extend((first..=last).filter_map(|number| shards.shard(number)));
        next = last + 1;
    }
    Some(ids)
}

/// Encodes shards as runs, with the first and the last shard of each.
pub(crate) fn shard_runs(shards: &[ShardId]) -> Vec<u32> {
    let mut numbers: Vec<u32> = shards.iter().map(|shard| shard.get()).collect();
    numbers.sort_unstable();
    numbers.dedup();
    let runs = numbers.chunk_by(|a, b| a + 1 == *b);
    runs.flat_map(|run| [run[0], run[run.len() - 1]]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shards(count: u32) -> ShardCount {
        ShardCount::new(count).unwrap()
    }

    #[test]
    fn neighbouring_shards_are_one_run() {
        let shard_ids = |numbers: &[u32]| -> Vec<ShardId> {
            numbers.iter().map(|&number| shards(64).shard(number).unwrap()).collect()
        };
        assert_eq!(shard_runs(&shard_ids(&[7, 3, 4, 5, 9, 9])), [3, 5, 7, 7, 9, 9]);
        assert!(shard_runs(&[]).is_empty());
    }

    #[test]
    fn an_index_that_contradicts_itself_is_refused() {
        let site =
            |site: &str, first, facts, rows| v1::SiteRows { site: site.to_owned(), first, facts, rows };
        let group = |sites: Vec<v1::SiteRows>, shards: &[u32]| v1::RowGroupIndex {
            sites,
            shards: shards.to_vec(),
            ..v1::RowGroupIndex::default()
        };
        assert!(
            check(&group(vec![site("a", 0, 1, 4), site("b", 5, 0, 1)], &[0, 2, 3, 3]), shards(4)).is_ok()
        );
        for bad in [
            group(vec![site("a", 1, 1, 4)], &[]),
            group(vec![site("b", 0, 1, 4), site("a", 5, 0, 1)], &[]),
            group(vec![site("a", 0, u32::MAX, 1)], &[]),
            group(vec![], &[0, 4]),
            group(vec![], &[2, 1]),
            group(vec![], &[0, 2, 2, 3]),
            group(vec![], &[0]),
        ] {
            assert!(check(&bad, shards(4)).is_err(), "{bad:?}");
        }
    }
}
