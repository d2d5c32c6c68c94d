//! Checks that every test file belongs to a test program.
//!
//! Packages with a `tests/all.rs` list their test programs explicitly (`autotests = false`). A new file would be ignored silently.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use super::tree::{packages, root, tracked_files};
use std::fs;

#[test]
fn every_test_file_belongs_to_a_program() {
    let workspace = root();
    let mut named = 0;
    let mut left_out = Vec::new();
    for package in packages() {
        let package = workspace.join(package.folder);
        let Ok(all) = fs::read_to_string(package.join("tests/all.rs")) else { continue };
        // The package of the program is the workspace root.
        let manifest = fs::read_to_string(package.join("Cargo.toml"));
        let manifest = manifest.or_else(|_| fs::read_to_string(workspace.join("Cargo.toml"))).unwrap();
        for file in fs::read_dir(package.join("tests")).unwrap() {
            let file = file.unwrap().path();
            if file.extension().is_none_or(|extension| extension != "rs") {
                continue;
            }
            let name = file.file_stem().unwrap().to_str().unwrap();
            let module = format!("mod {name};");
            let program = format!("name = \"{name}\"");
            if all.lines().any(|line| line == module) || manifest.lines().any(|line| line == program) {
                named += 1;
            } else {
                left_out.push(file)
            }
        }
    }
    assert!(named > 0, "packages are looked for elsewhere than they are");
    assert!(left_out.is_empty(), "neither all.rs nor Cargo.toml names {left_out:?}");
}

#[test]
fn every_module_in_a_folder_of_tests_is_declared() {
    let Some(files) = tracked_files() else { return };
    let mut declared = 0;
    for file in files.iter().filter(|file| file.contains("/tests/") && !file.ends_with("/main.rs")) {
        let Some(module) = file.strip_suffix("/mod.rs").or(file.strip_suffix(".rs")) else { continue };
        let (folder, name) = module.rsplit_once('/').unwrap();
        let mut parents =
            vec![format!("{folder}/mod.rs"), format!("{folder}/main.rs"), format!("{folder}.rs")];
        // A file beside `all.rs` may be a program of its own, but a folder with `mod.rs` is a module.
        if file.ends_with("/mod.rs") {
            parents.push(format!("{folder}/all.rs"));
        }
        let Some(parent) = parents.iter().find(|parent| files.contains(parent)) else { continue };
        let code = fs::read_to_string(root().join(parent)).unwrap();
        assert!(code.contains(&format!("mod {name};")), "{parent} does not declare {file}");
        declared += 1;
    }
    assert!(declared > 0, "no folder of tests was found");
}
