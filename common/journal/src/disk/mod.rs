//! Disk operations of a journal, behind traits, so that tests can inject failures and a simulation can replace the disk.

pub(crate) mod disk_budget;
pub(crate) mod folder_lock;
pub(crate) mod health;

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// Number of a journal file. Each new file gets the next number.
pub(crate) type FileNumber = u32;

/// Name of the folder for damaged bytes.
pub(crate) const QUARANTINE: &str = "quarantine";
/// Name of the file that is locked while a journal is open.
pub(crate) const LOCK: &str = "lock";
pub(crate) const PROBE: &str = "probe";

/// Returns the name of a journal file. The names sort like the numbers.
pub(crate) fn file_name(number: FileNumber) -> String {
    format!("journal-{number:010}.log")
}

pub(crate) fn file_path(dir: &Path, number: FileNumber) -> PathBuf {
    dir.join(file_name(number))
}

/// Returns the number of a journal file, or `None` for the name of any other file.
pub(crate) fn file_number(name: &str) -> Option<FileNumber> {
    let digits = name.strip_prefix("journal-")?.strip_suffix(".log")?;
    let number = digits.parse().ok()?;
    (file_name(number) == name).then_some(number)
}

/// File system operations, clock and randomness of a journal.
///
/// `std::fs` lists, creates and locks folders, so another implementation needs real files too.
pub trait Disk: Send + Sync {
    /// Creates a file. Fails if it exists.
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;
    /// Opens a file for reading.
    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;
    /// Opens a file for truncating and syncing.
    fn open_for_repair(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;
    /// Deletes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Syncs the entries of a folder.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Returns the free space for this process, in bytes.
    fn free_bytes(&self, dir: &Path) -> io::Result<u64>;
    /// Draws a random salt for the records of a new file. No two files should have the same.
    fn draw_salt(&self) -> io::Result<u32> {
        getrandom::u32().map_err(io::Error::other)
    }
    /// Returns the time of a monotonic clock, for sync intervals and probes.
    fn now(&self) -> Instant {
        Instant::now()
    }
}

/// Open file.
#[allow(clippy::len_without_is_empty, reason = "no caller needs `is_empty`")]
pub trait DiskFile: Send + Sync {
    /// Returns the length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Fills `bytes` with the content from `offset` on.
    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes at `offset`. Returns the number of bytes written, which may be less than `bytes` has.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize>;
    /// Asks for disk space for this many bytes, without changing the length. It is only a hint.
    fn preallocate(&self, _bytes: u64) {}
    /// Truncates the file.
    fn truncate(&self, len: u64) -> io::Result<()>;
    /// Syncs content and length.
    fn sync_data(&self) -> io::Result<()>;
    /// Returns `false` if the path leads to another file or to none: the file was deleted, or its file system unmounted.
    fn is_at(&self, path: &Path) -> io::Result<bool>;
}

pub(crate) fn write_all_at(file: &dyn DiskFile, mut bytes: &[u8], mut offset: u64) -> io::Result<()> {
    while !bytes.is_empty() {
        match file.write_at(bytes, offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                bytes = bytes.get(written..).unwrap_or_default();
                offset += written as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

pub(crate) struct RealDisk;

impl Disk for RealDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(OpenOptions::new().read(true).write(true).create_new(true).open(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(File::open(path)?))
    }

    fn open_for_repair(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(OpenOptions::new().read(true).write(true).open(path)?))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(dir)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }
}

impl DiskFile for File {
    fn len(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        std::os::unix::fs::FileExt::read_exact_at(self, bytes, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        std::os::unix::fs::FileExt::write_at(self, bytes, offset)
    }

    #[cfg(target_os = "linux")]
    fn preallocate(&self, bytes: u64) {
        _ = rustix::fs::fallocate(self, rustix::fs::FallocateFlags::KEEP_SIZE, 0, bytes);
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        File::sync_data(self)
    }

    fn is_at(&self, path: &Path) -> io::Result<bool> {
        let at_path = match fs::metadata(path) {
            Ok(metadata) => metadata,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            Err(error) => return Err(error),
        };
        let open = self.metadata()?;
        Ok((at_path.dev(), at_path.ino()) == (open.dev(), open.ino()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Recovery would take zeros at the end for a torn write.
    #[test]
    fn preallocation_keeps_the_length_of_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk.create(&file_path(dir.path(), 1)).unwrap();
        write_all_at(&*file, b"header", 0).unwrap();
        file.preallocate(1 << 20);
        assert_eq!(file.len().unwrap(), 6);
    }

    #[test]
    fn only_exact_names_are_journal_files() {
        assert_eq!(file_name(7), "journal-0000000007.log");
        assert_eq!(file_number("journal-0000000007.log"), Some(7));
        assert_eq!(file_number(&file_name(u32::MAX)), Some(u32::MAX));
        for name in
            ["journal-7.log", "journal-00000000007.log", "journal-+000000007.log", "lock", "journal-.log"]
        {
            assert_eq!(file_number(name), None, "{name}");
        }
    }
}
