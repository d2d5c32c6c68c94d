//! Producer, which sends events as blocks.
//!
//! Invariants:
//! * A block keeps its identity in every retry, so it counts once.
//! * A shard's sequence number is used once, also by a later producer with the same spool, or with a copy of it.
//! * Every accepted event is in exactly one of the [`Totals`], and so in its batch's [`BatchOutcome`](crate::BatchOutcome).

pub(crate) mod batch;
pub(crate) mod seal;
pub(crate) mod sequence_numbers;
mod start;
pub(crate) mod ticket;
pub(crate) mod totals;

use crate::config::{ProducerConfig, ProducerParts, SpoolConfig};
use crate::delivery::copies::{CopyCounters, CopyTotals};
use crate::delivery::delivery_task::{Command, DeliveryHandle, DeliveryParts, DeliveryTask, ProducerSignals};
use crate::delivery::delivery_tracker::{DeliveryNotice, ProducerLoad};
use crate::error::{ClientError, SendError};
use crate::placement::region_routes::RegionRoutes;
use crate::spool::{Spool, SpoolRecovery};
use futures::future::BoxFuture;
use hdrhistogram::Histogram;
use seal::{SealedBatch, seal};
use sequence_numbers::SequenceNumbers;
use start::{first_routes, start_copies, watchers};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use ticket::{BatchOutcome, DeliveryError, Ticket};
use tidemark_model::cluster::region::SiteBindings;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::order::IdRule;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::split::SplitRules;
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::events::event_ref::EventRef;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tidemark_server::net::link::LinkPool;
use tidemark_server::work;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use totals::Totals;

/// Producer of blocks. It runs tasks on the runtime in which it was created, and they end with that runtime.
///
/// [`close`](Self::close) or [`finish`](Self::finish) the producer. Dropping it loses all blocks that are only in memory.
#[derive(Debug)]
pub struct Producer {
    config: ProducerConfig,
    id: ProducerId,
    shards: ShardCount,
    numbers: SequenceNumbers,
    sends_orders: bool,
    next_batch: u64,
    commands: mpsc::UnboundedSender<Command>,
    notices: mpsc::UnboundedReceiver<DeliveryNotice>,
    load: Arc<watch::Sender<ProducerLoad>>,
    signals: ProducerSignals,
    routes: watch::Receiver<RegionRoutes>,
    copies: CopyCounters,
    recovery: SpoolRecovery,
    totals: Totals,
    latency_us: Histogram<u64>,
    /// Error that no call has returned yet.
    failure: Option<ClientError>,
}

impl Producer {
    /// Connects over TCP; see [`connect_with`](Self::connect_with). `id` must be a new random one.
    ///
    /// # Errors
    /// As [`connect_with`](Self::connect_with).
    pub async fn connect(config: ProducerConfig, id: ProducerId) -> Result<Self, ClientError> {
        Self::connect_with(config, id, ProducerParts::of(id)).await
    }

    /// Asks the configured nodes for the number of shards and their owners, each for at most
    /// [`timeout`](ProducerConfig::timeout).
    ///
    /// A spool that was used before has the number of shards, so the producer starts even if no node answers. It continues with
    /// the id in the folder instead of `id`, and sends the blocks in the spool. `id` must still be a new random one: it
    /// chooses the sequence numbers of this run, so that a copied or restored folder uses other ones than its original.
    ///
    /// # Errors If no node answers, or the spool cannot be used.
    pub async fn connect_with(
        config: ProducerConfig,
        id: ProducerId,
        parts: ProducerParts,
    ) -> Result<Self, ClientError> {
        Self::start(config, id, parts).await
    }

    /// Boxed, because each caller's crate would compile the watchers again.
    fn start(
        config: ProducerConfig,
        id: ProducerId,
        parts: ProducerParts,
    ) -> BoxFuture<'static, Result<Self, ClientError>> {
        Box::pin(async move {
            let known_shards = config.spool.as_ref().map(Spool::shards_of).transpose()?.flatten();
            let links = Arc::new(LinkPool::new(parts.connect));
            let watchers = watchers(&config, &links, parts.seed)?;
            let routes = first_routes(&watchers, known_shards).await?;
            let Some(shards) = known_shards.or(routes.shards()) else { return Err(no_shards()) };
            let spool = match config.spool.clone() {
                Some(spool) => Some(work::run(move || Spool::open(&spool, id, shards)).await?),
                None => None,
            };
            let (id, next_seq) = spool.as_ref().map_or((id, 0), |opened| (opened.producer, opened.next_seq));
            let (routes_sender, routes) = watch::channel(routes);
            let parts =
                DeliveryParts { producer: id, links, routes: routes.clone(), region: None, seed: parts.seed };
            let copies = start_copies(&config, &parts, shards).await?;
            let copy_counters = copies.counters();
            // All tasks end with the producer: delivery when its command channel closes, a watcher when the routes have no receiver.
            let DeliveryHandle { commands, notices, load, signals, recovery } =
                DeliveryTask::spawn(&config, parts, spool, copies);
            for watcher in watchers {
                tokio::spawn(watcher.run(shards, routes_sender.clone()));
            }
            let totals = Totals {
                recovered: recovery.events,
                spooled: recovery.events,
                spooled_blocks: recovery.blocks,
                ..Totals::default()
            };
            Ok(Self {
                config,
                id,
                shards,
                numbers: SequenceNumbers::from(next_seq, shards),
                sends_orders: false,
                next_batch: recovery.blocks,
                commands,
                notices,
                load,
                signals,
                routes,
                copies: copy_counters,
                recovery,
                totals,
                latency_us: latency_histogram(),
                failure: None,
            })
        })
    }

    /// Adds blocks that an earlier producer of a spool has sealed, for the next one to send. They count once, even if they were delivered.
    ///
    /// # Errors
    /// If the spool cannot be used, or is in use.
    pub async fn add_to_spool(config: &SpoolConfig, blocks: Vec<v1::Block>) -> Result<(), ClientError> {
        Ok(Spool::add_missing(config, blocks).await?)
    }

    /// Id of the producer. With a spool that was used before, it is the one in the folder.
    pub fn id(&self) -> ProducerId {
        self.id
    }

    /// Sends each event with an id as an order: those with the same site, kind and id count once, whatever their URL and time. Each costs a
    /// block. By default, a producer keeps only the ids of the events that [`IdRule`] calls orders, such as purchases and refunds. An event's
    /// field `order` overrides both.
    #[must_use]
    pub fn with_orders(mut self) -> Self {
        self.sends_orders = true;
        self
    }

    /// Writes no block to disk while nodes acknowledge within `grace`. From a late or refused block until the next prompt one, a shorter
    /// [`spool_after`](crate::SpoolConfig::spool_after) holds again.
    #[must_use]
    pub fn with_spool_grace(self, grace: Duration) -> Self {
        _ = self.commands.send(Command::SetSpoolGrace(grace));
        self
    }

    /// Blocks that were in the spool at the start.
    pub fn found(&self) -> &SpoolRecovery {
        &self.recovery
    }

    /// Accepts up to 65,536 events, as blocks sealed at `sealed_at`, if there is room for them. Never waits.
    ///
    /// Nodes decide if the times of events are acceptable. Events that every node would reject are already counted as rejected here.
    ///
    /// # Errors
    /// If the events were not accepted. The error has the events.
    pub fn try_send(&mut self, events: Vec<v1::Event>, sealed_at: EventTime) -> Result<Ticket, SendError> {
        self.try_send_noting(events, sealed_at, |_| {})
    }

    /// As [`try_send`](Self::try_send), and shows the accepted blocks to `note` before any of them leaves. A caller that writes them down with its
    /// own state can finish the batch after a crash, with [`add_to_spool`](Self::add_to_spool).
    ///
    /// # Errors As [`try_send`](Self::try_send).
    pub fn try_send_noting(
        &mut self,
        events: Vec<v1::Event>,
        sealed_at: EventTime,
        note: impl FnOnce(&[v1::Block]),
    ) -> Result<Ticket, SendError> {
        self.update_totals();
        let load = *self.load.borrow();
        if !self.has_room(load, 1, 0) {
            return Err(self.full(events, Duration::ZERO));
        }
        let sealed = self.seal(events, sealed_at)?;
        if self.has_room(load, sealed.blocks.len(), size_bytes(&sealed.blocks)) {
            note(&sealed.blocks);
            self.deliver(sealed)
        } else {
            Err(self.full(sealed.events, Duration::ZERO))
        }
    }

    /// As [`try_send`](Self::try_send), but waits for room for up to `within`. If the future is dropped while it waits, no event
    /// was accepted, and the events are lost.
    ///
    /// # Errors As [`try_send`](Self::try_send).
    pub async fn send_within(
        &mut self,
        events: Vec<v1::Event>,
        sealed_at: EventTime,
        within: Duration,
    ) -> Result<Ticket, SendError> {
        self.update_totals();
        let sealed = self.seal(events, sealed_at)?;
        if !self.wait_for_room(&sealed.blocks, within).await {
            return Err(self.full(sealed.events, within));
        }
        self.deliver(sealed)
    }

    /// Converts events into blocks, without sending them. A caller that stores the blocks first can repeat them after a crash.
    /// Rejected events are in the totals at once, and the others after [`send_blocks`](Self::send_blocks).
    ///
    /// # Errors If the events cannot be converted into blocks.
    pub fn make_blocks(
        &mut self,
        events: Vec<v1::Event>,
        sealed_at: EventTime,
    ) -> Result<Vec<v1::Block>, SendError> {
        let sealed = self.seal(events, sealed_at)?;
        self.account_for(&sealed);
        Ok(sealed.blocks)
    }

    /// Sends blocks that [`make_blocks`](Self::make_blocks) has made, here or in an earlier producer with the same id.
    ///
    /// # Errors As [`send`](Self::send).
    pub async fn send_blocks(&mut self, blocks: Vec<v1::Block>) -> Result<(), ClientError> {
        self.settle_ready().await?;
        let within = self.config.retry_for;
        if !self.wait_for_room(&blocks, within).await {
            self.settle_ready().await?;
            return Err(self.full(Vec::new(), within).into());
        }
        if self.commands.is_closed() {
            return Err(SendError::Ended { events: Vec::new() }.into());
        }
        let events = blocks.iter().map(|block| u64::from(block.event_count)).sum();
        _ = self.hand_over(blocks, BatchOutcome { events, ..BatchOutcome::default() });
        // Lets the delivery task run if the caller sends without a pause on a single-threaded runtime.
        tokio::task::yield_now().await;
        self.settle_ready().await
    }

    /// Sends events. Waits for room for up to [`retry_for`](ProducerConfig::retry_for).
    ///
    /// # Errors If the events cannot be converted into blocks or find no room, and if a block of an earlier call was refused or
    /// given up since the last error that reported one.
    pub async fn send(&mut self, events: Vec<v1::Event>, sealed_at: EventTime) -> Result<(), ClientError> {
        self.settle_ready().await?;
        if events.is_empty() {
            return Ok(());
        }
        let within = self.config.retry_for;
        if let Err(error) = self.send_within(events, sealed_at, within).await {
            self.update_totals();
            let no_earlier_failure = || error.into();
            return Err(self.failure.take().unwrap_or_else(no_earlier_failure));
        }
        // Lets the delivery task run if the caller sends without a pause on a single-threaded runtime.
        tokio::task::yield_now().await;
        self.settle_ready().await
    }

    /// Collects the outcomes that are known, without waiting for others. [`send`](Self::send) does this too. Call it if you send
    /// rarely, so that refusals are noticed.
    ///
    /// # Errors If a block was refused or given up since the last error that reported one.
    pub async fn settle_ready(&mut self) -> Result<(), ClientError> {
        self.update_totals();
        self.failure.take().map_or(Ok(()), Err)
    }

    /// Returns the reason for which blocks can currently neither be delivered nor written to the spool, for instance because the spool is
    /// full and no node answers. While there is one, further events would only wait in memory.
    pub fn blocked_by(&self) -> watch::Receiver<Option<Arc<str>>> {
        self.signals.blocked_by.subscribe()
    }

    /// Returns the sites whose blocks wait for their quota while the spool is half full. Further events of them would take the room of all others.
    pub fn sites_to_pause(&self) -> watch::Receiver<BTreeSet<Arc<str>>> {
        self.signals.sites_to_pause.subscribe()
    }

    /// Returns the size of the spool before the latest batch, in percent of its limit.
    pub fn spool_percent(&self) -> u64 {
        self.signals.spool_percent.load(Ordering::Relaxed)
    }

    /// Oldest time of an event that nodes accept, as one of them reported it with the current placement. It advances with time. `None` if no
    /// node has told it yet.
    pub fn accepted_since(&self) -> Option<EventTime> {
        self.routes.borrow().nearest().accepted_since()
    }

    /// Schema of the cluster, as a node reported it. `None` if no node has told it yet.
    pub fn schema(&self) -> Option<Arc<Schema>> {
        self.routes.borrow().nearest().schema().cloned()
    }

    /// Returns the sites that are bound to other regions than that of [`address`](ProducerConfig::address), as far as a node has told them.
    pub fn foreign_sites(&self) -> SiteBindings {
        self.routes.borrow().foreign_sites()
    }

    /// Returns the sites that are bound to a region of which this producer has no address. Nodes refuse their events.
    pub fn unreachable_sites(&self) -> SiteBindings {
        self.routes.borrow().unreachable_sites()
    }

    /// Returns the names of the sites that the token is limited to. `None` if it is valid for all, or if no node has told them.
    pub fn token_sites(&self) -> Option<Arc<BTreeSet<String>>> {
        self.routes.borrow().nearest().token_sites().cloned()
    }

    /// Returns the totals of the copies for [other regions](ProducerConfig::other_regions).
    pub fn copies(&self) -> CopyTotals {
        self.copies.totals()
    }

    /// Totals of all outcomes at the last call that sent or collected.
    pub fn totals(&self) -> &Totals {
        &self.totals
    }

    /// Times from accepting a block to its acknowledgement, in microseconds. Blocks that were on disk are not included.
    pub fn latency_us(&self) -> &Histogram<u64> {
        &self.latency_us
    }

    /// Waits until every block is acknowledged or on disk. Stops after [`retry_for`](ProducerConfig::retry_for) without any progress.
    ///
    /// # Errors
    /// As [`settle_ready`](Self::settle_ready), and if there is no progress.
    pub async fn flush(&mut self) -> Result<(), ClientError> {
        let mut load = self.load.subscribe();
        // A block may be in flight when its `retry_for` ends. It is given up after the timeout at the latest.
        let within = self.config.retry_for.saturating_add(self.config.timeout);
        loop {
            let blocks = load.borrow_and_update().blocks;
            self.settle_ready().await?;
            if blocks == 0 {
                return Ok(());
            }
            if tokio::time::timeout(within, load.changed()).await.is_err() {
                let last = "the spool is full, and no node answers".to_owned();
                return Err(ClientError::Unacknowledged { blocks, waited: within, last });
            }
        }
    }

    /// Waits up to `within` until every block is acknowledged, and returns the totals. All other blocks stay in the spool, or are
    /// given up without one.
    pub async fn close(mut self, within: Duration) -> Totals {
        self.close_within(within).await;
        self.totals
    }

    /// Waits until every block is acknowledged, and returns the totals.
    ///
    /// # Errors
    /// As [`flush`](Self::flush). Blocks that are still in the spool after [`retry_for`](ProducerConfig::retry_for) are no error.
    pub async fn finish(mut self) -> Result<Totals, ClientError> {
        self.flush().await?;
        self.close_within(self.config.retry_for).await;
        self.settle_ready().await?;
        Ok(self.totals)
    }

    async fn close_within(&mut self, within: Duration) {
        let (done, closed) = oneshot::channel();
        let now = Instant::now();
        let deadline = now.checked_add(within).unwrap_or(now + Duration::from_secs(86_400 * 365));
        // Sending fails if the task has ended. There is nothing to wait for then.
        if self.commands.send(Command::Close { deadline, done }).is_ok() {
            _ = closed.await;
        }
        self.update_totals();
    }

    /// Returns false if there is no room for the blocks in time.
    async fn wait_for_room(&mut self, blocks: &[v1::Block], within: Duration) -> bool {
        let bytes = size_bytes(blocks);
        let mut load = self.load.subscribe();
        if !self.has_room(*load.borrow_and_update(), blocks.len(), bytes) {
            self.signals.room_wanted.notify_one();
            let room = load.wait_for(|load| self.has_room(*load, blocks.len(), bytes));
            if tokio::time::timeout(within, room).await.is_err() {
                return false;
            }
        }
        self.update_totals();
        true
    }

    fn has_room(&self, load: ProducerLoad, blocks: usize, bytes: usize) -> bool {
        let has_room = load.blocks + blocks <= self.config.max_in_flight
            && load.bytes + bytes <= self.config.buffer_bytes;
        has_room || load.blocks == 0
    }

    fn full(&self, events: Vec<v1::Event>, waited: Duration) -> SendError {
        self.signals.room_wanted.notify_one();
        SendError::Full { events, blocks: self.load.borrow().blocks, waited }
    }

    /// Converts events into blocks with the next sequence numbers. The numbers stay unused until the blocks are delivered.
    fn seal(&self, mut events: Vec<v1::Event>, sealed_at: EventTime) -> Result<SealedBatch, SendError> {
        for event in events.iter_mut().filter(|event| !event.id.is_empty()) {
            let is_order = event.order.unwrap_or_else(|| {
                self.sends_orders || IdRule::for_event(&EventRef::of(event)) == IdRule::Order
            });
            if !is_order {
                event.id.clear();
            } else if event.order_sender() == v1::OrderSender::Unspecified {
                event.set_order_sender(v1::OrderSender::Client);
            }
        }
        let routes = self.routes.borrow().clone();
        let rules = SplitRules {
            // Its names come first, so that names which anybody sends cannot take their columns.
            schema: routes.nearest().schema().map(Arc::as_ref),
            keep_params: &self.config.keep_params,
            times: TimeRules::of_producers(),
            shards: self.shards,
        };
        let mut sealed = seal(events, self.id, sealed_at, &rules, &routes)?;
        self.numbers.assign(&mut sealed.blocks);
        Ok(sealed)
    }

    fn deliver(&mut self, sealed: SealedBatch) -> Result<Ticket, SendError> {
        if self.commands.is_closed() {
            return Err(SendError::Ended { events: sealed.events });
        }
        self.account_for(&sealed);
        Ok(self.hand_over(sealed.blocks, sealed.outcome))
    }

    /// Uses up the sequence numbers of a batch, and adds its rejected events to the totals.
    fn account_for(&mut self, sealed: &SealedBatch) {
        self.numbers.mark_used(&sealed.blocks);
        self.totals.events += sealed.outcome.rejected_events();
        for (&reason, events) in &sealed.outcome.rejected {
            *self.totals.rejected.entry(reason).or_default() += events;
        }
    }

    /// Passes blocks to the delivery task.
    fn hand_over(&mut self, blocks: Vec<v1::Block>, outcome: BatchOutcome) -> Ticket {
        let (ticket_sender, ticket) = Ticket::new(&outcome);
        self.load.send_modify(|load| {
            load.blocks += blocks.len();
            load.bytes += size_bytes(&blocks);
        });
        self.totals.events += outcome.events - outcome.rejected_events();
        let batch = self.next_batch;
        self.next_batch += 1;
        // This can only fail if the runtime ends at this moment. The ticket reports that.
        _ = self.commands.send(Command::Deliver { batch, blocks, outcome, ticket: ticket_sender });
        ticket
    }

    /// Adds the outcomes that the delivery task has reported to the totals.
    fn update_totals(&mut self) {
        while let Ok(notice) = self.notices.try_recv() {
            match notice {
                DeliveryNotice::Acknowledged { accepted, duplicate, rejected, waited } => {
                    if let Some(waited) = waited {
                        let waited_us = u64::try_from(waited.as_micros()).unwrap_or(u64::MAX);
                        self.latency_us.saturating_record(waited_us);
                    }
                    self.totals.accepted += u64::from(accepted);
                    self.totals.duplicate += u64::from(duplicate);
                    for count in rejected {
                        *self.totals.rejected.entry(count.reason()).or_default() += u64::from(count.events);
                    }
                }
                DeliveryNotice::Undelivered { events, error } => self.count_undelivered(events, error),
            }
        }
        let load = self.load.borrow();
        (self.totals.retries, self.totals.spooled) = (load.retries, load.spooled_events);
        self.totals.spooled_blocks = load.spooled_blocks;
    }

    fn count_undelivered(&mut self, events: u64, error: DeliveryError) {
        match &error {
            // The load has the number of events in the spool.
            DeliveryError::Spooled => return,
            DeliveryError::Refused { .. } => self.totals.refused += events,
            DeliveryError::GivenUp { .. } | DeliveryError::Unreadable(_) | DeliveryError::Abandoned => {
                self.totals.given_up += events;
            }
        }
        match &mut self.failure {
            Some(ClientError::Unacknowledged { blocks, .. }) => *blocks += 1,
            Some(_) => {}
            none => *none = Some(ClientError::of_block(error)),
        }
    }
}

fn size_bytes(blocks: &[v1::Block]) -> usize {
    blocks.iter().map(|block| block.columns.len()).sum()
}

fn no_shards() -> ClientError {
    let message = "the cluster did not send its number of shards".to_owned();
    ClientError::Other { code: tonic::Code::FailedPrecondition, message }
}

/// Returns a histogram for up to an hour in microseconds, with three significant digits.
#[allow(clippy::expect_used)]
fn latency_histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, 3_600_000_000, 3).expect("the bounds are constants")
}
