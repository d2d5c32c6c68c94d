//! File that the journal currently writes to.
//!
//! Invariant: records are appended after whole records only, so a torn record never precedes a valid one.

use crate::disk::{Disk, DiskFile, FileNumber, file_path, write_all_at};
use crate::record::{FILE_HEADER_BYTES, FileHeader, Salt};
use std::io;
use std::path::{Path, PathBuf};

/// Open file with a header.
pub(crate) struct ActiveFile {
    pub(crate) number: FileNumber,
    pub(crate) path: PathBuf,
    pub(crate) salt: Salt,
    file: Box<dyn DiskFile>,
    written: u64,
    /// Length of the part that was reported as kept.
    settled: u64,
}

impl ActiveFile {
    /// Creates the file, and makes its directory entry durable. If that fails, deletes the file.
    pub(crate) fn create(disk: &dyn Disk, dir: &Path, header: FileHeader) -> io::Result<Self> {
        let path = file_path(dir, header.number);
        let file = disk.create(&path)?;
        let begun = write_all_at(&*file, &header.encode(), 0).and_then(|()| disk.sync_dir(dir));
        if let Err(error) = begun {
            // The file has no records. If this fails too, the next opening of the journal deletes it.
            let _ = disk.remove(&path);
            return Err(error);
        }
        let written = FILE_HEADER_BYTES as u64;
        Ok(Self { number: header.number, path, salt: header.salt, file, written, settled: written })
    }

    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    /// Length of the part that was reported as kept.
    pub(crate) fn settled(&self) -> u64 {
        self.settled
    }

    pub(crate) fn preallocate(&self, bytes: u64) {
        self.file.preallocate(bytes);
    }

    pub(crate) fn write(&mut self, records: &[u8]) -> io::Result<()> {
        write_all_at(&*self.file, records, self.written)?;
        self.written += records.len() as u64;
        Ok(())
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    /// Fails if the file is no longer at its path, because a restarted process would not find it.
    pub(crate) fn check_path(&self) -> io::Result<()> {
        if self.file.is_at(&self.path)? {
            Ok(())
        } else {
            Err(io::Error::new(
                io::ErrorKind::NotFound,
                "the file was deleted or its file system unmounted: restore the folder and restart",
            ))
        }
    }

    /// Marks all written bytes as reported.
    pub(crate) fn settle(&mut self) {
        self.settled = self.written;
    }

    /// Truncates the file to the part that was reported as kept. If that fails, the file must not be written again.
    pub(crate) fn cut(&mut self) -> io::Result<()> {
        self.file.truncate(self.settled)?;
        self.written = self.settled;
        Ok(())
    }
}
