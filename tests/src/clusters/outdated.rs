//! Finds sources that have changed since the program was built.
//!
//! The program belongs to another package, so `cargo test -p tidemark-tests` does not build it. Its sources are those that the compiler and
//! the build scripts have recorded: a change to a file with only tests outdates nothing.

use std::fs;
use std::path::{Path, PathBuf};

/// Libraries that are not part of the program.
const OTHER_LIBRARIES: [&str; 3] = ["tidemark_fuzz", "tidemark_simulation", "tidemark_tests"];
/// Packages whose build scripts embed scripts for browsers, with their folders.
const BUILD_SCRIPTS: [(&str, &str); 2] =
    [("tidemark-dashboard", "coordinator/dashboard"), ("tidemark-edge", "edge")];

/// Returns a source that is newer than a program in cargo's target folder, relative to the workspace.
pub(super) fn changed_source(workspace: &Path, program: &Path) -> Option<PathBuf> {
    let built = program.metadata().ok()?.modified().ok()?;
    let mut sources = recorded_sources(program.parent()?);
    // Generated files have absolute paths, and may belong to a build with other features.
    sources.retain(|source| source.is_relative());
    sources.into_iter().find(|source| {
        let modified = workspace.join(source).metadata().and_then(|metadata| metadata.modified());
        // No build can overtake a date in the future.
        modified.is_ok_and(|modified| modified > built && modified.elapsed().is_ok())
    })
}

fn recorded_sources(target: &Path) -> Vec<PathBuf> {
    let mut sources = vec![PathBuf::from("cli/src/main.rs")];
    for file in file_names(&target.join("deps"), "libtidemark") {
        let Some(library) = file.trim_start_matches("lib").strip_suffix(".rlib") else { continue };
        if !OTHER_LIBRARIES.iter().any(|other| library.starts_with(other)) {
            let rules = fs::read_to_string(target.join(format!("deps/{library}.d"))).unwrap_or_default();
            sources.extend(rules.lines().filter_map(|line| line.strip_suffix(':')).map(PathBuf::from));
        }
    }
    for (package, folder) in BUILD_SCRIPTS {
        for run in file_names(&target.join("build"), package) {
            let output = fs::read_to_string(target.join(format!("build/{run}/output"))).unwrap_or_default();
            let inputs = output.lines().filter_map(|line| line.strip_prefix("cargo:rerun-if-changed="));
            sources.extend(inputs.map(|input| Path::new(folder).join(input)));
        }
    }
    sources
}

fn file_names(folder: &Path, prefix: &str) -> Vec<String> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| name.starts_with(prefix)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, UNIX_EPOCH};

    const BUILT: u64 = 1_700_000_000;

    fn write(path: &Path, text: &str, unix_seconds: u64) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
        fs::File::open(path).unwrap().set_modified(UNIX_EPOCH + Duration::from_secs(unix_seconds)).unwrap();
    }

    #[test]
    fn only_a_later_change_of_its_own_sources_outdates_the_program() {
        let folder = tempfile::tempdir().unwrap();
        let workspace = folder.path();
        let target = workspace.join("target/debug");
        for (file, text) in [
            ("tidemark", ""),
            ("deps/libtidemark_node-1.rlib", ""),
            ("deps/tidemark_node-1.d", "node/src/lib.rs:\n"),
            ("deps/tidemark_node-2.d", "node/src/lib.rs:\nnode/src/tests.rs:\n"),
            ("deps/libtidemark_tests-3.rlib", ""),
            ("deps/tidemark_tests-3.d", "tests/src/lib.rs:\n"),
            ("build/tidemark-edge-4/output", "cargo:rerun-if-changed=tracker/posts.js\n"),
        ] {
            write(&target.join(file), text, BUILT);
        }
        for (source, modified, outdates) in [
            ("node/src/lib.rs", BUILT, false),
            ("node/src/lib.rs", BUILT + 1, true),
            ("node/src/lib.rs", 3 * BUILT, false),
            ("node/src/tests.rs", BUILT + 1, false),
            ("tests/src/lib.rs", BUILT + 1, false),
            ("edge/tracker/posts.js", BUILT + 1, true),
        ] {
            write(&workspace.join(source), "", modified);
            let changed = changed_source(workspace, &target.join("tidemark"));
            assert_eq!(changed.as_deref(), outdates.then_some(Path::new(source)), "{source} at {modified}");
        }
    }
}
