//! The threads and memory that reads use.

use super::error::ReadError;
use crate::format::SegmentError;
use parking_lot::Mutex;
use std::sync::Arc;
use tidemark_model::data::allowance::{Allowance, MemoryMeter};
use tidemark_server::work::lanes::Lane;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Threads and memory for the reads of one query, so that it never waits behind those of another site. Clones share them.
#[derive(Clone, Debug)]
pub struct ReadBudget {
    lane: Lane,
    pub(super) allowance: Allowance,
    /// Bytes in flight, in KiB: requested, or held and not decoded yet.
    room: Arc<Semaphore>,
    room_kib: u32,
    /// Cold tables of a folder in flight. More would only wait for a core, each in new memory, whose pages cost as much as the scan.
    pub(super) folder_turns: Arc<Semaphore>,
    decoded: Arc<Mutex<MemoryMeter>>,
}

/// Room for fetched bytes, until it is dropped.
#[derive(Debug)]
pub(super) struct FetchRoom {
    _permit: Option<OwnedSemaphorePermit>,
    _memory: MemoryMeter,
}

impl ReadBudget {
    /// Returns a budget that has at most `room_bytes` in flight, or one larger fetch.
    pub fn new(lane: Lane, allowance: Allowance, room_bytes: u64) -> Self {
        let most = (Semaphore::MAX_PERMITS as u64).min(u64::from(u32::MAX));
        let room_kib = (room_bytes / 1024).clamp(1, most) as u32;
        let decoded = Arc::new(Mutex::new(allowance.meter()));
        let room = Arc::new(Semaphore::new(room_kib as usize));
        let folder_turns = Arc::new(Semaphore::new(2 * lane.cores().max(1)));
        Self { lane, allowance, room, room_kib, folder_turns, decoded }
    }

    /// Returns the same budget, with a reservation of its own for decoded rows.
    pub(super) fn for_new_rows(&self) -> Self {
        Self { decoded: Arc::new(Mutex::new(self.allowance.meter())), ..self.clone() }
    }

    pub(super) async fn room_for(&self, bytes: u64) -> Result<FetchRoom, ReadError> {
        let kib = u32::try_from(bytes.div_ceil(1024)).unwrap_or(u32::MAX).clamp(1, self.room_kib);
        // The semaphore is never closed.
        let permit = Arc::clone(&self.room).acquire_many_owned(kib).await.ok();
        Ok(FetchRoom { _permit: permit, _memory: self.allowance.reserve(bytes as usize)? })
    }

    /// Runs CPU work on the blocking pool.
    pub(super) async fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, SegmentError> + Send + 'static,
    ) -> Result<T, ReadError> {
        Ok(self.lane.run(work).await?)
    }

    /// Like [`work`](Self::work), and keeps the result reserved. Returns it with its size.
    pub(super) async fn decode<T: Send + 'static>(
        &self,
        size: fn(&T) -> usize,
        decode: impl FnOnce() -> Result<T, SegmentError> + Send + 'static,
    ) -> Result<(T, usize), ReadError> {
        let decoded = Arc::clone(&self.decoded);
        let work = move || -> Result<_, ReadError> {
            let rows = decode()?;
            let bytes = size(&rows);
            let mut decoded = decoded.lock();
            // Rows of a stopped query can be incomplete, and must not reach the cache.
            decoded.allowance().check()?;
            decoded.add(bytes)?;
            Ok((rows, bytes))
        };
        self.lane.run(work).await
    }
}
