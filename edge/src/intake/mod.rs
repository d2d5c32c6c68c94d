//! Intake of events.
//!
//! Invariants:
//! * A request is confirmed only after its events are on disk, or acknowledged by nodes. A crash does not lose them.
//! * Accepted events that are not stored yet never take more than [`IN_FLIGHT_BYTES`], and no site takes all of these.

mod batcher;
mod held_files;
mod held_sales;
mod own_defaults;
mod repeats;
mod rules;
mod spool_shares;
mod waiter;

pub(crate) use rules::IntakeRules;

use crate::config::EdgeConfig;
use crate::known_sites::KnownSites;
use crate::metrics::EdgeMetrics;
use crate::peers::Peers;
use crate::post::new_values::NewValues;
use crate::post::retries::OutcomeSender;
use crate::readers::log::{ReaderLog, Unfinished};
use crate::readers::{Changes, ReaderMemory};
use crate::visits::budget::EvictionLog;
use batcher::EventBatcher;
use bytes::Bytes;
use held_sales::{HeldSale, HeldSales, HoldAdmission};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tidemark_client::{ClientError, Producer, ProducerConfig, ProducerParts, SpoolConfig, SpoolError};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::time::Clock;
use tidemark_model::data::web::canonical::site_name;
use tidemark_proto::v1;
use tidemark_server::net::link::Connect;
use tidemark_server::work::budget::{Budget, Owner};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use waiter::Waiter;

const HELD_FOLDER: &str = "held";
/// Limit for accepted events that are not stored yet. Beyond it senders have to retry.
const IN_FLIGHT_BYTES: usize = 64 << 20;
/// Memory of an event besides its texts.
const EVENT_OVERHEAD_BYTES: usize = 256;
/// Bytes of requests after which the batcher checks if a batch is full before its time.
const WAKE_EVERY_BYTES: usize = 128 << 10;
/// Longest age of a batch that leaves time to store it.
const MAX_BATCH_AGE: Duration = Duration::from_secs(4);
/// Time in which nodes must acknowledge a batch to spare it the edge's disk. Longer saves more syncs; shorter replies sooner.
const MAX_SPOOL_GRACE: Duration = Duration::from_millis(20);
/// Time limit for storing the events of a request.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between attempts to reach a first node, which a new spool needs.
const RECONNECT_AFTER: Duration = Duration::from_millis(500);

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
    /// Stays known if all events turn out to be repeats.
    site: Bytes,
    events: Vec<v1::Event>,
    /// Own events that an earlier request or a stored batch has as well.
    repeats: Vec<v1::Event>,
    held: Vec<HeldSale>,
    changes: Changes,
    bytes: usize,
    waiter: Waiter,
}

/// Outcome of queued events. It arrives within [`STORE_TIMEOUT`].
pub(crate) struct Confirmation(oneshot::Receiver<Result<(), TakeError>>);

impl Confirmation {
    /// Waits until the events are stored.
    pub(crate) async fn stored(self) -> Result<(), TakeError> {
        self.0.await.unwrap_or_else(|_| Err(TakeError::Late("the edge is stopping".into())))
    }
}

/// Accepts events.
pub(crate) struct Intake {
    pub(crate) admission: HoldAdmission,
    /// Bounded by `room`.
    arrivals: mpsc::UnboundedSender<IncomingEvents>,
    arrived_bytes: AtomicUsize,
    may_be_full: Arc<Notify>,
    room: Budget,
    rules: watch::Receiver<Arc<IntakeRules>>,
}

pub(crate) struct IntakeParts {
    pub(crate) sites: KnownSites,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) connect: Arc<dyn Connect>,
    pub(crate) producer: ProducerId,
    pub(crate) metrics: EdgeMetrics,
    pub(crate) memory: Arc<ReaderMemory>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) evictions: EvictionLog,
    pub(crate) new_values: Arc<NewValues>,
}

impl Intake {
    /// Creates the intake and its task. The task runs until the intake is dropped. If it has not reached a node yet, it ends
    /// at `shutdown`.
    pub(crate) fn new(
        config: &EdgeConfig,
        work: IntakeParts,
        unfinished: Unfinished,
        shutdown: CancellationToken,
    ) -> (Self, impl Future<Output = Result<(), ClientError>> + Send + use<>) {
        let (arrivals, receiver) = mpsc::unbounded_channel();
        let may_be_full = Arc::new(Notify::new());
        let rules = watch::Sender::default();
        let room = Budget::new(IN_FLIGHT_BYTES as u64);
        let intake = Self {
            admission: HoldAdmission::new(Arc::clone(&work.memory)),
            arrivals,
            arrived_bytes: AtomicUsize::new(0),
            may_be_full: Arc::clone(&may_be_full),
            room,
            rules: rules.subscribe(),
        };
        let producer_config = producer_config(config);

        let age = config.batch_age.min(MAX_BATCH_AGE);
        let own_defaults = own_defaults::OwnDefaults::load(&config.spool);
        let folder = config.spool.clone();
        let task = async move {
            finish_batches(&producer_config, &folder, unfinished).await?;
            let Some(producer) = begin(&producer_config, &work, &shutdown).await? else { return Ok(()) };
            // A short age asks for early replies.
            let producer = producer.with_spool_grace(MAX_SPOOL_GRACE.min(2 * age));
            let spooled = producer.found();
            tracing::info!(
                events = spooled.events,
                blocks = spooled.blocks,
                "the edge accepts events and sends its spool"
            );
            for damage in &spooled.damaged {
                tracing::error!(?damage, "spool is damaged: some events are lost");
            }
            shutdown.run_until_cancelled(work.peers.until_introduced()).await;
            let held = HeldSales::open(folder.join(HELD_FOLDER)).await;
            let log = ReaderLog::open(folder, Arc::clone(&work.memory));
            EventBatcher::new(producer, work, age, log, rules, own_defaults)
                .run(receiver, &may_be_full, held)
                .await;
            Ok(())
        };
        (intake, task)
    }

    pub(crate) fn rules(&self) -> Arc<IntakeRules> {
        Arc::clone(&self.rules.borrow())
    }

    /// Returns the accepted times of events.
    ///
    /// # Errors
    /// If no events are accepted.
    pub(crate) fn check(&self) -> Result<TimeRules, TakeError> {
        self.rules.borrow().status.clone()
    }

    /// Queues events, if there are any. `counted` receives their outcome, even if the confirmation fails or is dropped before.
    pub(crate) fn take(
        &self,
        events: Vec<v1::Event>,
        held: Vec<HeldSale>,
        changes: Changes,
        rules: &IntakeRules,
        arrived: Instant,
        counted: OutcomeSender,
    ) -> Result<Confirmation, TakeError> {
        let (reply, outcome) = oneshot::channel();
        let Some(first) = events.first().or_else(|| held.first().map(|sale| &sale.event)) else {
            _ = reply.send(Ok(()));
            return Ok(Confirmation(outcome));
        };
        rules.status.clone()?;
        let site = first.site.clone();
        let bytes = events.iter().map(memory_bytes).sum::<usize>();
        let permit = self.room.empty(&Owner::site(&site_name(&String::from_utf8_lossy(&site))));
        permit.grow(permit.limit().min(bytes as u64)).map_err(|_| TakeError::Busy)?;
        let waiter = Waiter { arrived, counted, permit, reply: Some(reply) };
        self.arrivals
            .send(IncomingEvents { site, events, repeats: Vec::new(), held, changes, bytes, waiter })
            .map_err(|_| TakeError::Busy)?;
        if self.arrived_bytes.fetch_add(bytes, Ordering::Relaxed) % WAKE_EVERY_BYTES + bytes
            >= WAKE_EVERY_BYTES
        {
            self.may_be_full.notify_one();
        }
        Ok(Confirmation(outcome))
    }
}

fn memory_bytes(event: &v1::Event) -> usize {
    let texts = event.site.len() + event.url.len() + event.kind.len() + event.visitor.len();
    let texts = texts + event.properties.len() + event.id.len();
    let dimensions: usize = event.dimensions.iter().map(|entry| entry.key.len() + entry.value.len()).sum();
    let values: usize = event.values.iter().map(|entry| entry.key.len() + 8).sum();
    EVENT_OVERHEAD_BYTES + texts + dimensions + values
}

fn producer_config(config: &EdgeConfig) -> ProducerConfig {
    let spool = SpoolConfig {
        limit_bytes: config.spool_limit_bytes,
        sync: config.sync,
        // If the cluster is slow or unavailable, requests wait only for the disk.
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
        spool: Some(spool),
        ..ProducerConfig::new(first)
    }
}

/// Puts the batches that a crash has interrupted where the new run finds them. Their posts are remembered, so they must count.
async fn finish_batches(
    config: &ProducerConfig,
    folder: &Path,
    unfinished: Unfinished,
) -> Result<(), ClientError> {
    let Unfinished { blocks, held } = unfinished;
    if let Some(spool) = config.spool.as_ref().filter(|_| !blocks.is_empty()) {
        match Producer::add_to_spool(spool, blocks).await {
            // A full disk must not keep the edge from emptying it.
            Err(error @ ClientError::Spool(SpoolError::Io { .. })) => {
                tracing::error!(%error, "the last posts before a crash may be lost")
            }
            other => other?,
        }
    }
    let folder = folder.join(HELD_FOLDER);
    if !held.is_empty()
        && let Err(error) = tidemark_server::work::run(move || held_files::add(&folder, held)).await
    {
        tracing::error!(%error, "the last sales before a crash may be lost");
    }
    Ok(())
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
            Ok(producer) => return Ok(Some(producer.with_orders())),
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
