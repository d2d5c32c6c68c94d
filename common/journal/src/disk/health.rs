//! Health of the journal's disk, as its writes show it.

use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Health of a disk. The writer updates it; every caller reads it.
#[derive(Debug, Default)]
pub(crate) struct DiskHealth {
    is_failing: AtomicBool,
    error: Mutex<Option<Arc<str>>>,
}

impl DiskHealth {
    /// Notes a write that failed. Returns `true` if the one before had succeeded.
    pub(crate) fn failed(&self, error: &str) -> bool {
        *self.error.lock() = Some(error.into());
        !self.is_failing.swap(true, Ordering::SeqCst)
    }

    /// Notes a write that succeeded. Returns `true` if the one before had failed.
    pub(crate) fn succeeded(&self) -> bool {
        self.is_failing.load(Ordering::Relaxed) && self.is_failing.swap(false, Ordering::SeqCst)
    }

    /// The last error, while the disk fails.
    pub(crate) fn failure(&self) -> Option<Arc<str>> {
        if !self.is_failing() {
            return None;
        }
        self.error.lock().clone()
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.is_failing.load(Ordering::SeqCst)
    }
}
