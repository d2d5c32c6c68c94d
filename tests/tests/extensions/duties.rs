//! Of the nodes that have an alert, one sends its messages.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a panic fails the test")]

use std::fmt;
use std::sync::{Arc, OnceLock};
use tidemark_coordinator::{CoordinatorApi, Extension, ExtensionError};
use tidemark_server::routes::Routes;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::traffic::history_support::noon;
use tokio_util::sync::CancellationToken;

#[derive(Default)]
pub(super) struct CapturedApi(pub(super) OnceLock<CoordinatorApi>);

impl fmt::Debug for CapturedApi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CapturedApi")
    }
}

impl Extension for CapturedApi {
    fn start(&self, api: &CoordinatorApi, _: &CancellationToken) -> Result<Routes, ExtensionError> {
        self.0.get_or_init(|| api.clone());
        Ok(Routes::default())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_leaves_a_duty_only_to_an_older_node_that_has_it() {
    let captured = Arc::new(CapturedApi::default());
    let mut cluster = Cluster::start(3, 4, noon(), |node, coordinator| {
        node.duties = vec!["everywhere".to_owned(), format!("only-{}", node.id)];
        coordinator.member = Some("n1".parse().unwrap());
        coordinator.extensions = vec![Arc::clone(&captured) as _];
    })
    .await;
    let api = captured.0.get().unwrap();
    assert!(!api.is_on_duty("everywhere").await);
    assert!(api.is_on_duty("only-n1").await);
    cluster.stop_node(0).await;
    assert!(api.is_on_duty("everywhere").await, "n2 is younger");
}
