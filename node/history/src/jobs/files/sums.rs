//! Rows of a day's segments.
//!
//! Owns: merging frames into five-minute rows, and into rows of the day.
//! Does not own: the order of rows (`tidemark_model::data::rows`), dividing rows into row groups (`format::rows`).

use super::inputs::{FactsByKey, LoadedInputs};
use crate::catalog::DayDivision;
use std::sync::Arc;
use tidemark_model::data::frame::Frame;
use tidemark_model::data::rows::{FactsRow, FramePart, SegmentRows};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::sharding::{ShardCount, ShardId};
use tidemark_model::data::time::BucketStart;
use tidemark_model::query::scan::CardinalityCutoffs;

/// Returns five-minute rows. A key of several commits becomes one row.
pub(crate) fn five_minutes(schema: &Arc<Schema>, loaded: &LoadedInputs, shard: ShardId) -> SegmentRows {
    let parts: Vec<FramePart<'_>> = parts(&loaded.buckets, shard, None).collect();
    let mut rows = SegmentRows::of(schema, &parts, &CardinalityCutoffs::default());
    set_facts(&mut rows, &loaded.facts);
    rows
}

/// Returns rows of a day, divided by local midnights. Values beyond the cutoffs become `(other)`. Existing rows of days have their cutoffs applied
/// already.
pub(crate) fn days(
    schema: &Arc<Schema>,
    loaded: &LoadedInputs,
    cutoffs: &CardinalityCutoffs,
    (day_rows, shard, shards): (&DayDivision, ShardId, ShardCount),
) -> SegmentRows {
    let first = day_rows.first();
    let start = |site: &str, part: &FramePart<'_>| day_rows.start_of(site, part.bucket.start());
    let parts_now: Vec<FramePart<'_>> = parts(&loaded.buckets, shard, Some(first)).collect();
    let mut rows = SegmentRows::with_starts(schema, &parts_now, cutoffs, &start);
    if !loaded.days.is_empty() {
        let new = rows.to_buckets(shards, None, None).into_iter().map(Arc::new);
        let all: Vec<Arc<Frame>> = new.chain(loaded.days.iter().cloned()).collect();
        let all: Vec<FramePart<'_>> = parts(&all, shard, Some(first)).collect();
        rows = SegmentRows::with_starts(schema, &all, &CardinalityCutoffs::default(), &start);
    }
    let mut facts = FactsByKey::new();
    for ((site, bucket, _), of_bucket) in loaded.facts.iter().chain(&loaded.day_facts) {
        let start = day_rows.start_of(site, *bucket);
        facts.entry((site.clone(), start, shard)).or_default().merge(of_bucket);
    }
    set_facts(&mut rows, &facts);
    rows
}

fn parts(
    buckets: &[Arc<Frame>],
    shard: ShardId,
    start: Option<BucketStart>,
) -> impl Iterator<Item = FramePart<'_>> {
    buckets.iter().map(move |bucket| FramePart { shard, bucket, start: start.unwrap_or(bucket.start()) })
}

/// Replaces the facts. Their sites exist, because the frames name them too.
fn set_facts(rows: &mut SegmentRows, facts: &FactsByKey) {
    let position = |site: &String| rows.sites.binary_search(site).ok().map(|at| at as u32);
    let row = |(key, facts): (&(String, BucketStart, ShardId), _)| {
        let site = position(&key.0)?;
        Some(FactsRow { site, bucket: key.1, shard: key.2, facts: Clone::clone(facts) })
    };
    rows.facts = facts.iter().filter_map(row).collect();
}
