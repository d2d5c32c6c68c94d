//! The metrics and the script that an edge serves.

use super::rig::{TestEdge, code};
use reqwest::StatusCode;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_metric_of_an_edge_and_every_reason_of_a_refusal_is_in_its_document_and_there_from_the_start() {
    let metrics_page = include_str!("../../../docs/metrics.md");
    let edge_page = include_str!("../../../docs/edge.md");
    let rig = TestEdge::start().await;
    let text = rig.get("/metrics").send().await.unwrap().text().await.unwrap();
    let mut exported = 0;
    for line in text.lines() {
        if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
            let name = if kind == "counter" { format!("`{name}_total`") } else { format!("`{name}`") };
            assert!(metrics_page.contains(&name), "{name} is not in docs/metrics.md");
            exported += 1;
        }
        if let Some(reason) = line.strip_prefix("tidemark_edge_requests_refused_total{reason=\"") {
            let reason = reason.split('"').next().unwrap();
            assert!(edge_page.contains(&format!("`{reason}`")), "{reason} is not in docs/edge.md");
        }
    }
    // One more appears with `--forward`.
    assert_eq!(metrics_page.matches("| `tidemark_edge_").count(), exported + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tracker_is_cached_by_browsers_and_missing_paths_are_404() {
    let rig = TestEdge::start().await;
    let first = rig.get("/tidemark.js").header("accept-encoding", "gzip").send().await.unwrap();
    assert_eq!(
        (&first.headers()["content-encoding"], &first.headers()["cross-origin-resource-policy"]),
        (&"gzip".parse().unwrap(), &"cross-origin".parse().unwrap())
    );
    let tag = first.headers()["etag"].clone();
    assert!(first.bytes().await.unwrap().starts_with(b"\x1f\x8b"), "gzip");
    let again = rig.get("/tidemark.js").header("accept-encoding", "gzip").header("if-none-match", tag);
    assert_eq!(TestEdge::status(again).await, StatusCode::NOT_MODIFIED);
    assert!(rig.get("/tidemark.js").send().await.unwrap().text().await.unwrap().contains("localStorage"));
    assert_eq!(code(rig.get("/none").send().await.unwrap()).await, (404, "not_found".to_owned()));
    assert_eq!(code(rig.get("/v1/collect").send().await.unwrap()).await, (405, "unimplemented".to_owned()));
}
