//! `tidemark segments` on the store of a real node.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use crate::forms::support::until_files;
use serde_json::json;
use std::path::Path;
use std::time::Duration;
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;
use tidemark_tests::clusters::processes::{READY_COORDINATOR, program};
use tidemark_tests::clusters::single_node::SingleNode;
use tidemark_tests::http::until_ready;
use tokio::process::Command;

fn count_files(folder: &Path) -> usize {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries.map(|path| if path.is_dir() { count_files(&path) } else { 1 }).sum()
}

#[tokio::test]
async fn segments_writes_to_the_store_only_if_asked() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("history");
    std::fs::create_dir(&store).unwrap();
    let node = SingleNode::start(&["--store", store.to_str().unwrap(), "--settle", "100ms"]).await;
    until_ready(&[node.process.address(READY_COORDINATOR)]).await;
    let time = SystemClock.now().minus(Duration::from_secs(1_200)).to_string();
    let event = json!({ "site": "example.com", "url": "/", "time": time });
    assert_eq!(node.http().post("/v1/events", event.to_string()).await.1["accepted"], 1);
    until_files(&store, "commits", 1).await;
    node.process.terminate().await;

    let files = count_files(&store);
    for (flags, written) in [(&[][..], 0), (&["--write"], 1)] {
        let mut command = Command::new(program());
        command.args(["segments", "--since", "2h", "--store"]).arg(&store).args(flags);
        let output = command.env("TMPDIR", folder.path()).output().await.unwrap();
        let listed = String::from_utf8(output.stdout).unwrap();
        assert!(Path::new(listed.trim()).is_file(), "{listed}");
        assert_eq!(count_files(&store), files + written);
    }
}
