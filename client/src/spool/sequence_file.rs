//! File with the id of a producer and a sequence number of its last run.
//!
//! ```text
//! "tdmkseq" version(1)  producer(16)  shards(4, LE)  last_run(8, LE)  crc32c of all that (4, LE)
//! ```

use crate::error::SpoolError;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::sharding::ShardCount;

const MAGIC: &[u8; 8] = b"tdmkseq\x01";
const BYTES: usize = 8 + 16 + 4 + 8 + 4;
const FILE: &str = "sequence";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SequenceFile {
    pub(crate) producer: ProducerId,
    /// Shard count of the cluster that the blocks are for.
    pub(crate) shards: ShardCount,
    /// A number of the last run. The next run draws its first number from it, so that no two runs draw the same.
    pub(crate) last_run: u64,
}

pub(crate) fn path(dir: &Path) -> PathBuf {
    dir.join(FILE)
}

impl SequenceFile {
    /// Reads the file in `dir`. `None` if it does not exist.
    pub(crate) fn read(dir: &Path) -> Result<Option<Self>, SpoolError> {
        let path = path(dir);
        match fs::read(&path) {
            Ok(bytes) => match Self::decode(&bytes) {
                Some(sequence) => Ok(Some(sequence)),
                None => Err(SpoolError::Sequence { file: path }),
            },
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(SpoolError::Io { act: "read", path, source }),
        }
    }

    /// Replaces the file durably. After a crash, either the old or the new one exists.
    pub(crate) fn write(&self, dir: &Path) -> Result<(), SpoolError> {
        let path = path(dir);
        let new = path.with_extension("new");
        let write = || {
            let mut file = File::create(&new)?;
            file.write_all(&self.encode())?;
            file.sync_all()?;
            fs::rename(&new, &path)?;
            File::open(dir)?.sync_all()
        };
        // A full disk has no room for a second file. But these few bytes lie in one sector, which is written as a whole.
        let overwrite = || {
            let mut file = File::options().write(true).open(&path)?;
            file.write_all(&self.encode())?;
            file.sync_all()
        };
        let written = write().or_else(|error| {
            if error.kind() == io::ErrorKind::StorageFull && path.exists() { overwrite() } else { Err(error) }
        });
        written.map_err(|source| SpoolError::Io { act: "write", path: path.clone(), source })
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(BYTES);
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&self.producer.to_wire());
        bytes.extend_from_slice(&self.shards.get().to_le_bytes());
        bytes.extend_from_slice(&self.last_run.to_le_bytes());
        bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let bytes: &[u8; BYTES] = bytes.try_into().ok()?;
        let (content, crc) = bytes.split_last_chunk::<4>()?;
        if u32::from_le_bytes(*crc) != crc32c::crc32c(content) {
            return None;
        }
        let rest = content.strip_prefix(MAGIC.as_slice())?;
        let (producer, rest) = rest.split_at_checked(16)?;
        let (shards, last_run) = rest.split_at_checked(4)?;
        Some(Self {
            producer: ProducerId::from_wire(producer)?,
            shards: ShardCount::new(u32::from_le_bytes(shards.try_into().ok()?))?,
            last_run: u64::from_le_bytes(last_run.try_into().ok()?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn sequence(last_run: u64) -> SequenceFile {
        SequenceFile { producer: ProducerId::from_u128(77), shards: ShardCount::DEFAULT, last_run }
    }

    #[test]
    fn a_written_file_is_read_again_and_a_later_one_replaces_it() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(SequenceFile::read(dir.path()).unwrap(), None);
        for last_run in [100_000, 200_000] {
            sequence(last_run).write(dir.path()).unwrap();
            assert_eq!(SequenceFile::read(dir.path()).unwrap(), Some(sequence(last_run)));
        }
    }

    #[test]
    fn a_damaged_file_is_an_error_with_a_remedy() {
        let dir = tempfile::tempdir().unwrap();
        let good = sequence(5).encode();
        for at in 0..good.len() {
            let mut bytes = good.clone();
            bytes[at] ^= 1;
            fs::write(path(dir.path()), &bytes).unwrap();
            let error = SequenceFile::read(dir.path()).expect_err("a changed byte").to_string();
            assert!(error.contains("sequence") && error.contains("another folder"), "{error}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_are_not_a_sequence_file(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            prop_assert_eq!(SequenceFile::decode(&bytes), None);
        }

        #[test]
        fn any_sequence_survives_encoding(producer in any::<u128>(), bits in 0..13_u32, last_run in any::<u64>()) {
            let shards = ShardCount::new(1 << bits).unwrap();
            let sequence = SequenceFile { producer: ProducerId::from_u128(producer), shards, last_run };
            prop_assert_eq!(SequenceFile::decode(&sequence.encode()), Some(sequence));
        }
    }
}
