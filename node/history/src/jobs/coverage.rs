//! Restores the coverage of a day from its raw events.
//!
//! Without the coverage, no node can tell whether a block of that day is committed already. But it only lists the blocks that the raw events
//! have, so it can be made again. The checksum in the day's record proves the result, and the record stays as it is.

use super::files::segment_store::SegmentStore;
use super::steps::day::{CoverageByBucket, encode_coverage};
use super::{JobContext, JobError};
use crate::catalog::DayRecord;
use crate::reader::archive::ArchiveReader;
use crate::store::Store;
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::sharding::ShardCount;

/// Writes the coverage that a record names again. Reads all raw events of the day, one table at a time. Writes nothing if they have expired, or
/// do not give the same bytes.
///
/// # Errors
/// See [`JobError`].
pub async fn restore_coverage(store: &Store, shards: ShardCount, record: &DayRecord) -> Result<(), JobError> {
    let Some(named) = record.coverage().filter(|_| record.has_all_raw_events()) else { return Ok(()) };
    let Ok(path) = named.path.parse() else { return Ok(()) };
    let segments = SegmentStore::new(store.clone(), shards, named.checksum);
    let archive = ArchiveReader::default();
    let mut coverage = CoverageByBucket::new();
    let mut flushes = Vec::new();
    for bucket in record.buckets() {
        flushes.extend(record.raw_events(bucket).unwrap_or_default().iter().map(|raw| (bucket, raw)));
    }
    // A table can have flushes of many buckets, and the reader keeps only the last table.
    flushes.sort_by_key(|&(_, raw)| &raw.path);
    tracing::warn!(%path, flushes = flushes.len(), "restoring the coverage of a day");
    for (bucket, raw) in flushes {
        let by_shard = coverage.entry(bucket).or_default();
        for block in segments.flushed(&archive, raw).await? {
            let id = BlockId::of(&block, shards).map_err(|source| JobError::Block { bucket, source })?;
            by_shard.entry(id.shard).or_default().insert(id.producer, id.seq);
        }
    }
    let (bytes, made) = encode_coverage(&path, &coverage);
    if made.checksum == named.checksum {
        segments.put(&named.path, bytes).await?;
        tracing::info!(%path, "restored the coverage of a day");
    } else {
        tracing::error!(%path, "the raw events do not give the coverage of their day");
    }
    Ok(())
}

/// Restores the coverage of a record if it is damaged.
pub(crate) async fn mend_coverage(context: &JobContext, record: &DayRecord) -> Result<(), JobError> {
    if context.catalog.day_coverage(record.start()).await.is_err_and(|error| error.is_damage()) {
        restore_coverage(&context.segments().store, context.settings.shards, record).await?;
    }
    Ok(())
}
