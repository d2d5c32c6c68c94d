//! Persistent state of imports.
//!
//! Owns: the folder (also that of `consume`), and the key for hashing visitors.
//! Does not own: hashes of imported lines (`tidemark_logs::import`).

use super::options::LogOptions;
use crate::random;
use anyhow::Context as _;
use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use tidemark_model::data::visitor::{Salt, salt_of_key};

/// Returns the folder for persistent state.
///
/// # Errors
/// If neither a flag nor the environment names one.
pub(crate) fn folder(given: Option<&Path>) -> anyhow::Result<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let of_home = || Some(variable("HOME")?.join(".local/state"));
    let parent = || Some(variable("XDG_STATE_HOME").or_else(of_home)?.join("tidemark"));
    given.map(Path::to_owned).or_else(parent).context("there is no home folder: name a folder with --state")
}

/// Returns the salt for hashing visitors, derived from the given key or from one that this machine keeps.
///
/// # Errors
/// If the key cannot be read or written.
pub(super) fn salt(options: &LogOptions) -> anyhow::Result<Salt> {
    match &options.visitor_key {
        Some(key) => Ok(salt_of_key(key)),
        None => Ok(salt_of_key(&kept_key(&folder(options.state.as_deref())?.join("visitor-key"))?)),
    }
}

fn kept_key(file: &Path) -> anyhow::Result<String> {
    let failed = || format!("cannot read or write the visitor key {}", file.display());
    if let Some(folder) = file.parent() {
        fs::create_dir_all(folder).with_context(failed)?;
    }
    let key = format!("{}{}", random::producer_id()?, random::producer_id()?);
    match OpenOptions::new().write(true).create_new(true).mode(0o600).open(file) {
        Ok(mut new) => {
            new.write_all(key.as_bytes()).with_context(failed)?;
            Ok(key)
        }
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            fs::read_to_string(file).with_context(failed)
        }
        Err(error) => Err(error).with_context(failed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn a_key_is_generated_once_and_readable_by_its_owner_alone() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("state/visitor-key");
        let key = kept_key(&file).unwrap();
        assert_eq!((key.len(), kept_key(&file).unwrap()), (64, key));
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    }
}
