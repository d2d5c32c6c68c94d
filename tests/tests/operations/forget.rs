//! Properties reach the archive, and `tidemark forget` removes one visitor and their properties from it.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use crate::forms::runner::{Case, Form};
use crate::forms::support::{clock, days_before, relax_timeouts, restart};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tidemark_history::catalog::{Catalog, CatalogSettings};
use tidemark_history::export::stored_flushes;
use tidemark_history::format::cold::OldEvents;
use tidemark_history::format::table::read_visible_blocks;
use tidemark_history::jobs::forget::ForgetRequest;
use tidemark_history::jobs::{self, JobContext};
use tidemark_history::store::{Store, StoreLocation};
use tidemark_model::data::blocks::block::DecodedBlock;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::events::event::visitor_hash;
use tidemark_model::data::time::Clock as _;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::clusters::processes::run;
use tidemark_tests::traffic::history_support::{catalog, job_settings, verify};

const SHARDS: u32 = 8;

/// Returns the properties of all archived events.
async fn properties(cluster: &Cluster) -> BTreeSet<String> {
    let store = Store::attach(&StoreLocation::Folder(cluster.folder.path().join("history"))).unwrap();
    let catalog = Catalog::load(store.clone(), CatalogSettings::new(1)).await.unwrap();
    let mut found = BTreeSet::new();
    for raw in stored_flushes(&catalog.current()) {
        let bytes = store.get(&raw.segment.path).await.unwrap();
        for block in read_visible_blocks(&raw.segment, &bytes).unwrap() {
            let mut decoded = DecodedBlock::default();
            decoded.read(&block, ShardCount::new(SHARDS).unwrap()).unwrap();
            let events = decoded.to_events().into_iter();
            found.extend(events.map(|event| String::from_utf8(event.properties.to_vec()).unwrap()));
        }
    }
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_visitor_is_forgotten_beside_a_running_node() {
    let clock = clock();
    let cluster = Cluster::start(1, SHARDS, clock.clone(), relax_timeouts).await;
    let hour_ago_ms = clock.now().as_unix_ms() - 3_600_000;
    let events = (0..20).map(|n| {
        json!({
            "site": "shop.example", "url": format!("/{n}"), "time": hour_ago_ms, "kind": "purchase",
            "visitor": if n % 4 == 0 { "ann" } else { "bob" }, "properties": { "order": n },
        })
    });
    let (status, reply) = cluster.http.post("/v1/events", Value::from_iter(events).to_string()).await;
    assert_eq!((status, &reply["accepted"], &reply["ignored"]), (200, &json!(20), &json!([])), "{reply}");
    cluster.until_committed().await;
    let order = |n: u32| format!(r#"{{"order":{n}}}"#);
    assert_eq!(properties(&cluster).await, (0..20).map(order).collect());

    let store = cluster.folder.path().join("history");
    let forget = async |more: &[&str]| {
        let store = ["--store", store.to_str().unwrap(), "--shards", "8"];
        let of_visitor = ["forget", "--site", "shop.example", "--visitor", "ann"];
        let output = run(&[&of_visitor, more, &store].concat()).await;
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    assert!(forget(&["--dry-run"]).await.starts_with("events of the visitor: 5 "));
    assert!(forget(&[]).await.starts_with("visitor removed from events: 5 "));
    assert!(forget(&["--dry-run"]).await.starts_with("events of the visitor: 0 "));
    assert_eq!(properties(&cluster).await, (0..20).filter(|n| n % 4 > 0).map(order).collect());

    let range = ["--from", "2026-03-01", "--to", "2026-04-01"];
    let of_store = ["--store", store.to_str().unwrap(), "--shards", "8"];
    let verified = run(&[&["verify", "--json"], &range[..], &of_store].concat()).await;
    let report: Value = serde_json::from_slice(&verified.stdout).unwrap();
    assert_eq!((&report["equal"], &report["checksummedDays"]), (&json!(true), &json!(0)), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_own_dimensions_of_a_forgotten_visitor_are_gone_in_every_form() {
    const FORMS: [&[Form]; 3] = [&[Form::ClosedTables], &[Form::NewDays], &[Form::NewDays, Form::Months]];
    for forms in FORMS {
        let mut cluster = Cluster::start(1, SHARDS, clock(), |node, coordinator| {
            relax_timeouts(node, coordinator);
            node.old_events = [("*".to_owned(), OldEvents::Returning)].into();
        })
        .await;
        let time = days_before(clock().now(), 40).to_string();
        let view = |visitor: &str| json!({"url": "/", "time": time, "visitor": visitor, "dimensions": {"card": visitor}});
        let events = json!({"site": "shop.example", "events": [view("ann"), view("bob")]});
        cluster.http.post("/v1/events", events.to_string()).await;
        Case { forms, ..Case::ONE_DAY }.run(&mut cluster, async |_, _| {}).await;

        let store = cluster.history();
        let context = JobContext::new(store.clone(), catalog(&store).await, job_settings(SHARDS), clock());
        let request =
            ForgetRequest { site: "shop.example".to_owned(), visitor: visitor_hash(b"ann"), dry_run: false };
        assert_eq!(jobs::forget(&context, &request).await.unwrap().events, 1, "{forms:?}");
        restart(&mut cluster, 1, |_| {}).await;
        let by_card = json!({"site": "shop.example", "from": time, "groupBy": ["more.card"]});
        assert_eq!(json!(cluster.http.rows(by_card).await), json!([["", 1], ["bob", 1]]), "{forms:?}");
        assert!(verify(&store, SHARDS).await.is_equal());
    }
}
