//! Client examples: those of `deploy/examples` in other languages, each with its own tests, `client/examples`, and the views of
//! `docs/live-sql.md`.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tidemark_tests::clusters::processes::{Process, program};

/// The shortest timeout that pip allows, so that a machine without network fails quickly.
const PIP: [&str; 9] =
    ["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--retries", "1", "--timeout", "15"];

#[test]
#[ignore = "takes minutes: `tests/long` runs it"]
fn the_python_example_sends_asks_and_subscribes() {
    let folder = examples().join("python");
    test_in_python(&folder, "test_example.py");
}

#[test]
#[ignore = "takes minutes: `tests/long` runs it"]
fn the_notebook_draws_a_week() {
    test_in_python(&examples().join("notebook"), "test_notebook.py");
}

#[test]
#[ignore = "takes minutes: `tests/long` runs it"]
fn documented_sql_has_each_acknowledged_event_once_at_random_moments() {
    test_in_python(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients/seam"), "test_seam.py");
}

#[test]
#[ignore = "takes minutes: `tests/long` runs it"]
fn the_node_example_sends_asks_and_subscribes() {
    let folder = examples().join("node");
    match npm(&folder) {
        Ok(()) => test(Command::new("node").args(["--test", "example.test.js"]).current_dir(folder)),
        Err(why) => skipped("the Node.js example", &why),
    }
}

#[test]
#[ignore = "needs pip: `tests/long` runs it"]
fn the_official_mcp_client_uses_all_tools_on_both_transports() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients/mcp");
    match python(&folder) {
        Ok(python) => test(Command::new(python).arg("test_client.py").current_dir(folder)),
        Err(why) => skipped("the official MCP client", &why),
    }
}

#[test]
#[ignore = "takes minutes: `tests/long` runs it"]
fn no_request_gets_a_reply_outside_the_openapi_description() {
    test_in_python(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients/openapi"),
        "test_description.py",
    );
}

#[tokio::test]
async fn the_rust_example_sends_asks_and_subscribes() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data").display().to_string();
    let arguments = ["node", "--single", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data", &data];
    let node = Process::start(&arguments, "coordinator is listening").await.unwrap();
    let [to, at] =
        ["the node serves", "coordinator is listening"].map(|what| format!("http://{}", node.address(what)));
    let example = tidemark_tests::clusters::processes::profile_folder().join("examples/page_views");
    assert!(example.exists(), "{} is not built: run `cargo test --workspace`", example.display());
    let spool = folder.path().join("spool");
    for (run, views) in [(1, 1_000), (2, 2_000)] {
        let output =
            tokio::process::Command::new(&example).args([&to, &at]).arg(&spool).output().await.unwrap();
        let said = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success(), "{run}: {said}{}", String::from_utf8_lossy(&output.stderr));
        assert!(
            said.contains("1000 of 1000 events counted, 0 rejected") && said.contains("complete"),
            "{said}"
        );
        // The answers of the query and the subscription contain all events that were sent by then.
        let counted = |line: &str| line.strip_prefix("/articles/")?.split("  ").nth(1)?.parse::<u64>().ok();
        let rows: Vec<u64> = said.lines().filter_map(counted).collect();
        assert_eq!((rows.len(), rows.iter().sum::<u64>()), (6, 2 * views), "{said}");
    }
    assert_eq!(node.terminate().await, Some(0));
}

fn examples() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("deploy/examples")
}

/// Runs a script with the packages that its folder requires.
fn test_in_python(folder: &Path, script: &str) {
    match python(folder) {
        Ok(python) => test(Command::new(python).arg(script).current_dir(folder)),
        Err(why) => skipped(script, &why),
    }
}

/// Runs a test to its end. Removes environment variables that would select another cluster or a proxy.
fn test(command: &mut Command) {
    let command = command.stdin(Stdio::null()).env("TIDEMARK_PROGRAM", program());
    for other in ["TIDEMARK_CA", "TIDEMARK_TOKEN", "http_proxy", "https_proxy", "grpc_proxy"] {
        command.env_remove(other);
    }
    let output = command.output().unwrap();
    let said = [&output.stdout[..], &output.stderr].map(String::from_utf8_lossy).join("\n");
    assert!(output.status.success(), "the example's own test failed:\n{said}");
}

/// Writes to the terminal directly, because the test runner hides the output of passing tests.
fn skipped(what: &str, why: &str) {
    let _ = writeln!(std::io::stderr().lock(), "SKIPPED: {what}: {why}");
}

/// Installs the packages of the example's `requirements.txt`, and returns the path of Python.
///
/// # Errors
/// If Python, pip, openssl or the network is missing.
fn python(folder: &Path) -> Result<PathBuf, String> {
    run(Command::new("openssl").arg("version"))?;
    let name = folder.file_name().unwrap().to_string_lossy();
    let venv = cache().join(format!("examples-{name}-venv"));
    let wanted = fs::read_to_string(folder.join("requirements.txt")).map_err(|why| why.to_string())?;
    let python = venv.join("bin/python");
    let installed = venv.join("installed");
    let _lock = lock(&format!("examples-{name}-venv.lock"))?;
    if !fs::read_to_string(&installed).is_ok_and(|what| what == wanted) || !python.exists() {
        run(Command::new("python3").args(["-m", "venv", "--clear"]).arg(&venv))?;
        run(Command::new(&python).args(PIP).arg("-r").arg(folder.join("requirements.txt")))?;
        fs::write(installed, wanted).map_err(|why| why.to_string())?;
    }
    Ok(python)
}

/// Installs the packages of the example's `package-lock.json`.
///
/// # Errors
/// If Node.js, npm, openssl or the network is missing.
fn npm(folder: &Path) -> Result<(), String> {
    run(Command::new("openssl").arg("version"))?;
    run(Command::new("node").arg("--version"))?;
    let wanted = fs::read(folder.join("package-lock.json")).map_err(|why| why.to_string())?;
    let _lock = lock("examples-npm.lock")?;
    let installed = folder.join("node_modules/installed-lock.json");
    if !fs::read(&installed).is_ok_and(|what| what == wanted) {
        run(Command::new("npm").args(["ci", "--no-audit", "--no-fund"]).current_dir(folder))?;
        fs::write(installed, wanted).map_err(|why| why.to_string())?;
    }
    Ok(())
}

fn cache() -> PathBuf {
    PathBuf::from(env!("CARGO_TARGET_TMPDIR"))
}

/// Locks an installation, because several test programs may install at the same time.
fn lock(name: &str) -> Result<File, String> {
    fs::create_dir_all(cache()).map_err(|why| why.to_string())?;
    let lock = File::create(cache().join(name)).map_err(|why| why.to_string())?;
    lock.lock().map_err(|why| why.to_string())?;
    Ok(lock)
}

fn run(command: &mut Command) -> Result<(), String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.stdin(Stdio::null()).output().map_err(|why| format!("{name}: {why}"))?;
    if output.status.success() {
        Ok(())
    } else {
        let said = String::from_utf8_lossy(&output.stderr);
        Err(format!("{name}: {}", said.trim().lines().last().unwrap_or("failed")))
    }
}
