//! Lock that keeps a second process out of a journal's folder.

use super::LOCK;
use crate::error::OpenError;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::Path;

/// Holds the lock until it is dropped.
pub(crate) struct FolderLock(File);

impl FolderLock {
    /// Creates the folder if it does not exist, and locks it.
    pub(crate) fn take(dir: &Path) -> Result<Self, OpenError> {
        let io_error = |act, path: &Path| {
            let path = path.to_owned();
            move |source| OpenError::Io { act, path, source }
        };
        if !dir.is_dir() {
            fs::create_dir_all(dir).map_err(io_error("create the folder", dir))?;
            sync_parent(dir).map_err(io_error("sync the parent of", dir))?;
        }
        let path = dir.join(LOCK);
        let file = File::options().create(true).truncate(false).write(true).open(&path);
        let file = file.map_err(io_error("open", &path))?;
        match file.try_lock() {
            Ok(()) => Ok(Self(file)),
            Err(TryLockError::WouldBlock) => Err(OpenError::InUse { dir: dir.to_owned() }),
            Err(TryLockError::Error(source)) => Err(io_error("lock", &path)(source)),
        }
    }
}

impl Drop for FolderLock {
    fn drop(&mut self) {
        // Closing the file does not unlock it while a child process that is just starting has a copy of its descriptor.
        _ = self.0.unlock();
    }
}

fn sync_parent(dir: &Path) -> io::Result<()> {
    let parent = fs::canonicalize(dir)?;
    parent.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_lock_is_free_although_a_child_has_inherited_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let lock = FolderLock::take(dir.path()).unwrap();
        let _inherited = lock.0.try_clone().unwrap();
        drop(lock);
        assert!(FolderLock::take(dir.path()).is_ok());
    }
}
