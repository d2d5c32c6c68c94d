//! Drops the blocks that a commit repeats. No writer may commit a block twice, but a merge must not make such a fault permanent.
//!
//! Invariant: the first copy of each block stays, in the flush that had it.

use crate::catalog::DayHistory;
use crate::catalog::part::flush_id;
use crate::catalog::replacement::DayCoverage;
use crate::day::DayStart;
use crate::format::table::{FlushId, TableWriter};
use crate::jobs::files::ObjectError;
use crate::jobs::steps::day::CoverageByBucket;
use crate::jobs::steps::tables::{moved_flush, put_table};
use crate::jobs::{JobContext, JobError};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_proto::v1;
use tidemark_server::work;

/// Remainder of a segment that had repeated blocks.
#[derive(Default)]
struct Remainder {
    /// Not set if all blocks were repeated.
    table: Option<v1::Segment>,
    flushes: BTreeSet<FlushId>,
}

/// Remainders by the path of the old segment.
type Remainders = BTreeMap<String, Remainder>;

/// Returns the day with commits that repeat no block. Reads no segment if no block is repeated.
pub(crate) async fn without_repeated_blocks(
    context: &JobContext,
    day: &DayHistory,
) -> Result<DayHistory, JobError> {
    let covered = replaced_coverage(context, day).await?;
    let mut remainders = Remainders::new();
    drop_from_commits(context, day, &covered, &mut remainders).await?;
    if remainders.is_empty() {
        return Ok(day.clone());
    }
    tracing::warn!(day = %day.start(), segments = remainders.len(), "dropping blocks that were committed twice");
    let queried = |segment: &v1::Segment| match remainders.get(&segment.path) {
        Some(remainder) => remainder.table.clone(),
        None => Some(segment.clone()),
    };
    let raw = |segment: &v1::Segment| {
        let Some(remainder) = remainders.get(&segment.path) else { return Some(segment.clone()) };
        flush_id(segment).filter(|flush| remainder.flushes.contains(flush))?;
        Some(moved_flush(segment, remainder.table.as_ref()?))
    };
    Ok(day.with_segments(queried, raw))
}

async fn replaced_coverage(context: &JobContext, day: &DayHistory) -> Result<Arc<DayCoverage>, JobError> {
    Ok(match day.replacement() {
        Some(_) => context.catalog.day_coverage(day.start()).await?.unwrap_or_default(),
        None => Arc::default(),
    })
}

async fn drop_from_commits(
    context: &JobContext,
    day: &DayHistory,
    covered: &DayCoverage,
    remainders: &mut Remainders,
) -> Result<(), JobError> {
    for bucket in day.open_buckets().collect::<Vec<_>>() {
        let mut earlier = covered.shards_of(bucket);
        for commit in day.bucket(bucket).commits {
            let mut blocks = 0;
            let mut repeated = 0;
            let before = CoverageByBucket::from([(bucket, earlier.clone())]);
            for shard in commit.shards() {
                let coverage = commit.coverage(shard);
                let earlier = earlier.entry(shard).or_default();
                blocks += coverage.len();
                repeated += coverage.intersection(earlier).len();
                earlier.merge(&coverage);
            }
            if repeated == 0 {
                continue;
            }
            if repeated == blocks {
                for segment in commit.segments() {
                    remainders.insert(segment.path.clone(), Remainder::default());
                }
            } else if let Some(table) = commit.raw() {
                drop_seen(context, day.start(), table, before, remainders).await?;
            }
        }
    }
    Ok(())
}

/// Writes a table again if it has blocks that were `seen`, or a block twice.
async fn drop_seen(
    context: &JobContext,
    day: DayStart,
    segment: &v1::Segment,
    mut seen: CoverageByBucket,
    remainders: &mut Remainders,
) -> Result<(), JobError> {
    let mut table = context.segments().table(segment).await?;
    let shards = context.settings.shards;
    let path = segment.path.clone();
    let filter = move || {
        let dropped = table.retain_blocks(&path, |bucket, block| {
            let Some(shard) = shards.shard(block.shard) else { return true };
            seen.entry(bucket).or_default().entry(shard).or_default().insert(block.producer, block.seq)
        })?;
        let flushes: BTreeSet<FlushId> = table.flushes().collect();
        Ok::<_, ObjectError>((dropped > 0).then(|| (TableWriter::of_table(table), flushes)))
    };
    if let Some((writer, flushes)) = work::run_on_own_thread(filter).await? {
        let table = if flushes.is_empty() { None } else { Some(put_table(context, day, writer).await?) };
        remainders.insert(segment.path.clone(), Remainder { table, flushes });
    }
    Ok(())
}
