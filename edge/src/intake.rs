//! Intake of events.
//!
//! Owns: batching the events of many requests, and telling each request when its events are stored.
//! Does not own: blocks, disk and delivery (`tidemark_client`), replies (`http`).
//!
//! Invariants:
//! * A request is confirmed only after its events are on disk, or acknowledged by nodes. A crash does not lose them.
//! * Accepted events that are not stored yet never take more than [`IN_FLIGHT_BYTES`].

use crate::config::EdgeConfig;
use crate::event::visitor::Visitors;
use crate::metrics::EdgeMetrics;
use crate::post::retries::OutcomeSender;
use crate::visits::Visits;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::{
    ClientError, DeliveryError, Producer, ProducerConfig, ProducerParts, SpoolConfig, Ticket,
};
use tidemark_model::cluster::region::{RegionName, SiteBindings};
use tidemark_model::data::block::{MAX_BLOCK_EVENTS, ProducerId};
use tidemark_model::data::canonical::site_name;
use tidemark_model::data::event::TimeRules;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_proto::v1;
use tidemark_server::net::link::Connect;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

/// Limit for accepted events that are not stored yet. Beyond it senders have to retry.
const IN_FLIGHT_BYTES: usize = 64 << 20;
/// Memory of an event besides its texts.
const EVENT_OVERHEAD_BYTES: usize = 256;
/// Size at which a batch is sent before its time.
const BATCH_BYTES: usize = 1 << 20;
/// Time limit for storing the events of a request.
pub(crate) const STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause before a batch is sent again that the producer had no space for.
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// Pause between attempts to reach a first node, which a new spool needs.
const RECONNECT_AFTER: Duration = Duration::from_millis(500);
/// Limit for undelivered blocks on disk, even if the disk has space. The blocks of an edge are small, and each has an entry in memory: a
/// million entries take a few hundred megabytes.
const MAX_SPOOLED_BLOCKS: u64 = 1_000_000;
/// Interval between updates of metrics and checks for a new day.
const TICK: Duration = Duration::from_secs(1);
/// Time limit for the last acknowledgements at the end. Unacknowledged events stay on disk.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TakeError {
    /// Nothing was accepted. Retry later.
    #[error("too many events are being stored: post again in a moment")]
    Busy,
    /// Nothing was accepted. Retry later. If the spool stays full, start the nodes or raise `--spool-limit`.
    #[error("{0}, and no node acknowledges events: post again later")]
    Full(Arc<str>),
    /// Nothing was accepted: a new edge needs a node to learn the cluster's settings.
    #[error("the edge has not reached a node yet: post again in a moment")]
    NotReady,
    /// The events may count or not. Retry with the same `id`, so that they count once.
    #[error("{0}, and the events may not be stored: post again in a moment")]
    Late(Arc<str>),
    /// The events do not count.
    #[error("the events are lost: {0}")]
    Lost(String),
}

/// Events of one request.
struct IncomingEvents {
    events: Vec<v1::Event>,
    bytes: usize,
    stored: oneshot::Sender<Result<(), String>>,
    /// Receives the outcome, even if the request has ended.
    counted: OutcomeSender,
    /// Held until the events are stored, even if the request has ended.
    permit: OwnedSemaphorePermit,
}

/// Accepts events. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Intake {
    arrivals: mpsc::Sender<IncomingEvents>,
    room: Arc<Semaphore>,
    status: watch::Receiver<IntakeStatus>,
    schema: watch::Receiver<Option<Arc<Schema>>>,
    site_limits: watch::Receiver<SiteLimits>,
}

#[derive(Default)]
struct SiteLimits {
    /// Sites of other regions than that of the first nodes.
    foreign: SiteBindings,
    /// Sites of regions that the edge does not send to.
    unreachable: SiteBindings,
    token_sites: Option<Arc<BTreeSet<String>>>,
}

/// Accepted times of events; or the reason while none are accepted: [`TakeError::NotReady`] or [`TakeError::Full`].
type IntakeStatus = Result<TimeRules, TakeError>;

pub(crate) struct IntakeParts {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) connect: Arc<dyn Connect>,
    pub(crate) producer: ProducerId,
    pub(crate) metrics: EdgeMetrics,
}

impl Intake {
    /// Creates the intake and its task. The task runs until all clones of the intake are dropped. If it has not reached a node yet, it ends
    /// at `shutdown`.
    pub(crate) fn new(
        config: &EdgeConfig,
        work: IntakeParts,
        forget: PeriodicWork,
        shutdown: CancellationToken,
    ) -> (Self, impl Future<Output = Result<(), ClientError>> + Send + use<>) {
        let (arrivals, receiver) = mpsc::channel(1_024);
        let (status, status_receiver) = watch::channel(Err(TakeError::NotReady));
        let (schema, schema_receiver) = watch::channel(None);
        let site_limits = watch::Sender::default();
        let room = Arc::new(Semaphore::new(IN_FLIGHT_BYTES));
        let intake = Self {
            arrivals,
            room,
            status: status_receiver,
            schema: schema_receiver,
            site_limits: site_limits.subscribe(),
        };
        let producer_config = producer_config(config);
        let age = config.batch_age;
        let task = async move {
            let Some(producer) = begin(&producer_config, &work, &shutdown).await? else { return Ok(()) };
            let spooled = producer.found();
            tracing::info!(
                events = spooled.events,
                blocks = spooled.blocks,
                "the edge accepts events and sends its spool"
            );
            for damage in &spooled.damaged {
                tracing::error!(?damage, "spool is damaged: some events are lost");
            }
            let mut batcher = EventBatcher {
                blocked_by: producer.blocked_by(),
                producer,
                work,
                age,
                requests: Vec::new(),
                events: 0,
                bytes: 0,
                due: None,
                notifying: JoinSet::new(),
                forget,
                status,
                schema,
                site_limits,
                accepted_since: None,
                times: TimeRules::of_producers(),
            };
            batcher.update_status();
            batcher.run(receiver).await;
            Ok(())
        };
        (intake, task)
    }

    /// Returns true if a site is bound to another region than that of the first nodes.
    pub(crate) fn is_foreign(&self, site: &str) -> bool {
        self.site_limits.borrow().foreign.is_bound(site)
    }

    /// Returns true if the edge's token is known to lack a site.
    pub(crate) fn token_lacks(&self, site: &str) -> bool {
        self.site_limits.borrow().token_sites.as_ref().is_some_and(|sites| !sites.contains(&*site_name(site)))
    }

    /// Returns the region that a site is bound to, if the edge does not send there.
    pub(crate) fn unreachable_region(&self, site: &str) -> Option<RegionName> {
        self.site_limits.borrow().unreachable.region_of(site).cloned()
    }

    /// Returns the accepted times of events.
    ///
    /// # Errors
    /// If no events are accepted.
    pub(crate) fn check(&self) -> Result<TimeRules, TakeError> {
        self.status.borrow().clone()
    }

    pub(crate) fn schema(&self) -> Option<Arc<Schema>> {
        self.schema.borrow().clone()
    }

    /// Accepts events, and returns when they are stored. If it fails or is dropped before, `counted` still receives the outcome.
    pub(crate) async fn take(&self, events: Vec<v1::Event>, counted: OutcomeSender) -> Result<(), TakeError> {
        if events.is_empty() {
            return Ok(());
        }
        self.check()?;
        let bytes = events.iter().map(bytes_of).sum::<usize>().min(IN_FLIGHT_BYTES);
        let permits = u32::try_from(bytes).unwrap_or(u32::MAX);
        let permit = Arc::clone(&self.room).try_acquire_many_owned(permits).map_err(|_| TakeError::Busy)?;
        let (stored, outcome) = oneshot::channel();
        self.arrivals
            .try_send(IncomingEvents { events, bytes, stored, counted, permit })
            .map_err(|_| TakeError::Busy)?;
        let late = |why: &str| Err(TakeError::Late(why.into()));
        tokio::select! {
            biased;
            outcome = outcome => match outcome {
                Ok(Ok(())) => Ok(()),
                Ok(Err(why)) => Err(TakeError::Lost(why)),
                Err(_) => late("the edge is stopping"),
            },
            why = self.until_full() => late(&why),
            () = sleep(STORE_TIMEOUT) => late("the disk is slow"),
        }
    }

    /// Waits until the spool is full, and returns the reason.
    async fn until_full(&self) -> Arc<str> {
        let mut status = self.status.clone();
        loop {
            if let Err(TakeError::Full(why)) = &*status.borrow_and_update() {
                return Arc::clone(why);
            }
            if status.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }
}

pub(crate) type PeriodicWork = Box<dyn Fn() + Send>;

/// Returns the work that deletes the salt of a past day, and visits that have ended.
pub(crate) fn forgetting(
    visitors: Arc<Visitors>,
    visits: Arc<Visits>,
    clock: Arc<dyn Clock>,
) -> PeriodicWork {
    Box::new(move || {
        let now = clock.now();
        visitors.rotate(now);
        visits.forget_ended(now);
    })
}

fn bytes_of(event: &v1::Event) -> usize {
    let texts = event.site.len() + event.url.len() + event.kind.len() + event.visitor.len();
    let texts = texts + event.properties.len();
    let dimensions: usize = event.dimensions.iter().map(|entry| entry.key.len() + entry.value.len()).sum();
    let values: usize = event.values.iter().map(|entry| entry.key.len() + 8).sum();
    EVENT_OVERHEAD_BYTES + texts + dimensions + values
}

fn producer_config(config: &EdgeConfig) -> ProducerConfig {
    let spool = SpoolConfig {
        limit_bytes: config.spool_limit_bytes,
        sync: config.sync,
        // Every block is written at once: requests are answered when it is on disk, even if the cluster is unavailable.
        spool_after: Duration::ZERO,
        // The blocks are small.
        window: 256,
        ..SpoolConfig::new(config.spool.join("blocks"))
    };
    let (first, more) =
        config.nodes.split_first().map_or((String::new(), &[][..]), |(first, more)| (first.clone(), more));
    ProducerConfig {
        more_addresses: more.to_vec(),
        other_regions: config.other_regions.clone(),
        keep_params: config.keep_params.clone(),
        spool: Some(spool),
        ..ProducerConfig::new(first)
    }
}

/// Creates the producer as soon as a node answers, or if the spool knows the cluster from before. Returns `None` at `shutdown`.
async fn begin(
    config: &ProducerConfig,
    work: &IntakeParts,
    shutdown: &CancellationToken,
) -> Result<Option<Producer>, ClientError> {
    let mut is_logged = false;
    loop {
        let parts = ProducerParts { connect: Arc::clone(&work.connect), ..ProducerParts::of(work.producer) };
        let connecting = Producer::connect_with(config.clone(), work.producer, parts);
        let Some(connected) = shutdown.run_until_cancelled(connecting).await else { return Ok(None) };
        match connected {
            Ok(producer) => return Ok(Some(producer)),
            Err(error @ (ClientError::Spool(_) | ClientError::Address { .. })) => return Err(error),
            Err(error) => {
                if !std::mem::replace(&mut is_logged, true) {
                    tracing::warn!(%error, "new spool: waiting for a first node");
                }
            }
        }
        if shutdown.run_until_cancelled(sleep(RECONNECT_AFTER)).await.is_none() {
            return Ok(None);
        }
    }
}

/// Batches events, and sends the batches.
struct EventBatcher {
    producer: Producer,
    /// Reason for which the producer can neither deliver events nor write them to disk.
    blocked_by: watch::Receiver<Option<Arc<str>>>,
    work: IntakeParts,
    age: Duration,
    requests: Vec<IncomingEvents>,
    events: usize,
    bytes: usize,
    due: Option<Instant>,
    /// Tasks that wait until a batch is stored. Their number is limited by the blocks in memory.
    notifying: JoinSet<()>,
    forget: PeriodicWork,
    status: watch::Sender<IntakeStatus>,
    schema: watch::Sender<Option<Arc<Schema>>>,
    site_limits: watch::Sender<SiteLimits>,
    /// Oldest accepted time of an event, as a node reported it last, and the rules that follow from it.
    accepted_since: Option<EventTime>,
    times: TimeRules,
}

impl EventBatcher {
    /// Runs until no request can add events. Then it stores the remaining ones.
    async fn run(mut self, mut arrivals: mpsc::Receiver<IncomingEvents>) {
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let due = self.due;
            let due = async move {
                match due {
                    Some(due) => sleep_until(due).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = due => self.send(),
                request = arrivals.recv(), if !self.is_full() => match request {
                    Some(request) => self.add(request),
                    None => break,
                },
                Ok(()) = self.blocked_by.changed() => self.update_status(),
                _ = ticks.tick() => self.tick().await,
                Some(_) = self.notifying.join_next() => {}
            }
        }
        self.close().await;
    }

    /// Reports if the batch has reached its size. It accepts no more events until it is sent. A post has up to one mark of a visit per event.
    fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES || self.events + 2 * EdgeConfig::MAX_EVENTS > MAX_BLOCK_EVENTS
    }

    fn add(&mut self, request: IncomingEvents) {
        self.due.get_or_insert_with(|| Instant::now() + self.age);
        self.events += request.events.len();
        self.bytes += request.bytes;
        self.requests.push(request);
        if self.is_full() {
            self.send();
        }
    }

    /// Sends the batch. If the producer has no space, the batch waits.
    fn send(&mut self) {
        let counts: Vec<usize> = self.requests.iter().map(|request| request.events.len()).collect();
        let events =
            self.requests.iter_mut().flat_map(|request| std::mem::take(&mut request.events)).collect();
        match self.producer.try_send(events, self.work.clock.now()) {
            Ok(ticket) => {
                let requests = std::mem::take(&mut self.requests);
                (self.events, self.bytes, self.due) = (0, 0, None);
                self.notifying.spawn(notify(ticket, requests));
            }
            Err(error) => {
                self.due = Some(Instant::now() + RETRY_AFTER);
                let mut events = error.into_events().into_iter();
                for (request, count) in self.requests.iter_mut().zip(counts) {
                    request.events = events.by_ref().take(count).collect();
                }
                // Requests that timed out have ended, and their clients retry.
                self.requests.retain(|request| !request.stored.is_closed());
                self.events = self.requests.iter().map(|request| request.events.len()).sum();
                self.bytes = self.requests.iter().map(|request| request.bytes).sum();
                if self.requests.is_empty() {
                    self.due = None;
                }
            }
        }
    }

    async fn tick(&mut self) {
        (self.forget)();
        if let Err(error) = self.producer.settle_ready().await {
            tracing::error!(%error, "some events of this edge do not count");
        }
        self.update_status();
        self.work.metrics.show_totals(self.producer.totals());
        self.work.metrics.show_copies(self.producer.copies());
    }

    /// Tells requests which events are accepted, and logs when the spool becomes full.
    fn update_status(&mut self) {
        let has_too_many_blocks = self.producer.totals().spooled_blocks >= MAX_SPOOLED_BLOCKS;
        let too_many_blocks = || Arc::from(format!("the spool is full ({MAX_SPOOLED_BLOCKS} blocks)"));
        let blocked_by = self.blocked_by.borrow_and_update().clone();
        let full = blocked_by.or_else(|| has_too_many_blocks.then(too_many_blocks));
        let was_full = matches!(*self.status.borrow(), Err(TakeError::Full(_)));
        match &full {
            Some(why) if !was_full => tracing::warn!(%why, "the edge accepts no events"),
            None if was_full => tracing::info!("the edge accepts events again"),
            _ => {}
        }
        self.work.metrics.spool_full.set(full.is_some());
        let accepted_since = self.producer.accepted_since();
        if accepted_since != self.accepted_since {
            self.accepted_since = accepted_since;
            self.times.accept_late =
                accepted_since.map_or(Duration::MAX, |since| self.work.clock.now().since(since));
        }
        _ = self.schema.send_replace(self.producer.schema());
        _ = self.site_limits.send_replace(SiteLimits {
            foreign: self.producer.foreign_sites(),
            unreachable: self.producer.unreachable_sites(),
            token_sites: self.producer.token_sites(),
        });
        _ = self.status.send_replace(full.map_or(Ok(self.times), |why| Err(TakeError::Full(why))));
    }

    async fn close(mut self) {
        if !self.requests.is_empty() {
            self.send();
        }
        let totals = self.producer.close(CLOSE_TIMEOUT).await;
        self.work.metrics.show_totals(&totals);
        // All blocks are on disk or acknowledged now, so these tasks end at once.
        while self.notifying.join_next().await.is_some() {}
        tracing::info!(
            delivered = totals.accepted,
            left_in_spool = totals.spooled,
            "the edge has stopped accepting events"
        );
    }
}

/// Tells all requests of a batch when it is stored.
async fn notify(mut ticket: Ticket, requests: Vec<IncomingEvents>) {
    let stored = ticket.safe().await.map_err(|why: DeliveryError| why.to_string());
    for IncomingEvents { stored: reply, counted, permit, .. } in requests {
        drop(permit);
        if stored.is_ok() {
            counted.counts();
        } else {
            // The outcome must be known before the request ends.
            drop(counted);
        }
        // The request may have timed out.
        _ = reply.send(stored.clone());
    }
}
