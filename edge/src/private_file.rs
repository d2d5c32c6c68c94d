//! Files with secrets or personal data.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// Creates an empty file that only its owner may read.
pub(crate) fn create(file: &Path) -> io::Result<File> {
    remove(file)?;
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(file)
}

/// Replaces a file atomically.
pub(crate) fn write(file: &Path, parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> io::Result<()> {
    let new = file.with_extension("new");
    let mut out = create(&new)?;
    let written = parts.into_iter().try_for_each(|part| out.write_all(part.as_ref()));
    written.and_then(|()| out.sync_all()).inspect_err(|_| _ = remove(&new))?;
    fs::rename(&new, file)?;
    File::open(file.parent().unwrap_or(file))?.sync_all()
}

/// Removes a file, if it exists.
pub(crate) fn remove(file: &Path) -> io::Result<()> {
    fs::remove_file(file)
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
