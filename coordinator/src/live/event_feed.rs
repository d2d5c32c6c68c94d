//! Follows events as they arrive.
//!
//! Each node returns the events that its journal got since the last call, for the shards of which it is the first reader. If a node fails, another
//! node becomes the first reader, or a commit takes events out of a journal first, a search of the journals and the recent commits fills the gap.
//! It goes by the time of commits, because an event of any time may have arrived.

use super::{Subscriptions, retry_while_busy};
use crate::admission::{Held, Lease};
use crate::cluster::fanout::{Deadline, NodeFailure, call_all};
use crate::cluster::peers::Peers;
use crate::cluster::routing::Peer;
use crate::live::{SiteChanges, SubscriptionError};
use crate::query::{CheckedSearch, EVENT_FACTOR, QueryService, place_of};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::StoredUrls;
use tidemark_model::query::event_search::{EventCursor, MAX_EVENTS, NewestEvents};
use tidemark_proto::v1;
use tidemark_server::net::listener::RequestConnection;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

/// Shortest time between two calls.
const MIN_PAUSE: Duration = Duration::from_millis(250);
/// Changes are reported before the journal has the events. For this time after a change, the nodes are called without another one.
const SETTLE: Duration = Duration::from_secs(3);
/// Longest time without a reply. Clients detect broken connections by it.
const HEARTBEAT: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// A lookup of URLs can read all days of a site.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause before a failed search is repeated.
const RETRY: Duration = Duration::from_secs(1);
/// Time before a gap from which it is searched: clocks differ, and blocks take time to arrive. A longer pause of the feed is reported.
const CATCH_UP: Duration = Duration::from_secs(60);
/// Events that are known to be sent. Only a search can find them again.
const MAX_SENT: usize = 20_000;
/// Memory for each of them.
const SENT_BYTES: usize = 3 * size_of::<EventCursor>();

/// Shards by the node that is asked for their events.
type Readers = BTreeMap<Peer, Vec<u32>>;

pub(crate) struct EventFeed {
    queries: Arc<QueryService>,
    peers: Arc<Peers>,
    changes: SiteChanges,
    checked: CheckedSearch,
    /// As of the last search.
    stored_urls: StoredUrls,
    readers: Readers,
    places: BTreeMap<Peer, v1::JournalPlace>,
    sent: BTreeSet<EventCursor>,
    /// The same, the oldest reply first.
    sent_order: VecDeque<EventCursor>,
    /// Newest time that an earlier event can have which `sent` lacks because of a limit.
    skipped_until_ms: Option<i64>,
    /// Start of the last call or search that left no gap.
    caught_up_at: EventTime,
    sent_memory: Lease,
    is_first: bool,
    needs_search: bool,
    settles_until: Instant,
    called: Instant,
    /// End of the last search or call.
    polled: Instant,
    replied: Instant,
}

impl Subscriptions {
    /// Opens a feed of the events that match a search.
    pub(crate) fn follow_events(
        &self,
        checked: CheckedSearch,
        connection: Option<&RequestConnection>,
    ) -> Result<EventFeed, SubscriptionError> {
        let changes = self.listen(&checked, connection)?;
        Ok(EventFeed::new(
            Arc::clone(&self.context.queries),
            Arc::clone(&self.context.peers),
            changes,
            checked,
        ))
    }
}

impl EventFeed {
    pub(crate) fn new(
        queries: Arc<QueryService>,
        peers: Arc<Peers>,
        changes: SiteChanges,
        checked: CheckedSearch,
    ) -> Self {
        let now = Instant::now();
        Self {
            sent_memory: changes.resources.job.empty_lease(),
            caught_up_at: queries.now(),
            queries,
            peers,
            changes,
            checked,
            stored_urls: StoredUrls::default(),
            readers: Readers::new(),
            places: BTreeMap::new(),
            sent: BTreeSet::new(),
            sent_order: VecDeque::new(),
            skipped_until_ms: None,
            is_first: true,
            needs_search: true,
            settles_until: now,
            called: now,
            polled: now,
            replied: now,
        }
    }

    /// Waits for the next events. The first reply has the newest ones that exist. Replies may be empty.
    ///
    /// # Errors
    /// If the feed has ended.
    pub(crate) async fn next(&mut self) -> Result<Held<v1::EventsReply>, SubscriptionError> {
        loop {
            let Held { value: mut reply, lease, .. } = if self.needs_search {
                self.search().await?
            } else {
                self.wait().await?;
                self.arrivals().await
            };
            if self.queries.is_outdated(&self.checked) {
                return Err(SubscriptionError::SitesChanged);
            }
            // A stream is not polled while its client does not read.
            let pause = std::mem::replace(&mut self.polled, Instant::now()).elapsed();
            if !self.is_first && pause > CATCH_UP {
                reply.missing.push(gap_in_stream("the stream was interrupted for more than a minute"));
            }
            self.keep_unsent(&mut reply);
            retry_while_busy(|| ready(self.sent_memory.grow_to(self.sent.len() * SENT_BYTES))).await?;
            let is_empty = reply.events.is_empty() && reply.left_out == 0 && reply.missing.is_empty();
            if !is_empty || self.is_first || self.replied.elapsed() >= HEARTBEAT {
                (self.is_first, self.replied) = (false, Instant::now());
                reply.events.reverse();
                retry_while_busy(|| ready(self.changes.resources.buffer.grow_to(reply.encoded_len())))
                    .await?;
                return Ok(self.changes.resources.job.hold(reply, lease));
            }
        }
    }

    /// Removes the events that were sent, and records the others.
    fn keep_unsent(&mut self, reply: &mut v1::EventsReply) {
        if reply.left_out > 0 {
            self.note_skipped(&reply.events);
        }
        reply.events.retain(|event| place_of(event).is_some_and(|place| self.sent.insert(place)));
        self.sent_order.extend(reply.events.iter().rev().filter_map(place_of));
        let excess = self.sent_order.len().saturating_sub(MAX_SENT);
        for place in self.sent_order.drain(..excess) {
            self.sent.remove(&place);
            self.skipped_until_ms = self.skipped_until_ms.max(Some(place.time_ms));
        }
    }

    /// Records that a reply lacks events before its oldest one.
    fn note_skipped(&mut self, events: &[v1::StoredEvent]) {
        let oldest_ms =
            events.last().and_then(place_of).map_or(self.queries.now().as_unix_ms(), |place| place.time_ms);
        self.skipped_until_ms = self.skipped_until_ms.max(Some(oldest_ms));
    }

    /// Removes the events of a search that a limit may have skipped before the gap. They may also have come from a spool, so the reply says so.
    fn remove_skipped(&self, reply: &mut v1::EventsReply, gap_start_ms: i64) {
        let found = reply.events.len();
        reply.events.retain(|event| {
            event.sealed_at_ms >= gap_start_ms
                || place_of(event).is_some_and(|place| {
                    Some(place.time_ms) > self.skipped_until_ms || self.sent.contains(&place)
                })
        });
        if reply.events.len() < found {
            let reason = "older events may have arrived while the stream was interrupted";
            reply.missing.push(gap_in_stream(reason));
        }
    }

    /// Returns the time from which the feed may lack events.
    fn gap_start_ms(&self) -> i64 {
        self.caught_up_at.minus(CATCH_UP).as_unix_ms()
    }

    async fn wait(&mut self) -> Result<(), SubscriptionError> {
        if Instant::now() < self.settles_until {
            if let Ok(changed) = timeout(MIN_PAUSE, self.changes.changed()).await {
                changed?;
                self.settles_until = Instant::now() + SETTLE;
            }
        } else if let Ok(changed) = timeout_at(self.replied + HEARTBEAT, self.changes.changed()).await {
            changed?;
            self.settles_until = Instant::now() + SETTLE;
        }
        sleep_until(self.called + MIN_PAUSE).await;
        self.called = Instant::now();
        Ok(())
    }

    /// Finds the newest events, and remembers the places from which later ones follow.
    async fn search(&mut self) -> Result<Held<v1::EventsReply>, SubscriptionError> {
        let searched_at = self.queries.now();
        self.places.clear();
        self.readers = self.current_readers();
        let job = self.changes.resources.job.sibling();
        let mut all_replied =
            self.call(&Arc::new(job.empty_lease())).await.into_iter().all(|(_, reply)| reply.is_ok());
        match self.queries.look_up_urls(&job, &self.checked.search, Deadline::after(LOOKUP_TIMEOUT)).await {
            Ok((stored_urls, None)) => self.stored_urls = stored_urls,
            _ => all_replied = false,
        }
        let mut checked = self.checked.clone();
        if !self.is_first {
            checked.committed_since_ms = self.gap_start_ms();
            (checked.search.limit, checked.wire.limit) = (MAX_EVENTS, MAX_EVENTS as u32);
        }
        loop {
            // The permit is released here, before any pause.
            match self.queries.find_events(&checked, None).await.map(|held| (held.value, held.lease)) {
                Ok((mut reply, lease)) => {
                    self.needs_search = !all_replied;
                    if all_replied && reply.missing.is_empty() {
                        self.caught_up_at = searched_at;
                    }
                    if !all_replied {
                        sleep(RETRY).await;
                    }
                    if !self.is_first && !reply.next.is_empty() {
                        reply.missing.push(gap_in_stream("too many events arrived while a node changed"));
                    }
                    self.remove_skipped(&mut reply, checked.committed_since_ms);
                    if !reply.next.is_empty() {
                        self.note_skipped(&reply.events);
                    }
                    return Ok(job.hold(v1::EventsReply { next: String::new(), ..reply }, lease));
                }
                Err(error) if error.retry_after().is_some() => sleep(RETRY).await,
                Err(error) if error.is_too_large() && !self.is_first && checked.search.limit > 1 => {
                    checked.search.limit = checked.search.limit.div_ceil(4);
                    checked.wire.limit = checked.search.limit as u32;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Returns the events that arrived since the last call.
    async fn arrivals(&mut self) -> Held<v1::EventsReply> {
        let job = self.changes.resources.job.sibling();
        let received = Arc::new(job.empty_lease());
        let mut newest = NewestEvents::new(self.checked.search.limit);
        let mut left_out = 0;
        let mut arrived = 0;
        let called_at = self.queries.now();
        for (_, reply) in self.call(&received).await {
            let Ok(reply) = reply else {
                self.needs_search = true;
                continue;
            };
            self.needs_search |= reply.has_gap;
            left_out += reply.left_out;
            for event in reply.events {
                if let Some(place) = place_of(&event).filter(|place| !self.sent.contains(place)) {
                    newest.add(place, event);
                    arrived += 1;
                }
            }
        }
        self.needs_search |= self.readers != self.current_readers();
        let read_shards: usize = self.readers.values().map(Vec::len).sum();
        if !self.needs_search && read_shards == self.peers.routing().shard_count() as usize {
            self.caught_up_at = called_at;
        }
        left_out += arrived - newest.len() as u64;
        let events = newest.into_events().map(|(_, event)| event).collect();
        let timezone = self.checked.timezone.clone();
        job.hold(
            v1::EventsReply { events, left_out, timezone, ..v1::EventsReply::default() },
            received.take(),
        )
    }

    fn current_readers(&self) -> Readers {
        let routing = self.peers.routing();
        let mut readers = Readers::new();
        for shard in routing.shards() {
            if let Some(reader) = routing.readers(shard).first() {
                readers.entry(Peer::clone(reader)).or_default().push(shard);
            }
        }
        readers
    }

    /// Calls all readers, and keeps the places that they return.
    async fn call(&mut self, received: &Arc<Lease>) -> Vec<(Peer, Result<v1::ArrivalsReply, NodeFailure>)> {
        let deadline = Deadline::after(CALL_TIMEOUT);
        let shard_count = self.peers.routing().shard_count();
        let calls = self.readers.iter().map(|(peer, shards)| {
            let client = self.peers.metered_cluster(&peer.address, received, EVENT_FACTOR);
            let request = deadline.request(v1::ArrivalsRequest {
                search: Some(self.checked.wire.clone()),
                shards: shards.clone(),
                shard_count,
                after: self.places.get(peer).copied(),
                stored_urls: self.stored_urls.to_wire(),
                committed_since_ms: self.gap_start_ms(),
            });
            async move { Ok(client?.find_arrivals(request).await?.into_inner()) }
        });
        let replies = call_all(calls, deadline, |_| false).await;
        let replies: Vec<_> = self.readers.keys().cloned().zip(replies).collect();
        for (peer, reply) in &replies {
            match reply {
                Ok(v1::ArrivalsReply { place: Some(place), .. }) => {
                    // A node that has restarted between two calls returns no events.
                    let before = self.places.insert(peer.clone(), *place);
                    self.needs_search |= before.is_some_and(|before| before.incarnation != place.incarnation);
                }
                Ok(_) => {}
                Err(_) => _ = self.places.remove(peer),
            }
        }
        replies
    }
}

fn gap_in_stream(reason: &str) -> v1::Missing {
    v1::Missing { reason: reason.to_owned(), cause: v1::Cause::Other.into(), ..v1::Missing::default() }
}
