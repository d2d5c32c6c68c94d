//! Persistent state of imports: their folder, which `consume` also uses, and the key for hashing visitors.

use super::options::LogOptions;
use crate::output;
use crate::process::random;
use anyhow::Context as _;
use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use tidemark_logs::import::folders_of_site;
use tidemark_model::data::web::visitor::{Salt, salt_of_key};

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

/// Returns the folder in `imports` for the logs of a site in a cluster. It has the spelling of the site's first import.
///
/// # Errors
/// If the folders cannot be read or renamed.
pub(super) fn site_folder(imports: &Path, address: &str, store: &str, site: &str) -> anyhow::Result<PathBuf> {
    let failed = || format!("cannot store the state of imports in {}", imports.display());
    let by_address = imports.join(address.replace(['/', ':'], "_"));
    let cluster = imports.join(store);
    // The last import knew only the address.
    if by_address.exists() && !cluster.exists() {
        fs::rename(&by_address, &cluster).with_context(failed)?;
        output::note(&format!(
            "lines that were imported to {address} before are left out; if that was another cluster, import with --again"
        ));
    }
    let folder = cluster.join(site);
    let existing = folders_of_site(&folder).with_context(failed)?;
    Ok(if existing.contains(&folder) { folder } else { existing.into_iter().next().unwrap_or(folder) })
}

/// Returns the salt for hashing visitors, derived from the given key or from one that this machine keeps.
///
/// # Errors
/// If the key cannot be read or written.
pub(super) fn salt(options: &LogOptions) -> anyhow::Result<Salt> {
    match &options.visitor_key {
        Some(key) => Ok(salt_of_key(key)),
        None => Ok(salt_of_key(&own_key(options)?)),
    }
}

/// Returns the key that this machine keeps.
///
/// # Errors
/// If it cannot be read or written.
pub(super) fn own_key(options: &LogOptions) -> anyhow::Result<String> {
    kept_key(&folder(options.state.as_deref())?.join("visitor-key"))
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
    fn the_state_of_a_site_is_found_under_another_spelling_and_under_the_address_of_the_node() {
        let imports = tempfile::tempdir().unwrap();
        let folder = |store, site| site_folder(imports.path(), "http://n:1", store, site).unwrap();
        fs::create_dir_all(imports.path().join("http___n_1/www.a.example/log")).unwrap();
        assert_eq!(folder("s1", "a.example"), imports.path().join("s1/www.a.example"));
        assert!(folder("s1", "a.example").join("log").exists());
        assert_eq!(folder("s2", "a.example"), imports.path().join("s2/a.example"));
    }

    #[test]
    fn a_key_is_generated_once_and_readable_by_its_owner_alone() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("state/visitor-key");
        let key = kept_key(&file).unwrap();
        assert_eq!((key.len(), kept_key(&file).unwrap()), (64, key));
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    }
}
