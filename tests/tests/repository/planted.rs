//! Checks that `planted.patch` fits the code. `tests/simulation/planted` searches for its defects.
//!
//! These tests are not with those of the simulator: a child process would hold the locks of their journals while it starts.

use std::io::{ErrorKind, Write as _};
use std::process::Command;

#[test]
fn the_patch_with_planted_defects_applies() {
    let mut git = Command::new("git");
    git.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    git.args(["apply", "--check", "--unidiff-zero", "--recount", "tests/simulation/planted.patch"]);
    let output = match git.output() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let _ = writeln!(std::io::stderr().lock(), "SKIPPED: planted defects: git is not installed");
            return;
        }
        output => output.unwrap(),
    };
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "edit tests/simulation/planted.patch as its first lines describe:\n{errors}"
    );
}

#[test]
fn each_hunk_replaces_a_line_so_that_line_numbers_do_not_matter() {
    for hunk in include_str!("../../simulation/planted.patch").split("\n@@ ").skip(1) {
        assert!(hunk.lines().nth(1).is_some_and(|line| line.starts_with('-')), "{hunk}");
    }
}
