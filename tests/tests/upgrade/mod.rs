//! A real store of each format gives the same answers before, during and after its conversion. The stores are in `tests/upgrade/stores`.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use serde_json::Value;
use std::process::Command;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::members::until;
use tidemark_tests::clusters::processes::{Process, READY_COORDINATOR, READY_NODE, run};
use tidemark_tests::http::{Http, until_ready};

const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/upgrade/stores");

async fn start_node(settings: &[&str]) -> (Process, Http) {
    let node = ["node", "--single", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    let node = Process::start(&[&node, settings].concat(), READY_COORDINATOR).await.unwrap();
    let address = node.address(READY_COORDINATOR);
    until_ready(&[node.address(READY_NODE), address.clone()]).await;
    (node, Http::new(&address))
}

/// Asserts that each complete answer is right. Returns the facts of a partial answer, if there is one.
async fn ask_all(http: &Http, questions: &[Value]) -> Option<String> {
    let mut partial = None;
    for question in questions {
        let query = &question["query"];
        let answer = http.query(query.clone()).await;
        let facts = &answer["facts"];
        if facts["complete"] == true {
            assert_eq!(answer["rows"], question["rows"], "{query}");
            assert_eq!(facts["late"], question["late"], "late events of {query}");
        } else {
            partial = Some(format!("{query}: {facts}"));
        }
    }
    partial
}

async fn is_converted(node: &Process) -> bool {
    let (_, metrics) = Http::new(&node.address(READY_NODE)).get("/metrics").await;
    metrics.lines().any(|line| line.starts_with("tidemark_unconverted_days") && line.ends_with(" 0"))
}

async fn assert_opens(format: u8) {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().to_str().unwrap();
    let archive = format!("{STORES}/{format}.tar.gz");
    assert!(Command::new("tar").args(["-xzf", &archive, "-C", data]).status().unwrap().success());
    let questions = std::fs::read(format!("{STORES}/{format}.json")).unwrap();
    let questions: Vec<Value> = serde_json::from_slice(&questions).unwrap();
    let config = format!("{STORES}/node.toml");
    let settings = ["--config", &config, "--data", data];

    for start in ["first start", "restart"] {
        let (node, http) = start_node(&settings).await;
        until(&format!("the store is converted after the {start}"), WAIT_TIMEOUT, || async {
            ask_all(&http, &questions).await;
            (!is_converted(&node).await).then(|| "days are left".to_owned())
        })
        .await;
        until(&format!("answers are complete after the {start}"), WAIT_TIMEOUT, || {
            ask_all(&http, &questions)
        })
        .await;
        assert_eq!(node.terminate().await, Some(0));
    }
    let verify = ["verify", "--from", "2026-10-30", "--to", "2026-12-23"];
    let output = run(&[&verify[..], &settings].concat()).await;
    assert!(output.status.success(), "{output:?}");
}

#[tokio::test]
async fn a_store_of_format_1_keeps_its_answers() {
    assert_opens(1).await;
}

#[tokio::test]
async fn a_store_of_format_2_keeps_its_answers() {
    assert_opens(2).await;
}

#[tokio::test]
async fn a_store_of_format_3_keeps_its_answers() {
    assert_opens(3).await;
}

#[tokio::test]
async fn a_store_of_format_4_keeps_its_answers() {
    assert_opens(4).await;
}

#[tokio::test]
async fn a_store_of_format_5_keeps_its_answers() {
    assert_opens(5).await;
}

#[tokio::test]
async fn a_store_of_format_6_keeps_its_answers() {
    assert_opens(6).await;
}
