//! Writes a bucket in format 2, which version 0.1.0 can read: a segment of rows, and one of raw events.

use super::FlushError;
use super::block_reader::BlockReader;
use super::uncommitted::UncommittedShard;
use super::write::WrittenBucket;
use crate::shard::ShardResources;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_history::format::EncodedSegment;
use tidemark_history::format::rows::{RowGroup, RowsWriter};
use tidemark_history::legacy::raw_v2::RawWriter;
use tidemark_history::store::paths::{BucketSegment, ObjectPath};
use tidemark_model::data::block::{BlockId, DecodedBlock};
use tidemark_model::data::frame::Frame;
use tidemark_model::data::rows::{FramePart, SegmentRows};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::shard::Shard;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::slice::BlockPart;
use tidemark_model::data::time::BUCKET_SECONDS;

/// Minimum size of a row group. It consists of whole shards. Smaller groups would be mostly headers.
const ROW_GROUP_ROWS: usize = 65_536;

pub(super) fn write_rows_and_raw(
    resources: &ShardResources,
    reader: &mut BlockReader,
    name: BucketSegment,
    uncommitted: Vec<UncommittedShard>,
) -> Result<WrittenBucket, FlushError> {
    let rules = &resources.rules;
    let schema = Arc::new(rules.schema.narrow());
    let mut raw = RawWriter::new(&schema, rules.shards)?;
    let mut coverage = Vec::new();
    let mut frames: Vec<(ShardId, Arc<Frame>, BTreeMap<String, u64>)> = Vec::new();
    for part in uncommitted {
        // A bucket that is not in memory is counted again.
        let mut recount = part.bucket.is_none().then(|| Shard::new(part.shard, rules.clone()));
        let mut sink = |id: BlockId, block: &DecodedBlock, events: BlockPart| -> Result<(), FlushError> {
            if let Some(shard) = &mut recount {
                shard.restore_decoded(id, block, &|start| start == name.bucket);
            }
            raw.push_part(id, block, events)?;
            Ok(())
        };
        reader.read(resources, name.bucket, &part.entries, usize::MAX, &mut sink)?;
        let frame = part.bucket.or_else(|| recount?.forget(name.bucket));
        frames.extend(frame.map(|frame| (part.shard, frame, part.duplicates)));
        coverage.push((part.shard, part.coverage));
    }
    let raw = raw.finish()?;
    let (rollup, sites) = write_frames(resources, &schema, &frames)?;
    let rollup_path = ObjectPath::BucketRows(name.clone()).to_string();
    let raw_path = ObjectPath::Raw(name).to_string();
    Ok(WrittenBucket {
        site_ranges: Vec::new(),
        rollup: rollup.to_segment(&rollup_path),
        raw: raw.to_segment(&raw_path),
        objects: vec![(rollup_path, rollup.bytes), (raw_path, raw.bytes)],
        coverage,
        sites,
    })
}

/// Shards with their frames, and duplicates by site.
type ShardFrames = [(ShardId, Arc<Frame>, BTreeMap<String, u64>)];

/// Writes the segment of these frames. Returns it with its sites. Only one row group at a time is in memory.
fn write_frames(
    resources: &ShardResources,
    schema: &Arc<Schema>,
    frames: &ShardFrames,
) -> Result<(EncodedSegment, BTreeSet<String>), FlushError> {
    let groups = row_groups(frames);
    let mut writer = RowsWriter::new(schema, BUCKET_SECONDS, resources.rules.shards)?;
    let mut sites = BTreeSet::new();
    for group in groups {
        let shards: Vec<ShardId> = group.iter().map(|(shard, ..)| *shard).collect();
        let laid_out: Vec<FramePart<'_>> = group
            .iter()
            .map(|(_, bucket, _)| FramePart { shard: shards[0], bucket, start: bucket.start() })
            .collect();
        let mut rows = SegmentRows::of(schema, &laid_out);
        for (_, _, duplicates) in group {
            rows.add_duplicates(duplicates);
        }
        writer.push(RowGroup { shards: &shards, rows: &rows })?;
        sites.append(&mut rows.sites.into_iter().collect());
    }
    Ok((writer.finish()?, sites))
}

/// Divides the frames into row groups.
fn row_groups(frames: &ShardFrames) -> Vec<&ShardFrames> {
    let mut groups = Vec::new();
    let mut rest = frames;
    while !rest.is_empty() {
        let mut rows = 0;
        let len = rest.iter().take_while(|(_, frame, _)| {
            let fits = rows < ROW_GROUP_ROWS;
            rows += frame.row_count();
            fits
        });
        let (group, others) = rest.split_at(len.count());
        rest = others;
        groups.push(group);
    }
    groups
}
