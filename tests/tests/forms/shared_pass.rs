//! The queries of a screen read each old file once, and get the answers that they would get alone.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::runner::compact;
use super::support::{ask_all, clock, days_before, relax_timeouts};
use serde_json::{Value, json};
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::traffic::history_support::DAY;

const SITE: &str = "news.example";

fn cards(from: EventTime) -> [Value; 3] {
    [json!([]), json!(["url"]), json!(["device"])].map(|groups| {
        let filters = json!([{"dimension": "country", "in": ["DE"]}]);
        json!({"site": SITE, "from": from.to_string(), "groupBy": groups, "filters": filters})
    })
}

/// Returns the rows of each answer, and the steps of the plan.
async fn explain(cluster: &Cluster, queries: &[Value]) -> (Vec<Value>, Vec<Value>) {
    let (_, reply) =
        cluster.http.post("/v1/screen", json!({"queries": queries, "explain": true}).to_string()).await;
    let rows = reply["answers"].as_array().unwrap().iter().map(|answer| answer["rows"].clone());
    (rows.collect(), reply["plan"].as_array().unwrap().clone())
}

fn count(plan: &[Value], name: &str) -> u64 {
    plan.iter().filter_map(|step| step["counts"][name].as_u64()).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_days_are_decoded_once_for_all_cards_and_not_again_when_the_range_moves() {
    let clock = clock();
    let first = days_before(clock.now(), 10);
    let mut cluster = Cluster::start(1, 2, clock, relax_timeouts).await;
    let mut events = Vec::new();
    for at in 0..210_u32 {
        let dimensions =
            json!({"country": if at % 3 == 0 { "DE" } else { "FR" }, "device": (at % 5).to_string()});
        let time = first.plus(at % 2 * DAY).to_string();
        events.push(
            json!({"site": SITE, "url": format!("/{}", at % 7), "time": time, "dimensions": dimensions}),
        );
    }
    assert_eq!(cluster.http.post("/v1/events", json!(events).to_string()).await.1["accepted"], 210);
    let (alone, _) = ask_all(&cluster.http, &cards(first)).await;
    compact(&mut cluster, 2).await;

    let (rows, plan) = explain(&cluster, &cards(first)).await;
    assert_eq!(rows, alone);
    assert_eq!(count(&plan, "files read for several queries"), 2, "{plan:?}");
    assert!(count(&plan, "events decoded") > 0, "{plan:?}");

    let (rows, plan) = explain(&cluster, &cards(first.plus(DAY))).await;
    assert_eq!(rows[0], json!([[35]]));
    assert_eq!(count(&plan, "events decoded"), 0, "{plan:?}");

    // Both passes of these rankings are shared.
    let rankings = ["visitors", "engaged_ms"].map(|measure| {
        json!({"site": SITE, "from": first.to_string(), "groupBy": ["url"], "measures": ["views", measure]})
    });
    let (rows, plan) = explain(&cluster, &rankings).await;
    assert_eq!(count(&plan, "files read for several queries"), 4, "{plan:?}");
    assert_eq!([&rows[0][0][1], &rows[1][0][1]], [&json!(30); 2]);

    // A part of a day comes from its Parquet table.
    let mut mornings = cards(first);
    for card in &mut mornings {
        card["to"] = json!(first.plus(DAY / 288).to_string());
    }
    let (rows, plan) = explain(&cluster, &mornings).await;
    assert!(plan.iter().any(|step| step["name"] == "store: segments"), "{plan:?}");
    assert!(count(&plan, "files read for several queries") > 0, "{plan:?}");
    assert_eq!(rows[0], json!([[35]]));
    assert_eq!(rows[1], Value::from_iter((0..7).map(|page| json!([format!("/{page}"), 5]))));
    assert_eq!(rows[2], Value::from_iter((0..5).map(|device| json!([device.to_string(), 7]))));
}
