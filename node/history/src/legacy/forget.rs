//! Deletes the events of a visitor from raw segments of format 1 and 2. Rows beside them keep the numbers.

use super::raw_v2::RawWriter;
use crate::export::copy_markers;
use crate::format::EncodedSegment;
use crate::jobs::forget::ForgetRequest;
use crate::jobs::{JobContext, JobError};
use crate::store::paths::{BucketSegment, ObjectPath};
use crate::store::retry::retry;
use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::Arc;
use tidemark_model::data::block::{BlockId, DecodedBlock};
use tidemark_model::data::sharding::ShardCount;
use tidemark_model::data::slice::BlockPart;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::work;

/// Result for a raw segment that has events of the visitor.
pub(crate) struct Rewritten {
    /// Segment without these events; the old one in a dry run.
    pub(crate) segment: v1::Segment,
    /// Positions of the events in the old segment, ascending.
    pub(crate) removed: Vec<u64>,
}

/// Results by path of the old segment.
pub(crate) type RewrittenSegments = BTreeMap<String, Rewritten>;

/// Returns the times of the visitor's events in a segment.
pub(crate) async fn times_in_raw(
    context: &JobContext,
    segment: &v1::Segment,
    request: &ForgetRequest,
) -> Result<BTreeSet<i64>, JobError> {
    let Ok(ObjectPath::Raw(name)) = segment.path.parse() else { return Ok(BTreeSet::new()) };
    let store = context.segments();
    let blocks = store.blocks(segment).await?;
    let shards = store.shards;
    let request = request.clone();
    let find = move || {
        let mut block = DecodedBlock::default();
        let mut times = BTreeSet::new();
        for encoded in &blocks {
            let damaged = |source| JobError::Block { bucket: name.bucket, source };
            block.read(encoded, shards).map_err(damaged)?;
            times.append(&mut block.times_of(&request.site, request.visitor));
        }
        Ok(times)
    };
    work::run_on_own_thread(find).await
}

/// Reads a segment, and writes it again if it has events of the visitor, or marks at these times.
pub(crate) async fn rewrite_raw(
    context: &JobContext,
    segment: v1::Segment,
    request: &ForgetRequest,
    times: Arc<BTreeSet<i64>>,
) -> Result<Option<Rewritten>, JobError> {
    let Ok(ObjectPath::Raw(name)) = segment.path.parse() else { return Ok(None) };
    let store = context.segments();
    let blocks = store.blocks(&segment).await?;
    let shards = store.shards;
    let request = request.clone();
    let bucket = name.bucket;
    let encode = move || encode_without(&blocks, (bucket, shards), &request, &times);
    let (encoded, removed) = work::run_on_own_thread(encode).await?;
    if removed.is_empty() {
        return Ok(None);
    }
    let removed_events = segment.removed_events + removed.len() as u64;
    let segment = match encoded {
        None => segment,
        Some(encoded) => {
            let writer = context.settings.writer.clone();
            let attempt = context.attempt();
            let path = ObjectPath::Raw(BucketSegment { bucket, writer, attempt }).to_string();
            let new = v1::Segment { removed_events, ..encoded.to_segment(&path) };
            store.put(&path, encoded.bytes).await?;
            new
        }
    };
    Ok(Some(Rewritten { segment, removed }))
}

/// Marks for all destinations what they have of the new segments, so that they do not get these events again.
pub(crate) async fn keep_markers(context: &JobContext, segments: &RewrittenSegments) -> Result<(), JobError> {
    let renamed = segments.iter().filter_map(|(old, new)| match (old.parse(), new.segment.path.parse()) {
        (Ok(ObjectPath::Raw(old)), Ok(ObjectPath::Raw(name))) => Some((old, (name, &*new.removed))),
        _ => None,
    });
    let renamed = renamed.collect();
    let store = context.segments();
    let policy = store.retry("destinations");
    Ok(retry(&policy, pending(), || copy_markers(&store.store, &renamed)).await?)
}

/// Encodes the blocks without the events of the visitor. Returns the positions of these events. Encodes nothing if there are none, and in a dry run.
fn encode_without(
    blocks: &[v1::Block],
    (bucket, shards): (BucketStart, ShardCount),
    request: &ForgetRequest,
    times: &BTreeSet<i64>,
) -> Result<(Option<EncodedSegment>, Vec<u64>), JobError> {
    let damaged = |source| JobError::Block { bucket, source };
    let of_visitor = |block: &DecodedBlock| {
        let mut events = block.events_of(&request.site, request.visitor);
        events.extend(block.marks_at(&request.site, times));
        events.sort_unstable();
        events
    };
    let mut block = DecodedBlock::default();
    let mut removed = Vec::new();
    let mut position = 0;
    for encoded in blocks {
        block.read(encoded, shards).map_err(damaged)?;
        removed.extend(of_visitor(&block).into_iter().map(|at| position + u64::from(at)));
        position += block.len() as u64;
    }
    if removed.is_empty() || request.dry_run {
        return Ok((None, removed));
    }
    let mut writer = RawWriter::new(&request.schema, shards)?;
    for encoded in blocks {
        block.read(encoded, shards).map_err(damaged)?;
        let of_visitor = of_visitor(&block);
        let mut part = BlockPart::whole(&block);
        part.events.retain(|at| of_visitor.binary_search(at).is_err());
        writer.push_part(BlockId::of(encoded, shards).map_err(damaged)?, &block, part)?;
    }
    Ok((Some(writer.finish()?), removed))
}
