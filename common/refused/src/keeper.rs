//! A node's copies: of the events that it refused itself, and of those that edges and coordinators send it.

use crate::copy::{MAX_CONTENT_BYTES, RefusedBatch, RefusedBy, with_unacceptable_times};
use crate::permission::limit_sites;
use crate::queue::CopyQueue;
use crate::store::{RefusedStore, StoreConfig, StoreError};
use bytes::Bytes;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tidemark_journal::AppendError;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_model::data::web::canonical;
use tidemark_proto::v1;
use tidemark_proto::v1::Reason;
use tidemark_proto::v1::refused_event::Content;
use tidemark_server::access::Caller;
use tidemark_server::work;
use tokio::sync::Semaphore;
use tokio::time::interval;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

const EXPIRE_EVERY: Duration = Duration::from_secs(600);
const MAX_MESSAGE_BYTES: usize = 1_024;
const ID_BYTES: usize = 16;

/// Keeps copies of refused events.
pub struct Keeper {
    id: NodeId,
    clock: Arc<dyn Clock>,
    queue: Arc<CopyQueue>,
    store: Arc<RefusedStore>,
    /// One search at a time reads files.
    searches: Semaphore,
}

impl Keeper {
    /// Returns `None` if the settings allow no space.
    pub fn new(id: NodeId, data: &Path, config: StoreConfig, clock: Arc<dyn Clock>) -> Option<Self> {
        (config.space_bytes > 0).then(|| Self {
            id,
            clock,
            queue: Arc::new(CopyQueue::new(config.space_bytes)),
            store: Arc::new(RefusedStore::new(data, config)),
            searches: Semaphore::new(1),
        })
    }

    /// Copies refused rows of a batch, each with its position.
    pub fn add_rows(&self, ack: &v1::BatchAck, sealed_at: EventTime, rows: &[(u32, Reason, Bytes)]) {
        if !rows.is_empty() {
            let batch = self.batch(ack.producer.clone(), ack.seq, sealed_at);
            let rows =
                rows.iter().map(|(position, reason, event)| (u64::from(*position), *reason, &event[..]));
            self.queue.add_events(&batch, rows);
        }
    }

    /// Copies the events of a block whose times are not accepted.
    pub fn add_block(&self, block: &v1::Block, times: TimeRules, shards: ShardCount) {
        let events = with_unacceptable_times(block, times, shards);
        let batch =
            self.batch(block.producer.clone(), block.seq, EventTime::from_unix_ms(block.sealed_at_ms));
        let events = events.iter().map(|(position, reason, event)| (*position, *reason, &event[..]));
        self.queue.add_events(&batch, events);
    }

    fn batch(&self, producer: Bytes, seq: u64, sealed_at: EventTime) -> RefusedBatch<'_> {
        let refused_by = RefusedBy::Node(self.id.as_str());
        RefusedBatch { producer, seq, sealed_at, refused_at: self.clock.now(), refused_by }
    }

    /// Keeps the copies of another member.
    async fn keep(&self, request: v1::KeepRefusedRequest) {
        let now = self.clock.now();
        for left_out in &request.left_out {
            self.queue.leave_out(left_out.site.clone(), left_out.reason(), left_out.events);
        }
        for event in request.events {
            self.queue.add(event, now);
        }
        if !request.counted.is_empty() {
            self.write(v1::KeepRefusedRequest {
                counted: request.counted,
                ..v1::KeepRefusedRequest::default()
            })
            .await;
        }
    }

    async fn list(&self, request: v1::ListRefusedRequest) -> Result<v1::ListRefusedReply, StoreError> {
        // The semaphore is never closed.
        let _permit = self.searches.acquire().await;
        let store = Arc::clone(&self.store);
        work::run(move || store.list(&request)).await
    }

    /// Writes copies and deletes old ones until `stop`. Then it closes the files.
    pub async fn run(&self, stop: CancellationToken) {
        let writing = async {
            while let Some(request) = self.queue.next(&stop).await {
                self.write(request).await;
            }
        };
        tokio::join!(writing, stop.run_until_cancelled(self.expire()));
        let store = Arc::clone(&self.store);
        work::run(move || store.close()).await;
    }

    async fn expire(&self) {
        let mut expiry = interval(EXPIRE_EVERY);
        loop {
            expiry.tick().await;
            let store = Arc::clone(&self.store);
            let now = self.clock.now();
            if let Err(error) = work::run(move || store.expire(now)).await {
                self.queue.log_loss(0, &error.to_string());
            }
        }
    }

    async fn write(&self, request: v1::KeepRefusedRequest) {
        let store = Arc::clone(&self.store);
        let now = self.clock.now();
        let events = request.events.len();
        let queue = Arc::clone(&self.queue);
        let failed: Arc<dyn Fn(&AppendError) + Send + Sync> =
            Arc::new(move |error| queue.log_loss(events, &error.to_string()));
        if let Err(error) = work::run(move || store.append(request, now, &failed)).await {
            self.queue.log_loss(events, &error.to_string());
        }
    }
}

/// The service `RefusedEvents` of a node. It has no keeper if copies are off.
pub struct KeeperService(pub Option<Arc<Keeper>>);

impl KeeperService {
    fn keeper(&self) -> Result<&Keeper, Status> {
        let off = || {
            Status::failed_precondition("the node keeps no refused events: set refused_space to more than 0")
        };
        self.0.as_deref().ok_or_else(off)
    }
}

#[tonic::async_trait]
impl v1::refused_events_server::RefusedEvents for KeeperService {
    async fn keep(
        &self,
        request: Request<v1::KeepRefusedRequest>,
    ) -> Result<Response<v1::KeepRefusedReply>, Status> {
        let caller = Caller::of(request.extensions());
        let mut request = request.into_inner();
        request.events.retain(|event| is_valid(event) && caller.may_send(event.site.as_bytes()));
        request
            .left_out
            .retain(|left_out| is_site(&left_out.site) && caller.may_send(left_out.site.as_bytes()));
        if !matches!(caller, Caller::Member | Caller::Anyone) {
            // Only coordinators send events again.
            request.counted.clear();
        }
        self.keeper()?.keep(request).await;
        Ok(Response::new(v1::KeepRefusedReply {}))
    }

    async fn list(
        &self,
        request: Request<v1::ListRefusedRequest>,
    ) -> Result<Response<v1::ListRefusedReply>, Status> {
        let caller = Caller::of(request.extensions());
        let mut request = request.into_inner();
        limit_sites(&mut request, &caller)?;
        let listed = self.keeper()?.list(request).await;
        let mut listed = listed.map_err(|error| Status::unavailable(error.to_string()))?;
        if caller.only_sites().is_some() {
            // These ids are of all sites.
            listed.counted.clear();
        }
        Ok(Response::new(listed))
    }

    async fn resend(&self, _: Request<v1::ListRefusedRequest>) -> Result<Response<v1::ResendReply>, Status> {
        Err(Status::unimplemented("nodes do not send events again: ask a coordinator"))
    }
}

/// Checks a copy of another member.
fn is_valid(event: &v1::RefusedEvent) -> bool {
    let content = match &event.content {
        Some(Content::Event(bytes) | Content::Json(bytes) | Content::Other(bytes)) => bytes.len(),
        None => 0,
    };
    event.id.len() == ID_BYTES
        && content <= MAX_CONTENT_BYTES
        && event.message.len() <= MAX_MESSAGE_BYTES
        && event.refused_by.len() <= MAX_MESSAGE_BYTES
        && is_site(&event.site)
}

/// Checks that a site is canonical, or empty.
fn is_site(site: &str) -> bool {
    site.is_empty() || canonical::site_spelling(site).is_ok_and(|canonical| canonical == site)
}
