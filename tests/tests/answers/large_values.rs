//! Values beyond the range of a distribution.

use serde_json::json;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::traffic::history_support::noon;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_distribution_with_a_value_that_was_cut_is_not_exact() {
    let cluster = Cluster::start(1, 2, noon(), |_, _| {}).await;
    for (site, load_ms, error) in [("small.example", 4_000_000_000_u64, 0.0), ("large.example", 1 << 40, 1.0)]
    {
        let event = json!([{"site": site, "url": "/", "values": {"load_ms": load_ms}}]);
        assert_eq!(cluster.http.post("/v1/events", event.to_string()).await.1["accepted"], 1);
        let answer = cluster
            .http
            .query(
                json!({"site": site, "from": "2026-03-10", "to": "2026-03-11", "measures": ["load_ms.p95"]}),
            )
            .await;
        assert_eq!(answer["rows"], json!([[load_ms.min(u32::MAX.into())]]));
        assert_eq!(answer["facts"]["errors"]["load_ms"].as_f64(), Some(error), "{answer}");
    }
}
