//! Checks the dependencies between the folders of the repository.
#![allow(clippy::unwrap_used, reason = "tests")]

use serde_json::Value;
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
