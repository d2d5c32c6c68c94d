//! Encrypted requests on disk.
//!
//! A copy of the journal's files is unreadable without the file `key`. A new key is drawn at each start with an empty journal, so that remains of
//! deleted files on the disk cannot be read either.

use super::request::StoredRequest;
use crate::event::visitor::RandomSource;
use chacha20poly1305::aead::Aead as _;
use chacha20poly1305::{KeyInit as _, XChaCha20Poly1305, XNonce};
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tidemark_journal::{Entry, Journal, JournalConfig, SyncPolicy};
use tidemark_model::data::blocks::block::{BlockId, ProducerId};
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::{BUCKET_SECONDS, BucketStart, EventTime};
use tidemark_proto::v1;
use tokio::sync::oneshot;

/// Disk space.
const LIMIT_BYTES: u64 = 256 << 20;
/// A file is deleted once all its requests are delivered. After a crash, those of the remaining files are sent again.
const FILE_BYTES: u64 = 64 << 10;
/// Time after which a request survives a power failure. A crash of the process costs none.
const SYNC_EVERY: Duration = Duration::from_millis(100);
/// Products are shards of the journal.
const PRODUCTS: ShardCount = ShardCount::DEFAULT;
const NONCE_BYTES: usize = 24;
const KEY_BYTES: usize = 32;
const KEY_FILE: &str = "key";

pub(super) struct ForwardingSpool {
    journal: Journal,
    cipher: XChaCha20Poly1305,
    entropy: RandomSource,
    /// Identifies the requests of this start.
    run: ProducerId,
    next: AtomicU64,
}

pub(super) struct SpoolEntry {
    entry: Entry,
    pub(super) stored_at: EventTime,
    request: Option<StoredRequest>,
}

impl SpoolEntry {
    /// Returns the request, unless it is unreadable.
    pub(super) fn request(&self) -> Option<StoredRequest> {
        self.request.clone()
    }
}

impl ForwardingSpool {
    /// Opens the folder, or creates it. Blocks the thread.
    pub(super) fn open(folder: &Path, entropy: RandomSource) -> Result<Self, String> {
        let config = JournalConfig {
            sync: SyncPolicy::Interval(SYNC_EVERY),
            limit_bytes: Some(LIMIT_BYTES),
            segment_bytes: FILE_BYTES,
            ..JournalConfig::new(folder.join("requests"))
        };
        let (journal, _) = Journal::open(config, PRODUCTS).map_err(|error| error.to_string())?;
        let is_empty = journal.usage().blocks == 0;
        let file = folder.join(KEY_FILE);
        let stored_key = fs::read(&file).ok().and_then(|key| <[u8; KEY_BYTES]>::try_from(key).ok());
        let key = match stored_key.filter(|_| !is_empty) {
            Some(key) => key,
            None => draw_key(&file, &entropy)
                .map_err(|error| format!("cannot write {}: {error}", file.display()))?,
        };
        let mut run = [0; 16];
        entropy(&mut run).map_err(|error| format!("cannot get random numbers: {error}"))?;
        let run = ProducerId::from_u128(u128::from_be_bytes(run));
        Ok(Self {
            journal,
            cipher: XChaCha20Poly1305::new(&key.into()),
            entropy,
            run,
            next: AtomicU64::new(0),
        })
    }

    /// Stores a request. Returns when the operating system has it.
    pub(super) async fn append(&self, product: u32, request: &[u8], now: EventTime) -> Result<(), String> {
        let mut nonce = [0; NONCE_BYTES];
        (self.entropy)(&mut nonce).map_err(|error| error.to_string())?;
        let sealed = self.cipher.encrypt(&XNonce::from(nonce), request).map_err(|error| error.to_string())?;
        let shard = PRODUCTS.shard(product).ok_or("there is no such product")?;
        let id = BlockId { producer: self.run, shard, seq: self.next.fetch_add(1, Ordering::Relaxed) };
        let block = v1::Block {
            producer: id.producer.to_wire(),
            shard: product,
            seq: id.seq,
            sealed_at_ms: now.as_unix_ms(),
            columns: [&nonce[..], &sealed].concat().into(),
            ..v1::Block::default()
        };
        let (done, stored) = oneshot::channel();
        // Sending fails if the request was cancelled.
        self.journal.append(
            id,
            vec![bucket_of(id.seq)],
            block,
            Box::new(move |outcome| _ = done.send(outcome)),
        );
        match stored.await {
            Ok(outcome) => outcome.map_err(|error| error.to_string()),
            Err(_) => Err("the spool is closed".to_owned()),
        }
    }

    /// Reads the oldest requests of a product, after `skipped` ones. Blocks the thread.
    pub(super) fn read(&self, product: u32, skipped: usize, most: usize) -> Vec<SpoolEntry> {
        let Some(shard) = PRODUCTS.shard(product) else { return Vec::new() };
        let entries = self.journal.blocks(shard).into_iter().skip(skipped).take(most);
        entries.map(|entry| self.open_entry(entry)).collect()
    }

    fn open_entry(&self, entry: Entry) -> SpoolEntry {
        let block = self.journal.read(&entry).ok();
        let stored_at = block.as_ref().map_or(0, |block| block.sealed_at_ms);
        let open = |block: v1::Block| {
            let (nonce, sealed) = block.columns.split_first_chunk::<NONCE_BYTES>()?;
            StoredRequest::decode(&self.cipher.decrypt(&XNonce::from(*nonce), sealed).ok()?)
        };
        SpoolEntry { entry, stored_at: EventTime::from_unix_ms(stored_at), request: block.and_then(open) }
    }

    pub(super) fn remove(&self, SpoolEntry { entry, .. }: &SpoolEntry) {
        let mut delivered = Coverage::default();
        delivered.insert(entry.id.producer, entry.id.seq);
        self.journal.trim(entry.id.shard, bucket_of(entry.id.seq), &delivered);
    }
}

/// Returns the bucket under which the journal has a request. Neighbours share one, so that each is found soon.
fn bucket_of(seq: u64) -> BucketStart {
    let number = seq / 64 % u64::from(u32::MAX / BUCKET_SECONDS);
    BucketStart::containing(EventTime::from_unix_ms(number as i64 * i64::from(BUCKET_SECONDS) * 1000))
}

/// Replaces the key. Only the file's owner may read it.
fn draw_key(file: &Path, entropy: &RandomSource) -> std::io::Result<[u8; KEY_BYTES]> {
    let mut key = [0; KEY_BYTES];
    entropy(&mut key)?;
    if file.exists() {
        fs::remove_file(file)?;
    }
    let mut out = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(file)?;
    out.write_all(&key)?;
    out.sync_all()?;
    Ok(key)
}
