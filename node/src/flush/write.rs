//! Writes and uploads the table of a bucket.
//!
//! The events come from the journal: only that has their properties.

use super::block_reader::{BlockReader, BlockSink};
use super::checksums::FlushChecksums;
use super::commit::DraftCommit;
use super::uncommitted::UncommittedShard;
use super::{FlushError, Flusher};
use crate::shard::ShardResources;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_history::catalog::commit::listed_sites;
use tidemark_history::format::STORE_FORMAT;
use tidemark_history::format::table::TableWriter;
use tidemark_history::store::paths::{BucketSegment, ObjectPath};
use tidemark_model::data::blocks::block::{BlockId, DecodedBlock, JoinedBlocks, MAX_BLOCK_EVENTS};
use tidemark_model::data::blocks::checksum::EventsChecksum;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::blocks::slice::BlockPart;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

/// Number of events from which a table ends, which bounds the memory of a flush. Further blocks go into the next commit.
pub(crate) const TABLE_EVENTS: usize = 1 << 19;
/// Largest number of events in a row group. A reader of one site fetches whole groups, and each group repeats dictionaries.
pub(crate) const GROUP_EVENTS: usize = 1 << 17;

/// Repeated events by shard and site.
pub(super) type Duplicates = Vec<(ShardId, BTreeMap<String, u64>)>;

/// The table of a commit, and what the commit says about it.
struct WrittenBucket {
    bytes: Bytes,
    table: v1::Segment,
    coverage: Vec<(ShardId, Coverage)>,
    sites: BTreeSet<String>,
    site_ranges: Vec<v1::SiteRange>,
}

impl Flusher {
    /// Writes these blocks, or as many as one commit takes, and uploads them under a unique name.
    pub(super) async fn write(
        &self,
        bucket: BucketStart,
        uncommitted: Vec<UncommittedShard>,
        checksums: &FlushChecksums,
    ) -> Result<(DraftCommit, Duplicates), FlushError> {
        let duplicates: Duplicates =
            uncommitted.iter().map(|part| (part.shard, part.duplicates.clone())).collect();
        match self.upload(bucket, uncommitted, checksums).await {
            Ok(commit) => Ok((commit, duplicates)),
            Err(error) => {
                self.return_duplicates(bucket, duplicates);
                Err(error)
            }
        }
    }

    async fn upload(
        &self,
        bucket: BucketStart,
        uncommitted: Vec<UncommittedShard>,
        checksums: &FlushChecksums,
    ) -> Result<DraftCommit, FlushError> {
        let attempt = self.history.new_attempt();
        let name = BucketSegment { bucket, writer: self.id.clone(), attempt };
        let resources = Arc::clone(&self.resources);
        let checksums = checksums.clone();
        let mut reader = Arc::clone(&self.reader).lock_owned().await;
        let written = tidemark_server::work::run_on_own_thread(move || {
            write_table(&resources, &mut reader, name, uncommitted, &checksums)
        })
        .await?;
        self.history.put(&written.table.path, written.bytes).await?;
        let message = v1::Commit {
            format: STORE_FORMAT,
            bucket_start_s: bucket.as_unix_seconds(),
            shard_count: self.resources.rules.shards.get(),
            writer: self.id.to_string(),
            attempt,
            committed_at_ms: self.clock.now().as_unix_ms(),
            rollup: Some(written.table.clone()),
            raw: Some(written.table),
            coverage: written.coverage.iter().map(|(shard, blocks)| blocks.to_shard_wire(*shard)).collect(),
            sites: listed_sites(written.sites),
            site_ranges: written.site_ranges,
        };
        Ok(DraftCommit { message, coverage: written.coverage })
    }
}

fn write_table(
    resources: &ShardResources,
    reader: &mut BlockReader,
    name: BucketSegment,
    uncommitted: Vec<UncommittedShard>,
    checksums: &FlushChecksums,
) -> Result<WrittenBucket, FlushError> {
    let rules = &resources.rules;
    let mut duplicates: BTreeMap<String, u64> = BTreeMap::new();
    for (site, events) in uncommitted.iter().flat_map(|part| &part.duplicates) {
        *duplicates.entry(site.clone()).or_default() += events;
    }
    let mut writer =
        TableWriter::of_flush(&rules.schema, rules.shards, (name.bucket, name.attempt), duplicates);
    let frames = uncommitted.iter().filter_map(|part| part.bucket.as_ref());
    writer.reserve(frames.map(|frame| frame.row_count()).sum::<usize>().min(TABLE_EVENTS + MAX_BLOCK_EVENTS));
    resources.journal.read_ahead(uncommitted.iter().flat_map(|part| &part.entries));
    let mut coverage = Vec::new();
    for part in uncommitted {
        let room = TABLE_EVENTS.saturating_sub(writer.event_count());
        let mut sink = ShardSink {
            writer: &mut writer,
            shards: rules.shards,
            bucket: name.bucket,
            joined: JoinedBlocks::default(),
            blocks: Coverage::default(),
            checksum: EventsChecksum::default(),
        };
        reader.read(resources, name.bucket, &part.entries, room, &mut sink)?;
        sink.write_joined();
        let ShardSink { blocks, checksum, .. } = sink;
        checksums.add(part.shard, &blocks, checksum);
        if !blocks.is_empty()
            && part.counted.is_some_and(|counted| checksums.contradict(part.shard, &counted))
        {
            // The journal has what was acknowledged, so the flush goes on.
            resources.metrics.flow().verified(name.bucket, false, std::time::Duration::ZERO);
            tracing::error!(shard = %part.shard, bucket = %name.bucket.time(), "memory and journal have different events");
        }
        if !blocks.is_empty() {
            coverage.push((part.shard, blocks));
        }
    }
    let (encoded, sites) = writer.finish(GROUP_EVENTS)?;
    let table = encoded.to_segment(&ObjectPath::Raw(name).to_string());
    Ok(WrittenBucket { bytes: encoded.bytes, table, coverage, sites, site_ranges: encoded.site_ranges })
}

/// Adds the blocks of one shard to a table, in their order.
struct ShardSink<'a> {
    writer: &'a mut TableWriter,
    shards: ShardCount,
    bucket: BucketStart,
    /// Small blocks that the writer and the checksum still lack.
    joined: JoinedBlocks,
    blocks: Coverage,
    checksum: EventsChecksum,
}

impl ShardSink<'_> {
    fn write_joined(&mut self) {
        self.checksum += self.writer.push_joined(&mut self.joined);
    }
}

impl BlockSink for ShardSink<'_> {
    fn take_encoded(&mut self, id: BlockId, block: &v1::Block) -> bool {
        if self.joined.is_full() {
            self.write_joined();
        }
        let is_taken = self.joined.add(id, block, self.shards, self.bucket);
        if is_taken {
            self.blocks.insert(id.producer, id.seq);
        }
        is_taken
    }

    fn take_part(&mut self, id: BlockId, block: &DecodedBlock, part: BlockPart) -> Result<(), FlushError> {
        self.write_joined();
        self.checksum += self.writer.push_part(id, block, part);
        self.blocks.insert(id.producer, id.seq);
        Ok(())
    }
}
