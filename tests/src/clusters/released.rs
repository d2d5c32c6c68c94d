//! Programs of released versions, for tests with members of two versions.
//!
//! They are too large for the repository. `tests/released/unpack` finds them.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns the program of a version, unpacked into `folder`. Prints a notice and returns `None` if there is none for this machine.
pub fn unpack_release(version: &str, test: &str, folder: &Path) -> Option<PathBuf> {
    let program = folder.join(format!("tidemark-{version}"));
    let unpack = concat!(env!("CARGO_MANIFEST_DIR"), "/released/unpack");
    let output = Command::new(unpack).arg(version).arg(&program).output().unwrap();
    if !output.status.success() {
        // Written to the terminal directly, because the test runner hides the output of passing tests.
        let _ =
            write!(std::io::stderr().lock(), "SKIPPED {test}: {}", String::from_utf8_lossy(&output.stderr));
        return None;
    }
    Some(program)
}
