//! Gathers the blocks of one batch for one write, as a plug of Linux's block layer does.
//!
//! The shards of a batch append their blocks one after another. A writer that woke for the first block would sync several times.

use crate::error::Full;
use crate::inner::JournalInner;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Blocks that are appended with a plug do not wake the writer. Dropping the last clone does, so it must not be held during a wait.
///
/// A plug delays no other blocks: if one of these wakes the writer, it writes all that are queued.
#[derive(Clone)]
pub struct Plug(Arc<PluggedBatch>);

struct PluggedBatch {
    inner: Arc<JournalInner>,
    is_disk_checked: AtomicBool,
}

impl Plug {
    pub(crate) fn new(inner: Arc<JournalInner>) -> Self {
        Self(Arc::new(PluggedBatch { inner, is_disk_checked: AtomicBool::new(false) }))
    }

    /// Checks that the disk works. Stalls and free space need the clock, so the first block that passes checks them for the whole batch.
    pub(crate) fn check_disk(&self) -> Result<(), Full> {
        let PluggedBatch { inner, is_disk_checked } = &*self.0;
        if is_disk_checked.load(Ordering::Acquire) {
            return inner.check_health();
        }
        inner.check_disk()?;
        inner.refresh_budget();
        is_disk_checked.store(true, Ordering::Release);
        Ok(())
    }
}

impl Drop for PluggedBatch {
    fn drop(&mut self) {
        self.inner.queue.submit(self.inner.disk.now());
    }
}

impl fmt::Debug for Plug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Plug")
    }
}
