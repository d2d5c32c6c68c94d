//! Updates for one subscriber.
//!
//! Owns: the answers of a group that the subscriber has, and their difference to the newest ones.
//! Does not own: the newest answers (`live::upstream`), the form of events (`answer_json`), the streams (`grpc`, `http::watch`).

use super::card::CardState;
use super::error::SubscriptionError;
use super::upstream::{GroupState, Upstream};
use super::version::{AnswerVersion, JSON_FACTOR, MessageSize};
use super::{Seat, retry_while_busy};
use crate::admission::{Held, Job, Lease, MemoryError};
use crate::output::answer_json::{answer_event, change_event};
use crate::query::AnswerError;
use bytes::Bytes;
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::query::change::{diff, resume};
use tidemark_proto::encoded::EncodedUpdate;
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
    Resumed(String),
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
            Base::Resumed(..) => self.version.answer_bytes,
            Base::Previous => self.version.change_size.heap_bytes,
            Base::Older(older) => self.version.answer_bytes.max(older.answer_bytes),
            Base::Same => 0,
        }
    }

    /// Returns the change for this subscriber; `None` if it needs the whole answer.
    fn change(&self, lease: &Lease) -> Result<Option<v1::Change>, MemoryError> {
        if matches!(&self.base, Base::Resumed(token) if token.is_empty()) {
            return Ok(None);
        }
        lease.grow(self.input_bytes())?;
        let version = &self.version;
        Ok(match &self.base {
            Base::Resumed(token) => resume(token, version.fingerprint, &version.answer)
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
            lease.grow_to(JSON_FACTOR * version.answer.encoded_len())?;
            return lease.fit(answer_event(&version.answer, version.facts_now(), &version.resume_token));
        };
        // The memory of the subscription covers its heartbeats.
        if matches!(self.base, Base::Same) {
            return Ok(change_event(&change, &version.resume_token));
        }
        lease.grow(JSON_FACTOR * MessageSize::for_change(&change).encoded_bytes)?;
        lease.fit(change_event(&change, &version.resume_token))
    }

    fn to_wire(
        &self,
        subscription: u32,
        job: &Job,
        buffer: &Lease,
    ) -> Result<Held<EncodedUpdate>, MemoryError> {
        let version = &self.version;
        let lease = job.empty_lease();
        let mut update =
            EncodedUpdate { subscription, resume: version.resume_token.clone(), ..EncodedUpdate::default() };
        if matches!(self.base, Base::Previous) {
            update.change = Some(version.change_message(job)?);
        } else if let Some(change) = self.change(&lease)? {
            update.change = Some(change.encode_to_vec().into());
        } else {
            lease.grow_to(version.answer_bytes + version.answer.encoded_len())?;
            update.answer = Some(version.answer_now().encode_to_vec().into());
        }
        if !matches!(self.base, Base::Same) {
            lease.grow_to(2 * update.encoded_len())?;
            buffer.grow_to(update.encoded_len())?;
        }
        Ok(job.hold(update, lease))
    }
}

/// One subscription within a feed.
pub(super) struct Slot {
    /// Position in the request.
    pub(super) position: usize,
    /// Position in the group.
    pub(super) card: usize,
    /// State that the subscriber has.
    current: Option<CardState>,
    /// Token of the last answer that the subscriber received over an earlier connection.
    resume_token: String,
    updated_at: Instant,
    seat: Seat,
}

impl Slot {
    pub(super) fn new(position: usize, card: usize, resume_token: String, seat: Seat) -> Self {
        Self { position, card, current: None, resume_token, updated_at: Instant::now(), seat }
    }

    fn heartbeat_at(&self) -> Option<Instant> {
        self.current.is_some().then(|| self.updated_at + HEARTBEAT)
    }

    /// Returns the update to this state, if one is due.
    fn advance(&mut self, state: &CardState) -> Option<Result<FeedUpdate, AnswerError>> {
        let is_known = match (&self.current, state) {
            (Some(Ok(current)), Ok(version)) => current.number == version.number,
            (Some(Err(current)), Err(error)) => Arc::ptr_eq(current, error),
            _ => false,
        };
        if is_known && self.updated_at.elapsed() < HEARTBEAT {
            return None;
        }
        self.updated_at = Instant::now();
        let current = self.current.replace(state.clone());
        // The token also ends with an error, which a whole answer has to follow.
        let token = std::mem::take(&mut self.resume_token);
        let version = match state {
            Ok(version) => Arc::clone(version),
            Err(error) => return Some(Err(AnswerError::clone(error))),
        };
        let base = match current {
            _ if is_known => Base::Same,
            Some(Ok(current)) if current.fingerprint != version.fingerprint => Base::Resumed(token),
            Some(Ok(current)) if current.number + 1 == version.number => Base::Previous,
            Some(Ok(current)) => Base::Older(current),
            Some(Err(_)) | None => Base::Resumed(token),
        };
        Some(Ok(FeedUpdate { version, base }))
    }

    async fn event(&self, update: FeedUpdate) -> Result<Bytes, MemoryError> {
        if let (Base::Previous, Some(event)) = (&update.base, update.version.change_event.get()) {
            return Ok(event.clone());
        }
        let encoding = retry_while_busy(move || {
            let update = update.clone();
            self.seat.job.compute(update.input_bytes(), move |job| update.to_event(job))
        });
        encoding.await
    }

    async fn message(
        &self,
        update: Result<FeedUpdate, AnswerError>,
    ) -> Result<Held<EncodedUpdate>, AnswerError> {
        let update = update?;
        let subscription = self.position as u32;
        let copying = retry_while_busy(move || {
            let update = update.clone();
            let buffer = Arc::clone(&self.seat.buffer);
            self.seat.job.compute(update.input_bytes(), move |job| update.to_wire(subscription, job, &buffer))
        });
        Ok(copying.await?)
    }

    /// Returns the message for an error in a screen. The memory of the subscription covers it.
    fn fail(&mut self, error: AnswerError) -> Held<EncodedUpdate> {
        if let Some(Ok(_)) = self.current {
            // The update has got no memory, so the subscriber lacks this version.
            self.current = Some(Err(Arc::new(error.clone())));
        }
        let update = EncodedUpdate {
            subscription: self.position as u32,
            failure: Some(error.into()),
            ..EncodedUpdate::default()
        };
        self.seat.job.hold(update, self.seat.job.empty_lease())
    }
}

/// Updates that are due, each with the index of its slot.
type DueUpdates = Vec<(usize, Result<FeedUpdate, AnswerError>)>;

/// Updates of the subscriptions of one group.
pub(crate) struct Feed {
    /// `None` for a query of a screen that is invalid.
    upstream: Option<Arc<Upstream>>,
    state: watch::Receiver<GroupState>,
    slots: Vec<Slot>,
    is_new: bool,
    shutdown: CancellationToken,
}

impl Feed {
    pub(super) fn new(upstream: Arc<Upstream>, slots: Vec<Slot>, shutdown: &CancellationToken) -> Self {
        Self {
            state: upstream.state.clone(),
            upstream: Some(upstream),
            slots,
            is_new: true,
            shutdown: shutdown.clone(),
        }
    }

    /// Creates a feed that repeats an error as its heartbeat.
    pub(super) fn invalid(
        position: usize,
        error: AnswerError,
        seat: Seat,
        shutdown: &CancellationToken,
    ) -> Self {
        let slot = Slot::new(position, 0, String::new(), seat);
        let (_, state) = watch::channel(vec![Some(Err(Arc::new(error)))]);
        Self { upstream: None, state, slots: vec![slot], is_new: true, shutdown: shutdown.clone() }
    }

    /// Waits for the first answer of a single query. Returns the error if it has got no memory.
    pub(crate) async fn memory_error(&self) -> Option<MemoryError> {
        let mut state = self.state.clone();
        let first = state.wait_for(|group| group[0].is_some()).await.ok()?[0].clone()?;
        match *first.err()? {
            AnswerError::Memory(error) => Some(error),
            _ => None,
        }
    }

    /// Waits for the next update of a single query, as a server-sent event. After an error the subscription has ended.
    pub(crate) async fn next_event(&mut self) -> Result<Bytes, SubscriptionError> {
        debug_assert_eq!(self.slots.len(), 1);
        let (at, update) = self.next().await?.swap_remove(0);
        Ok(self.slots[at].event(update?).await?)
    }

    /// Waits for the next updates for gRPC. They belong to one moment, and have to be sent without others between them.
    pub(crate) async fn next_messages(&mut self) -> Result<Vec<Held<EncodedUpdate>>, SubscriptionError> {
        let is_in_screen = self.upstream.as_ref().is_none_or(|upstream| upstream.is_in_screen);
        let due = self.next().await?;
        let count = due.len();
        let mut messages = Vec::with_capacity(count);
        for (at, update) in due {
            let slot = &mut self.slots[at];
            let mut message = match slot.message(update).await {
                Ok(message) => message,
                Err(error) if is_in_screen => slot.fail(error),
                Err(error) => return Err(error.into()),
            };
            message.value.more = messages.len() + 1 < count;
            messages.push(message);
        }
        Ok(messages)
    }

    /// Waits for at least one update.
    async fn next(&mut self) -> Result<DueUpdates, SubscriptionError> {
        loop {
            let heartbeat_at = self.slots.iter().filter_map(Slot::heartbeat_at).min();
            tokio::select! {
                biased;
                () = self.shutdown.cancelled() => return Err(SubscriptionError::Stopping),
                // An existing answer is new to this subscriber.
                () = std::future::ready(()), if std::mem::take(&mut self.is_new) => {}
                changed = self.state.changed(), if self.upstream.is_some() => {
                    changed.map_err(|_| SubscriptionError::Stopping)?;
                }
                () = sleep_until(heartbeat_at.unwrap_or_else(Instant::now)), if heartbeat_at.is_some() => {}
            }
            let due = self.take_due();
            if !due.is_empty() {
                return Ok(due);
            }
        }
    }

    fn take_due(&mut self) -> DueUpdates {
        let group = self.state.borrow_and_update();
        let slots = self.slots.iter_mut().enumerate();
        slots.filter_map(|(at, slot)| Some((at, slot.advance(group[slot.card].as_ref()?)?))).collect()
    }
}
