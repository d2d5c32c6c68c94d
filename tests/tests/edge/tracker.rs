//! The tracker in a browser: runs the tests of `edge/e2e` with the system's Chromium.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use tidemark_tests::browser::ready;
use tidemark_tests::clusters::processes::program;

#[test]
#[ignore = "takes minutes: `tests/long` runs it"]
fn the_browser_tests_of_the_tracker_pass() {
    run(&["tracker.test.mjs", "blogs.test.mjs", "products.test.mjs", "orders.test.mjs"]);
}

#[test]
#[ignore = "needs Chromium: `tests/long` runs it"]
fn each_sale_has_the_credit_that_a_plain_model_of_readers_gives_it() {
    run(&["readers/readers.test.mjs"]);
}

#[test]
#[ignore = "needs Chromium: `tests/long` runs it"]
fn the_recipes_for_shopify_and_stripe_give_revenue_by_source() {
    run(&["shops/shopify.test.mjs", "shops/stripe.test.mjs"]);
}

fn run(files: &[&str]) {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("edge/e2e");
    let chromium = match ready(&tests, Path::new(env!("CARGO_TARGET_TMPDIR"))) {
        Ok(chromium) => chromium,
        Err(why) => {
            // Written to the terminal directly, because the test runner hides the output of passing tests.
            let _ = writeln!(std::io::stderr().lock(), "SKIPPED: the tracker in a browser: {why}");
            return;
        }
    };
    let mut command = Command::new("node");
    command.args(["--test", "--test-reporter", "spec"]).args(files).current_dir(&tests);
    command.env("CHROMIUM", chromium).env("TIDEMARK_PROGRAM", program()).stdin(Stdio::null());
    assert!(command.status().unwrap().success(), "a browser test failed: see above");
}
