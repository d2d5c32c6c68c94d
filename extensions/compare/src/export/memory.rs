//! Memory of the reader, which its caller grants before it is allocated.

use super::ExportError;

/// Memory of the parser, the decompressor, one table, and the listed problems. It is also the step in which more is requested.
const BUFFER_BYTES: usize = 1 << 20;

pub(super) struct Memory<'a> {
    granted_bytes: usize,
    /// Returns false if the reader may not have this many further bytes.
    reserve: &'a mut dyn FnMut(usize) -> bool,
}

impl<'a> Memory<'a> {
    pub(super) fn new(reserve: &'a mut dyn FnMut(usize) -> bool) -> Self {
        Self { granted_bytes: 0, reserve }
    }

    /// Makes sure that the reader may hold this much at once. A later step reuses what an earlier one has freed.
    pub(super) fn need(&mut self, bytes: usize) -> Result<(), ExportError> {
        let total = bytes.next_multiple_of(BUFFER_BYTES) + BUFFER_BYTES;
        if total > self.granted_bytes {
            if !(self.reserve)(total - self.granted_bytes) {
                return Err(ExportError::Memory);
            }
            self.granted_bytes = total;
        }
        Ok(())
    }
}
