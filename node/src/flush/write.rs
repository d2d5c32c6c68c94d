//! Writes and uploads the table of a bucket.
//!
//! The events come from the journal: only that has their properties.

use super::block_reader::{BlockReader, BlockSink};
use super::checksums::FlushChecksums;
use super::commit::DraftCommit;
use super::rows_and_raw::write_rows_and_raw;
use super::uncommitted::UncommittedShard;
use super::{FlushError, Flusher};
use crate::shard::ShardResources;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_history::catalog::commit::listed_sites;
use tidemark_history::format::table::TableWriter;
use tidemark_history::legacy::commit_format::CommitFormat;
use tidemark_history::store::paths::{BucketSegment, ObjectPath};
use tidemark_model::data::block::{BlockId, DecodedBlock, JoinedBlocks, MAX_BLOCK_EVENTS};
use tidemark_model::data::checksum::EventsChecksum;
use tidemark_model::data::coverage::Coverage;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::sharding::{ShardCount, ShardId};
use tidemark_model::data::slice::BlockPart;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

/// Number of events from which a table ends, which bounds the memory of a flush. Further blocks go into the next commit.
pub(crate) const TABLE_EVENTS: usize = 1 << 19;
/// Largest number of events in a row group. A reader of one site fetches whole groups, and each group repeats dictionaries.
pub(crate) const GROUP_EVENTS: usize = 1 << 17;

/// Repeated events by shard and site.
pub(super) type Duplicates = Vec<(ShardId, BTreeMap<String, u64>)>;

/// Objects of a commit, and what the commit says about them.
pub(super) struct WrittenBucket {
    /// Paths with their bytes.
    pub(super) objects: Vec<(String, Bytes)>,
    pub(super) rollup: v1::Segment,
    pub(super) raw: v1::Segment,
    pub(super) coverage: Vec<(ShardId, Coverage)>,
    pub(super) sites: BTreeSet<String>,
    pub(super) site_ranges: Vec<v1::SiteRange>,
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
        let format = self.update_format();
        let schema = self.rollback.file_schema().await;
        let resources = Arc::clone(&self.resources);
        let checksums = checksums.clone();
        let mut reader = Arc::clone(&self.reader).lock_owned().await;
        let written = tidemark_server::work::run_on_own_thread(move || match format {
            CommitFormat::Table => {
                write_table(&resources, &schema, &mut reader, name, uncommitted, &checksums)
            }
            CommitFormat::RowsAndRaw => write_rows_and_raw(&resources, &mut reader, name, uncommitted),
        })
        .await?;
        let uploads = written.objects.iter().map(|(path, bytes)| self.history.put(path, bytes.clone()));
        futures::future::try_join_all(uploads).await?;
        let message = v1::Commit {
            bucket_start_s: bucket.as_unix_seconds(),
            shard_count: self.resources.rules.shards.get(),
            writer: self.id.to_string(),
            attempt,
            committed_at_ms: self.clock.now().as_unix_ms(),
            rollup: Some(written.rollup),
            raw: Some(written.raw),
            coverage: written.coverage.iter().map(|(shard, blocks)| blocks.to_shard_wire(*shard)).collect(),
            sites: listed_sites(written.sites),
            site_ranges: written.site_ranges,
        };
        Ok(DraftCommit { message, coverage: written.coverage })
    }
}

fn write_table(
    resources: &ShardResources,
    schema: &Arc<Schema>,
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
    let mut writer = TableWriter::of_flush(schema, rules.shards, (name.bucket, name.attempt), duplicates);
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
    Ok(WrittenBucket {
        objects: vec![(table.path.clone(), encoded.bytes)],
        rollup: table.clone(),
        raw: table,
        coverage,
        sites,
        site_ranges: encoded.site_ranges,
    })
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
