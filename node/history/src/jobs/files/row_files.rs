//! Writes rows, a batch of shards at a time: for `tidemark segments`, and for frozen days.
//!
//! Invariant: the rows are a function of the inputs. The number of rows in memory only determines the division into
//! segments.

use super::batches::ShardBatches;
use super::inputs::{InputGroup, LoadedInputs};
use super::sums;
use crate::catalog::DayDivision;
use crate::day::{DAY_SECONDS, DayStart};
use crate::format::EncodedSegment;
use crate::format::rows::{RowGroup, RowsWriter};
use crate::jobs::{JobContext, JobError, JobSettings};
use crate::store::paths::{DaySegment, ObjectPath};
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::frames::rows::SegmentRows;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BUCKET_SECONDS, BucketStart};
use tidemark_proto::v1;
use tidemark_server::work;

/// New segments of a day, stored.
#[derive(Debug, Default)]
pub(crate) struct DaySegments {
    pub(crate) five_minutes: Vec<v1::Segment>,
    pub(crate) days: Vec<v1::Segment>,
}

pub(crate) fn first_bucket(day: DayStart) -> BucketStart {
    BucketStart::containing(day.time())
}

/// Makes and stores day rows, and five-minute rows if these are kept.
pub(crate) async fn make_rows(
    context: &JobContext,
    day_rows: &DayDivision,
    groups: &[InputGroup],
    keep_five_minutes: bool,
) -> Result<DaySegments, JobError> {
    let day = DayStart::of(day_rows.first());
    let batches = ShardBatches::new(&context.loader, groups, context.settings.rows_at_once);
    let mut made = DaySegments::default();
    let attempt = context.attempt();
    for at in 0..batches.len() {
        let (loaded, schema, shards) = batches.get(at).await?;
        let encoder = SegmentEncoder::new(&context.settings, schema, shards);
        let name = |n| DaySegment { day, writer: context.settings.writer.clone(), attempt, n };
        if keep_five_minutes {
            let encoder = encoder.clone();
            let loaded = Arc::clone(&loaded);
            let written = work::run_on_own_thread(move || encoder.five_minutes(&loaded)).await?;
            let path = ObjectPath::DayFiveMinutes(name(made.five_minutes.len() as u32));
            put_rows(context, &mut made.five_minutes, path, written).await?;
        }
        let day_rows = day_rows.clone();
        let written = work::run_on_own_thread(move || encoder.days(&loaded, &day_rows)).await?;
        let path = ObjectPath::DayRows(name(made.days.len() as u32));
        put_rows(context, &mut made.days, path, written).await?;
    }
    Ok(made)
}

/// Makes and stores only five-minute rows. `path` returns the path of a segment by its number.
pub(crate) async fn make_five_minutes(
    context: &JobContext,
    groups: &[InputGroup],
    path: impl Fn(u32) -> ObjectPath,
) -> Result<Vec<v1::Segment>, JobError> {
    let batches = ShardBatches::new(&context.loader, groups, context.settings.rows_at_once);
    let mut made = Vec::new();
    for at in 0..batches.len() {
        let (loaded, schema, shards) = batches.get(at).await?;
        let encoder = SegmentEncoder::new(&context.settings, schema, shards);
        let written = work::run_on_own_thread(move || encoder.five_minutes(&loaded)).await?;
        let path = path(made.len() as u32);
        put_rows(context, &mut made, path, written).await?;
    }
    Ok(made)
}

async fn put_rows(
    context: &JobContext,
    segments: &mut Vec<v1::Segment>,
    path: ObjectPath,
    written: Option<EncodedSegment>,
) -> Result<(), JobError> {
    let Some(written) = written else { return Ok(()) };
    let path = path.to_string();
    segments.push(written.to_segment(&path));
    context.segments().put(&path, written.bytes).await?;
    Ok(())
}

#[derive(Clone)]
struct SegmentEncoder {
    schema: Arc<Schema>,
    shards: Vec<ShardId>,
    count: ShardCount,
    rows: usize,
}

impl SegmentEncoder {
    fn new(settings: &JobSettings, schema: Arc<Schema>, shards: Vec<ShardId>) -> Self {
        Self { schema, shards, count: settings.shards, rows: settings.group_rows }
    }

    fn five_minutes(&self, loaded: &LoadedInputs) -> Result<Option<EncodedSegment>, JobError> {
        let Some(&shard) = self.shards.first() else { return Ok(None) };
        self.write(&sums::five_minutes(&self.schema, loaded, shard), BUCKET_SECONDS)
    }

    fn days(
        &self,
        loaded: &LoadedInputs,
        day_rows: &DayDivision,
    ) -> Result<Option<EncodedSegment>, JobError> {
        let Some(&shard) = self.shards.first() else { return Ok(None) };
        self.write(&sums::days(&self.schema, loaded, day_rows, shard), DAY_SECONDS)
    }

    fn write(&self, rows: &SegmentRows, row_seconds: u32) -> Result<Option<EncodedSegment>, JobError> {
        if rows.is_empty() {
            return Ok(None);
        }
        let mut writer = RowsWriter::new(&rows.schema, row_seconds, self.count)?;
        writer.push_divided(RowGroup { shards: &self.shards, rows }, self.rows)?;
        Ok(Some(writer.finish()?))
    }
}

pub(crate) fn by_bucket(buckets: &[Arc<Frame>]) -> BTreeMap<BucketStart, Vec<Arc<Frame>>> {
    let mut by_bucket: BTreeMap<BucketStart, Vec<Arc<Frame>>> = Default::default();
    for bucket in buckets {
        by_bucket.entry(bucket.start()).or_default().push(Arc::clone(bucket));
    }
    by_bucket
}
