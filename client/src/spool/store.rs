//! Writes and removals of spooled blocks, with few system calls.
//!
//! Invariant: only the removal of a delivered block is ever delayed. After a crash the blocks of its file are sent again, and count once.

use super::bucket;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tidemark_journal::{AppendError, Journal, Plug};
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_proto::v1;

/// Time for which a delivered block keeps its file. Longer creates fewer files; shorter sends fewer blocks again after a crash.
const LINGER: Duration = Duration::from_millis(250);

pub(super) struct BlockStore {
    pub(super) journal: Journal,
    /// True if a delivered block lingers. The journal deletes a file without live blocks, so a spool that writes every batch would
    /// otherwise create, sync and delete a file for each.
    keeps_file: bool,
    lingering: Mutex<Option<BlockId>>,
    plug: Mutex<Weak<Plug>>,
}

impl BlockStore {
    pub(super) fn new(journal: Journal, keeps_file: bool) -> Arc<Self> {
        Arc::new(Self { journal, keeps_file, lingering: Mutex::default(), plug: Mutex::default() })
    }

    /// Queues a block. The blocks that a task appends before it yields share one write and one sync.
    pub(super) fn append(
        &self,
        id: BlockId,
        block: v1::Block,
        done: impl FnOnce(Result<(), AppendError>) + Send + 'static,
    ) {
        let buckets = vec![bucket(id.seq)];
        let plug = self.plug();
        match self.journal.reserve(&plug, id, &block) {
            Ok(space) => self.journal.append_reserved(&plug, space, id, buckets, block, Box::new(done)),
            // A reservation overestimates the size, so the block may still fit.
            Err(_) => self.journal.append(id, buckets, block, Box::new(done)),
        }
    }

    fn plug(&self) -> Arc<Plug> {
        let mut current = lock(&self.plug);
        current.upgrade().unwrap_or_else(|| {
            let plug = Arc::new(self.journal.plug());
            *current = Arc::downgrade(&plug);
            let held = Arc::clone(&plug);
            tokio::spawn(async move { drop(held) });
            plug
        })
    }

    /// Removes a delivered block, at once or after [`LINGER`].
    pub(super) fn remove(self: &Arc<Self>, id: BlockId) {
        let mut lingering = lock(&self.lingering);
        if !self.keeps_file || lingering.is_some() {
            return self.trim(id);
        }
        *lingering = Some(id);
        // The timer must not keep the folder locked.
        let store = Arc::downgrade(self);
        tokio::spawn(async move {
            tokio::time::sleep(LINGER).await;
            if let Some(store) = store.upgrade() {
                store.remove_lingering();
            }
        });
    }

    pub(super) fn remove_lingering(&self) {
        if let Some(id) = lock(&self.lingering).take() {
            self.trim(id);
        }
    }

    fn trim(&self, id: BlockId) {
        let mut covered = Coverage::default();
        covered.insert(id.producer, id.seq);
        self.journal.trim(id.shard, bucket(id.seq), &covered);
    }
}

impl Drop for BlockStore {
    fn drop(&mut self) {
        self.remove_lingering();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::SpoolConfig;
    use crate::delivery::block::BlockKey;
    use crate::spool::{FILES, MIN_FILE_BYTES, OpenedSpool, Spool};
    use std::path::Path;
    use tidemark_model::data::blocks::block::ProducerId;
    use tidemark_model::data::blocks::sharding::ShardCount;

    fn open(dir: &Path, limit_bytes: u64) -> OpenedSpool {
        let config = SpoolConfig { spool_after: Duration::ZERO, limit_bytes, ..SpoolConfig::new(dir) };
        Spool::open(&config, ProducerId::from_wire(&[7; 16]).unwrap(), ShardCount::new(1).unwrap()).unwrap()
    }

    /// Writes and removes a block. Returns the number of live blocks.
    async fn deliver(spool: &Spool, seq: u64) -> usize {
        let (done, written) = tokio::sync::oneshot::channel();
        let block = v1::Block { producer: spool.producer.to_wire(), seq, ..v1::Block::default() };
        spool.append(block, move |result| done.send(result).unwrap());
        written.await.unwrap().unwrap();
        spool.remove(BlockKey { batch: seq, shard: 0, seq });
        spool.store.journal.usage().blocks
    }

    #[tokio::test(start_paused = true)]
    async fn one_delivered_block_lingers_until_its_time_or_the_end() {
        let dir = tempfile::tempdir().unwrap();
        let spool = open(dir.path(), FILES * MIN_FILE_BYTES).spool;
        assert_eq!([deliver(&spool, 0).await, deliver(&spool, 1).await], [1, 1]);
        tokio::time::sleep(2 * LINGER).await;
        assert_eq!(spool.store.journal.usage().blocks, 0);
        assert_eq!(deliver(&spool, 2).await, 1);
        spool.close();
        assert_eq!(open(dir.path(), FILES * MIN_FILE_BYTES).recovery.blocks, 0);
    }

    #[tokio::test]
    async fn a_small_spool_has_no_room_for_a_lingering_block() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(deliver(&open(dir.path(), FILES * MIN_FILE_BYTES - 1).spool, 0).await, 0);
    }
}
