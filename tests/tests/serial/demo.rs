//! Time until the demo has printed its addresses and commands.

use std::process::Stdio;
use std::time::Duration;
use tidemark_tests::clusters::processes::program;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;
use tokio::time::timeout;

#[tokio::test]
async fn the_demo_starts_at_once() {
    let _turn = crate::TURN.write().await;
    // A killed demo leaves its data behind.
    let folder = tempfile::tempdir().unwrap();
    let mut demo = Command::new(program())
        .args(["demo", "--days", "1", "--rate", "0.1", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"])
        .env("TMPDIR", folder.path())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(demo.stdout.take().unwrap()).lines();
    let last_command =
        async { while !lines.next_line().await.unwrap().expect("the demo runs").contains("\"groupBy\"") {} };
    timeout(Duration::from_secs(10), last_command).await.expect("the demo starts in time");
    demo.kill().await.unwrap();
}
