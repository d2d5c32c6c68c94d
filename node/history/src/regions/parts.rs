//! Parts of blocks that go from the commits of one region into those of another.
//!
//! A table has only those events of a block that belong to its bucket. Such a part must not pass through a shard, which would take the
//! other parts for repetitions. It goes into a commit instead: commits cover a block bucket by bucket.
//!
//! Invariant: each wanted block is sent, if necessary without any event. So both regions end with the same coverage.

use crate::catalog::History;
use crate::day::DayStart;
use crate::format::table::{ArchivedBlocks, FlushId, TableWriter};
use crate::jobs::{JobContext, JobError};
use crate::reader::archive::ArchiveReader;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::cluster::region::SiteBindings;
use tidemark_model::data::blocks::block::{BlockError, BlockId, DecodedBlock};
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::blocks::slice::BlockPart;
use tidemark_model::data::frames::shard::ShardRules;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::work;

/// Blocks by shard.
pub type CoverageByShard = BTreeMap<ShardId, Coverage>;

/// Part of a block in one bucket.
#[derive(Clone, Debug, PartialEq)]
pub struct SharedPart {
    /// Identity of the block, and the events of the part.
    pub block: v1::Block,
    /// Positions of the events that count, but must not be shown.
    pub forgotten: Vec<u32>,
}

/// Blocks of a bucket that another region lacks.
#[derive(Clone, Debug)]
pub struct WantedParts {
    /// The bucket.
    pub bucket: BucketStart,
    /// The blocks.
    pub blocks: CoverageByShard,
}

impl WantedParts {
    fn contains(&self, id: BlockId) -> bool {
        self.blocks.get(&id.shard).is_some_and(|blocks| blocks.contains(id.producer, id.seq))
    }

    /// Returns the tables that may have these blocks.
    pub fn segments(&self, history: &History) -> Vec<v1::Segment> {
        let committed = history.bucket(self.bucket);
        let replaced =
            history.day(DayStart::of(self.bucket)).and_then(|day| day.record()?.raw_events(self.bucket));
        let commits = committed.commits.iter().filter(|commit| {
            self.blocks.iter().any(|(&shard, blocks)| !commit.coverage(shard).is_disjoint(blocks))
        });
        replaced.into_iter().flatten().chain(commits.filter_map(|commit| commit.raw())).cloned().collect()
    }

    /// Returns the wanted parts among the blocks of a flush.
    fn select(
        &self,
        flushed: ArchivedBlocks,
        bindings: &SiteBindings,
        shards: ShardCount,
    ) -> Result<Vec<SharedPart>, BlockError> {
        let mut parts = Vec::new();
        let mut decoded = DecodedBlock::default();
        let mut end = 0;
        for block in flushed.blocks {
            let start = end;
            end += u64::from(block.event_count);
            if !self.contains(BlockId::of(&block, shards)?) {
                continue;
            }
            let forgotten = flushed.forgotten.range(start..end).map(|position| (position - start) as u32);
            if bindings.is_empty() {
                parts.push(SharedPart { block, forgotten: forgotten.collect() });
                continue;
            }
            decoded.read(&block, shards)?;
            let mut part = BlockPart::whole(&decoded);
            bindings.remove_bound(&decoded, &mut part);
            let forgotten =
                forgotten.filter_map(|event| Some(part.events.binary_search(&event).ok()? as u32));
            parts.push(SharedPart {
                block: part.to_reduced_block(&block, &decoded),
                forgotten: forgotten.collect(),
            });
        }
        Ok(parts)
    }
}

/// Reads the wanted parts from one of their [segments](WantedParts::segments), without the events of bound sites.
///
/// # Errors
/// If the segment cannot be read.
pub async fn shared_parts(
    context: &JobContext,
    archive: &ArchiveReader,
    segment: &v1::Segment,
    wanted: Arc<WantedParts>,
    bindings: SiteBindings,
) -> Result<Vec<SharedPart>, JobError> {
    let flushed = archive.read(segment, context.segments().get(&segment.path)).await?;
    let shards = context.segments().shards;
    let bucket = wanted.bucket;
    let select = move || wanted.select(flushed, &bindings, shards);
    work::run_on_own_thread(select).await.map_err(|source| JobError::Block { bucket, source })
}

/// Returns a writer with parts from another region, and the blocks of these parts.
///
/// # Errors
/// If a part is malformed, repeated, not wanted, or of another bucket.
pub fn table_of(
    parts: &[SharedPart],
    wanted: &WantedParts,
    flush: FlushId,
    rules: &ShardRules,
) -> Result<(TableWriter, CoverageByShard), BlockError> {
    let mut writer = TableWriter::of_flush(&rules.schema, rules.shards, flush, BTreeMap::new());
    let mut coverage = CoverageByShard::new();
    let mut decoded = DecodedBlock::default();
    for SharedPart { block, forgotten } in parts {
        let id = BlockId::of(block, rules.shards)?;
        if !wanted.contains(id) || !coverage.entry(id.shard).or_default().insert(id.producer, id.seq) {
            return Err(BlockError::Malformed("identity"));
        }
        decoded.read(block, rules.shards)?;
        if (0..decoded.len()).any(|event| BucketStart::containing(decoded.time(event)) != wanted.bucket) {
            return Err(BlockError::Malformed("times"));
        }
        let start = writer.event_count();
        writer.push_part(id, &decoded, BlockPart::whole(&decoded));
        writer.mark_forgotten(
            forgotten.iter().filter(|&&event| event < block.event_count).map(|&event| start + event as usize),
        );
    }
    Ok((writer, coverage))
}
