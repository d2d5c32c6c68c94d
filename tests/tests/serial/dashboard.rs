//! The dashboard in a browser: runs the Playwright tests of `coordinator/dashboard/e2e` with the system's Chromium.
//!
//! Owns: the notice with the reason if the tests cannot run.
//! Does not own: the prerequisites (`tidemark_tests::browser`), the tests (`coordinator/dashboard/e2e/*.spec.ts`), and the clusters, which those tests
//! start, kill and restart themselves.
//!
//! To run a single test and print the browser's log if it fails: `TIDEMARK_E2E="part of its name" cargo test -p tidemark-tests --test
//! serial dashboard -- --ignored`.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use tidemark_tests::browser::ready;
use tidemark_tests::clusters::processes::program;

/// Path of Playwright's command line program, below the packages of the tests.
const PLAYWRIGHT: &str = "node_modules/@playwright/test/cli.js";

#[test]
#[ignore = "takes minutes: `tests/long` runs it"]
fn the_browser_tests_of_the_dashboard_pass() {
    let _turn = crate::TURN.blocking_write();
    run_specs(&[]);
}

#[test]
#[ignore = "needs a browser: `tests/long --brief` runs it"]
fn an_editor_gets_each_answer_within_two_clicks() {
    let _turn = crate::TURN.blocking_write();
    run_specs(&["walk.spec.ts"]);
}

#[test]
#[ignore = "needs a browser: `tests/long --brief` runs it"]
fn bookmarks_of_all_releases_show_what_they_showed() {
    let _turn = crate::TURN.blocking_write();
    run_specs(&["bookmarks.spec.ts"]);
}

/// Runs these files, or all if there are none.
fn run_specs(files: &[&str]) {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("coordinator/dashboard/e2e");
    let temporary = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let chromium = match tidemark_dashboard::MISSING_REASON {
        "" => ready(&tests, temporary),
        absent => Err(absent.to_owned()),
    };
    let chromium = match chromium {
        Ok(chromium) => chromium,
        Err(why) => {
            // Written to the terminal directly, because the test runner hides the output of passing tests.
            let _ = writeln!(std::io::stderr().lock(), "SKIPPED: the dashboard in a browser: {why}");
            return;
        }
    };
    let mut command = Command::new("node");
    command.arg(PLAYWRIGHT).arg("test").args(files).current_dir(&tests).stdin(Stdio::null());
    if let Ok(name) = std::env::var("TIDEMARK_E2E") {
        command.args(["--grep", &name]);
    }
    let results = temporary.join("dashboard");
    command
        .env("CHROMIUM", chromium)
        .env("TIDEMARK_PROGRAM", program())
        .env("TIDEMARK_E2E_RESULTS", &results);
    let status = command.status().unwrap();
    assert!(
        status.success(),
        "a browser test failed: see above, and the screenshots in {}",
        results.display()
    );
}
