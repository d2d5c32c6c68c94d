//! Default dimensions that are the user's own, as nodes told them last.
//!
//! The edge keeps them in a file: if it starts while no node answers, it has no schema, and must still leave these dimensions empty.

use std::path::{Path, PathBuf};
use std::{fs, io};

/// A name on each line. Most edges never have this file.
const FILE: &str = "own-dimensions";

pub(super) struct OwnDefaults {
    file: PathBuf,
    names: Vec<String>,
}

impl OwnDefaults {
    pub(super) fn load(folder: &Path) -> Self {
        let file = folder.join(FILE);
        let text = fs::read_to_string(&file).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(file = %file.display(), %error, "cannot read the names of own dimensions");
            }
            String::new()
        });
        Self { file, names: text.lines().map(str::to_owned).collect() }
    }

    pub(super) fn names(&self) -> &[String] {
        &self.names
    }

    pub(super) fn set(&mut self, names: &[String]) {
        if self.names == names {
            return;
        }
        self.names = names.to_vec();
        let new = self.file.with_extension("new");
        if let Err(error) = fs::write(&new, names.join("\n")).and_then(|()| fs::rename(&new, &self.file)) {
            tracing::warn!(file = %self.file.display(), %error, "cannot store the names of own dimensions");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_names_survive_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        for names in [vec!["tag".to_owned(), "city".to_owned()], Vec::new()] {
            OwnDefaults::load(folder.path()).set(&names);
            assert_eq!(OwnDefaults::load(folder.path()).names(), names);
        }
    }
}
