//! Task that sends the events of many requests as one batch.
//!
//! Only the first request of a batch and large ones wake the task. It collects the others when the batch is due.

use super::held_sales::HeldSales;
use super::own_defaults::OwnDefaults;
use super::repeats::OwnEvents;
use super::spool_shares::SpoolShares;
use super::{IncomingEvents, IntakeParts, IntakeRules, TakeError, waiter};
use crate::config::EdgeConfig;
use crate::peers::message::Fitness;
use crate::readers::log::{OpenBatch, ReaderLog};
use crate::readers::{Changes, ReaderMemory};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::Producer;
use tidemark_model::data::blocks::block::MAX_BLOCK_EVENTS;
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

/// Size at which a batch is sent before its time.
const BATCH_BYTES: usize = 1 << 20;
/// Pause before a batch is sent again that the producer had no space for.
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// Limit for undelivered blocks on disk, even if the disk has space. The blocks of an edge are small, and each has an entry in memory: a
/// million entries take a few hundred megabytes.
const MAX_SPOOLED_BLOCKS: u64 = 1_000_000;
/// Interval between updates of metrics and rounds of forgetting.
const TICK: Duration = Duration::from_secs(1);
/// Time limit for the last acknowledgements at the end. Unacknowledged events stay on disk.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct EventBatcher {
    producer: Producer,
    /// Reason for which the producer can neither deliver events nor write them to disk.
    blocked_by: watch::Receiver<Option<Arc<str>>>,
    sites_to_pause: watch::Receiver<BTreeSet<Arc<str>>>,
    shares: SpoolShares,
    work: IntakeParts,
    age: Duration,
    /// Unsent requests, oldest first.
    requests: VecDeque<IncomingEvents>,
    /// Time of the next attempt, if the producer had no space.
    retry_at: Option<Instant>,
    /// Tasks that wait until a batch is stored. Their number is limited by the blocks in memory.
    notifying: JoinSet<()>,
    log: ReaderLog,
    rules: watch::Sender<Arc<IntakeRules>>,
    own_defaults: OwnDefaults,
    /// Own events that their readers repeated.
    repeated_events: u64,
    /// Oldest accepted time of an event, as a node reported it last, and the rules that follow from it.
    accepted_since: Option<EventTime>,
    times: TimeRules,
}

#[derive(Default)]
struct BatchSize {
    requests: usize,
    events: usize,
    bytes: usize,
}

impl BatchSize {
    /// Returns true if the batch takes no further post, which has up to one mark of a visit per event.
    fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES || self.events + 2 * EdgeConfig::MAX_EVENTS > MAX_BLOCK_EVENTS
    }
}

impl EventBatcher {
    pub(super) fn new(
        producer: Producer,
        work: IntakeParts,
        age: Duration,
        log: ReaderLog,
        rules: watch::Sender<Arc<IntakeRules>>,
        own_defaults: OwnDefaults,
    ) -> Self {
        Self {
            blocked_by: producer.blocked_by(),
            sites_to_pause: producer.sites_to_pause(),
            producer,
            work,
            age,
            requests: VecDeque::new(),
            retry_at: None,
            shares: SpoolShares::default(),
            notifying: JoinSet::new(),
            log,
            repeated_events: 0,
            rules,
            own_defaults,
            accepted_since: None,
            times: TimeRules::of_producers(),
        }
    }

    /// Runs until no request can add events. Then it stores the remaining ones.
    pub(super) async fn run(
        mut self,
        mut arrivals: mpsc::UnboundedReceiver<IncomingEvents>,
        may_be_full: &Notify,
        mut held: HeldSales,
    ) {
        self.update_status();
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let due = self.due();
            tokio::select! {
                biased;
                Ok(()) = self.blocked_by.changed() => self.update_status(),
                Ok(()) = self.sites_to_pause.changed() => self.update_status(),
                _ = ticks.tick() => self.tick(held.count()).await,
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
                first = arrivals.recv(), if due.is_none() => self.requests.extend(first),
                () = may_be_full.notified() => {}
            }
            let is_last_round = arrivals.is_closed();
            while let Ok(request) = arrivals.try_recv() {
                self.requests.push_back(request);
            }
            if is_last_round {
                return self.close(held).await;
            }
            held.release_ready(&mut self.producer, &self.work);
            if self.due().is_some_and(|due| due <= Instant::now()) {
                self.send(&mut held);
                if self.update_shares() {
                    self.update_status();
                }
            }
            while self.notifying.try_join_next().is_some() {}
        }
    }

    /// Returns the time at which the next batch is sent; `None` without requests.
    fn due(&self) -> Option<Instant> {
        let oldest = self.requests.front()?.waiter.arrived;
        let wait = if self.next_batch().is_full() { Duration::ZERO } else { self.age };
        Some(self.retry_at.unwrap_or(oldest + wait))
    }

    fn next_batch(&self) -> BatchSize {
        let mut size = BatchSize::default();
        for request in &self.requests {
            if size.is_full() {
                break;
            }
            size.requests += 1;
            size.events += request.events.len();
            size.bytes += request.bytes;
        }
        size
    }

    /// Sends the next batch. Returns false if the producer has no space, so that the batch waits.
    fn send(&mut self, held: &mut HeldSales) -> bool {
        let size = self.next_batch();
        let now = self.work.clock.now();
        let own_events = self.join_copies(size.requests, held, now);
        let mut counts = Vec::with_capacity(size.requests);
        let mut events = Vec::with_capacity(size.events);
        for request in self.requests.range_mut(..size.requests) {
            if let Some(event) = request.events.first() {
                self.shares.add_post(&event.site, request.bytes);
            }
            counts.push(request.events.len());
            events.append(&mut request.events);
        }
        let mut logged = None;
        let record = |blocks: &[v1::Block]| {
            own_events.remember(&self.work.memory, now);
            logged = Some(record(&mut self.log, &self.work, self.requests.range(..size.requests), blocks));
        };
        // A batch may have only sales that wait.
        let sent = if events.is_empty() {
            record(&[]);
            Ok(None)
        } else {
            self.producer.try_send_noting(events, now, record).map(Some)
        };
        match sent {
            Ok(ticket) => {
                let mut waiters = Vec::with_capacity(size.requests);
                let mut sales = Vec::new();
                for request in self.requests.drain(..size.requests) {
                    self.repeated_events += request.repeats.len() as u64;
                    waiters.push(request.waiter);
                    sales.extend(request.held);
                }
                let written = held.add(sales);
                let stored = async move {
                    if let Some(mut ticket) = ticket {
                        ticket.safe().await.map_err(|why| TakeError::Lost(why.to_string()))?;
                    }
                    if let Some(written) = written {
                        written.await.map_err(|_| TakeError::Lost("the disk refuses them".to_owned()))?;
                    }
                    drop(logged);
                    Ok::<(), TakeError>(())
                };
                self.notifying.spawn(waiter::answer(waiters, stored, self.rules.subscribe()));
                self.retry_at = None;
                true
            }
            Err(error) => {
                let mut events = error.into_events().into_iter();
                for (request, count) in self.requests.iter_mut().zip(counts) {
                    request.events.extend(events.by_ref().take(count));
                }
                self.drop_ended_requests();
                self.retry_at = (!self.requests.is_empty()).then(|| Instant::now() + RETRY_AFTER);
                false
            }
        }
    }

    /// Completes the orders of the next batch by their waiting copies, and sets repeated own events aside. Returns the new ones.
    fn join_copies(&mut self, requests: usize, held: &mut HeldSales, now: EventTime) -> OwnEvents {
        let mut own_events = OwnEvents::default();
        for IncomingEvents { events, repeats, .. } in self.requests.range_mut(..requests) {
            held.find_copies(events, now);
            own_events.set_aside(events, repeats, &self.work.memory);
        }
        own_events
    }

    /// Drops the events of requests that are late or have ended. Their clients retry.
    fn drop_ended_requests(&mut self) {
        let rules = self.rules.borrow();
        self.requests.retain_mut(|request| {
            request.waiter.reply_if_late(&rules);
            request.waiter.is_waiting()
        });
    }

    async fn tick(&mut self, held_sales: usize) {
        let now = self.work.clock.now();
        let ReaderMemory { visits, retries, notes, .. } = &*self.work.memory;
        let ids = [retries.forget_old(now), notes.forget_old(now)];
        self.work.peers.report_evictions(self.work.evictions.record(
            &[visits.forget_ended(now)],
            &ids,
            &self.work.metrics,
        ));
        self.log.maintain();
        if let Err(error) = self.producer.settle_ready().await {
            tracing::error!(%error, "some events of this edge do not count");
        }
        self.update_shares();
        self.update_status();
        self.work.metrics.show_totals(self.producer.totals(), self.repeated_events, held_sales);
        self.work.metrics.show_copies(self.producer.copies());
    }

    /// Returns true if the published rules name another site without room.
    fn update_shares(&mut self) -> bool {
        let totals = self.producer.totals();
        let percent = self.producer.spool_percent().max(totals.spooled_blocks * 100 / MAX_SPOOLED_BLOCKS);
        // Blocks that nodes refuse end an outage, too.
        self.shares.update(percent, totals.accepted + totals.refused);
        let refused = self.shares.refused_site();
        let has_changed = refused != self.rules.borrow().site_without_room.as_deref();
        if has_changed && let Some(site) = refused {
            tracing::warn!(site, "the spool is full for one site");
        }
        has_changed
    }

    /// Tells requests which events are accepted, and logs when the spool becomes full.
    fn update_status(&mut self) {
        let has_too_many_blocks = self.producer.totals().spooled_blocks >= MAX_SPOOLED_BLOCKS;
        let too_many_blocks = || Arc::from(format!("the spool is full ({MAX_SPOOLED_BLOCKS} blocks)"));
        let blocked_by = self.blocked_by.borrow_and_update().clone();
        let full = blocked_by.or_else(|| has_too_many_blocks.then(too_many_blocks));
        let was_full = self.rules.borrow().full().is_some();
        match &full {
            Some(why) if !was_full => tracing::warn!(%why, "the edge accepts no events"),
            None if was_full => tracing::info!("the edge accepts events again"),
            _ => {}
        }
        self.work.peers.set_room(match (&full, self.shares.refused_site()) {
            (Some(_), _) => Fitness::Unfit,
            (None, Some(_)) => Fitness::Crowded,
            (None, None) => Fitness::Fit,
        });
        self.work.metrics.spool_full.set(full.is_some() || self.shares.refused_site().is_some());
        let accepted_since = self.producer.accepted_since();
        if accepted_since != self.accepted_since {
            self.accepted_since = accepted_since;
            self.times.accept_late =
                accepted_since.map_or(Duration::MAX, |since| self.work.clock.now().since(since));
        }
        let schema = self.producer.schema();
        if let Some(schema) = &schema {
            self.own_defaults.set(schema.own_defaults());
        }
        self.rules.send_replace(Arc::new(IntakeRules {
            status: full.map_or(Ok(self.times), |why| Err(TakeError::Full(why))),
            schema,
            own_defaults: self.own_defaults.names().to_vec(),
            foreign: self.producer.foreign_sites(),
            unreachable: self.producer.unreachable_sites(),
            site_without_room: self.shares.refused_site().map(str::to_owned),
            token_sites: self.producer.token_sites(),
            // The only site of an edge may have the whole spool.
            paused_sites: match self.work.sites.get().names().nth(1) {
                None => BTreeSet::new(),
                Some(_) => self.sites_to_pause.borrow_and_update().clone(),
            },
        }));
    }

    async fn close(mut self, mut held: HeldSales) {
        while !self.requests.is_empty() && self.send(&mut held) {}
        held.release_all(&mut self.producer, &self.work);
        let totals = self.producer.close(CLOSE_TIMEOUT).await;
        self.work.metrics.show_totals(&totals, self.repeated_events, held.count());
        held.close().await;
        // All blocks are on disk or acknowledged now, so these tasks end at once.
        while self.notifying.join_next().await.is_some() {}
        self.log.close().await;
        tracing::info!(
            delivered = totals.accepted,
            left_in_spool = totals.spooled,
            "the edge has stopped accepting events"
        );
    }
}

/// Writes what a batch has changed to the log, and passes it on to the next edges of its sites.
fn record<'a>(
    log: &mut ReaderLog,
    work: &IntakeParts,
    requests: impl Iterator<Item = &'a IncomingEvents>,
    blocks: &[v1::Block],
) -> OpenBatch {
    let mut notes = Vec::new();
    for (site, note) in work.memory.notes.take_unlogged() {
        let mut changes = Changes::new(&site);
        changes.add_note(&note);
        notes.push((site, changes));
    }
    let mut by_site: Vec<(&str, &[u8])> =
        notes.iter().map(|(site, changes)| (&**site, changes.as_bytes())).collect();
    let mut held = Vec::new();
    for request in requests {
        by_site.push((str::from_utf8(&request.site).unwrap_or_default(), request.changes.as_bytes()));
        held.extend(request.held.iter().map(|sale| sale.event.clone()));
    }
    let all = by_site.iter().map(|&(_, changes)| changes).collect::<Vec<_>>().concat();
    let batch = log.write(all, blocks, held);
    work.peers.share(&by_site);
    batch
}
