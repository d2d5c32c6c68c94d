//! Finds sources that have changed since the program was built.
//!
//! The program belongs to another package, so `cargo test -p tidemark-tests` does not build it. Its sources are those that the compiler and
//! the build scripts have recorded: a change to a file with only tests outdates nothing.

use std::fs;
use std::path::{Path, PathBuf};

/// Libraries that are not part of the program.
const OTHER_LIBRARIES: [&str; 3] = ["tidemark-fuzz", "tidemark-simulation", "tidemark-tests"];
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
    for package in entries(&target.join("build")) {
        let name = file_name(&package);
        if !name.starts_with("tidemark") || OTHER_LIBRARIES.contains(&name) {
            continue;
        }
        for unit in entries(&package) {
            for file in entries(&unit.join("out")) {
                let Some(library) = file_name(&file).strip_suffix(".rlib") else { continue };
                let rules = file.with_file_name(format!("{}.d", library.trim_start_matches("lib")));
                let rules = fs::read_to_string(rules).unwrap_or_default();
                sources.extend(rules.lines().filter_map(|line| line.strip_suffix(':')).map(PathBuf::from));
            }
        }
    }
    for (package, folder) in BUILD_SCRIPTS {
        for unit in entries(&target.join("build").join(package)) {
            let output = fs::read_to_string(unit.join("run/stdout")).unwrap_or_default();
            let inputs = output.lines().filter_map(|line| line.strip_prefix("cargo:rerun-if-changed="));
            sources.extend(inputs.map(|input| Path::new(folder).join(input)));
        }
    }
    sources
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn file_name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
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

    /// The layout of the target folder is cargo's own, and may change.
    #[test]
    fn the_records_of_this_build_are_found() {
        let sources = recorded_sources(&super::super::processes::profile_folder());
        assert!(sources.contains(&PathBuf::from("node/src/lib.rs")), "{sources:?}");
    }

    #[test]
    fn only_a_later_change_of_its_own_sources_outdates_the_program() {
        let folder = tempfile::tempdir().unwrap();
        let workspace = folder.path();
        let target = workspace.join("target/debug");
        for (file, text) in [
            ("tidemark", ""),
            ("build/tidemark-node/1/out/libtidemark_node-1.rlib", ""),
            ("build/tidemark-node/1/out/tidemark_node-1.d", "node/src/lib.rs:\n"),
            ("build/tidemark-node/2/out/tidemark_node-2.d", "node/src/lib.rs:\nnode/src/tests.rs:\n"),
            ("build/tidemark-tests/3/out/libtidemark_tests-3.rlib", ""),
            ("build/tidemark-tests/3/out/tidemark_tests-3.d", "tests/src/lib.rs:\n"),
            ("build/tidemark-edge/4/run/stdout", "cargo:rerun-if-changed=tracker/posts.js\n"),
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
