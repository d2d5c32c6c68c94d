//! Two clusters in one process that are regions of each other.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use crate::forms::months::{DAILY, DAYS, RETURNING, post_days, questions};
use crate::forms::support::{
    ask_all, assert_same_answers, days_before, relax_timeouts, restart, until_files,
};
use crate::ingest::decided_once::blocks_with;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidemark_client::{Producer, ProducerConfig, SpoolConfig, Subscription};
use tidemark_history::export::stored_flushes;
use tidemark_history::format::table::read_visible_blocks;
use tidemark_history::store::retry::SplitMix64;
use tidemark_history::store::{Store, StoreLocation};
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::block::{DecodedBlock, ProducerId};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::Clock as _;
use tidemark_node::NodeConfig;
use tidemark_proto::v1;
use tidemark_proto::v1::regions_client::RegionsClient;
use tidemark_proto::v1::value::Kind;
use tidemark_server::regions::{RegionConfig, add_protocol};
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::members::until;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::clusters::processes::{free_port, run};
use tidemark_tests::traffic::history_support::{
    DAY, MINUTE, SITE, Stream, advance, assert_sound, catalog, event, noon, send_blocks,
};

const SHARDS: u32 = 4;
/// Site that is bound to `eu`, in tests with a binding.
const BOUND: &str = RETURNING;
const LATE: Duration = Duration::from_secs(3600);

/// Settings of the regions `eu` and `us`.
struct Regions {
    clock: Arc<TestClock>,
    config: RegionConfig,
}

impl Regions {
    fn new() -> Self {
        let node = |name: &str| (name.parse().unwrap(), format!("127.0.0.1:{}", free_port()));
        let config = RegionConfig { region_nodes: ["eu", "us"].map(node).into(), ..RegionConfig::default() };
        let clock = noon();
        advance(&clock, MINUTE);
        Self { clock, config }
    }

    fn with_binding() -> Self {
        let mut regions = Self::new();
        regions.config.site_region.push((BOUND.to_owned(), "eu".parse().unwrap()));
        regions
    }

    async fn start(&self, name: &str, nodes: usize) -> Cluster {
        self.start_with(name, nodes, |_| {}).await
    }

    async fn start_with(&self, name: &str, nodes: usize, change: impl Fn(&mut NodeConfig)) -> Cluster {
        let (region, first) =
            self.config.region_nodes.iter().find(|(region, _)| region.as_str() == name).unwrap();
        Cluster::start(nodes, SHARDS, self.clock.clone(), |node, coordinator| {
            relax_timeouts(node, coordinator);
            node.verify_every = None;
            node.replication = Replication::DEFAULT;
            if node.id.as_str() == "n0" {
                node.listen = first.parse().unwrap();
            }
            node.regions = RegionConfig { region: Some(region.clone()), ..self.config.clone() };
            change(node);
            // A query waits this long for nodes that have stopped.
            coordinator.query_timeout = Duration::from_secs(4);
            coordinator.regions = node.regions.clone();
            coordinator.compare_regions_every = Duration::from_millis(300);
        })
        .await
    }

    /// Returns views of a site with this age, each of its own visitor.
    fn views(&self, site: &str, count: u64, age: Duration) -> Vec<Value> {
        let time = self.clock.now().minus(age).to_string();
        (0..count)
            .map(
                |n| json!({ "site": site, "url": format!("/{n}"), "time": time, "visitor": format!("v{n}") }),
            )
            .collect()
    }
}

async fn post(cluster: &Cluster, body: Value) {
    let (status, reply) = cluster.http.post("/v1/events", body.to_string()).await;
    assert_eq!((status, &reply["rejected"]), (200, &json!([])), "{reply}");
}

/// Waits for an answer about a site with these views and facts.
async fn until_answer(cluster: &Cluster, site: &str, views: u64, facts: Value) -> Value {
    let begun = Instant::now();
    loop {
        let answer = cluster.http.query(json!({ "site": site, "from": "-3h", "measures": ["views"] })).await;
        let has_facts =
            facts.as_object().unwrap().iter().all(|(name, value)| answer["facts"][name] == *value);
        if has_facts && answer["rows"][0][0].as_u64().unwrap_or(0) == views {
            return answer;
        }
        assert!(begun.elapsed() < WAIT_TIMEOUT, "expected {views} views and {facts}: {answer}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until the region's own nodes have these views.
async fn until_own(cluster: &Cluster, site: &str, views: u64) {
    until_answer(cluster, site, views, json!({ "complete": true, "insteadOf": null })).await;
}

/// Waits until the flow page has a text.
async fn until_flow_has(cluster: &Cluster, text: &str) {
    until(text, WAIT_TIMEOUT, || async {
        Some(cluster.http.get("/v1/flow").await.1).filter(|flow| !flow.contains(text))
    })
    .await;
}

fn store_of(cluster: &Cluster) -> Store {
    Store::attach(&StoreLocation::Folder(cluster.folder.path().join("history"))).unwrap()
}

/// Returns the number of raw events in a region's store, by site.
async fn stored_events(cluster: &Cluster) -> BTreeMap<String, u64> {
    let store = store_of(cluster);
    let mut sites = BTreeMap::new();
    for raw in stored_flushes(&catalog(&store).await.current()) {
        for block in read_visible_blocks(&raw.segment, &store.get(&raw.segment.path).await.unwrap()).unwrap()
        {
            let mut decoded = DecodedBlock::default();
            decoded.read(&block, ShardCount::new(SHARDS).unwrap()).unwrap();
            for event in decoded.to_events() {
                *sites.entry(String::from_utf8(event.site.to_vec()).unwrap()).or_default() += 1;
            }
        }
    }
    sites
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_with_another_protocol_is_refused_with_the_remedy() {
    let regions = Regions::new();
    let eu = regions.start("eu", 1).await;
    let _us = regions.start("us", 1).await;
    eu.until_history_is_read().await;
    let mut us = RegionsClient::connect(eu.url(0)).await.unwrap();
    let request = v1::ListCommitsRequest { region: "us".to_owned(), tags: Vec::new() };
    let status = us.list_commits(request.clone()).await.unwrap_err();
    assert_eq!(status.code(), tonic::Code::FailedPrecondition);
    assert!(status.message().contains("stop all nodes and coordinators"), "{status}");

    let mut request = tonic::Request::new(request);
    add_protocol(request.metadata_mut());
    us.list_commits(request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_regions_have_the_union_after_an_outage_of_days() {
    let regions = Regions::new();
    let eu = regions.start("eu", 2).await;
    let mut us = regions.start("us", 1).await;
    let mut stream = Stream::connect(&eu.url(0), 1, &regions.clock).await;
    stream.send(100, &[Duration::ZERO, LATE]).await;
    stream.acknowledged().await;
    stream.send_again(&us.url(0)).await;
    post(&us, json!(regions.views(SITE, 7, Duration::ZERO))).await;
    for region in [&eu, &us] {
        until_own(region, SITE, 107).await;
    }

    us.stop_node(0).await;
    let partial = until_answer(&eu, SITE, 107, json!({ "complete": false })).await;
    assert!(partial["facts"]["missing"][0]["reason"].as_str().unwrap().contains("region us"), "{partial}");
    until_flow_has(&eu, "behind region us").await;
    let (_, metrics) = eu.http_of(0).get("/metrics").await;
    let lag = metrics.lines().find(|line| line.starts_with("tidemark_region_lag_seconds{")).unwrap();
    assert!(lag.rsplit(' ').next().unwrap().parse::<f64>().unwrap() > 1.0, "{lag}");
    for node in 0..2 {
        let forgotten = run(&["members", "--node", &eu.url(node), "--forget", "us"]).await;
        assert!(forgotten.status.success(), "{forgotten:?}");
    }
    until_own(&eu, SITE, 107).await;
    for _ in 0..3 {
        advance(&regions.clock, DAY);
        post(&eu, json!(regions.views(SITE, 10, LATE))).await;
        eu.until_committed().await;
    }

    us.start_node(0).await;
    until_own(&us, SITE, 10).await;
    us.until_committed().await;
    let all = BTreeMap::from([(SITE.to_owned(), 137)]);
    until("all days are copied", WAIT_TIMEOUT, || async {
        Some(stored_events(&us).await).filter(|stored| *stored != all).map(|stored| format!("{stored:?}"))
    })
    .await;
    for region in [&eu, &us] {
        assert_sound(&store_of(region), SHARDS, 137).await;
    }
    assert!(us.metric("tidemark_region_events_pulled_total") >= 30);
    until_flow_has(&us, r#""exchanged""#).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_coordinator_without_nodes_answers_and_accepts_through_the_other_region() {
    let regions = Regions::with_binding();
    let mut eu = regions.start("eu", 1).await;
    let us = regions.start("us", 1).await;
    post(
        &eu,
        json!([regions.views(SITE, 5, Duration::ZERO), regions.views(BOUND, 3, Duration::ZERO)].concat()),
    )
    .await;
    until_own(&us, SITE, 5).await;
    let query = v1::Query { site: SITE.to_owned(), from: "-3h".to_owned(), ..v1::Query::default() };
    let at = vec![format!("http://{}", eu.http_address)];
    let mut live = Subscription::new(at, vec![query], Duration::from_millis(100), 1).unwrap();
    let mut until_live = async |views: u64, region: &str| loop {
        tokio::time::timeout(WAIT_TIMEOUT, live.next()).await.unwrap().unwrap();
        let Some(answer) = live.answer(0) else { continue };
        let has_views =
            answer.rows.first().is_some_and(|row| row.values[0].kind == Some(Kind::Integer(views)));
        if has_views && answer.facts.as_ref().unwrap().region == region {
            return;
        }
    };
    until_live(5, "eu").await;

    eu.stop_node(0).await;
    until_answer(&eu, SITE, 5, json!({ "region": "us", "insteadOf": "eu" })).await;
    let (_, plan) = eu.http.get(&format!("/v1/explain?site={SITE}&from=-3h")).await;
    assert!(
        plan.contains(r#""ask region us","note":"replaces the partial answer above","rows":5"#),
        "{plan}"
    );
    until_live(5, "us").await;
    post(&eu, json!(regions.views(SITE, 2, Duration::ZERO))).await;
    until_live(7, "us").await;
    let (status, _) =
        eu.http.post("/v1/events", json!(regions.views(BOUND, 1, Duration::ZERO)).to_string()).await;
    assert_eq!(status, 503);
    let (_, answer) = eu.http.post("/v1/query", json!({ "site": BOUND }).to_string()).await;
    assert_ne!(answer["facts"]["region"], "us", "{answer}");

    eu.start_node(0).await;
    until_live(7, "eu").await;
    until_own(&eu, BOUND, 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_of_a_bound_site_stay_in_their_region() {
    let regions = Regions::with_binding();
    let eu = regions.start("eu", 1).await;
    // Both sites share their blocks. The first ones are pulled from commits, and the others from the journal.
    let mixed = |age| json!([regions.views(SITE, 20, age), regions.views(BOUND, 9, age)].concat());
    post(&eu, mixed(LATE)).await;
    eu.until_committed().await;
    let us = regions.start("us", 1).await;
    until_own(&eu, BOUND, 9).await;
    post(&eu, mixed(Duration::ZERO)).await;
    until_own(&us, SITE, 40).await;
    until_own(&us, "*", 40).await;
    until_own(&eu, "*", 58).await;

    let (status, reply) = us.http.post("/v1/query", json!({ "site": BOUND }).to_string()).await;
    assert!(status == 400 && reply.to_string().contains("is bound to region eu"), "{reply}");
    let (status, reply) = us.http.post("/v1/events", json!(regions.views(BOUND, 1, LATE)).to_string()).await;
    assert!(status == 400 && reply.to_string().contains("region eu"), "{status}: {reply}");

    advance(&regions.clock, 10 * MINUTE);
    eu.until_committed().await;
    us.until_committed().await;
    until_own(&eu, "*", 58).await;
    until_own(&us, "*", 40).await;
    assert_eq!(stored_events(&us).await, [(SITE.to_owned(), 40)].into());
    assert_eq!(stored_events(&eu).await, [(SITE.to_owned(), 40), (BOUND.to_owned(), 18)].into());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_region_gets_old_days_without_bound_sites() {
    let regions = Regions::with_binding();
    let first = days_before(regions.clock.now(), 40);
    let mut eu = regions.start_with("eu", 1, |node| node.regions = RegionConfig::default()).await;
    post_days(&eu.http, first, 0).await;
    let mut questions = questions(first);
    questions.retain(|question| question["site"] == DAILY);
    eu.until_committed().await;
    let history = eu.folder.path().join("history");
    restart(&mut eu, 1, |node| node.compact_after = Duration::ZERO).await;
    until_files(&history, "replacements", DAYS as usize).await;
    restart(&mut eu, 1, |node| node.retention.raw = Some(DAY)).await;
    until_files(&history, "months", 2).await;
    let (expected, _) = ask_all(&eu.http, &questions).await;

    let us = regions.start_with("us", 1, |node| node.retention.raw = Some(DAY)).await;
    restart(&mut eu, 1, |node| {
        node.regions = RegionConfig { region: "eu".parse().ok(), ..regions.config.clone() }
    })
    .await;
    let sites = json!({ "site": "*", "from": first.to_string(), "groupBy": ["site"] });
    until("the old days are copied", WAIT_TIMEOUT, || async {
        let answer = us.http.query(sites.clone()).await;
        (answer["facts"]["complete"] != true).then(|| answer.to_string())
    })
    .await;
    assert_same_answers(&us.http, &questions, &expected).await;
    let rows = us.http.query(sites).await["rows"].clone();
    assert_eq!((&rows[0][0], &rows[1]), (&json!(DAILY), &Value::Null));
}

async fn until_stored(cluster: &Cluster, site: &str, events: u64) {
    until("the events are stored", WAIT_TIMEOUT, || async {
        let stored = stored_events(cluster).await;
        (stored.get(site) != Some(&events)).then(|| format!("{stored:?}"))
    })
    .await;
}

/// Runs `tidemark forget` on the store of a region.
async fn forget(cluster: &Cluster, site: &str, visitor: &str) {
    let history = cluster.folder.path().join("history");
    until_files(&history, "regions/connected", 1).await;
    let store = ["--store", history.to_str().unwrap(), "--shards", "4"];
    let forgotten = run(&[&["forget", "--site", site, "--visitor", visitor], &store[..]].concat()).await;
    assert!(
        String::from_utf8_lossy(&forgotten.stdout).contains("Other regions get the request"),
        "{forgotten:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_region_waits_for_the_events_of_its_bound_site_and_forgets_them_everywhere() {
    let regions = Regions::with_binding();
    let mut us = regions.start_with("us", 1, |node| node.regions = RegionConfig::default()).await;
    post(&us, json!(regions.views(BOUND, 6, LATE))).await;
    us.until_committed().await;
    us.stop_node(0).await;

    let eu = regions.start("eu", 1).await;
    until_files(&eu.folder.path().join("history"), "regions/bindings", 1).await;
    let answer = eu.http.query(json!({ "site": BOUND, "from": "-3h" })).await;
    assert_eq!(answer["facts"]["complete"], false, "{answer}");
    let joined = RegionConfig { region: "us".parse().ok(), ..regions.config.clone() };
    us.start_node_with(0, |node| node.regions = joined.clone()).await;
    until_own(&eu, BOUND, 6).await;
    until_stored(&eu, BOUND, 6).await;
    forget(&eu, BOUND, "v2").await;
    until_stored(&us, BOUND, 5).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_visitor_is_forgotten_in_both_regions() {
    let regions = Regions::new();
    let eu = regions.start("eu", 1).await;
    let us = regions.start("us", 1).await;
    post(&eu, json!(regions.views(SITE, 6, LATE))).await;
    until_stored(&eu, SITE, 6).await;
    until_stored(&us, SITE, 6).await;
    forget(&eu, SITE, "v2").await;
    until_stored(&us, SITE, 5).await;
    until_stored(&eu, SITE, 5).await;
}

/// Lets each region accept a post while the other one is away, and then connects them.
async fn post_apart(regions: &Regions, in_eu: Value, later: Duration, in_us: Value) -> [Cluster; 2] {
    let mut eu = regions.start("eu", 1).await;
    post(&eu, in_eu).await;
    eu.stop_node(0).await;
    advance(&regions.clock, later);
    let us = regions.start("us", 1).await;
    post(&us, in_us).await;
    advance(&regions.clock, 10 * MINUTE);
    us.until_committed().await;
    eu.start_node(0).await;
    eu.until_committed().await;
    [eu, us]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_post_that_is_repeated_in_the_other_region_counts_once() {
    let keyed = json!({ "site": SITE, "id": "order 1", "events": [{ "url": "/" }, { "url": "/" }] });
    for region in &post_apart(&Regions::new(), keyed.clone(), 6 * MINUTE, keyed).await {
        until_own(region, SITE, 2).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_that_is_repeated_in_the_other_region_hours_later_counts_once() {
    let order = json!([{ "site": SITE, "url": "/", "id": "order 1" }]);
    for region in &post_apart(&Regions::new(), order.clone(), 2 * LATE, order).await {
        until_own(region, SITE, 1).await;
    }
}

fn orders(site: &str, ids: std::ops::Range<u32>, page: &str) -> Value {
    let order = |id: u32| json!({ "site": site, "kind": "purchase", "id": format!("o{id}"), "order": true, "url": format!("{page}/{id}"), "values": { "revenue_cents": 990 } });
    ids.map(order).collect()
}

async fn until_sold(cluster: &Cluster, site: &str, count: u64) {
    let query = json!({ "site": site, "from": "-1h", "measures": ["count(purchase)", "sum(revenue_cents)"] });
    until("each order counts once", WAIT_TIMEOUT, || async {
        let answer = cluster.http.query(query.clone()).await;
        (answer["rows"] != json!([[count, 990 * count]])).then(|| answer.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn orders_that_reach_two_regions_at_once_count_once() {
    let regions = Regions::new();
    let both = [regions.start("eu", 2).await, regions.start("us", 1).await];
    for region in &both {
        until_own(region, SITE, 0).await;
    }
    tokio::join!(
        post(&both[0], orders(SITE, 0..50, "/thanks")),
        post(&both[1], orders(SITE, 0..50, "/checkout"))
    );
    // Once these views of all shards are exchanged, the orders are, too.
    for region in &both {
        post(region, json!(regions.views(SITE, 40, Duration::ZERO))).await;
    }
    for region in &both {
        until_own(region, SITE, 80).await;
        until_sold(region, SITE, 50).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn orders_wait_for_an_unreachable_region_unless_it_is_given_up_or_their_site_is_bound() {
    let eu = Regions::with_binding().start("eu", 1).await;
    post(&eu, orders(BOUND, 0..1, "/thanks")).await;
    let (status, reply) = eu.http.post("/v1/events", orders(SITE, 0..1, "/thanks").to_string()).await;
    assert!(status == 503 && reply.to_string().contains("members --forget us"), "{status} {reply}");
    assert!(run(&["members", "--node", &eu.url(0), "--forget", "us"]).await.status.success());
    post(&eu, orders(SITE, 0..1, "/thanks")).await;
    until_sold(&eu, SITE, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_that_came_with_a_commit_of_the_other_region_is_known() {
    let regions = Regions::new();
    let order = json!([{ "site": SITE, "url": "/", "id": "order 1" }]);
    let eu = regions.start("eu", 1).await;
    post(&eu, order.clone()).await;
    advance(&regions.clock, 20 * MINUTE);
    eu.until_committed().await;
    let us = regions.start("us", 1).await;
    until_own(&us, SITE, 1).await;
    assert_eq!(us.http.post("/v1/events", order.to_string()).await.1["duplicate"], 1);
    until_own(&us, SITE, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_keeps_its_events_when_its_binding_is_added_and_removed() {
    let regions = Regions::new();
    let mut eu = regions.start("eu", 1).await;
    let mut us = regions.start("us", 1).await;
    until_own(&eu, BOUND, 0).await;
    until_own(&us, BOUND, 0).await;
    eu.stop_node(0).await;
    post(&us, json!(regions.views(BOUND, 7, LATE))).await;
    us.until_committed().await;
    us.stop_node(0).await;
    let spooled = blocks_with(
        vec![v1::Event { site: BOUND.into(), ..event(0, regions.clock.now()) }],
        1,
        regions.clock.now(),
        SHARDS,
    );
    advance(&regions.clock, MINUTE);

    let bind = |node: &mut NodeConfig| node.regions.site_region = Regions::with_binding().config.site_region;
    eu.start_node_with(0, bind).await;
    until_answer(&eu, BOUND, 0, json!({ "complete": false })).await;
    us.start_node_with(0, bind).await;
    until_own(&eu, BOUND, 7).await;
    until_own(&us, SITE, 0).await;
    eu.stop_node(0).await;
    send_blocks(&us.url(0), spooled).await;
    us.stop_node(0).await;
    eu.start_node_with(0, bind).await;
    // Only the region that is away has the spooled event.
    until("a partial answer", WAIT_TIMEOUT, || async {
        let answer = eu.http.query(json!({ "site": BOUND, "from": "-3h" })).await;
        assert_eq!(answer["facts"]["complete"], false);
        (answer["rows"] != json!([[7]])).then(|| answer.to_string())
    })
    .await;
    us.start_node_with(0, bind).await;
    until_own(&eu, BOUND, 8).await;
    post(&eu, json!([regions.views(BOUND, 5, LATE), regions.views(SITE, 3, LATE)].concat())).await;
    until_own(&us, SITE, 3).await;

    for region in [&mut eu, &mut us] {
        region.stop_node(0).await;
        region.start_node_with(0, |node| node.regions.site_region.clear()).await;
    }
    until_own(&eu, BOUND, 13).await;
    until_own(&us, SITE, 3).await;
    until_answer(&us, BOUND, 13, json!({ "complete": true, "insteadOf": "us" })).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_difference_of_receipts_is_reported_with_site_time_and_counts() {
    let regions = Regions::new();
    let mut clusters = Vec::new();
    // A faulty sender gives different events the same identity.
    for (name, count) in [("eu", 5), ("us", 3)] {
        let mut cluster = regions.start(name, 1).await;
        let mut producer =
            Producer::connect(ProducerConfig::new(cluster.url(0)), ProducerId::from_u128(1)).await.unwrap();
        let now = regions.clock.now();
        producer.send(vec![event(0, now.minus(LATE)); count], now).await.unwrap();
        producer.finish().await.unwrap();
        cluster.stop_node(0).await;
        clusters.push(cluster);
    }
    for cluster in &mut clusters {
        cluster.start_node(0).await;
    }
    let difference =
        "history.example has 5 events at 2026-03-10T11:00:00Z in this region, and 3 in region us";
    until_flow_has(&clusters[0], difference).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_sends_no_more_than_its_bandwidth() {
    const BANDWIDTH: u64 = 64 << 10;
    let mut regions = Regions::new();
    regions.config.region_bandwidth = BANDWIDTH;
    let eu = regions.start("eu", 1).await;
    let mut random = SplitMix64::new(1);
    for late in 0..8 {
        let mut views = regions.views(SITE, 1_000, LATE + late * 5 * MINUTE);
        for view in &mut views {
            let noise = [(); 4].map(|()| format!("{:x}", random.next())).concat();
            view["properties"] = json!({ "noise": noise });
        }
        post(&eu, json!(views)).await;
    }
    let begun = Instant::now();
    let us = regions.start("us", 1).await;
    until_own(&us, SITE, 8_000).await;
    let sent = eu.metric("tidemark_region_sent_bytes_total");
    // The last message goes before its time is over.
    let allowed = (begun.elapsed().as_secs_f64() + 2.0) * BANDWIDTH as f64;
    assert!(sent > 4 * BANDWIDTH && (sent as f64) < allowed, "{sent} bytes in {:?}", begun.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_producer_delivers_to_both_regions_and_spools_for_one_that_is_away() {
    let regions = Regions::with_binding();
    // Without each other's addresses, the regions get events from the producer only.
    let mut eu = regions.start_with("eu", 1, |node| node.regions.region_nodes.clear()).await;
    let mut us = regions.start_with("us", 1, |node| node.regions.region_nodes.clear()).await;
    let spool = tempfile::tempdir().unwrap();
    let config = ProducerConfig {
        other_regions: vec![vec![eu.url(0)]],
        spool: Some(SpoolConfig::new(spool.path())),
        ..ProducerConfig::new(us.url(0))
    };
    let connect = async || Producer::connect(config.clone(), ProducerId::from_u128(1)).await.unwrap();
    let now = regions.clock.now();
    let send = async |producer: &mut Producer, site: &'static str| {
        let events = (0..10).map(|n| v1::Event { site: site.into(), ..event(n, now) });
        producer.send(events.collect(), now).await.unwrap();
        producer.flush().await.unwrap();
    };
    let mut producer = connect().await;
    send(&mut producer, SITE).await;
    send(&mut producer, BOUND).await;
    until_own(&eu, "*", 20).await;
    until_own(&us, "*", 10).await;

    us.stop_node(0).await;
    send(&mut producer, SITE).await;
    until_own(&eu, "*", 30).await;
    until("the copies are on disk", WAIT_TIMEOUT, || async {
        (producer.copies().spooled != 10).then(String::new)
    })
    .await;
    producer.finish().await.unwrap();

    eu.stop_node(0).await;
    us.start_node(0).await;
    let _producer = connect().await;
    until_own(&us, "*", 20).await;
}
