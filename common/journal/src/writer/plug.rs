//! Gathers the blocks of one batch for one write, as a plug of Linux's block layer does.
//!
//! The shards of a batch append their blocks one after another. A writer that woke for the first block would sync several times.

use crate::inner::JournalInner;
use std::fmt;
use std::sync::Arc;

/// Blocks that are appended with a plug do not wake the writer. Dropping the last clone does, so it must not be held during a wait.
///
/// A plug delays no other blocks: if one of these wakes the writer, it writes all that are queued.
#[derive(Clone)]
pub struct Plug {
    _wakes_writer: Arc<WakeOnDrop>,
}

struct WakeOnDrop(Arc<JournalInner>);

impl Plug {
    pub(crate) fn new(inner: Arc<JournalInner>) -> Self {
        Self { _wakes_writer: Arc::new(WakeOnDrop(inner)) }
    }
}

impl Drop for WakeOnDrop {
    fn drop(&mut self) {
        self.0.queue.submit(self.0.disk.now());
    }
}

impl fmt::Debug for Plug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Plug")
    }
}
