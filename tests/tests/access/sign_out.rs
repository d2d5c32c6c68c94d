//! A sign-out holds at all coordinators, as real processes.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use super::tenants::until;
use reqwest::{Method, Response};
use serde_json::json;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::processes::{Process, READY_COORDINATOR, READY_NODE, free_port, run};
use tidemark_tests::clusters::secured::Secured;

pub(super) struct Members(pub(super) Secured);

impl Members {
    pub(super) fn new() -> Self {
        Self(Secured::with_certificates(&["127.0.0.1"]).with_token())
    }

    async fn start(&self, arguments: &[&str], ready: &str) -> Process {
        let flags = self.0.flags();
        let mut arguments = [arguments, &["--replication", "1", "--shards", "4"]].concat();
        arguments.extend(flags.iter().map(String::as_str));
        Process::start(&arguments, ready).await.unwrap()
    }

    pub(super) async fn node(&self, name: &str, address: &str, more: &[&str]) -> Process {
        let data = self.0.folder().join(name).display().to_string();
        let store = format!("{data}-store");
        let fixed = [
            "node", "--id", name, "--listen", address, "--seeds", address, "--data", &data, "--store", &store,
        ];
        self.start(&[&fixed, more].concat(), READY_NODE).await
    }

    pub(super) async fn coordinator(&self, node: &str, more: &[&str]) -> Process {
        self.start(
            &[&["coordinator", "--http", &address(), "--seeds", node], more].concat(),
            READY_COORDINATOR,
        )
        .await
    }

    async fn send(&self, at: &Process, method: Method, path: &str, cookie: &str) -> Response {
        let url = format!("https://{}{path}", at.address(READY_COORDINATOR));
        self.0.http().request(method, url).header("cookie", cookie).send().await.unwrap()
    }

    async fn sign_in(&self, at: &Process) -> String {
        let request = self.0.http().post(format!("https://{}/session", at.address(READY_COORDINATOR)));
        let reply = request.json(&json!({ "token": self.0.token() })).send().await.unwrap();
        reply.headers()["set-cookie"].to_str().unwrap().split(';').next().unwrap().to_owned()
    }

    async fn sign_out(&self, at: &Process, cookie: &str) {
        assert_eq!(self.send(at, Method::DELETE, "/session", cookie).await.status(), 204);
    }

    async fn accepts(&self, at: &Process, cookie: &str) -> bool {
        self.send(at, Method::GET, "/v1/describe", cookie).await.status() == 200
    }
}

pub(super) fn address() -> String {
    format!("127.0.0.1:{}", free_port())
}

#[tokio::test]
async fn a_copied_cookie_ends_at_other_coordinators_and_after_a_restart_of_everything() {
    let members = Members::new();
    let seed = address();
    let node = members.node("n1", &seed, &[]).await;
    let first = members.coordinator(&seed, &[]).await;
    let [copied, during_outage, colleague] =
        [members.sign_in(&first).await, members.sign_in(&first).await, members.sign_in(&first).await];
    let second = members.coordinator(&seed, &[]).await;
    until("the session is valid", async || members.accepts(&second, &copied).await).await;
    let stream = members.send(&second, Method::GET, "/v1/watch?site=a.example", &copied).await;
    assert_eq!(stream.status(), 200);
    members.sign_out(&first, &copied).await;
    assert!(tokio::time::timeout(WAIT_TIMEOUT, stream.bytes()).await.is_ok(), "the stream ends");
    assert!(!members.accepts(&second, &copied).await);

    let stored = members.0.folder().join("n1-store/sign-outs");
    until("the store has it", async || std::fs::read_dir(&stored).is_ok_and(|files| files.count() == 1))
        .await;
    node.kill().await;
    assert!(members.accepts(&second, &colleague).await, "sessions outlast the nodes");
    first.kill().await;
    second.kill().await;
    let later = members.coordinator(&seed, &[]).await;
    assert!(!members.accepts(&later, &copied).await);
    members.sign_out(&later, &during_outage).await;
    let _node = members.node("n1", &seed, &[]).await;
    let last = members.coordinator(&seed, &[]).await;
    for coordinator in [&later, &last] {
        until("the sign-outs are read", async || members.accepts(coordinator, &colleague).await).await;
        assert!(!members.accepts(coordinator, &copied).await);
        until("the late sign-out arrives", async || !members.accepts(coordinator, &during_outage).await)
            .await;
    }
}

#[tokio::test]
async fn a_restore_of_an_earlier_backup_revives_no_copied_cookie() {
    let members = Members::new();
    let [store, backups, restored] =
        ["n1-store", "backups", "n2-store"].map(|name| members.0.folder().join(name).display().to_string());
    let seed = address();
    let node = members.node("n1", &seed, &[]).await;
    let coordinator = members.coordinator(&seed, &[]).await;
    let copied = members.sign_in(&coordinator).await;
    until("the backup", async || {
        run(&["backup", "--store", &store, "--to", &backups]).await.status.success()
    })
    .await;
    members.sign_out(&coordinator, &copied).await;
    node.kill().await;
    coordinator.kill().await;

    assert!(run(&["restore", "--from", &backups, "--store", &restored]).await.status.success());
    let seed = address();
    let _node = members.node("n2", &seed, &[]).await;
    let first = members.coordinator(&seed, &[]).await;
    let fresh = members.sign_in(&first).await;
    let second = members.coordinator(&seed, &[]).await;
    until("the sign-outs are read", async || members.accepts(&second, &fresh).await).await;
    assert!(!members.accepts(&second, &copied).await);
}

#[tokio::test]
async fn a_copied_cookie_ends_in_another_region() {
    let members = Members::new();
    let [eu, us] = [address(), address()];
    let in_eu = ["--region", "eu", "--region-nodes", &format!("us={us}")];
    let in_us = ["--region", "us", "--region-nodes", &format!("eu={eu}")];
    let _nodes = [members.node("e1", &eu, &in_eu).await, members.node("u1", &us, &in_us).await];
    let near = members.coordinator(&eu, &in_eu).await;
    let far = members.coordinator(&us, &in_us).await;
    let cookie = members.sign_in(&near).await;
    assert!(members.accepts(&far, &cookie).await);
    members.sign_out(&near, &cookie).await;
    until("the other region refuses the copy", async || !members.accepts(&far, &cookie).await).await;
}
