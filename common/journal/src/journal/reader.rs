//! Reads many blocks in a row.
//!
//! Owns: the file that stays open between them. Opening it costs more than reading a small block.
//! Does not own: the reasons why a block cannot be read ([`Journal::read`]).

use super::{Journal, decode};
use crate::disk::file_path;
use crate::error::ReadError;
use crate::index::Entry;
use tidemark_proto::v1;

impl Journal {
    /// Returns a function that [reads](Self::read) blocks, and keeps the last file open. Drop the function soon: if that file is deleted, its
    /// blocks stay readable and keep their disk space.
    pub fn reader(&self) -> impl FnMut(&Entry) -> Result<v1::Block, ReadError> {
        let inner = &self.handle.inner;
        let mut number = None;
        let mut file = None;
        move |entry| {
            if number.replace(entry.at.file) != Some(entry.at.file) {
                file = inner.disk.open(&file_path(&inner.config.dir, entry.at.file)).ok();
            }
            let mut bytes = vec![0; entry.at.bytes as usize];
            if let Some(file) = &file
                && file.read_exact_at(&mut bytes, entry.at.offset).is_ok()
                && let Some(block) = decode(bytes, &entry.id)
            {
                return Ok(block);
            }
            self.read(entry)
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::error::ReadError;
    use crate::tests::{append, config, files, open, shard};

    #[test]
    fn a_reader_follows_blocks_through_files_and_reports_damage() {
        let dir = tempfile::tempdir().unwrap();
        let (journal, _) = open(config(dir.path(), 16 << 10));
        for seq in 1..=12 {
            append(&journal, seq, &[1], 5000).unwrap();
        }
        assert!(files(dir.path()).len() > 1);
        let entries = journal.blocks(shard(2));
        let mut read = journal.reader();
        for entry in entries.iter().chain(entries.iter().rev()) {
            assert_eq!(read(entry).unwrap(), journal.read(entry).unwrap());
        }
        std::fs::write(dir.path().join(&files(dir.path())[0]), [0; 16 << 10]).unwrap();
        assert!(matches!(read(&entries[0]), Err(ReadError::Damaged { .. })));
    }
}
