//! Journal without a thread of its own (feature `test-util`). A simulation decides when it writes.
//!
//! No lock is held during a step, because a callback may use the journal. A step within a step does nothing.

use crate::inner::JournalInner;
use crate::writer::Writer;
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;

enum WriterSlot {
    Idle(Box<Writer>),
    /// A step is running.
    Working,
    /// The journal is closed or abandoned.
    Gone,
}

pub(crate) struct ManualWriter {
    inner: Arc<JournalInner>,
    slot: Mutex<WriterSlot>,
}

impl ManualWriter {
    pub(crate) fn new(inner: Arc<JournalInner>, writer: Writer) -> Self {
        Self { inner, slot: Mutex::new(WriterSlot::Idle(Box::new(writer))) }
    }

    /// Runs one round of the writer. Returns `true` if there may be another.
    pub(crate) fn step(&self) -> bool {
        let taken = {
            let mut slot = self.slot.lock();
            match std::mem::replace(&mut *slot, WriterSlot::Working) {
                WriterSlot::Idle(writer) => Some(writer),
                other => {
                    *slot = other;
                    None
                }
            }
        };
        let Some(mut writer) = taken else { return false };
        let was_last = writer.run_round(self.inner.queue.take(self.inner.disk.now()));
        let mut slot = self.slot.lock();
        // A callback may have dropped the last handle.
        let is_over = was_last || matches!(*slot, WriterSlot::Gone);
        let left =
            std::mem::replace(&mut *slot, if is_over { WriterSlot::Gone } else { WriterSlot::Idle(writer) });
        drop(slot);
        drop(left);
        !is_over
    }

    /// Drops the writer. That fails all open blocks and unlocks the folder.
    pub(crate) fn abandon(&self) {
        let left = std::mem::replace(&mut *self.slot.lock(), WriterSlot::Gone);
        drop(left);
    }
}

/// Drives the writer of a journal step by step. Dropping it without [`Journal::close`](crate::Journal::close) simulates a crash:
/// queued blocks are lost.
pub struct ManualDriver(Arc<ManualWriter>);

impl ManualDriver {
    pub(crate) fn new(writer: Arc<ManualWriter>) -> Self {
        Self(writer)
    }

    /// Runs one round of the writer without waiting. It writes the queued blocks, syncs them if that is the policy, and reports
    /// them. It also syncs blocks that were reported earlier if that is due, and closes a file without live blocks. Returns
    /// `false` once the journal is closed.
    pub fn step(&self) -> bool {
        self.0.step()
    }
}

impl fmt::Debug for ManualDriver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ManualDriver")
    }
}

impl Drop for ManualDriver {
    fn drop(&mut self) {
        self.0.abandon();
    }
}
