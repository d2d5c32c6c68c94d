//! The memory and time that a query may use, as scans see them.
//!
//! Invariant: work that is refused memory is stopped. Its results are incomplete, and the caller must drop them.

use std::fmt;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

/// Bytes that a meter reserves ahead at least. Each reservation takes a lock.
const MIN_STEP_BYTES: usize = 4 << 10;

/// The work must end. Its [`Limiter`] knows the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the query was stopped")]
pub struct Stopped;

/// Source of a query's memory, which also decides when its work ends.
pub trait Limiter: fmt::Debug + Send + Sync + RefUnwindSafe {
    /// Reserves further bytes.
    ///
    /// # Errors
    /// If they are not available. The work is then stopped.
    fn reserve(&self, bytes: usize) -> Result<(), Stopped>;

    /// Releases reserved bytes.
    fn release(&self, bytes: usize);

    /// Returns true if the work must end. Scans call this very often.
    fn is_stopped(&self) -> bool;
}

/// Handle of a [`Limiter`]. The default has no limits.
#[derive(Clone, Debug, Default)]
pub struct Allowance(Option<Arc<dyn Limiter>>);

impl Allowance {
    /// Returns the allowance that a limiter grants.
    pub fn new(limiter: Arc<dyn Limiter>) -> Self {
        Self(Some(limiter))
    }

    /// Returns true if the work must end.
    pub fn is_stopped(&self) -> bool {
        self.0.as_ref().is_some_and(|limiter| limiter.is_stopped())
    }

    /// Checks that the work may continue.
    ///
    /// # Errors
    /// If it is stopped.
    pub fn check(&self) -> Result<(), Stopped> {
        if self.is_stopped() { Err(Stopped) } else { Ok(()) }
    }

    /// Returns a meter of no bytes.
    pub fn meter(&self) -> MemoryMeter {
        MemoryMeter { allowance: self.clone(), bytes: 0, reserved_bytes: 0, is_refused: false }
    }

    /// Reserves bytes until the meter is dropped.
    ///
    /// # Errors
    /// If they are not available, or the work is stopped.
    pub fn reserve(&self, bytes: usize) -> Result<MemoryMeter, Stopped> {
        self.check()?;
        let mut meter = self.meter();
        meter.reserve_up_to(bytes)?;
        meter.bytes = bytes;
        Ok(meter)
    }
}

/// Size of a structure, which is reserved until the meter is dropped. A clone counts on, but reserves nothing.
#[derive(Debug, Default)]
pub struct MemoryMeter {
    allowance: Allowance,
    bytes: usize,
    reserved_bytes: usize,
    is_refused: bool,
}

impl MemoryMeter {
    /// Returns the counted bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the source of the memory.
    pub fn allowance(&self) -> &Allowance {
        &self.allowance
    }

    /// Returns true if the structure lacks something because memory was refused.
    pub fn is_refused(&self) -> bool {
        self.is_refused
    }

    /// Counts bytes that the caller is about to allocate.
    ///
    /// # Errors
    /// If they are not available.
    #[inline]
    pub fn add(&mut self, more: usize) -> Result<(), Stopped> {
        let bytes = self.bytes.saturating_add(more);
        if bytes > self.reserved_bytes {
            self.reserve_up_to(bytes.saturating_add(MIN_STEP_BYTES.max(bytes / 16)))?;
        }
        self.bytes = bytes;
        Ok(())
    }

    /// Sets the size, and releases the rest if it has shrunk.
    ///
    /// # Errors
    /// If it has grown by more than is available.
    pub fn set(&mut self, bytes: usize) -> Result<(), Stopped> {
        let more = bytes.saturating_sub(self.bytes);
        self.subtract(self.bytes.saturating_sub(bytes));
        self.add(more)
    }

    /// Releases bytes that the caller has freed.
    pub fn subtract(&mut self, less: usize) {
        if less > 0 {
            self.bytes = self.bytes.saturating_sub(less);
            self.release_down_to(self.bytes);
        }
    }

    /// Takes over the bytes of another meter of the same allowance.
    pub fn take_over(&mut self, other: &mut Self) {
        self.bytes += std::mem::take(&mut other.bytes);
        self.reserved_bytes += std::mem::take(&mut other.reserved_bytes);
        self.is_refused |= other.is_refused;
        self.release_down_to(self.bytes);
    }

    /// Changes a value of some kilobytes at most, like a sketch, and counts its growth. Changes nothing once memory was refused.
    #[inline]
    pub fn track<T>(&mut self, value: &mut T, size: impl Fn(&T) -> usize, change: impl FnOnce(&mut T)) {
        if self.is_refused {
            return;
        }
        let before = size(value);
        change(value);
        let after = size(value);
        if after > before {
            // The meter remembers a refusal.
            _ = self.add(after - before);
        } else {
            self.bytes = self.bytes.saturating_sub(before - after);
        }
    }

    #[cold]
    fn reserve_up_to(&mut self, bytes: usize) -> Result<(), Stopped> {
        if let Some(limiter) = &self.allowance.0
            && (self.is_refused || limiter.reserve(bytes - self.reserved_bytes).is_err())
        {
            self.is_refused = true;
            return Err(Stopped);
        }
        self.reserved_bytes = bytes;
        Ok(())
    }

    fn release_down_to(&mut self, bytes: usize) {
        if let Some(limiter) = self.allowance.0.as_ref().filter(|_| bytes < self.reserved_bytes) {
            limiter.release(self.reserved_bytes - bytes);
        }
        self.reserved_bytes = bytes;
    }
}

impl Clone for MemoryMeter {
    fn clone(&self) -> Self {
        Self { allowance: Allowance::default(), ..*self }
    }
}

impl Drop for MemoryMeter {
    fn drop(&mut self) {
        self.release_down_to(0);
    }
}
