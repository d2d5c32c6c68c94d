//! Checks that every test file belongs to a test program.
//!
//! Packages with a `tests/all.rs` list their test programs explicitly (`autotests = false`). A new file would be ignored silently.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use super::tree::packages;
use std::fs;
use std::path::Path;

#[test]
fn every_test_file_belongs_to_a_program() {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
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
