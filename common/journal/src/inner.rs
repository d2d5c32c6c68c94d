//! State that a journal's handles share with its writer.

use crate::config::JournalConfig;
use crate::disk::disk_budget::DiskBudget;
use crate::disk::health::DiskHealth;
use crate::disk::{Disk, FileNumber, file_name, file_path};
use crate::error::Full;
use crate::index::Index;
use crate::writer::queue::Queue;
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tidemark_model::data::blocks::sharding::ShardCount;

/// Time without a finished write after which the disk counts as stalled. Blocks are refused from then on, before they are counted.
const STALLED_AFTER: Duration = Duration::from_secs(3);

pub(crate) struct JournalInner {
    pub(crate) config: JournalConfig,
    pub(crate) shards: ShardCount,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) budget: DiskBudget,
    pub(crate) health: DiskHealth,
    pub(crate) queue: Queue,
    /// Number of blocks written since the journal was opened.
    pub(crate) kept: AtomicU64,
    index: Mutex<Index>,
}

impl JournalInner {
    pub(crate) fn new(
        config: JournalConfig,
        shards: ShardCount,
        disk: Arc<dyn Disk>,
        budget: DiskBudget,
        index: Index,
    ) -> Self {
        Self {
            config,
            shards,
            disk,
            budget,
            health: DiskHealth::default(),
            queue: Queue::default(),
            kept: AtomicU64::new(0),
            index: Mutex::new(index),
        }
    }

    /// Locks the index. If the queue is locked too, it must be locked first. The index is never locked during I/O.
    pub(crate) fn index(&self) -> MutexGuard<'_, Index> {
        self.index.lock()
    }

    /// Checks that writes succeed, and that the last one has returned.
    pub(crate) fn check_disk(&self) -> Result<(), Full> {
        self.check_health()?;
        let waited = self.queue.lock().stalled_for(self.disk.now());
        if waited >= STALLED_AFTER { Err(Full::Stalled { waited }) } else { Ok(()) }
    }

    pub(crate) fn check_health(&self) -> Result<(), Full> {
        self.health.failure().map_or(Ok(()), |why| Err(Full::Failing { why }))
    }

    pub(crate) fn refresh_budget(&self) {
        let queued = self.queue.lock().queued_bytes();
        self.budget.refresh(queued);
    }

    /// Deletes files that are no longer in the index. Only the writer calls this.
    pub(crate) fn remove_files(&self, files: impl IntoIterator<Item = FileNumber>) {
        for number in files {
            if let Err(error) = self.disk.remove(&file_path(&self.config.dir, number)) {
                // Opening the journal tries again.
                tracing::warn!(%error, file = file_name(number), "cannot delete an empty journal file");
            }
            self.budget.expire();
        }
    }
}
