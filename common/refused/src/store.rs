//! Files with copies of refused events.
//!
//! The files are a journal of their own, whose blocks have an encoded `KeepRefusedRequest` in place of columns. So damage loses only the
//! records that it touches. Nothing waits for a sync: a loss of power may lose the copies of some seconds.

use crate::search::Search;
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tidemark_journal::{AppendError, Entry, Journal, JournalConfig, OpenError, SyncPolicy};
use tidemark_model::data::blocks::block::{BlockId, ProducerId};
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;

const SYNC_EVERY: Duration = Duration::from_secs(5);
/// Space that stays free on the disk. The journal of counted events needs it more.
const MIN_FREE_BYTES: u64 = 256 << 20;
/// Size of the copies in a record. A search reads one record at a time.
const RECORD_BYTES: usize = 256 << 10;
/// Number of files. The oldest one is deleted when the space is used up.
const FILES: u64 = 16;

const PRODUCER: ProducerId = ProducerId::from_u128(1);

/// Limits of the files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreConfig {
    /// Space in bytes. 0: no copies. The oldest ones are deleted when it is used up.
    pub space_bytes: u64,
    /// Time after which copies are deleted.
    pub keep: Duration,
}

/// Failure to write copies. They are lost.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StoreError {
    /// Check the folder and its disk. The next write tries again.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// Report this error.
    #[error("the files have no shard")]
    NoShard,
}

/// Copies of refused events in a folder, which is created for the first one.
pub(crate) struct RefusedStore {
    folder: PathBuf,
    config: StoreConfig,
    open: Mutex<Option<OpenStore>>,
}

#[derive(Clone)]
struct OpenStore {
    journal: Journal,
    shard: ShardId,
    next_seq: u64,
}

impl RefusedStore {
    pub(crate) fn new(data: &Path, config: StoreConfig) -> Self {
        Self { folder: data.join("refused"), config, open: Mutex::default() }
    }

    /// Writes copies. `failed` is called for each record that cannot be written.
    pub(crate) fn append(
        &self,
        request: v1::KeepRefusedRequest,
        now: EventTime,
        failed: &Arc<dyn Fn(&AppendError) + Send + Sync>,
    ) -> Result<(), StoreError> {
        let bucket = BucketStart::containing(now);
        for record in records(request, (self.config.space_bytes / FILES) as usize) {
            let Some(store) = self.opened(true, 1)? else { return Ok(()) };
            let block = v1::Block {
                producer: PRODUCER.to_wire(),
                shard: store.shard.get(),
                seq: store.next_seq,
                sealed_at_ms: now.as_unix_ms(),
                event_count: record.events.len() as u32,
                columns: record.encode_to_vec().into(),
            };
            store.make_room(block.encoded_len() as u64, self.config.space_bytes);
            let id = BlockId { producer: PRODUCER, shard: store.shard, seq: store.next_seq };
            let failed = Arc::clone(failed);
            let done = move |outcome: Result<(), AppendError>| {
                if let Err(error) = outcome {
                    failed(&error);
                }
            };
            store.journal.append(id, vec![bucket], block, Box::new(done));
        }
        Ok(())
    }

    pub(crate) fn list(&self, request: &v1::ListRefusedRequest) -> Result<v1::ListRefusedReply, StoreError> {
        let mut search = Search::new(request);
        if let Some(store) = self.opened(false, 0)? {
            let since = BucketStart::containing(EventTime::from_unix_ms(request.since_ms));
            let buckets = store.journal.buckets().into_iter().rev().map(|(bucket, ..)| bucket);
            let entries = buckets
                // Clocks of members differ a little.
                .take_while(|bucket| bucket.next() >= since)
                .flat_map(|bucket| store.journal.blocks_of(store.shard, bucket).into_iter().rev());
            for entry in entries {
                // A record that was damaged or deleted meanwhile is missing.
                let Ok(block) = store.journal.read(&entry) else { continue };
                let Ok(record) = v1::KeepRefusedRequest::decode(block.columns) else { continue };
                if !search.add(record) {
                    break;
                }
            }
        }
        Ok(search.finish())
    }

    /// Deletes copies that are older than the configured time.
    pub(crate) fn expire(&self, now: EventTime) -> Result<(), StoreError> {
        let Some(store) = self.opened(false, 0)? else { return Ok(()) };
        let oldest = now.minus(self.config.keep);
        for (bucket, ..) in store.journal.buckets() {
            if bucket.end() > oldest {
                break;
            }
            store.forget(bucket, &store.journal.blocks_of(store.shard, bucket));
        }
        Ok(())
    }

    /// Writes what is queued, and unlocks the folder.
    pub(crate) fn close(&self) {
        if let Some(store) = self.open.lock().take() {
            store.journal.close();
        }
    }

    /// Returns the open files, and reserves numbers for `records`. Returns `None` if there are no files and none are to be created.
    fn opened(&self, is_writing: bool, records: u64) -> Result<Option<OpenStore>, StoreError> {
        let mut open = self.open.lock();
        if open.is_none() {
            if !is_writing && !self.folder.is_dir() {
                return Ok(None);
            }
            *open = Some(self.open_files()?);
        }
        Ok(open.as_mut().map(|open| {
            let store = open.clone();
            open.next_seq += records;
            store
        }))
    }

    fn open_files(&self) -> Result<OpenStore, StoreError> {
        let shards = ShardCount::new(1).ok_or(StoreError::NoShard)?;
        let shard = shards.shard(0).ok_or(StoreError::NoShard)?;
        let config = JournalConfig {
            sync: SyncPolicy::Interval(SYNC_EVERY),
            segment_bytes: (self.config.space_bytes / FILES).max(1),
            // Copies that are being written are not counted when room is made.
            limit_bytes: Some(self.config.space_bytes + self.config.space_bytes / 8),
            min_free_bytes: MIN_FREE_BYTES,
            ..JournalConfig::new(&self.folder)
        };
        let (journal, _) = Journal::open(config, shards)?;
        let last = journal.blocks(shard).into_iter().map(|entry| entry.id.seq).max();
        Ok(OpenStore { journal, shard, next_seq: last.map_or(1, |last| last + 1) })
    }
}

impl OpenStore {
    /// Deletes the oldest files until a record fits.
    fn make_room(&self, bytes: u64, space_bytes: u64) {
        loop {
            let usage = self.journal.usage();
            if usage.disk_bytes + usage.queued_bytes + bytes <= space_bytes {
                return;
            }
            let entries = self.journal.blocks(self.shard);
            let Some(oldest) = entries.first().map(|entry| entry.place().0) else { return };
            let mut by_bucket: BTreeMap<BucketStart, Vec<Entry>> = BTreeMap::new();
            for entry in entries.into_iter().take_while(|entry| entry.place().0 == oldest) {
                let buckets = self.journal.buckets_of(&entry);
                for bucket in buckets {
                    by_bucket.entry(bucket).or_default().push(entry);
                }
            }
            for (&bucket, entries) in &by_bucket {
                self.forget(bucket, entries);
            }
        }
    }

    fn forget(&self, bucket: BucketStart, entries: &[Entry]) {
        let mut covered = Coverage::default();
        for entry in entries {
            covered.insert(entry.id.producer, entry.id.seq);
        }
        self.journal.trim(self.shard, bucket, &covered);
    }
}

fn records(request: v1::KeepRefusedRequest, most_bytes: usize) -> Vec<v1::KeepRefusedRequest> {
    let most_bytes = most_bytes.min(RECORD_BYTES);
    let v1::KeepRefusedRequest { events, left_out, counted } = request;
    let mut records = vec![v1::KeepRefusedRequest { left_out, counted, events: Vec::new() }];
    let mut bytes = 0;
    for event in events {
        bytes += event.encoded_len();
        match records.last_mut().filter(|record| record.events.is_empty() || bytes <= most_bytes) {
            Some(record) => record.events.push(event),
            None => {
                bytes = event.encoded_len();
                records.push(v1::KeepRefusedRequest {
                    events: vec![event],
                    ..v1::KeepRefusedRequest::default()
                });
            }
        }
    }
    records
}

#[cfg(test)]
mod tests;
