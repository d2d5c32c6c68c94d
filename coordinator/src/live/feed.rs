//! Updates for one subscriber.
//!
//! Owns: the answer that the subscriber has, and its difference to the newest answer.
//! Does not own: the newest answer (`live::upstream`), the form of events (`answer_json`), the streams (`grpc`, `http::watch`).

use super::error::SubscriptionError;
use super::upstream::{Upstream, UpstreamState};
use super::version::{AnswerVersion, JSON_FACTOR, MessageSize};
use super::{Seat, retry_while_busy};
use crate::admission::{Held, Job, Lease, MemoryError};
use crate::output::answer_json::{answer_event, change_event};
use crate::query::AnswerError;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::query::change::{QueryFingerprint, diff, resume};
use tidemark_proto::v1;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

/// Maximum time between two updates. A heartbeat shows the subscriber that the connection is alive.
const HEARTBEAT: Duration = Duration::from_secs(10);

/// Update that is due, and not computed yet.
#[derive(Clone)]
struct FeedUpdate {
    /// Answer that the subscriber has after the update.
    version: Arc<AnswerVersion>,
    base: Base,
}

/// State of a subscriber before an update.
#[derive(Clone)]
enum Base {
    /// No answer on this connection. The token may name one of an earlier connection.
    Resumed(String, QueryFingerprint),
    /// The version before the new one. Nearly all updates are of this kind.
    Previous,
    /// A slow subscriber skips versions.
    Older(Arc<AnswerVersion>),
    /// The update is a heartbeat.
    Same,
}

impl FeedUpdate {
    /// Returns the size of the rows that the update has to read.
    fn input_bytes(&self) -> usize {
        match &self.base {
            Base::Resumed(..) => self.version.answer_size.heap_bytes,
            Base::Previous => self.version.change_size.heap_bytes,
            Base::Older(older) => self.version.answer_size.heap_bytes.max(older.answer_size.heap_bytes),
            Base::Same => 0,
        }
    }

    /// Returns the change for this subscriber; `None` if it needs the whole answer.
    fn change(&self, lease: &Lease) -> Result<Option<v1::Change>, MemoryError> {
        if matches!(&self.base, Base::Resumed(token, _) if token.is_empty()) {
            return Ok(None);
        }
        lease.grow(self.input_bytes())?;
        let version = &self.version;
        Ok(match &self.base {
            Base::Resumed(token, fingerprint) => resume(token, *fingerprint, &version.answer)
                .map(|change| v1::Change { facts: version.facts_now(), ..change }),
            Base::Previous => Some(version.change.clone()),
            Base::Older(older) => Some(diff(&older.answer, &version.answer)),
            Base::Same => Some(v1::Change { facts: version.facts_now(), ..v1::Change::default() }),
        })
    }

    fn to_event(&self, job: &Job) -> Result<Bytes, MemoryError> {
        let version = &self.version;
        if matches!(self.base, Base::Previous) {
            return version.encode_change(job);
        }
        let lease = job.empty_lease();
        let Some(change) = self.change(&lease)? else {
            lease.grow_to(JSON_FACTOR * version.answer_size.encoded_bytes)?;
            return lease.fit(answer_event(&version.answer, version.facts_now(), &version.resume_token));
        };
        // The memory of the subscription covers its heartbeats.
        if matches!(self.base, Base::Same) {
            return Ok(change_event(&change, &version.resume_token));
        }
        lease.grow(JSON_FACTOR * MessageSize::for_change(&change).encoded_bytes)?;
        lease.fit(change_event(&change, &version.resume_token))
    }

    fn to_wire(&self, subscription: u32, job: &Job, buffer: &Lease) -> Result<Held<v1::Update>, MemoryError> {
        use v1::update::Kind;
        let version = &self.version;
        let lease = job.empty_lease();
        let change = self.change(&lease)?;
        if !matches!(self.base, Base::Same) {
            let size = change.as_ref().map_or(version.answer_size, MessageSize::for_change);
            lease.grow_to(size.heap_bytes + size.encoded_bytes)?;
            buffer.grow_to(size.encoded_bytes)?;
        }
        let kind = match change {
            Some(change) => Kind::Change(change),
            None => Kind::Answer(v1::Answer { facts: version.facts_now(), ..version.answer.clone() }),
        };
        Ok(job.hold(
            v1::Update {
                subscription,
                kind: Some(kind),
                resume: version.resume_token.clone(),
                ..v1::Update::default()
            },
            lease,
        ))
    }
}

/// Updates of one subscription.
pub(crate) struct Feed {
    upstream: Arc<Upstream>,
    state: watch::Receiver<UpstreamState>,
    /// Version that the subscriber has.
    current: Option<Arc<AnswerVersion>>,
    /// Token of the last answer that the subscriber received over an earlier connection.
    resume_token: String,
    updated_at: Instant,
    shutdown: CancellationToken,
    seat: Seat,
}

impl Feed {
    pub(super) fn new(
        upstream: Arc<Upstream>,
        resume_token: String,
        seat: Seat,
        shutdown: &CancellationToken,
    ) -> Self {
        let mut state = upstream.state.clone();
        // An existing answer is new to this subscriber.
        state.mark_changed();
        let updated_at = Instant::now();
        let shutdown = shutdown.clone();
        Self { upstream, state, current: None, resume_token, updated_at, shutdown, seat }
    }

    /// Waits for the first answer. Returns the error if it has got no memory.
    pub(crate) async fn memory_error(&self) -> Option<MemoryError> {
        let mut state = self.state.clone();
        match &*state.wait_for(|state| !matches!(state, UpstreamState::Pending)).await.ok()? {
            UpstreamState::Ended(SubscriptionError::Ended(AnswerError::Memory(error))) => Some(*error),
            _ => None,
        }
    }

    /// Waits for the next update, as a server-sent event. After an error the subscription has ended.
    pub(crate) async fn next_event(&mut self) -> Result<Bytes, SubscriptionError> {
        let update = self.next().await?;
        if let (Base::Previous, Some(event)) = (&update.base, update.version.change_event.get()) {
            return Ok(event.clone());
        }
        let seat = &self.seat;
        let encoding = retry_while_busy(move || {
            let update = update.clone();
            seat.job.compute(update.input_bytes(), move |job| update.to_event(job))
        });
        Ok(encoding.await?)
    }

    /// Does the same for gRPC.
    pub(crate) async fn next_message(
        &mut self,
        subscription: u32,
    ) -> Result<Held<v1::Update>, SubscriptionError> {
        let update = self.next().await?;
        let seat = &self.seat;
        let copying = retry_while_busy(move || {
            let update = update.clone();
            let buffer = Arc::clone(&seat.buffer);
            seat.job.compute(update.input_bytes(), move |job| update.to_wire(subscription, job, &buffer))
        });
        Ok(copying.await?)
    }

    async fn next(&mut self) -> Result<FeedUpdate, SubscriptionError> {
        loop {
            tokio::select! {
                biased;
                () = self.shutdown.cancelled() => return Err(SubscriptionError::Stopping),
                changed = self.state.changed() => {
                    if changed.is_err() {
                        return Err(SubscriptionError::Stopping);
                    }
                }
                () = sleep_until(self.updated_at + HEARTBEAT), if self.current.is_some() => {
                    if let Some(version) = self.current.clone() {
                        return Ok(self.update(version));
                    }
                }
            }
            let state = self.state.borrow_and_update().clone();
            match state {
                UpstreamState::Pending => {}
                UpstreamState::Answered(version) => return Ok(self.update(version)),
                UpstreamState::Ended(error) => return Err(error),
            }
        }
    }

    fn update(&mut self, version: Arc<AnswerVersion>) -> FeedUpdate {
        self.updated_at = Instant::now();
        let base = match self.current.replace(Arc::clone(&version)) {
            Some(current) if current.number == version.number => Base::Same,
            Some(current) if current.number + 1 == version.number => Base::Previous,
            Some(current) => Base::Older(current),
            None => Base::Resumed(std::mem::take(&mut self.resume_token), self.upstream.fingerprint),
        };
        FeedUpdate { version, base }
    }
}
