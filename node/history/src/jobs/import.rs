//! Import: writes a compacted day straight from its blocks, as the demo does before its nodes start.
//!
//! Invariants:
//! * The result is that of one flush per bucket and a compaction, without the hundreds of small objects in between.
//! * An import never hides a commit or a replacement. It fails instead.

use super::steps::day::{CoverageByBucket, put_coverage};
use super::steps::replace::{ReplaceAttempt, replace};
use super::steps::tables::{put_table, with_tables};
use super::{JobContext, JobError};
use crate::catalog::{DayRecord, History};
use crate::day::DayStart;
use crate::format::table::TableWriter;
use crate::store::paths::{BucketSegment, ObjectPath};
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::blocks::block::{BlockId, DecodedBlock};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::slice::BlockPart;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::work;

/// Stores the blocks of a day, each under the bucket of its events. They must fit into memory as one table.
///
/// # Errors
/// [`JobError::Busy`] if the day is compacted already, or one of the buckets has a commit. Nothing has changed then.
pub fn import(
    context: &JobContext,
    day: DayStart,
    schema: Arc<Schema>,
    blocks: BTreeMap<BucketStart, Vec<v1::Block>>,
) -> BoxFuture<'_, Result<(), JobError>> {
    Box::pin(async move {
        let attempt = context.attempt();
        let shards = context.settings.shards;
        let (writer, coverage) =
            work::run_on_own_thread(move || collect_flushes(&schema, shards, attempt, blocks)).await?;
        if coverage.is_empty() {
            return Ok(());
        }
        let table = put_table(context, day, writer).await?;
        let mut record = DayRecord::new(day);
        for &bucket in coverage.keys() {
            let name = BucketSegment { bucket, writer: context.settings.writer.clone(), attempt };
            let flush = v1::Segment { flushed_as: ObjectPath::Raw(name).to_string(), ..table.clone() };
            record.replace_commits(bucket, 1, Some(vec![flush]), None);
        }
        record.coverage = Some(put_coverage(context, day, &coverage).await?);
        let record = with_tables(context, record, vec![table]).await?;
        // Compared with an empty history, anything that the record would hide is a lost race.
        match replace(context, &History::default(), "import", &[record]).await? {
            ReplaceAttempt::Done(_) => Ok(()),
            ReplaceAttempt::Raced => Err(JobError::Busy),
        }
    })
}

/// Returns a table with one flush for each bucket that has blocks, and the coverage of these flushes.
fn collect_flushes(
    schema: &Arc<Schema>,
    shards: ShardCount,
    attempt: u64,
    blocks: BTreeMap<BucketStart, Vec<v1::Block>>,
) -> Result<(TableWriter, CoverageByBucket), JobError> {
    let mut writer = TableWriter::new(schema, shards);
    let mut coverage = CoverageByBucket::new();
    let mut decoded = DecodedBlock::default();
    for (bucket, blocks) in blocks.into_iter().filter(|(_, blocks)| !blocks.is_empty()) {
        let malformed = |source| JobError::Block { bucket, source };
        writer.begin_flush((bucket, attempt), BTreeMap::new());
        let covered = coverage.entry(bucket).or_default();
        for block in blocks {
            let id = BlockId::of(&block, shards).map_err(malformed)?;
            if covered.entry(id.shard).or_default().insert(id.producer, id.seq) {
                decoded.read(&block, shards).map_err(malformed)?;
                writer.push_part(id, &decoded, BlockPart::in_bucket(&decoded, bucket));
            }
        }
    }
    Ok((writer, coverage))
}
