//! Counts the raw events of a day of rows again, for its rebuild, its migration, and to verify it.

use super::site_rows::of_site;
use crate::catalog::replacement::DayCoverage;
use crate::catalog::{DayHistory, DayRecord};
use crate::jobs::JobError;
use crate::jobs::files::inputs::{InputGroup, InputLoader, LoadedPart, Recount, named};
use crate::reader::archive::ArchiveReader;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::canonical::is_same_site;
use tidemark_model::data::coverage::Coverage;
use tidemark_model::data::rows::{FramePart, SegmentRows};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::work;

/// Raw events of a bucket to recount.
#[derive(Clone, Debug)]
pub(crate) struct RawInput {
    pub(crate) bucket: BucketStart,
    pub(crate) segments: Vec<v1::Segment>,
    /// Blocks that the segments must contain.
    pub(crate) coverage: BTreeMap<ShardId, Coverage>,
    /// Only site to recount; all sites if not set.
    pub(crate) site: Option<Arc<str>>,
}

/// Returns the raw events of a replaced day's buckets as inputs.
pub(super) fn raw_inputs(record: &DayRecord) -> Vec<RawInput> {
    let inputs = record.buckets().filter_map(|bucket| {
        Some(RawInput {
            bucket,
            segments: record.raw_events(bucket)?.to_vec(),
            coverage: BTreeMap::new(),
            site: None,
        })
    });
    inputs.collect()
}

/// Returns the raw events of a day as inputs, if all of them are kept and the rows of the day have one schema.
pub(crate) fn from_raw(day: &DayHistory, days: &[InputGroup], coverage: &DayCoverage) -> Vec<InputGroup> {
    let ([day_group], Some(record)) = (days, day.record()) else { return Vec::new() };
    if !record.has_all_raw_events() || record.raw_files().iter().any(|raw| raw.removed_events > 0) {
        return Vec::new();
    }
    let mut group = InputGroup::new(Arc::clone(&day_group.schema));
    group.raw_rows = day_group.inputs.iter().map(|input| input.segment.rows).sum();
    for input in raw_inputs(record) {
        group.raw.push(RawInput { coverage: coverage.shards_of(input.bucket), ..input });
    }
    vec![group]
}

impl InputLoader {
    pub(crate) async fn raw(
        &self,
        archive: &ArchiveReader,
        raw: RawInput,
        schema: &Arc<Schema>,
        shards: Range<u32>,
    ) -> Result<LoadedPart, JobError> {
        let mut recount = Recount::new(raw.bucket, self.rules(schema), shards);
        for segment in &raw.segments {
            let blocks = self.segment_store.flushed(archive, segment).await?;
            recount = work::run_on_own_thread(move || recount.add(&blocks)).await?;
        }
        work::run_on_own_thread(move || part_of_site(&raw, recount)).await
    }
}

fn part_of_site(raw: &RawInput, recount: Recount) -> Result<LoadedPart, JobError> {
    let rules = recount.rules.clone();
    let shards = recount.shards.clone();
    let made = recount.finish();
    let expected = raw.coverage.iter().filter(|(shard, _)| shards.contains(&shard.get()));
    let nothing = Coverage::default();
    for (&shard, coverage) in expected {
        if !made.get(&shard).map_or(&nothing, |bucket| bucket.coverage()).includes(coverage) {
            return Err(JobError::RawIncomplete { bucket: raw.bucket, shard });
        }
    }
    let mut part = LoadedPart::default();
    for (shard, bucket) in made {
        let laid_out = FramePart { shard, bucket: &bucket, start: raw.bucket };
        let rows = SegmentRows::of(&rules.schema, &[laid_out]);
        let selected = match &raw.site {
            None => vec![rows],
            Some(site) => {
                let spellings = rows.sites.iter().filter(|spelling| is_same_site(spelling, site));
                spellings.map(|spelling| of_site(&rows, spelling)).collect()
            }
        };
        for rows in selected {
            part.facts.extend(named(&rows));
            let buckets = rows.to_buckets(rules.shards, None);
            part.buckets.extend(buckets.into_iter().map(Arc::new));
        }
    }
    Ok(part)
}
