//! Checks the folders of the repository: their names, their sizes, and the dependencies between them.
#![allow(clippy::unwrap_used, reason = "tests")]

use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

const FOLDERS: [&str; 12] = [
    "cli",
    "client",
    "common",
    "coordinator",
    "deploy",
    "docs",
    "edge",
    "extensions",
    "loadgen",
    "node",
    "proto",
    "tests",
];

/// Member of the workspace. Folders are relative to the repository.
pub(crate) struct Package {
    pub(crate) folder: PathBuf,
    /// Folders of the members that it needs outside of its tests.
    dependencies: Vec<PathBuf>,
}

pub(crate) fn packages() -> Vec<Package> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--no-deps", "--offline", "--format-version=1"])
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    let root = metadata["workspace_root"].as_str().unwrap();
    let mut packages = Vec::new();
    for package in metadata["packages"].as_array().unwrap() {
        let manifest = relative(root, &package["manifest_path"]).unwrap();
        let needed =
            package["dependencies"].as_array().unwrap().iter().filter(|other| other["kind"] != "dev");
        packages.push(Package {
            // The manifest of the program is that of the workspace.
            folder: if package["name"] == "tidemark" {
                "cli".into()
            } else {
                manifest.parent().unwrap().into()
            },
            dependencies: needed.filter_map(|other| relative(root, &other["path"])).collect(),
        });
    }
    packages
}

fn relative(root: &str, path: &Value) -> Option<PathBuf> {
    Some(Path::new(path.as_str()?).strip_prefix(root).unwrap().to_owned())
}

#[test]
fn only_the_program_and_tests_depend_on_extensions() {
    let mut dependents = packages();
    dependents.retain(|package| package.dependencies.iter().any(|other| other.starts_with("extensions")));
    dependents.retain(|package| !package.folder.starts_with("tests"));
    assert_eq!(dependents.iter().map(|package| &package.folder).collect::<Vec<_>>(), [Path::new("cli")]);
}

pub(super) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// Returns the files that git tracks. A checkout has others too, like the data of a node that ran in it.
pub(super) fn tracked_files() -> Option<Vec<String>> {
    let output = Command::new("git").args(["ls-files", "-z"]).current_dir(root()).output();
    let listing = String::from_utf8(output.map(|output| output.stdout).unwrap_or_default()).unwrap();
    if listing.is_empty() {
        let _ = writeln!(std::io::stderr().lock(), "SKIPPED: the layout of folders: git lists no files");
        return None;
    }
    Some(listing.split_terminator('\0').map(str::to_owned).collect())
}

#[test]
fn the_top_level_has_twelve_folders() {
    let Some(files) = tracked_files() else { return };
    let folders = files.iter().filter_map(|file| Some(file.split_once('/')?.0));
    let visible: BTreeSet<&str> = folders.filter(|folder| !folder.starts_with('.')).collect();
    assert_eq!(visible, BTreeSet::from(FOLDERS));
}

#[test]
fn each_top_folder_opens_with_its_purpose() {
    for folder in FOLDERS {
        let readme = fs::read_to_string(root().join(folder).join("README.md"));
        let library = fs::read_to_string(root().join(folder).join("src/lib.rs")).unwrap_or_default();
        let opening = match &readme {
            // The title and an empty line come first.
            Ok(readme) => readme.lines().nth(2),
            Err(_) => library.lines().next().and_then(|line| line.strip_prefix("//! ")),
        };
        assert!(
            opening.is_some_and(|line| line.starts_with(char::is_uppercase) && line.split(' ').count() >= 4),
            "{folder}: open README.md or src/lib.rs with a sentence about its purpose"
        );
    }
}

#[test]
fn every_serial_test_waits_for_its_turn() {
    let Some(files) = tracked_files() else { return };
    for file in files.iter().filter(|file| file.starts_with("tests/tests/serial/")) {
        let code = fs::read_to_string(root().join(file)).unwrap();
        let tests = code.matches("#[test]").count() + code.matches("#[tokio::test").count();
        assert_eq!(code.matches("{\n    let _turn = crate::TURN.").count(), tests, "{file}");
    }
}

#[test]
fn a_module_of_the_coordinator_uses_only_those_below_it() {
    const TOP_DOWN: [&str; 12] = [
        "config",
        "api",
        "check",
        "live",
        "health",
        "events",
        "screen",
        "query",
        "cluster",
        "output",
        "metrics",
        "admission",
    ];
    let Some(files) = tracked_files() else { return };
    for file in files.iter().filter(|file| file.ends_with(".rs") && !file.contains("tests")) {
        let Some(path) = file.strip_prefix("coordinator/src/").filter(|&path| path != "lib.rs") else {
            continue;
        };
        let level = TOP_DOWN.iter().position(|&module| module == first_word(path));
        assert!(level.is_some(), "add the module of {file} to the list");
        let code = fs::read_to_string(root().join(file)).unwrap();
        for line in code.lines().filter(|line| !line.trim_start().starts_with("//")) {
            for used in line.split("crate::").skip(1).map(first_word) {
                assert!(TOP_DOWN[level.unwrap()..].contains(&used), "{file} reaches upwards: {line}");
            }
        }
    }
}

#[test]
fn the_formats_of_history_know_neither_old_stores_nor_jobs() {
    let Some(mut files) = tracked_files() else { return };
    files.retain(|file| file.starts_with("node/history/src/format/"));
    assert!(!files.is_empty(), "the formats have moved");
    for file in files {
        let code = fs::read_to_string(root().join(&file)).unwrap();
        for line in code.lines().filter(|line| !line.trim_start().starts_with("//")) {
            let mut words = line.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
            assert!(!words.any(|word| matches!(word, "legacy" | "jobs")), "{file} reaches upwards: {line}");
        }
    }
}

fn first_word(text: &str) -> &str {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next().unwrap()
}
