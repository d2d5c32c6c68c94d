//! Checks the folders of the repository: dependencies lead one way.
#![allow(clippy::unwrap_used, reason = "tests")]

use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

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
    const TOP_DOWN: [&str; 13] = [
        "config",
        "api",
        "check",
        "live",
        "health",
        "events",
        "headline_judge",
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
fn imports_between_sibling_modules_lead_one_way() {
    let Some(mut files) = tracked_files() else { return };
    files.retain(|file| file.ends_with(".rs") && !file.contains("tests"));
    let layers = fs::read_to_string(root().join("tests/tests/repository/layers.txt")).unwrap();
    let lines: Vec<&str> = layers.lines().filter(|line| !line.starts_with('#')).collect();
    for paragraph in lines.join("\n").trim().split("\n\n") {
        let (folder, words) = paragraph.split_once(':').unwrap();
        let (allowed, top_down): (Vec<&str>, Vec<&str>) =
            words.split_whitespace().partition(|word| word.contains('>'));
        let upwards = upward_imports(folder, &top_down, &files);
        assert_eq!(
            upwards.iter().map(String::as_str).collect::<BTreeSet<_>>(),
            BTreeSet::from_iter(allowed),
            "{folder}: move the shared item down, or change layers.txt"
        );
    }
}

/// Returns `a>b` for each module `a` of the folder that uses an earlier module `b`, directly or through a re-export.
fn upward_imports(folder: &str, top_down: &[&str], files: &[String]) -> BTreeSet<String> {
    let own_file =
        files.iter().find(|file| matches!(file.strip_prefix(folder), Some(".rs" | "/mod.rs" | "/lib.rs")));
    assert!(own_file.is_some(), "{folder} has moved: change layers.txt");
    let own_code = product_code(own_file.unwrap());
    let absolute = format!("crate{}::", folder.split_once("/src").unwrap().1.replace('/', "::"));
    let mut upwards = BTreeSet::new();
    for file in files.iter().filter(|&file| Some(file) != own_file) {
        let Some(path) = file.strip_prefix(&format!("{folder}/")) else { continue };
        let module = first_word(path);
        let level = top_down.iter().position(|&listed| listed == module);
        assert!(level.is_some(), "add the module of {file} to layers.txt");
        let relative = "super::".repeat(path.trim_end_matches("/mod.rs").split('/').count());
        let code = product_code(file);
        let used = &names_after(&relative, &code) | &names_after(&absolute, &code);
        for above in &top_down[..level.unwrap()] {
            if used.contains(above) || !used.is_disjoint(&names_after(&format!("use {above}::"), &own_code)) {
                upwards.insert(format!("{module}>{above}"));
            }
        }
    }
    upwards
}

/// Returns a file without its comments and its tests.
fn product_code(file: &str) -> String {
    let text = fs::read_to_string(root().join(file)).unwrap();
    let lines = text.lines().take_while(|line| !line.ends_with("mod tests {"));
    lines.filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n")
}

/// Returns the next name of each path that starts with `prefix`: `a` and `b` for `super::{a, b::C}`.
fn names_after<'a>(prefix: &str, code: &'a str) -> BTreeSet<&'a str> {
    let mut names = BTreeSet::new();
    for (at, _) in code.match_indices(prefix).filter(|&(at, _)| !code[..at].ends_with("::")) {
        let rest = &code[at + prefix.len()..];
        let list = rest.strip_prefix('{').map_or(first_word(rest), |list| list.split(';').next().unwrap());
        names.extend(list.split(',').map(|path| first_word(path.trim_start())));
    }
    names.retain(|name| !name.is_empty());
    names
}

fn first_word(text: &str) -> &str {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next().unwrap()
}
