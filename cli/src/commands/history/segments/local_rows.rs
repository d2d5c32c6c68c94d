//! Folder for the rows that `tidemark segments` computes without writing to the store.

use anyhow::Context as _;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

const LIFETIME_SECONDS: i64 = 86_400;

/// Returns this user's folder in `temporary`, after deleting its expired files.
pub(super) fn prepare(temporary: &Path) -> anyhow::Result<PathBuf> {
    open_private(temporary).with_context(|| {
        format!(
            "cannot write rows to {}: set TMPDIR to another folder, or give --write or --kind raw",
            temporary.display()
        )
    })
}

fn open_private(temporary: &Path) -> io::Result<PathBuf> {
    // A new file has this user as its owner, and the time of the file system.
    let probe = tempfile::tempfile_in(temporary)?.metadata()?;
    let folder = temporary.join(format!("tidemark-rows-{}", probe.uid()));
    DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
    // Rows have the hashes of visitors, and any user can create this name first.
    let metadata = fs::symlink_metadata(&folder)?;
    if !metadata.is_dir() || metadata.uid() != probe.uid() {
        return Err(io::Error::other(format!("{} is not a folder of this user", folder.display())));
    }
    delete_older(&folder, probe.mtime() - LIFETIME_SECONDS);
    Ok(folder)
}

/// Ignores errors, because another run may delete the same files.
fn delete_older(folder: &Path, unix_seconds: i64) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let Ok(metadata) = entry.metadata() else { continue };
        if metadata.is_dir() {
            delete_older(&entry.path(), unix_seconds);
        }
        if metadata.mtime() < unix_seconds {
            _ = fs::remove_file(entry.path()).or_else(|_| fs::remove_dir(entry.path()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn rows_are_private_and_expire_after_a_day() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = prepare(temporary.path()).unwrap();
        assert_eq!(folder.metadata().unwrap().mode() & 0o777, 0o700);
        fs::create_dir(folder.join("day")).unwrap();
        let paths = [23, 25].map(|hours| {
            let path = folder.join(format!("day/{hours}"));
            let file = fs::File::create(&path).unwrap();
            file.set_modified(file.metadata().unwrap().modified().unwrap() - Duration::from_hours(hours))
                .unwrap();
            path
        });
        prepare(temporary.path()).unwrap();
        assert_eq!(paths.map(|path| path.exists()), [true, false]);
    }

    #[test]
    fn a_link_in_place_of_the_folder_is_refused() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = prepare(temporary.path()).unwrap();
        fs::remove_dir(&folder).unwrap();
        std::os::unix::fs::symlink(temporary.path(), &folder).unwrap();
        assert!(prepare(temporary.path()).is_err());
    }
}
