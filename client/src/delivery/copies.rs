//! Copies of acknowledged blocks for the other regions.
//!
//! Copies never make a caller wait. A dropped copy is no loss: regions also pull from each other what they lack.

use crate::config::{ProducerConfig, SpoolConfig};
use crate::delivery::delivery_task::{Command, DeliveryHandle};
use crate::delivery::delivery_tracker::ProducerLoad;
use crate::error::SpoolError;
use crate::spool::sequence_file::SequenceFile;
use crate::spool::{OpenedSpool, Spool};
use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_proto::v1;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

/// Factor on the limits of blocks in memory and in flight. A distant region takes longer to acknowledge them.
const DISTANCE_FACTOR: usize = 16;
/// Shortest time after which a copy is written to disk. Another region has the block already.
const SPOOL_AFTER: Duration = Duration::from_secs(2);
/// Largest number of copies in a spool. Each takes a few hundred bytes of memory.
const MAX_SPOOLED_BLOCKS: u64 = 500_000;
/// Longest time for which a closing producer waits for the acknowledgements of copies.
const CLOSE_WITHIN: Duration = Duration::from_secs(2);

/// Copies for other regions, in events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopyTotals {
    /// Copies that wait on disk.
    pub spooled: u64,
    /// Copies that were dropped because memory and spool were full.
    pub dropped: u64,
}

/// Returns the settings for the copies to a region.
pub(crate) fn config_of(config: &ProducerConfig, region: usize) -> ProducerConfig {
    let spool = config.spool.as_ref().map(|spool| SpoolConfig {
        dir: spool.dir.join("copies").join(region.to_string()),
        spool_after: spool.spool_after.max(SPOOL_AFTER),
        window: spool.window.saturating_mul(DISTANCE_FACTOR),
        ..*spool
    });
    ProducerConfig {
        max_in_flight: config.max_in_flight.saturating_mul(DISTANCE_FACTOR),
        max_in_flight_per_node: config.max_in_flight_per_node.saturating_mul(DISTANCE_FACTOR),
        spool,
        ..config.clone()
    }
}

fn remove(dir: &Path) -> Result<(), SpoolError> {
    match fs::remove_dir_all(dir) {
        Err(source) if source.kind() != ErrorKind::NotFound => {
            Err(SpoolError::Io { act: "delete", path: dir.to_owned(), source })
        }
        _ => Ok(()),
    }
}

/// Opens the spools of copies for this number of regions, and deletes those of further ones. Blocks the thread.
pub(crate) fn open_spools(
    config: &ProducerConfig,
    regions: usize,
    id: ProducerId,
    shards: ShardCount,
) -> Result<Vec<OpenedSpool>, SpoolError> {
    let spools = (0..).map_while(|region| config_of(config, region).spool);
    for unused in spools.clone().skip(regions).take_while(|spool| spool.dir.exists()) {
        remove(&unused.dir)?;
    }
    let open = |spool: SpoolConfig| {
        // Acknowledgements of another producer's blocks would be ignored.
        if SequenceFile::read(&spool.dir)?.is_some_and(|sequence| sequence.producer != id) {
            remove(&spool.dir)?;
        }
        Spool::open(&spool, id, shards)
    };
    spools.take(regions).map(open).collect()
}

/// Reads the totals of all regions.
#[derive(Clone, Debug, Default)]
pub(crate) struct CopyCounters {
    loads: Vec<Arc<watch::Sender<ProducerLoad>>>,
    dropped: Arc<AtomicU64>,
}

impl CopyCounters {
    pub(crate) fn totals(&self) -> CopyTotals {
        let spooled = self.loads.iter().map(|load| load.borrow().spooled_events).sum();
        CopyTotals { spooled, dropped: self.dropped.load(Ordering::Relaxed) }
    }
}

/// Delivery tasks of copies, by region. Empty without other regions.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    tasks: Vec<DeliveryHandle>,
    max_blocks: usize,
    max_bytes: usize,
    next_batch: u64,
    dropped: Arc<AtomicU64>,
}

impl Copies {
    /// Adds the task of the next region. `config` is that of its copies.
    pub(crate) fn add(&mut self, config: &ProducerConfig, mut task: DeliveryHandle) {
        // Outcomes of copies concern no caller.
        task.notices.close();
        self.max_blocks = config.max_in_flight;
        self.max_bytes = config.buffer_bytes;
        self.next_batch = self.next_batch.max(task.recovery.blocks);
        self.tasks.push(task);
    }

    pub(crate) fn counters(&self) -> CopyCounters {
        CopyCounters {
            loads: self.tasks.iter().map(|task| Arc::clone(&task.load)).collect(),
            dropped: Arc::clone(&self.dropped),
        }
    }

    /// Passes blocks to the task of a region, or drops them if it has no room.
    pub(crate) fn send(&mut self, region: usize, blocks: Vec<v1::Block>) {
        let task = &self.tasks[region];
        let load = *task.load.borrow();
        if load.blocks >= self.max_blocks
            || load.bytes >= self.max_bytes
            || load.spooled_blocks >= MAX_SPOOLED_BLOCKS
        {
            task.signals.room_wanted.notify_one();
            self.dropped
                .fetch_add(blocks.iter().map(|block| u64::from(block.event_count)).sum(), Ordering::Relaxed);
            return;
        }
        task.load.send_modify(|load| {
            load.blocks += blocks.len();
            load.bytes += blocks.iter().map(|block| block.columns.len()).sum::<usize>();
        });
        // This can only fail if the runtime ends at this moment.
        _ = task.commands.send(Command::Copy { batch: self.next_batch, blocks });
        self.next_batch += 1;
    }

    /// Waits for the last acknowledgements, and leaves the other copies in their spools.
    pub(crate) async fn close(&mut self, deadline: Instant) {
        let deadline = deadline.min(Instant::now() + CLOSE_WITHIN);
        for task in &self.tasks {
            let (done, closed) = oneshot::channel();
            if task.commands.send(Command::Close { deadline, done }).is_ok() {
                _ = closed.await;
            }
        }
    }
}
