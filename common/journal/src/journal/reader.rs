//! Reads many blocks in a row.
//!
//! The reader reads ahead and keeps its file open, because opening a file costs more than reading a small block.

use super::{Journal, decode};
use crate::disk::{FileNumber, file_path};
use crate::error::ReadError;
use crate::index::Entry;
use std::collections::BTreeMap;
use std::ops::Range;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

/// Fewest blocks of a file that are worth reading ahead, and their largest average distance.
const MIN_DENSE_BLOCKS: u64 = 256;
const MAX_DENSE_DISTANCE_BYTES: u64 = 32 << 10;
/// Size of one read. Syncs share the disk, and must not queue behind large ones.
const READ_BYTES: usize = 128 << 10;

impl Journal {
    /// Returns the [blocks of a bucket](Self::blocks_of) in some shards, with one list for each file that has any, the oldest first.
    pub fn blocks_by_file(
        &self,
        shards: &[ShardId],
        bucket: BucketStart,
    ) -> impl Iterator<Item = Vec<Entry>> {
        let mut first: Option<FileNumber> = Some(0);
        std::iter::from_fn(move || {
            let entries = self.handle.inner.index().blocks_in_next_file(shards, bucket, first?);
            first = entries.first()?.at.file.checked_add(1);
            Some(entries)
        })
    }

    /// Loads blocks that lie close together into the page cache. Reading each one from the disk would take many times as long.
    pub fn read_ahead<'a>(&self, entries: impl Iterator<Item = &'a Entry>) {
        let inner = &self.handle.inner;
        for (number, span) in dense_spans(entries) {
            // Errors show again when the blocks are read.
            let Ok(file) = inner.disk.open(&file_path(&inner.config.dir, number)) else { continue };
            let mut buffer = vec![0; READ_BYTES];
            for offset in span.clone().step_by(READ_BYTES) {
                let len = (span.end - offset).min(READ_BYTES as u64) as usize;
                if file.read_exact_at(&mut buffer[..len], offset).is_err() {
                    break;
                }
            }
        }
    }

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

/// Returns the parts of files that have many of these blocks.
fn dense_spans<'a>(entries: impl Iterator<Item = &'a Entry>) -> Vec<(FileNumber, Range<u64>)> {
    let mut files: BTreeMap<FileNumber, (u64, Range<u64>)> = BTreeMap::new();
    for Entry { at, .. } in entries {
        let end = at.offset + u64::from(at.bytes);
        let (blocks, span) = files.entry(at.file).or_insert((0, at.offset..end));
        *blocks += 1;
        *span = span.start.min(at.offset)..span.end.max(end);
    }
    files.retain(|_, (blocks, span)| {
        *blocks >= MIN_DENSE_BLOCKS && span.end - span.start <= *blocks * MAX_DENSE_DISTANCE_BYTES
    });
    files.into_iter().map(|(number, (_, span))| (number, span)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::RecordLocation;
    use crate::tests::{append, bucket, config, files, id, open, shard};

    #[test]
    fn only_many_blocks_close_together_are_read_ahead() {
        let spans = |blocks: u64, bytes: u64| {
            let at = |seq: u64| RecordLocation {
                file: 7,
                bytes: bytes as u32,
                plain_bytes: 0,
                offset: 32 + seq * bytes,
            };
            let entries: Vec<Entry> =
                (0..blocks).rev().map(|seq| Entry { id: id(1, 2, seq), at: at(seq) }).collect();
            dense_spans(entries.iter())
        };
        let end = 32 + MIN_DENSE_BLOCKS * MAX_DENSE_DISTANCE_BYTES;
        assert_eq!(spans(MIN_DENSE_BLOCKS, MAX_DENSE_DISTANCE_BYTES), [(7, 32..end)]);
        assert!(spans(MIN_DENSE_BLOCKS - 1, MAX_DENSE_DISTANCE_BYTES).is_empty());
        assert!(spans(MIN_DENSE_BLOCKS, MAX_DENSE_DISTANCE_BYTES + 1).is_empty());
    }

    #[test]
    fn a_reader_follows_blocks_through_files_and_reports_damage() {
        let dir = tempfile::tempdir().unwrap();
        let (journal, _) = open(config(dir.path(), 16 << 10));
        for seq in 1..=12 {
            append(&journal, seq, &[1], 5000).unwrap();
        }
        assert!(files(dir.path()).len() > 1);
        let entries = journal.blocks(shard(2));
        let by_file: Vec<Vec<Entry>> = journal.blocks_by_file(&[shard(2)], bucket(1)).collect();
        assert_eq!((by_file.len(), &by_file.concat()), (files(dir.path()).len(), &entries));
        let mut read = journal.reader();
        for entry in entries.iter().chain(entries.iter().rev()) {
            assert_eq!(read(entry).unwrap(), journal.read(entry).unwrap());
        }
        std::fs::write(dir.path().join(&files(dir.path())[0]), [0; 16 << 10]).unwrap();
        assert!(matches!(read(&entries[0]), Err(ReadError::Damaged { .. })));
    }
}
