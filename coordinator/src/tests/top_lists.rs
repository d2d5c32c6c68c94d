//! Top lists with more rows than a node sends.

use super::support::paused_cluster::PausedCluster;
use super::support::test_cluster::event;
use serde_json::json;
use tidemark_model::query::MAX_LIMIT;
use tidemark_proto::v1;

fn visits(url: &str, count: i64) -> v1::Event {
    let start = v1::event::ValuesEntry { key: "visit_start".into(), value: count };
    v1::Event { values: vec![start], ..event("s.de", url, "", &[]) }
}

#[tokio::test(start_paused = true)]
async fn the_top_page_by_a_derived_measure_is_chosen_from_all_pages() {
    let cluster = PausedCluster::of(1).await;
    let mut events = vec![visits("/leaf", 1)];
    for page in 0..=MAX_LIMIT {
        let url = format!("/{page}");
        let mark = v1::Event { kind: "visit_continued".into(), ..event("s.de", &url, "", &[]) };
        events.extend([visits(&url, 2), mark.clone(), mark]);
    }
    cluster.ingest(events);
    let top = |measure| json!({"site": "s.de", "groupBy": ["url"], "measures": [measure], "limit": 1});
    for (measure, number) in [("bounces", json!(1)), ("bounce_rate", json!(1.0))] {
        let answer = cluster.query(&top(measure)).await;
        assert_eq!(answer["rows"], json!([["/leaf", number]]));
        assert_eq!(
            (&answer["facts"]["complete"], &answer["facts"]["truncated"]),
            (&json!(true), &json!(true))
        );
    }
}
