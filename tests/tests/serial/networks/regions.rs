//! Two regions with a slow and lossy link between them, under load, while one of them fails in turn.
//!
//! One round of all failures takes over two minutes. With `TIDEMARK_REGION_MINUTES=60`, rounds with longer failures follow for an hour.

use super::{PORT, RATE, assert_none_wrong, is_skipped, print_notice, within};
use serde_json::json;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tidemark_client::{Subscription, SubscriptionEvent};
use tidemark_proto::v1;
use tidemark_proto::v1::value::Kind;
use tidemark_server::regions::RegionConfig;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::load::{Load, SITE};
use tidemark_tests::churn::members::{Member, assert_same, until, views};
use tidemark_tests::churn::probes::Probes;
use tidemark_tests::clusters::processes::run;
use tidemark_tests::clusters::secured::{dial, url};
use tidemark_tests::faults::netns::Net;
use tidemark_tests::faults::netns::wire::{FaultyLinks, LinkFaults};
use tidemark_tests::http::Http;
use tokio::sync::oneshot;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const NAMES: [&str; 2] = ["eu", "us"];
/// Hosts of a region: two nodes, a coordinator, and one for producers and readers.
const HOSTS: usize = 4;
const LINK: LinkFaults =
    LinkFaults { lost_per_mille: 10, delay: Duration::from_millis(80), second_site: Some(HOSTS) };
/// Durations of the failures of each round. The last one outlasts a bucket.
const OUTAGES: [Duration; 3] = [Duration::from_secs(15), Duration::from_secs(100), Duration::from_secs(400)];
const ANSWERS_WITHIN: Duration = Duration::from_secs(10);
const CATCH_UP_WITHIN: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, Debug)]
enum Failure {
    NodesKilled,
    RegionKilled,
    /// All members stop without closing their connections, as after a power failure.
    Frozen,
    CutOff,
    StoreEmptied,
}

struct Region {
    nodes: Vec<Member>,
    coordinator: Member,
    /// Host of its producer and its readers.
    clients: usize,
    store: PathBuf,
}

fn address(host: usize) -> String {
    format!("{}:{PORT}", FaultyLinks::ip(host))
}

fn node_addresses(region: usize) -> Vec<String> {
    vec![address(region * HOSTS), address(region * HOSTS + 1)]
}

impl Region {
    fn new(region: usize, net: &Net, folder: &Path) -> Self {
        let name = NAMES[region];
        let folder = folder.join(name);
        let seeds = node_addresses(region).join(",");
        let others =
            node_addresses(1 - region).into_iter().map(|node| format!("{}={node}", NAMES[1 - region]));
        let others = others.collect::<Vec<_>>().join(",");
        let placed = |member: Member, host| {
            member.by_way_of(net.host(host).exec()).with(&[
                "--region",
                name,
                "--region-nodes",
                &others,
                "--shards",
                "8",
            ])
        };
        let first = region * HOSTS;
        let node =
            |host| placed(Member::node(&format!("{name}{host}"), &address(host), &seeds, &folder), host);
        Self {
            nodes: vec![node(first), node(first + 1)],
            coordinator: placed(Member::coordinator(name, &address(first + 2), &seeds), first + 2),
            clients: first + 3,
            store: folder.join("history"),
        }
    }

    async fn start_nodes(&mut self) {
        for node in &mut self.nodes {
            node.start().await;
        }
    }

    async fn kill_nodes(&mut self) {
        for node in &mut self.nodes {
            node.kill().await;
        }
    }

    fn empty_store(&mut self) {
        let identity = fs::read_to_string(self.store.join("identity")).unwrap();
        fs::remove_dir_all(&self.store).unwrap();
        fs::create_dir(&self.store).unwrap();
        for node in &mut self.nodes {
            node.set("--forget-store", identity.trim());
        }
    }

    async fn signal(&self, name: &str) {
        for member in self.nodes.iter().chain([&self.coordinator]) {
            member.signal(name).await;
        }
    }

    async fn fail(&mut self, failure: Failure, outage: Duration, links: &FaultyLinks) {
        match failure {
            Failure::NodesKilled => {
                self.kill_nodes().await;
                sleep(outage).await;
                self.start_nodes().await;
            }
            Failure::RegionKilled | Failure::StoreEmptied => {
                self.kill_nodes().await;
                self.coordinator.kill().await;
                if matches!(failure, Failure::StoreEmptied) {
                    self.empty_store();
                }
                sleep(outage).await;
                self.start_nodes().await;
                self.coordinator.start().await;
            }
            Failure::Frozen => {
                self.signal("STOP").await;
                sleep(outage).await;
                self.signal("CONT").await;
            }
            Failure::CutOff => {
                links.cut(true);
                sleep(outage).await;
                links.cut(false);
            }
        }
    }

    /// Waits until the region's own nodes give a complete answer.
    async fn until_complete(&self, net: &Net) {
        until("a region is complete", CATCH_UP_WITHIN, || async {
            let http = Http::new(&self.coordinator.address);
            let asking = async move { http.query(json!({ "site": SITE, "from": "-2h" })).await };
            let facts = net.host(self.clients).run(asking).await.unwrap()["facts"].clone();
            (facts["complete"] != true || !facts["insteadOf"].is_null()).then(|| facts.to_string())
        })
        .await;
    }
}

/// Follows the views live, at the first coordinator that answers. Returns the longest time in which they reached no new maximum.
async fn read_live(at: Vec<String>, began: oneshot::Sender<()>, stop: CancellationToken) -> Duration {
    let query = v1::Query { site: SITE.to_owned(), from: "-2h".to_owned(), ..v1::Query::default() };
    let urls = at.iter().map(|address| url(address)).collect();
    let mut subscription =
        Subscription::new(urls, vec![query], Duration::from_millis(500), 1).unwrap().through(dial(&at[0]));
    let mut began = Some(began);
    let mut most = 0;
    let mut grown_at = Instant::now();
    let mut longest = Duration::ZERO;
    while let Some(event) = stop.run_until_cancelled(subscription.next()).await {
        if !matches!(event.unwrap(), SubscriptionEvent::Answer { .. }) {
            continue;
        }
        let row = subscription.answer(0).and_then(|answer| answer.rows.first());
        if let Some(Kind::Integer(views)) = row.and_then(|row| row.values[0].kind.clone())
            && views > most
        {
            most = views;
            longest = longest.max(grown_at.elapsed());
            grown_at = Instant::now();
            _ = began.take().map(|began| began.send(()));
        }
    }
    longest.max(grown_at.elapsed())
}

/// Lets a region fail and catch up, while one of its readers watches.
async fn fail_and_recover(
    regions: &mut [Region; 2],
    victim: usize,
    (failure, outage): (Failure, Duration),
    net: &Net,
    links: &FaultyLinks,
) {
    let coordinators = [victim, 1 - victim].map(|region| regions[region].coordinator.address.clone());
    let stop = CancellationToken::new();
    let (began, is_reading) = oneshot::channel();
    let reader = net.host(regions[victim].clients).run(read_live(coordinators.into(), began, stop.clone()));
    tokio::time::timeout(WAIT_TIMEOUT, is_reading).await.unwrap().unwrap();

    regions[victim].fail(failure, outage, links).await;
    let restored = Instant::now();
    for region in regions.iter() {
        region.until_complete(net).await;
    }
    let caught_up = restored.elapsed();
    stop.cancel();
    let stalled = reader.await.unwrap();
    print_notice(&format!(
        "{}: {failure:?} for {outage:?}: no new numbers for {stalled:.1?} at most; both complete {caught_up:.1?} after its end",
        NAMES[victim]
    ));
    assert!(stalled < ANSWERS_WITHIN);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: `tests/long` runs it"]
async fn every_event_counts_once_in_two_regions_that_fail_in_turn() {
    let _turn = crate::TURN.write().await;
    if is_skipped("two regions") {
        return;
    }
    let minutes = std::env::var("TIDEMARK_REGION_MINUTES").map_or(0, |text| text.parse().unwrap());
    let lag = RegionConfig::default().region_lag;
    let folder = tempfile::tempdir().unwrap();
    let net = Net::new(HOSTS, HOSTS + 1);
    let mut links = FaultyLinks::lay(&net, 2 * HOSTS, LINK, 7);
    let mut regions = [0, 1].map(|region| Region::new(region, &net, folder.path()));
    for region in &mut regions {
        region.start_nodes().await;
        region.coordinator.start().await;
    }
    let mut load = Load::new();
    let mut probes = Probes::new(load.tally(), Duration::from_millis(250));
    for (at, region) in regions.iter().enumerate() {
        region.until_complete(&net).await;
        let spawn = within(net.host(region.clients));
        // The second producer waits for its own region, so the other one has to pull its events.
        load.add_for_regions(RATE / 2, &node_addresses(at), &[node_addresses(1 - at)], &spawn);
        load.add(RATE / 2, &node_addresses(at), &spawn);
        probes.add(&region.coordinator.address, &spawn);
    }

    let begun = Instant::now();
    let failures = [
        Failure::NodesKilled,
        Failure::RegionKilled,
        Failure::Frozen,
        Failure::CutOff,
        Failure::StoreEmptied,
    ];
    let steps = OUTAGES.iter().cycle().flat_map(|&outage| failures.map(|failure| (failure, outage)));
    for (number, step) in steps.enumerate() {
        if number >= failures.len() && begun.elapsed() >= Duration::from_secs(60 * minutes) {
            break;
        }
        // Complete answers are checked in this time, and a store is emptied only when the other region has its events.
        sleep(lag).await;
        fail_and_recover(&mut regions, number % 2, step, &net, &links).await;
    }

    let finished = load.finish().await;
    sleep(lag).await;
    for region in &regions {
        region.until_complete(&net).await;
        let address = region.coordinator.address.clone();
        let counted = net.host(region.clients).run(async move { views(&address).await });
        assert_same(&counted.await.unwrap(), &finished.views, &region.coordinator.id);
    }
    probes.stop();
    assert_none_wrong(&probes, lag);
    let (carried, lost) = links.traffic.counts();
    print_notice(&format!(
        "{} events in {:.0?} count once in both regions; {} of {} answers complete, none wrong; {lost} packets lost, {carried} arrived",
        finished.events,
        begun.elapsed(),
        probes.complete(),
        probes.all().len(),
    ));
    assert!(links.are_up() && lost > 0 && probes.complete() > 50);
    for region in &mut regions {
        let has_commits = || region.store.join("commits").exists();
        until("a store has commits", WAIT_TIMEOUT, || async { (!has_commits()).then(String::new) }).await;
        for node in &mut region.nodes {
            node.terminate().await;
        }
        let store = region.store.to_str().unwrap();
        let verified = run(&["verify", "--store", store, "--shards", "8", "--from", "-3h"]).await;
        assert!(verified.status.success(), "{}", String::from_utf8_lossy(&verified.stdout));
    }
}
