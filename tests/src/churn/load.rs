//! Load of known size: producers that send numbered events by the clock, and the expected views of each URL.

use super::Spawn;
use crate::clusters::secured::{dial, url};
use bytes::Bytes;
use futures::FutureExt as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tidemark_client::{Producer, ProducerConfig, ProducerParts, Totals};
use tidemark_history::store::retry::SplitMix64;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

/// Site of all events.
pub const SITE: &str = "churn.example";
const URLS: u64 = 509;
/// Interval at which a producer reads acknowledgements.
const NOTE_EVERY: Duration = Duration::from_millis(50);
/// Number of these intervals between two batches. A high number avoids small blocks, whose overhead would dominate.
const SEND_EVERY: u32 = 10;
/// Largest batch of a producer that is behind.
const MOST_AT_A_TIME: u64 = 8_000;

/// Number of sent and acknowledged events of all producers.
#[derive(Debug, Default)]
pub struct Tally {
    sent: AtomicU64,
    acknowledged: AtomicU64,
}

impl Tally {
    /// Returns the number of sent events. Nodes never have more.
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::SeqCst)
    }

    /// Returns the number of acknowledged events. Nodes never have fewer.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::SeqCst)
    }
}

/// Running producers.
#[derive(Debug)]
pub struct Load {
    tally: Arc<Tally>,
    begun: Instant,
    stop: CancellationToken,
    producers: Vec<(Arc<AtomicU64>, oneshot::Receiver<Totals>)>,
}

/// Result of a load.
#[derive(Debug)]
pub struct Finished {
    /// Events that were sent. All of them were acknowledged.
    pub events: u64,
    /// Acknowledged events that were duplicates.
    pub duplicate: u64,
    /// Blocks that were sent again.
    pub retries: u64,
    /// Sent events per second.
    pub rate: u64,
    /// Expected views of each URL.
    pub views: BTreeMap<String, u64>,
}

impl Load {
    /// Makes a load without producers.
    #[allow(clippy::new_without_default, reason = "it begins now")]
    pub fn new() -> Self {
        let tally = Arc::default();
        let stop = CancellationToken::new();
        Self { tally, begun: Instant::now(), stop, producers: Vec::new() }
    }

    /// Starts a producer that sends `rate` events per second to these nodes (`host:port`), whether or not they are acknowledged.
    pub fn add(&mut self, rate: u64, nodes: &[String], spawn: Spawn<'_>) {
        self.add_for_regions(rate, nodes, &[], spawn);
    }

    /// Starts a producer that also has the nodes of other regions.
    pub fn add_for_regions(&mut self, rate: u64, nodes: &[String], others: &[Vec<String>], spawn: Spawn<'_>) {
        let connect = Arc::new(nodes.first().map(|node| dial(node)).unwrap_or_default());
        let mut nodes = nodes.iter().map(|node| url(node));
        let first = nodes.next().expect("a node");
        let config = ProducerConfig {
            more_addresses: nodes.collect(),
            other_regions: others.iter().map(|nodes| nodes.iter().map(|node| url(node)).collect()).collect(),
            retry_for: Duration::from_secs(600),
            // Capacity for the events that arrive before a failed node is detected.
            max_in_flight: 32_768,
            ..ProducerConfig::new(first)
        };
        let (done, totals) = oneshot::channel();
        let id = 1_000 * u128::from(std::process::id()) + self.producers.len() as u128;
        let tally = Arc::clone(&self.tally);
        let stop = self.stop.clone();
        let acknowledged = Arc::new(AtomicU64::new(0));
        let told = Arc::clone(&acknowledged);
        let produce = async move {
            let id = ProducerId::from_u128(id);
            let parts = ProducerParts { connect, ..ProducerParts::of(id) };
            let producer = Producer::connect_with(config, id, parts).await.unwrap();
            let _ = done.send(produce(producer, rate, &tally, &told, stop).await);
        };
        spawn(produce.boxed());
        self.producers.push((acknowledged, totals));
    }

    /// Returns the number of acknowledged events of a producer. Producers are numbered in the order in which they were added.
    pub fn acknowledged_of(&self, producer: usize) -> u64 {
        self.producers[producer].0.load(Ordering::SeqCst)
    }

    /// Returns the number of sent and acknowledged events so far.
    pub fn tally(&self) -> &Arc<Tally> {
        &self.tally
    }

    /// Stops sending, and waits until everything is acknowledged.
    pub async fn finish(self) -> Finished {
        self.stop.cancel();
        let took = self.begun.elapsed();
        let mut finished = Finished { events: 0, duplicate: 0, retries: 0, rate: 0, views: BTreeMap::new() };
        for (_, totals) in self.producers {
            let totals = totals.await.expect("no producer fails");
            assert_eq!(totals.accepted, totals.events, "{totals:?}");
            finished.events += totals.events;
            finished.duplicate += totals.duplicate;
            finished.retries += totals.retries;
            for url in 0..URLS.min(totals.events) {
                let views = totals.events / URLS + u64::from(url < totals.events % URLS);
                *finished.views.entry(format!("/{url}")).or_default() += views;
            }
        }
        finished.rate = (finished.events as f64 / took.as_secs_f64()) as u64;
        finished
    }
}

/// Returns event number `n`. Most events are current. Every fourth belongs to a past bucket, which changes every twenty seconds, so buckets
/// settle and are committed all the time.
fn event(n: u64, now: EventTime) -> v1::Event {
    let ago_ms = match n % 4 {
        0 => (2 + now.as_unix_ms() / 20_000 % 6) * 300_000,
        _ => 0,
    };
    v1::Event {
        site: Bytes::from_static(SITE.as_bytes()),
        url: format!("/{}", n % URLS).into(),
        time_ms: now.as_unix_ms() - ago_ms,
        // Sketches need hashes that are uniform in all bits.
        visitor_hash: SplitMix64::new(n % 10_000).next().max(1),
        ..Default::default()
    }
}

async fn produce(
    mut producer: Producer,
    rate: u64,
    tally: &Tally,
    acknowledged: &AtomicU64,
    stop: CancellationToken,
) -> Totals {
    let begun = Instant::now();
    let mut next = 0;
    let note = |accepted: u64| {
        let before = acknowledged.swap(accepted, Ordering::SeqCst);
        tally.acknowledged.fetch_add(accepted - before, Ordering::SeqCst);
    };
    let mut ticks = tokio::time::interval(NOTE_EVERY);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    for tick in 0_u32.. {
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            _ = ticks.tick() => {}
        }
        if tick.is_multiple_of(SEND_EVERY) {
            let due = (begun.elapsed().as_secs_f64() * rate as f64) as u64;
            let until = due.min(next + MOST_AT_A_TIME);
            let now = SystemClock.now();
            tally.sent.fetch_add(until - next, Ordering::SeqCst);
            producer.send((next..until).map(|n| event(n, now)).collect(), now).await.unwrap();
            next = until;
        } else {
            producer.settle_ready().await.unwrap();
        }
        note(producer.totals().accepted);
    }
    let totals = producer.finish().await.unwrap();
    note(totals.accepted);
    totals
}
