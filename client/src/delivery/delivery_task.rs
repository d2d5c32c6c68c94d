//! Task that delivers a producer's blocks.
//!
//! The producer's limit on blocks in memory also bounds all queues of this task.

use crate::config::ProducerConfig;
use crate::delivery::block::BlockKey;
use crate::delivery::block_stream::{BlockStream, StreamEvent, StreamEventKind, StreamId};
use crate::delivery::copies::Copies;
use crate::delivery::delivery_tracker::{DeliveryNotice, DeliveryTracker, ProducerLoad};
use crate::delivery::scheduler::{Action, DeliveryScheduler, SchedulerConfig, SpoolRules, StreamLimits};
use crate::placement::region_routes::RegionRoutes;
use crate::producer::ticket::{BatchOutcome, TicketSender};
use crate::spool::{OpenedSpool, Spool, SpoolRecovery};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_proto::v1;
use tidemark_server::net::link::LinkPool;
use tidemark_server::work;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::Instant;

/// Most acknowledgements that wait for this task. Beyond that, streams wait.
const MAX_EVENTS: usize = 256;
/// Blocks that wait for quotas from which their sites should pause, even if the disk has space. Each has entries in memory.
const MAX_HELD_BLOCKS: usize = 500_000;

#[derive(Debug)]
pub(crate) enum Command {
    /// Delivers the blocks of a batch, and reports their outcomes to its ticket. The producer has reserved room for them.
    Deliver { batch: u64, blocks: Vec<v1::Block>, outcome: BatchOutcome, ticket: TicketSender },
    /// Delivers blocks that another region has acknowledged. The caller has reserved room for them.
    Copy { batch: u64, blocks: Vec<v1::Block> },
    /// Sets the time in which an acknowledgement spares a block its write to disk.
    SetSpoolGrace(Duration),
    /// Stops at `deadline`, or once all blocks are delivered, and then replies to `done`.
    Close { deadline: Instant, done: oneshot::Sender<()> },
}

/// Signals between a producer and its delivery task.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProducerSignals {
    /// Notified when a caller waits for room.
    pub(crate) room_wanted: Arc<Notify>,
    /// Error of the spool while blocks can neither be written there nor delivered.
    pub(crate) blocked_by: Arc<watch::Sender<Option<Arc<str>>>>,
    /// Sites over their quota that would fill the spool.
    pub(crate) sites_to_pause: Arc<watch::Sender<BTreeSet<Arc<str>>>>,
    /// Size of the spool before the latest batch, in percent of its limit.
    pub(crate) spool_percent: Arc<AtomicU64>,
}

#[derive(Debug)]
struct StreamConfig {
    links: Arc<LinkPool>,
    capacity: usize,
    timeout: Duration,
}

/// Dependencies of a delivery task.
#[derive(Clone)]
pub(crate) struct DeliveryParts {
    pub(crate) producer: ProducerId,
    pub(crate) links: Arc<LinkPool>,
    pub(crate) routes: watch::Receiver<RegionRoutes>,
    /// Position of the only region that the task delivers to; `None` for the first one that accepts a block.
    pub(crate) region: Option<usize>,
    pub(crate) seed: u64,
}

impl DeliveryParts {
    fn current_routes(&mut self) -> RegionRoutes {
        let routes = self.routes.borrow_and_update();
        self.region.map_or_else(|| routes.clone(), |region| Arc::clone(&routes.0[region]).into())
    }
}

/// Channels to a running delivery task. The task ends when the handle is dropped.
#[derive(Debug)]
pub(crate) struct DeliveryHandle {
    pub(crate) commands: mpsc::UnboundedSender<Command>,
    pub(crate) notices: mpsc::UnboundedReceiver<DeliveryNotice>,
    pub(crate) load: Arc<watch::Sender<ProducerLoad>>,
    pub(crate) signals: ProducerSignals,
    /// Blocks that were in the spool at the start. They have the first batch numbers.
    pub(crate) recovery: SpoolRecovery,
}

pub(crate) struct DeliveryTask {
    parts: DeliveryParts,
    scheduler: DeliveryScheduler,
    tracker: DeliveryTracker,
    stream_config: StreamConfig,
    streams: BTreeMap<Arc<str>, BlockStream>,
    last_stream: StreamId,
    events: (mpsc::Sender<StreamEvent>, mpsc::Receiver<StreamEvent>),
    copies: Copies,
    spool: Option<Spool>,
    spool_results: (mpsc::UnboundedSender<SpoolResult>, mpsc::UnboundedReceiver<SpoolResult>),
    signals: ProducerSignals,
    closing: Option<(Instant, oneshot::Sender<()>)>,
}

type SpoolResult = (BlockKey, Result<(), String>);

/// Blocks by node, and copies by region.
#[derive(Default)]
struct Outgoing {
    blocks: BTreeMap<Arc<str>, Vec<v1::Block>>,
    copies: BTreeMap<usize, Vec<v1::Block>>,
}

impl DeliveryTask {
    /// Starts a task that first sends the blocks of the spool.
    pub(crate) fn spawn(
        config: &ProducerConfig,
        mut parts: DeliveryParts,
        spool: Option<OpenedSpool>,
        copies: Copies,
    ) -> DeliveryHandle {
        let mut scheduler = DeliveryScheduler::new(
            scheduler_config(config),
            parts.current_routes(),
            parts.seed,
            Instant::now(),
        );
        let signals = ProducerSignals::default();
        let mut recovery = SpoolRecovery::default();
        let spool = spool.map(|opened| {
            for (key, events) in opened.blocks {
                scheduler.add_from_disk(key, events);
            }
            recovery = opened.recovery;
            opened.spool
        });
        let load = ProducerLoad {
            spooled_events: recovery.events,
            spooled_blocks: recovery.blocks,
            ..ProducerLoad::default()
        };
        let load = Arc::new(watch::Sender::new(load));
        let (notice_sender, notices) = mpsc::unbounded_channel();
        let (commands, command_receiver) = mpsc::unbounded_channel();
        let task = Self {
            scheduler,
            tracker: DeliveryTracker::new(notice_sender, Arc::clone(&load)),
            stream_config: StreamConfig {
                links: Arc::clone(&parts.links),
                capacity: config.max_in_flight_per_node.max(1),
                timeout: config.timeout,
            },
            parts,
            streams: BTreeMap::new(),
            last_stream: 0,
            events: mpsc::channel(MAX_EVENTS),
            copies,
            spool,
            spool_results: mpsc::unbounded_channel(),
            signals: signals.clone(),
            closing: None,
        };
        tokio::spawn(task.run(command_receiver));
        DeliveryHandle { commands, notices, load, signals, recovery }
    }

    /// Runs until the producer is closed or dropped.
    async fn run(mut self, mut commands: mpsc::UnboundedReceiver<Command>) {
        loop {
            self.load_from_disk().await;
            self.scheduler.advance(Instant::now());
            self.run_actions();
            self.report_blocked();
            self.report_sites_to_pause();
            if self.try_close().await {
                return;
            }
            let deadline = self.closing.as_ref().map(|closing| closing.0);
            let due = self.scheduler.next_due().into_iter().chain(deadline).min();
            let due = async move {
                match due {
                    Some(due) => tokio::time::sleep_until(due).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                Some(event) = self.events.1.recv() => {
                    self.handle_event(event);
                    // Acknowledgements come in groups. Handling a group at once saves rounds of the scheduler.
                    for _ in 0..MAX_EVENTS {
                        let Ok(event) = self.events.1.try_recv() else { break };
                        self.handle_event(event);
                    }
                }
                Some((key, result)) = self.spool_results.1.recv() => {
                    let now = Instant::now();
                    self.scheduler.spooled(key, result, now);
                    // The blocks of a batch are written together.
                    while let Ok((key, result)) = self.spool_results.1.try_recv() {
                        self.scheduler.spooled(key, result, now);
                    }
                }
                Ok(()) = self.parts.routes.changed() => self.scheduler.set_routes(self.parts.current_routes()),
                () = self.signals.room_wanted.notified() => self.scheduler.request_room(),
                command = commands.recv() => match command {
                    Some(command) => self.handle_command(command),
                    // The producer was dropped. Its tickets notice that their senders are gone.
                    None => return,
                },
                () = due => {}
            }
        }
    }

    fn handle_command(&mut self, command: Command) {
        match command {
            Command::Deliver { batch, blocks, outcome, ticket } => {
                let percent = self.spool.as_ref().map_or(0, Spool::percent_of_limit);
                self.signals.spool_percent.store(percent, Ordering::Relaxed);
                self.tracker.begin(batch, blocks.len(), outcome, ticket);
                self.add(batch, blocks);
            }
            Command::Copy { batch, blocks } => self.add(batch, blocks),
            Command::SetSpoolGrace(grace) => self.scheduler.spool_grace = grace,
            Command::Close { deadline, done } => self.closing = Some((deadline, done)),
        }
    }

    fn add(&mut self, batch: u64, blocks: Vec<v1::Block>) {
        let now = Instant::now();
        for block in blocks {
            let bytes = block.columns.len();
            self.scheduler.add(batch, block, bytes, now);
        }
    }

    fn handle_event(&mut self, event: StreamEvent) {
        let now = Instant::now();
        match event.kind {
            StreamEventKind::Acks(acks) => {
                for ack in acks {
                    if ProducerId::from_wire(&ack.producer) == Some(self.parts.producer) {
                        self.scheduler.acknowledged(&event.address, ack, now);
                    }
                }
            }
            StreamEventKind::Closed(reason) => {
                let is_current = self.streams.get(&event.address).is_some_and(|stream| stream.id == event.id);
                if is_current {
                    self.streams.remove(&event.address);
                    self.scheduler.stream_closed(&event.address, &reason, now);
                }
            }
        }
    }

    /// Runs the scheduler's actions, and those that follow from them. Blocks to the same node are sent together.
    fn run_actions(&mut self) {
        loop {
            let actions = self.scheduler.take_actions();
            if actions.is_empty() {
                return;
            }
            let mut outgoing = Outgoing::default();
            for action in actions {
                self.run_action(action, &mut outgoing);
            }
            for (address, blocks) in outgoing.blocks {
                self.send(&address, blocks);
            }
            for (region, blocks) in outgoing.copies {
                self.copies.send(region, blocks);
            }
        }
    }

    fn run_action(&mut self, action: Action, outgoing: &mut Outgoing) {
        match action {
            Action::Send { address, block, is_retry } => {
                if is_retry {
                    self.tracker.count_retry();
                }
                outgoing.blocks.entry(address).or_default().push(block);
            }
            Action::Copy { region, block } => outgoing.copies.entry(region).or_default().push(block),
            Action::CloseStream { address } => _ = self.streams.remove(&address),
            Action::Spool { key, block } => {
                let results = self.spool_results.0.clone();
                // Sending fails if the producer was dropped.
                let done = move |result| _ = results.send((key, result));
                match &self.spool {
                    Some(spool) => spool.append(block, done),
                    None => done(Err("there is no spool".to_owned())),
                }
            }
            Action::Spooled { key, bytes, events } => self.tracker.spooled(key, bytes, events),
            Action::Unspool { key } => {
                if let Some(spool) = &self.spool {
                    spool.remove(key);
                }
            }
            Action::Completed { key, events, bytes, on_disk, outcome } => {
                self.tracker.complete(key, events, bytes, on_disk, outcome);
            }
        }
    }

    fn send(&mut self, address: &Arc<str>, blocks: Vec<v1::Block>) {
        if !self.streams.contains_key(address) {
            self.last_stream += 1;
            let StreamConfig { links, capacity, timeout } = &self.stream_config;
            let link = links.to(address);
            let events = self.events.0.clone();
            let stream =
                BlockStream::open(link, Arc::clone(address), self.last_stream, *capacity, *timeout, events);
            self.streams.insert(Arc::clone(address), stream);
        }
        if !self.streams.get(address).is_some_and(|stream| stream.send(blocks)) {
            // Either the stream has closed and its last event is on the way, or the node no longer reads.
            self.streams.remove(address);
            self.scheduler.stream_closed(address, "the stream accepts no more blocks", Instant::now());
        }
    }

    fn report_blocked(&self) {
        let now = self.scheduler.blocked_by();
        self.signals.blocked_by.send_if_modified(|blocked_by| {
            let is_new = *blocked_by != now;
            *blocked_by = now;
            is_new
        });
    }

    /// A held block keeps its whole file, with the delivered blocks of other sites. So the size of the spool decides, and not that of the site.
    fn report_sites_to_pause(&self) {
        let held = &self.scheduler.held;
        let is_crowded = held.count() >= MAX_HELD_BLOCKS
            || held.count() > 0 && self.spool.as_ref().is_some_and(Spool::is_half_full);
        let sites = if is_crowded { held.sites() } else { BTreeSet::new() };
        if *self.signals.sites_to_pause.borrow() != sites {
            self.signals.sites_to_pause.send_replace(sites);
        }
    }

    /// Reads the blocks that should be sent again from disk.
    async fn load_from_disk(&mut self) {
        self.scheduler.release_held(Instant::now());
        let keys = self.scheduler.blocks_to_load();
        if let Some(spool) = self.spool.clone().filter(|_| !keys.is_empty()) {
            let read_blocks = move || keys.into_iter().map(|key| (key, spool.read(key))).collect::<Vec<_>>();
            for (key, block) in work::run(read_blocks).await {
                self.scheduler.loaded(key, block, Instant::now());
            }
        }
    }

    /// Closes the scheduler at the deadline. Returns `true` once everything is finished and reported.
    async fn try_close(&mut self) -> bool {
        let Some((deadline, _)) = self.closing else { return false };
        let now = Instant::now();
        let is_empty = self.scheduler.is_empty();
        if !is_empty && now >= deadline && !self.scheduler.is_closing() {
            self.scheduler.close(now);
            self.run_actions();
        }
        if !is_empty && !self.scheduler.is_drained() {
            return false;
        }
        self.scheduler.leave_on_disk();
        self.run_actions();
        // These come first: the lock of the spool also covers their folders.
        self.copies.close(deadline).await;
        if let Some(spool) = self.spool.take() {
            work::run(move || spool.close()).await;
        }
        if let Some((_, done)) = self.closing.take() {
            // Sending fails if the caller stopped waiting.
            _ = done.send(());
        }
        true
    }
}

fn scheduler_config(config: &ProducerConfig) -> SchedulerConfig {
    SchedulerConfig {
        stream: StreamLimits {
            blocks: config.max_in_flight_per_node.max(1),
            bytes: config.node_bytes.max(1),
        },
        timeout: config.timeout,
        retry_for: config.retry_for,
        backoff: config.backoff,
        spool: config
            .spool
            .as_ref()
            .map(|spool| SpoolRules { after: spool.spool_after, window: spool.window.max(1) }),
    }
}
