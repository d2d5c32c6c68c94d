//! Storage for undelivered blocks on disk.
//!
//! The spool is a folder with a journal of blocks and the file of sequence numbers.
//!
//! A folder cannot tell if it was copied or restored, so the numbers after its last one may be in use elsewhere. Each start therefore continues
//! at a random number. Spooled blocks keep theirs, and count once however many copies send them.

pub(crate) mod sequence_file;
mod store;

use crate::config::SpoolConfig;
use crate::delivery::block::BlockKey;
use crate::error::SpoolError;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use sequence_file::SequenceFile;
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use store::BlockStore;
use tidemark_journal::{AppendError, Damage, Entry, Full, Journal, JournalConfig};
use tidemark_model::data::blocks::block::{BlockId, ProducerId};
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::work;
use tokio::sync::mpsc;

/// The journal stores blocks by bucket. The real buckets do not matter here, so blocks with neighbouring sequence numbers share
/// one. That bounds the number of entries in which a block is searched.
const BLOCKS_PER_BUCKET: u64 = 64;
const BUCKETS: u64 = u32::MAX as u64 / tidemark_model::data::time::BUCKET_SECONDS as u64;
/// Number of files that share the limit, unless they would be too small or too large.
const FILES: u64 = 8;
const MIN_FILE_BYTES: u64 = 64 << 10;

/// Content of a spool when its producer started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SpoolRecovery {
    /// Number of blocks. They are sent again. Blocks that were acknowledged before still count only once.
    pub blocks: u64,
    /// Number of events in these blocks.
    pub events: u64,
    /// Damaged ranges, with the paths of their copies. The events in them are lost.
    pub damaged: Vec<Damage>,
}

#[derive(Clone)]
pub(crate) struct Spool {
    dir: PathBuf,
    store: Arc<BlockStore>,
    producer: ProducerId,
    shards: ShardCount,
}

pub(crate) struct OpenedSpool {
    pub(crate) spool: Spool,
    /// Id of the producer. An existing folder has its own.
    pub(crate) producer: ProducerId,
    /// First number of this run.
    pub(crate) next_seq: u64,
    /// Blocks with their number of events. Each one is a batch of its own.
    pub(crate) blocks: Vec<(BlockKey, u32)>,
    pub(crate) recovery: SpoolRecovery,
}

impl std::fmt::Debug for Spool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Spool").field("dir", &self.dir).finish_non_exhaustive()
    }
}

impl Spool {
    /// Returns the shard count of an existing spool.
    pub(crate) fn shards_of(config: &SpoolConfig) -> Result<Option<ShardCount>, SpoolError> {
        Ok(SequenceFile::read(&config.dir)?.map(|sequence| sequence.shards))
    }

    /// Opens the folder, or creates it for the producer `id`. Blocks the thread.
    pub(crate) fn open(
        config: &SpoolConfig,
        id: ProducerId,
        shards: ShardCount,
    ) -> Result<OpenedSpool, SpoolError> {
        let dir = config.dir.clone();
        fs::create_dir_all(&dir).map_err(|source| SpoolError::Io {
            act: "create the folder",
            path: dir.clone(),
            source,
        })?;
        let limit = config.limit_bytes;
        let journal = JournalConfig {
            sync: config.sync,
            limit_bytes: Some(limit),
            // The journal deletes a file once all its blocks are delivered. Small files free space in a small spool too.
            segment_bytes: (limit / FILES).clamp(MIN_FILE_BYTES, 16 << 20),
            ..JournalConfig::new(dir.join("blocks"))
        };
        let (journal, recovered) = Journal::open(journal, shards)?;
        // The journal has locked the folder, so no other process writes the file.
        let sequence = SequenceFile::read(&dir)?;
        let producer = sequence.map_or(id, |sequence| sequence.producer);
        let mut recovery = SpoolRecovery { damaged: recovered.damaged, ..SpoolRecovery::default() };
        let mut blocks = Vec::new();
        let mut entries: Vec<Entry> = shards.shards().flat_map(|shard| journal.blocks(shard)).collect();
        // Blocks are sent in the order in which they were written.
        entries.sort_unstable_by_key(Entry::place);
        for (entry, batch) in entries.into_iter().zip(0..) {
            if sequence.is_none() {
                return Err(SpoolError::NoSequence { dir });
            }
            if entry.id.producer != producer {
                return Err(SpoolError::Foreign { dir, found: entry.id.producer, ours: producer });
            }
            let events = journal.read(&entry).map_err(SpoolError::Read)?.event_count;
            recovery.blocks += 1;
            recovery.events += u64::from(events);
            blocks.push((BlockKey { batch, shard: entry.id.shard.get(), seq: entry.id.seq }, events));
        }
        let next_seq = sequence.map_or(0, |sequence| draw_first_number(id, sequence.last_run, &blocks));
        SequenceFile { producer, shards, last_run: next_seq }.write(&dir)?;
        let keeps_file = config.spool_after.is_zero() && limit >= FILES * MIN_FILE_BYTES;
        let spool = Self { dir, store: BlockStore::new(journal, keeps_file), producer, shards };
        Ok(OpenedSpool { spool, producer, next_seq, blocks, recovery })
    }

    /// Writes those of its producer's blocks that a closed spool lacks, whatever its limit.
    pub(crate) async fn add_missing(
        config: &SpoolConfig,
        mut blocks: Vec<v1::Block>,
    ) -> Result<(), SpoolError> {
        let Some(SequenceFile { producer, shards, .. }) = SequenceFile::read(&config.dir)? else {
            return Ok(());
        };
        let unlimited = SpoolConfig { limit_bytes: u64::MAX / 100, ..config.clone() };
        let OpenedSpool { spool, blocks: present, .. } =
            work::run(move || Self::open(&unlimited, producer, shards)).await?;
        let present: BTreeSet<(u32, u64)> = present.iter().map(|(key, _)| (key.shard, key.seq)).collect();
        blocks.retain(|block| {
            block.producer == producer.to_wire() && !present.contains(&(block.shard, block.seq))
        });
        let (written, mut outcomes) = mpsc::unbounded_channel();
        for block in blocks {
            let written = written.clone();
            spool.append(block, move |outcome| _ = written.send(outcome));
        }
        drop(written);
        let mut failure = None;
        while let Some(outcome) = outcomes.recv().await {
            failure = failure.or(outcome.err());
        }
        work::run(move || spool.close()).await;
        failure.map_or(Ok(()), |why| {
            Err(SpoolError::Io {
                act: "add blocks to",
                path: config.dir.clone(),
                source: std::io::Error::other(why),
            })
        })
    }

    /// Writes a block to disk. Calls `done` from another thread when the block is on disk or writing failed.
    pub(crate) fn append(&self, block: v1::Block, done: impl FnOnce(Result<(), String>) + Send + 'static) {
        let Some(shard) = self.shards.shard(block.shard) else {
            return done(Err(format!("invalid shard {}", block.shard)));
        };
        let id = BlockId { producer: self.producer, shard, seq: block.seq };
        self.store.append(id, block, move |outcome| done(outcome.map_err(|error| describe(&error))));
    }

    /// Reads a block. Blocks the thread.
    pub(crate) fn read(&self, key: BlockKey) -> Result<v1::Block, String> {
        let shard = self.shard(key).ok_or("invalid shard")?;
        let entries = self.store.journal.blocks_of(shard, bucket(key.seq));
        let entry =
            entries.iter().find(|entry| entry.id.seq == key.seq).ok_or("the block is not in the spool")?;
        self.store.journal.read(entry).map_err(|error| error.to_string())
    }

    pub(crate) fn remove(&self, key: BlockKey) {
        if let Some(shard) = self.shard(key) {
            self.store.remove(BlockId { producer: self.producer, shard, seq: key.seq });
        }
    }

    /// Returns true if the files take more space than the limit or the disk leaves.
    pub(crate) fn is_half_full(&self) -> bool {
        let usage = self.store.journal.usage();
        let below_limit = usage.limit_bytes.map(|limit| limit.saturating_sub(usage.disk_bytes));
        let on_disk = usage.free_bytes.map(|free| free.saturating_sub(usage.min_free_bytes));
        below_limit.into_iter().chain(on_disk).any(|room| room < usage.disk_bytes)
    }

    pub(crate) fn percent_of_limit(&self) -> u64 {
        let usage = self.store.journal.usage();
        usage.limit_bytes.map_or(0, |limit| usage.disk_bytes * 100 / limit.max(1))
    }

    /// Unlocks the folder. Blocks the thread.
    pub(crate) fn close(&self) {
        self.store.remove_lingering();
        self.store.journal.close();
    }

    fn shard(&self, key: BlockKey) -> Option<ShardId> {
        self.shards.shard(key.shard)
    }
}

/// Returns the first number of a run in a used folder. Two runs of a billion batches each overlap with a probability of 2^-31.
///
/// The content of the folder is mixed in for callers that give the same `id` at each start.
fn draw_first_number(id: ProducerId, last_run: u64, blocks: &[(BlockKey, u32)]) -> u64 {
    let last_spooled = blocks.last().map_or(0, |(key, _)| key.seq);
    let mut number = 0_u64;
    for part in [(id.as_u128() >> 64) as u64, id.as_u128() as u64, last_run, last_spooled] {
        number = StdRng::seed_from_u64(number ^ part).random();
    }
    // Other engines read the numbers of tables as signed ones.
    number >> 2
}

/// Describes the error of a journal in terms of a spool, which has other remedies.
fn describe(error: &AppendError) -> String {
    match error {
        AppendError::Full(Full::Limit { used_bytes, limit_bytes }) => {
            format!("the spool is full ({used_bytes} of {limit_bytes} bytes)")
        }
        AppendError::Full(Full::Disk { free_bytes, .. }) => {
            format!("the disk of the spool is full ({free_bytes} bytes are free)")
        }
        error => format!("cannot write to the spool: {error}"),
    }
}

fn bucket(seq: u64) -> BucketStart {
    let number = (seq / BLOCKS_PER_BUCKET % BUCKETS) as u32;
    let seconds = number.saturating_mul(tidemark_model::data::time::BUCKET_SECONDS);
    BucketStart::containing(tidemark_model::data::time::EventTime::from_unix_ms(i64::from(seconds) * 1000))
}
