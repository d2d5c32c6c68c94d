//! Visits on their way to a disk, or to another process.
//!
//! Invariant: of the states that a tracker gets for one visitor, the latest counts, in whatever order they come.

use super::VisitTracker;
use super::pack::{Packer, Unpacker};
use super::packed_reader::PackedReader;

/// State of one visitor. It shares its buffers with the tracker.
#[derive(Clone, Debug)]
pub struct SavedVisit {
    pub(super) key: u64,
    pub(super) reader: PackedReader,
}

impl SavedVisit {
    /// Writes the state.
    pub fn pack(&self, out: &mut Packer) {
        out.signed(self.reader.version);
        out.number(self.key);
        self.reader.save(out);
    }

    /// Reads a state; `None` if the input is malformed.
    pub fn unpack(input: &mut Unpacker<'_>) -> Option<Self> {
        let version = input.signed()?;
        Self::unpack_as_of(input, version)
    }

    /// Reads a state that lacks its time.
    pub fn unpack_as_of(input: &mut Unpacker<'_>, version: i64) -> Option<Self> {
        let mut saved = Self { key: input.number()?, reader: PackedReader::restore(input)? };
        saved.reader.version = version;
        Some(saved)
    }
}

impl VisitTracker {
    /// Returns the states of all visitors.
    pub fn saved(&self) -> impl Iterator<Item = SavedVisit> {
        self.readers.iter().map(|(&key, reader)| SavedVisit { key, reader: reader.clone() })
    }

    /// Takes a state, unless the tracker has a later one, or would have forgotten it.
    pub fn merge(&mut self, SavedVisit { key, reader }: SavedVisit, now_ms: i64) {
        let version = reader.version;
        let is_forgotten = now_ms.saturating_sub(version) > self.keep_ended_ms + super::PAUSE_MS;
        if is_forgotten || self.readers.get(&key).is_some_and(|own| own.version >= version) {
            return;
        }
        self.replace(key, now_ms, |_| Some(reader));
        self.readers.entry(key).and_modify(|merged| merged.version = version);
    }
}
