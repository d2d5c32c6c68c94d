//! Generated traffic of the demo, for the last half hour and the present. `history` stores the earlier days.
//!
//! Events of the past are sent as fast as the cluster accepts them, with their own times.

use super::cluster::ClusterAddresses;
use crate::process::random;
use anyhow::Context as _;
use std::time::Duration;
use tidemark_client::{Producer, ProducerConfig};
use tidemark_loadgen::traffic::newspaper::Newspaper;
use tidemark_loadgen::traffic::shop::Shop;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Site of the newspaper. Nobody can register a name that ends in `.example`.
pub(super) const SITE: &str = "demo.example";
pub(super) const SHOP: &str = "shop.example";
/// The dashboard opens the busier site, and each event delays the start.
const SHOP_VISITS_PER_VIEW: f64 = 0.025;
/// Length of the past that is sent together.
const BACKFILL_STEP: Duration = Duration::from_secs(60);
/// Interval between batches of current events.
const TICK: Duration = Duration::from_millis(100);
const MAX_BATCH: usize = 8_192;

pub(super) struct DemoSites {
    newspaper: Newspaper,
    shop: Shop,
}

impl DemoSites {
    /// `rate` is the newspaper's number of views per second.
    pub(super) fn new(seed: u64, from: EventTime, now: EventTime, rate: f64) -> Self {
        Self {
            newspaper: Newspaper::new(seed, SITE, from, now, rate),
            shop: Shop::new(seed, SHOP, from, rate * SHOP_VISITS_PER_VIEW),
        }
    }

    pub(super) fn events_before(&mut self, until: EventTime) -> impl Iterator<Item = v1::Event> {
        self.newspaper.events_before(until).chain(self.shop.events_before(until))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct TrafficProgress {
    /// Acknowledged events.
    pub(super) events: u64,
    /// Fraction of the past that is sent, from 0 to 1.
    pub(super) backfilled: f64,
}

pub(super) struct TrafficGenerator {
    producer: Producer,
    sites: DemoSites,
    schedule: SendSchedule,
    progress: watch::Sender<TrafficProgress>,
}

impl TrafficGenerator {
    /// Connects to the first node, to send the events of `sites` from `from` on.
    pub(super) async fn connect(
        addresses: &ClusterAddresses,
        sites: DemoSites,
        from: EventTime,
    ) -> anyhow::Result<Self> {
        let node = addresses.nodes.first().context("there is no node")?;
        let config = ProducerConfig::new(format!("http://{node}"));
        let producer = Producer::connect(config, random::producer_id()?).await?;
        let schedule = SendSchedule { first: from, present: SystemClock.now(), until: from };
        Ok(Self { producer, sites, schedule, progress: watch::Sender::default() })
    }

    pub(super) fn progress(&self) -> watch::Receiver<TrafficProgress> {
        self.progress.subscribe()
    }

    pub(super) async fn run(mut self, shutdown: CancellationToken) -> anyhow::Result<()> {
        shutdown.run_until_cancelled(self.send()).await.unwrap_or(Ok(()))
    }

    async fn send(&mut self) -> anyhow::Result<()> {
        loop {
            let now = SystemClock.now();
            let until = self.schedule.next(now);
            let events: Vec<v1::Event> = self.sites.events_before(until).take(MAX_BATCH).collect();
            let is_full = events.len() == MAX_BATCH;
            if let Some(last_ms) = events.iter().map(|event| event.time_ms).max() {
                let sealed_at = EventTime::from_unix_ms(last_ms);
                self.producer.send(events, sealed_at).await?;
                self.producer.flush().await?;
            }
            if is_full {
                continue;
            }
            self.schedule.until = until;
            let events = self.producer.totals().accepted;
            let backfilled = self.schedule.backfilled();
            self.progress.send_replace(TrafficProgress { events, backfilled });
            if until == now {
                tokio::time::sleep(TICK).await;
            }
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct SendSchedule {
    first: EventTime,
    /// Start of the demo.
    present: EventTime,
    /// All events before this time are sent.
    until: EventTime,
}

impl SendSchedule {
    /// Returns the time until which events are sent next.
    fn next(&self, now: EventTime) -> EventTime {
        now.min(self.until.plus(BACKFILL_STEP))
    }

    fn backfilled(&self) -> f64 {
        let past = self.present.since(self.first).max(Duration::from_millis(1));
        (self.until.since(self.first).as_secs_f64() / past.as_secs_f64()).min(1.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: EventTime = EventTime::from_unix_ms(1_710_244_800_000);

    #[test]
    fn the_past_is_sent_in_steps_and_then_the_present() {
        let first = NOON.minus(3 * BACKFILL_STEP / 2);
        let mut schedule = SendSchedule { first, present: NOON, until: first };
        schedule.until = schedule.next(NOON);
        assert_eq!(schedule.until, first.plus(BACKFILL_STEP));
        assert!((0.6..0.7).contains(&schedule.backfilled()));
        schedule.until = schedule.next(NOON);
        assert_eq!((schedule.until, schedule.backfilled()), (NOON, 1.0));
        let later = NOON.plus(TICK);
        assert_eq!(schedule.next(later), later);
    }
}
