//! Updates for one subscriber.

use super::card::CardState;
use super::error::SubscriptionError;
use super::latest_cards::LatestCards;
use super::upstream::Upstream;
use super::version::{AnswerVersion, JSON_FACTOR};
use super::{SubscriptionResources, retry_while_busy};
use crate::admission::{Held, Job, Lease, MemoryError};
use crate::output::answer_json::{answer_event, change_event};
use crate::query::AnswerError;
use bytes::Bytes;
use prost::Message as _;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::query::change::{decode_change, with_facts};
use tidemark_proto::encoded::EncodedUpdate;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

/// Maximum time between two updates. A heartbeat shows the subscriber that the connection is alive.
const HEARTBEAT: Duration = Duration::from_secs(10);
/// Size up to which changes share one reservation of memory.
const BATCH_BYTES: usize = 32 << 10;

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
        let rows = &self.version.answer.rows;
        match &self.base {
            Base::Resumed(..) => rows.message_bytes(),
            Base::Previous => self.version.change.len(),
            Base::Older(older) => rows.message_bytes() + older.answer.rows.message_bytes(),
            Base::Same => 0,
        }
    }

    /// Returns the message `Change` for this subscriber; `None` if it needs the whole answer.
    fn change(&self) -> Option<Bytes> {
        let version = &self.version;
        let rows = match &self.base {
            Base::Previous => return Some(version.change.clone()),
            Base::Resumed(token) => version.answer.rows.resume(token, version.fingerprint)?,
            Base::Older(older) => version.answer.rows.change_from(&older.answer.rows),
            Base::Same => Vec::new(),
        };
        Some(with_facts(&rows, &version.facts_now()).into())
    }

    fn to_event(&self, job: &Job) -> Result<Bytes, MemoryError> {
        let version = &self.version;
        let lease = job.lease(self.input_bytes())?;
        let Some(change) = self.change() else {
            lease.grow_to(version.answer.decoded_bytes() + JSON_FACTOR * self.input_bytes())?;
            return lease.fit(answer_event(
                &version.answer.decode(),
                Some(version.facts_now()),
                &version.resume_token,
            ));
        };
        match self.base {
            // The memory of the subscription covers its heartbeats.
            Base::Same => Ok(change_event(&decode_change(&change), &version.resume_token)),
            // The first subscriber to ask pays for it.
            Base::Previous => {
                let event = version.event(&change, job)?;
                Ok(version.change_event.get_or_init(|| event).clone())
            }
            Base::Resumed(_) | Base::Older(_) => version.event(&change, job),
        }
    }

    fn to_message(&self, subscription: u32) -> EncodedUpdate {
        let version = &self.version;
        let change = self.change();
        let answer = change.is_none().then(|| version.answer.to_message(version.facts_now()).into());
        EncodedUpdate {
            subscription,
            answer,
            change,
            resume: version.resume_token.clone(),
            failure: None,
            more: false,
        }
    }

    fn to_wire(
        &self,
        subscription: u32,
        job: &Job,
        buffer: &Lease,
    ) -> Result<Held<EncodedUpdate>, MemoryError> {
        let lease = job.lease(self.input_bytes())?;
        let update = self.to_message(subscription);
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
    resources: SubscriptionResources,
}

impl Slot {
    pub(super) fn new(
        position: usize,
        card: usize,
        resume_token: String,
        resources: SubscriptionResources,
    ) -> Self {
        Self { position, card, current: None, resume_token, updated_at: Instant::now(), resources }
    }

    fn heartbeat_at(&self) -> Option<Instant> {
        self.current.is_some().then(|| self.updated_at + HEARTBEAT)
    }

    /// Returns the update to this state, if one is due.
    fn advance(&mut self, state: &CardState, now: Instant) -> Option<Result<FeedUpdate, AnswerError>> {
        let is_known = match (&self.current, state) {
            (Some(Ok(current)), Ok(version)) => Arc::ptr_eq(current, version),
            (Some(Err(current)), Err(error)) => Arc::ptr_eq(current, error),
            _ => false,
        };
        if is_known && now < self.updated_at + HEARTBEAT {
            return None;
        }
        self.updated_at = now;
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
            self.resources.job.compute(update.input_bytes(), move |job| update.to_event(job))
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
            let buffer = Arc::clone(&self.resources.buffer);
            self.resources
                .job
                .compute(update.input_bytes(), move |job| update.to_wire(subscription, job, &buffer))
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
        self.resources.job.hold(update, self.resources.job.empty_lease())
    }
}

/// Update that a slot has yet to send.
struct Due {
    slot: usize,
    update: Result<FeedUpdate, AnswerError>,
    /// True if the next one is of the same group and moment.
    has_more: bool,
}

/// Subscriptions that read the cards of one group.
struct FeedGroup {
    latest: Arc<LatestCards>,
    slots: Range<usize>,
    /// `None` for a query of a screen that is invalid.
    _upstream: Option<Arc<Upstream>>,
}

/// Updates of the subscriptions of one stream.
pub(crate) struct Feed {
    groups: Vec<FeedGroup>,
    slots: Vec<Slot>,
    /// At most one for each slot.
    due: VecDeque<Due>,
    notify: Arc<Notify>,
    is_screen: bool,
    /// True if the same site pays for all slots.
    has_one_site: bool,
    shutdown: CancellationToken,
}

impl Feed {
    pub(super) fn new(is_screen: bool, shutdown: &CancellationToken) -> Self {
        let notify = Arc::new(Notify::new());
        // An existing answer is new to this subscriber.
        notify.notify_one();
        let shutdown = shutdown.child_token();
        Self {
            groups: Vec::new(),
            slots: Vec::new(),
            due: VecDeque::new(),
            notify,
            is_screen,
            has_one_site: true,
            shutdown,
        }
    }

    pub(super) fn add(&mut self, upstream: Arc<Upstream>, slots: Vec<Slot>) {
        self.add_group(Arc::clone(&upstream.latest), slots, Some(upstream));
    }

    /// Adds a subscription that repeats an error as its heartbeat.
    pub(super) fn add_invalid(
        &mut self,
        position: usize,
        error: AnswerError,
        resources: SubscriptionResources,
    ) {
        let latest = LatestCards::new(vec![Some(Err(Arc::new(error)))]);
        self.add_group(latest, vec![Slot::new(position, 0, String::new(), resources)], None);
    }

    fn add_group(&mut self, latest: Arc<LatestCards>, slots: Vec<Slot>, upstream: Option<Arc<Upstream>>) {
        latest.notify_on_change(&self.notify);
        let start = self.slots.len();
        self.slots.extend(slots);
        self.has_one_site &=
            self.slots[0].resources.job.reader().site() == self.slots[start].resources.job.reader().site();
        self.groups.push(FeedGroup { latest, slots: start..self.slots.len(), _upstream: upstream });
    }

    /// Waits for the first answer of a single query. Returns the error if it has got no memory.
    pub(crate) async fn memory_error(&self) -> Option<MemoryError> {
        let latest = &self.groups.first()?.latest;
        let notify = Arc::new(Notify::new());
        latest.notify_on_change(&notify);
        let error = latest.wait_for(0, &notify).await?.err()?;
        match *error {
            AnswerError::Memory(error) => Some(error),
            _ => None,
        }
    }

    /// Waits for the next update of a single query, as a server-sent event. After an error the subscription has ended.
    pub(crate) async fn next_event(&mut self) -> Result<Bytes, SubscriptionError> {
        debug_assert_eq!(self.slots.len(), 1);
        let Due { slot, update, .. } = self.next().await?;
        Ok(self.slots[slot].event(update?).await?)
    }

    /// Waits for the next updates for gRPC.
    pub(crate) async fn next_messages(&mut self) -> Result<Held<Vec<EncodedUpdate>>, SubscriptionError> {
        let first = self.next().await?;
        if let Some(batch) = self.take_batch(&first) {
            return Ok(batch);
        }
        let slot = &mut self.slots[first.slot];
        let message = Box::pin(slot.message(first.update)).await;
        let Held { value, lease, job } = match message {
            Ok(message) => message,
            Err(error) if self.is_screen => slot.fail(error),
            Err(error) => return Err(error.into()),
        };
        Ok(Held { value: vec![EncodedUpdate { more: first.has_more, ..value }], lease, job })
    }

    /// Returns `first` and the next updates, as far as they are small and encoded already.
    fn take_batch(&mut self, first: &Due) -> Option<Held<Vec<EncodedUpdate>>> {
        let mut messages = Vec::with_capacity(1 + self.due.len());
        let mut bytes = 0;
        for due in std::iter::once(first).chain(self.due.iter().take_while(|_| self.has_one_site)) {
            let Ok(update @ FeedUpdate { version, base: Base::Previous }) = &due.update else { break };
            let with_it = bytes + version.change.len() + version.resume_token.len();
            if with_it > BATCH_BYTES {
                break;
            }
            bytes = with_it;
            let message = update.to_message(self.slots[due.slot].position as u32);
            messages.push(EncodedUpdate { more: due.has_more, ..message });
        }
        let further = messages.len().checked_sub(1)?;
        let resources = &self.slots[if self.has_one_site { 0 } else { first.slot }].resources;
        resources.buffer.grow_to(bytes).ok()?;
        let lease = resources.job.lease(2 * bytes).ok()?;
        self.due.drain(..further);
        Some(resources.job.hold(messages, lease))
    }

    async fn next(&mut self) -> Result<Due, SubscriptionError> {
        loop {
            if let Some(due) = self.due.pop_front() {
                return Ok(due);
            }
            let heartbeat_at = self.slots.iter().filter_map(Slot::heartbeat_at).min();
            tokio::select! {
                biased;
                () = self.shutdown.cancelled() => return Err(SubscriptionError::Stopping),
                () = self.notify.notified() => {}
                () = sleep_until(heartbeat_at.unwrap_or_else(Instant::now)), if heartbeat_at.is_some() => {}
            }
            self.read_latest();
        }
    }

    fn read_latest(&mut self) {
        let now = Instant::now();
        for FeedGroup { latest, slots, .. } in &self.groups {
            let published = latest.read();
            for (at, slot) in slots.clone().zip(&mut self.slots[slots.clone()]) {
                if let Some(update) =
                    published.cards[slot.card].as_ref().and_then(|state| slot.advance(state, now))
                {
                    self.due.push_back(Due { slot: at, update, has_more: true });
                }
            }
            if let Some(last) = self.due.back_mut() {
                last.has_more = false;
            }
            if published.has_ended {
                // The stream ends after the updates that are due.
                self.shutdown.cancel();
            }
        }
    }
}
