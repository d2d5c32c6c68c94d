//! Inputs of a day's next record.

use crate::catalog::replacement::DayCoverage;
use crate::catalog::{DamageScope, DayHistory, DayRecord, History, HistoryFault};
use crate::day::DayStart;
use crate::jobs::files::inputs::{InputGroup, SegmentInput, by_schema};
use crate::jobs::{JobContext, JobError};
use crate::store::paths::ObjectPath;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

pub(crate) type CoverageByBucket = BTreeMap<BucketStart, BTreeMap<ShardId, Coverage>>;

/// Returns the first damage of a day as an error.
pub(crate) fn check_damage(history: &History, day: DayStart) -> Result<(), JobError> {
    check_damage_except(history, day, |_| false)
}

/// Like [`check_damage`], but accepts the faults that the job repairs.
pub(crate) fn check_damage_except(
    history: &History,
    day: DayStart,
    is_repaired: impl Fn(&HistoryFault) -> bool,
) -> Result<(), JobError> {
    let first = history.damage_of(day).into_iter().find(|damage| !is_repaired(&damage.fault));
    first.map_or(Ok(()), |damage| Err(JobError::Damaged { day, damage: Box::new(damage) }))
}

/// Like [`check_damage`], for a job that makes the whole day again from its raw events.
pub(crate) fn check_hidden_events(history: &History, day: DayStart) -> Result<(), JobError> {
    // An unreadable replacement may name any day, and may be in effect for this one. An unreadable commit names raw events
    // that no other record names: the job would lose them for good.
    let hidden = history.damage_of(day).iter().any(|damage| {
        damage.scope == DamageScope::Everything || matches!(damage.fault, HistoryFault::Unreadable(_))
    });
    if hidden { check_damage(history, day) } else { Ok(()) }
}

/// Fails if a day has files that only the converter can change.
pub(crate) fn check_no_old_files(day: &DayHistory) -> Result<(), JobError> {
    if day.has_old_files() { Err(JobError::Unconverted(day.start())) } else { Ok(()) }
}

/// Returns the blocks that a day's commits cover, replaced or not.
pub(crate) async fn covered_blocks(
    context: &JobContext,
    day: &DayHistory,
) -> Result<CoverageByBucket, JobError> {
    let mut coverage = CoverageByBucket::new();
    let before = match day.replacement() {
        Some(_) => context.catalog.day_coverage(day.start()).await?,
        None => None,
    };
    for (bucket, packed) in before.iter().flat_map(|before| before.buckets()) {
        let shards = coverage.entry(bucket).or_default();
        for shard in packed.shards() {
            shards.entry(shard).or_default().merge(&packed.of(shard));
        }
    }
    for commit in day.commits() {
        let shards = coverage.entry(commit.bucket()).or_default();
        for shard in commit.shards() {
            shards.entry(shard).or_default().merge(&commit.coverage(shard));
        }
    }
    Ok(coverage)
}

/// Returns a record with the coverage of all commits of `day`.
pub(crate) async fn with_coverage(
    context: &JobContext,
    day: &DayHistory,
    mut record: DayRecord,
) -> Result<DayRecord, JobError> {
    record.coverage = Some(put_coverage(context, day.start(), &covered_blocks(context, day).await?).await?);
    Ok(record)
}

pub(crate) async fn put_coverage(
    context: &JobContext,
    day: DayStart,
    coverage: &CoverageByBucket,
) -> Result<v1::Segment, JobError> {
    let (bytes, segment) =
        encode_coverage(&ObjectPath::Coverage { day, attempt: context.attempt() }, coverage);
    context.segments().put(&segment.path, bytes).await?;
    Ok(segment)
}

pub(crate) fn encode_coverage(path: &ObjectPath, coverage: &CoverageByBucket) -> (Bytes, v1::Segment) {
    let bucket = |(bucket, shards): (&BucketStart, &BTreeMap<ShardId, Coverage>)| v1::BucketCoverage {
        bucket_start_s: bucket.as_unix_seconds(),
        shards: shards.iter().map(|(&shard, blocks)| blocks.to_shard_wire(shard)).collect(),
    };
    DayCoverage::encode(path, &v1::DayCoverage { buckets: coverage.iter().map(bucket).collect() })
}

/// Returns the tables and rows that a day's answers come from, the oldest first.
pub(crate) fn queried_segments(day: &DayHistory) -> Vec<v1::Segment> {
    let mut commits: Vec<_> = day.commits().collect();
    commits.sort_by_key(|commit| (commit.message().committed_at_ms, commit.bucket(), commit.number()));
    let committed = commits.into_iter().filter_map(|commit| commit.queried());
    day.form().finest_segments().iter().chain(committed).cloned().collect()
}

/// Opens the [queried segments](queried_segments), by schema.
pub(crate) async fn open_queried(
    context: &JobContext,
    day: &DayHistory,
) -> Result<Vec<InputGroup>, JobError> {
    Ok(by_schema(context.loader.open(&queried_segments(day)).await?))
}

pub(crate) fn collect_sites(
    groups: &[InputGroup],
    is_included: impl Fn(&SegmentInput) -> bool,
) -> BTreeSet<String> {
    let inputs = groups.iter().flat_map(|group| &group.inputs).filter(|input| is_included(input));
    inputs.flat_map(|input| input.footer.sites()).map(str::to_owned).collect()
}
