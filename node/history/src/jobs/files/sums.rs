//! Rows of a day's segments.

use super::inputs::{FactsByKey, LoadedInputs};
use crate::catalog::DayDivision;
use std::sync::Arc;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::frames::rows::{FactsRow, FramePart, SegmentRows};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;

/// Returns five-minute rows. A key of several commits becomes one row.
pub(crate) fn five_minutes(schema: &Arc<Schema>, loaded: &LoadedInputs, shard: ShardId) -> SegmentRows {
    let parts: Vec<FramePart<'_>> = parts(&loaded.buckets, shard, None).collect();
    let mut rows = SegmentRows::of(schema, &parts);
    set_facts(&mut rows, &loaded.facts);
    rows
}

/// Returns rows of a day, divided by local midnights.
pub(crate) fn days(
    schema: &Arc<Schema>,
    loaded: &LoadedInputs,
    day_rows: &DayDivision,
    shard: ShardId,
) -> SegmentRows {
    let first = day_rows.first();
    let start = |site: &str, part: &FramePart<'_>| day_rows.start_of(site, part.bucket.start());
    let all: Vec<FramePart<'_>> =
        parts(&loaded.buckets, shard, Some(first)).chain(parts(&loaded.days, shard, Some(first))).collect();
    let mut rows = SegmentRows::with_starts(schema, &all, &start);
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
