//! Program of the last release, for tests with members of two versions.
//!
//! It is too large for the repository: `TIDEMARK_RELEASED` names it, or it is packed in the folder `released` beside the test data.

use crate::logs::test_data;
use std::env::consts::{ARCH, OS};
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns the released program, unpacked into `folder`. Prints a notice and returns `None` if there is none for this machine.
pub fn released_program(test: &str, folder: &Path) -> Option<PathBuf> {
    let located = match std::env::var_os("TIDEMARK_RELEASED") {
        Some(program) => Ok(program.into()),
        None => unpack(&test_data().with_file_name("released"), folder),
    };
    match located.and_then(|program| runs(&program).map(|()| program)) {
        Ok(program) => Some(program),
        Err(why) => {
            // Written to the terminal directly, because the test runner hides the output of passing tests.
            let _ = writeln!(std::io::stderr().lock(), "SKIPPED {test}: {why}");
            None
        }
    }
}

fn unpack(released: &Path, folder: &Path) -> Result<PathBuf, String> {
    let ending = format!("-{ARCH}-{OS}.xz");
    let entries = fs::read_dir(released).map_err(|error| format!("{}: {error}", released.display()))?;
    let mut packed: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    packed.retain(|path| path.to_string_lossy().ends_with(&ending));
    let packed = packed.first().ok_or(format!("{} has no program for {ARCH}-{OS}", released.display()))?;
    let program = folder.join("released-tidemark");
    let to = File::create(&program).unwrap();
    let unpacked = Command::new("xz").arg("-dc").arg(packed).stdout(to).status();
    if !unpacked.is_ok_and(|status| status.success()) {
        return Err(format!("xz cannot unpack {}", packed.display()));
    }
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    Ok(program)
}

/// Checks that the program runs here. It may need a newer C library.
fn runs(program: &Path) -> Result<(), String> {
    let output = Command::new(program).arg("--version").output();
    let output = output.map_err(|error| format!("{} does not run: {error}", program.display()))?;
    let message = String::from_utf8_lossy(&output.stderr);
    output.status.success().then_some(()).ok_or(format!("{} does not run: {message}", program.display()))
}
