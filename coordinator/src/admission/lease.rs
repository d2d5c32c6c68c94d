//! Reserved memory of one piece of data.

use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tidemark_model::query::partial::ASK_FOR_LESS;
use tidemark_server::work::budget::{OverBudget, Reservation};

/// Reason that a reader gets no memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MemoryError {
    /// Retry a moment later.
    #[error(
        "other answers are using the memory that this caller may have (memory_budget): retry in a moment"
    )]
    Busy,
    /// Ask for less, or raise the budget.
    #[error(
        "the query needs more than its {limit_bytes} bytes of the coordinator's memory_budget: {ASK_FOR_LESS}"
    )]
    TooLarge {
        /// Most memory that a query of this caller may have.
        limit_bytes: u64,
    },
}

/// Part of a job's reservation, released when dropped. It may outlive the job. All leases of a job share one reservation, so that a job
/// that can never fit is told from one that has to wait.
#[derive(Debug)]
pub(crate) struct Lease {
    reservation: Arc<Reservation>,
    bytes: AtomicUsize,
}

impl Lease {
    pub(super) fn empty(reservation: &Arc<Reservation>) -> Self {
        Self { reservation: Arc::clone(reservation), bytes: AtomicUsize::new(0) }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn grow(&self, bytes: usize) -> Result<(), MemoryError> {
        if bytes == 0 {
            return Ok(());
        }
        self.reservation.grow(bytes as u64).map_err(|over| match over {
            OverBudget::Busy => MemoryError::Busy,
            OverBudget::TooLarge { limit, .. } => MemoryError::TooLarge { limit_bytes: limit },
        })?;
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    /// Grows to at least `bytes`.
    pub(crate) fn grow_to(&self, bytes: usize) -> Result<(), MemoryError> {
        self.grow(bytes.saturating_sub(self.bytes()))
    }

    /// Shrinks to at most `bytes`.
    pub(crate) fn shrink_to(&self, bytes: usize) {
        let before = self.bytes.fetch_min(bytes, Ordering::Relaxed);
        if before > bytes {
            self.reservation.shrink((before - bytes) as u64);
        }
    }

    /// Takes over another lease of the same job.
    pub(crate) fn absorb(&self, other: &Self) {
        debug_assert!(Arc::ptr_eq(&self.reservation, &other.reservation));
        self.bytes.fetch_add(other.bytes.swap(0, Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Moves all memory to a new lease.
    pub(crate) fn take(&self) -> Self {
        let taken = Self::empty(&self.reservation);
        taken.absorb(self);
        taken
    }

    /// Returns bytes that keep the lease until their last slice is dropped. A server drops the body of a reply before it has sent the data,
    /// so the body cannot keep it.
    pub(crate) fn attach(self, data: Bytes) -> Bytes {
        self.shrink_to(data.len());
        Bytes::from_owner(LeasedBytes { data, _lease: self })
    }

    /// Attaches the lease to a rendered reply, which may exceed its estimate.
    pub(crate) fn fit(self, data: impl Into<Bytes>) -> Result<Bytes, MemoryError> {
        let data = data.into();
        self.grow_to(data.len())?;
        Ok(self.attach(data))
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

struct LeasedBytes {
    data: Bytes,
    _lease: Lease,
}

impl AsRef<[u8]> for LeasedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}
