//! A site has one name, and its events are found under all spellings that are stored.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use crate::forms::support::{clock, days_before, relax_timeouts, restart, until_files};
use prost::Message as _;
use serde_json::{Value, json};
use std::time::Duration;
use tidemark_client::QueryClient;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::sharding::{ShardCount, page_hash};
use tidemark_model::data::blocks::split::{SplitRules, split};
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_proto::v1;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::clusters::processes::run;
use tidemark_tests::traffic::history_support::{DAY, send_blocks};

const SHARDS: u32 = 8;

fn views(site: &str, url: &str, count: usize, time: EventTime) -> Vec<v1::Event> {
    let (site, url) = (site.to_owned().into(), url.to_owned().into());
    vec![v1::Event { site, url, time_ms: time.as_unix_ms(), ..v1::Event::default() }; count]
}

/// Returns a block with events of one page, under their site as it is spelled.
fn block_as_spelled(seq: u64, events: &[v1::Event], now: EventTime) -> v1::Block {
    let site = std::str::from_utf8(&events[0].site).unwrap();
    let url = std::str::from_utf8(&events[0].url).unwrap();
    // Splitting replaces a spelling by its name, so it gets a placeholder of the same length.
    let placeholder = "x".repeat(site.len());
    let mut events = events.to_vec();
    for event in &mut events {
        event.site = placeholder.clone().into();
    }
    let producer = ProducerId::from_u128(u128::MAX).to_wire();
    let batch = v1::EventBatch { producer, seq, sealed_at_ms: now.as_unix_ms(), events };
    let shards = ShardCount::new(SHARDS).unwrap();
    let times = TimeRules { accept_late: Duration::MAX, ..TimeRules::default() };
    let rules = SplitRules { schema: None, keep_params: &KeepParams::default(), times, shards };
    let block = split(&batch, &rules, now).unwrap().blocks.remove(0);
    let mut columns = v1::Columns::decode(block.columns).unwrap();
    columns.dictionary = std::str::from_utf8(&columns.dictionary).unwrap().replace(&placeholder, site).into();
    let shard = shards.shard_of(page_hash(site, url)).get();
    v1::Block { shard, columns: columns.encode_to_vec().into(), ..block }
}

async fn send_as_spelled(cluster: &Cluster, events: Vec<v1::Event>, now: EventTime) {
    let pages = events.chunk_by(|a, b| a.site == b.site && a.url == b.url);
    let blocks = (1..).zip(pages).map(|(seq, events)| block_as_spelled(seq, events, now));
    send_blocks(&cluster.url(0), blocks.collect()).await;
}

async fn get(cluster: &Cluster, path: &str) -> Value {
    let (status, body) = cluster.http.get(path).await;
    assert_eq!(status, 200, "{body}");
    serde_json::from_str(&body).unwrap()
}

async fn sites(cluster: &Cluster) -> v1::SitesReply {
    let client = QueryClient::connect(&format!("http://{}", cluster.http_address)).await.unwrap();
    client.sites().await.unwrap()
}

async fn assert_found_together(cluster: &Cluster, day: EventTime) {
    let rows = async |mut query: Value| {
        query["from"] = day.to_string().into();
        query["to"] = day.plus(DAY).to_string().into();
        json!(cluster.http.rows(query).await)
    };
    for (site, views) in
        [("a.example", 242), ("WWW.a.example", 242), ("bücher.example", 3), ("xn--bcher-kva.example", 3)]
    {
        assert_eq!(rows(json!({"site": site})).await, json!([[views]]), "{site}");
    }
    // Under each spelling alone, twenty pages have more views.
    let top = json!({"site": "www.a.example", "groupBy": ["url"], "limit": 1});
    assert_eq!(rows(top).await, json!([["/both", 10]]));
    let top = json!({"site": "*", "groupBy": ["site", "url"], "limit": 1});
    assert_eq!(rows(top).await, json!([["a.example", "/both", 10]]));
    let by_site = json!({"site": "*", "groupBy": ["site"]});
    assert_eq!(rows(by_site).await, json!([["a.example", 242], ["bücher.example", 3]]));
    let filtered = json!({"site": "*", "filters": [{"dimension": "site", "in": ["www.a.example"]}]});
    assert_eq!(rows(filtered).await, json!([[242]]));
    let prefixed = json!({"site": "*", "filters": [{"dimension": "site", "prefix": "www.a."}]});
    assert_eq!(rows(prefixed).await, json!([[242]]));
    let unrelated =
        json!({"site": "*", "groupBy": ["site"], "filters": [{"dimension": "site", "prefix": "www.b"}]});
    assert_eq!(rows(unrelated).await, json!([]));
    assert_eq!(sites(cluster).await.sites, ["a.example", "bücher.example"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_finds_all_spellings_together_in_memory_tables_days_and_months() {
    find_all_spellings(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_nodes_find_all_spellings_together_in_memory_tables_days_and_months() {
    find_all_spellings(2).await;
}

async fn find_all_spellings(nodes: usize) {
    let clock = clock();
    let now = clock.now();
    let day = days_before(now, 10);
    let time = day.plus(DAY / 2);
    let mut cluster = Cluster::start(nodes, SHARDS, clock, relax_timeouts).await;
    let mut events = Vec::new();
    for site in ["a.example", "www.a.example"] {
        events.extend(views(site, "/both", 5, time));
        events.extend((0..19).flat_map(|page| views(site, &format!("/{site}/{page}"), 6, time)));
        let visit = views(site, "/visited", 1, time).into_iter();
        events.extend(visit.map(|event| v1::Event { visitor: "ann".into(), ..event }));
    }
    for site in ["bÜcher.example", "www.xn--bcher-kva.example"] {
        events.extend(views(site, "/", 1, time));
    }
    send_as_spelled(&cluster, events, now).await;
    let posted = ["www.a.example", "a.example", "www.a.example", "xn--bcher-kva.example"].into_iter();
    let posted = posted.zip(["1", "1", "2", "3"]);
    let posted =
        posted.map(|(site, id)| json!({"site": site, "url": "/", "id": id, "time": time.to_string()}));
    for event in posted {
        assert_eq!(cluster.http.post("/v1/events", event.to_string()).await.0, 200);
    }
    assert_found_together(&cluster, day).await;

    cluster.until_committed().await;
    restart(&mut cluster, nodes, |node| node.keep = Duration::ZERO).await;
    assert_found_together(&cluster, day).await;
    let search = format!("/v1/events?site=www.a.example&visitor=ann&from={day}");
    let found = get(&cluster, &search).await;
    let sites: Vec<&Value> = found["events"].as_array().unwrap().iter().map(|event| &event["site"]).collect();
    assert_eq!(sites, ["a.example"; 2], "{found}");

    let history = cluster.folder.path().join("history");
    restart(&mut cluster, nodes, |node| node.compact_after = Duration::ZERO).await;
    until_files(&history, "replacements", 1).await;
    restart(&mut cluster, nodes, |_| {}).await;
    assert_found_together(&cluster, day).await;

    let (store, shards) = (history.to_str().unwrap(), SHARDS.to_string());
    let forgotten =
        run(&["forget", "--site", "a.example", "--visitor", "ann", "--store", store, "--shards", &shards])
            .await;
    assert!(forgotten.status.success(), "{}", String::from_utf8_lossy(&forgotten.stderr));
    restart(&mut cluster, nodes, |_| {}).await;
    assert_eq!(get(&cluster, &search).await["events"], json!([]));

    restart(&mut cluster, nodes, |node| node.retention.raw = Some(DAY)).await;
    until_files(&history, "months", 1).await;
    restart(&mut cluster, nodes, |_| {}).await;
    assert_found_together(&cluster, day).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_of_more_sites_than_a_commit_names_is_right_or_says_that_it_is_not() {
    let clock = clock();
    let now = clock.now();
    let mut cluster = Cluster::start(1, SHARDS, clock, relax_timeouts).await;
    let events = (0..1_001).flat_map(|site| views(&format!("www.s{site}.example"), "/", 1, now.minus(DAY)));
    send_as_spelled(&cluster, events.collect(), now).await;
    cluster.until_committed().await;
    restart(&mut cluster, 1, |node| node.keep = Duration::ZERO).await;
    assert_eq!(json!(cluster.http.rows(json!({"site": "s7.example", "from": "-2d"})).await), json!([[1]]));
    let listed = async {
        loop {
            let list = sites(&cluster).await;
            if list.complete {
                return list.sites.len();
            }
        }
    };
    assert_eq!(tokio::time::timeout(tidemark_tests::WAIT_TIMEOUT, listed).await, Ok(1_001));
}
