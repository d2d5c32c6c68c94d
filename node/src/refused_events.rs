//! Copies of the events that this node, edges and coordinators refused.
//!
//! Owns: copying the refused events of batches and blocks, and the task that writes copies.
//! Does not own: the files (`refused_store`), the reasons for refusals (`tidemark_model::data::split`).
//!
//! Copies are made after a batch was judged, and written by a task. So no acknowledgement waits for them.

use crate::config::RefusedEventsConfig;
use crate::refused_store::{RefusedStore, StoreError};
use bytes::Bytes;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tidemark_journal::AppendError;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::event::TimeRules;
use tidemark_model::data::sharding::ShardCount;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_model::refused::copy::{RefusedBatch, RefusedBy, with_unacceptable_times};
use tidemark_proto::v1;
use tidemark_proto::v1::Reason;
use tidemark_server::refused_events::RefusedEventQueue;
use tidemark_server::work;
use tokio::sync::Semaphore;
use tokio::time::interval;
use tokio_util::sync::CancellationToken;

const EXPIRE_EVERY: Duration = Duration::from_secs(600);

/// Keeps copies of refused events.
pub(crate) struct RefusedEvents {
    id: NodeId,
    clock: Arc<dyn Clock>,
    queue: Arc<RefusedEventQueue>,
    store: Arc<RefusedStore>,
    /// One search at a time reads files.
    searches: Semaphore,
}

impl RefusedEvents {
    /// Returns `None` if the settings allow no space.
    pub(crate) fn new(
        id: NodeId,
        data: &Path,
        config: RefusedEventsConfig,
        clock: Arc<dyn Clock>,
    ) -> Option<Self> {
        (config.space_bytes > 0).then(|| Self {
            id,
            clock,
            queue: Arc::new(RefusedEventQueue::new(config.space_bytes)),
            store: Arc::new(RefusedStore::new(data, config)),
            searches: Semaphore::new(1),
        })
    }

    /// Copies refused rows of a batch, each with its position.
    pub(crate) fn add_rows(&self, ack: &v1::BatchAck, sealed_at: EventTime, rows: &[(u32, Reason, Bytes)]) {
        if !rows.is_empty() {
            let batch = self.batch(&ack.producer, ack.seq, sealed_at);
            let rows =
                rows.iter().map(|(position, reason, event)| (u64::from(*position), *reason, &event[..]));
            self.queue.add_events(&batch, rows);
        }
    }

    /// Copies the events of a block whose times are not accepted.
    pub(crate) fn add_block(&self, block: &v1::Block, times: TimeRules, shards: ShardCount) {
        let events = with_unacceptable_times(block, times, shards);
        let batch = self.batch(&block.producer, block.seq, EventTime::from_unix_ms(block.sealed_at_ms));
        let events = events.iter().map(|(position, reason, event)| (*position, *reason, &event[..]));
        self.queue.add_events(&batch, events);
    }

    fn batch<'a>(&'a self, producer: &'a [u8], seq: u64, sealed_at: EventTime) -> RefusedBatch<'a> {
        let refused_by = RefusedBy::Node(self.id.as_str());
        RefusedBatch { producer, seq, sealed_at, refused_at: self.clock.now(), refused_by }
    }

    /// Keeps the copies of another member.
    pub(crate) async fn keep(&self, request: v1::KeepRefusedRequest) {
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

    pub(crate) async fn list(
        &self,
        request: v1::ListRefusedRequest,
    ) -> Result<v1::ListRefusedReply, StoreError> {
        // The semaphore is never closed.
        let _permit = self.searches.acquire().await;
        let store = Arc::clone(&self.store);
        work::run(move || store.list(&request)).await
    }

    /// Writes copies and deletes old ones until `stop`. Then it closes the files.
    pub(crate) async fn run(&self, stop: CancellationToken) {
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
